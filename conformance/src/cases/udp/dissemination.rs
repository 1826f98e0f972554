//! Chapter 7: which members get a GOSSIP, when, and with what.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use serde_json::{Value, json};

use super::probes::slow_node;
use super::{Case, fail, sorted_gaps};
use crate::implementation::NodeSettings;
use crate::oracle::{self, Sender};
use crate::spec::message::{entry, wall_ms};
use crate::spec::parameters;
use crate::udp::{Peer, Received, UdpHarness};
use crate::verdict::CaseError;

pub(super) fn cases() -> Vec<Case> {
    vec![
        Case::udp(
            "MGP1-DIS-001/periodic-gossip",
            &[],
            "sends its periodic GOSSIPs too often, too seldom, without jitter, or strictly in turn",
            periodic_gossip,
        ),
        Case::udp(
            "MGP1-DIS-002/six-members",
            &["MGP1-LIV-012"],
            "probes many members too seldom, or sends its periodic GOSSIPs without content",
            six_members,
        ),
        Case::udp(
            "MGP1-DIS-003/broadcast-recipients",
            &["MGP1-DIS-007"],
            "sends a new entry to all members, to too few, twice, or not to its neighbours",
            broadcast_recipients,
        ),
        Case::udp(
            "MGP1-DIS-004/broadcast-at-once",
            &[],
            "sends a new entry with its next periodic GOSSIP only",
            broadcast_at_once,
        ),
        Case::udp(
            "MGP1-FRM-003/compresses",
            &["MGP1-FRM-002"],
            "never compresses a long message, or compresses one that is too long",
            compresses,
        )
        .running_last(),
    ]
}

/// How often the node broadcast an entry to a peer.
fn broadcasts(peer: &Peer, key: &str) -> usize {
    let received = peer.received_since(0);
    let is_broadcast = |(index, gossip): &(usize, &Received)| {
        // A node with keys sends recent entries right after its probes and answers, too.
        let before = index.checked_sub(1).map(|index| &received[index]);
        let belongs_to = |other: &Received| {
            peer.has_keys() && gossip.follows(other) && !other.get("data/pingId").is_null()
        };
        gossip.kind() == "GOSSIP"
            && !gossip.is_probe()
            && gossip.entry(key).is_some()
            && !before.is_some_and(belongs_to)
    };
    received.iter().enumerate().filter(is_broadcast).count()
}

/// The GOSSIPs with a `pingId` since that time, oldest first, and who received each.
fn gossips_since(peers: &[Peer], time: u64) -> (Vec<&Peer>, Vec<Received>) {
    let probes = |peer| Peer::probes_since(peer, 0).into_iter().map(move |probe| (peer, probe));
    let mut gossips: Vec<_> = peers.iter().flat_map(probes).collect();
    gossips.retain(|(_, received)| received.kind() == "GOSSIP" && received.sent() > time);
    gossips.sort_by_key(|(_, received)| received.sent());
    gossips.into_iter().unzip()
}

fn periodic_gossip(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    // A busy machine spreads the gaps of a node without jitter too, but seldom shortens one. A
    // coarse timer hides short gaps, unless the interval is longer.
    let slower = NodeSettings { gossip_interval_ms: 300, ..NodeSettings::default() };
    if has_short_gaps(harness, NodeSettings::default())? || has_short_gaps(harness, slower)? {
        return Ok(());
    }
    let expected = "gaps between GOSSIPs that are up to 10 % shorter than `gossipInterval`, too";
    fail("MGP1-DIS-001", expected, "none in 40 rounds")
}

