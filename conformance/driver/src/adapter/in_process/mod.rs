//! The Rust node in this process: the operations of `conformance/ADAPTER.md` as calls of its crate.

mod private;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use mumbai_gossip_proto::protocol::{
    Config, Event, FlushId, Machine, MemberChange, Now, Parameters, Snapshot, Status,
};
use mumbai_gossip_proto::sealed::{self, Keyring, Plain};
use mumbai_gossip_proto::wire::{
    self, CanonicalJson, DecodeOptions, Entry, Reason, SizeLimits, Skipped,
};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{Adapter, AdapterError};

/// The greatest integer of the protocol.
const MAX_INTEGER: u64 = (1 << 53) - 1;

/// The nodes of one adapter, by the names that the suite gives them.
#[derive(Default)]
pub struct RustInProcess {
    nodes: BTreeMap<String, Node>,
}

struct Node {
    machine: Machine,
    /// In milliseconds, or 0 for a node without a lease.
    lease: u64,
    /// Whether its effects include the private reports.
    is_private: bool,
    /// The flush that the private capability has begun last.
    flush: Option<FlushId>,
}

/// A request of the adapter protocol, without its `id`.
#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "lowercase")]
enum Request {
    Hello,
    Decode {
        #[serde(with = "hex::serde")]
        datagram: Vec<u8>,
        #[serde(default)]
        legacy: bool,
        #[serde(flatten)]
        seal: Seal,
    },
    Encode {
        message: Value,
        #[serde(flatten)]
        seal: Seal,
    },
    Create {
        node: String,
        #[serde(with = "Clocks")]
        now: Now,
        config: NodeConfig,
    },
    Datagram {
        node: String,
        #[serde(with = "Clocks")]
        now: Now,
        from: SocketAddr,
        #[serde(with = "hex::serde")]
        datagram: Vec<u8>,
    },
    Tick {
        node: String,
        #[serde(with = "Clocks")]
        now: Now,
    },
    Set {
        node: String,
        #[serde(with = "Clocks")]
        now: Now,
        key: String,
        value: Value,
        #[serde(default)]
        registered: bool,
    },
    Delete {
        node: String,
        #[serde(with = "Clocks")]
        now: Now,
        key: String,
    },
    Get {
        node: String,
        key: String,
    },
    Keys {
        node: String,
        keys: String,
    },
    Stop {
        node: String,
        #[serde(with = "Clocks")]
        now: Now,
    },
    Leave {
        node: String,
        #[serde(with = "Clocks")]
        now: Now,
    },
    State {
        node: String,
    },
    Save {
        node: String,
    },
    Digest {
        node: String,
        prefix: String,
    },
    Destroy {
        node: String,
    },
    Private {
        node: String,
        #[serde(with = "Clocks")]
        now: Now,
        #[serde(flatten)]
        call: private::Call,
    },
    #[serde(other)]
    Unknown,
}

/// The keys for a datagram, and the wall clock.
#[derive(Deserialize)]
struct Seal {
    keys: Option<String>,
    #[serde(default)]
    wall: u64,
}

