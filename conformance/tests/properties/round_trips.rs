//! Every language decodes a message unchanged, whichever language encoded it.
//!
//! ```text
//!                 Rust   ─┐                  ┌─ Rust
//! message ─────── Java   ─┼─ JSON and zlib ──┼─ Java   ─────── the same message
//!         encode  Python ─┘                  └─ Python  decode
//! ```
//!
//! The messages come from [`messages`]. Their *meaning* is what chapter 10 of the specification
//! tells a decoder to report. The oracle computes it, and shares no code with any node.

use conformance_runner::cases::messages::messages;
use conformance_runner::implementation::Adapter;
use conformance_runner::implementation::reference::Reference;
use conformance_runner::oracle::frame::{self, Frame, MAX_TEXT_SIZE};
use conformance_runner::oracle::pattern::{difference, short};
use conformance_runner::oracle::{self, Sender};
use serde_json::{Value, json};

use crate::{adapters, runner};

const MESSAGES: u64 = 200;
/// zlib's default level.
const COMPRESSION_LEVEL: u32 = 6;

/// Each of these languages encodes each message, and each of them decodes every result.
pub fn between(languages: &[Reference]) {
    let mut codecs = Vec::from_iter(languages.iter().copied().map(Codec::start));
    runner::for_all(MESSAGES, messages(), |message| {
        let meaning = meaning_of(message);

        // The original has fields that are not part of the meaning, and may omit optional fields.
        let mut datagrams = vec![("the generator", message.to_string().into_bytes())];
        for writer in &mut codecs {
            if let Some(datagram) = writer.encode(&meaning)? {
                datagrams.push((writer.name, datagram));
            }
        }

        for (writer, datagram) in datagrams {
            for (frame, datagram) in in_both_frames(datagram) {
                for reader in &mut codecs {
                    let name = reader.name;
                    reader.reads(&datagram, &meaning).map_err(|problem| {
                        format!("{name} misreads {frame} from {writer}: {problem}")
                    })?;
                }
            }
        }
        Ok(())
    });
}

/// Rust encodes each message, Java's public `GossipMessage` reads and rewrites it, and Rust decodes it.
#[cfg(feature = "jni")]
pub fn through_gossip_message() {
    use conformance_runner::implementation::adapter::jni::JavaClass;

    let mut rust = Codec::start(Reference::Rust);
    Reference::Java.set_up().unwrap_or_else(|problem| panic!("{problem}"));
    let java = JavaClass::load("mumbai/gossip/adapter/library/Messages").expect("the Java bridge");

    runner::for_all(MESSAGES, messages(), |message| {
        let meaning = meaning_of(message);
        let Some(datagram) = rust.encode(&meaning)? else { return Ok(()) };
        let public_fields = json!({
            "type": meaning["type"],
            "senderId": meaning["senderId"],
            "timestamp": meaning["timestamp"],
            "messageId": meaning["data"]["pingId"].as_str().unwrap_or_default(),
            "data": meaning["data"],
        });

        for (frame, datagram) in in_both_frames(datagram) {
            let response: Value = serde_json::from_slice(&java.handle(&datagram)?).expect("JSON");
            let rewritten = datagram_in(&response, &meaning)
                .map_err(|problem| format!("GossipMessage {problem}"))?;
            let Some(rewritten) = rewritten else { continue };

            check_equal(&public_fields, &response["fields"])
                .map_err(|problem| format!("GossipMessage misreads {frame}: {problem}"))?;
            rust.reads(&rewritten, &meaning)
                .map_err(|problem| format!("rust misreads GossipMessage: {problem}"))?;
        }
        Ok(())
    });
}

/// One language's encoder and decoder.
struct Codec {
    name: &'static str,
    adapter: Box<dyn Adapter>,
}

impl Codec {
    fn start(language: Reference) -> Self {
        Self { name: language.name(), adapter: adapters::start(language) }
    }

    /// Returns a valid datagram, or `None` if the message is too large for one.
    fn encode(&mut self, meaning: &Value) -> Result<Option<Vec<u8>>, String> {
        let name = self.name;
        let request = json!({"op": "encode", "message": meaning});
        let response = self.adapter.request(request).map_err(|error| format!("{name}: {error}"))?;
        datagram_in(&response, meaning).map_err(|problem| format!("{name} {problem}"))
    }

    /// Checks that a datagram decodes to this meaning.
    fn reads(&mut self, datagram: &[u8], meaning: &Value) -> Result<(), String> {
        let request = json!({"op": "decode", "datagram": hex::encode(datagram)});
        let response = self.adapter.request(request).map_err(|error| error.to_string())?;
        let decoded = response.get("message").ok_or_else(|| short(&response))?;
        check_equal(meaning, decoded)
    }
}

fn meaning_of(message: &Value) -> Value {
    oracle::decode(message.to_string().as_bytes()).message().expect("a valid message").json.clone()
}

/// Checks an encoder's response. It has a datagram that follows the rules for senders and has this
/// meaning, unless the message is too large.
fn datagram_in(response: &Value, meaning: &Value) -> Result<Option<Vec<u8>>, String> {
    let datagram = match response["datagram"].as_str() {
        Some(digits) => hex::decode(digits).expect("hex digits"),
        None if must_fit(meaning) => {
            return Err(format!("refuses a message that fits: {response}"));
        }
        None => return Ok(None),
    };

    let cluster = meaning["cluster"].as_str().unwrap_or_default().to_owned();
    let sent = oracle::check_datagram(&datagram, &Sender { cluster, ..Sender::default() }, None)
        .map_err(|violation| format!("violates {}: {}", violation.requirement, violation.actual))?;
    check_equal(meaning, &sent.message)
        .map_err(|problem| format!("encodes another message: {problem}"))?;
    Ok(Some(datagram))
}

/// Whether a message fits into a datagram, even with a compressor that is worse than the oracle's.
fn must_fit(meaning: &Value) -> bool {
    const MARGIN: usize = 100;

    let text = oracle::canonical(meaning);
    let compressed = frame::deflate(text.as_bytes(), COMPRESSION_LEVEL);
    text.len() <= MAX_TEXT_SIZE && compressed.len() + MARGIN <= Sender::default().max_packet_size
}

fn check_equal(expected: &Value, actual: &Value) -> Result<(), String> {
    match difference(expected, actual, "message").map(|mismatch| mismatch.lines()) {
        Some((expected, actual)) => Err(format!("expected {expected}, got {actual}")),
        None => Ok(()),
    }
}

/// A sender chooses whether it compresses, so this adds the frame that it did not choose.
fn in_both_frames(datagram: Vec<u8>) -> [(&'static str, Vec<u8>); 2] {
    let (plain, compressed) = match frame::text_of(&datagram).expect("a valid datagram") {
        (Frame::Raw, text) => (datagram, frame::deflate(&text, COMPRESSION_LEVEL)),
        (Frame::Zlib, text) => (text, datagram),
    };
    [("plain JSON", plain), ("zlib", compressed)]
}
