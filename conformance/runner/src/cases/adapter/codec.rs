//! Runs the golden vectors through an adapter's decoder and encoder, as plain JSON and with zlib.
//!
//! Each vector is one test case, and one more case tries the grid of awkward values.

use serde_json::{Value, json};

use crate::cases::grid::Author;
use crate::cases::{Case, Needs, declare};
use crate::checks::{expect, expect_no_mismatch};
use crate::implementation::adapter::fields::without_unknown_fields;
use crate::implementation::{Adapter, AdapterError};
use crate::oracle::pattern::{difference, short};
use crate::oracle::{self, Keyring, Sender, sealed};
use crate::spec::fixtures::{Decode, Encode, KeyFileVector, Kind, Legacy, Vector, load};
use crate::spec::message;
use crate::verdict::CaseError;
use crate::virtual_time::WALL;

/// Accepted datagrams come before rejected ones, because some parsers cache names.
pub(super) fn cases() -> Vec<Case> {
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
    plain()
        .chain(decode)
        .chain(legacy)
        .chain(encode)
        .chain(keys)
        .chain([awkward_values()])
        .collect()
}

fn awkward_values() -> Case {
    let case =
        declare("MGP1-ENV-005/awkward-values", "misreads an unusual type or value in some field");
    case.through_adapter(Needs::Codec, |adapter| {
        let author = Author { address: ([127, 0, 0, 1], 9001).into(), updated: WALL, now: WALL };
        author.cells().iter().try_for_each(|cell| {
            let answer = Decoder::default().ask(adapter, &cell.datagram)?;
            let found =
                difference(&cell.meaning.to_value(), &answer, "answer").map(|it| it.lines());
            let found = found.map(|(expected, actual)| {
                (format!("{expected}, for {}", cell.description), actual)
            });
            expect_no_mismatch(cell.requirement(), found)
        })
    })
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

pub(super) type CodecResult = Result<(), CaseError>;

fn case<D: Kind + Send + Sync + 'static>(
    vector: Vector<D>,
    check: fn(&str, &D, &mut dyn Adapter) -> CodecResult,
) -> Case {
    super::state_machine::case(Needs::Codec, vector, check)
}

pub(super) fn ask(adapter: &mut dyn Adapter, request: Value) -> Result<Value, CaseError> {
    Ok(adapter.request(request)?)
}

/// How an adapter decodes: also version 0 or not, and with which key file at which time.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Decoder<'a> {
    legacy: bool,
    keys: Option<&'a str>,
    wall: u64,
}

impl<'a> Decoder<'a> {
    pub(super) fn with_keys(keys: &'a str, wall: u64) -> Self {
        Self { keys: Some(keys), wall, legacy: false }
    }

    /// Decodes a datagram.
    pub(super) fn ask(
        self,
        adapter: &mut dyn Adapter,
        datagram: &[u8],
    ) -> Result<Value, CaseError> {
        let mut request = json!({"op": "decode", "datagram": hex::encode(datagram)});
        if self.legacy {
            request["legacy"] = json!(true);
        }
        ask(adapter, with_keys(request, self.keys, self.wall)).map(without_unknown_fields)
    }

    /// Makes sure that a rejection is meaningful, because a decoder could reject everything.
    fn accepts_a_ping(self, adapter: &mut dyn Adapter) -> CodecResult {
        let ping = ping().to_string().into_bytes();
        let keyring = self.keys.and_then(Keyring::read);
        let datagram =
            keyring.map_or(ping.clone(), |keyring| keyring.keys[0].seal(&ping, self.wall));
        if self.ask(adapter, &datagram)? == oracle::decode(&ping).to_value() {
            return Ok(());
        }
        Err(CaseError::inconclusive(
            "the decoder rejects a valid PING too, so that the rejection shows nothing",
            "get the cases of accepted messages to pass first",
        ))
    }
}

fn ping() -> Value {
    let address = ([127, 0, 0, 1], 9001).into();
    message::envelope("PING", "p1", address, 1, 1, json!({"pingId": "q"}))
}

/// The request for an implementation with that key file.
fn with_keys(mut request: Value, keys: Option<&str>, wall: u64) -> Value {
    if let Some(keys) = keys {
        request["keys"] = json!(keys);
        request["wall"] = json!(wall);
    }
    request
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

/// Each key of the file opens datagrams, and the first one seals them. An invalid file is refused.
pub(super) fn reads_keys(rule: &str, text: &str, adapter: &mut dyn Adapter) -> CodecResult {
    let message = oracle::decode(ping().to_string().as_bytes()).to_value();
    let encode = json!({"op": "encode", "message": message["message"]});
    let keyring = Keyring::read(text);
    let encoded = match adapter.request(with_keys(encode, Some(text), WALL)) {
        Ok(encoded) => Ok(encoded),
        Err(AdapterError::Refused { code, message, .. }) if code == "bad-request" => Err(message),
        // For example, an adapter that only decodes lacks the operation. That is no violation.
        Err(error) => return Err(error.into()),
    };
    let Some(Keyring { keys, .. }) = keyring else {
        expect(rule, "the error bad-request for an invalid key file")
            .that(encoded.is_err(), "a datagram that is sealed with a key of it")?;
        let valid = sealed::key_line(0);
        return Decoder::with_keys(&valid, WALL).accepts_a_ping(adapter);
    };
    let refusal = encoded.clone().err().unwrap_or_default();
    let encoded = expect(rule, "a datagram that is sealed with a key of this valid file")
        .some(encoded.ok(), refusal)?;
    let (key_id, datagram) =
        (hex::encode(keys[0].id()), encoded["datagram"].as_str().unwrap_or_default());
    expect(rule, format!("a datagram with the key id {key_id}"))
        .that(datagram.get(2..10) == Some(&key_id), format!("the datagram {datagram}"))?;
    let decoder = Decoder::with_keys(text, WALL);
    for key in &keys {
        let answer = decoder.ask(adapter, &key.seal(ping().to_string().as_bytes(), WALL))?;
        expect(rule, format!("a datagram with the key id {} opened", hex::encode(key.id())))
            .that(answer == message, short(&answer))?;
    }
    Ok(())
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