#[derive(Deserialize)]
#[serde(remote = "Now")]
struct Clocks {
    wall: u64,
    mono: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NodeConfig {
    node_id: String,
    host: IpAddr,
    port: u16,
    random_seed: u64,
    #[serde(default)]
    cluster: String,
    #[serde(default)]
    legacy: bool,
    metadata: Option<Value>,
    keys: Option<String>,
    plain: Option<String>,
    #[serde(default)]
    seeds: Vec<SocketAddr>,
    #[serde(default)]
    lease: u64,
    saved: Option<Box<Saved>>,
    #[serde(default)]
    private: bool,
    #[serde(default)]
    awaits_seeds: bool,
    #[serde(flatten)]
    parameters: BTreeMap<String, u64>,
}

/// The content of a state directory, as `save` returns it.
#[derive(Deserialize)]
struct Saved {
    updated: u64,
    members: Vec<SocketAddr>,
    entries: BTreeMap<String, SavedEntry>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SavedEntry {
    value: Value,
    timestamp: u64,
    source_node: String,
    deleted: bool,
    registered: bool,
}

/// What Linux grants a real node, so that broadcasts grow in virtual time too.
const RECEIVE_BUFFER: usize = 2 << 20;

/// The code and the message of an error answer.
type Refusal = (&'static str, String);

fn bad_request(why: impl ToString) -> Refusal {
    ("bad-request", why.to_string())
}

impl Adapter for RustInProcess {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        let op = body["op"].as_str().unwrap_or_default().to_owned();
        let request = Request::deserialize(body).map_err(bad_request);
        request
            .and_then(|request| self.answer(request))
            .map_err(|(code, message)| AdapterError::Refused { op, code: code.to_owned(), message })
    }
}

impl RustInProcess {
    fn answer(&mut self, request: Request) -> Result<Value, Refusal> {
        Ok(match request {
            Request::Hello => json!({
                "adapter": 1,
                "name": "mumbai-gossip",
                "language": "Rust",
                "version": env!("CARGO_PKG_VERSION"),
                "profiles": conformance_oracle::spec::requirements::profiles(),
                "capabilities": ["codec", "core", "lease", "save", "parallel"],
            }),
            Request::Decode { datagram, legacy, seal } => {
                decode(datagram, DecodeOptions { cluster: None, legacy }, &seal)?
            }
            Request::Encode { message, seal } => encode(&message, &seal)?,
            Request::Create { node, now, config } => self.create(node, now, &config)?,
            Request::Datagram { node, now, from, datagram } => {
                let node = self.node(&node)?;
                let outcome = match node.machine.receive(now, from, &datagram) {
                    Ok(items) => json!({"verdict": "accepted", "skipped": skipped(&items)}),
                    Err(reason) => json!({"verdict": "rejected", "reason": reason.code()}),
                };
                let mut answer = node.effects();
                answer["outcome"] = outcome;
                answer
            }
            Request::Tick { node, now } => self.node(&node)?.step(|machine| machine.tick(now)),
            Request::Set { node, now, key, value, registered } => {
                let node = self.node(&node)?;
                let result = match node.lease {
                    _ if !registered => node.machine.set(now, &key, &value),
                    0 => node.machine.register(now, &key, &value),
                    lease => node.machine.register_leased(now, &key, &value, lease),
                };
                node.written(result)
            }
            Request::Delete { node, now, key } => {
                let node = self.node(&node)?;
                let result = node.machine.delete(now, &key);
                node.written(result)
            }
            Request::Get { node, key } => {
                json!({"entry": self.node(&node)?.machine.get(&key).map(|held| entry(held))})
            }
            Request::Keys { node, keys } => {
                let node = self.node(&node)?;
                let keyring = keys.parse::<Keyring>().map_err(bad_request)?;
                node.machine.replace_keys(keyring).map_err(bad_request)?;
                node.effects()
            }
            Request::Stop { node, now } => self.node(&node)?.step(|machine| {
                machine.end_registrations(now);
                machine.confirm_entries(now);
            }),
            Request::Leave { node, now } => self.node(&node)?.step(|machine| machine.leave(now)),
            Request::State { node } => status(&self.node(&node)?.machine.status()),
            Request::Save { node } => json!({"saved": save(&self.node(&node)?.machine.snapshot())}),
            Request::Digest { node, prefix } => {
                let digest = self.node(&node)?.machine.digest(&prefix);
                json!({"digest": digest.map(|digest| format!("{digest:016x}"))})
            }
            Request::Destroy { node } => {
                self.node(&node)?;
                self.nodes.remove(&node);
                json!({})
            }
            Request::Private { node, now, call } => call.answer(self.node(&node)?, now),
            Request::Unknown => {
                return Err(("unknown-op", "there is no such operation".to_owned()));
            }
        })
    }

