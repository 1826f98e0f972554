//! Chapter 11: nodes with small limits, and entries and metadata that a node must refuse.

use std::cmp::Reverse;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cases::udp::shared::own_data::unless_own_tombstones;
use crate::cases::udp::shared::timing::HOUR;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::store::{Entry, MAX_ENTRY_SIZE, path};
use crate::spec::message::{entry, registration, tombstone, wall_ms};
use crate::udp::{Pacer, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

/// The small limits with which the cases start their nodes.
const MAX_ENTRIES: usize = 4;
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

pub(crate) fn full_store() -> Case {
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

pub(crate) fn too_deep() -> Case {
    let case = declare("MGP1-STO-005/too-deep", "writes a value that others reject");
    case.over_udp(|harness| {
        let value = (0..29).fold(json!(1), |value, _| json!([value]));
        let settings = NodeSettings { set: vec![("deep".to_owned(), value)], ..Default::default() };
        check_refused(harness, "MGP1-STO-005", "a value of 29 levels", settings)
    })
}

pub(crate) fn one_too_many() -> Case {
    let case = declare("MGP1-STO-011/one-too-many", "writes more entries than maxEntries");
    case.over_udp(|harness| {
        let set = ["1", "2"].map(|key| (key.to_owned(), json!(1))).to_vec();
        let limits = vec![("max_entries", 1)];
        let settings = NodeSettings { set, limits, ..Default::default() };
        check_refused(harness, "MGP1-STO-011", "two entries with maxEntries 1", settings)
    })
}

/// A node that holds this entry sends it too, which the traffic checker reports.
pub(crate) fn too_large() -> Case {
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

pub(crate) fn too_many_registrations() -> Case {
    let case = declare("MGP1-STO-011/registrations", "applies maxEntries only to plain values");
    case.conditional().over_udp(|harness| {
        let register = ["1", "2"].map(|key| (key.to_owned(), json!(1))).to_vec();
        let limits = vec![("max_entries", 1)];
        let settings = NodeSettings { register, limits, ..Default::default() };
        check_refused(harness, "MGP1-STO-011", "two registrations with maxEntries 1", settings)
    })
}

/// The only local deletions that a peer can cause are those of MGP1-STO-015.
pub(crate) fn own_tombstones() -> Case {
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
