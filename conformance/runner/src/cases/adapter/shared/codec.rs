//! Lets an adapter decode and encode, and compares its results with the oracle's.

use std::net::SocketAddr;

use serde_json::{Value, json};

use crate::checks::{expect, expect_no_mismatch};
use crate::implementation::adapter::fields::without_unknown_fields;
use crate::implementation::{Adapter, AdapterError};
use crate::oracle::pattern::{difference, short};
use crate::oracle::reasons::requirement_of;
use crate::oracle::{self, Decoded, Keyring, sealed};
use crate::spec::message::{self, envelope};
use crate::verdict::CaseError;
use crate::virtual_time::WALL;

pub(crate) type CodecResult = Result<(), CaseError>;

pub(crate) fn ask(adapter: &mut dyn Adapter, request: Value) -> Result<Value, CaseError> {
    Ok(adapter.request(request)?)
}

/// How an adapter decodes: also version 0 or not, and with which key file at which time.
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

    /// Decodes a datagram.
    pub(crate) fn ask(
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
    pub(crate) fn accepts_a_ping(self, adapter: &mut dyn Adapter) -> CodecResult {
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

pub(crate) fn ping() -> Value {
    let address = ([127, 0, 0, 1], 9001).into();
    message::envelope("PING", "p1", address, 1, 1, json!({"pingId": "q"}))
}

/// The request for an implementation with that key file.
pub(crate) fn with_keys(mut request: Value, keys: Option<&str>, wall: u64) -> Value {
    if let Some(keys) = keys {
        request["keys"] = json!(keys);
        request["wall"] = json!(wall);
    }
    request
}

/// Each key of the file opens datagrams, and the first one seals them. An invalid file is refused.
pub(crate) fn reads_keys(rule: &str, text: &str, adapter: &mut dyn Adapter) -> CodecResult {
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

pub(crate) fn ping_text() -> Vec<u8> {
    message("PING", json!({"pingId": "a"})).to_string().into_bytes()
}

pub(crate) fn message(kind: &str, data: Value) -> Value {
    envelope(kind, "p1", SocketAddr::from(([127, 0, 0, 1], 9_001)), 1, 1, data)
}

pub(crate) fn compare(
    adapter: &mut dyn Adapter,
    rule: &str,
    datagram: &[u8],
    what: &str,
) -> Result<(), CaseError> {
    let answer = Decoder::default().ask(adapter, datagram)?;
    compare_answer(rule, &oracle::decode(datagram), &answer, what)
}

/// `rule` is the requirement that decides about the datagram if the oracle accepts it.
pub(crate) fn compare_answer(
    rule: &str,
    wanted: &Decoded,
    answer: &Value,
    what: &str,
) -> Result<(), CaseError> {
    let rule = match wanted {
        Decoded::Rejected { reason } => requirement_of(reason).unwrap_or(rule),
        Decoded::Accepted { .. } => rule,
    };
    let found = difference(&wanted.to_value(), answer, "answer").map(|it| it.lines());
    expect_no_mismatch(
        rule,
        found.map(|(expected, actual)| (format!("{expected}, for {what}"), actual)),
    )
}
