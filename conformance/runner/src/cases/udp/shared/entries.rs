//! Gives a node entries, and predicts which of them it keeps.

use serde_json::Value;

use crate::cases::udp::shared::timing::HOUR;
use crate::checks::expect;
use crate::oracle::store::Entry;
use crate::spec::message::wall_ms;
use crate::udp::UdpPeer;
use crate::verdict::Topic;
use crate::verdict::{CaseError, LoggedDatagram};

const MAX_FUTURE_SKEW: u64 = 24 * HOUR;
const TOMBSTONE_RETENTION: u64 = 24 * HOUR;

/// Sends an entry until the node holds it, because datagrams can be lost. Returns the last datagram
/// that `send` has sent from `peer`.
pub(crate) fn send_until_stored(
    peer: &UdpPeer,
    key: &str,
    mut send: impl FnMut(),
) -> Result<Option<LoggedDatagram>, CaseError> {
    /// Packet loss can explain that one copy has no effect, but not that all of them have none.
    const ATTEMPTS: usize = 4;

    // A node that was already running can have the key from an earlier run of the suite.
    let before = peer.fetch_entry(key)?;
    let is_new = |held: &Option<Value>| held.is_some() && *held != before;

    let mut held = None;
    let mut datagram = None;
    for _ in 0..ATTEMPTS {
        send();
        datagram = peer.last_sent();
        held = peer.poll_for_effect(|| peer.fetch_entry(key), is_new)?;
        if is_new(&held) {
            break;
        }
    }

    expect("MGP1-STO-006", format!("the entry {key:?} that a member sent"))
        .about(Topic::Key(key.to_owned()))
        .some(held, "no entry")?;
    Ok(datagram)
}

/// What a node holds for a key after it received an entry (MGP1-STO-006, MGP1-STO-007,
/// MGP1-STO-010).
pub(crate) fn expected_entry(key: &str, held: Option<Value>, sent: &Value) -> Option<Value> {
    let Ok(sent) = Entry::check(key, sent) else {
        return held;
    };

    let held_entry = held.as_ref().and_then(|held| Entry::check(key, held).ok());
    let is_beaten = held_entry.is_some_and(|held| sent.order(&held, key).is_le());
    if reason_to_skip(&sent).is_some() || is_beaten {
        return held;
    }
    Some(sent.to_value())
}

/// Returns why a node with the default parameters skips a valid entry that arrives now.
pub(crate) fn reason_to_skip(entry: &Entry) -> Option<&'static str> {
    let now = wall_ms();
    if entry.timestamp > now + MAX_FUTURE_SKEW {
        return Some("entry.future");
    }
    let can_expire = entry.deleted || entry.registered;
    if can_expire && entry.timestamp + TOMBSTONE_RETENTION < now {
        return Some("entry.expired");
    }
    None
}