    fn create(&mut self, name: String, now: Now, config: &NodeConfig) -> Result<Value, Refusal> {
        let saved = config.saved.as_deref().map(restore).transpose()?;
        let mut machine = Machine::restart(config.build()?, now, config.random_seed, saved)
            .map_err(bad_request)?;
        machine.set_receive_buffer(RECEIVE_BUFFER);
        if config.lease > 0 {
            machine.inherit_registrations(config.lease);
        }

        let mut node =
            Node { machine, lease: config.lease, is_private: config.private, flush: None };
        let effects = node.effects();
        self.nodes.insert(name, node);
        Ok(effects)
    }

    fn node(&mut self, name: &str) -> Result<&mut Node, Refusal> {
        let node = self.nodes.get_mut(name);
        node.ok_or_else(|| ("unknown-node", format!("there is no node {name}")))
    }
}

impl Node {
    /// Calls the machine, and returns its effects.
    fn step(&mut self, call: impl FnOnce(&mut Machine)) -> Value {
        call(&mut self.machine);
        self.effects()
    }

    /// The response to a write or a deletion.
    fn written(&mut self, result: Result<(), Reason>) -> Value {
        match result {
            Ok(()) => self.effects(),
            Err(reason) => json!({"refused": reason.code()}),
        }
    }

