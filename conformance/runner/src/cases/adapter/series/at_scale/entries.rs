//! Many entries arrive, change or expire at once.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde_json::{Map, Value, json};

use super::{MANY, MAX_MEMBERS, expect_each, wait};
use crate::cases::adapter::shared::timelines::JOINED_AT;
use crate::cases::{Case, Declaration, Needs, declare};
use crate::checks::expect;
use crate::oracle::store::path;
use crate::spec::fixtures::{Arrival, numbered_peers, one_peer};
use crate::spec::limits::{DATAGRAM, TEXT};
use crate::spec::message::{registration, tombstone};
use crate::spec::parameters;
use crate::verdict::CaseError;
use crate::virtual_time::{SentDatagram, TimelineRunner, WALL, config, run_timeline, sent_instead};

/// An upper bound for the bytes of a message around its entries.
const ENVELOPE_SIZE: usize = 600;
/// The `tombstoneRetention` of the cases in which entries grow old.
const RETENTION: u64 = 6_000;

/// How entries reach the node.
#[derive(Clone, Copy)]
enum Carrier {
    Gossip,
    /// A SYNC response, which saves the time for a broadcast.
    Response,
}

pub(super) fn cases() -> Vec<Case> {
    vec![
        burst(),
        lone_writer(),
        removals(),
        own_registrations(),
        clock_repair(),
        leases(),
        archive_reply(),
    ]
}

fn burst() -> Case {
    let case = declare(
        "MGP1-DIS-003/at-scale",
        "has room for too few entries in a message, its store, its queue or a digit",
    )
    .also(&["MGP1-STO-006", "MGP1-SYN-003"])
    .describe(format!(
        "A member sends one GOSSIP with {MANY} new entries whose paths all begin with 0. The node \
         must store them all, and name that digit in its response to a SYNC request. It must \
         broadcast each entry to its other member, and may take a `broadcastInterval` for each."
    ));
    with_node(case, json!({}), |runner| {
        let all = (0..).map(|number| format!("k{number}"));
        let keys = Vec::from_iter(all.filter(|key| path(key).starts_with('0')).take(MANY));
        send(runner, Carrier::Gossip, &keys, |_| value(WALL, "p1"))?;
        expect_entries(runner, "MGP1-STO-006", "each key to be stored", &keys, Value::is_object)?;

        runner.receive_now(one_peer()[0].address, "SYNC", json!({"prefix": "", "digests": {}}))?;
        wait(runner, 0)?;
        let response = runner.sent.iter().find(|sent| sent.kind().is_sync_response());
        let more = response.map_or(&Value::Null, |sent| &sent.message["data"]["more"]);
        expect("MGP1-SYN-003", "a SYNC response whose `more` is \"0\"")
            .that(*more == "0", more.to_string())?;

        expect_broadcasts(runner, "MGP1-DIS-003", &keys)
    })
}

fn lone_writer() -> Case {
    let case = declare("MGP1-DIS-004/at-scale", "keeps too few writes for its first member")
        .describe(format!(
            "A node without seeds writes {MANY} keys. A `gossipInterval` later, another node joins \
             it. The node must broadcast each entry, and may take a `broadcastInterval` for each."
        ));
    with_node(case, json!({"seeds": []}), |runner| {
        let keys = keys("k");
        for key in &keys {
            runner.command("set", json!({"key": key, "value": 1}))?;
        }

        wait(runner, parameters::default("gossipInterval"))?;
        runner.receive_now(recipient(), "GOSSIP", json!({}))?;
        expect_broadcasts(runner, "MGP1-DIS-004", &keys)
    })
}

