//! Puts the datagrams that a case sends into words: a message without its usual envelope, and
//! anything else as it is.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde_json::{Map, Value, json};

use super::participants::Participants;
use super::seal::Seal;
use crate::notation::values;
use crate::oracle::frame::{self, Frame};
use crate::oracle::{self, sealed};
use crate::trace::{Step, StepKind};

/// The characters of `data` beyond which its entries get lines of their own. A report cuts a line
/// at about this length.
const MAX_DATA: usize = 300;
/// A longer value among such entries is filler, so only its length is shown.
const MAX_VALUE: usize = 80;
/// The most lines for the entries of one message. More would crowd out other steps.
const MAX_GROUPS: usize = 6;

/// A datagram that a case sends to a node.
pub struct Input {
    /// The UDP source.
    pub from: SocketAddr,
    /// The name of the node in a cluster.
    pub to: Option<String>,
    /// The node's wall clock.
    pub wall: u64,
    pub bytes: Vec<u8>,
}

/// The senders of the inputs of one case.
pub(super) struct Senders<'a> {
    participants: &'a Participants,
    /// The `updated` of a sender that is not among the peers.
    usual_updated: Option<u64>,
    /// How far a timestamp may be from the wall clock and still be the usual one.
    tolerance: u64,
    /// By name, the address that the reader has last seen for a sender.
    known: BTreeMap<String, SocketAddr>,
    has_omitted_envelope: bool,
    has_shown_updated: bool,
    /// The lines that continue the last sentence.
    details: Vec<Step>,
}

impl<'a> Senders<'a> {
    pub(super) fn new(
        participants: &'a Participants,
        usual_updated: Option<u64>,
        tolerance: u64,
    ) -> Self {
        let introduced = participants.introduced_peers().iter();
        let known = introduced.map(|(name, peer)| (name.clone(), peer.address)).collect();
        Self {
            participants,
            usual_updated,
            tolerance,
            known,
            has_omitted_envelope: false,
            has_shown_updated: false,
            details: Vec::new(),
        }
    }

    /// Explains what the sentences so far have left out, if they have.
    pub(super) fn convention(&self) -> Option<String> {
        let identity = if self.participants.has_peers() {
            "id, address and updated"
        } else {
            "id and address, updated T"
        };
        self.has_omitted_envelope.then(|| {
            format!(
                "a message is shown as its type and data; unless its step says otherwise, it has \
                 its sender's {identity}, and the current time as its timestamp"
            )
        })
    }

    /// Returns whether a step so far has shown an `updated` that is not its sender's usual one.
    pub(super) fn has_shown_updated(&self) -> bool {
        self.has_shown_updated
    }

