//! Starts nodes with encryption keys, sends them custom PINGs, and changes their key files.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::implementation::command::tail::LineCounter;
use crate::implementation::node::key_file::KeyFile;
use crate::oracle::sealed::{key_line, own_key};
use crate::spec::message::{entry, wall_ms};
use crate::udp::{Node, ReceivedDatagram, Timeout, UdpHarness, UdpPeer};
use crate::verdict::{CaseError, LoggedDatagram};

/// Describes a missing warning. Many runtimes buffer their output if it goes to a pipe.
pub(crate) const NO_WARNING: &str = "no warning (if the node buffers its log, flush each line)";

/// The key that the node does not have. It has 0 and 1.
pub(crate) const UNKNOWN_KEY: u8 = 2;
/// How long a node program may take to use a changed key file: the 5 seconds of MGP1-SEA-013, and a
/// tick of a node with the default `gossipInterval`.
pub(crate) const KEY_CHANGE: Duration = Duration::from_millis(5_250);
/// How long the suite watches a node that must keep its key: half of [`KEY_CHANGE`]. A correct node
/// keeps the key for any time. A faulty node that reads its file once per second drops the key
/// within about two seconds.
pub(crate) const KEY_WATCH: Duration = KEY_CHANGE.checked_div(2).expect("the divisor is not 0");
/// The bytes of a sealed datagram that hold the key id.
pub(crate) const KEY_ID: Range<usize> = 1..5;

/// Settings of a node with these keys.
pub(crate) fn with_keys(keys: &[u8]) -> NodeSettings {
    NodeSettings { key_file: Some(KeyFile::new(keys)), ..NodeSettings::default() }
}

/// The node that most cases of chapter 15 share.
pub(crate) fn shared_node(harness: &UdpHarness<'_>) -> Result<Arc<Node>, CaseError> {
    harness.shared_node_with("sealed", with_keys(&[0, 1]))
}

/// Makes a datagram from the JSON text of a PING.
type Encode = Box<dyn Fn(&[u8]) -> Vec<u8>>;

/// A valid PING in a datagram that the case encodes itself.
pub(crate) struct CustomPing {
    what: String,
    encode: Encode,
}

pub(crate) fn ping_as(what: &str, encode: impl Fn(&[u8]) -> Vec<u8> + 'static) -> CustomPing {
    CustomPing { what: what.to_owned(), encode: Box::new(encode) }
}

/// Sends these PINGs, and waits for the answer to an ordinary PING. Returns the description and
/// the datagram of the first custom PING that the node answered.
pub(crate) fn send_and_find_answered(
    harness: &UdpHarness<'_>,
    peer: &UdpPeer,
    pings: &[CustomPing],
) -> Result<Option<(String, LoggedDatagram)>, CaseError> {
    let seen = peer.received_count();
    let token = format!("{:016x}", rand::random::<u64>());
    let mut sent = Vec::new();
    for (index, CustomPing { what, encode }) in pings.iter().enumerate() {
        let ping_id = json!(format!("{token}-{index}"));
        let ping = peer.build_message("PING", json!({"pingId": ping_id}));
        harness.in_any_order(|| peer.send_raw(&encode(ping.to_string().as_bytes())));
        sent.extend(peer.last_sent().map(|logged| (ping_id, what.clone(), logged)));
    }

    // A node that answers nothing must not pass.
    peer.ping_and_wait()?;
    let received = peer.received_since(seen);
    for (ping_id, what, logged) in sent {
        let is_answer = |reply: &ReceivedDatagram| {
            reply.kind().is_pong() && reply.get("data/pingId") == &ping_id
        };
        if received.iter().any(is_answer) {
            return Ok(Some((what, logged)));
        }
    }
    Ok(None)
}

pub(crate) fn seal(key: u8, frame: &[u8]) -> Vec<u8> {
    own_key(key).seal(frame, wall_ms())
}

pub(crate) fn nine_keys() -> String {
    (0..9).map(|byte| format!("{}\n", hex::encode([byte; 32]))).collect()
}

/// The wording of a warning is free, so it cannot be told from a line that has another cause.
/// A node on a busy machine can log its own stalls, so only a retry concludes that it always logs.
pub(crate) fn note_talkative_node(
    harness: &UdpHarness<'_>,
    subject: &str,
) -> Result<(), CaseError> {
    if !harness.is_retry() {
        return Err(CaseError::disturbed("a period in which the node writes nothing to its log"));
    }

    harness.doubt_pass(format!(
        "the node writes to its log without a reason to warn, so the suite could not tell whether it \
         warns of {subject}; to check that, let the node log only warnings"
    ));
    Ok(())
}

/// A node with a key file, and two members that must stay ALIVE while the file changes.
pub(crate) struct Rotation<'a> {
    harness: &'a UdpHarness<'a>,
    pub(crate) node: Arc<Node>,
    writer: UdpPeer,
    other: UdpPeer,
}

impl<'a> Rotation<'a> {
    pub(crate) fn start(harness: &'a UdpHarness<'a>) -> Result<Self, CaseError> {
        Self::of(harness, &harness.start_node(with_keys(&[0]))?)
    }

