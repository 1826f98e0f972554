//! A store of the size that the specification gives it by default.
//!
//! The suite fills the store in *rounds*, each of which doubles its size. It compares digests after
//! each round, because a state of this size would take long to read.
//!
//! No requirement says how fast a node must be, so each request gets far more time than usual. The
//! suite gives up on a slow node between two rounds, before a request could time out even so.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::{Map, Value, json};

use super::wait;
use crate::cases::adapter::shared::timelines::JOINED_AT;
use crate::cases::{Case, Needs, declare};
use crate::checks::expect;
use crate::implementation::AdapterError;
use crate::implementation::adapter::TimeLimit;
use crate::oracle::store::{Entry, digest, path};
use crate::spec::fixtures::{PeerSpec, one_peer};
use crate::spec::limits::ENTRIES_PER_LIMIT;
use crate::spec::{message, parameters};
use crate::verdict::{CaseError, MessageKind};
use crate::virtual_time::{TimelineRunner, WALL, run_timeline, sent_instead};

/// The entries in one SYNC response. Twice as many would not fit into a datagram.
const BATCH: usize = 512;
/// No further round follows one that took this long. Even if the next would take four times as long,
/// a request that makes up all of it meets the default time limit of [`TimeLimit::LongRequests`].
const SLOW_ROUND: Duration = Duration::from_secs(40);

pub(super) fn case() -> Case {
    let limit = parameters::default("maxEntries") as usize;
    let case = declare("MGP1-STO-011/at-scale", "has room for too few entries, or miscounts them")
        .also(&["MGP1-STO-006", "MGP1-STO-012"])
        .describe(format!(
            "A member fills the store with SYNC responses, and compares digests whenever the size \
             has doubled. The node must accept a write as its entry number {limit}, the default \
             `maxEntries`, and refuse the next. It must hold twice as many received entries, and \
             drop the one with the greatest path for one more. A node that is too slow skips this \
             case, and keeps its verdict."
        ));
    case.may_skip().through_adapter(Needs::Core, move |adapter| {
        // Without responses, the node would compute its digests for each repeated request.
        let peers = [PeerSpec { sync: Some(Map::new()), ..one_peer().remove(0) }];
        adapter.set_time_limit(TimeLimit::LongRequests);
        let result = run_timeline(adapter, "MGP1-STO-011", &Map::new(), WALL, &peers, |runner| {
            runner.ignore_events();
            wait_for_gossip(runner)?;

            let mut store = ExpectedStore::default();
            expect_refusal(runner, &mut store, limit)?;
            expect_eviction(runner, &mut store, ENTRIES_PER_LIMIT.size() * limit)
        });

        adapter.set_time_limit(TimeLimit::Normal);
        match result {
            Err(CaseError::Adapter(AdapterError::OutOfTime { .. })) => Err(too_slow()),
            result => result,
        }
    })
}

fn too_slow() -> CaseError {
    CaseError::Skipped("the node is too slow to fill a whole store".to_owned())
}

/// Waits until the node has joined, and has just sent its periodic GOSSIP. The case then ends before
/// the next one, for which a correct node may try each of its recent entries in turn.
fn wait_for_gossip(runner: &mut TimelineRunner<'_>) -> Result<(), CaseError> {
    wait(runner, JOINED_AT)?;
    runner.sent.clear();
    runner.wait_for(2 * parameters::default("gossipInterval"), |runner| {
        let has_gossiped = runner.sent.iter().any(|sent| sent.kind() == MessageKind::GossipProbe);
        expect("MGP1-DIS-001", "a periodic GOSSIP")
            .that_or(has_gossiped, sent_instead(&runner.sent))
    })
}

/// Fills the store until it has room for one write, and writes two new keys.
fn expect_refusal(
    runner: &mut TimelineRunner<'_>,
    store: &mut ExpectedStore,
    limit: usize,
) -> Result<(), CaseError> {
    store.fill(runner, limit - 1)?;
    runner.command("set", json!({"key": key(store.count), "value": null}))?;
    runner
        .expect(format!("a write to be accepted while the node holds {} entries", store.count))
        .none(runner.refusal(), |reason| format!("a refusal with {reason}"))?;
    store.add(&value(runner.now().wall, "iut"));

    runner.command("set", json!({"key": "one-more", "value": null}))?;
    runner
        .expect(format!("a new key to be refused while the node holds {limit} entries"))
        .that(runner.refusal().is_some(), "the write was accepted")
}

/// Fills the store with `most` entries, and sends one more.
fn expect_eviction(
    runner: &mut TimelineRunner<'_>,
    store: &mut ExpectedStore,
    most: usize,
) -> Result<(), CaseError> {
    store.fill(runner, most)?;
    send(runner, &[store.add(&value(WALL, "p1"))])?;
    wait(runner, runner.tolerance())?;

    let evicted = key(store.greatest.1);
    let is_held = is_shown(runner, &evicted)?;
    let expected = format!("the node to drop {evicted:?} once it holds {} entries", store.count);
    expect("MGP1-STO-012", expected)
        .because("that is more than twice `maxEntries`, and this key has the greatest path")
        .that(!is_held, "the node still has that entry")
}

