//! The peers of a sequence. They turn symbolic messages into datagrams, using what the model knows.

use serde_json::{Map, Value, json};

use super::edit::Edit;
use super::sequence::{
    Body, DigestChoice, EntryKind, Heartbeat, LeaseItem, Moment, Oddity, Peer, SymbolicEntry,
    SymbolicMessage,
};
use super::spelling::{Spelling, spell};
use crate::oracle::model::{Model, Sent, Time};
use crate::oracle::store::Entry;

/// A message on its way to the node.
#[derive(Debug, Clone)]
pub(super) struct Datagram {
    pub from: String,
    pub message: Value,
    spelling: Vec<Spelling>,
    edits: Vec<Edit>,
}

/// All peers of a sequence, and what they know about the node.
pub(super) struct Peers {
    all: Vec<Running>,
    /// The node's address.
    node: String,
    /// The node's cluster name.
    cluster: Value,
    last_request: Option<SyncRequest>,
    /// The true time of the node's last SYNC request.
    pub requested: Option<Time>,
    /// The node's wall clock.
    pub wall: Time,
    /// The true time, to which each peer adds its own `clock`.
    pub time: Time,
}

/// A SYNC request of the node.
struct SyncRequest {
    /// The peer that received it.
    partner: usize,
    prefix: String,
}

/// A peer during a sequence.
pub(super) struct Running {
    pub peer: Peer,
    pub updated: Time,
    pub restarts: usize,
    pub metadata: Value,
    pub is_up: bool,
    pub is_muted: bool,
    /// The `pingId`s of the probes that it received.
    probes: Vec<String>,
}

/// A description lists this many items of a field, and counts the rest.
const MAX_LISTED: usize = 6;

/// Keeps the first fields of an object that has many, and says how many others it has.
fn summary(items: &Value) -> Value {
    let Some(fields) = items.as_object() else { return items.clone() };
    let mut shown = fields.clone().into_iter();
    let mut kept = Map::from_iter(shown.by_ref().take(MAX_LISTED));
    let omitted = shown.len();
    if let Some((last, _)) = shown.next_back() {
        kept.insert("…".to_owned(), json!(format!("{omitted} more, up to {last}")));
    }
    kept.into()
}

/// The same host with another port, as after NAT.
fn other_port(address: &str) -> String {
    format!("{}:41000", address.rsplit_once(':').map_or(address, |(host, _)| host))
}

impl Peers {
    pub fn new(peers: &[Peer], node: String, cluster: Value, time: Time) -> Self {
        let running = |peer: &Peer| Running {
            peer: peer.clone(),
            updated: time + peer.clock - peer.uptime,
            restarts: 0,
            metadata: Value::Object(peer.metadata.clone()),
            is_up: false,
            is_muted: false,
            probes: Vec::new(),
        };
        Self {
            all: peers.iter().map(running).collect(),
            node,
            cluster,
            last_request: None,
            requested: None,
            wall: time,
            time,
        }
    }

    /// The peer with this number, which wraps around.
    pub fn get(&self, peer: usize) -> &Running {
        &self.all[peer % self.all.len()]
    }

    pub fn get_mut(&mut self, peer: usize) -> &mut Running {
        let count = self.all.len();
        &mut self.all[peer % count]
    }

    pub fn step_clocks(&mut self, step: Time) {
        for running in &mut self.all {
            running.peer.clock += step;
        }
    }

    /// The address of a peer, or of the node for `None`.
    fn address(&self, peer: Option<usize>) -> &str {
        peer.map_or(&self.node, |peer| &self.get(peer).peer.address)
    }

    /// Pads a `run` or `pingId` to the peer's length. The padding comes first, so that a node that
    /// truncates tokens confuses them.
    fn token(&self, peer: usize, text: &str) -> String {
        let length = usize::from(self.get(peer).peer.token_length.unwrap_or(0));
        format!("{text:_>length$}")
    }

    /// The `run` of a peer after this many restarts.
    fn run_of(&self, peer: usize, restarts: usize) -> String {
        self.token(peer, &format!("run-{restarts}-of-peer-{peer}"))
    }

    /// Delivers a message of the node, and returns the reply of a peer that is up.
    pub fn receive(&mut self, Sent { to, message }: &Sent) -> Option<Datagram> {
        let peer = self.all.iter().position(|running| running.peer.address == *to)?;
        let running = &mut self.all[peer];

        let (kind, data) = if message.kind.is_probe() {
            running.probes.push(message.ping_id.clone());
            let mut data = json!({"pingId": message.ping_id, "metadata": running.metadata});
            if message.kind.is_gossip() {
                data["heartbeats"] = json!({});
            }
            ("PONG", data)
        } else if message.kind.is_sync_request() {
            self.last_request = Some(SyncRequest { partner: peer, prefix: message.prefix.clone() });
            self.requested = Some(self.time);
            if running.is_muted {
                return None;
            }
            ("SYNC", json!({"prefix": message.prefix}))
        } else {
            return None;
        };

        running.is_up.then(|| self.envelope(peer, kind, data))
    }

