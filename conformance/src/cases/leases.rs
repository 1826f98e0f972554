//! Chapter 18: what nodes send about leases, which the patterns of vectors cannot express.

use serde_json::{Map, Value, json};

use super::{Case, Needs};
use crate::implementation::Adapter;
use crate::oracle::frame;
use crate::spec::fixtures::one_peer;
use crate::verdict::CaseError;
use crate::virtual_time::{TimelineRunner, WALL, run_timeline};

pub(super) fn cases() -> Vec<Case> {
    vec![Case::adapter(
        "MGP1-LEA-004/named",
        &[],
        "does not tell a new node how long it shows the services of an agent",
        Needs::Core,
        named,
    )]
}

fn named(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    let mut peers = one_peer();
    peers[0].answers = false;
    let from = peers[0].address;
    run_timeline(adapter, "MGP1-LEA-004", &Map::new(), WALL, &peers, |runner| {
        let answer = json!({"pingId": {"$pingId": [from, 1]}, "heartbeats": {}});
        let service =
            json!({"value": 1, "timestamp": WALL, "sourceNode": "p1", "registered": true});
        for message in [
            json!({"type": "PONG", "lease": 5_000, "data": answer}),
            json!({"type": "GOSSIP", "data": {"localData": {"key": service}}}),
            json!({"type": "GOSSIP", "data": {"pingId": "recent"}}),
            json!({"type": "SYNC", "data": {"prefix": "", "digests": {}}}),
        ] {
            runner.play(json!({"at": 100, "receive": {"from": from, "message": message}}))?;
        }
        let expected = json!({"p1": [5_000, WALL]});
        for kind in ["PONG", "SYNC"] {
            let actual = leases(runner, kind)?;
            if actual != expected {
                let expected = format!("a {kind} with the registration and `leases` {expected}");
                return Err(runner.failed(expected, actual.to_string()));
            }
        }
        Ok(())
    })
}

/// The field of the last message of that type with the registration.
fn leases(runner: &TimelineRunner<'_>, kind: &str) -> Result<Value, CaseError> {
    let has_it = |message: &Value| {
        message["type"] == kind && message["data"]["localData"]["key"].is_object()
    };
    let Some(sent) = runner.sent.iter().rfind(|sent| has_it(&sent.message)) else {
        return Ok(Value::Null);
    };
    let (_, text) =
        frame::text_of(&sent.bytes).map_err(|why| CaseError::Invalid(why.to_owned()))?;
    Ok(serde_json::from_slice::<Value>(&text).unwrap_or_default()["leases"].take())
}
