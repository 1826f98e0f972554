//! Runs each golden vector through an adapter's decoder and encoder, as plain JSON and with zlib.

use serde_json::{Value, json};

use crate::cases::adapter::shared::codec::{
    CodecResult, Decoder, check_key_file, decoding_mismatch, encoded_datagram, message_from_peer,
    ping, with_keys,
};
use crate::cases::adapter::shared::codec_scripts::CodecScript;
use crate::cases::adapter::shared::vectors::{vector_case, vectors};
use crate::cases::{Case, Needs};
use crate::checks::{expect, expect_no_mismatch};
use crate::implementation::Adapter;
use crate::oracle::pattern::{difference, short};
use crate::oracle::{self, Keyring, Sender};
use crate::spec::fixtures::{Decode, Encode, KeyFileVector, Kind, Legacy, Vector};
use crate::verdict::{CaseError, Direction, LoggedDatagram};

/// Accepted datagrams come before rejected ones, because some parsers cache names.
pub(crate) fn cases() -> Vec<Case> {
    let mut cases = Vec::from_iter(plain_messages());

    let (accepted, rejected): (Vec<_>, Vec<_>) =
        vectors::<Decode>().partition(|vector| vector.data.expect["verdict"] == "accepted");
    for vector in accepted.into_iter().chain(rejected) {
        cases.push(case(vector, check_decode_vector));
    }
    for vector in vectors::<Legacy>() {
        cases.push(case(vector, check_legacy_vector));
    }

    for vector in vectors::<Encode>() {
        // Compression is a SHOULD, so a node without it must be able to conform.
        let is_optional = vector.data.expect["frame"] == "zlib";
        cases.push(Case { is_optional, ..case(vector, check_encode_vector) });
    }

    for vector in vectors::<KeyFileVector>() {
        cases.push(case(vector, |rule, file, adapter| check_key_file(rule, &file.keys, adapter)));
    }
    cases
}

/// The decoder must accept an ordinary message of each type. These cases come first, because a
/// decoder that rejects plain messages also fails most vectors about other rules.
fn plain_messages() -> impl Iterator<Item = Case> {
    let messages = [
        ("PING", json!({"pingId": "q"})),
        ("PONG", json!({"pingId": "q", "metadata": {}})),
        ("GOSSIP", json!({"heartbeats": {}, "localData": {}})),
        ("MEMBERSHIP", json!({})),
        ("SYNC", json!({"prefix": "", "digests": {}})),
    ];
    messages.into_iter().map(|(kind, data)| {
        let datagram = message_from_peer(kind, data).to_string().into_bytes();
        let expect = oracle::decode(&datagram).to_value();

        let vector = Decode { datagram, expect, ..Decode::default() };
        let rule = "MGP1-MSG-001".to_owned();
        let id = format!("{rule}/plain-{}", kind.to_lowercase());
        let fault = "rejects an ordinary message".to_owned();
        let file = file!().to_owned();
        case(
            Vector { id, requirements: vec![rule], fault, why: None, file, data: vector },
            check_decode_vector,
        )
    })
}

fn case<D: Kind + CodecScript + Send + Sync + 'static>(
    vector: Vector<D>,
    check: fn(&str, &D, &mut dyn Adapter) -> CodecResult,
) -> Case {
    let plan = |_: &str, vector: &D| vector.plan();
    vector_case(Needs::Codec, vector, plan, move |rule, vector, adapter| {
        vector.narrate(check(rule, vector, adapter))
    })
}

fn check_decode_vector(rule: &str, vector: &Decode, adapter: &mut dyn Adapter) -> CodecResult {
    let decoder = Decoder { legacy: false, keys: vector.keys.as_deref(), wall: vector.wall };
    check_decoder(rule, vector, decoder, adapter)
}

fn check_legacy_vector(rule: &str, vector: &Legacy, adapter: &mut dyn Adapter) -> CodecResult {
    let Legacy(vector) = vector;
    let decoder = Decoder { legacy: true, keys: vector.keys.as_deref(), wall: vector.wall };
    check_decoder(rule, vector, decoder, adapter)
}

/// The decoder gets the vector's datagram. It must return the expected message, or reject the
/// datagram for one of the vector's reasons.
fn check_decoder(
    rule: &str,
    vector: &Decode,
    decoder: Decoder<'_>,
    adapter: &mut dyn Adapter,
) -> CodecResult {
    let response = decoder.decode(adapter, &vector.datagram)?;

    let reason = response["reason"].as_str().unwrap_or_default();
    let mut wanted = vector.expect.clone();
    if wanted["verdict"] == "rejected" && vector.or_reasons.iter().any(|other| other == reason) {
        wanted["reason"] = json!(reason);
    }
    let rule = rule_to_blame(rule, vector, reason);
    let must_accept = wanted["verdict"] == "accepted";

    let compare = || {
        if must_accept {
            expect(rule, "accepted")
                .that(response["verdict"] != "rejected", format!("rejected with {reason}"))?;
        }
        expect_no_mismatch(rule, decoding_mismatch(&wanted, &response))
    };
    compare().map_err(|error| showing(error, Direction::Received, &vector.datagram))?;
    if !must_accept {
        decoder.check_accepts_a_ping(adapter)?;
    }
    Ok(())
}

