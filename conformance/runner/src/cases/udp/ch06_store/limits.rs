//! What a node drops when its store is full, and which local writes it must refuse.

use std::cmp::Reverse;
use std::time::Duration;

use serde_json::{Value, json};

use super::entries::timestamp;
use crate::cases::udp::shared::own_data::unless_own_tombstones;
use crate::cases::udp::shared::timing::HOUR;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::store::{Entry, MAX_ENTRY_SIZE, path};
use crate::spec::message::{entry, registration, tombstone, wall_ms};
use crate::udp::{Pacer, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

/// The small limits with which [`full_store`] starts its node.
const MAX_ENTRIES: usize = 4;
const MAX_TOMBSTONES: u64 = 3;
/// The value of that node's registration `service`.
const SERVICE_VALUE: &str = "new";
/// That node's `tombstoneRetention`, in `gossipInterval`s. A renewal is due after half of it, so
/// the case waits little, and a late node has ten more intervals before its registration expires.
const RETENTION_INTERVALS: u64 = 20;
/// How many keys [`full_store`] chooses from. Those with a greater path than `service` must be more
/// than twice [`MAX_ENTRIES`], or the store would not overflow.
const CANDIDATE_KEYS: usize = 60;
/// One level more than a local value may have (MGP1-STO-005).
const TOO_MANY_LEVELS: usize = 29;

pub(crate) fn full_store() -> Case {
    let case = declare(
        "MGP1-STO-012/full-store",
        "holds too many entries or tombstones, or does not renew its registrations",
    )
    .also(&["MGP1-STO-013", "MGP1-STO-017"])
    .describe(
        "The node starts with a registration, `maxEntries` 4 and `maxTombstones` 3. A member \
         sends more than eight entries, and then six tombstones. The suite expects the node to \
         keep the eight entries whose keys have the least paths, and the three tombstones with \
         the greatest `timestamp`. With `membership`, it then expects the node to write its \
         registration again after half of `tombstoneRetention`, which is 20 `gossipInterval`s \
         here. The renewal must have the same value, `registered`, and the node's wall clock as \
         its `timestamp`. A node with keys keeps the default `tombstoneRetention`, so the suite \
         skips the renewal for it.",
    );
    case.over_udp(|harness| {
        let retention = RETENTION_INTERVALS * harness.timing().gossip_interval;
        let mut limits =
            vec![("max_entries", MAX_ENTRIES as u64), ("max_tombstones", MAX_TOMBSTONES)];
        // With keys, `tombstoneRetention` must be at least three times `sealWindow`.
        if !harness.has_keys() {
            limits.push(("tombstone_retention_ms", retention));
        }

        let register = vec![("service".to_owned(), json!(SERVICE_VALUE))];
        let node = harness.start_node(NodeSettings { register, limits, ..Default::default() })?;
        let peer = harness.join_member("peer", &node)?;
        let first_written = timestamp(&fetch_registration(&peer)?);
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
        check_registration_is_renewed(harness, &peer, first_written, retention)
    })
}

/// Waits until the node has renewed the registration that it dated `first_written`.
fn check_registration_is_renewed(
    harness: &UdpHarness<'_>,
    peer: &UdpPeer,
    first_written: u64,
    retention: u64,
) -> Result<(), CaseError> {
    let half = Duration::from_millis(retention / 2);
    // A correct node dates a renewal at most one long step before it writes it. A node that uses
    // the threshold for renewals as the date is half of `retention` behind. This limit lies between
    // them.
    let max_backdating = retention / 4;
    // A correct renewal is dated more than half of `retention` after the first write. A write that
    // is dated only a little later would not keep the registration from expiring.
    let min_progress = retention / 4;

    let mut last_asked = wall_ms();
    let mut last_written = timestamp(&fetch_registration(peer)?);
    let is_renewed = harness.wait_longer(half, || {
        let asked = wall_ms();
        let held = fetch_registration(peer)?;
        let written = timestamp(&held);
        let is_rewritten = written > last_written;
        if is_rewritten {
            check_renewal_keeps_registration(&held)?;
        }

        let is_stale = is_rewritten && written + max_backdating < last_asked;
        expect("MGP1-STO-008", "the wall clock as the timestamp of a renewal")
            .that(!is_stale, format!("{written}, written after {last_asked}"))?;

        last_asked = asked;
        last_written = written;
        Ok(is_rewritten && written > first_written + min_progress)
    })?;

    let expected =
        format!("a registration to be written again after {half:?}, half of tombstoneRetention");
    expect("MGP1-STO-017", expected).that(is_renewed, "no such timestamp")
}

/// A renewal without `registered` would stay visible after its writer has died.
fn check_renewal_keeps_registration(renewal: &Value) -> Result<(), CaseError> {
    let is_kept = renewal["registered"] == true && renewal["value"] == SERVICE_VALUE;
    let expected = format!(
        "the registration \"service\" to be written again with `registered` and its value \
         {SERVICE_VALUE:?}"
    );
    expect("MGP1-STO-017", expected).that(is_kept, renewal.to_string())
}

/// Returns the node's entry for the key `service`, or null.
fn fetch_registration(peer: &UdpPeer) -> Result<Value, CaseError> {
    Ok(peer.fetch_entry("service")?.unwrap_or_default())
}

fn check_greatest_paths_are_dropped(peer: &UdpPeer, pacer: &Pacer) -> Result<(), CaseError> {
    // Each key has a smaller path than the keys before it, but a greater path than `service`.
    let mut keys = Vec::from_fn(CANDIDATE_KEYS, |index| format!("key-{index}"));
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

    let all = paths.len();
    let kept = 2 * MAX_ENTRIES;
    let expected = format!(
        "of {all} entries with maxEntries {MAX_ENTRIES}, the {kept} whose keys have the least paths"
    );
    for key in &keys {
        let must_stay = paths[..kept].contains(&path(key));
        let is_held = poll_if_held(peer, key, must_stay)?;
        let actual = format!("it {} holds {key:?}", if is_held { "still" } else { "no longer" });
        expect("MGP1-STO-012", &expected).that(is_held == must_stay, actual)?;
    }
    Ok(())
}

fn check_oldest_tombstones_are_dropped(peer: &UdpPeer, pacer: &Pacer) -> Result<(), CaseError> {
    let now = wall_ms();
    // The ages are out of order, so a node that drops tombstones by their arrival keeps the wrong
    // ones.
    let ages = [3, 6, 1, 5, 2, 4];
    for age in ages {
        peer.send_entries(json!({format!("deleted-{age}"): tombstone(now - age, "peer")}));
    }
    pacer.wait_for_tick()?;

    for age in ages {
        let key = format!("deleted-{age}");
        let must_stay = age <= MAX_TOMBSTONES;
        let is_held = poll_if_held(peer, &key, must_stay)?;
        let actual = if is_held { "an older one remains" } else { "a newer one is missing" };
        expect("MGP1-STO-013", "of 6 tombstones with maxTombstones 3, the newest 3")
            .that(is_held == must_stay, actual)
            .or_else(|failure| unless_own_tombstones(peer, Err(failure)))?;
    }
    Ok(())
}

/// Returns whether the node holds an entry for the key, after polling for the answer `wanted`.
fn poll_if_held(peer: &UdpPeer, key: &str, wanted: bool) -> Result<bool, CaseError> {
    let held = peer.poll_until(|| peer.fetch_entry(key), |held| held.is_some() == wanted)?;
    Ok(held.is_some())
}

pub(crate) fn too_deep() -> Case {
    let case = declare("MGP1-STO-005/too-deep", "writes a value that others reject").describe(
        "The node's command writes a value that is nested 29 levels deep, one level more than a \
         local write may have. The suite expects the node to refuse the write, by exiting without \
         a crash or by running without that entry.",
    );
    case.over_udp(|harness| {
        let value = (0..TOO_MANY_LEVELS).fold(json!(1), |value, _| json!([value]));
        let settings = NodeSettings { set: vec![("deep".to_owned(), value)], ..Default::default() };
        check_refused(harness, "MGP1-STO-005", "a value of 29 levels", settings)
    })
}

pub(crate) fn one_too_many() -> Case {
    let case = declare("MGP1-STO-011/one-too-many", "writes more entries than maxEntries")
        .describe(
            "The node's command sets `maxEntries` to 1 and writes two keys. The suite expects the \
         node to refuse one write, by exiting without a crash or by running without one of the \
         entries.",
        );
    case.over_udp(|harness| {
        let set = ["1", "2"].map(|key| (key.to_owned(), json!(1))).to_vec();
        let limits = vec![("max_entries", 1)];
        let settings = NodeSettings { set, limits, ..Default::default() };
        check_refused(harness, "MGP1-STO-011", "two entries with maxEntries 1", settings)
    })
}

pub(crate) fn too_large() -> Case {
    let case = declare(
        "MGP1-STO-005/too-large",
        "does not count `registered` in the size of a write",
    )
    .describe(
        "The node's command writes a registration whose canonical form has 641 bytes, including \
         `registered`, which is one byte too many. The suite expects the node to refuse the \
         write, by exiting without a crash or by running without that entry.",
    );
    case.may_skip().over_udp(|harness| {
        // A node that holds this entry sends it too, which the traffic checker reports.
        let empty = Entry::read(&registration(json!(""), wall_ms(), "iut"));
        let room = MAX_ENTRY_SIZE - empty.map_or(0, |entry| entry.canonical("large").len());
        let register = vec![("large".to_owned(), json!("x".repeat(room + 1)))];
        let settings = NodeSettings { register, ..Default::default() };
        check_refused(harness, "MGP1-STO-005", "a registration of 641 bytes", settings)
    })
}

pub(crate) fn too_many_registrations() -> Case {
    let case = declare("MGP1-STO-011/registrations", "applies maxEntries only to plain values")
        .describe(
            "The node's command sets `maxEntries` to 1 and writes two registrations. The suite \
         expects the node to refuse one write, by exiting without a crash or by running without \
         one of the entries.",
        );
    case.may_skip().over_udp(|harness| {
        let register = ["1", "2"].map(|key| (key.to_owned(), json!(1))).to_vec();
        let limits = vec![("max_entries", 1)];
        let settings = NodeSettings { register, limits, ..Default::default() };
        check_refused(harness, "MGP1-STO-011", "two registrations with maxEntries 1", settings)
    })
}

/// Checks that a node refuses one of the entries of its command, either by exiting or by running
/// without that entry. A crash is not a refusal.
fn check_refused(
    harness: &UdpHarness<'_>,
    requirement: &str,
    what: &str,
    settings: NodeSettings,
) -> Result<(), CaseError> {
    let entries = settings.set.iter().chain(&settings.register);
    let keys: Vec<String> = entries.map(|(key, _)| key.clone()).collect();
    // An exit counts as a refusal only if the node starts with valid settings.
    harness.shared_node()?;

    let mut held: Option<Value> = None;
    if let Some(node) = harness.start_unless_refused(settings)? {
        // This returns nothing as soon as one key has no entry.
        let fetch_all = |peer: UdpPeer| keys.iter().map(|key| peer.fetch_entry(key)).collect();
        let fetched = harness.join_member("reader", &node).and_then(fetch_all);
        // A node may answer its first PING before it writes its entries and exits.
        if !harness.has_refused(&node) {
            held = fetched?;
        }
    }

    expect(requirement, format!("{what} to be refused")).none(held, |entry| entry.to_string())
}

pub(crate) fn own_tombstones() -> Case {
    let case = declare(
        "MGP1-STO-013/own-tombstones",
        "applies maxTombstones only to received tombstones",
    )
    .needs_profile("membership")
    .describe(
        "The node starts with `maxTombstones` 2. A member sends five registrations of the node's \
         id from an earlier start. The suite expects the node to delete all five, and to keep \
         only two of its own tombstones.",
    );
    case.over_udp(|harness| {
        let limit: usize = 2;
        let limits = vec![("max_tombstones", limit as u64)];
        let node = harness.start_node(NodeSettings { limits, ..NodeSettings::patient() })?;
        let member = harness.join_member("member", &node)?;

        // A peer can cause no other local deletions (MGP1-STO-015).
        let keys = Vec::from_fn(5, |number| format!("previous-{number}"));
        let previous = registration(json!(1), wall_ms() - HOUR, "iut");
        member.send_entries(keys.iter().map(|key| (key.clone(), previous.clone())).collect());

        let mut held: Vec<Value> = Vec::new();
        let is_deleted = |entry: &Value| entry["deleted"] == true;
        let is_trimmed = harness.wait_until(|| {
            held.clear();
            for key in &keys {
                held.extend(member.fetch_entry(key)?);
            }
            Ok(held.len() == limit && held.iter().all(is_deleted))
        })?;

        let expected = "tombstones for the registrations of the node's previous run";
        expect("MGP1-STO-015", expected)
            .that(held.iter().all(is_deleted), "it still holds a registration")?;

        let expected = format!("{limit} tombstones (maxTombstones) after it deleted 5 keys");
        let actual = format!("{} tombstones", held.len());
        unless_own_tombstones(&member, expect("MGP1-STO-013", expected).that(is_trimmed, actual))
    })
}
