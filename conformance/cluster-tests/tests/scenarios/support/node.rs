//! One node behind its language's adapter.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::mem;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};

use mumbai_gossip_proto::protocol::{Now, Transmit};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::connection::Connection;
use super::{Host, Language, Process, Settings};

/// Adapters outlive networks, so each node of this process has its own handle.
static NEXT_HANDLE: AtomicU64 = AtomicU64::new(0);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum State {
    Alive,
    Suspect,
    Dead,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(tag = "event", rename_all = "camelCase")]
pub enum Event {
    Member {
        address: SocketAddr,
        to: Option<State>,
    },
    Restarted {
        id: String,
        address: SocketAddr,
    },
    /// Readers see another value. Null stands for no entry.
    Changed {
        key: String,
        before: Value,
        after: Value,
    },
    IdConflict {
        address: SocketAddr,
    },
    ClockSkew {
        id: String,
        address: SocketAddr,
        difference: i64,
    },
    SeedsSilent {
        addresses: Vec<SocketAddr>,
    },
    Synchronized,
    /// Never reaches a scenario, which gets [`Node::take_warnings`] instead.
    Warning {
        text: String,
    },
    /// Never reaches a scenario, because the adapter protocol leaves open when a node reports it.
    Entry {},
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Entry {
    pub value: Value,
    pub timestamp: u64,
    pub source_node: String,
    pub deleted: bool,
    pub registered: bool,
}

/// Why a write or deletion was refused.
#[derive(Debug, PartialEq, Deserialize)]
pub struct Refusal {
    #[serde(rename = "refused")]
    pub reason: String,
    /// Only the check of the clock gives advice.
    pub advice: Option<String>,
}

/// What a library's read does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(tag = "read", rename_all = "camelCase")]
pub enum Read {
    Answer,
    Wait { until: u64 },
    Fail,
}

/// The result of the private call `status`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    synchronized: bool,
    loaded: bool,
    /// Whether the last flush has nothing left to wait for.
    pub flushed: bool,
    pub accepts_writes: bool,
    left: bool,
    /// Whether the node has left with all entries confirmed.
    pub confirmed: bool,
    pub lost_writes: Vec<String>,
    pub accepted_by_key: BTreeMap<String, u64>,
}

/// The result of the operation `state`.
#[derive(Deserialize)]
pub struct Contents {
    #[serde(rename = "self")]
    pub own: Identity,
    pub members: BTreeMap<SocketAddr, Identity>,
    /// Including tombstones and hidden registrations.
    pub entries: BTreeMap<String, Entry>,
    pub counters: BTreeMap<String, u64>,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Identity {
    pub id: String,
    pub updated: u64,
}

#[derive(Deserialize)]
struct Effects {
    sent: Vec<Sent>,
    events: Vec<Event>,
    reports: Vec<Event>,
    wake: u64,
    unsent: bool,
}

#[derive(Deserialize)]
struct Sent {
    to: SocketAddr,
    datagram: String,
}

pub struct Node {
    connection: Rc<Connection>,
    handle: String,
    /// The time of the last step.
    now: Now,
    wake: u64,
    pub has_unsent_entries: bool,
    /// The member states as the events have reported them.
    pub members: BTreeMap<SocketAddr, State>,
    sent: Vec<Transmit>,
    events: Vec<Event>,
    warnings: Vec<String>,
    // Scenarios poll these, so they are kept until the next step.
    status: OnceCell<Status>,
    contents: OnceCell<Contents>,
}

impl Node {
    pub fn create(connection: Rc<Connection>, now: Now, settings: Settings) -> Self {
        let mut node = Self {
            connection,
            handle: NEXT_HANDLE.fetch_add(1, Ordering::Relaxed).to_string(),
            now,
            wake: 0,
            has_unsent_entries: false,
            members: BTreeMap::new(),
            sent: Vec::new(),
            events: Vec::new(),
            warnings: Vec::new(),
            status: OnceCell::new(),
            contents: OnceCell::new(),
        };
        node.step(now, json!({"op": "create", "config": settings.with("private", true)}));
        node
    }

    pub fn language(&self) -> Language {
        self.connection.language
    }

    fn request(&self, now: Now, mut body: Value) -> Value {
        body["node"] = self.handle.as_str().into();
        body["now"] = json!({"wall": now.wall, "mono": now.mono});
        let response = self.connection.request(body);
        response.unwrap_or_else(|why| panic!("{} adapter: {why}", self.language().name()))
    }

    fn query<T: DeserializeOwned>(&self, body: Value) -> T {
        T::deserialize(self.request(self.now, body)).unwrap()
    }

    /// Sends a request that returns effects or a refusal, and keeps the effects.
    pub fn try_step(&mut self, now: Now, body: Value) -> Result<(), Refusal> {
        self.now = now;
        self.status.take();
        self.contents.take();

        let response = self.request(now, body);
        if response.get("refused").is_some() {
            return Err(Refusal::deserialize(response).unwrap());
        }

        let effects = Effects::deserialize(response).unwrap();
        self.wake = effects.wake;
        self.has_unsent_entries = effects.unsent;
        for Sent { to, datagram } in effects.sent {
            self.sent.push(Transmit { to, datagram: hex::decode(datagram).unwrap() });
        }
        for event in effects.events.into_iter().chain(effects.reports) {
            self.record(event);
        }
        Ok(())
    }

