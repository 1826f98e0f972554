//! Chapters 5 to 8: mistakes that short timeouts and typical member lists hide.

use std::ops::RangeInclusive;

use serde_json::{Value, json};

use super::own_data::{OwnDigits, unless_own_tombstones};
use super::sync::{is_request, send_until_stored};
use super::vectors::HOUR;
use super::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::store::{Entry, path};
use crate::spec::message::{entry, registration, wall_ms};
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

pub(super) fn cases() -> Vec<Case> {
    vec![
        heartbeat_units(),
        ring_wraps_around(),
        no_longer_recent(),
        own_tombstones(),
        digests_in_requests(),
    ]
}

/// Needs long timeouts, because with the usual ones a member is SUSPECT before its heartbeat exceeds 4.
fn heartbeat_units() -> Case {
    let case = declare(
        "MGP1-DIS-002/heartbeat-units",
        "writes or reads heartbeats in another unit than tenths of a second",
    )
    .also(&["MGP1-LIV-002", "MGP1-LIV-008"]);
    case.over_udp(|harness| {
        /// The silence after which the heartbeats are read, in milliseconds.
        const SILENCE: u64 = 1_000;
        let node = harness.start_node(NodeSettings::patient())?;
        let times = node.timing;
        if times.suspect_timeout < 3 * SILENCE {
            return Err(CaseError::Skipped("the command has no {failure_timeout_ms}".to_owned()));
        }
        let (watcher, quiet) =
            (harness.join_member("watcher", &node)?, harness.join_member("quiet", &node)?);
        quiet.stop_answering();
        let heard = wall_ms()..=quiet.fetch_heartbeats()?.sent_at();
        let due = heard.end() + SILENCE;
        harness.sleep_until(due);
        check_heartbeat("MGP1-LIV-002", &watcher.fetch_heartbeats()?, &quiet, &heard)?;

        // A node need not name the recipient of a GOSSIP, so the case may wait for several rounds.
        let periodic = || {
            let mut probes = watcher.all_probes().into_iter().chain(quiet.all_probes());
            probes
                .find(|probe| probe.sent_at() >= due && probe.heartbeat(quiet.address()).is_some())
        };
        let nearly_suspect = heard.start() + times.suspect_timeout - times.gossip_interval;
        harness.wait_until(|| Ok(periodic().is_some() || wall_ms() > nearly_suspect))?;
        if let Some(gossip) = periodic() {
            check_heartbeat("MGP1-DIS-002", &gossip, &quiet, &heard)?;
        }

        // This heartbeat is newer than the member's own last message, unless it is read as seconds.
        let earliest = wall_ms() - 500;
        let answer = watcher
            .probe_and_wait("GOSSIP", json!({"heartbeats": {quiet.address().to_string(): 5}}))?;
        let heard = earliest..=answer.sent_at() - 500;
        let check = |it: &ReceivedDatagram| check_heartbeat("MGP1-LIV-008", it, &quiet, &heard);
        check(&watcher.poll_until(|| watcher.fetch_heartbeats(), |it| check(it).is_ok())?)
    })
}

/// Checks the heartbeat of `member` in a message, given when the node last heard from that member.
fn check_heartbeat(
    requirement: &str,
    message: &ReceivedDatagram,
    member: &UdpPeer,
    heard: &RangeInclusive<u64>,
) -> Result<(), CaseError> {
    let tenths = |since: &u64| message.sent_at().saturating_sub(*since) / 100 + 1;
    let (least, most) = (tenths(heard.end()) - 1, tenths(heard.start()) + 1);
    let age = message.heartbeat(member.address());
    let expected = format!(
        "a heartbeat from {least} to {most} in a {}, for a sign of life {} ms earlier",
        message.kind(),
        message.sent_at().saturating_sub(*heard.end())
    );
    let actual = age.map_or("none".to_owned(), |age| format!("the heartbeat {age}"));
    expect(requirement, expected)
        .showing(message)
        .that(age.is_some_and(|age| (least..=most).contains(&age)), actual)
}