    /// Takes what the node has sent and reported since the last call.
    fn effects(&mut self) -> Value {
        let effects = self.machine.take_effects();
        let sent = effects.sent.iter().map(|sent| {
            let to = sent.to.to_string();
            json!({"to": to, "datagram": hex::encode(&sent.datagram)})
        });

        // `json!` would copy the lists.
        let mut answer = Value::from_iter([
            ("sent", sent.collect::<Value>()),
            ("events", effects.events.iter().filter_map(event).collect()),
            // A node that has left has no next tick.
            ("wake", self.machine.wake().min(MAX_INTEGER).into()),
            ("unsent", self.machine.has_unsent_entries().into()),
        ]);
        if self.is_private {
            answer["reports"] = private::reports(&mut self.machine, &effects.events);
        }
        answer
    }
}

impl Seal {
    fn keyring(&self) -> Result<Option<Keyring>, Refusal> {
        let keyring = self.keys.as_deref().map(str::parse::<Keyring>);
        keyring.transpose().map_err(bad_request)
    }
}

impl NodeConfig {
    fn build(&self) -> Result<Config, Refusal> {
        let address = SocketAddr::new(self.host, self.port);
        let mut config = Config::new(&self.node_id, address);
        config.cluster.clone_from(&self.cluster);
        config.legacy = self.legacy;
        config.seeds.clone_from(&self.seeds);
        config.awaits_seeds = self.awaits_seeds;

        if let Some(metadata) = &self.metadata {
            config.metadata = CanonicalJson::from_value(metadata).map_err(bad_request)?;
        }
        if let Some(keys) = &self.keys {
            config.keyring = Some(keys.parse::<Keyring>().map_err(bad_request)?);
        }
        if let Some(plain) = &self.plain {
            config.plain = plain.parse::<Plain>().map_err(bad_request)?;
        }

        for (name, value) in &self.parameters {
            config.parameters.set(name, *value).map_err(bad_request)?;
        }
        Ok(config)
    }
}

fn decode(datagram: Vec<u8>, options: DecodeOptions, seal: &Seal) -> Result<Value, Refusal> {
    let frame = match seal.keyring()? {
        Some(keyring) => {
            let window = Parameters::default().seal_window;
            keyring.open(&datagram, seal.wall, window).map(|(frame, _)| frame)
        }
        None => Ok(datagram),
    };

    let decoded = frame.and_then(|frame| wire::decode(&frame, options));
    let outcome = serde_json::from_str(&wire::outcome_json(&decoded));
    outcome.map_err(|why| ("internal", why.to_string()))
}

/// Encodes a message. An invalid message is refused with the reason for which a receiver would
/// reject or skip it.
fn encode(message: &Value, seal: &Seal) -> Result<Value, Refusal> {
    let keyring = seal.keyring()?;
    let decoded = match wire::decode(message.to_string().as_bytes(), DecodeOptions::default()) {
        Ok(decoded) => decoded,
        Err(reason) => return Ok(json!({"refused": reason.code()})),
    };
    if let Some(skipped) = decoded.skipped.first() {
        return Ok(json!({"refused": skipped.reason.code()}));
    }

    let sizes = SizeLimits::default();
    let datagram = match keyring {
        None => wire::encode(&decoded.message, sizes),
        Some(keyring) => {
            sealed::encode(&decoded.message, sizes).map(|frame| keyring.seal(&frame, seal.wall))
        }
    };

    Ok(match datagram {
        Ok(datagram) => json!({"datagram": hex::encode(datagram)}),
        Err(_) => json!({"refused": "size.too-big"}),
    })
}

fn skipped(items: &[Skipped]) -> Value {
    items.iter().map(|item| json!({"name": item.name, "reason": item.reason.code()})).collect()
}

fn entry(entry: &Entry) -> Value {
    json!({
        "value": entry.value.to_value(),
        "timestamp": entry.timestamp,
        "sourceNode": entry.source_node,
        "deleted": entry.deleted,
        "registered": entry.registered,
    })
}

fn save(snapshot: &Snapshot) -> Value {
    let entries = snapshot.entries.iter().map(|held| (held.key.clone(), entry(held)));
    let entries: Map<_, _> = entries.collect();
    json!({"updated": snapshot.updated, "members": snapshot.members, "entries": entries})
}

fn restore(saved: &Saved) -> Result<Snapshot, Refusal> {
    let entries = saved.entries.iter().map(|(key, entry)| {
        Ok(Arc::new(Entry {
            key: key.clone(),
            value: CanonicalJson::from_value(&entry.value).map_err(bad_request)?,
            timestamp: entry.timestamp,
            source_node: entry.source_node.clone(),
            deleted: entry.deleted,
            registered: entry.registered,
        }))
    });
    let entries = entries.collect::<Result<_, Refusal>>()?;
    Ok(Snapshot { updated: saved.updated, members: saved.members.clone(), entries })
}

fn status(status: &Status) -> Value {
    let members = status.members.iter().map(|(address, member)| {
        let fields = json!({
            "id": member.id,
            "state": member.state.name(),
            "updated": member.updated,
            "metadata": member.metadata.to_value(),
        });
        (address.to_string(), fields)
    });
    let entries = status.entries.iter().map(|held| (held.key.clone(), entry(held)));
    let counters =
        status.counters.iter().map(|(reason, count)| (reason.code().to_owned(), count.into()));

    json!({
        "self": {
            "id": status.own.id,
            "address": status.address.to_string(),
            "metadata": status.own.metadata.to_value(),
            "updated": status.own.updated,
        },
        "members": members.collect::<Map<_, _>>(),
        "entries": entries.collect::<Map<_, _>>(),
        "counters": counters.collect::<Map<_, _>>(),
        "synchronized": status.synchronized,
    })
}

/// An event, if the adapter protocol has it.
fn event(event: &Event) -> Option<Value> {
    Some(match event {
        Event::Member(MemberChange { id, address, before, after }) => {
            let from = before.map(|state| state.name());
            let to = after.map(|state| state.name());
            json!({"event": "member", "id": id, "address": address.to_string(), "from": from, "to": to})
        }
        Event::Restarted { id, address } => {
            json!({"event": "restarted", "id": id, "address": address.to_string()})
        }
        Event::Entry { key, after, .. } => {
            json!({"event": "entry", "key": key, "deleted": after.is_none()})
        }
        Event::IdConflict { address } => {
            json!({"event": "idConflict", "address": address.to_string()})
        }
        Event::ClockSkew { id, address, difference } => {
            let address = address.to_string();
            json!({"event": "clockSkew", "id": id, "address": address, "difference": difference})
        }
        Event::SeedsSilent { .. } => return None,
        Event::Synchronized => json!({"event": "synchronized"}),
    })
}
