//! The two dialects that were published before version 1 (chapter 9).

use alloc::sync::Arc;
use core::net::SocketAddr;

use super::canonical_json::CanonicalJson;
use super::constants::MAX_INTEGER;
use super::entry::Entry;
use super::frame;
use super::jcs::write_double;
use super::json::{Json, Members, member, optional};
use super::local_data::local_data;
use super::message::{Data, Decoded, Dialect, Message, Type};
use super::names::{is_node_id, is_ping_id};
use super::reason::Reason;
use crate::prelude::*;

/// The writer of every entry of version 0.
const SOURCE: &str = "v0";

/// The names of the fields that differ between the dialects.
struct Names {
    kind: &'static str,
    sender_id: &'static str,
    local_data: &'static str,
    ping_id: &'static str,
}

const JAVA_NAMES: Names =
    Names { kind: "type", sender_id: "senderId", local_data: "localData", ping_id: "pingId" };
const PYTHON_NAMES: Names = Names {
    kind: "message_type",
    sender_id: "sender_id",
    local_data: "local_state",
    ping_id: "ping_id",
};

/// Reads a message without `protocolVersion`.
pub(super) fn message(top: &Members<'_>) -> Result<Decoded, Reason> {
    let dialect = if member(top, "type").is_some() { Dialect::Java } else { Dialect::Python };
    let mut skipped = Vec::new();
    let message = read(top, dialect, |entries| {
        local_data(entries, &mut skipped, |key, item| entry(key, item, dialect).map(Arc::new))
    });
    let message = message.ok_or(Reason::LegacyInvalid)?;
    Ok(Decoded { message, skipped })
}

fn read(
    top: &Members<'_>,
    dialect: Dialect,
    entries: impl FnOnce(&Json<'_>) -> Vec<Arc<Entry>>,
) -> Option<Message> {
    let names = match dialect {
        Dialect::Java => JAVA_NAMES,
        Dialect::Python => PYTHON_NAMES,
    };

    let kind = member(top, names.kind)?.as_str()?;
    let kind = match dialect {
        Dialect::Java => Type::from_name(kind)?,
        Dialect::Python => Type::from_name(&kind.to_ascii_uppercase())?,
    };
    let sender_id = member(top, names.sender_id)?.as_str().filter(|id| is_node_id(id))?;
    let timestamp = time(member(top, "timestamp")?, dialect)?;

    let body = member(top, "data")?.as_object()?;
    let mut data = Data::default();
    if kind == Type::Ping {
        let id = member(body, names.ping_id)?.as_str().filter(|id| is_ping_id(id))?;
        data.ping_id = Some(id.to_owned());
    }
    if kind == Type::Gossip {
        data.local_data = match optional(body, names.local_data) {
            None => Some(Vec::new()),
            Some(section @ Json::Object(_)) => Some(entries(section)),
            Some(_) => return None,
        };
    }

    Some(Message {
        dialect: Some(dialect),
        cluster: String::new(),
        kind,
        sender_id: sender_id.to_owned(),
        address: SocketAddr::from(([0, 0, 0, 0], 0)),
        updated: 0,
        timestamp,
        data,
    })
}

fn entry(key: &str, item: &Json<'_>, dialect: Dialect) -> Result<Entry, Reason> {
    Entry::checked(key, || {
        let members = item.as_object()?;
        let value = CanonicalJson::from_json(member(members, "value").unwrap_or(&Json::Null));
        Some(Entry {
            key: key.to_owned(),
            value,
            timestamp: time(member(members, "timestamp")?, dialect)?,
            source_node: SOURCE.to_owned(),
            deleted: false,
            registered: false,
        })
    })
}

/// Reads a timestamp as milliseconds from 0 to 2^53 − 1. The Python dialect sends seconds, which
/// are multiplied as doubles and rounded half to even.
#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the rule is about doubles, and the range is checked before the last cast"
)]
fn time(value: &Json<'_>, dialect: Dialect) -> Option<u64> {
    if dialect == Dialect::Java {
        return value.as_integer();
    }

    let seconds = match value {
        Json::Natural(n) => *n as f64,
        Json::Negative(n) => *n as f64,
        Json::Double(x) => *x,
        _ => return None,
    };
    let rounded = (seconds * 1000.0).round_ties_even();
    (0.0..=MAX_INTEGER as f64).contains(&rounded).then_some(rounded as u64)
}

/// The datagram that answers a version 0 PING. `timestamp` is in milliseconds.
#[expect(clippy::cast_precision_loss, reason = "timestamps are below 2^53")]
pub fn legacy_pong(
    dialect: Dialect,
    sender_id: &str,
    message_id: &str,
    timestamp: u64,
    ping_id: &str,
) -> Vec<u8> {
    match dialect {
        Dialect::Java => format!(
            r#"{{"data":{{"pingId":"{ping_id}"}},"messageId":"{message_id}","senderId":"{sender_id}","timestamp":{timestamp},"type":"PONG"}}"#
        )
        .into_bytes(),
        Dialect::Python => {
            let mut seconds = String::new();
            write_double(&mut seconds, timestamp as f64 / 1000.0);
            let text = format!(
                r#"{{"data":{{"ping_id":"{ping_id}"}},"message_id":"{message_id}","message_type":"pong","sender_id":"{sender_id}","timestamp":{seconds}}}"#
            );
            frame::deflate(text.as_bytes())
        }
    }
}
