//! The peers of a sequence. They turn symbolic messages into datagrams, using what the model knows.

use serde_json::{Map, Value, json};

use super::edit::Edit;
use super::sequence::{
    Body, DigestChoice, EntryKind, Moment, Oddity, Peer, SymbolicEntry, SymbolicMessage,
};
use super::spelling::{Spelling, spell};
use crate::oracle::model::{MessageType, Model, Sent, Time};
use crate::oracle::store::Entry;

/// A message on its way to the node.
#[derive(Debug, Clone)]
pub(super) struct Datagram {
    pub from: String,
    pub message: Value,
    spelling: Vec<Spelling>,
    edits: Vec<Edit>,
}

pub(super) struct Peers {
    all: Vec<Running>,
    /// The node's address and cluster name.
    node: String,
    cluster: Value,
    /// The peer that received the node's last SYNC request, and the prefix of that request.
    request: Option<(usize, String)>,
    /// The true time of that request.
    pub requested: Option<Time>,
    /// The node's wall clock, and the true time.
    pub wall: Time,
    pub time: Time,
}

/// A peer during a sequence.
pub(super) struct Running {
    pub peer: Peer,
    pub updated: Time,
    pub starts: usize,
    pub metadata: Value,
    pub is_up: bool,
    pub is_muted: bool,
    /// The `pingId`s of the probes that it received.
    probes: Vec<String>,
}

/// A description counts the items of a field that has more than this many.
const MAX_LISTED: usize = 6;

/// Replaces an object that has many fields with their number.
fn summary(items: &Value) -> Value {
    match items.as_object() {
        Some(items) if items.len() > MAX_LISTED => json!(format!("… {} items", items.len())),
        _ => items.clone(),
    }
}

fn other_port(address: &str) -> String {
    format!("{}:41000", address.rsplit_once(':').map_or(address, |(host, _)| host))
}

impl Peers {
    pub fn new(peers: &[Peer], node: String, cluster: Value, time: Time) -> Self {
        let running = |peer: &Peer| Running {
            peer: peer.clone(),
            updated: time + peer.clock - peer.uptime,
            starts: 0,
            metadata: Value::Object(peer.metadata.clone()),
            is_up: false,
            is_muted: false,
            probes: Vec::new(),
        };
        Self {
            all: peers.iter().map(running).collect(),
            node,
            cluster,
            request: None,
            requested: None,
            wall: time,
            time,
        }
    }

    pub fn get(&self, peer: usize) -> &Running {
        &self.all[peer % self.all.len()]
    }

    pub fn get_mut(&mut self, peer: usize) -> &mut Running {
        let count = self.all.len();
        &mut self.all[peer % count]
    }

    pub fn step_clocks(&mut self, step: Time) {
        self.all.iter_mut().for_each(|running| running.peer.clock += step);
    }

    fn address(&self, peer: Option<usize>) -> &str {
        peer.map_or(&self.node, |peer| &self.get(peer).peer.address)
    }

    /// The padding comes first, so that a node that truncates tokens confuses them.
    fn token(&self, peer: usize, text: &str) -> String {
        let length = usize::from(self.get(peer).peer.token_length.unwrap_or(0));
        format!("{text:_>length$}")
    }

    fn run_of(&self, peer: usize, start: usize) -> String {
        self.token(peer, &format!("run-{start}-of-peer-{peer}"))
    }

    /// Delivers a message of the node, and returns the reply of a peer that is up.
    pub fn receive(&mut self, Sent { to, message }: &Sent) -> Option<Datagram> {
        let peer = self.all.iter().position(|running| running.peer.address == *to)?;
        let running = &mut self.all[peer];
        let (kind, data) = if message.is_probe() {
            running.probes.push(message.ping_id.clone());
            let mut data = json!({"pingId": message.ping_id, "metadata": running.metadata});
            if message.kind == MessageType::Gossip {
                data["heartbeats"] = json!({});
            }
            ("PONG", data)
        } else if message.kind == MessageType::Request {
            self.request = Some((peer, message.prefix.clone()));
            self.requested = Some(self.time);
            (!running.is_muted).then(|| ("SYNC", json!({"prefix": message.prefix})))?
        } else {
            return None;
        };
        running.is_up.then(|| self.envelope(peer, kind, data))
    }