    pub(super) fn step(&mut self, input: &Input) -> Step {
        let step = |message_type, text| {
            Step::new(StepKind::Input { from: Some(input.from), message_type }, text)
        };
        let peer = self.participants.peer_at(input.from);
        let to = input.to.as_ref().map_or_default(|node| format!(" to {node}"));
        let Some((frame, mut message)) = plain_message(&input.bytes) else {
            let sender =
                peer.map_or(input.from.to_string(), |(name, _)| self.name(input.from, name));
            let datagram = values::datagram(&input.bytes, None, None);
            let decoded = oracle::decode(&sealed::readable(&input.bytes));
            let data = &decoded.json()["data"];
            return step(None, format!("{sender} sends{to} {datagram}")).with_entries_of(data);
        };

        let claimed_id = message.get("senderId").and_then(Value::as_str).unwrap_or_default();
        let id = peer.map_or(claimed_id, |(_, peer)| &peer.id).to_owned();
        let updated = peer.map(|(_, peer)| peer.updated).or(self.usual_updated);
        let is_now = |time: u64| time.abs_diff(input.wall) <= self.tolerance;
        let usual = json!({
            "protocolVersion": 1, "senderId": id, "address": input.from, "updated": updated,
        });
        let kind = message.remove("type").unwrap_or_default();
        let data = message.remove("data").unwrap_or_default();
        message.retain(|name, value| match name.as_str() {
            "timestamp" => !value.as_u64().is_some_and(is_now),
            name => usual.get(name) != Some(value),
        });

        self.has_shown_updated |= message.contains_key("updated");

        let mut remarks = Vec::new();
        let node = peer.and_then(|(_, peer)| self.participants.node_at(peer.node));
        if node.is_some_and(|node| node.has_cluster) && !message.contains_key("cluster") {
            remarks.push(", without `cluster`".to_owned());
        }
        if !message.is_empty() {
            remarks.push(format!(", with {} in its envelope", Value::Object(message)));
        }
        if frame != Frame::Raw {
            remarks.push(", compressed".to_owned());
        }
        if let Some(seal) = Seal::of(&input.bytes) {
            let time = sealed::time(&input.bytes);
            let when = if is_now(time) { String::new() } else { format!(" at {time}") };
            remarks.push(format!(", {seal}{when}"));
        } else if node.is_some_and(|node| node.has_keys) {
            remarks.push(", not sealed".to_owned());
        }

        self.has_omitted_envelope = true;
        let sender = self.name(input.from, peer.map_or(&id, |(name, _)| name));
        let kind = kind.as_str().unwrap_or_default();
        let shown = self.describe_data(&data);
        // A shortened script can keep such a line without the line of its message.
        for detail in &mut self.details {
            detail.text = format!("  in a {kind} of {sender}: {}", detail.text);
        }
        let text = format!("{sender} sends{to} {kind} {shown}{}", remarks.concat());
        step(Some(kind.to_owned()), text).with_entries_of(&data)
    }

    /// Returns the lines that continue the last sentence.
    pub(super) fn take_details(&mut self) -> Vec<Step> {
        std::mem::take(&mut self.details)
    }

    /// Returns `data` as JSON. If it is long, its entries become details if they are alike.
    fn describe_data(&mut self, data: &Value) -> String {
        let text = data.to_string();
        let Some(entries) = data["localData"].as_object() else { return text };
        if entries.len() < 2 || values::text(&text).chars().count() <= MAX_DATA {
            return text;
        }

        let groups = group_entries(entries);
        if groups.len() > MAX_GROUPS {
            return text;
        }

        self.details = Vec::from_iter(groups.into_iter().map(|(entry, keys)| {
            let each = if keys.len() > 1 { "each of " } else { "" };
            let quoted = Vec::from_iter(keys.iter().map(|key| json!(key).to_string()));
            Step::remark(format!("{each}{}:{entry}", quoted.join(","))).with_keys(keys)
        }));
        let placeholder = format!("«{} entries, in further lines»", entries.len());
        text.replacen(&data["localData"].to_string(), &placeholder, 1)
    }

    /// Names a sender, with its address if the reader has not seen that yet.
    fn name(&mut self, address: SocketAddr, name: &str) -> String {
        let is_new = self.known.insert(name.to_owned(), address) != Some(address);
        if is_new { format!("{name} at {address}") } else { name.to_owned() }
    }
}

/// Returns the text of each different entry with its keys. Filler counts only by its length.
fn group_entries(entries: &Map<String, Value>) -> BTreeMap<String, Vec<&String>> {
    let mut groups: BTreeMap<String, Vec<&String>> = BTreeMap::new();
    for (key, entry) in entries {
        let mut text = entry.to_string();
        // With escapes or other scripts, the number of characters would not give the size.
        if let Some(value) = entry["value"].as_str()
            && value.is_ascii()
            && entry["value"].to_string().len() == value.len() + "\"\"".len()
            && values::text(value).len() > MAX_VALUE
        {
            text = text.replacen(value, &format!("«{} varied ASCII characters»", value.len()), 1);
        }
        groups.entry(text).or_default().push(key);
    }
    groups
}

