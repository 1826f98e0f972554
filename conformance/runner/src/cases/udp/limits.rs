//! Chapter 11: nodes with small limits, and entries and metadata that a node must refuse.

use std::cmp::Reverse;
use std::time::Duration;

use serde_json::{Value, json};

use super::own_data::{start_with_largest_metadata, unless_own_tombstones};
use super::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::store::{Entry, MAX_ENTRY_SIZE, path};
use crate::spec::message::{entry, registration, tombstone, wall_ms};
use crate::udp::{Node, Pacer, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

/// The small limits with which the cases start their nodes.
const MAX_ENTRIES: usize = 4;
const MAX_MEMBERS: usize = 3;

pub(super) fn cases() -> Vec<Case> {
    vec![
        full_lists(),
        full_store(),
        metadata(),
        too_deep(),
        one_too_many(),
        too_large(),
        too_many_registrations(),
    ]
}

/// Checks that a node refuses one of the entries of its command, either by exiting or by running
/// without that entry. A crash is not a refusal.
fn check_refused(
    harness: &UdpHarness<'_>,
    requirement: &str,
    what: &str,
    settings: NodeSettings,
) -> Result<(), CaseError> {
    let keys = Vec::from_iter(settings.set.iter().chain(&settings.register).map(|it| it.0.clone()));
    // An exit counts as a refusal only if the node starts with valid settings.
    harness.shared_node()?;
    let held = match harness.start_unless_refused(settings)? {
        Some(node) => {
            let read_all = |peer: UdpPeer| keys.iter().map(|key| peer.fetch_entry(key)).collect();
            let held: Result<Option<Value>, _> =
                harness.join_member("reader", &node).and_then(read_all);
            // A node may answer its first PING before it writes its entries and exits.
            if harness.has_refused(&node) { None } else { held? }
        }
        None => None,
    };
    expect(requirement, format!("{what} to be refused")).none(held, |entry| entry.to_string())
}

fn metadata() -> Case {
    let case = declare(
        "MGP1-MSG-004/own-metadata",
        "does not send its metadata, or starts with metadata that others reject",
    )
    .also(&["MGP1-LIV-001"]);
    case.over_udp(|harness| {
        let text = |size: usize| "é".repeat(size / 2) + &"x".repeat(size % 2);
        let node = start_with_largest_metadata(harness, &NodeSettings::default(), text)?;
        // The traffic checker compares the metadata in each answer.
        harness.silent_peer("stranger", node.address)?.ping_and_wait()?;
        harness.join_member("member", &node)?.fetch_heartbeats()?;
        // `{"m":"…"}` has eight bytes beside the text.
        let metadata = vec![("m".to_owned(), json!(text(513 - 8)))];
        let is_started = harness.is_started(NodeSettings { metadata, ..Default::default() })?;
        let expected = "a program that exits at once with 513 bytes of metadata";
        expect("MGP1-MSG-004", expected).that(!is_started, "it started")
    })
}

fn full_store() -> Case {
    let case = declare(
        "MGP1-STO-012/full-store",
        "holds too many entries or tombstones, or does not renew its registrations",
    )
    .also(&["MGP1-STO-013", "MGP1-STO-017"]);
    case.over_udp(|harness| {
        let retention = 20 * harness.timing().gossip_interval;
        let mut limits = vec![("max_entries", MAX_ENTRIES as u64), ("max_tombstones", 3)];
        // With keys, `tombstoneRetention` must be at least three times `sealWindow`.
        if !harness.has_keys() {
            limits.push(("tombstone_retention_ms", retention));
        }
        let register = vec![("service".to_owned(), json!("new"))];
        let node = harness.start_node(NodeSettings { register, limits, ..Default::default() })?;
        let peer = harness.join_member("peer", &node)?;
        let first_written = registered_at(&peer)?;
        let pacer = harness.pacer(&node)?;
        check_greatest_paths_are_dropped(&peer, &pacer)?;
        check_oldest_tombstones_are_dropped(&peer, &pacer)?;
        if !harness.claims("membership") {
            return Ok(());
        }
        if harness.has_keys() {
            let reason = "nodes with keys renew their registrations too seldom to wait for it";
            return Err(CaseError::Skipped(reason.to_owned()));
        }
        let half = Duration::from_millis(retention / 2);
        let (mut asked, mut held) = (wall_ms(), registered_at(&peer)?);
        let is_renewed = harness.wait_longer(half, || {
            let (earliest, before) = (asked, held);
            (asked, held) = (wall_ms(), registered_at(&peer)?);
            // A node may work with the time at which a long step began.
            let is_stale = held > before && held + retention / 4 < earliest;
            expect("MGP1-STO-008", "the wall clock as the timestamp of a renewal")
                .that(!is_stale, format!("{held}, written after {earliest}"))?;
            Ok(held > before.max(first_written + retention / 4))
        })?;
        let expected = format!(
            "a registration to be written again after {half:?}, half of tombstoneRetention"
        );
        expect("MGP1-STO-017", expected).that(is_renewed, "no such timestamp")
    })
}

fn registered_at(peer: &UdpPeer) -> Result<u64, CaseError> {
    Ok(peer
        .fetch_entry("service")?
        .and_then(|entry| entry["timestamp"].as_u64())
        .unwrap_or_default())
}

fn check_greatest_paths_are_dropped(peer: &UdpPeer, pacer: &Pacer) -> Result<(), CaseError> {
    // Each key has a smaller path than the keys before it, but a greater path than the registration.
    let mut keys: Vec<String> = (0..60).map(|index| format!("key-{index}")).collect();
    keys.retain(|key| path(key) > path("service"));
    keys.sort_by_key(|key| Reverse(path(key)));
    for key in &keys {
        peer.send_entries(json!({key: entry(json!(1), wall_ms(), "peer")}));
    }
    pacer.wait_for_tick()?;
    let own = peer.own_activity().entries.into_iter().filter(|(_, entry)| !entry.deleted);
    let mut paths = Vec::from_iter(keys.iter().map(|key| path(key)));
    paths.extend(own.map(|(key, _)| path(&key)));
    paths.push(path("service"));
    paths.sort();
    let (all, kept) = (paths.len(), 2 * MAX_ENTRIES);
    let expected = format!(
        "of {all} entries with maxEntries {MAX_ENTRIES}, the {kept} whose keys have the least paths"
    );
    for key in &keys {
        let is_kept = paths[..kept].contains(&path(key));
        let is_held =
            peer.poll_until(|| peer.fetch_entry(key), |it| it.is_some() == is_kept)?.is_some();
        let actual = format!("it {} holds {key:?}", if is_held { "still" } else { "no longer" });
        expect("MGP1-STO-012", &expected).that(is_held == is_kept, actual)?;
    }
    Ok(())
}

fn check_oldest_tombstones_are_dropped(peer: &UdpPeer, pacer: &Pacer) -> Result<(), CaseError> {
    let (now, ages) = (wall_ms(), [3, 6, 1, 5, 2, 4]);
    for age in ages {
        peer.send_entries(json!({format!("deleted-{age}"): tombstone(now - age, "peer")}));
    }
    pacer.wait_for_tick()?;
    for age in ages {
        let (key, is_kept) = (format!("deleted-{age}"), age <= 3);
        let is_held =
            peer.poll_until(|| peer.fetch_entry(&key), |it| it.is_some() == is_kept)?.is_some();
        let actual = if is_held { "an older one remains" } else { "a newer one is missing" };
        expect("MGP1-STO-013", "of 6 tombstones with maxTombstones 3, the newest 3")
            .that(is_held == is_kept, actual)
            .or_else(|failure| unless_own_tombstones(peer, Err(failure)))?;
    }
    Ok(())
}

fn full_lists() -> Case {
    let case = declare(
        "MGP1-LIV-007/full-lists",
        "holds or remembers more than maxMembers addresses, or remembers them forever",
    )
    .also(&["MGP1-LIV-016"]);
    case.over_udp(|harness| {
        let remembered = 25 * harness.timing().gossip_interval;
        let limits =
            vec![("max_members", MAX_MEMBERS as u64), ("remembered_retention_ms", remembered)];
        let node = harness.start_node(NodeSettings {
            dead_retention_ms: Some(100),
            limits,
            ..Default::default()
        })?;
        let mut members = fill_member_list(harness, &node)?;
        check_no_further_member_joins(harness, &node)?;
        check_candidates_are_limited(harness, &node, &members[0])?;

        let (times, interval) = (node.timing, node.timing.gossip_interval);
        if times.dead_retention > interval {
            return Err(CaseError::Skipped("the command has no {dead_retention_ms}".to_owned()));
        }
        let remove = |members: &[UdpPeer]| {
            members.iter().for_each(UdpPeer::stop_answering);
            harness.sleep_ms(times.failure_timeout + times.dead_retention + 2 * interval);
        };
        remove(&members);
        members.extend(fill_member_list(harness, &node)?);
        remove(&members);
        let removed = wall_ms();
        let count = probes_during(harness, &members, 12 * interval).len();
        let expected = format!("probes to at most {MAX_MEMBERS} former members (maxMembers)");
        expect("MGP1-LIV-007", expected)
            .that(count <= MAX_MEMBERS, format!("probes to {count}"))?;

        harness.sleep_until(removed + remembered + interval);
        let probes = probes_during(harness, &members, 5 * interval);
        expect("MGP1-LIV-016", "no probe to a former member after rememberedRetention")
            .showing(&probes)
            .that(probes.is_empty(), "a PING")
    })
}

fn fill_member_list(harness: &UdpHarness<'_>, node: &Node) -> Result<Vec<UdpPeer>, CaseError> {
    harness.join_members(&["member"; MAX_MEMBERS], node)
}

/// Waits for this many milliseconds, and returns the last probe that each peer got in that time.
fn probes_during(harness: &UdpHarness<'_>, peers: &[UdpPeer], time: u64) -> Vec<ReceivedDatagram> {
    let marks: Vec<usize> = peers.iter().map(UdpPeer::received_count).collect();
    harness.sleep_ms(time);
    peers.iter().zip(marks).filter_map(|(peer, seen)| peer.probes_since(seen).pop()).collect()
}

fn check_no_further_member_joins(harness: &UdpHarness<'_>, node: &Node) -> Result<(), CaseError> {
    let extra = harness.peer("extra", node.address)?;
    for _ in 0..5 {
        expect("MGP1-LIV-007", format!("at most {MAX_MEMBERS} members, as maxMembers says"))
            .that(!extra.ask_if_member()?, "one more")?;
        std::thread::sleep(Duration::from_millis(node.timing.gossip_interval / 2));
    }
    Ok(())
}

fn check_candidates_are_limited(
    harness: &UdpHarness<'_>,
    node: &Node,
    member: &UdpPeer,
) -> Result<(), CaseError> {
    let named = (0..4 * MAX_MEMBERS).map(|_| harness.silent_peer("candidate", node.address));
    let named = named.collect::<Result<Vec<_>, _>>()?;
    let heartbeats: Value = named.iter().map(|it| (it.address().to_string(), json!(1))).collect();
    member.configure(|behaviour| behaviour.heartbeats = heartbeats);
    member.wait_for_next(ReceivedDatagram::is_probe);
    member.configure(|behaviour| behaviour.heartbeats = json!({}));
    // A node may probe each address while it reads the answer, and then forget it for the next one.
    // Only later probes show which addresses it remembers.
    let read = member.ping_and_wait()?.sent_at();
    harness.sleep_until(read + node.timing.failure_timeout);
    let last_probes = named.iter().filter_map(|peer| peer.all_probes().pop());
    let probes: Vec<_> = last_probes.filter(|probe| probe.sent_at() > read).collect();
    expect("MGP1-LIV-007", format!("probes to at most {MAX_MEMBERS} new addresses (maxMembers)"))
        .showing(&probes)
        .that(probes.len() <= MAX_MEMBERS, format!("probes to {}", probes.len()))
}

fn too_deep() -> Case {
    let case = declare("MGP1-STO-005/too-deep", "writes a value that others reject");
    case.over_udp(|harness| {
        let value = (0..29).fold(json!(1), |value, _| json!([value]));
        let settings = NodeSettings { set: vec![("deep".to_owned(), value)], ..Default::default() };
        check_refused(harness, "MGP1-STO-005", "a value of 29 levels", settings)
    })
}

fn one_too_many() -> Case {
    let case = declare("MGP1-STO-011/one-too-many", "writes more entries than maxEntries");
    case.over_udp(|harness| {
        let set = ["1", "2"].map(|key| (key.to_owned(), json!(1))).to_vec();
        let limits = vec![("max_entries", 1)];
        let settings = NodeSettings { set, limits, ..Default::default() };
        check_refused(harness, "MGP1-STO-011", "two entries with maxEntries 1", settings)
    })
}

/// A node that holds this entry sends it too, which the traffic checker reports.
fn too_large() -> Case {
    let case =
        declare("MGP1-STO-005/too-large", "does not count `registered` in the size of a write");
    case.conditional().over_udp(|harness| {
        let empty = Entry::read(&registration(json!(""), wall_ms(), "iut"));
        let room = MAX_ENTRY_SIZE - empty.map_or(0, |it| it.canonical("large").len());
        let register = vec![("large".to_owned(), json!("x".repeat(room + 1)))];
        let settings = NodeSettings { register, ..Default::default() };
        check_refused(harness, "MGP1-STO-005", "a registration of 641 bytes", settings)
    })
}

fn too_many_registrations() -> Case {
    let case = declare("MGP1-STO-011/registrations", "applies maxEntries only to plain values");
    case.conditional().over_udp(|harness| {
        let register = ["1", "2"].map(|key| (key.to_owned(), json!(1))).to_vec();
        let limits = vec![("max_entries", 1)];
        let settings = NodeSettings { register, limits, ..Default::default() };
        check_refused(harness, "MGP1-STO-011", "two registrations with maxEntries 1", settings)
    })
}
