//! Chapter 15: nodes with encryption keys.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::implementation::node::key_file::KeyFile;
use crate::oracle::Key;
use crate::oracle::sealed::{key_line, own_key};
use crate::spec::message::{entry, wall_ms};
use crate::udp::{Node, Timeout, UdpHarness, UdpPeer};
use crate::verdict::{CaseError, LoggedDatagram};

/// The key that the node does not have. It has 0 and 1.
pub(crate) const UNKNOWN_KEY: u8 = 2;

/// Settings of a node with these keys.
pub(crate) fn with_keys(keys: &[u8]) -> NodeSettings {
    NodeSettings { key_file: Some(KeyFile::new(keys)), ..NodeSettings::default() }
}

/// The node that most of these cases share.
pub(crate) fn shared_node(harness: &UdpHarness<'_>) -> Result<Arc<Node>, CaseError> {
    harness.shared_node_with("sealed", with_keys(&[0, 1]))
}

/// Makes a datagram from the JSON text of a PING.
pub(crate) type Change = Box<dyn Fn(&[u8]) -> Vec<u8>>;

/// Sends a PING in each of these datagrams. Returns the description and the datagram of the first
/// PING that the node answered.
pub(crate) fn answered(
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
pub(crate) fn datagram_of(
    what: &str,
    change: impl Fn(&[u8]) -> Vec<u8> + 'static,
) -> (String, Change) {
    (what.to_owned(), Box::new(change))
}

pub(crate) fn seal(key: &Key, frame: &[u8]) -> Vec<u8> {
    key.seal(frame, wall_ms())
}

/// How long a node program may take to use a changed key file: the 5 seconds of MGP1-SEA-013, and a
/// tick of a node with the default `gossipInterval`.
pub(crate) const KEY_CHANGE: Duration = Duration::from_millis(5_250);

pub(crate) fn nine_keys() -> String {
    (0..9).map(|byte| format!("{}\n", hex::encode([byte; 32]))).collect()
}

/// A node with a key file, and two members that must stay ALIVE while the file changes.
pub(crate) struct Rotation<'a> {
    harness: &'a UdpHarness<'a>,
    pub(crate) node: Arc<Node>,
    pub(crate) peers: [UdpPeer; 2],
}

impl<'a> Rotation<'a> {
    pub(crate) fn start(harness: &'a UdpHarness<'a>) -> Result<Self, CaseError> {
        Self::of(harness, &harness.start_node(with_keys(&[0]))?)
    }

    pub(crate) fn of(harness: &'a UdpHarness<'a>, node: &Arc<Node>) -> Result<Self, CaseError> {
        let peers =
            [harness.join_member("rotation-1", node)?, harness.join_member("rotation-2", node)?];
        let rotation = Self { harness, node: Arc::clone(node), peers };
        rotation.seal_with(0);
        Ok(rotation)
    }

    pub(crate) fn seal_with(&self, key: u8) {
        self.peers.iter().for_each(|peer| peer.configure(|behaviour| behaviour.key = Some(key)));
    }

    pub(crate) fn change_keys(&self, text: &str) {
        self.harness.change_keys(&self.node, text);
    }

    /// Waits for a condition while members write all the time, and none may become SUSPECT.
    pub(crate) fn wait(
        &self,
        time: Duration,
        while_: &str,
        condition: impl Fn() -> Result<bool, CaseError>,
    ) -> Result<bool, CaseError> {
        let [peer, other] = &self.peers;
        let timeout = Timeout::after(time);
        loop {
            let now = wall_ms();
            // Long enough to be compressed, which is forbidden here (MGP1-SEA-002).
            let value = json!([now, "x".repeat(300)]);
            peer.send_entries(json!({"rotation": entry(value, now, "rotation-1")}));
            let expected = format!("members that stay ALIVE while {while_}");
            let actual = match peer
                .ask_if_alive(other)
                .and_then(|sees| Ok(sees && other.ask_if_alive(peer)?))
            {
                Ok(true) => None,
                Ok(false) => Some("an answer without one of them"),
                Err(CaseError::Violated(_)) if !self.node.process().is_running() => {
                    return Err(CaseError::violated(
                        "MGP1-SEA-014",
                        expected,
                        "the process exited",
                    ));
                }
                Err(CaseError::Violated(failure)) if failure.requirement == "MGP1-LIV-001" => {
                    Some("no answer to datagrams with the key that it had")
                }
                Err(other) => return Err(other),
            };

            expect("MGP1-SEA-013", expected).none(actual, |actual| actual)?;
            if condition()? {
                return Ok(true);
            }
            if timeout.is_over() {
                return Ok(false);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Whether the node opens datagrams that are sealed with that key.
    pub(crate) fn opens(&self, key: u8) -> Result<bool, CaseError> {
        let datagram = datagram_of("", move |text| seal(&own_key(key), text));
        answered(self.harness, &self.peers[0], &[datagram]).map(|answered| answered.is_some())
    }

    /// Makes the key file unusable, and checks that the node warns and keeps its keys.
    pub(crate) fn check_warns(&self, state: &str, spoil: impl FnOnce()) -> Result<(), CaseError> {
        let log = || self.node.process().log_tail();
        // The lines about the new members must not pass for the warning.
        self.harness.pacer(&self.node)?.wait(2 * self.node.timing.gossip_interval)?;
        let before = log();
        spoil();
        let while_ = format!("the key file is {state}");
        let warns = self.wait(KEY_CHANGE, &while_, || Ok(log() != before))?;
        expect("MGP1-SEA-014", format!("a warning about a key file that is {state}"))
            .that(warns, "no output")
    }

    /// Checks that the node still follows its key file after an error.
    pub(crate) fn check_recovers(&self) -> Result<(), CaseError> {
        self.change_keys(&[0, 1].map(key_line).concat());
        let opens = self.wait(KEY_CHANGE, "the key file is corrected", || self.opens(1))?;
        let expected = "a node that uses a new key 5 s after its key file was corrected";
        expect("MGP1-SEA-013", expected).that(opens, "no answer to datagrams with that key")
    }

    pub(crate) fn seals_with(&self, key: u8) -> Result<bool, CaseError> {
        let pong = self.peers[0].ping_and_wait()?;
        Ok(pong.bytes.get(1..5) == Some(&own_key(key).id()[..]))
    }
}
