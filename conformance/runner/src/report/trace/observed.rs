//! Puts a datagram into the words of a step.

use serde_json::{Map, Value};

use super::cutting::without_filler;
use crate::notation::values;
use crate::oracle::{frame, sealed};
use crate::report::Screen;
use crate::report::datagram::{self, Reading};
use crate::text::shorten;
use crate::trace::Trace;
use crate::verdict::{Direction, LoggedDatagram};

/// The characters that are shown of the datagram that has decided a failure.
const MAX_DECIDING: usize = 450;
/// The characters that are shown of a datagram that is only context.
const MAX_CONTEXT: usize = 200;
/// How far a `timestamp` may be from the time of its datagram and still be the usual one. A
/// process builds its datagram a little before the suite reads it.
const USUAL_DELAY_MS: u64 = 250;
/// The fields of an envelope that only say who the sender is.
const IDENTITY: [&str; 5] = ["protocolVersion", "senderId", "address", "updated", "run"];

/// The fields of a valid message of version 1, as they were sent.
pub(super) struct Message(Map<String, Value>);

impl Message {
    pub(super) fn of(datagram: &LoggedDatagram) -> Option<Self> {
        let Reading::Message(_) = Reading::of(&datagram.bytes) else { return None };
        let (_, text) = frame::text_of(&sealed::readable(&datagram.bytes)).ok()?;
        serde_json::from_slice(&text).ok().map(Self)
    }

    pub(super) fn kind(&self) -> &str {
        self.0.get("type").and_then(Value::as_str).unwrap_or_default()
    }

    /// Returns whether this is a probe or a SYNC request.
    pub(super) fn is_request(&self) -> bool {
        let has = |name| self.0.get("data").is_some_and(|data| data.get(name).is_some());
        (has("pingId") && self.kind() != "PONG") || has("digests")
    }
}

/// Describes a datagram by its type, its data and the unusual fields of its envelope.
pub(super) fn brief(
    datagram: &LoggedDatagram,
    trace: &Trace,
    is_deciding: bool,
    screen: Screen,
) -> String {
    let Some(message) = Message::of(datagram) else { return whole(datagram, trace, screen) };
    let sends = sends(datagram, message.kind(), trace);

    let Message(mut envelope) = message;
    let data = envelope.remove("data").unwrap_or_default();
    let now = trace.epoch.map(|epoch| epoch + datagram.at_ms);
    envelope.retain(|name, value| match name.as_str() {
        "type" => false,
        "timestamp" => {
            now.zip(value.as_u64()).is_some_and(|(now, time)| now.abs_diff(time) > USUAL_DELAY_MS)
        }
        name => !IDENTITY.contains(&name),
    });

    let mut details = format!("{} B", datagram.bytes.len());
    if sealed::is_sealed(&datagram.bytes) {
        details += &format!(", sealed with key {}", sealed::key_id(&datagram.bytes));
    }
    let width = screen.limit(if is_deciding { MAX_DECIDING } else { MAX_CONTEXT });
    if !envelope.is_empty() {
        details += &format!(", with {} in its envelope", fields(&envelope.into(), width, trace));
    }
    format!("{sends} ({details}): {}", fields(&data, width, trace))
}

/// Prints an object. If it is too wide, each long field is cut, so that none hides the later ones.
fn fields(object: &Value, width: usize, trace: &Trace) -> String {
    let whole = values::json(object, trace.epoch);
    if whole.chars().count() <= width {
        return whole;
    }
    let Some(members) = object.as_object() else { return shorten(&whole, width) };

    let text = |value| without_filler(&values::json(value, trace.epoch));
    let texts = Vec::from_iter(members.iter().map(|(name, value)| (name, text(value))));
    let long = texts.iter().filter(|(_, text)| text.chars().count() > width / 2).count();
    let field = |(name, text): &(&String, String)| {
        format!("{}:{}", values::string(name), shorten(text, width / long.max(1)))
    };
    shorten(&format!("{{{}}}", Vec::from_iter(texts.iter().map(field)).join(",")), 2 * width)
}

/// Describes a datagram by its frame and its whole text.
pub(super) fn whole(datagram: &LoggedDatagram, trace: &Trace, screen: Screen) -> String {
    let width = screen.limit(MAX_DECIDING);
    let mut content = datagram::content(&datagram.bytes);
    if content.chars().count() > width {
        content = without_filler(&content);
    }
    let content = datagram::with_type(&content, &datagram.bytes, width);
    format!("{}: {content}", sends(datagram, "a datagram", trace))
}

fn sends(datagram: &LoggedDatagram, what: &str, trace: &Trace) -> String {
    let Some(address) = datagram.peer else {
        return match datagram.direction {
            Direction::Sent => format!("the node returns {what}"),
            Direction::Received => format!("the node gets {what}"),
        };
    };

    let name = trace.names.iter().find(|(named, _)| *named == address);
    let peer = name.map_or_else(|| address.to_string(), |(_, name)| name.clone());
    match datagram.direction {
        Direction::Sent => format!("the node sends {what} to {peer}"),
        Direction::Received => format!("{peer} sends {what}"),
    }
}
