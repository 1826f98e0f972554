//! Chapters 5 to 8: mistakes that short timeouts and typical member lists hide.

use serde_json::{Value, json};

use super::sync::{hold, is_request};
use super::vectors::HOUR;
use super::{Case, fail};
use crate::implementation::NodeSettings;
use crate::oracle::store::{Entry, path};
use crate::spec::message::{entry, registration, wall_ms};
use crate::udp::{Peer, Received, UdpHarness};
use crate::verdict::CaseError;

pub(super) fn cases() -> Vec<Case> {
    vec![
        Case::udp(
            "MGP1-DIS-002/heartbeat-units",
            &["MGP1-LIV-002", "MGP1-LIV-008"],
            "writes or reads heartbeats in another unit than tenths of a second",
            heartbeat_units,
        ),
        Case::udp(
            "MGP1-DIS-003/ring-wraps-around",
            &[],
            "does not connect the ends of the member order",
            ring_wraps_around,
        ),
        Case::udp(
            "MGP1-LIV-002/no-longer-recent",
            &[],
            "repeats an entry in its answers for longer than three gossipIntervals",
            no_longer_recent,
        ),
        Case::udp(
            "MGP1-STO-013/own-tombstones",
            &[],
            "applies maxTombstones only to received tombstones",
            own_tombstones,
        ),
        Case::udp(
            "MGP1-SYN-001/digests-in-requests",
            &[],
            "sends digests without their leading zeros, or keeps replaced entries in them",
            digests_in_requests,
        ),
    ]
}

/// With the usual short timeouts, a member is SUSPECT before its heartbeat exceeds 4.
fn heartbeat_units(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    /// The silence after which the heartbeats are read, in milliseconds.
    const SILENCE: u64 = 1_000;
    let node = harness.start_node(NodeSettings::patient())?;
    if node.timing.suspect_timeout < 3 * SILENCE {
        return Err(CaseError::Skipped("the command has no {failure_timeout_ms}".to_owned()));
    }
    let (watcher, quiet) = (harness.member("watcher", &node)?, harness.member("quiet", &node)?);
    // Checks the heartbeat in a message, given the earliest and latest time of the sign of life.
    let check = |requirement: &str, message: &Received, (earliest, latest): (u64, u64)| {
        let tenths = |since: u64| message.sent().saturating_sub(since) / 100 + 1;
        let (least, most) = (tenths(latest).saturating_sub(1), tenths(earliest) + 1);
        let age = message.heartbeat(quiet.address());
        if age.is_some_and(|age| (least..=most).contains(&age)) {
            return Ok(());
        }
        let expected = format!(
            "a heartbeat from {least} to {most} in a {}, for a sign of life {} ms earlier",
            message.kind(),
            message.sent().saturating_sub(latest)
        );
        fail(
            requirement,
            expected,
            age.map_or("none".to_owned(), |age| format!("the heartbeat {age}")),
        )
    };
    let attempt = || {
        quiet.change(|behaviour| behaviour.answers = true);
        harness.join(&quiet)?;
        quiet.stop_answering();
        let earliest = wall_ms();
        let heard = (earliest, quiet.heartbeats()?.sent());
        harness.sleep_until(heard.1 + SILENCE);
        let is_periodic =
            |message: &Received| message.is_probe() && message.sent() >= heard.1 + SILENCE;
        let marks = [&watcher, &quiet].map(|peer| (peer, peer.mark()));
        let periodic = || {
            marks
                .iter()
                .find_map(|(peer, mark)| peer.received_since(*mark).into_iter().find(is_periodic))
        };
        check("MGP1-LIV-002", &watcher.heartbeats()?, heard)?;
        // A node need not name the recipient of a GOSSIP in its heartbeats.
        harness.wait_until(|| Ok(periodic().is_some()))?;
        if let Some(gossip) =
            periodic().filter(|gossip| gossip.heartbeat(quiet.address()).is_some())
        {
            check("MGP1-DIS-002", &gossip, heard)?;
        }
        // This heartbeat is newer than the member's own last message, unless it is read as seconds.
        let earliest = wall_ms() - 500;
        let answer =
            watcher.probe("GOSSIP", json!({"heartbeats": {quiet.address().to_string(): 5}}))?;
        check("MGP1-LIV-008", &watcher.heartbeats()?, (earliest, answer.sent() - 500))
    };
    // A pause of the node makes its heartbeats younger (MGP1-LIV-013). A wrong unit is always wrong.
    attempt().or_else(|_| attempt()).or_else(|_| attempt()).or_else(|_| attempt())
}