fn removals() -> Case {
    let case = declare("MGP1-STO-010/at-scale", "evicts or expires too few entries at a time")
        .also(&["MGP1-STO-012", "MGP1-STO-013"])
        .describe(format!(
            "A node has room for {MANY} values and {MANY} tombstones, and gets twice as many of \
             each in SYNC responses. A tick later, it must hold exactly the values with the least \
             paths and the newer tombstones. Those tombstones then expire together, and must be \
             gone after another tick."
        ));
    let settings =
        json!({"maxEntries": MANY / 2, "maxTombstones": MANY, "tombstoneRetention": RETENTION});
    with_node(case, settings, |runner| {
        let now = runner.now().wall;
        let mut values = [keys("v"), keys("w")].concat();
        values.sort_by_cached_key(|key| path(key));
        let (kept, evicted) = values.split_at(MANY);
        let (older, newer) = (keys("o"), keys("n"));

        send(runner, Carrier::Response, evicted, |_| value(now, "p1"))?;
        send(runner, Carrier::Response, kept, |_| value(now, "p1"))?;
        send(runner, Carrier::Response, &older, |_| tombstone(now - 1, "p1"))?;
        send(runner, Carrier::Response, &newer, |_| tombstone(now, "p1"))?;
        wait(runner, runner.tolerance())?;

        let entries = runner.ask("state", json!({}))?["entries"].take();
        let is_held = |key: &String| entries.get(key).is_some();
        let is_gone = |key: &String| !is_held(key);
        expect_each("MGP1-STO-012", "each value with a lesser path to be held", kept, is_held)?;
        expect_each("MGP1-STO-012", "each other value to be dropped", evicted, is_gone)?;
        expect_each("MGP1-STO-013", "each newer tombstone to be held", &newer, is_held)?;
        expect_each("MGP1-STO-013", "each older tombstone to be dropped", &older, is_gone)?;

        expect_expiry(runner, &newer, now)
    })
}

fn own_registrations() -> Case {
    let case = declare("MGP1-STO-017/at-scale", "keeps track of too few registrations of its id")
        .also(&["MGP1-STO-015"])
        .describe(format!(
            "A node gets {MANY} registrations of its previous run, and must delete them within a \
             `gossipInterval` and a tick. It then registers {MANY} other keys, and must write them \
             all again within half of `tombstoneRetention` and a tick."
        ));
    with_node(case, json!({"tombstoneRetention": RETENTION}), |runner| {
        let previous = keys("p");
        send(runner, Carrier::Response, &previous, |_| registration(json!(1), WALL - 1, "iut"))?;
        wait(runner, parameters::default("gossipInterval") + runner.tolerance())?;
        let is_deleted = |entry: &Value| entry["deleted"] == true;
        expect_entries(runner, "MGP1-STO-015", "each key to be deleted", &previous, is_deleted)?;

        let own = keys("k");
        let written = runner.now().wall;
        for key in &own {
            runner.command("set", json!({"key": key, "value": 1, "registered": true}))?;
        }
        wait(runner, RETENTION / 2 + 1 + runner.tolerance())?;
        expect_entries(runner, "MGP1-STO-017", "each registration to be renewed", &own, |entry| {
            entry["registered"] == true && entry["timestamp"].as_u64() > Some(written)
        })
    })
}

