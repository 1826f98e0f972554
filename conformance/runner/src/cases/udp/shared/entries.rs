//! Gives a node entries, and predicts which of them it keeps.

use serde_json::Value;

use crate::cases::udp::shared::timing::HOUR;
use crate::checks::expect;
use crate::oracle::store::Entry;
use crate::spec::message::wall_ms;
use crate::udp::UdpPeer;
use crate::verdict::{CaseError, LoggedDatagram};

/// Sends an entry until the node holds it, because datagrams can be lost. Returns the last datagram
/// that `send` has sent from `peer`.
pub(crate) fn send_until_stored(
    peer: &UdpPeer,
    key: &str,
    mut send: impl FnMut(),
) -> Result<Option<LoggedDatagram>, CaseError> {
    const ATTEMPTS: usize = 4;
    // A node that was already running can have the key from an earlier run of the suite.
    let (before, mut held, mut datagram) = (peer.fetch_entry(key)?, None, None);
    let is_new = |held: &Option<Value>| held.is_some() && *held != before;
    for _ in 0..ATTEMPTS {
        send();
        datagram = peer.last_sent();
        held = peer.poll_for_effect(|| peer.fetch_entry(key), is_new)?;
        if is_new(&held) {
            break;
        }
    }
    expect("MGP1-STO-006", format!("the entry {key:?} that a member sent"))
        .some(held.map(|_| datagram), "no entry")
}

/// What a node holds for a key after it received an entry (MGP1-STO-006, MGP1-STO-007,
/// MGP1-STO-010).
pub(crate) fn expected_entry(key: &str, held: Option<Value>, sent: &Value) -> Option<Value> {
    let Ok(sent) = Entry::check(key, sent) else {
        return held;
    };
    let is_beaten = held.as_ref().is_some_and(|held| {
        Entry::check(key, held).is_ok_and(|held| sent.order(&held, key).is_le())
    });
    if reason_to_skip(&sent).is_some() || is_beaten {
        return held;
    }
    Some(sent.to_value())
}

/// Returns why a node with the default parameters skips a valid entry that arrives now.
pub(crate) fn reason_to_skip(entry: &Entry) -> Option<&'static str> {
    let now = wall_ms();
    if entry.timestamp > now + 24 * HOUR {
        return Some("entry.future");
    }
    let can_expire = entry.deleted || entry.registered;
    (can_expire && entry.timestamp + 24 * HOUR < now).then_some("entry.expired")
}
