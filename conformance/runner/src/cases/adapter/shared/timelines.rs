//! Steps for one node and its peers in virtual time.

use serde_json::{Map, Value, json};

use crate::implementation::Adapter;
use crate::spec::fixtures::one_peer;
use crate::spec::limits::TEXT;
use crate::spec::message;
use crate::verdict::CaseError;
use crate::virtual_time::{SentDatagram, TimelineRunner, WALL, run_timeline};

/// The virtual time by which a new node has joined its peers.
pub(crate) const JOINED_AT: u64 = 3_000;
/// How long a case watches the periodic GOSSIPs of a node that has joined.
pub(crate) const WATCH_TIME: u64 = 30_000;
/// The fewest GOSSIPs in that time. A correct node sends at least 27, even if every round is 10 %
/// longer (MGP1-DIS-001). A node that skips every other round sends about 15.
const MIN_GOSSIPS: usize = 20;

/// Starts a node with one peer, and returns its GOSSIPs in the half minute after it has joined.
/// Fails unless the node gossips in most of these 30 rounds.
pub(crate) fn watch_gossips(
    adapter: &mut dyn Adapter,
    rule: &str,
    random_seed: u64,
) -> Result<Vec<SentDatagram>, CaseError> {
    let mut gossips = Vec::new();
    let config = Map::from_iter([("randomSeed".to_owned(), json!(random_seed))]);
    run_timeline(adapter, rule, &config, WALL, &one_peer(), |runner| {
        runner.advance(JOINED_AT + WATCH_TIME)?;
        gossips.clone_from(&runner.sent);
        gossips.retain(|sent| sent.at > JOINED_AT && sent.kind().is_gossip());

        let expected = format!("a GOSSIP in at least {MIN_GOSSIPS} of 30 rounds");
        runner
            .expect(expected)
            .that(gossips.len() >= MIN_GOSSIPS, format!("{} in 30 s", gossips.len()))
    })?;
    Ok(gossips)
}

/// Runs a check on a node that never compresses, because compression can hide a few bytes too many.
/// That setting is extreme, so a node that refuses it gets the check with its default instead.
pub(crate) fn uncompressed_if_possible(
    settings: &Map<String, Value>,
    mut check: impl FnMut(&Map<String, Value>) -> Result<(), CaseError>,
) -> Result<(), CaseError> {
    let mut extreme = settings.clone();
    extreme.insert("compressionThreshold".to_owned(), json!(TEXT.most));
    match check(&extreme) {
        Err(CaseError::Adapter(error)) if error.is_refused_config() => check(settings),
        result => result,
    }
}

/// The first peer sends a GOSSIP with `data` as its `localData`.
pub(crate) fn send_entries(runner: &mut TimelineRunner<'_>, data: &Value) -> Result<(), CaseError> {
    let peer = &one_peer()[0];
    let data = json!({"localData": data});
    let updated = runner.created();
    let wall = runner.now().wall;
    let gossip = message::envelope("GOSSIP", &peer.id, peer.address, updated, wall, data);
    runner.deliver(peer.address, gossip.to_string().as_bytes())
}

/// Returns the digest of a prefix, or `None` if the adapter lacks this optional operation.
pub(crate) fn read_digest(
    runner: &mut TimelineRunner<'_>,
    prefix: &str,
) -> Result<Option<Value>, CaseError> {
    match runner.ask("digest", json!({"prefix": prefix})) {
        Err(error) if error.is_unknown_op() => Ok(None),
        response => Ok(Some(response?["digest"].take())),
    }
}