    pub fn step(&mut self, now: Now, body: Value) {
        self.try_step(now, body).unwrap();
    }

    fn record(&mut self, event: Event) {
        match event {
            Event::Warning { text } => return self.warnings.push(text),
            Event::Entry {} => return,
            Event::Member { address, to: Some(state) } => _ = self.members.insert(address, state),
            Event::Member { address, to: None } => _ = self.members.remove(&address),
            _ => {}
        }
        self.events.push(event);
    }

    pub fn take_warnings(&mut self) -> Vec<String> {
        mem::take(&mut self.warnings)
    }

    /// Checks the clock as a library does before a write, or before the deletion of a key.
    pub fn check_clock(&self, now: Now, deletes: Option<&str>) -> Result<(), Refusal> {
        let body = json!({"op": "private", "call": "checkClock", "deletes": deletes});
        Refusal::deserialize(self.request(now, body)).map_or(Ok(()), Err)
    }

    /// Plans the read of a key, or else of a prefix.
    pub fn plan_read(&self, now: Now, key: Option<&str>) -> Read {
        let body = json!({"op": "private", "call": "read", "key": key});
        Read::deserialize(self.request(now, body)).unwrap()
    }

    /// Records that a read has failed, and returns what the node waits for.
    pub fn fail_read(&self) -> Option<String> {
        let mut response: Value = self.query(json!({"op": "private", "call": "failRead"}));
        Deserialize::deserialize(response["explanation"].take()).unwrap()
    }

    /// Takes over the unconfirmed writes of the previous run, as a restarted node object does.
    pub fn inherit_writes(&mut self, now: Now, previous: &Self) {
        let previous = json!({"node": previous.handle});
        self.step(now, json!({"op": "private", "call": "inherit", "previous": previous}));
    }

    /// Ends the last flush, and returns its unconfirmed keys.
    pub fn end_flush(&self) -> Vec<String> {
        self.list("endFlush", "unconfirmed")
    }

    /// The keys that a journal would have got since the last call.
    pub fn take_stored(&self) -> Vec<String> {
        self.list("takeStored", "keys")
    }

    fn list(&self, call: &str, field: &str) -> Vec<String> {
        let mut response: Value = self.query(json!({"op": "private", "call": call}));
        Deserialize::deserialize(response[field].take()).unwrap()
    }

    pub fn status(&self) -> &Status {
        self.status.get_or_init(|| self.query(json!({"op": "private", "call": "status"})))
    }

    pub fn is_synchronized(&self) -> bool {
        self.status().synchronized
    }

    pub fn is_loaded(&self) -> bool {
        self.status().loaded
    }

    pub fn has_left(&self) -> bool {
        self.status().left
    }

    pub fn state_of(&self, member: impl Host) -> Option<State> {
        self.members.get(&member.address()).copied()
    }

    pub fn contents(&self) -> &Contents {
        self.contents.get_or_init(|| self.query(json!({"op": "state"})))
    }

    /// The stored keys that start with `prefix` and are not deleted.
    pub fn keys(&self, prefix: &str) -> Vec<&str> {
        let values = self.contents().entries.iter().filter(|(_, entry)| !entry.deleted);
        values.map(|(key, _)| key.as_str()).filter(|key| key.starts_with(prefix)).collect()
    }

    /// How often the node has rejected a datagram or skipped an item for this reason.
    pub fn count(&self, reason: &str) -> u64 {
        self.contents().counters.get(reason).copied().unwrap_or(0)
    }

    /// The entry that a reader sees.
    pub fn entry(&self, key: &str) -> Option<Entry> {
        let mut response: Value = self.query(json!({"op": "get", "key": key}));
        Deserialize::deserialize(response["entry"].take()).unwrap()
    }

    pub fn get(&self, key: &str) -> Option<Value> {
        self.entry(key).map(|entry| entry.value)
    }

    pub fn has(&self, key: &str) -> bool {
        self.entry(key).is_some()
    }

    pub fn digest(&self) -> Value {
        self.query::<Value>(json!({"op": "digest", "prefix": ""}))["digest"].take()
    }

    /// What the node would keep in a state directory.
    pub fn save(&self) -> Value {
        self.query::<Value>(json!({"op": "save"}))["saved"].take()
    }
}

impl Process for Node {
    type Event = Event;

    fn tick(&mut self, now: Now) {
        self.step(now, json!({"op": "tick"}));
    }

    fn receive(&mut self, now: Now, from: SocketAddr, datagram: &[u8]) {
        self.step(now, json!({"op": "datagram", "from": from, "datagram": hex::encode(datagram)}));
    }

    fn wake(&self) -> u64 {
        self.wake
    }

    fn take_effects(&mut self) -> (Vec<Transmit>, Vec<Event>) {
        (mem::take(&mut self.sent), mem::take(&mut self.events))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // An adapter that has failed has no nodes any more, and the scenario has reported that.
        let _ = self.connection.request(json!({"op": "destroy", "node": self.handle}));
    }
}