/// Checks the periodic GOSSIPs of a new node. Returns whether one of them came early.
fn has_short_gaps(harness: &UdpHarness<'_>, settings: NodeSettings) -> Result<bool, CaseError> {
    let node = harness.start_node(settings)?;
    let interval = node.timing.gossip_interval;
    let peers = ["first", "second", "third", "fourth"].map(|id| harness.member(id, &node));
    let peers = peers.into_iter().collect::<Result<Vec<_>, _>>()?;
    let started = wall_ms() + interval;
    let (mut gaps, mut is_random) = (Vec::new(), false);
    // A busy machine changes the least and the greatest gap.
    let most_gaps = |gaps: &[u64]| (gaps[gaps.len() / 4], gaps[gaps.len() * 3 / 4]);
    let is_early = |gap: &u64| (interval * 85 / 100..interval * 98 / 100).contains(gap);
    for rounds in 1..=40 {
        // Members that are not silent get no other probes.
        peers.iter().for_each(|peer| peer.send("GOSSIP", json!({})));
        harness.sleep_until(started + rounds * interval);
        let (recipients, gossips) = gossips_since(&peers, started);
        gaps = sorted_gaps(&gossips);
        // In turn, nearly each goes to the same member as the fourth one before.
        let is_other = |turn: &&[&Peer]| turn[0].address() != turn[4].address();
        is_random = recipients.windows(5).filter(is_other).count() >= 12;
        // Few gaps can be alike by chance.
        if rounds >= 24 && is_random && gaps.len() >= 12 {
            let (least, most) = most_gaps(&gaps);
            if most - least >= interval / 25 && gaps.iter().any(is_early) {
                break;
            }
        }
    }
    let expected = format!("a GOSSIP every {interval} ms, ± 10 %, to a random one of 4 members");
    let median = gaps.get(gaps.len() / 2).copied().unwrap_or_default();
    if !(interval * 9 / 10 - 3..=interval * 6 / 5).contains(&median) {
        let actual = format!("{} gaps between GOSSIPs, with a median of {median} ms", gaps.len());
        return fail("MGP1-DIS-001", expected, actual);
    }
    let (least, most) = most_gaps(&gaps);
    if !(interval / 25..=interval / 4).contains(&(most - least)) {
        return fail("MGP1-DIS-001", expected, format!("most gaps are from {least} to {most} ms"));
    }
    match is_random {
        true => Ok(gaps.iter().any(is_early)),
        false => fail("MGP1-DIS-001", expected, "the members in turn, or always the same one"),
    }
}

/// They get too few periodic GOSSIPs to stay ALIVE, so the node has to probe them in addition.
fn six_members(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let node = harness.start_node(NodeSettings::default())?;
    let interval = node.timing.gossip_interval;
    let ids = ["first", "second", "third", "fourth", "fifth", "sixth"];
    let peers = ids.map(|id| harness.member(id, &node)).into_iter();
    let peers = peers.collect::<Result<Vec<_>, _>>()?;
    let started = wall_ms();
    let recent = entry(json!(1), started, "second");
    peers[1].send_entries(json!({"recent-1": recent, "recent-2": recent}));
    harness.sleep_until(started + 20 * interval);
    let (recipients, gossips) = gossips_since(&peers, started);

    // A busy machine delays a few datagrams. A node that breaks these rules breaks them often.
    let is_frequent = |count: usize, all: usize| count * 4 > all;
    let gaps = |peer| sorted_gaps(&gossips_since(std::slice::from_ref(peer), started).1);
    let all_gaps: Vec<u64> = peers.iter().flat_map(gaps).collect();
    let limit = node.timing.suspect_timeout;
    let long = all_gaps.iter().filter(|gap| **gap > limit).count();
    if all_gaps.is_empty() || is_frequent(long, all_gaps.len()) {
        let expected = format!("a probe to each of 6 members before it is silent for {limit} ms");
        let actual = format!("{long} of {} gaps between probes are longer", all_gaps.len());
        return fail("MGP1-LIV-012", expected, actual);
    }
    // Each heartbeat shows since when a member was surely ALIVE at the next tick, and until when.
    let alive: Vec<(SocketAddr, Range<u64>)> = gossips
        .iter()
        .flat_map(|gossip| peers.iter().map(move |peer| (gossip, peer.address())))
        .filter_map(|(gossip, address)| {
            let heard = gossip.sent().saturating_sub(100 * gossip.heartbeat(address)?);
            Some((address, heard + 100 + interval / 2..heard + limit))
        })
        .collect();
    let is_incomplete = |(to, gossip): &(&&Peer, &Received)| {
        let is_missing = |(of, times): &(SocketAddr, Range<u64>)| {
            *of != to.address() && times.contains(&gossip.sent()) && gossip.heartbeat(*of).is_none()
        };
        alive.is_empty() || alive.iter().any(is_missing)
    };
    let incomplete: Vec<_> = recipients.iter().zip(&gossips).filter(is_incomplete).collect();
    let is_often = is_frequent(incomplete.len(), gossips.len());
    if let Some((_, gossip)) = incomplete.first().filter(|_| is_often) {
        let expected = "the heartbeats of all ALIVE members in each periodic GOSSIP";
        let actual = format!("{} for 6 members", gossip.get("data/heartbeats"));
        return fail("MGP1-DIS-002", expected, actual);
    }
    for (peer, gossip) in recipients.iter().zip(&gossips) {
        let age = gossip.sent() - started;
        let is_complete = || ["recent-1", "recent-2"].iter().all(|key| peer.has_entry(gossip, key));
        if (interval / 2..5 * interval / 2).contains(&age) && !is_complete() {
            let expected = format!("two entries that the node received {age} ms ago in its GOSSIP");
            return fail("MGP1-DIS-002", expected, gossip.get("data/localData").to_string());
        }
    }
    Ok(())
}

