//! What a language sends for each type of message does not change unnoticed.
//!
//! Two nodes of one language meet, sync, gossip and part in virtual time. The files in `snapshots/`
//! show the longest message of each kind, after inflating it. Question marks stand for random
//! values, and `<U+2028>` for an invisible character that is sent without an escape.
//! `CONTRIBUTING.md` says how to update the files.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

use conformance_runner::implementation::Adapter;
use conformance_runner::implementation::reference::Reference;
use conformance_runner::implementation::test_paths::in_checkout;
use conformance_runner::oracle::frame;
use conformance_runner::verdict::{CaseError, MessageKind};
use conformance_runner::virtual_time::{AdapterNode, Effects, Now, SentDatagram, WALL};
use serde_json::{Value, json};

use crate::adapters;

const KINDS: [&str; 7] = [
    "PING",
    "PONG",
    "GOSSIP probe",
    "GOSSIP broadcast",
    "SYNC request",
    "SYNC response",
    "MEMBERSHIP",
];

/// Compares what nodes of this language send with its snapshot.
pub fn of(language: Reference) {
    let sent = converse(adapters::start(language)).unwrap_or_else(|error| panic!("{error}"));

    let mut longest = BTreeMap::<&str, String>::new();
    for datagram in &sent {
        let shown = longest.entry(kind_of(datagram)).or_default();
        let text = show(datagram);
        if text.len() > shown.len() {
            *shown = text;
        }
    }

    let sections = KINDS.map(|kind| {
        let text = longest.get(kind).unwrap_or_else(|| panic!("no node sent a {kind}"));
        format!("{kind}, {text}")
    });
    insta::with_settings!({
        snapshot_path => in_checkout("conformance/tests/properties/snapshots"),
        prepend_module_to_snapshot => false,
        omit_expression => true,
    }, {
        insta::assert_snapshot!(language.name(), sections.join("\n\n"));
    });
}

/// Returns all datagrams of the conversation.
fn converse(adapter: Box<dyn Adapter>) -> Result<Vec<SentDatagram>, CaseError> {
    let mut network = Network { adapter, nodes: BTreeMap::new(), elapsed: 0, sent: Vec::new() };
    let bandra = network.start("bandra", 9001, &[])?;

    let awkward =
        json!({"é😀": ["\"\\/<\n\u{0}\u{7f}\u{2028}", null], "\u{ffff}": [1e21, 1e-7, 2.0]});
    network.command(bandra, "set", json!({"key": "awkward", "value": awkward}))?;
    network.command(bandra, "set", json!({"key": "api", "value": 80, "registered": true}))?;
    network.command(bandra, "set", json!({"key": "old", "value": true}))?;
    network.command(bandra, "delete", json!({"key": "old"}))?;

    // These entries are no longer recent when the second node joins, so it has to sync.
    network.run_rounds(4)?;

    let colaba = network.start("colaba", 9002, &[bandra])?;
    network.run_rounds(3)?;

    network.command(colaba, "set", json!({"key": "tide", "value": 4.2}))?;
    network.run_rounds(1)?;
    network.command(colaba, "leave", json!({}))?;
    Ok(network.sent)
}

/// Delivers datagrams at once. It loses broadcasts, so that the other messages carry entries too.
struct Network {
    adapter: Box<dyn Adapter>,
    nodes: BTreeMap<SocketAddr, AdapterNode>,
    /// Virtual time, in milliseconds.
    elapsed: u64,
    sent: Vec<SentDatagram>,
}

impl Network {
    fn now(&self) -> Now {
        Now { wall: WALL + self.elapsed, mono: self.elapsed }
    }

    fn start(
        &mut self,
        id: &str,
        port: u16,
        seeds: &[SocketAddr],
    ) -> Result<SocketAddr, CaseError> {
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        let now = self.now();
        let config = json!({
            "nodeId": id, "host": address.ip(), "port": port, "seeds": seeds, "randomSeed": port,
            "cluster": "mumbai", "metadata": {"zone": "west"}, "lease": 15_000,
        });

        let (node, effects) = AdapterNode::create(&mut *self.adapter, &config, now)?;
        self.nodes.insert(address, node);
        self.deliver(address, effects)?;
        Ok(address)
    }

    fn command(&mut self, at: SocketAddr, op: &str, body: Value) -> Result<(), CaseError> {
        let now = self.now();
        let node = self.nodes.get_mut(&at).expect("a node that has started");
        let effects = node.command(&mut *self.adapter, now, op, body)?;
        self.deliver(at, effects)
    }

    /// Each node's gossip is due after 1,100 ms at the latest, so random jitter changes nothing.
    fn run_rounds(&mut self, rounds: usize) -> Result<(), CaseError> {
        for _ in 0..rounds {
            self.elapsed += 1_100;
            let addresses = Vec::from_iter(self.nodes.keys().copied());
            for address in addresses {
                self.command(address, "tick", json!({}))?;
            }
        }
        Ok(())
    }

    fn deliver(&mut self, from: SocketAddr, effects: Effects) -> Result<(), CaseError> {
        let now = self.now();
        let mut queue = VecDeque::from_iter(effects.sent.into_iter().map(|sent| (from, sent)));
        while let Some((from, sent)) = queue.pop_front() {
            assert!(self.sent.len() < 1_000, "the nodes never stop replying to each other");
            self.sent.push(sent.clone());

            if kind_of(&sent) == "GOSSIP broadcast" {
                continue;
            }

            let receiver = self.nodes.get_mut(&sent.to).expect("a datagram to the other node");
            let effects = receiver.datagram_of(&mut *self.adapter, now, from, &sent)?;
            queue.extend(effects.sent.into_iter().map(|reply| (sent.to, reply)));
        }
        Ok(())
    }
}

fn kind_of(datagram: &SentDatagram) -> &str {
    match datagram.kind() {
        MessageKind::GossipProbe => "GOSSIP probe",
        MessageKind::Broadcast => "GOSSIP broadcast",
        MessageKind::SyncRequest => "SYNC request",
        MessageKind::SyncResponse => "SYNC response",
        other => other.type_name(),
    }
}

/// Shows the frame and the text. The compressed bytes would depend on the machine's zlib.
fn show(datagram: &SentDatagram) -> String {
    let (frame, text) = frame::text_of(&datagram.bytes).expect("a valid datagram");
    let mut text = String::from_utf8(text).expect("UTF-8");

    let ping_id = datagram.message["data"]["pingId"].as_str();
    for random in ping_id.into_iter().chain(datagram.extensions.run.as_deref()) {
        text = text.replace(random, &"?".repeat(random.len()));
    }

    for invisible in ['\u{7f}', '\u{2028}', '\u{ffff}'] {
        text = text.replace(invisible, &format!("<U+{:04X}>", u32::from(invisible)));
    }
    format!("{}\n{text}", frame.name())
}
