//! The size of the archive and the rate of replies, which take too many messages for a timeline.

use std::ops::Range;

use serde_json::{Map, Value, json};

use crate::cases::adapter::shared::timelines::send_entries;
use crate::cases::{Case, Needs, declare};
use crate::checks::expect;
use crate::implementation::Adapter;
use crate::spec::fixtures::one_peer;
use crate::spec::message::{entry, tombstone};
use crate::verdict::CaseError;
use crate::virtual_time::{SentDatagram, TimelineRunner, WALL, claims, config, run_timeline};

/// Not the default, so that a rate limit with a fixed period of one second fails.
const GOSSIP_INTERVAL: u64 = 400;
/// Short, so that the store, which the suite reads often, never has more than one batch.
const RETENTION: u64 = 50;
/// The entries in one message, which stays below the limit of 16,384 bytes.
const BATCH: usize = 200;

pub(super) fn cases() -> Vec<Case> {
    vec![thousands(), restored(), rate_limit()]
}

fn thousands() -> Case {
    /// More than the likely wrong sizes up to 4,096. `untestable.toml` repeats this number.
    const KEYS: usize = 5_000;

    let case = declare("MGP1-ARC-001/thousands", "has room for too few archived tombstones")
        .describe(format!(
            "A member sends tombstones for {KEYS} keys, which expire in the node's store. It then \
             sends an older value for each key, and the node must store none of them."
        ));
    case.through_adapter(Needs::Core, |adapter| {
        with_node(adapter, "MGP1-ARC-001", WALL, None, |runner| {
            archive(runner, KEYS)?;
            expect_deleted(runner, KEYS)
        })
    })
}

fn restored() -> Case {
    /// More than the 1,000 entries to which other lists of a node are often limited.
    const KEYS: usize = 1_200;
    const DOWNTIME_DAYS: u64 = 400;

    let case = declare(
        "MGP1-ARC-001/restored",
        "restores only a part of its archive, or loses a tombstone that expired while it was down",
    )
    .describe(format!(
        "A node archives {KEYS} tombstones, and has one more in its store when it saves its state. \
         It starts again with that state {DOWNTIME_DAYS} days later, and gets an older value for \
         each key. It must store none of them. The case needs the adapter capability `save`."
    ))
    .may_skip();
    case.through_adapter(Needs::Core, |adapter| {
        if !claims(adapter, "capabilities", "save")? {
            return Err(CaseError::Skipped("the adapter lacks the capability `save`".to_owned()));
        }

        let mut saved = Value::Null;
        with_node(adapter, "MGP1-ARC-001", WALL, None, |runner| {
            archive(runner, KEYS)?;
            send_batch(runner, KEYS..KEYS + 1, &tombstone(runner.now().wall, "p1"))?;
            saved = runner.ask("save", json!({}))?["saved"].take();
            Ok(())
        })?;

        let restart = WALL + DOWNTIME_DAYS * 86_400_000;
        with_node(adapter, "MGP1-ARC-001", restart, Some(saved), |runner| {
            wait_for_expiry(runner)?;
            expect_deleted(runner, KEYS + 1)
        })
    })
}

