//! Which members get a new entry, and how soon.
//!
//! A *broadcast* goes to the node's *neighbors*, which are the two live members on each side of it
//! in the order of ids, and to `fanout` random members. A node with encryption keys sends recent
//! entries in a *follow-up*: a separate GOSSIP after a probe or answer, which looks like a
//! broadcast.

use std::collections::BTreeSet;
use std::iter::repeat_n;
use std::time::Duration;

use serde_json::json;

use crate::cases::udp::shared::entries::send_until_stored;
use crate::cases::udp::shared::members::keep_alive;
use crate::cases::udp::shared::options::slow_settings;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::{NodeSettings, Timing};
use crate::spec::message::{entry, wall_ms, with};
use crate::spec::parameters;
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

/// A random member can be a neighbor, so a correct node may need several entries to reach `fanout`
/// other members at once. Without encryption keys, it needs more than this in one of 50 million
/// runs.
const MAX_KEYS: usize = 60;
/// How many delays of a broadcast are measured. Their median ignores two that a busy machine has
/// lengthened.
const SAMPLES: usize = 5;
/// Caps [`max_broadcast_delay`], because `broadcastInterval` does not grow with `gossipInterval`.
const MAX_DELAY: u64 = 500;
/// How many entries follow each other faster than `broadcastInterval`, so that a node without that
/// limit violates it repeatedly.
const QUICK_ENTRIES: usize = 30;
/// The time between two of those entries.
const QUICK_PAUSE: Duration = Duration::from_millis(3);
/// How many members [`ring_wraps_around`] has, so that a broadcast reaches only some of them.
const MEMBERS: usize = 12;
/// How many entries it sends for each order of ids. The random recipients may include the missing
/// neighbors by chance once, but hardly every time.
const ENTRIES_PER_ORDER: usize = 3;

pub(crate) fn broadcast_recipients() -> Case {
    let case = declare(
        "MGP1-DIS-003/broadcast-recipients",
        "sends a new entry to all members, always to too few, twice, or not to its neighbors",
    )
    .also(&["MGP1-DIS-007", "MGP1-LIV-003"])
    .describe(format!(
        "The node \"iut\" has the members a1 to a6 and m1 to m6, so its neighbors are a5, a6, m1 \
         and m2. The member a1 sends new entries one at a time and each of them twice, and the \
         node must broadcast each entry once to each neighbor and to at most `fanout` ({}) other \
         members. Within {MAX_KEYS} entries, some entry must reach `fanout` other members, and \
         these members must vary. The member m2 must stay a neighbor after it has sent GOSSIPs \
         with the id a0, and an entry that comes in a SYNC response must not be broadcast. \
         Finally a6 stops answering until it is DEAD, and the next entry must go to a4, a5, m1 \
         and m2, but not to a6.",
        fanout()
    ));
    case.over_udp(|harness| {
        let node = harness.start_node(NodeSettings::default())?;
        let ring = Ring { members: harness.join_members(&Ring::IDS, &node)? };

        let mut keys = ring.send_until_fanout_shows(harness)?;
        keys.extend(ring.send_after_forged_ids(harness)?);
        let entries = json!({"in-sync": entry(json!(1), wall_ms(), "a1")});
        ring.member("a1").send("SYNC", json!({"prefix": "", "localData": entries}));
        // Even a node that broadcasts only with its next periodic GOSSIP has done so by then.
        let settling_time = 2 * node.timing.gossip_interval;
        harness.sleep_ms(settling_time);

        ring.check_recipients(&keys)?;
        let random = Vec::from_iter(keys.iter().map(|key| ring.random_recipients(key)));
        check_fanout(&random)?;
        ring.check_dead_neighbor_is_replaced(harness, node.timing)?;

        let synced = ring.recipients("in-sync", Reading::FewestBroadcasts);
        expect("MGP1-DIS-003", "no broadcast of an entry that came in a SYNC response")
            .that(synced.is_empty(), format!("it went to {synced:?}"))
    })
}