fn broadcast_recipients(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    const KEYS: [&str; 4] = ["new-1", "new-2", "new-3", "new-4"];
    let node = harness.start_node(NodeSettings::default())?;
    // In the order of the ring, the node `iut` is between the last `a` and the first `m`.
    let ids = ["a1", "a2", "a3", "a4", "a5", "a6", "m1", "m2", "m3", "m4", "m5", "m6"];
    let neighbours = BTreeSet::from(["a5", "a6", "m1", "m2"]);
    let peers =
        ids.map(|id| harness.member(id, &node)).into_iter().collect::<Result<Vec<_>, _>>()?;
    let most = neighbours.len() + usize::try_from(parameters::default("fanout")).unwrap_or(0);
    let recipients = |key: &str| -> Vec<&str> {
        let count = |peer: &Peer| broadcasts(peer, key);
        ids.iter()
            .zip(&peers)
            .flat_map(|(id, peer)| std::iter::repeat_n(*id, count(peer)))
            .collect()
    };
    for key in KEYS {
        let new = json!({key: entry(json!(1), wall_ms(), "a1")});
        peers[0].send_entries(new.clone());
        // Together with the next one it could go to the same members.
        if !harness.wait_briefly(|| neighbours.iter().all(|id| recipients(key).contains(id))) {
            let expected = format!("a new entry to be broadcast to the neighbours {neighbours:?}");
            return fail("MGP1-DIS-003", expected, format!("it went to {:?}", recipients(key)));
        }
        // The node holds this entry already, so it is not new.
        peers[0].send_entries(new);
    }
    let in_sync = json!({"prefix": "", "localData": {"in-sync": entry(json!(1), wall_ms(), "a1")}});
    peers[0].send("SYNC", in_sync);
    harness.sleep_until(wall_ms() + 2 * node.timing.gossip_interval);

    let mut random = BTreeSet::new();
    for key in KEYS {
        let all = recipients(key);
        let distinct: BTreeSet<&str> = all.iter().copied().collect();
        if distinct.len() != all.len() {
            let expected = "a new entry to be broadcast once to each recipient";
            return fail("MGP1-DIS-003", expected, format!("it went to {all:?}"));
        }
        // A random member can be a neighbour.
        if distinct.len() > most || !neighbours.is_subset(&distinct) {
            let expected = format!(
                "a new entry to be broadcast to the neighbours {neighbours:?} and up to {} random \
                 members of 12",
                most - neighbours.len()
            );
            return fail("MGP1-DIS-003", expected, format!("it went to {distinct:?}"));
        }
        random.extend(distinct.difference(&neighbours).copied());
    }
    if random.len() < 2 {
        let expected = "each new entry to be broadcast to other random members";
        return fail("MGP1-DIS-003", expected, format!("four entries went to {random:?}"));
    }
    // Its neighbour a6 is DEAD soon.
    peers[5].stop_answering();
    let times = node.timing;
    harness.sleep_until(wall_ms() + times.failure_timeout + 3 * times.gossip_interval);
    peers[0].send_entries(json!({"later": entry(json!(1), wall_ms(), "a1")}));
    let is_sent = || Ok(["a4", "a5", "m1", "m2"].iter().all(|id| recipients("later").contains(id)));
    let is_complete = harness.wait_until(is_sent)?;
    if recipients("later").contains(&"a6") {
        return fail("MGP1-DIS-007", "no broadcast to a DEAD member", "one to a6");
    }
    if !is_complete {
        let expected = "a broadcast to the neighbours a4, a5, m1 and m2, because a6 is DEAD";
        return fail("MGP1-DIS-003", expected, format!("it went to {:?}", recipients("later")));
    }
    if !recipients("in-sync").is_empty() {
        let expected = "no broadcast of an entry that came in a SYNC response";
        return fail("MGP1-DIS-003", expected, format!("it went to {:?}", recipients("in-sync")));
    }
    Ok(())
}

