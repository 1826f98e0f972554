//! Steps for one node and its peers in virtual time.

use serde_json::{Map, Value, json};

use crate::implementation::Adapter;
use crate::spec::fixtures::one_peer;
use crate::spec::message;
use crate::verdict::CaseError;
use crate::virtual_time::{TimelineRunner, WALL, run_timeline};

/// Time and `pingId` of each GOSSIP in half a minute, after the node has joined its only peer.
pub(crate) fn gossips(
    adapter: &mut dyn Adapter,
    rule: &str,
    seed: u64,
) -> Result<Vec<(u64, Value)>, CaseError> {
    let mut gossips = Vec::new();
    let config = Map::from_iter([("randomSeed".to_owned(), json!(seed))]);
    run_timeline(adapter, rule, &config, WALL, &one_peer(), |runner| {
        runner.advance(33_000)?;
        let sent =
            runner.sent.iter().filter(|sent| sent.at > 3_000 && sent.message["type"] == "GOSSIP");
        gossips.extend(sent.map(|sent| (sent.at, sent.message["data"]["pingId"].clone())));
        runner
            .expect("a probe in each round")
            .that(gossips.len() >= 20, format!("{} in 30 s", gossips.len()))
    })?;
    Ok(gossips)
}

/// The first peer sends these entries in a GOSSIP.
pub(crate) fn tell(runner: &mut TimelineRunner<'_>, entries: &Value) -> Result<(), CaseError> {
    let peer = &one_peer()[0];
    let data = json!({"localData": entries});
    let (updated, wall) = (runner.created(), runner.now().wall);
    let gossip = message::envelope("GOSSIP", &peer.id, peer.address, updated, wall, data);
    runner.deliver(peer.address, gossip.to_string().as_bytes())
}