fn clock_repair() -> Case {
    const SYNC_INTERVAL: u64 = 2_000;

    let case = declare("MGP1-REC-007/at-scale", "writes too few future-dated entries again")
        .describe(format!(
            "While its clock is two days fast, a node gets {MANY} entries with its own id. The \
             clock is corrected, and a member completes an exchange that has started since. A tick \
             later, the node must have written all of these entries again."
        ));
    with_node(case, json!({"syncInterval": SYNC_INTERVAL}), |runner| {
        let error = 2 * parameters::default("maxFutureSkew").cast_signed();
        let keys = keys("k");
        runner.play(json!({"at": runner.now().mono, "stepWall": error}))?;
        let fast = runner.now().wall;
        send(runner, Carrier::Response, &keys, |_| value(fast, "iut"))?;
        runner.play(json!({"at": runner.now().mono, "stepWall": -error}))?;

        // No member responds meanwhile, so the node gives up any exchange from before the correction.
        wait(runner, 2 * parameters::default("suspectTimeout"))?;
        runner.sent.clear();
        let partner = runner.wait_for(SYNC_INTERVAL + runner.tolerance(), |runner| {
            let request = runner.sent.iter().rfind(|sent| sent.starts_exchange());
            expect("MGP1-SYN-001", "a SYNC request for the empty prefix")
                .some_or(request.map(|request| request.to), sent_instead(&runner.sent))
        })?;

        runner.receive_now(partner, "SYNC", json!({"prefix": ""}))?;
        wait(runner, runner.tolerance())?;
        expect_entries(runner, "MGP1-REC-007", "each entry to be written again", &keys, |entry| {
            entry["timestamp"].as_u64().is_some_and(|timestamp| timestamp < fast)
        })
    })
}

fn leases() -> Case {
    let case =
        declare("MGP1-LEA-005/at-scale", "has room for too few running leases").describe(format!(
            "A node that is not yet synchronized has a `maxMembers` of {MAX_MEMBERS}. It gets one \
             message with items of `leases` for {MANY} absent writers, and then a registration of \
             each writer. It must show all of these registrations."
        ));
    with_node(case, json!({"maxMembers": MAX_MEMBERS}), |runner| {
        let writers = keys("w");
        let leases = Map::from_iter(writers.iter().map(|id| (id.clone(), json!([60_000, 0]))));
        let message = Some(json!({"type": "GOSSIP", "leases": leases}));
        runner.receive(&Arrival { from: one_peer()[0].address, message, datagram: None })?;
        send(runner, Carrier::Response, &writers, |id| registration(json!(1), WALL, id))?;

        let mut shown = BTreeSet::new();
        for key in &writers {
            if runner.ask("get", json!({"key": key}))?["entry"].is_object() {
                shown.insert(key);
            }
        }
        let expected = "each writer's registration to be shown";
        expect_each("MGP1-LEA-005", expected, &writers, |key| shown.contains(key))
    })
}

fn archive_reply() -> Case {
    /// A node may leave out a reply after this many datagrams in one `gossipInterval`.
    const FEWEST_REPLIES: usize = 16;

    let case = declare("MGP1-ARC-002/at-scale", "replies with too few archived tombstones")
        .describe(format!(
            "A node with a `maxPacketSize` of {} has archived {MANY} tombstones, and gets one \
             GOSSIP with an older value for each key. It must reply with all of these tombstones, \
             or with at least {FEWEST_REPLIES} datagrams.",
            TEXT.size()
        ));
    let settings = json!({"tombstoneRetention": RETENTION, "maxPacketSize": TEXT.size()});
    with_node(case, settings, |runner| {
        let keys = keys("k");
        let deleted = runner.now().wall - RETENTION + 1;
        send(runner, Carrier::Response, &keys, |_| tombstone(deleted, "p1"))?;
        expect_expiry(runner, &keys, deleted)?;

        runner.sent.clear();
        send(runner, Carrier::Gossip, &keys, |_| value(deleted - 1, "p1"))?;
        wait(runner, 0)?;

        let replies = runner.sent.iter().filter(|sent| sent.kind().is_broadcast()).count();
        let returned = broadcast_keys(runner.sent.iter());
        expect_each("MGP1-ARC-002", "each tombstone in a reply", &keys, |key| {
            replies >= FEWEST_REPLIES || returned.contains(key)
        })
    })
}