/// Returns the fields of a datagram that has a whole envelope and the suite's usual spelling, so
/// that its fields say everything about it.
fn plain_message(bytes: &[u8]) -> Option<(Frame, Map<String, Value>)> {
    const FIELDS: [&str; 7] =
        ["protocolVersion", "type", "senderId", "address", "updated", "timestamp", "data"];

    let (frame, text) = frame::text_of(&sealed::readable(bytes)).ok()?;
    let fields: Map<String, Value> = serde_json::from_slice(&text).ok()?;
    let is_name = |value: &Value| value.as_str().is_some_and(|name| !name.is_empty());
    let is_plain = FIELDS.iter().all(|name| fields.contains_key(*name))
        && is_name(&fields["type"])
        && is_name(&fields["senderId"])
        && serde_json::to_vec(&fields).ok()? == text;
    is_plain.then_some((frame, fields))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::participants::tests::node;
    use crate::journal::{Node, Peer};
    use crate::spec::message::{entry, envelope, with};

    fn step(text: &str) -> Step {
        let address = SocketAddr::from(([127, 0, 0, 1], 9_001));
        let mut participants = Participants::default();
        participants.add_peer(Peer { id: "a".to_owned(), address, updated: 1, node: address });
        let input = Input { from: address, to: None, wall: 7, bytes: text.into() };
        Senders::new(&participants, None, 0).step(&input)
    }

    fn sentence(text: &str) -> String {
        step(text).text
    }

    fn ping() -> Value {
        envelope("PING", "a", ([127, 0, 0, 1], 9_001).into(), 1, 7, json!({"pingId": "q"}))
    }

    #[test]
    fn a_message_shows_only_the_unusual_fields_of_its_envelope() {
        assert_eq!(sentence(&ping().to_string()), r#"a sends PING {"pingId":"q"}"#);

        for field in ["protocolVersion", "senderId", "address", "updated", "timestamp", "run"] {
            let shown = sentence(&with(ping(), field, json!("x")).to_string());
            assert!(
                shown.ends_with(&format!(r#"with {{"{field}":"x"}} in its envelope"#)),
                "{shown}"
            );
        }
    }

    #[test]
    fn a_plaintext_message_to_a_node_with_keys_is_marked() {
        let address = SocketAddr::from(([127, 0, 0, 1], 9_001));
        let mut participants = Participants::default();
        participants.add_node(Node { has_keys: true, ..node(address.port()) });
        participants.add_peer(Peer { id: "a".to_owned(), address, updated: 1, node: address });

        let input = Input { from: address, to: None, wall: 7, bytes: ping().to_string().into() };
        let step = Senders::new(&participants, None, 0).step(&input);
        assert_eq!(step.text, r#"a sends PING {"pingId":"q"}, not sealed"#);
    }

    #[test]
    fn the_entries_of_a_large_message_become_keys_with_the_lengths_of_their_values() {
        let filler = |first: u32| String::from_iter((first..first + 50).map(|n| n.to_string()));
        let entry = |first| json!({"value": filler(first)});
        let data = json!({"localData": {"a": entry(10), "b": entry(100), "c": entry(20)}});

        let participants = Participants::default();
        let mut senders = Senders::new(&participants, None, 0);
        assert_eq!(senders.describe_data(&data), r#"{"localData":«3 entries, in further lines»}"#);
        let [alike, other]: [Step; 2] = senders.take_details().try_into().unwrap();
        assert_eq!(alike.text, r#"each of "a","c":{"value":"«100 varied ASCII characters»"}"#);
        assert_eq!(alike.keys, ["a", "c"]);
        assert_eq!(other.text, r#""b":{"value":"«150 varied ASCII characters»"}"#);
    }

    #[test]
    fn a_step_has_the_keys_of_its_entries_in_any_spelling() {
        let data = json!({"localData": {"k": entry(json!(1), 7, "a")}});
        let gossip = envelope("GOSSIP", "a", ([127, 0, 0, 1], 9_001).into(), 1, 7, data);

        for text in [format!("{gossip}"), format!("{gossip:#}")] {
            assert_eq!(step(&text).keys, ["k"], "{text}");
        }
    }

    #[test]
    fn a_text_with_an_unusual_spelling_is_shown_as_it_is() {
        let text = ping().to_string().replacen('{', r#"{"type":"PONG","#, 1);
        assert!(sentence(&text).ends_with(&text));
    }
}