    /// Wraps `data` in the envelope of this peer, and omits the fields that are null or empty.
    fn envelope(&self, number: usize, kind: &str, data: Value) -> Datagram {
        let Running { peer, updated, restarts, .. } = self.get(number);
        let mut message = json!({
            "protocolVersion": 1,
            "cluster": self.cluster,
            "type": kind,
            "senderId": peer.id,
            "address": peer.address,
            "updated": updated,
            "timestamp": self.time + peer.clock,
            "run": peer.has_run.then(|| self.run_of(number, *restarts)),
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
        let (peer, kind, data) = match body {
            Body::Ping => (peer, "PING", json!({"pingId": self.token(peer, "x")})),
            Body::Gossip => (peer, "GOSSIP", json!({})),
            Body::Probe => (peer, "GOSSIP", json!({"pingId": self.token(peer, "x")})),
            Body::Membership => (peer, "MEMBERSHIP", json!({})),
            Body::Pong { ago, of } => {
                let probes = &self.get(of.unwrap_or(peer)).probes;
                let probe = probes.iter().rev().nth(*ago).or(probes.first());
                let id = probe.map_or("none", String::as_str);
                (peer, "PONG", json!({"pingId": id, "metadata": self.get(peer).metadata}))
            }
            Body::Request { prefix, digests } => {
                let digests = request_digests(*digests, prefix, model);
                (peer, "SYNC", json!({"prefix": prefix, "digests": digests}))
            }
            Body::Response { prefix, more, is_partner } => {
                let sender = match &self.last_request {
                    Some(request) if *is_partner => request.partner,
                    _ => peer,
                };
                let requested = self.last_request.as_ref().map(|request| request.prefix.as_str());
                let prefix = prefix.as_deref().or(requested).unwrap_or_default();
                (sender, "SYNC", json!({"prefix": prefix, "more": more}))
            }
        };
        self.envelope(peer, kind, data)
    }

    /// A message with its entries, heartbeats, leases, oddity and edits.
    pub fn compose(&self, symbolic: &SymbolicMessage, model: &Model) -> Datagram {
        let mut datagram = self.plain(symbolic.peer, &symbolic.body, model);
        self.add_items(&mut datagram.message, symbolic, model);
        if let Some(oddity) = &symbolic.oddity {
            self.apply_oddity(&mut datagram, oddity);
        }

        for edit in &symbolic.edits {
            edit.change_message(&mut datagram.message);
        }
        Datagram { edits: symbolic.edits.clone(), ..datagram }
    }

    fn add_items(&self, message: &mut Value, symbolic: &SymbolicMessage, model: &Model) {
        let sender = message["senderId"].as_str().unwrap_or_default().to_owned();
        for entry in &symbolic.entries {
            message["data"]["localData"][&entry.key] = self.entry(entry, &sender, model);
        }

        if let Some(heartbeats) = &symbolic.heartbeats {
            message["data"]["heartbeats"] = heartbeats
                .iter()
                .map(|Heartbeat { peer, age }| (self.address(*peer), *age))
                .collect();
        }

        for LeaseItem { writer, time, cutoff } in &symbolic.leases {
            message["leases"][writer] = json!([time, self.moment(*cutoff, "", writer, model)]);
        }
    }

    fn apply_oddity(&self, datagram: &mut Datagram, oddity: &Oddity) {
        let Datagram { from, message, .. } = datagram;
        let mut add =
            |name: &str, ms: Time| message[name] = json!(message[name].as_i64().unwrap_or(0) + ms);

        match oddity {
            Oddity::Delayed(ms) => add("timestamp", -ms),
            Oddity::Updated(ms) => add("updated", *ms),
            Oddity::OtherPort => *from = other_port(from),
            Oddity::SourceOf(peer) => *from = self.address(Some(*peer)).to_owned(),
            Oddity::RunOf(peer) => {
                *from = other_port(from);
                message["run"] = json!(self.run_of(*peer, 0));
            }
            Oddity::AddressOf(peer) => message["address"] = json!(self.address(*peer)),
            Oddity::Field(name, value) => message[name] = value.clone(),
        }
    }

    /// Resolves a moment. The node's wall clock stands in for an entry that the node lacks.
    fn moment(&self, moment: Moment, key: &str, writer: &str, model: &Model) -> Time {
        let time = match moment {
            Moment::Zero => Some(0),
            Moment::Now => None,
            Moment::NodeStart => Some(model.updated()),
            Moment::WriterStart => {
                // Among peers that share the id, prefer the first one that is up.
                let with_id = self.all.iter().rev().filter(|running| running.peer.id == writer);
                let running = with_id.max_by_key(|running| running.is_up);
                Some(running.map_or(model.updated(), |running| running.updated))
            }
            Moment::Held => model.entries().get(key).map(|held| held.time()),
            Moment::OtherKey => {
                let other = model.entries().iter().find(|(other, _)| *other != key);
                other.map(|(_, other)| other.time())
            }
            Moment::AfterRegistration(ms) => {
                let mut entries = model.entries().values();
                let held = entries.find(|entry| entry.registered && entry.source_node == writer);
                held.map(|held| held.time() + Time::from(ms))
            }
        };
        time.unwrap_or(self.wall)
    }

    /// Resolves a symbolic entry to its JSON form.
    fn entry(&self, entry: &SymbolicEntry, sender: &str, model: &Model) -> Value {
        if entry.kind == EntryKind::Echo
            && let Some(held) = model.entries().get(&entry.key)
        {
            return held.to_value();
        }

        let writer = entry.writer.as_deref().unwrap_or(sender);
        let (ms, moment) = entry.dated;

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

        if let Some(size) = entry.size
            && entry.kind != EntryKind::Tombstone
        {
            pad_value(&mut fields, &entry.key, usize::from(size));
        }

        fields.extend(entry.overrides.clone());
        Value::Object(fields)
    }
}

/// The `digests` of a SYNC request, which start from the node's own.
fn request_digests(choice: DigestChoice, prefix: &str, model: &Model) -> Value {
    let mut digests = model.digests(prefix);
    match choice {
        DigestChoice::Empty => digests.clear(),
        DigestChoice::Equal => {}
        DigestChoice::OneMissing => drop(digests.pop_first()),
        DigestChoice::Different => digests.extend([('0', 0), ('c', u64::MAX)]),
    }
    digests.iter().map(|(digit, digest)| (*digit, format!("{digest:016x}"))).collect()
}

/// Replaces an entry's value with a string that gives the entry this size in canonical form.
fn pad_value(fields: &mut Map<String, Value>, key: &str, size: usize) {
    fields.insert("value".to_owned(), json!(""));
    let empty = Entry::read(&Value::Object(fields.clone()));
    let used = empty.map_or(0, |empty| empty.canonical(key).len());

    let padding = "x".repeat(size.saturating_sub(used));
    fields.insert("value".to_owned(), json!(padding));
}

impl Running {
    /// The peer in words.
    pub fn describe(&self) -> String {
        let Peer { id, address, clock, lease, has_run, is_behind_nat, spelling, .. } = &self.peer;
        let metadata_size = self.metadata.to_string().len();

        let mut details = vec![format!("updated {}", self.updated)];
        if !lease.is_null() {
            details.push(format!("lease {lease}"));
        }
        if *clock != 0 {
            details.push(format!("clock {clock:+} ms"));
        }
        if *has_run {
            details.push("with a `run`".to_owned());
        }
        if *is_behind_nat {
            details.push(format!("behind NAT, so it sends from {}", other_port(address)));
        }
        if metadata_size > "{}".len() {
            details.push(format!("{metadata_size} bytes of metadata"));
        }
        details.extend(spelling.iter().map(|it| format!("JSON with {}", it.describe())));

        format!("{address} (id {id:?}, {})", details.join(", "))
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
        let field = |name: &str| format!("{name} {}", self.message[name]);
        let [id, address, kind] = ["senderId", "address", "type"].map(text);
        let unusual_field = match oddity {
            Some(Oddity::Delayed(_)) => Some("timestamp"),
            Some(Oddity::Updated(_)) => Some("updated"),
            Some(Oddity::RunOf(_)) => Some("run"),
            Some(Oddity::Field(name, _)) if name != "leases" => Some(name.as_str()),
            _ => None,
        };

        let mut parts =
            vec![format!("{address} (id {id:?}) sends {kind} {}", self.message["data"])];
        if self.message.get("leases").is_some() {
            parts.push(field("leases"));
        }
        parts.extend(unusual_field.map(field));
        parts.extend(self.edits.iter().map(Edit::describe));
        if self.from != address {
            parts.push(format!("from {}", self.from));
        }
        parts.join(", ")
    }
}