    fn envelope(&self, number: usize, kind: &str, data: Value) -> Datagram {
        let Running { peer, updated, starts, .. } = self.get(number);
        let mut message = json!({
            "protocolVersion": 1, "cluster": self.cluster, "type": kind, "senderId": peer.id,
            "address": peer.address, "updated": updated, "timestamp": self.time + peer.clock,
            "run": peer.has_run.then(|| self.run_of(number, *starts)),
            "lease": if kind == "PONG" { peer.lease.clone() } else { Value::Null },
        });
        message["data"] = data;
        if let Some(fields) = message.as_object_mut() {
            fields.retain(|_, value| !value.is_null() && *value != "");
        }
        let from =
            if peer.is_behind_nat { other_port(&peer.address) } else { peer.address.clone() };
        Datagram { from, message, spelling: peer.spelling.clone(), edits: Vec::new() }
    }

    /// A message without entries or anything unusual.
    pub fn plain(&self, peer: usize, body: &Body, model: &Model) -> Datagram {
        let last_request = self.request.as_ref();
        let (peer, kind, data) = match body {
            Body::Ping => (peer, "PING", json!({"pingId": self.token(peer, "x")})),
            Body::Gossip => (peer, "GOSSIP", json!({})),
            Body::Probe => (peer, "GOSSIP", json!({"pingId": self.token(peer, "x")})),
            Body::Membership => (peer, "MEMBERSHIP", json!({})),
            Body::Pong { ago, of } => {
                let probes = &self.get(of.unwrap_or(peer)).probes;
                let id = probes.iter().rev().nth(*ago).or(probes.first()).map_or("none", |id| id);
                (peer, "PONG", json!({"pingId": id, "metadata": self.get(peer).metadata}))
            }
            Body::Request { prefix, digests } => {
                let mut own = model.digests(prefix);
                match digests {
                    DigestChoice::Empty => own.clear(),
                    DigestChoice::Equal => {}
                    DigestChoice::OneMissing => drop(own.pop_first()),
                    DigestChoice::Different => own.extend([('0', 0), ('c', u64::MAX)]),
                }
                let digests: Value =
                    own.iter().map(|(digit, it)| (*digit, format!("{it:016x}"))).collect();
                (peer, "SYNC", json!({"prefix": prefix, "digests": digests}))
            }
            Body::Response { prefix, more, is_partner } => {
                let peer =
                    last_request.filter(|_| *is_partner).map_or(peer, |(partner, _)| *partner);
                let prefix = prefix.as_ref().or(last_request.map(|(_, prefix)| prefix));
                (peer, "SYNC", json!({"prefix": prefix.map_or("", |it| it), "more": more}))
            }
        };
        self.envelope(peer, kind, data)
    }

    pub fn compose(&self, symbolic: &SymbolicMessage, model: &Model) -> Datagram {
        let Datagram { mut from, mut message, spelling, .. } =
            self.plain(symbolic.peer, &symbolic.body, model);
        let sender = message["senderId"].as_str().unwrap_or_default().to_owned();
        for entry in &symbolic.entries {
            message["data"]["localData"][&entry.key] = self.entry(entry, &sender, model);
        }
        if let Some(heartbeats) = &symbolic.heartbeats {
            message["data"]["heartbeats"] =
                heartbeats.iter().map(|(peer, age)| (self.address(*peer), *age)).collect();
        }
        for (writer, time, cutoff) in &symbolic.leases {
            message["leases"][writer] = json!([time, self.moment(*cutoff, "", writer, model)]);
        }
        let mut add =
            |name: &str, ms: Time| message[name] = json!(message[name].as_i64().unwrap_or(0) + ms);
        match &symbolic.oddity {
            None => {}
            Some(Oddity::Delayed(ms)) => add("timestamp", -ms),
            Some(Oddity::Updated(ms)) => add("updated", *ms),
            Some(Oddity::OtherPort) => from = other_port(&from),
            Some(Oddity::SourceOf(peer)) => from = self.address(Some(*peer)).to_owned(),
            Some(Oddity::RunOf(peer)) => {
                (from, message["run"]) = (other_port(&from), json!(self.run_of(*peer, 0)))
            }
            Some(Oddity::AddressOf(peer)) => message["address"] = json!(self.address(*peer)),
            Some(Oddity::Field(name, value)) => message[name] = value.clone(),
        }
        symbolic.edits.iter().for_each(|edit| edit.change_message(&mut message));
        Datagram { from, message, spelling, edits: symbolic.edits.clone() }
    }