/// Completes a case whose node has two peers, which answer probes but no SYNC requests. They are
/// its members from the start, unless `settings` has other seeds.
fn with_node(
    case: Declaration,
    settings: Value,
    body: fn(&mut TimelineRunner<'_>) -> Result<(), CaseError>,
) -> Case {
    let rule = case.requirement().to_owned();
    let settings = config(settings);
    case.through_adapter(Needs::Core, move |adapter| {
        run_timeline(adapter, &rule, &settings, WALL, &numbered_peers(2), |runner| {
            wait(runner, JOINED_AT)?;
            body(runner)
        })
    })
}

fn keys(stem: &str) -> Vec<String> {
    Vec::from_fn(MANY, |number| format!("{stem}{number}"))
}

/// An entry with the default `value`, which is short enough for [`MANY`] in one datagram.
fn value(timestamp: u64, writer: &str) -> Value {
    json!({"sourceNode": writer, "timestamp": timestamp})
}

/// The first member sends an entry for each key, in as few datagrams as can hold them.
fn send(
    runner: &mut TimelineRunner<'_>,
    carrier: Carrier,
    keys: &[String],
    entry_of: impl Fn(&str) -> Value,
) -> Result<(), CaseError> {
    let entries = Vec::from_iter(keys.iter().map(|key| (key.clone(), entry_of(key))));
    let sizes = entries.iter().map(|(key, entry)| format!("{key:?}:{entry},").len());
    let per_datagram = (DATAGRAM.size() - ENVELOPE_SIZE) / sizes.max().unwrap_or(1);

    for part in entries.chunks(per_datagram) {
        let part = Map::from_iter(part.iter().cloned());
        let (kind, data) = match carrier {
            Carrier::Gossip => ("GOSSIP", json!({"localData": part})),
            // The node has no open request for this prefix, so the response ends no exchange.
            Carrier::Response => ("SYNC", json!({"prefix": "0", "localData": part})),
        };
        runner.receive_now(one_peer()[0].address, kind, data)?;
    }
    Ok(())
}

/// Asserts something about the stored entry of each key, which is null if there is none.
fn expect_entries(
    runner: &mut TimelineRunner<'_>,
    rule: &str,
    expected: &str,
    keys: &[String],
    holds: impl Fn(&Value) -> bool,
) -> Result<(), CaseError> {
    let state = runner.ask("state", json!({}))?;
    expect_each(rule, expected, keys, |key| holds(&state["entries"][key]))
}

/// Waits until tombstones with this `timestamp` have expired, and asserts that they are gone.
fn expect_expiry(
    runner: &mut TimelineRunner<'_>,
    keys: &[String],
    timestamp: u64,
) -> Result<(), CaseError> {
    let deadline = timestamp + RETENTION + 1 + runner.tolerance();
    wait(runner, deadline - runner.now().wall)?;
    let expected = "each expired tombstone to be dropped";
    expect_entries(runner, "MGP1-STO-010", expected, keys, Value::is_null)
}

/// The peer that sends no entries, so that every broadcast has to reach it.
fn recipient() -> SocketAddr {
    numbered_peers(2)[1].address
}

/// Waits until the node has broadcast each key to the [`recipient`].
fn expect_broadcasts(
    runner: &mut TimelineRunner<'_>,
    rule: &str,
    keys: &[String],
) -> Result<(), CaseError> {
    let recipient = recipient();
    let expected = format!("each entry in a broadcast to {recipient}");
    let mut broadcast = BTreeSet::new();
    runner.wait_for(MANY as u64 * parameters::default("broadcastInterval"), |runner| {
        let sent = std::mem::take(&mut runner.sent);
        broadcast.extend(broadcast_keys(sent.iter().filter(|sent| sent.to == recipient)));
        expect_each(rule, &expected, keys, |key| broadcast.contains(key))
    })
}

/// Returns the keys in the GOSSIPs that are not probes.
fn broadcast_keys<'a>(sent: impl Iterator<Item = &'a SentDatagram>) -> BTreeSet<String> {
    let broadcasts = sent.filter(|sent| sent.kind().is_broadcast());
    let entries = broadcasts.filter_map(|sent| sent.message["data"]["localData"].as_object());
    entries.flat_map(Map::keys).cloned().collect()
}
