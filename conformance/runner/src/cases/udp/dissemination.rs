//! Chapter 7: which members get a GOSSIP, when, and with what.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use serde_json::{Value, json};

use super::probes::slow_node;
use super::{Case, declare, keep_alive, sorted_gaps};
use crate::checks::expect;
use crate::implementation::{NodeSettings, Timing};
use crate::oracle::{self, Sender};
use crate::spec::message::{entry, wall_ms};
use crate::spec::parameters;
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer, relying_on_probe_types};
use crate::verdict::CaseError;

pub(super) fn cases() -> Vec<Case> {
    vec![
        periodic_gossip(),
        six_members(),
        broadcast_recipients(),
        broadcast_at_once(),
        compresses(),
    ]
}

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

/// The GOSSIPs with a `pingId` since that time, oldest first, and who received each.
fn gossips_since(peers: &[UdpPeer], time: u64) -> (Vec<&UdpPeer>, Vec<ReceivedDatagram>) {
    let probes = |peer| UdpPeer::probes_since(peer, 0).into_iter().map(move |probe| (peer, probe));
    let mut gossips: Vec<_> = peers.iter().flat_map(probes).collect();
    gossips.retain(|(_, received)| received.kind() == "GOSSIP" && received.sent_at() > time);
    gossips.sort_by_key(|(_, received)| received.sent_at());
    gossips.into_iter().unzip()
}

fn periodic_gossip() -> Case {
    let case = declare(
        "MGP1-DIS-001/periodic-gossip",
        "sends its periodic GOSSIPs too often, too seldom, without jitter, or strictly in turn",
    );
    case.over_udp(|harness| {
        // A coarse timer hides jitter, so the second node has a longer interval. That interval also
        // shows the jitter of a node that only lengthens its gaps.
        let slower = NodeSettings { gossip_interval_ms: 300, ..NodeSettings::default() };
        let mut gaps = periodic_gaps(harness, NodeSettings::default())?;
        let has_jitter = gaps.has_short_ones() || {
            gaps = periodic_gaps(harness, slower)?;
            gaps.has_short_ones() || gaps.are_scattered()
        };
        let (least, most) = gaps.quartiles();
        expect("MGP1-DIS-001", format!("gaps of {} ms, ± 10 % at random", gaps.interval))
            .that(has_jitter, format!("most gaps between GOSSIPs are from {least} to {most} ms"))
    })
}

/// The times between the periodic GOSSIPs of a node.
struct Gaps {
    interval: u64,
    sorted: Vec<u64>,
    /// How long the node took to answer PINGs in the meantime, in ascending order.
    delays: Vec<u64>,
}

/// Returns the time that this many quarters of the times do not exceed, or 0 without times.
fn quartile(sorted: &[u64], quarters: usize) -> u64 {
    sorted.get(sorted.len() * quarters / 4).copied().unwrap_or_default()
}

impl Gaps {
    /// A busy machine distorts the shortest and the longest gaps, so the case uses the quartiles.
    fn quartiles(&self) -> (u64, u64) {
        (quartile(&self.sorted, 1), quartile(&self.sorted, 3))
    }

    /// A busy machine only lengthens gaps, so short gaps prove jitter.
    fn has_short_ones(&self) -> bool {
        let (least, most) = self.quartiles();
        let short = self.interval * 85 / 100..self.interval * 98 / 100;
        most - least >= self.interval / 40 && self.sorted.iter().any(|gap| short.contains(gap))
    }

    /// Returns whether the gaps differ by more than the delays of a busy machine can explain.
    fn are_scattered(&self) -> bool {
        let (least, most) = self.quartiles();
        most - least >= self.interval / 60 && most - least > 2 * quartile(&self.delays, 3)
    }
}