/// How to count broadcasts if the node has encryption keys. A member's first GOSSIP with a new
/// entry can then be the broadcast, or the follow-up of a probe that came just before.
#[derive(Clone, Copy)]
enum Reading {
    /// For the upper limits, and for the fanout, which a later entry can still show.
    FewestBroadcasts,
    /// For the members that each entry must reach.
    MostBroadcasts,
}

/// Twelve members. In the order of ids, the node `iut` is between `a6` and `m1`.
struct Ring {
    members: Vec<UdpPeer>,
}

impl Ring {
    const IDS: [&str; 12] =
        ["a1", "a2", "a3", "a4", "a5", "a6", "m1", "m2", "m3", "m4", "m5", "m6"];
    const NEIGHBORS: [&str; 4] = ["a5", "a6", "m1", "m2"];

    fn member(&self, id: &str) -> &UdpPeer {
        let index = Self::IDS.iter().position(|known| *known == id).expect("an id of the ring");
        &self.members[index]
    }

    /// Returns the id of the recipient of each broadcast of a key.
    fn recipients(&self, key: &str, reading: Reading) -> Vec<&'static str> {
        let inboxes = Vec::from_iter(self.members.iter().map(UdpPeer::all_received));
        let with_key = inboxes.iter().flatten().filter(|message| message.entry(key).is_some());
        let Some(first_sent_at) = with_key.map(ReceivedDatagram::sent_at).min() else {
            return Vec::new();
        };

