//! Chapter 18: the field `leases`, which vectors cannot expect because it is no part of a meaning.

use serde_json::{Map, Value, json};

use super::{Case, Needs};
use crate::driver::{Stage, Stop, verdict_of};
use crate::oracle::frame;
use crate::spec::fixtures::one_peer;

const WALL: u64 = 1_760_000_000_000;

pub(super) fn cases() -> Vec<Case> {
    let fault = "does not tell a new node how long it shows the services of an agent";
    vec![Case::adapter("MGP1-LEA-004/response", &[], fault, Needs::Core, |adapter| {
        let mut peers = one_peer();
        peers[0].answers = false;
        let from = peers[0].address;
        verdict_of(adapter, "MGP1-LEA-004", &Map::new(), WALL, &peers, |stage| {
            let answer = json!({"pingId": {"$pingId": [from, 1]}, "heartbeats": {}});
            let service =
                json!({"value": 1, "timestamp": WALL, "sourceNode": "p1", "registered": true});
            for message in [
                json!({"type": "PONG", "lease": 5_000, "data": answer}),
                json!({"type": "GOSSIP", "data": {"localData": {"key": service}}}),
                json!({"type": "SYNC", "data": {"prefix": "", "digests": {}}}),
            ] {
                stage.play(json!({"at": 100, "receive": {"from": from, "message": message}}))?;
            }
            let (expected, actual) = (json!({"p1": [5_000, WALL]}), leases(stage)?);
            if actual == expected {
                return Ok(());
            }
            Err(stage.failed(format!("a response with `leases` {expected}"), actual.to_string()))
        })
    })]
}

/// The field of the last SYNC response.
fn leases(stage: &Stage<'_>) -> Result<Value, Stop> {
    let mut sent = stage.sent.iter();
    let response = sent.rfind(|sent| sent.message["data"]["more"].is_string());
    let Some(response) = response else { return Ok(Value::Null) };
    let (_, text) = frame::text_of(&response.bytes).map_err(|why| Stop::Case(why.to_owned()))?;
    Ok(serde_json::from_slice::<Value>(&text).unwrap_or_default()["leases"].take())
}