/// Checks the rate and the recipients of a new node's periodic GOSSIPs, and returns their gaps.
fn periodic_gaps(harness: &UdpHarness<'_>, settings: NodeSettings) -> Result<Gaps, CaseError> {
    let node = harness.start_node(settings)?;
    let interval = node.timing.gossip_interval;
    let peers = harness.join_members(&["first", "second", "third", "fourth"], &node)?;
    let started = wall_ms() + interval;
    let (mut gaps, mut is_random) =
        (Gaps { interval, sorted: Vec::new(), delays: Vec::new() }, false);
    for rounds in 1..=40 {
        let asked = wall_ms();
        let answer = harness.in_any_order(|| peers[0].ping_and_wait())?;
        gaps.delays.push(answer.sent_at().saturating_sub(asked));
        gaps.delays.sort_unstable();
        // Members that are not silent get no other probes.
        keep_alive(harness, &peers);
        harness.sleep_until(started + rounds * interval);
        let (recipients, gossips) = gossips_since(&peers, started);
        gaps.sorted = sorted_gaps(&gossips);
        // A node that takes its four members in turn picks the same member as four rounds earlier.
        let is_other = |turn: &&[&UdpPeer]| turn[0].address() != turn[4].address();
        is_random = recipients.windows(5).filter(is_other).count() >= 12;
        // Stop early once there are enough samples to rule out chance.
        if rounds >= 24 && is_random && gaps.sorted.len() >= 12 && gaps.has_short_ones() {
            break;
        }
    }
    let expected = format!("a GOSSIP every {interval} ms, ± 10 %, to a random one of 4 members");
    let (count, median) = (gaps.sorted.len(), quartile(&gaps.sorted, 2));
    let actual = format!("{count} gaps between GOSSIPs, with a median of {median} ms");
    expect("MGP1-DIS-001", &expected)
        .that((interval * 9 / 10 - 3..=interval * 6 / 5).contains(&median), actual)?;
    let (least, most) = gaps.quartiles();
    expect("MGP1-DIS-001", &expected)
        .that(most - least <= interval / 4, format!("most gaps are from {least} to {most} ms"))?;
    expect("MGP1-DIS-001", expected)
        .that(is_random, "the members in turn, or always the same one")?;
    Ok(gaps)
}

/// Six members get too few periodic GOSSIPs to stay ALIVE, so the node must send further probes.
fn six_members() -> Case {
    let case = declare(
        "MGP1-DIS-002/six-members",
        "probes many members too seldom, or sends its periodic GOSSIPs without content",
    )
    .also(&["MGP1-LIV-012"]);
    case.over_udp(relying_on_probe_types(|harness| {
        let node = harness.start_node(NodeSettings::default())?;
        let ids = ["first", "second", "third", "fourth", "fifth", "sixth"];
        let peers = harness.join_members(&ids, &node)?;
        let started = wall_ms();
        let recent = entry(json!(1), started, "second");
        peers[1].send_entries(json!({"recent-1": recent, "recent-2": recent}));
        // Only a periodic GOSSIP must have content, and members that are not silent get no other
        // probes.
        for half_intervals in 1..=24 {
            keep_alive(harness, &peers);
            harness.sleep_until(started + half_intervals * node.timing.gossip_interval / 2);
        }
        check_heartbeats_are_complete(&peers, started, node.timing)?;
        check_recent_entries(&peers, started, node.timing)?;
        let silent_since = wall_ms();
        harness.sleep_until(silent_since + 20 * node.timing.gossip_interval);
        check_members_are_probed(&peers, silent_since, node.timing)
    }))
}

/// A busy machine delays a few datagrams, but a node with a bug violates a rule frequently.
fn is_frequent(count: usize, all: usize) -> bool {
    count * 4 > all
}

fn check_members_are_probed(peers: &[UdpPeer], since: u64, times: Timing) -> Result<(), CaseError> {
    let gaps = |peer| sorted_gaps(&gossips_since(std::slice::from_ref(peer), since).1);
    let gaps: Vec<u64> = peers.iter().flat_map(gaps).collect();
    let limit = times.suspect_timeout;
    let long = gaps.iter().filter(|gap| **gap > limit).count();
    let expected = format!("a probe to each of 6 members before it is silent for {limit} ms");
    let actual = format!("{long} of {} gaps between probes are longer", gaps.len());
    expect("MGP1-LIV-012", expected)
        .showing(&peers[0])
        .that(!gaps.is_empty() && !is_frequent(long, gaps.len()), actual)
}