        let mut recipients = Vec::new();
        for (id, mut inbox) in Self::IDS.into_iter().zip(inboxes) {
            // Each probe or answer that stays in the inbox excuses one GOSSIP as its follow-up.
            inbox.retain(|message| message.is_broadcast() || message.can_have_follow_up());
            match reading {
                Reading::FewestBroadcasts => {
                    let is_earlier = |message: &ReceivedDatagram| message.sent_at() < first_sent_at;
                    let last_earlier = inbox.iter().rposition(is_earlier);
                    inbox.drain(..last_earlier.unwrap_or(0));
                }
                Reading::MostBroadcasts => {
                    let must_have_follow_up = |message: &ReceivedDatagram| {
                        message.sent_at() > first_sent_at && has_heartbeats(message)
                    };
                    inbox.retain(|message| message.is_broadcast() || must_have_follow_up(message));
                }
            }

            let broadcasts = self.member(id).count_broadcasts(&inbox, key);
            recipients.extend(repeat_n(id, broadcasts));
        }
        recipients
    }

    fn has_reached(&self, key: &str, ids: [&str; 4]) -> bool {
        let recipients = self.recipients(key, Reading::MostBroadcasts);
        ids.iter().all(|id| recipients.contains(id))
    }

    /// Sends new entries until their recipients show the fanout, and returns their keys.
    fn send_until_fanout_shows(&self, harness: &UdpHarness<'_>) -> Result<Vec<String>, CaseError> {
        let mut keys = Vec::new();
        let mut random = Vec::new();
        while keys.len() < MAX_KEYS && check_fanout(&random).is_err() {
            let key = format!("new-{}", keys.len());
            self.check_new_entry(harness, "MGP1-DIS-003", &key)?;

            // Silent members get further probes, whose follow-ups are optional.
            keep_alive(harness, &self.members);
            self.member("a1").wait_until_handled();
            random.push(self.random_recipients(&key));
            keys.push(key);
        }
        Ok(keys)
    }

    /// Sends new entries, each after a neighbor's GOSSIP with the id `a0`, and returns their keys.
    /// A member that took this id would be no neighbor, and get only some entries by chance.
    fn send_after_forged_ids(&self, harness: &UdpHarness<'_>) -> Result<Vec<String>, CaseError> {
        let keys = ["forged-1", "forged-2", "forged-3", "forged-4", "forged-5"];
        let neighbor = self.member("m2");
        for key in keys {
            let gossip = neighbor.build_message("GOSSIP", json!({}));
            neighbor.send_message(&with(gossip, "senderId", json!("a0")));
            self.check_new_entry(harness, "MGP1-LIV-003", key)?;
        }
        Ok(keys.map(str::to_owned).to_vec())
    }

    /// Sends a new entry and waits for its broadcast, so that the next entry gets its own random
    /// recipients. Then sends the entry again, which must not cause a second broadcast.
    fn check_new_entry(
        &self,
        harness: &UdpHarness<'_>,
        requirement: &str,
        key: &str,
    ) -> Result<(), CaseError> {
        let entries = json!({key: entry(json!(1), wall_ms(), "a1")});
        self.member("a1").send_entries(entries.clone());
        let is_sent = harness.wait_briefly(|| self.has_reached(key, Self::NEIGHBORS));

        let expected =
            format!("a new entry to be broadcast to the neighbors {:?}", Self::NEIGHBORS);
        let follows_forgery = requirement == "MGP1-LIV-003";
        let forgery = if follows_forgery { self.member("m2").last_sent() } else { None };
        let gossip = self.member("a1").last_sent();
        let recipients = self.recipients(key, Reading::MostBroadcasts);
        let why = "the members are a1 to a6 and m1 to m6, so in the order of ids, a5 and \
            a6 come before iut, and m1 and m2 after it; only an answer changes a \
            member's id";
        expect(requirement, expected)
            .because(why)
            .showing(&forgery)
            .showing(&gossip)
            .that(is_sent, format!("it went to {recipients:?}"))?;

        self.member("a1").send_entries(entries);
        Ok(())
    }

    fn check_recipients(&self, keys: &[String]) -> Result<(), CaseError> {
        let neighbors = BTreeSet::from(Self::NEIGHBORS);
        let fanout = fanout();
        for key in keys {
            let all = self.recipients(key, Reading::FewestBroadcasts);
            let distinct: BTreeSet<&str> = all.iter().copied().collect();
            let actual = format!("it went to {all:?}");
            let why = "a1 has sent the entry twice, but only the first copy was new, and \
                a member gets a broadcast once even if it is both a neighbor and a \
                random choice";
            expect("MGP1-DIS-003", "a new entry to be broadcast once to each recipient")
                .because(why)
                .that(distinct.len() == all.len(), &actual)?;

            // There can be fewer recipients, because a random member can be a neighbor.
            let is_right = distinct.difference(&neighbors).count() <= fanout;
            let expected = format!(
                "a new entry to be broadcast to the neighbors {neighbors:?} and up to {fanout} \
                 random members of 12"
            );
            expect("MGP1-DIS-003", expected).that(is_right, actual)?;
        }
        Ok(())
    }

    fn random_recipients(&self, key: &str) -> Vec<&'static str> {
        let mut ids = self.recipients(key, Reading::FewestBroadcasts);
        ids.retain(|id| !Self::NEIGHBORS.contains(id));
        ids
    }

    fn check_dead_neighbor_is_replaced(
        &self,
        harness: &UdpHarness<'_>,
        timing: Timing,
    ) -> Result<(), CaseError> {
        let dead = self.member("a6");
        dead.stop_answering();
        // A correct node needs at most a tick longer than `failureTimeout`. The other cases check
        // that deadline, so this one is generous.
        let surely_dead_after = timing.failure_timeout + 3 * timing.gossip_interval;
        harness.sleep_ms(surely_dead_after);
        self.member("a1").send_entries(json!({"later": entry(json!(1), wall_ms(), "a1")}));

        let is_sent =
            harness.wait_until(|| Ok(self.has_reached("later", ["a4", "a5", "m1", "m2"])))?;
        let recipients = self.recipients("later", Reading::MostBroadcasts);
        expect("MGP1-DIS-007", "no broadcast to a DEAD member")
            .showing(dead)
            .that(!recipients.contains(&"a6"), "one to a6")?;

        let expected = "a broadcast to the neighbors a4, a5, m1 and m2, because a6 is DEAD";
        let why = format!(
            "the members are a1 to a6 and m1 to m6, and only live members count as \
            neighbors; a6 has been silent for {surely_dead_after} ms, which is \
            more than `failureTimeout`"
        );
        expect("MGP1-DIS-003", expected)
            .because(why)
            .that(is_sent, format!("it went to {recipients:?}"))
    }
}

