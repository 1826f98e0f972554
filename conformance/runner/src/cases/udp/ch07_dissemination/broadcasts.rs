//! Which members get a new entry, and how soon.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;

use crate::cases::udp::shared::entries::send_until_stored;
use crate::cases::udp::shared::options::slow_settings;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::{NodeSettings, Timing};
use crate::spec::message::{entry, wall_ms};
use crate::spec::parameters;
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

/// How often the node broadcast an entry to a peer.
fn broadcasts(peer: &UdpPeer, key: &str) -> usize {
    let received = peer.all_received();
    let is_broadcast = |(index, gossip): &(usize, &ReceivedDatagram)| {
        // A node with keys sends recent entries right after its probes and answers, too.
        let before = index.checked_sub(1).map(|index| &received[index]);
        let belongs_to = |other: &ReceivedDatagram| {
            peer.has_keys() && gossip.follows(other) && !other.get("data/pingId").is_null()
        };
        gossip.is_broadcast() && gossip.entry(key).is_some() && !before.is_some_and(belongs_to)
    };
    received.iter().enumerate().filter(is_broadcast).count()
}

pub(crate) fn broadcast_recipients() -> Case {
    let case = declare(
        "MGP1-DIS-003/broadcast-recipients",
        "sends a new entry to all members, to too few, twice, or not to its neighbors",
    )
    .also(&["MGP1-DIS-007"]);
    case.over_udp(|harness| {
        const KEYS: [&str; 4] = ["new-1", "new-2", "new-3", "new-4"];
        let node = harness.start_node(NodeSettings::default())?;
        let ring = Ring(harness.join_members(&Ring::IDS, &node)?);
        KEYS.iter().try_for_each(|key| ring.write_twice(harness, key))?;
        let entries = json!({"in-sync": entry(json!(1), wall_ms(), "a1")});
        ring.0[0].send("SYNC", json!({"prefix": "", "localData": entries}));
        harness.sleep_ms(2 * node.timing.gossip_interval);
        ring.check_recipients(&KEYS)?;
        ring.check_dead_neighbor_is_replaced(harness, node.timing)?;
        let synced = ring.recipients("in-sync");
        expect("MGP1-DIS-003", "no broadcast of an entry that came in a SYNC response")
            .that(synced.is_empty(), format!("it went to {synced:?}"))
    })
}

/// Twelve members. In the order of ids, the node `iut` is between `a6` and `m1`.
struct Ring(Vec<UdpPeer>);

impl Ring {
    const IDS: [&str; 12] =
        ["a1", "a2", "a3", "a4", "a5", "a6", "m1", "m2", "m3", "m4", "m5", "m6"];
    const NEIGHBORS: [&str; 4] = ["a5", "a6", "m1", "m2"];

    /// Returns the id of the recipient of each broadcast of a key.
    fn recipients(&self, key: &str) -> Vec<&'static str> {
        let members = Self::IDS.into_iter().zip(&self.0);
        members.flat_map(|(id, peer)| std::iter::repeat_n(id, broadcasts(peer, key))).collect()
    }

    fn has_reached(&self, key: &str, ids: [&str; 4]) -> bool {
        ids.iter().all(|id| self.recipients(key).contains(id))
    }

    /// Sends a new entry and waits for its broadcast, so that the next entry gets its own random
    /// recipients. Then sends the entry again, which must not cause a second broadcast.
    fn write_twice(&self, harness: &UdpHarness<'_>, key: &str) -> Result<(), CaseError> {
        let entries = json!({key: entry(json!(1), wall_ms(), "a1")});
        self.0[0].send_entries(entries.clone());
        let is_sent = harness.wait_briefly(|| self.has_reached(key, Self::NEIGHBORS));
        let expected =
            format!("a new entry to be broadcast to the neighbors {:?}", Self::NEIGHBORS);
        expect("MGP1-DIS-003", expected)
            .showing(&self.0[0].last_sent())
            .that(is_sent, format!("it went to {:?}", self.recipients(key)))?;
        self.0[0].send_entries(entries);
        Ok(())
    }

    fn check_recipients(&self, keys: &[&str]) -> Result<(), CaseError> {
        let neighbors = BTreeSet::from(Self::NEIGHBORS);
        let fanout = usize::try_from(parameters::default("fanout")).unwrap_or(0);
        let mut random = BTreeSet::new();
        for key in keys {
            let all = self.recipients(key);
            let distinct: BTreeSet<&str> = all.iter().copied().collect();
            let actual = format!("it went to {all:?}");
            expect("MGP1-DIS-003", "a new entry to be broadcast once to each recipient")
                .that(distinct.len() == all.len(), &actual)?;
            // There can be fewer recipients, because a random member can be a neighbor.
            let is_right = neighbors.is_subset(&distinct) && all.len() <= neighbors.len() + fanout;
            let expected = format!(
                "a new entry to be broadcast to the neighbors {neighbors:?} and up to {fanout} \
                 random members of 12"
            );
            expect("MGP1-DIS-003", expected).that(is_right, actual)?;
            random.extend(distinct.difference(&neighbors).copied());
        }
        expect("MGP1-DIS-003", "each new entry to be broadcast to other random members")
            .that(random.len() >= 2, format!("four entries went to {random:?}"))
    }

    fn check_dead_neighbor_is_replaced(
        &self,
        harness: &UdpHarness<'_>,
        times: Timing,
    ) -> Result<(), CaseError> {
        let dead = &self.0[5];
        dead.stop_answering();
        harness.sleep_ms(times.failure_timeout + 3 * times.gossip_interval);
        self.0[0].send_entries(json!({"later": entry(json!(1), wall_ms(), "a1")}));
        let is_sent =
            harness.wait_until(|| Ok(self.has_reached("later", ["a4", "a5", "m1", "m2"])))?;
        let recipients = self.recipients("later");
        expect("MGP1-DIS-007", "no broadcast to a DEAD member")
            .showing(dead)
            .that(!recipients.contains(&"a6"), "one to a6")?;
        let expected = "a broadcast to the neighbors a4, a5, m1 and m2, because a6 is DEAD";
        expect("MGP1-DIS-003", expected).that(is_sent, format!("it went to {recipients:?}"))
    }
}