/// Returns the requirement that a wrong response violates. `reason` is the decoder's reason to
/// reject the datagram, and is empty if it has given none.
fn rule_to_blame<'a>(rule: &'a str, vector: &Decode, reason: &str) -> &'a str {
    let is_json = vector.keys.is_none() && vector.datagram.first() == Some(&b'{');
    match reason {
        // The node has not recognized the frame, so it never reached the rule of the vector.
        "frame.unknown" if is_json => "MGP1-FRM-006",
        "" => rule,
        // The node has rejected the whole datagram instead of skipping one item.
        _ if vector.expect["skipped"][0].is_object() => "MGP1-MSG-002",
        _ => rule,
    }
}

/// The encoder gets the vector's message. It must refuse the message if the vector says so, and
/// otherwise return a valid datagram with the same meaning, in the expected frame.
fn check_encode_vector(rule: &str, vector: &Encode, adapter: &mut dyn Adapter) -> CodecResult {
    let request = json!({"op": "encode", "message": vector.message});
    let response = adapter.request(with_keys(request, vector.keys.as_deref(), vector.wall))?;
    let datagram = encoded_datagram(&response);
    if datagram.is_none() && response["refused"].is_null() {
        let response = short(&response);
        return Err(CaseError::Suite(format!(
            "the adapter answered `encode` with {response}, not with `datagram` or `refused`"
        )));
    }

    let result = check_encoded(rule, vector, datagram.as_deref(), &response["refused"], adapter);
    match datagram {
        Some(datagram) => result.map_err(|error| showing(error, Direction::Sent, &datagram)),
        None => result,
    }
}

/// Checks the encoder's datagram, or its `refusal` if it has returned none.
fn check_encoded(
    rule: &str,
    vector: &Encode,
    datagram: Option<&[u8]>,
    refusal: &Value,
    adapter: &mut dyn Adapter,
) -> CodecResult {
    if vector.expect["refused"] == true {
        let length = datagram.map(<[u8]>::len);
        let is_too_long = length > Some(Sender::default().max_packet_size);
        let rule = if is_too_long { "MGP1-FRM-002" } else { rule };
        expect(rule, "refused").none(length, |length| format!("a datagram of {length} bytes"))?;
        return check_encodes_a_ping(vector, adapter);
    }

    let wanted = vector.expect["frame"].as_str().unwrap_or("any");
    let fits_uncompressed = vector.message.to_string().len() <= sender(vector).max_packet_size;
    if datagram.is_none() && wanted == "zlib" && !fits_uncompressed {
        check_encodes_a_ping(vector, adapter)?;
        let reason = "the encoder judges what fits by the uncompressed size, as chapter 7 allows";
        return Err(CaseError::Skipped(reason.to_owned()));
    }

    let datagram = expect(rule, "a datagram").some(datagram, format!("refused with {refusal}"))?;
    let seal_times = if vector.keys.is_some() { Some(vector.wall..=vector.wall) } else { None };
    let decoded = oracle::check_datagram(datagram, &sender(vector), seal_times)?;
    let found = difference(&vector.message, &decoded.message, "message");
    expect_no_mismatch(rule, found.map(|found| found.lines()))?;

    let frame = decoded.frame.name();
    let rule = if wanted == "zlib" { "MGP1-FRM-003" } else { rule };
    expect(rule, format!("frame {wanted}"))
        .that(wanted == "any" || wanted == frame, format!("frame {frame}"))
}

/// Makes sure that a refusal is meaningful, because an encoder could refuse everything.
fn check_encodes_a_ping(vector: &Encode, adapter: &mut dyn Adapter) -> CodecResult {
    let message = oracle::decode(ping().to_string().as_bytes()).json().clone();
    let request = json!({"op": "encode", "message": message});
    let response = adapter.request(with_keys(request, vector.keys.as_deref(), vector.wall))?;

    let sender = Sender { cluster: String::new(), ..sender(vector) };
    if let Some(datagram) = encoded_datagram(&response)
        && let Ok(decoded) = oracle::check_datagram(&datagram, &sender, None)
        && decoded.message.json == message
    {
        return Ok(());
    }

    Err(CaseError::inconclusive(
        "the encoder refuses a valid PING too",
        "get the other encode cases to pass first",
    ))
}

/// Makes a datagram the evidence of a violation.
fn showing(mut error: CaseError, direction: Direction, bytes: &[u8]) -> CaseError {
    if let CaseError::Violated(violation) = &mut error {
        let datagram = LoggedDatagram { at_ms: 0, direction, peer: None, bytes: bytes.to_vec() };
        violation.evidence = vec![datagram];
    }
    error
}

fn sender(vector: &Encode) -> Sender {
    let cluster = vector.message["cluster"].as_str().unwrap_or_default().to_owned();
    let keyring = vector.keys.as_deref().and_then(Keyring::read);
    Sender { cluster, keyring, ..Sender::default() }
}
