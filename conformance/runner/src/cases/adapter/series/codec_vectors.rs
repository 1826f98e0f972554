//! Runs the golden vectors through an adapter's decoder and encoder, as plain JSON and with zlib.
//!
//! Each vector is one test case, and one more case tries the grid of awkward values.

use serde_json::json;

use crate::cases::adapter::shared::codec::{
    CodecResult, Decoder, ask, ping, reads_keys, with_keys,
};
use crate::cases::adapter::shared::vectors::vector_case;
use crate::cases::{Case, Needs};
use crate::checks::{expect, expect_no_mismatch};
use crate::implementation::Adapter;
use crate::oracle::pattern::{difference, short};
use crate::oracle::{self, Keyring, Sender};
use crate::spec::fixtures::{Decode, Encode, KeyFileVector, Kind, Legacy, Vector, load};
use crate::spec::message;
use crate::verdict::CaseError;

/// Accepted datagrams come before rejected ones, because some parsers cache names.
pub(crate) fn cases() -> Vec<Case> {
    let decode = load::<Decode>().0;
    let (accepted, rejected): (Vec<_>, Vec<_>) =
        decode.into_iter().partition(|vector| vector.data.expect["verdict"] == "accepted");
    let decode = accepted
        .into_iter()
        .chain(rejected)
        .map(|vector| case(vector, |rule, data, adapter| decodes(rule, data, false, adapter)));
    let legacy = load::<Legacy>()
        .0
        .into_iter()
        .map(|vector| case(vector, |rule, data, adapter| decodes(rule, &data.0, true, adapter)));
    let encode = load::<Encode>().0.into_iter().map(|vector| {
        // Compression is a SHOULD, so a node without it must be able to conform.
        let is_optional = vector.data.expect["frame"] == "zlib";
        Case { is_optional, ..case(vector, encodes) }
    });
    let keys = load::<KeyFileVector>()
        .0
        .into_iter()
        .map(|vector| case(vector, |rule, data, adapter| reads_keys(rule, &data.keys, adapter)));
    plain().chain(decode).chain(legacy).chain(encode).chain(keys).collect()
}

/// These cases come first, because a decoder that rejects plain messages also fails most vectors
/// about other rules.
fn plain() -> impl Iterator<Item = Case> {
    let messages = [
        ("PING", json!({"pingId": "q"})),
        ("PONG", json!({"pingId": "q", "metadata": {}})),
        ("GOSSIP", json!({"heartbeats": {}, "localData": {}})),
        ("MEMBERSHIP", json!({})),
        ("SYNC", json!({"prefix": "", "digests": {}})),
    ];
    messages.into_iter().map(|(kind, data)| {
        let message = message::envelope(kind, "p1", ([127, 0, 0, 1], 9001).into(), 1, 1, data);
        let datagram = message.to_string().into_bytes();
        let expect = oracle::decode(&datagram).to_value();
        let vector = Decode { datagram, expect, ..Decode::default() };
        let rule = "MGP1-MSG-001".to_owned();
        let id = format!("{rule}/plain-{}", kind.to_lowercase());
        let fault = "rejects an ordinary message".to_owned();
        case(Vector { id, requirements: vec![rule], fault, data: vector }, |rule, data, adapter| {
            decodes(rule, data, false, adapter)
        })
    })
}

fn case<D: Kind + Send + Sync + 'static>(
    vector: Vector<D>,
    check: fn(&str, &D, &mut dyn Adapter) -> CodecResult,
) -> Case {
    vector_case(Needs::Codec, vector, check)
}

