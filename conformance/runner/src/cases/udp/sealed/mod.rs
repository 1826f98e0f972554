//! Chapter 15: nodes with encryption keys.

mod datagrams;
mod key_files;

use std::sync::Arc;

use serde_json::{Value, json};

use super::Case;
use crate::implementation::NodeSettings;
use crate::implementation::node::key_file::KeyFile;
use crate::oracle::{Key, Plain};
use crate::spec::message::wall_ms;
use crate::udp::{Node, UdpHarness, UdpPeer};
use crate::verdict::{CaseError, LoggedDatagram};

pub(super) use key_files::{KEY_CHANGE, Rotation, nine_keys};

/// The key that the node does not have. It has 0 and 1.
pub(super) const UNKNOWN: u8 = 2;

pub(super) fn cases() -> Vec<Case> {
    vec![
        key_files::key_rotation(),
        key_files::unusable_key_file(),
        key_files::missing_key_file(),
        datagrams::plain_warning("MGP1-SEA-017/warning", Plain::Accept),
        datagrams::plain_warning("MGP1-SEA-017/warning-while-sending-plain", Plain::Send),
        key_files::invalid_key_files(),
        key_files::key_file(),
        key_files::legacy(),
        datagrams::plain(),
        datagrams::flood(),
        datagrams::forged_datagrams(),
        datagrams::message_types(),
        datagrams::time_window(),
        datagrams::replayed_datagrams(),
        datagrams::changed_datagrams(),
        datagrams::unknown_key(),
        datagrams::one_header(),
        datagrams::invalid_frames(),
        datagrams::reflected_datagram(),
    ]
}

/// Settings of a node with these keys.
fn with_keys(keys: &[u8]) -> NodeSettings {
    NodeSettings { key_file: Some(KeyFile::new(keys)), ..NodeSettings::default() }
}

/// The node that most of these cases share.
fn shared_node(harness: &UdpHarness<'_>) -> Result<Arc<Node>, CaseError> {
    harness.shared_node_with("sealed", with_keys(&[0, 1]))
}

/// Makes a datagram from the JSON text of a PING.
type Change = Box<dyn Fn(&[u8]) -> Vec<u8>>;

/// Sends a PING in each of these datagrams. Returns the description and the datagram of the first
/// PING that the node answered.
fn answered(
    harness: &UdpHarness<'_>,
    peer: &UdpPeer,
    datagrams: &[(String, Change)],
) -> Result<Option<(String, LoggedDatagram)>, CaseError> {
    let seen = peer.received_count();
    let token = format!("{:016x}", rand::random::<u64>());
    let mut sent = Vec::new();
    for (index, (what, change)) in datagrams.iter().enumerate() {
        let ping_id = json!(format!("{token}-{index}"));
        let ping = peer.build_message("PING", json!({"pingId": ping_id}));
        harness.in_any_order(|| peer.send_unsealed(&change(ping.to_string().as_bytes())));
        sent.extend(peer.last_sent().map(|logged| (ping_id, what.clone(), logged)));
    }
    // A node that answers nothing must not pass.
    peer.ping_and_wait()?;
    let received = peer.received_since(seen);
    let is_answered = |ping_id: &Value| {
        received.iter().any(|it| it.kind() == "PONG" && it.get("data/pingId") == ping_id)
    };
    Ok(sent
        .into_iter()
        .find(|(ping_id, ..)| is_answered(ping_id))
        .map(|(_, what, logged)| (what, logged)))
}

/// A description, and the datagram that it describes.
fn datagram_of(what: &str, change: impl Fn(&[u8]) -> Vec<u8> + 'static) -> (String, Change) {
    (what.to_owned(), Box::new(change))
}

fn seal(key: &Key, frame: &[u8]) -> Vec<u8> {
    key.seal(frame, wall_ms())
}