fn ring_wraps_around() -> Case {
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

fn no_longer_recent() -> Case {
    let case = declare(
        "MGP1-LIV-002/no-longer-recent",
        "repeats an entry in its answers for longer than three gossipIntervals",
    );
    case.over_udp(|harness| {
        let node = harness.shared_node()?;
        let member = harness.join_member("recent", &node)?;
        let key = format!("recent-{}", member.address().port());
        let entries = json!({&key: entry(json!(1), wall_ms(), "recent")});
        send_until_stored(&member, &key, || member.send_entries(entries.clone()))?;
        let limit = 3 * node.timing.gossip_interval;
        harness.pacer(&node)?.wait(limit * 3 / 2)?;
        harness.join(&member)?;
        let is_repeated = member.wait_for_entry_with(&member.fetch_heartbeats()?, &key);
        let expected = format!("only the entries of the last {limit} ms in an answer");
        expect("MGP1-LIV-002", expected)
            .that(!is_repeated, format!("an entry that is more than {} ms old", limit * 3 / 2))
    })
}

/// The only local deletions that a peer can cause are those of MGP1-STO-015.
fn own_tombstones() -> Case {
    let case =
        declare("MGP1-STO-013/own-tombstones", "applies maxTombstones only to received tombstones")
            .needs_profile("membership");
    case.over_udp(|harness| {
        const MAX_TOMBSTONES: usize = 2;

        let limits = vec![("max_tombstones", MAX_TOMBSTONES as u64)];
        let node = harness.start_node(NodeSettings { limits, ..NodeSettings::patient() })?;
        let member = harness.join_member("member", &node)?;
        let keys: Vec<String> = (0..5).map(|number| format!("previous-{number}")).collect();
        let previous = registration(json!(1), wall_ms() - HOUR, "iut");
        member.send_entries(keys.iter().map(|key| (key.clone(), previous.clone())).collect());
        let mut held: Vec<Value> = Vec::new();
        let is_deleted = |entry: &Value| entry["deleted"] == true;
        let is_trimmed = harness.wait_until(|| {
            held.clear();
            for key in &keys {
                held.extend(member.fetch_entry(key)?);
            }
            Ok(held.len() == MAX_TOMBSTONES && held.iter().all(is_deleted))
        })?;

        let expected = "tombstones for the registrations of the node's previous run";
        expect("MGP1-STO-015", expected)
            .that(held.iter().all(is_deleted), "it still holds a registration")?;
        let expected =
            format!("{MAX_TOMBSTONES} tombstones (maxTombstones) after it deleted 5 keys");
        let actual = format!("{} tombstones", held.len());
        unless_own_tombstones(&member, expect("MGP1-STO-013", expected).that(is_trimmed, actual))
    })
}

fn digests_in_requests() -> Case {
    let case = declare(
        "MGP1-SYN-001/digests-in-requests",
        "sends digests without their leading zeros, or keeps replaced entries in them",
    );
    case.over_udp(|harness| {
        let node = harness
            .start_node(NodeSettings { sync_intervals: Some(2), ..NodeSettings::patient() })?;
        let member = harness.join_member("member", &node)?;
        member.start_responding_to_sync();
        let own = OwnDigits::of(&member, "");
        let mut keys = (0..200).map(|number| format!("key-{number}"));
        let Some(key) = &keys.find(|key| !own.cover_key(key)) else {
            let reason = "the node writes keys of its own below all 16 digits";
            return Err(CaseError::Skipped(reason.to_owned()));
        };
        let now = wall_ms();
        let digest =
            |sent: &Value| Entry::check(key, sent).map(|it| it.digest(key)).unwrap_or_default();
        let mut values = (0..10_000).map(|value| entry(json!(value), now, "member"));
        let last = values.find(|sent| digest(sent).starts_with("00")).unwrap_or_default();
        send_until_stored(&member, key, || {
            member.send_entries(json!({key: entry(json!(0), now - 1, "w")}))
        })?;
        let is_replaced = harness.wait_until(|| {
            member.send_entries(json!({key: last}));
            Ok(member.fetch_entry(key)?.is_some_and(|held| held["timestamp"] == now))
        })?;
        expect("MGP1-STO-006", "the entry with the greater timestamp")
            .that(is_replaced, "the older one")?;
        let wanted = json!({&path(key)[..1]: digest(&last)});
        let is_right =
            |digests: &Value| OwnDigits::of(&member, "").agree_elsewhere(digests, &wanted);
        // A repeated request may still have the digests of its first copy (chapter 8).
        let request = member.poll_until(
            || Ok(next_request(harness, &member, node.timing.sync_interval)),
            |request| request.as_ref().is_some_and(|it| is_right(it.get("data/digests"))),
        )?;
        let digests = request.as_ref().map(|request| request.get("data/digests"));
        let actual = digests.map_or("no valid request".to_owned(), Value::to_string);
        expect("MGP1-SYN-001", format!("a request with the digests {wanted}"))
            .that(digests.is_some_and(is_right), actual)
    })
}

fn next_request(
    harness: &UdpHarness<'_>,
    member: &UdpPeer,
    sync_interval: u64,
) -> Option<ReceivedDatagram> {
    let timeout = std::time::Duration::from_millis(sync_interval) + harness.timeout();
    member.wait_within(member.received_count(), timeout, is_request)
}