fn broadcast_at_once(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let node = harness.shared_node_with("slow", slow_node())?;
    let (writer, reader) = (harness.member("writer", &node)?, harness.member("reader", &node)?);
    // `broadcastInterval` is 10 ms, however long the rounds are.
    let limit = (node.timing.gossip_interval / 10).min(500);
    let mut delays = ["urgent-1", "urgent-2", "urgent-3"].map(|key| {
        let sent = wall_ms();
        writer.send_entries(json!({key: entry(json!(1), sent, "writer")}));
        let broadcast =
            reader.wait_since(0, |gossip| !gossip.is_probe() && gossip.entry(key).is_some());
        broadcast.map_or(wall_ms(), |message| message.sent()).saturating_sub(sent)
    });
    // A busy machine can delay one of them.
    delays.sort_unstable();
    if delays[1] > limit {
        let expected = format!("a broadcast of each new entry within {limit} ms");
        return fail("MGP1-DIS-004", expected, format!("delays of {delays:?} ms"));
    }
    // The log checks the time between broadcasts.
    for index in 0..30 {
        let key = format!("quick-{index}");
        writer.send_entries(json!({key: entry(json!(1), wall_ms(), "writer")}));
        std::thread::sleep(Duration::from_millis(3));
    }
    if reader.wait_since(0, |message| message.entry("quick-29").is_some()).is_none() {
        return fail("MGP1-DIS-003", "a broadcast of each new entry", "none of the last one");
    }
    Ok(())
}

fn compresses(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    // Long entries leave less room for heartbeats, so this is not the node of most cases.
    let node = harness.shared_node_with("vectors", NodeSettings::default())?;
    let peer = harness.member("compresses", &node)?;
    if peer.has_keys() {
        let why = "nodes with keys do not compress entries (MGP1-SEA-002)";
        return Err(CaseError::Skipped(why.to_owned()));
    }
    let value = Value::from("a text that repeats ".repeat(20));
    peer.send_entries(json!({"long": entry(value, wall_ms(), "compresses")}));
    peer.read("long")?;
    let Some(long) = peer.wait_since(0, |message| message.entry("long").is_some()) else {
        return fail("MGP1-SYN-003", "the entry in the response to a SYNC request", "no entry");
    };
    // Compressed, they would fit into one datagram. The log reports a text that is too long.
    for half in 0..2 {
        let long = |index: usize| entry(json!("x".repeat(500 + index)), wall_ms(), "compresses");
        let entries = (0..20).map(|index| (format!("long-{half}-{index}"), long(index)));
        peer.send_entries(entries.collect());
    }
    peer.probe("GOSSIP", json!({}))?;
    match oracle::check_datagram(&long.bytes, &Sender::default(), None) {
        Ok(judged) => match judged.advice {
            Some(advice) => Err(advice.into()),
            None => Ok(()),
        },
        Err(violation) => Err(violation.into()),
    }
}
