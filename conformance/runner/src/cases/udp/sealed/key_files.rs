//! Which key files a node starts with, and how it follows changes to its key file.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use super::{UNKNOWN, answered, datagram_of, seal, shared_node, with_keys};
use crate::cases::udp::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::implementation::node::key_file::KeyFile;
use crate::oracle::Plain;
use crate::oracle::sealed::{HIDDEN_KEY, key_line, own_key};
use crate::spec::message::{entry, wall_ms};
use crate::spec::settings::largest_key_file;
use crate::udp::{Node, Timeout, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

/// How long a node program may take to use a changed key file: the 5 seconds of MGP1-SEA-013, and a
/// tick of a node with the default `gossipInterval`.
pub(in crate::cases::udp) const KEY_CHANGE: Duration = Duration::from_millis(5_250);

pub(super) fn key_file() -> Case {
    let case = declare(
        "MGP1-SEA-011/key-file",
        "does not understand a key file with comments and empty lines, or a long one",
    )
    .also(&["MGP1-SEA-001"]);
    case.over_udp(|harness| {
        let keys = format!(
            "# second key\r\n\r\n \t{} # new\n{}",
            key_line(1).trim().to_uppercase(),
            key_line(0).trim()
        );
        // The key file is the cause of a refusal only if the node starts with a simple key file.
        shared_node(harness)?;
        let syntax = "comments, an empty line, CR LF, leading spaces and tabs, upper-case hex digits \
            and no final line feed";
        check_accepted(harness, syntax, &keys)?;
        check_accepted(harness, "8 keys after a comment of several kilobytes", &largest_key_file())
    })
}

/// Checks that the node starts with a valid key file, and has the key 0 from it.
fn check_accepted(harness: &UdpHarness<'_>, what: &str, text: &str) -> Result<(), CaseError> {
    let key_file = Some(KeyFile::with_text(text));
    let node = harness.start_node(NodeSettings { key_file, ..NodeSettings::default() });
    let refusal = node.as_ref().err().filter(|error| matches!(error, CaseError::Suite(_)));
    expect("MGP1-SEA-011", format!("a node that starts with a key file that has {what}"))
        .none(refusal, CaseError::to_string)?;
    let peer = harness.join_member("key-file", &*node?)?;
    peer.configure(|behaviour| behaviour.key = Some(0));
    peer.ping_and_wait().map(drop)
}

/// Checks that the node exits at its start. A crash is not a refusal.
fn check_refused(
    harness: &UdpHarness<'_>,
    requirement: &str,
    what: &str,
    settings: NodeSettings,
) -> Result<(), CaseError> {
    let is_started = harness.is_started(settings)?;
    expect(requirement, format!("a program that exits at once with {what}"))
        .that(!is_started, "it started")
}

pub(in crate::cases::udp) fn nine_keys() -> String {
    (0..9).map(|byte| format!("{}\n", hex::encode([byte; 32]))).collect()
}

pub(super) fn invalid_key_files() -> Case {
    let case = declare(
        "MGP1-SEA-012/invalid-key-files",
        "starts without its key file, or with an invalid one",
    );
    case.over_udp(|harness| {
        // An exit counts as a refusal only if the node starts with a valid key file.
        shared_node(harness)?;
        let key = key_line(0);
        // A node that may use plaintext is the most likely to continue without keys.
        let mode = |plain| if harness.has_placeholder("plain") { plain } else { Plain::Refuse };
        for (what, text, plain) in [
            ("a key file without keys", "# none\n", Plain::Accept),
            ("a key file with half a key", &key[..32], Plain::Refuse),
            ("a key file with an invalid line after a key", &format!("{key}key\n"), Plain::Refuse),
            ("a key file with a key twice", &key.repeat(2), Plain::Refuse),
            ("a key file with 9 keys", &nine_keys(), Plain::Refuse),
        ] {
            let key_file = Some(KeyFile::with_text(text));
            let settings = NodeSettings { key_file, plain: mode(plain), ..NodeSettings::default() };
            check_refused(harness, "MGP1-SEA-012", what, settings)?;
        }
        let settings = NodeSettings { plain: mode(Plain::Send), ..with_keys(&[0]) };
        settings.key_file.iter().for_each(KeyFile::delete);
        check_refused(harness, "MGP1-SEA-012", "a key file that is missing", settings)
    })
}

pub(super) fn legacy() -> Case {
    let case = declare(
        "MGP1-SEA-018/legacy",
        "starts although it cannot receive version 0 with these settings",
    )
    .needs_profile("legacy");
    case.over_udp(|harness| {
        let settings = || NodeSettings { legacy: true, ..with_keys(&[0]) };
        harness.start_node(NodeSettings { plain: Plain::Accept, ..settings() })?;
        let what = "keys and version 0, but without plain datagrams";
        check_refused(harness, "MGP1-SEA-018", what, settings())
    })
}

/// A node with a key file, and two members that must stay ALIVE while the file changes.
pub(in crate::cases::udp) struct Rotation<'a> {
    harness: &'a UdpHarness<'a>,
    node: Arc<Node>,
    peers: [UdpPeer; 2],
}

impl<'a> Rotation<'a> {
    fn start(harness: &'a UdpHarness<'a>) -> Result<Self, CaseError> {
        Self::of(harness, &harness.start_node(with_keys(&[0]))?)
    }