    fn moment(&self, moment: Moment, key: &str, writer: &str, model: &Model) -> Time {
        let mut others = model.entries().iter().filter(|(other, _)| *other != key);
        let time = match moment {
            Moment::Zero => Some(0),
            Moment::Now => None,
            Moment::NodeStart => Some(model.updated()),
            Moment::WriterStart => {
                let writer = self
                    .all
                    .iter()
                    .rev()
                    .filter(|it| it.peer.id == writer)
                    .max_by_key(|it| it.is_up);
                Some(writer.map_or(model.updated(), |writer| writer.updated))
            }
            Moment::Held => model.entries().get(key).map(|held| held.time()),
            Moment::OtherKey => others.next().map(|(_, other)| other.time()),
            Moment::AfterRegistration(ms) => {
                let mut entries = model.entries().values();
                let held = entries.find(|it| it.registered && it.source_node == writer);
                held.map(|held| held.time() + Time::from(ms))
            }
        };
        time.unwrap_or(self.wall)
    }

    fn entry(&self, entry: &SymbolicEntry, sender: &str, model: &Model) -> Value {
        if let Some(held) =
            model.entries().get(&entry.key).filter(|_| entry.kind == EntryKind::Echo)
        {
            return held.to_value();
        }
        let (writer, (ms, moment)) = (entry.writer.as_deref().unwrap_or(sender), entry.dated);
        let mut fields = Map::new();
        let mut put = |name: &str, value: Value| drop(fields.insert(name.to_owned(), value));
        put("sourceNode", json!(writer));
        put("timestamp", json!(self.moment(moment, &entry.key, writer, model) + ms));
        match entry.kind {
            EntryKind::Tombstone => put("deleted", json!(true)),
            _ => put("value", entry.value.clone()),
        }
        if entry.kind == EntryKind::Registration {
            put("registered", json!(true));
        }
        if let Some(size) = entry.size.filter(|_| entry.kind != EntryKind::Tombstone) {
            fields.insert("value".to_owned(), json!(""));
            let empty = Entry::read(&Value::Object(fields.clone()));
            let used = empty.map_or(0, |empty| empty.canonical(&entry.key).len());
            let padding = "x".repeat(usize::from(size).saturating_sub(used));
            fields.insert("value".to_owned(), json!(padding));
        }
        fields.extend(entry.overrides.clone());
        Value::Object(fields)
    }
}

impl Running {
    /// The peer in words.
    pub fn describe(&self) -> String {
        let Peer { id, address, clock, lease, is_behind_nat, spelling, .. } = &self.peer;
        let mut text = format!("{id} at {address} (updated {}", self.updated);
        text.extend((!lease.is_null()).then(|| format!(", lease {lease}")));
        text.extend((*clock != 0).then(|| format!(", clock {clock:+} ms")));
        text.extend(is_behind_nat.then_some(", behind NAT"));
        let metadata = self.metadata.to_string().len();
        text.extend((metadata > "{}".len()).then(|| format!(", {metadata} bytes of metadata")));
        text.extend(spelling.iter().map(|it| format!(", JSON with {}", it.describe())));
        text + ")"
    }
}

impl Datagram {
    pub fn bytes(&self) -> Vec<u8> {
        let text = spell(&self.message, &self.spelling).into_bytes();
        self.edits.iter().fold(text, |bytes, edit| edit.change_bytes(bytes))
    }

    /// Whether it may reach a paused node before its tick. The model does not allow for the many
    /// orders in which such a node could handle entries and its overdue timers.
    pub fn may_precede_tick(&self) -> bool {
        self.message["type"] != "SYNC" && self.message["data"]["localData"].is_null()
    }

    /// Returns the datagram with counts in place of long lists, for a description of one line.
    pub fn summarized(mut self) -> Self {
        for field in ["/data/localData", "/data/heartbeats", "/leases"] {
            if let Some(items) = self.message.pointer_mut(field) {
                *items = summary(items);
            }
        }
        self
    }

    /// The datagram in words. Of the envelope, it shows only what can be unusual.
    pub fn describe(&self, oddity: Option<&Oddity>) -> String {
        let text = |name: &str| self.message[name].as_str().unwrap_or_default();
        let (id, address, kind) = (text("senderId"), text("address"), text("type"));
        let mut text = format!("{id} at {address} sends {kind} {}", self.message["data"]);
        let unusual = match oddity {
            Some(Oddity::Delayed(_)) => Some("timestamp"),
            Some(Oddity::Updated(_)) => Some("updated"),
            Some(Oddity::RunOf(_)) => Some("run"),
            Some(Oddity::Field(name, _)) if name != "leases" => Some(name.as_str()),
            _ => None,
        };
        let leases = self.message.get("leases").map(|_| "leases");
        text.extend(
            leases
                .into_iter()
                .chain(unusual)
                .map(|name| format!(", {name} {}", self.message[name])),
        );
        text.extend(self.edits.iter().map(|edit| format!(", {}", edit.describe())));
        text.extend((self.from != address).then(|| format!(", from {}", self.from)));
        text
    }
}