pub(crate) fn broadcast_at_once() -> Case {
    let case = declare(
        "MGP1-DIS-004/broadcast-at-once",
        "sends a new entry with its next periodic GOSSIP only",
    );
    case.over_udp(|harness| {
        // The datagrams of another case would wake a node that has forgotten its timer.
        let node = harness.start_node(slow_settings())?;
        let (writer, reader) =
            (harness.join_member("writer", &node)?, harness.join_member("reader", &node)?);
        // `broadcastInterval` is 10 ms, however long the rounds are.
        let limit = (node.timing.gossip_interval / 10).min(500);
        let send = |key: &str| {
            let entries = json!({key: entry(json!(1), wall_ms(), "writer")});
            harness.in_any_order(|| writer.send_entries(entries));
        };
        // Each round sends two entries and then stays silent. A prompt broadcast of the second entry
        // counts only if it had to wait for `broadcastInterval`.
        let measure = |round: u64| {
            let key = format!("second-{round}");
            send(&format!("first-{round}"));
            std::thread::sleep(Duration::from_millis(round % 3));
            send(&key);
            let sent = wall_ms();
            let has_key = |it: &ReceivedDatagram| it.is_broadcast() && it.entry(&key).is_some();
            let broadcast = reader.wait_for(has_key);
            let delay = broadcast.map_or(wall_ms(), |it| it.sent_at()).saturating_sub(sent);
            let had_to_wait = reader.all_received().iter().any(|it| {
                it.is_broadcast()
                    && !has_key(it)
                    && sent < it.sent_at() + parameters::default("broadcastInterval")
            });
            (had_to_wait || delay > limit).then_some(delay)
        };
        let mut delays = Vec::from_iter((0..100).filter_map(measure).take(5));
        // The median counts, because a busy machine can delay one broadcast.
        delays.sort_unstable();
        let median = delays.get(delays.len() / 2);
        let median = median
            .ok_or_else(|| CaseError::disturbed("an entry that arrives just after a broadcast"))?;
        let expected = format!("a broadcast of each new entry within {limit} ms");
        expect("MGP1-DIS-004", expected)
            .that(*median <= limit, format!("delays of {delays:?} ms"))?;
        // The traffic checker measures the time between the broadcasts of these entries.
        for index in 0..30 {
            send(&format!("quick-{index}"));
            std::thread::sleep(Duration::from_millis(3));
        }
        let last = reader.wait_for(|message| message.entry("quick-29").is_some());
        expect("MGP1-DIS-003", "a broadcast of each new entry")
            .that(last.is_some(), "none of the last one")
    })
}

pub(crate) fn ring_wraps_around() -> Case {
    let case =
        declare("MGP1-DIS-003/ring-wraps-around", "does not connect the ends of the member order");
    case.over_udp(|harness| {
        const MEMBERS: usize = 12;
        let node = harness.start_node(NodeSettings::patient())?;
        let peers = (0..MEMBERS).map(|_| harness.peer("member", node.address));
        let peers = peers.collect::<Result<Vec<_>, _>>()?;
        // The id of the node, `iut`, sorts before `m` and after `a`.
        for (letter, place) in [('m', "first"), ('a', "last")] {
            let id = |index: usize| format!("{letter}{index:02}");
            for (index, peer) in peers.iter().enumerate() {
                peer.configure(|it| (it.id, it.updated) = (id(index), it.updated + 1));
                harness.join(peer)?;
            }
            // The random recipients may happen to include the neighbors once, but not three times.
            for round in 0..3 {
                let key = format!("{place}-{round}");
                let entries = json!({&key: entry(json!(1), wall_ms(), "writer")});
                send_until_stored(&peers[5], &key, || peers[5].send_entries(entries.clone()))?;
                let is_broadcast =
                    |it: &ReceivedDatagram| it.is_broadcast() && it.entry(&key).is_some();
                for index in [0, 1, MEMBERS - 2, MEMBERS - 1] {
                    let broadcast = peers[index].wait_for(is_broadcast);
                    let expected = format!(
                        "a node that comes {place} in the order of ids to broadcast to the \
                             first two and the last two members"
                    );
                    expect("MGP1-DIS-003", expected)
                        .some(broadcast, format!("no broadcast to {}", id(index)))?;
                }
            }
        }
        Ok(())
    })
}