    pub(crate) fn of(harness: &'a UdpHarness<'a>, node: &Arc<Node>) -> Result<Self, CaseError> {
        let writer = harness.join_member("rotation-1", node)?;
        let other = harness.join_member("rotation-2", node)?;
        let rotation = Self { harness, node: Arc::clone(node), writer, other };
        rotation.set_key_of_members(0);
        Ok(rotation)
    }

    pub(crate) fn set_key_of_members(&self, key: u8) {
        self.writer.configure(|behaviour| behaviour.key = Some(key));
        self.other.configure(|behaviour| behaviour.key = Some(key));
    }

    pub(crate) fn change_keys(&self, text: &str) {
        self.harness.change_keys(&self.node, text);
    }

    /// Waits for a condition while a member writes all the time. No member may become SUSPECT.
    pub(crate) fn wait_until(
        &self,
        time: Duration,
        situation: &str,
        condition: impl Fn() -> Result<bool, CaseError>,
    ) -> Result<bool, CaseError> {
        let timeout = Timeout::after(time);
        loop {
            let now = wall_ms();
            // Long enough to be compressed, which is forbidden here (MGP1-SEA-002).
            let value = json!([now, "x".repeat(300)]);
            self.writer.send_entries(json!({"rotation": entry(value, now, "rotation-1")}));
            self.check_members_are_alive(situation)?;

            if condition()? {
                return Ok(true);
            }
            if timeout.is_over() {
                return Ok(false);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Checks that the members, who keep their key, stay ALIVE for [`KEY_WATCH`].
    pub(crate) fn check_keeps_key(&self, situation: &str) -> Result<(), CaseError> {
        self.wait_until(KEY_WATCH, situation, || Ok(false)).map(drop)
    }

    fn check_members_are_alive(&self, situation: &str) -> Result<(), CaseError> {
        let Self { writer, other, .. } = self;
        let are_alive = || Ok(writer.ask_if_alive(other)? && other.ask_if_alive(writer)?);
        let expected = format!("members that stay ALIVE while {situation}");
        let problem = match are_alive() {
            Ok(true) => None,
            Ok(false) => Some("an answer without one of them"),
            Err(CaseError::Violated(_)) if !self.node.process().is_running() => {
                return Err(CaseError::violated("MGP1-SEA-014", expected, "the process exited"));
            }
            Err(CaseError::Violated(failure)) if failure.requirement == "MGP1-LIV-001" => {
                Some("no answer to datagrams with the key that it had")
            }
            Err(error) => return Err(error),
        };

        expect("MGP1-SEA-013", expected).none(problem, |problem| problem)
    }

    /// Whether the node opens datagrams that are sealed with that key.
    pub(crate) fn ask_if_opens(&self, key: u8) -> Result<bool, CaseError> {
        let ping = ping_as("", move |text| seal(key, text));
        Ok(send_and_find_answered(self.harness, &self.writer, &[ping])?.is_some())
    }

    /// Makes the key file unusable, and checks that the node warns and keeps its keys.
    pub(crate) fn check_warns(&self, state: &str, spoil: impl FnOnce()) -> Result<(), CaseError> {
        /// The lines about the new members, which can come a tick late, must not pass for the
        /// warning.
        const SETTLING_INTERVALS: u64 = 2;

        self.harness
            .pacer(&self.node)?
            .wait(SETTLING_INTERVALS * self.node.timing.gossip_interval)?;
        let lines = self.node.count_lines(|_| true);

        // A node may log a line only once, as at its first reload, so wait for a quiet period.
        let settling = Timeout::after(KEY_CHANGE);
        while self.logs_while(&lines, "the key file is valid")? {
            if settling.is_over() {
                note_talkative_node(self.harness, "an unusable key file (MGP1-SEA-014)")?;
                break;
            }
        }

        spoil();
        let warns = self.logs_while(&lines, &format!("the key file is {state}"))?;
        expect("MGP1-SEA-014", format!("a warning about a key file that is {state}"))
            .that(warns, NO_WARNING)
    }

    /// Returns whether the node logs a line within [`KEY_CHANGE`]. The members write nothing
    /// meanwhile, because a node may log each new entry.
    fn logs_while(&self, lines: &LineCounter, situation: &str) -> Result<bool, CaseError> {
        let before = lines.count();
        let timeout = Timeout::after(KEY_CHANGE);
        while lines.count() == before && !timeout.is_over() {
            self.check_members_are_alive(situation)?;
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(lines.count() > before)
    }

    /// Checks that the node still follows its key file after an error.
    pub(crate) fn check_recovers(&self) -> Result<(), CaseError> {
        self.change_keys(&[0, 1].map(key_line).concat());
        let opens =
            self.wait_until(KEY_CHANGE, "the key file is corrected", || self.ask_if_opens(1))?;
        let expected = "a node that uses a new key 5 s after its key file was corrected";
        expect("MGP1-SEA-013", expected).that(opens, "no answer to datagrams with that key")
    }

    pub(crate) fn ask_if_seals_with(&self, key: u8) -> Result<bool, CaseError> {
        let pong = self.writer.ping_and_wait()?;
        Ok(pong.bytes.get(KEY_ID) == Some(&own_key(key).id()[..]))
    }
}