/// Checks that some entry has gone to `fanout` members besides the neighbors, and that those
/// members vary. `recipients_by_entry` leaves out the neighbors.
fn check_fanout(recipients_by_entry: &[Vec<&str>]) -> Result<(), CaseError> {
    let most = recipients_by_entry.iter().map(Vec::len).max().unwrap_or_default();
    let all = BTreeSet::from_iter(recipients_by_entry.concat());
    let entries = recipients_by_entry.len();

    let expected = format!("{} random members for each new entry, beside the neighbors", fanout());
    let actual = format!("at most {most} for each of {entries} entries, out of {all:?}");
    let why = "a5, a6, m1 and m2 are the neighbors among twelve members, and `fanout` \
        further members are drawn anew for each broadcast";
    expect("MGP1-DIS-003", expected)
        .because(why)
        .that(most >= fanout() && all.len() > fanout(), actual)
}

/// A probe without heartbeats need not have entries either (chapter 7).
fn has_heartbeats(message: &ReceivedDatagram) -> bool {
    message.get("data/heartbeats").as_object().is_some_and(|ages| !ages.is_empty())
}

fn fanout() -> usize {
    usize::try_from(parameters::default("fanout")).unwrap_or(0)
}

pub(crate) fn broadcast_at_once() -> Case {
    let case = declare(
        "MGP1-DIS-004/broadcast-at-once",
        "sends a new entry with its next periodic GOSSIP only",
    )
    .describe(format!(
        "The node has a `gossipInterval` of at least {} ms, with the other times scaled to match, \
         and two members. One member sends two new entries in quick succession and then nothing, so \
         that the second entry has to wait for `broadcastInterval`. The node must broadcast that \
         entry to the other member without waiting for a tick or another datagram: the median of \
         up to {SAMPLES} such delays must be at most a tenth of a `gossipInterval`, and at most \
         {MAX_DELAY} ms. The first member then sends {QUICK_ENTRIES} entries about {} ms apart. The node \
         must keep its broadcasts `broadcastInterval` apart, except once for every twelve datagrams \
         that it has received, and must send the last entry too.",
        slow_settings().gossip_interval_ms,
        QUICK_PAUSE.as_millis()
    ));
    case.over_udp(|harness| {
        // The datagrams of another case would wake a node that has forgotten its timer.
        let node = harness.start_node(slow_settings())?;
        let writer = harness.join_member("writer", &node)?;
        let reader = harness.join_member("reader", &node)?;
        let limit = max_broadcast_delay(node.timing);

        let send = |key: &str| {
            let entries = json!({key: entry(json!(1), wall_ms(), "writer")});
            harness.in_any_order(|| writer.send_entries(entries));
        };

        let mut delays = measure_broadcast_delays(send, &reader, limit);
        // The median counts, because a busy machine can delay one broadcast.
        delays.sort_unstable();
        let Some(median) = delays.get(delays.len() / 2) else {
            return Err(CaseError::disturbed("an entry that arrives just after a broadcast"));
        };

        let expected = format!(
            "a median wait of at most {limit} ms for the broadcast of the second entry of a pair \
             (`broadcastInterval` is {} ms, and the rest is tolerance)",
            parameters::default("broadcastInterval")
        );
        let actual = format!(
            "waits of {delays:?} ms, sorted, each until the broadcast's `timestamp` or until the \
             suite gave up"
        );
        expect("MGP1-DIS-004", expected).that(*median <= limit, actual)?;

        // The traffic checker measures the time between the broadcasts of these entries.
        for index in 0..QUICK_ENTRIES {
            send(&format!("quick-{index}"));
            std::thread::sleep(QUICK_PAUSE);
        }
        let last_key = format!("quick-{}", QUICK_ENTRIES - 1);
        let last = reader.wait_for(|message| message.entry(&last_key).is_some());
        expect("MGP1-DIS-003", "a broadcast of the last new entry")
            .that(last.is_some(), format!("no message with the entry {last_key:?}"))
    })
}

/// How long a broadcast may take, in milliseconds. A correct node needs `broadcastInterval`, which
/// is 10 ms. A node that waits for its next tick needs up to a quarter `gossipInterval`.
fn max_broadcast_delay(timing: Timing) -> u64 {
    (timing.gossip_interval / 10).min(MAX_DELAY)
}