fn decodes(rule: &str, vector: &Decode, legacy: bool, adapter: &mut dyn Adapter) -> CodecResult {
    let decoder = Decoder { legacy, keys: vector.keys.as_deref(), wall: vector.wall };
    let answer = decoder.ask(adapter, &vector.datagram)?;
    let reason = answer["reason"].as_str().unwrap_or_default();
    let mut wanted = vector.expect.clone();
    if wanted["verdict"] == "rejected" && vector.or_reasons.iter().any(|other| other == reason) {
        wanted["reason"] = json!(reason);
    }
    let is_json = vector.keys.is_none() && vector.datagram.first() == Some(&b'{');
    let rule = match reason {
        // The node has not recognized the frame, so it never reached the rule of the vector.
        "frame.unknown" if is_json => "MGP1-FRM-006",
        "" => rule,
        _ if vector.expect["skipped"][0].is_object() => "MGP1-MSG-002",
        _ => rule,
    };
    if wanted["verdict"] == "accepted" {
        expect(rule, "accepted")
            .that(answer["verdict"] != "rejected", format!("rejected with {reason}"))?;
    }
    expect_no_mismatch(rule, difference(&wanted, &answer, "answer").map(|found| found.lines()))?;
    if vector.expect["verdict"] == "accepted" { Ok(()) } else { decoder.accepts_a_ping(adapter) }
}

fn encodes(rule: &str, vector: &Encode, adapter: &mut dyn Adapter) -> CodecResult {
    let request = json!({"op": "encode", "message": vector.message});
    let answer = ask(adapter, with_keys(request, vector.keys.as_deref(), vector.wall))?;
    let datagram = answer["datagram"].as_str().and_then(|text| hex::decode(text).ok());
    if datagram.is_none() && answer["refused"].is_null() {
        let answer = short(&answer);
        return Err(CaseError::Suite(format!(
            "the adapter answered `encode` with {answer}, not with `datagram` or `refused`"
        )));
    }
    if vector.expect["refused"] == true {
        let length = datagram.map(|datagram| datagram.len());
        let is_too_long = length > Some(Sender::default().max_packet_size);
        expect(if is_too_long { "MGP1-FRM-002" } else { rule }, "refused")
            .none(length, |length| format!("a datagram of {length} bytes"))?;
        return encodes_a_ping(vector, adapter);
    }
    let wanted = vector.expect["frame"].as_str().unwrap_or("any");
    let fits_uncompressed = vector.message.to_string().len() <= sender(vector).max_packet_size;
    if datagram.is_none() && wanted == "zlib" && !fits_uncompressed {
        encodes_a_ping(vector, adapter)?;
        let reason = "the encoder judges what fits by the uncompressed size, as chapter 7 allows";
        return Err(CaseError::Skipped(reason.to_owned()));
    }
    let datagram =
        expect(rule, "a datagram").some(datagram, format!("refused with {}", answer["refused"]))?;
    let wall = vector.keys.is_some().then_some(vector.wall..=vector.wall);
    let judged = oracle::check_datagram(&datagram, &sender(vector), wall)?;
    let found = difference(&vector.message, &judged.message, "message");
    expect_no_mismatch(rule, found.map(|found| found.lines()))?;
    let frame = judged.frame.name();
    expect(if wanted == "zlib" { "MGP1-FRM-003" } else { rule }, format!("frame {wanted}"))
        .that(wanted == "any" || wanted == frame, format!("frame {frame}"))
}

/// Makes sure that a refusal is meaningful, because an encoder could refuse everything.
fn encodes_a_ping(vector: &Encode, adapter: &mut dyn Adapter) -> CodecResult {
    let message = oracle::decode(ping().to_string().as_bytes()).to_value()["message"].take();
    let request = json!({"op": "encode", "message": message});
    let answer = ask(adapter, with_keys(request, vector.keys.as_deref(), vector.wall))?;
    let datagram = answer["datagram"].as_str().and_then(|text| hex::decode(text).ok());
    let sender = Sender { cluster: String::new(), ..sender(vector) };
    let judged = datagram.map(|datagram| oracle::check_datagram(&datagram, &sender, None));
    if judged.is_some_and(|judged| judged.is_ok_and(|judged| judged.message == message)) {
        return Ok(());
    }
    Err(CaseError::inconclusive(
        "the encoder refuses a valid PING too",
        "get the other encode cases to pass first",
    ))
}

fn sender(vector: &Encode) -> Sender {
    let cluster = vector.message["cluster"].as_str().unwrap_or_default().to_owned();
    let keyring = vector.keys.as_deref().and_then(Keyring::read);
    Sender { cluster, keyring, ..Sender::default() }
}
