//! Lets an adapter decode and encode, and compares its results with the oracle's.

use serde_json::{Value, json};

use crate::checks::{expect, expect_no_mismatch};
use crate::implementation::adapter::fields::without_unknown_fields;
use crate::implementation::{Adapter, AdapterError};
use crate::oracle::pattern::{difference, short};
use crate::oracle::reasons::requirement_of;
use crate::oracle::{self, Decoded, Keyring, sealed};
use crate::spec::message::envelope;
use crate::verdict::CaseError;
use crate::virtual_time::WALL;

/// The hex digits of a sealed datagram that hold its key id.
const KEY_ID_DIGITS: std::ops::Range<usize> = 2..10;

pub(crate) type CodecResult = Result<(), CaseError>;

/// How an adapter decodes: whether it accepts version 0, and with which key file at which time.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Decoder<'a> {
    pub(crate) legacy: bool,
    pub(crate) keys: Option<&'a str>,
    pub(crate) wall: u64,
}

impl<'a> Decoder<'a> {
    pub(crate) fn with_keys(keys: &'a str, wall: u64) -> Self {
        Self { keys: Some(keys), wall, legacy: false }
    }

    /// Returns the adapter's response to `decode`, without unknown fields.
    pub(crate) fn decode(
        self,
        adapter: &mut dyn Adapter,
        datagram: &[u8],
    ) -> Result<Value, CaseError> {
        let mut request = json!({"op": "decode", "datagram": hex::encode(datagram)});
        if self.legacy {
            request["legacy"] = json!(true);
        }
        Ok(without_unknown_fields(adapter.request(with_keys(request, self.keys, self.wall))?))
    }

    /// Makes sure that a rejection is meaningful, because a decoder could reject everything.
    pub(crate) fn check_accepts_a_ping(self, adapter: &mut dyn Adapter) -> CodecResult {
        let ping = ping().to_string().into_bytes();
        let datagram = match self.keys.and_then(Keyring::read) {
            Some(keyring) => keyring.keys[0].seal(&ping, self.wall),
            None => ping.clone(),
        };

        if self.decode(adapter, &datagram)? == oracle::decode(&ping).to_value() {
            return Ok(());
        }
        Err(CaseError::inconclusive(
            "the decoder rejects a valid PING too, so that the rejection shows nothing",
            "get the cases of accepted messages to pass first",
        ))
    }
}

/// The adapter must seal with the first key of a valid key file, and open a PING that is sealed
/// with any of its keys. It must refuse an invalid file.
pub(crate) fn check_key_file(rule: &str, text: &str, adapter: &mut dyn Adapter) -> CodecResult {
    let decoded_ping = oracle::decode(ping().to_string().as_bytes()).to_value();
    let encode = json!({"op": "encode", "message": decoded_ping["message"]});
    let keyring = Keyring::read(text);
    let encoded = match adapter.request(with_keys(encode, Some(text), WALL)) {
        Ok(encoded) => Ok(encoded),
        Err(AdapterError::Refused { code, message, .. }) if code == "bad-request" => Err(message),
        // For example, an adapter that only decodes lacks the operation. That is no violation.
        Err(error) => return Err(error.into()),
    };

    let Some(Keyring { keys, .. }) = keyring else {
        expect(rule, "the error bad-request for an invalid key file")
            .none(encoded.ok(), |response| format!("the response {}", short(&response)))?;
        let valid = sealed::key_line(0);
        return Decoder::with_keys(&valid, WALL).check_accepts_a_ping(adapter);
    };

    let message = encoded.clone().err().unwrap_or_default();
    let refusal = format!("the node refuses the file with the message: {message}");
    let encoded =
        expect(rule, "the node to accept this valid key file").some(encoded.ok(), refusal)?;
    let key_id = hex::encode(keys[0].id());
    let datagram = encoded["datagram"].as_str().unwrap_or_default();
    expect(rule, format!("a datagram with the key id {key_id}"))
        .that(datagram.get(KEY_ID_DIGITS) == Some(&key_id), format!("the datagram {datagram}"))?;

    let decoder = Decoder::with_keys(text, WALL);
    for key in &keys {
        let response = decoder.decode(adapter, &key.seal(ping().to_string().as_bytes(), WALL))?;
        expect(rule, format!("a datagram with the key id {} opened", hex::encode(key.id())))
            .that(response == decoded_ping, short(&response))?;
    }
    Ok(())
}

/// The adapter must decode the datagram as the oracle does. `what` describes it in the report.
pub(crate) fn check_decoding(
    adapter: &mut dyn Adapter,
    rule: &str,
    datagram: &[u8],
    what: &str,
) -> CodecResult {
    let response = Decoder::default().decode(adapter, datagram)?;
    check_response(rule, &oracle::decode(datagram), &response, what)
}

/// `rule` is the requirement that decides about the datagram if the oracle accepts it.
pub(crate) fn check_response(rule: &str, wanted: &Decoded, got: &Value, what: &str) -> CodecResult {
    let rule = match wanted {
        Decoded::Rejected { reason } => requirement_of(reason).unwrap_or(rule),
        Decoded::Accepted { .. } => rule,
    };
    check_equal(rule, wanted, got, what)
}

/// Reports any difference between the oracle's result and the adapter's as a violation of `rule`.
pub(crate) fn check_equal(rule: &str, wanted: &Decoded, got: &Value, what: &str) -> CodecResult {
    let found = decoding_mismatch(&wanted.to_value(), got);
    let found = found.map(|(expected, actual)| (format!("{expected}, for {what}"), actual));
    expect_no_mismatch(rule, found)
}

/// Returns what was expected of a response to `decode`, and what it has instead, if they differ.
pub(crate) fn decoding_mismatch(wanted: &Value, got: &Value) -> Option<(String, String)> {
    let found = difference(wanted, got, "answer")?;
    let verdict = |response: &Value| match response["verdict"].as_str()? {
        "accepted" => Some("accepted".to_owned()),
        "rejected" => Some(format!("rejected with {}", response["reason"].as_str()?)),
        _ => None,
    };
    let verdicts = verdict(wanted).zip(verdict(got)).filter(|(wanted, got)| wanted != got);
    Some(verdicts.unwrap_or_else(|| found.lines()))
}

/// Returns the datagram in a response to `encode`.
pub(crate) fn encoded_datagram(response: &Value) -> Option<Vec<u8>> {
    hex::decode(response["datagram"].as_str()?).ok()
}

/// Adds the key file and the wall clock to a request, if there is a key file.
pub(crate) fn with_keys(mut request: Value, keys: Option<&str>, wall: u64) -> Value {
    if let Some(keys) = keys {
        request["keys"] = json!(keys);
        request["wall"] = json!(wall);
    }
    request
}

pub(crate) fn ping() -> Value {
    message_from_peer("PING", json!({"pingId": "q"}))
}

pub(crate) fn ping_text() -> Vec<u8> {
    message_from_peer("PING", json!({"pingId": "a"})).to_string().into_bytes()
}

pub(crate) fn message_from_peer(kind: &str, data: Value) -> Value {
    envelope(kind, "p1", ([127, 0, 0, 1], 9_001).into(), 1, 1, data)
}