/// In each round, sends two entries and then stays silent. Returns up to [`SAMPLES`] delays of the
/// second entry's broadcast. A delay within `limit` counts only if it waited for
/// `broadcastInterval`.
fn measure_broadcast_delays(send: impl Fn(&str), reader: &UdpPeer, limit: u64) -> Vec<u64> {
    /// Bounds the attempts, because the second entry does not always arrive within the interval.
    const MAX_ROUNDS: u64 = 100;

    let mut delays = Vec::new();
    for round in 0..MAX_ROUNDS {
        let key = format!("second-{round}");
        send(&format!("first-{round}"));
        std::thread::sleep(Duration::from_millis(round % 3));
        send(&key);
        let sent = wall_ms();

        let broadcast = reader.wait_for(|message| message.is_broadcast_of(&key));
        let broadcast_at = broadcast.map_or(wall_ms(), |broadcast| broadcast.sent_at());
        let delay = broadcast_at.saturating_sub(sent);

        let mut others = reader.all_received();
        others.retain(|other| other.is_broadcast() && other.entry(&key).is_none());
        let interval = parameters::default("broadcastInterval");
        let had_to_wait = others.iter().any(|other| sent < other.sent_at() + interval);
        if had_to_wait || delay > limit {
            delays.push(delay);
        }

        if delays.len() == SAMPLES {
            break;
        }
    }
    delays
}

pub(crate) fn ring_wraps_around() -> Case {
    let case =
        declare("MGP1-DIS-003/ring-wraps-around", "does not connect the ends of the member order")
            .describe(format!(
                "The node \"iut\" has a `suspectTimeout` of 35 and a `failureTimeout` of 60 \
                 `gossipInterval`s if the command takes them, and {MEMBERS} members whose ids, m00 \
                 and upward, all sort after its own. One member sends {ENTRIES_PER_ORDER} new \
                 entries, one at a time. The node must broadcast each entry to the first two and \
                 the last two members, because the order wraps around. The members then restart \
                 with the ids a00 and upward, which all sort before the node's id, and the same \
                 must hold for {ENTRIES_PER_ORDER} more entries."
            ));
    case.over_udp(|harness| {
        let node = harness.start_node(NodeSettings::patient())?;
        let peers = (0..MEMBERS).map(|index| harness.peer(&format!("m{index:02}"), node.address));
        let peers = peers.collect::<Result<Vec<_>, _>>()?;
        let writer = &peers[5]; // This member is never a neighbor of the node.

        // The id of the node, `iut`, sorts before `m` and after `a`.
        for (letter, place) in [('m', "first"), ('a', "last")] {
            let id = |index: usize| format!("{letter}{index:02}");
            for (index, peer) in peers.iter().enumerate() {
                peer.configure(|behaviour| {
                    behaviour.id = id(index);
                    behaviour.updated += 1;
                });
                harness.join(peer)?;
            }

            for round in 0..ENTRIES_PER_ORDER {
                let key = format!("{place}-{round}");
                let entries = json!({&key: entry(json!(1), wall_ms(), "writer")});
                send_until_stored(writer, &key, || writer.send_entries(entries.clone()))?;

                for index in [0, 1, MEMBERS - 2, MEMBERS - 1] {
                    let broadcast = peers[index].wait_for(|message| message.is_broadcast_of(&key));
                    let expected = format!(
                        "a node that comes {place} in the order of ids to broadcast to the \
                         first two and the last two members"
                    );
                    expect("MGP1-DIS-003", expected).some_or(broadcast, |violation| {
                        let has_got = |index: &usize| {
                            peers[*index].all_received().iter().any(|it| it.is_broadcast_of(&key))
                        };
                        let recipients = Vec::from_iter((0..MEMBERS).filter(has_got).map(id));
                        violation.actual = format!(
                            "no broadcast of {key:?} to the id {}; the ids that got one are {}",
                            id(index),
                            json!(recipients)
                        );
                    })?;
                }
            }
        }
        Ok(())
    })
}