fn rate_limit() -> Case {
    /// A node may leave out a reply after this many in one `gossipInterval`.
    const FEWEST_REPLIES: usize = 16;
    /// More than the recommended limit of 256.
    const FLOOD: usize = 270;

    let case = declare(
        "MGP1-ARC-002/rate-limit",
        "leaves out a reply although it has sent fewer than 16 in the last gossipInterval",
    )
    .describe(format!(
        "A node with a `gossipInterval` of {GOSSIP_INTERVAL} ms has archived two tombstones. A \
         member sends {FLOOD} messages with an older value for both keys, {FLOOD} more half an \
         interval later, and {FEWEST_REPLIES} more when the first replies are over an interval \
         old. The node must reply to each message, unless it has sent {FEWEST_REPLIES} replies \
         within the last interval and a quarter."
    ));
    case.through_adapter(Needs::Core, |adapter| {
        with_node(adapter, "MGP1-ARC-002", WALL, None, |runner| {
            archive(runner, 2)?;
            runner.sent.clear();

            let start = runner.now().mono;
            // A node may reset its count in a tick.
            let window = GOSSIP_INTERVAL + runner.tolerance();
            let bursts = [(0, FLOOD), (GOSSIP_INTERVAL / 2, FLOOD), (window + 1, FEWEST_REPLIES)];
            for (delay, count) in bursts {
                let now = start + delay;
                runner.advance(now)?;
                runner.tick(now)?;
                let is_recent_reply =
                    |sent: &&SentDatagram| sent.kind().is_broadcast() && now - sent.at <= window;
                let replies = |runner: &TimelineRunner<'_>| {
                    runner.sent.iter().filter(is_recent_reply).count()
                };

                let wanted = FEWEST_REPLIES.min(replies(runner) + count);
                for _ in 0..count {
                    send_batch(runner, 0..2, &older_value())?;
                }
                runner.wait_for(0, |runner| {
                    let sent = replies(runner);
                    let expected = format!("at least {wanted} replies within the last {window} ms");
                    runner.expect(expected).that(sent >= wanted, sent.to_string())
                })?;
            }
            Ok(())
        })
    })
}

fn with_node(
    adapter: &mut dyn Adapter,
    requirement: &str,
    wall: u64,
    saved: Option<Value>,
    body: impl FnOnce(&mut TimelineRunner<'_>) -> Result<(), CaseError>,
) -> Result<(), CaseError> {
    let mut settings =
        config(json!({"gossipInterval": GOSSIP_INTERVAL, "tombstoneRetention": RETENTION}));
    settings.extend(saved.map(|saved| ("saved".to_owned(), saved)));
    run_timeline(adapter, requirement, &settings, wall, &one_peer(), body)
}

/// Lets a tombstone for each of the first `keys` keys expire in the node's store.
fn archive(runner: &mut TimelineRunner<'_>, keys: usize) -> Result<(), CaseError> {
    for batch in batches(keys) {
        send_batch(runner, batch, &tombstone(runner.now().wall, "p1"))?;
        wait_for_expiry(runner)?;
    }
    Ok(())
}

fn wait_for_expiry(runner: &mut TimelineRunner<'_>) -> Result<(), CaseError> {
    let deadline = runner.now().mono + RETENTION + 1 + runner.tolerance();
    runner.advance(deadline)?;
    runner.tick(deadline)?;

    let held = held_keys(runner)?;
    expect("MGP1-STO-010", "an empty store after its tombstones have expired")
        .that(held.is_empty(), format!("{} entries", held.len()))
}

/// Sends an older value for each of the first `keys` keys, and checks that the node stores none.
fn expect_deleted(runner: &mut TimelineRunner<'_>, keys: usize) -> Result<(), CaseError> {
    for batch in batches(keys) {
        send_batch(runner, batch, &older_value())?;
        let held = held_keys(runner)?;
        runner
            .expect(format!("no older value for any of the {keys} keys whose tombstones expired"))
            .none(held.first(), |key| format!("a value for {key:?}"))?;
    }
    Ok(())
}

fn older_value() -> Value {
    entry(json!(1), WALL - 1, "p1")
}

fn batches(keys: usize) -> impl Iterator<Item = Range<usize>> {
    (0..keys).step_by(BATCH).map(move |first| first..keys.min(first + BATCH))
}

fn send_batch(
    runner: &mut TimelineRunner<'_>,
    numbers: Range<usize>,
    entry: &Value,
) -> Result<(), CaseError> {
    let entries = Map::from_iter(numbers.map(|number| (format!("k{number}"), entry.clone())));
    send_entries(runner, &Value::Object(entries))
}

fn held_keys(runner: &mut TimelineRunner<'_>) -> Result<Vec<String>, CaseError> {
    let state = runner.ask("state", json!({}))?;
    Ok(state["entries"].as_object().into_iter().flat_map(Map::keys).cloned().collect())
}