fn ring_wraps_around(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    const MEMBERS: usize = 12;
    let node = harness.start_node(NodeSettings::patient())?;
    let peers = (0..MEMBERS).map(|_| harness.peer("member", node.address));
    let peers = peers.collect::<Result<Vec<_>, _>>()?;
    // The id of the node, `iut`, sorts before `m` and after `a`.
    for (letter, place) in [('m', "first"), ('a', "last")] {
        let id = |index: usize| format!("{letter}{index:02}");
        for (index, peer) in peers.iter().enumerate() {
            peer.change(|it| (it.id, it.updated) = (id(index), it.updated + 1));
            harness.join(peer)?;
        }
        // Random members can stand in for the missing neighbors once, but hardly three times.
        for round in 0..3 {
            let key = format!("{place}-{round}");
            let entries = json!({&key: entry(json!(1), wall_ms(), "writer")});
            hold(harness, &peers[5], &key, || peers[5].send_entries(entries.clone()))?;
            let is_broadcast = |message: &Received| {
                message.kind() == "GOSSIP" && !message.is_probe() && message.entry(&key).is_some()
            };
            for index in [0, 1, MEMBERS - 2, MEMBERS - 1] {
                if peers[index].wait_since(0, is_broadcast).is_none() {
                    let expected = format!(
                        "a node that comes {place} in the order of ids to broadcast to the first two \
                         and the last two members"
                    );
                    return fail(
                        "MGP1-DIS-003",
                        expected,
                        format!("no broadcast to {}", id(index)),
                    );
                }
            }
        }
    }
    Ok(())
}

fn no_longer_recent(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let node = harness.shared_node()?;
    let member = harness.member("recent", &node)?;
    let key = format!("recent-{}", member.address().port());
    let entries = json!({&key: entry(json!(1), wall_ms(), "recent")});
    hold(harness, &member, &key, || member.send_entries(entries.clone()))?;
    let limit = 3 * node.timing.gossip_interval;
    harness.pacer(&node)?.wait(limit * 3 / 2)?;
    harness.join(&member)?;
    if !member.has_entry(&member.heartbeats()?, &key) {
        return Ok(());
    }
    let expected = format!("only the entries of the last {limit} ms in an answer");
    fail("MGP1-LIV-002", expected, format!("an entry that is more than {} ms old", limit * 3 / 2))
}

/// The only local deletions that a peer can cause are those of MGP1-STO-015.
fn own_tombstones(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    const MAX_TOMBSTONES: usize = 2;
    if !harness.claims("membership") {
        let reason = "over UDP, only a node with the profile membership deletes keys itself";
        return Err(CaseError::Skipped(reason.to_owned()));
    }
    let limits = vec![("max_tombstones", MAX_TOMBSTONES as u64)];
    let node = harness.start_node(NodeSettings { limits, ..NodeSettings::patient() })?;
    let member = harness.member("member", &node)?;
    let keys: Vec<String> = (0..5).map(|number| format!("previous-{number}")).collect();
    let previous = registration(json!(1), wall_ms() - HOUR, "iut");
    member.send_entries(keys.iter().map(|key| (key.clone(), previous.clone())).collect());
    let mut held: Vec<Value> = Vec::new();
    let is_deleted = |entry: &Value| entry["deleted"] == true;
    let is_trimmed = harness.wait_until(|| {
        held.clear();
        for key in &keys {
            held.extend(member.read(key)?);
        }
        Ok(held.len() == MAX_TOMBSTONES && held.iter().all(is_deleted))
    })?;
    if is_trimmed {
        return Ok(());
    }
    if !held.iter().all(is_deleted) {
        let expected = "tombstones for the registrations of the node's previous run";
        return fail("MGP1-STO-015", expected, "it still holds a registration");
    }
    let expected = format!("{MAX_TOMBSTONES} tombstones (maxTombstones) after it deleted 5 keys");
    fail("MGP1-STO-013", expected, format!("{} tombstones", held.len()))
}

fn digests_in_requests(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    const KEY: &str = "key";
    let node =
        harness.start_node(NodeSettings { sync_intervals: Some(2), ..NodeSettings::patient() })?;
    let member = harness.member("member", &node)?;
    member.change(|behaviour| behaviour.sync = Some(json!({})));
    let now = wall_ms();
    let digest =
        |sent: &Value| Entry::check(KEY, sent).map(|it| it.digest(KEY)).unwrap_or_default();
    let mut values = (0..10_000).map(|value| entry(json!(value), now, "member"));
    let last = values.find(|sent| digest(sent).starts_with("00")).unwrap_or_default();
    hold(harness, &member, KEY, || {
        member.send_entries(json!({KEY: entry(json!(0), now - 1, "w")}))
    })?;
    let is_replaced = || {
        member.send_entries(json!({KEY: last}));
        Ok(member.read(KEY)?.is_some_and(|held| held["timestamp"] == now))
    };
    if !harness.wait_until(is_replaced)? {
        return fail("MGP1-STO-006", "the entry with the greater timestamp", "the older one");
    }
    let wanted = json!({&path(KEY)[..1]: digest(&last)});
    match next_request(harness, &member, node.timing.sync_interval) {
        Some(request) if *request.get("data/digests") == wanted => Ok(()),
        request => {
            let actual = request
                .map_or("no valid request".to_owned(), |it| it.get("data/digests").to_string());
            fail("MGP1-SYN-001", format!("a request with the digests {wanted}"), actual)
        }
    }
}

fn next_request(harness: &UdpHarness<'_>, member: &Peer, sync_interval: u64) -> Option<Received> {
    let timeout = std::time::Duration::from_millis(sync_interval) + harness.timeout();
    member.wait_within(member.mark(), timeout, is_request)
}