    pub(in crate::cases::udp) fn of(
        harness: &'a UdpHarness<'a>,
        node: &Arc<Node>,
    ) -> Result<Self, CaseError> {
        let peers =
            [harness.join_member("rotation-1", node)?, harness.join_member("rotation-2", node)?];
        let rotation = Self { harness, node: Arc::clone(node), peers };
        rotation.seal_with(0);
        Ok(rotation)
    }

    fn seal_with(&self, key: u8) {
        self.peers.iter().for_each(|peer| peer.configure(|behaviour| behaviour.key = Some(key)));
    }

    pub(in crate::cases::udp) fn change_keys(&self, text: &str) {
        self.harness.change_keys(&self.node, text);
    }

    /// Waits for a condition while members write all the time, and none may become SUSPECT.
    pub(in crate::cases::udp) fn wait(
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
    pub(in crate::cases::udp) fn opens(&self, key: u8) -> Result<bool, CaseError> {
        let datagram = datagram_of("", move |text| seal(&own_key(key), text));
        answered(self.harness, &self.peers[0], &[datagram]).map(|answered| answered.is_some())
    }

    /// Makes the key file unusable, and checks that the node warns and keeps its keys.
    pub(in crate::cases::udp) fn check_warns(
        &self,
        state: &str,
        spoil: impl FnOnce(),
    ) -> Result<(), CaseError> {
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
    fn check_recovers(&self) -> Result<(), CaseError> {
        self.change_keys(&[0, 1].map(key_line).concat());
        let opens = self.wait(KEY_CHANGE, "the key file is corrected", || self.opens(1))?;
        let expected = "a node that uses a new key 5 s after its key file was corrected";
        expect("MGP1-SEA-013", expected).that(opens, "no answer to datagrams with that key")
    }

    pub(in crate::cases::udp) fn seals_with(&self, key: u8) -> Result<bool, CaseError> {
        let pong = self.peers[0].ping_and_wait()?;
        Ok(pong.bytes.get(1..5) == Some(&own_key(key).id()[..]))
    }
}

pub(super) fn key_rotation() -> Case {
    let case = declare("MGP1-SEA-013/key-rotation", "loses members while its keys change").also(&[
        "MGP1-SEA-001",
        "MGP1-SEA-002",
        "MGP1-SEA-005",
        "MGP1-SEA-016",
    ]);
    case.over_udp(|harness| {
        let rotation = Rotation::start(harness)?;
        rotation.change_keys(&[0, 1].map(key_line).concat());
        let opens = rotation.wait(KEY_CHANGE, "a key is added", || rotation.opens(1))?;
        let expected = "a node that opens datagrams with a key 5 s after it was added to the file";
        expect("MGP1-SEA-013", expected).that(opens, "no answer")?;
        rotation.change_keys(&[1, 0].map(key_line).concat());
        let seals =
            rotation.wait(KEY_CHANGE, "the first key changes", || rotation.seals_with(1))?;
        let expected = "a node that seals with the first key 5 s after the file changed";
        expect("MGP1-SEA-013", expected).that(seals, "another key id")?;
        rotation.seal_with(1);
        rotation.change_keys(&key_line(1));
        let is_removed = rotation
            .wait(KEY_CHANGE, "a key is removed", || rotation.opens(0).map(|opens| !opens))?;
        let expected = "no answer to datagrams with a key 5 s after it was removed from the file";
        expect("MGP1-SEA-005", expected).that(is_removed, "a PONG")?;
        let output = rotation.node.process().log_tail();
        expect("MGP1-SEA-016", "output of the node without its keys")
            .that(!output.contains(HIDDEN_KEY), "a key")
    })
}

pub(super) fn unusable_key_file() -> Case {
    let case = declare(
        "MGP1-SEA-014/unusable-key-file",
        "loses its keys while its key file is half written, or ignores the corrected file",
    )
    .also(&["MGP1-SEA-013"]);
    case.over_udp(|harness| {
        // Far less than the second of MGP1-SEA-013, because a busy machine delays the next version.
        const LIFETIME: Duration = Duration::from_millis(300);
        let rotation = Rotation::start(harness)?;
        rotation.check_warns("half written", || {
            rotation.change_keys(&format!("{}{}", key_line(0), &key_line(1)[..40]));
        })?;
        // Each version of the file is valid, but the node must not use any, because no two reads
        // that are a second apart find the same text.
        let write_version = || {
            rotation.change_keys(&format!("{}# {}", key_line(UNKNOWN), rand::random::<u64>()));
        };
        harness.repeating(LIFETIME, write_version, || {
            rotation.wait(KEY_CHANGE / 2, "the key file changes all the time", || Ok(false))
        })?;
        rotation.check_recovers()
    })
}

/// This case has a node of its own, because a node may limit the rate of its warnings.
pub(super) fn missing_key_file() -> Case {
    let case = declare(
        "MGP1-SEA-014/missing-key-file",
        "loses its keys or stays silent while its key file is missing, or ignores the new file",
    )
    .also(&["MGP1-SEA-013"]);
    case.over_udp(|harness| {
        let rotation = Rotation::start(harness)?;
        rotation
            .check_warns("missing", || rotation.node.key_file.iter().for_each(KeyFile::delete))?;
        rotation.wait(KEY_CHANGE / 2, "the key file is missing", || Ok(false))?;
        rotation.check_recovers()
    })
}