fn check_heartbeats_are_complete(
    peers: &[UdpPeer],
    since: u64,
    times: Timing,
) -> Result<(), CaseError> {
    let (recipients, gossips) = gossips_since(peers, since);
    // Each heartbeat proves that its member is ALIVE from the node's next tick until `suspectTimeout`.
    let alive: Vec<(SocketAddr, Range<u64>)> = gossips
        .iter()
        .flat_map(|gossip| peers.iter().map(move |peer| (gossip, peer.address())))
        .filter_map(|(gossip, address)| {
            let heard = gossip.sent_at().saturating_sub(100 * gossip.heartbeat(address)?);
            Some((address, heard + 100 + times.gossip_interval / 2..heard + times.suspect_timeout))
        })
        .collect();
    let is_incomplete = |(to, gossip): &(&&UdpPeer, &ReceivedDatagram)| {
        let is_missing = |(of, period): &(SocketAddr, Range<u64>)| {
            *of != to.address()
                && period.contains(&gossip.sent_at())
                && gossip.heartbeat(*of).is_none()
        };
        alive.is_empty() || alive.iter().any(is_missing)
    };
    let incomplete: Vec<_> = recipients.iter().zip(&gossips).filter(is_incomplete).collect();
    let is_often = is_frequent(incomplete.len(), gossips.len());
    let culprit = incomplete.first().filter(|_| is_often).map(|(_, gossip)| *gossip);
    expect("MGP1-DIS-002", "the heartbeats of all ALIVE members in each periodic GOSSIP")
        .showing(&culprit)
        .none(culprit, |gossip| format!("{} for 6 members", gossip.get("data/heartbeats")))
}

fn check_recent_entries(peers: &[UdpPeer], written: u64, times: Timing) -> Result<(), CaseError> {
    // The entries are recent from some time between `written` and the first message that has them.
    let messages = peers.iter().flat_map(|peer| peer.all_received());
    let stored = messages.filter(|it| it.entry("recent-1").is_some()).map(|it| it.sent_at()).min();
    let (recipients, gossips) = gossips_since(peers, written.max(stored.unwrap_or_default()));
    for (peer, gossip) in recipients.iter().zip(&gossips) {
        let age = gossip.sent_at() - written;
        if (times.gossip_interval / 2..5 * times.gossip_interval / 2).contains(&age) {
            let has_both =
                ["recent-1", "recent-2"].iter().all(|key| peer.wait_for_entry_with(gossip, key));
            let expected = format!("two entries that the node received {age} ms ago in its GOSSIP");
            expect("MGP1-DIS-002", expected)
                .showing(gossip)
                .that(has_both, gossip.get("data/localData").to_string())?;
        }
    }
    Ok(())
}

fn broadcast_recipients() -> Case {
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

fn broadcast_at_once() -> Case {
    let case = declare(
        "MGP1-DIS-004/broadcast-at-once",
        "sends a new entry with its next periodic GOSSIP only",
    );
    case.over_udp(|harness| {
        // The datagrams of another case would wake a node that has forgotten its timer.
        let node = harness.start_node(slow_node())?;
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

fn compresses() -> Case {
    let case = declare(
        "MGP1-FRM-003/compresses",
        "never compresses a long message, or compresses one that is too long",
    )
    .also(&["MGP1-FRM-002"])
    .running_last();
    case.over_udp(|harness| {
        // Long entries leave less room for heartbeats, so this is not the node of most cases.
        let node = harness.shared_node_with("vectors", NodeSettings::default())?;
        let peer = harness.join_member("compresses", &node)?;
        if peer.has_keys() {
            let why = "nodes with keys do not compress entries (MGP1-SEA-002)";
            return Err(CaseError::Skipped(why.to_owned()));
        }
        let value = Value::from("a text that repeats ".repeat(20));
        peer.send_entries(json!({"long": entry(value, wall_ms(), "compresses")}));
        peer.poll_for_effect(|| peer.fetch_entry("long"), Option::is_some)?;
        let long = peer.wait_for(|message| message.entry("long").is_some());
        let long = expect("MGP1-SYN-003", "the entry in the response to a SYNC request")
            .some(long, "no entry")?;
        // These entries would fit into one compressed datagram, but their text exceeds 16,384 bytes.
        // The traffic checker reports a node that sends them together.
        for half in 0..2 {
            let long =
                |index: usize| entry(json!("x".repeat(500 + index)), wall_ms(), "compresses");
            let entries = (0..20).map(|index| (format!("long-{half}-{index}"), long(index)));
            harness.in_any_order(|| peer.send_entries(entries.collect()));
        }
        // The entries may no longer be recent once they have settled.
        harness.in_any_order(|| peer.probe_and_wait("GOSSIP", json!({})))?;
        peer.probe_and_wait("GOSSIP", json!({}))?;
        let advice = oracle::check_datagram(&long.bytes, &Sender::default(), None)?.advice;
        let (expected, actual) = advice.map(|it| (it.expected, it.actual)).unzip();
        expect("MGP1-FRM-003", expected.unwrap_or_default())
            .showing(&long)
            .none(actual, |actual| actual)
    })
}