/// What a node with the keys `k0`, `k1` and so on must hold.
#[derive(Default)]
struct ExpectedStore {
    count: usize,
    /// The digests of a SYNC request for the empty prefix.
    digests: BTreeMap<char, u64>,
    /// The greatest path, and the number of its key.
    greatest: (String, usize),
}

impl ExpectedStore {
    /// Adds an entry for the next key, and returns its canonical form.
    fn add(&mut self, entry: &Entry) -> String {
        let number = self.count;
        self.count += 1;
        let key = key(number);
        let text = entry.canonical(&key);
        let path = path(&key);

        let digit = path.chars().next().unwrap_or_default();
        let digest = u64::from_str_radix(&digest(&text), 16).unwrap_or_default();
        *self.digests.entry(digit).or_default() ^= digest;
        if path > self.greatest.0 {
            self.greatest = (path, number);
        }
        text
    }

    /// Plays rounds until the node holds `total` entries.
    fn fill(&mut self, runner: &mut TimelineRunner<'_>, total: usize) -> Result<(), CaseError> {
        let entry = value(WALL, "p1");
        while self.count < total {
            let began = Instant::now();
            let added = self.count.max(BATCH).min(total - self.count);
            send(runner, &Vec::from_fn(added, |_| self.add(&entry)))?;
            self.expect_held(runner)?;

            if began.elapsed() > SLOW_ROUND {
                return Err(too_slow());
            }
        }
        Ok(())
    }

    /// Asserts that the node holds exactly these entries.
    fn expect_held(&self, runner: &mut TimelineRunner<'_>) -> Result<(), CaseError> {
        let count = self.count;
        // A response names no digit below which the node has lost every entry, so read the keys at
        // both ends of the order of arrival and of eviction too.
        let mut suspects = vec![0, count - 1, self.greatest.1];
        let differing = self.differing_digit(runner)?;
        if let Some(digit) = differing {
            suspects.extend((0..count).rev().filter(|it| path(&key(*it)).starts_with(digit)));
        }

        let missing = first_missing(runner, &suspects)?;
        expect("MGP1-STO-006", format!("the node to hold all {count} entries"))
            .none(missing, |key| format!("no entry for {key:?}"))?;
        expect("MGP1-SYN-003", format!("an empty response to the digests of all {count} entries"))
            .none(differing, |digit| format!("one in which the digit {digit} differs"))
    }

    /// Sends a SYNC request with the expected digests, and returns a digit that the node disputes.
    fn differing_digit(&self, runner: &mut TimelineRunner<'_>) -> Result<Option<char>, CaseError> {
        let in_hex = |(digit, digest): (&char, &u64)| (*digit, format!("{digest:016x}"));
        let digests = BTreeMap::from_iter(self.digests.iter().map(in_hex));
        let request = json!({"prefix": "", "digests": digests});
        runner.sent.clear();
        runner.receive_now(one_peer()[0].address, "SYNC", request)?;
        wait(runner, 0)?;

        let response = runner.sent.iter().find(|sent| sent.kind().is_sync_response());
        let response = expect("MGP1-SYN-002", "a SYNC response").some(response, "none")?;
        let data = &response.message["data"];
        let first_key = data["localData"].as_object().and_then(|entries| entries.keys().next());
        let more = data["more"].as_str().unwrap_or_default();
        Ok(first_key.map_or(more.to_owned(), |key| path(key)).chars().next())
    }
}

/// Returns the first of these keys that readers do not see.
fn first_missing(
    runner: &mut TimelineRunner<'_>,
    numbers: &[usize],
) -> Result<Option<String>, CaseError> {
    for key in numbers.iter().copied().map(key) {
        if !is_shown(runner, &key)? {
            return Ok(Some(key));
        }
    }
    Ok(None)
}

fn is_shown(runner: &mut TimelineRunner<'_>, key: &str) -> Result<bool, CaseError> {
    Ok(runner.ask("get", json!({"key": key}))?["entry"].is_object())
}

fn key(number: usize) -> String {
    format!("k{number}")
}

fn value(timestamp: u64, writer: &str) -> Entry {
    let source_node = writer.to_owned();
    Entry { value: Value::Null, timestamp, source_node, deleted: false, registered: false }
}

/// The member sends entries in canonical form, in SYNC responses, which the node does not broadcast.
fn send(runner: &mut TimelineRunner<'_>, entries: &[String]) -> Result<(), CaseError> {
    const PLACEHOLDER: &str = r#""ENTRIES":0"#;

    let PeerSpec { id, address, .. } = &one_peer()[0];
    let data = json!({"prefix": "", "localData": {"ENTRIES": 0}});
    let response = message::envelope("SYNC", id, *address, WALL, runner.now().wall, data);
    // The digests need these texts anyway, and writing them again would take as long as a node does.
    for batch in entries.chunks(BATCH) {
        let text = response.to_string().replace(PLACEHOLDER, &batch.join(","));
        runner.deliver(*address, text.as_bytes())?;
    }
    Ok(())
}
