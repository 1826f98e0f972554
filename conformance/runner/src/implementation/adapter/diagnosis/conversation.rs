//! The requests of one step, to a node with one peer.
//!
//! Test cases drive a node through `virtual_time`, which stops at the first violated requirement.
//! The diagnosis has to look beyond that violation, so it reads the responses itself.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value, json};

use super::rules::{FIELDS, Mistake, RESPONDS, Rule, WAKE};
use crate::implementation::adapter::Adapter;
use crate::implementation::adapter::fields::FieldWatcher;
use crate::oracle::pattern::short;
use crate::oracle::{self, Decoded, Message};
use crate::spec::message;

pub(super) const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9001);

/// The monotonic clock does not start at 0, so that a delay cannot be mistaken for a time.
const FIRST_MONO: u64 = 5_000;
const FIRST_WALL: u64 = 1_760_000_000_000;

/// Why a step ended early.
pub(super) enum Stop {
    Found(Mistake),
    NotChecked(&'static str),
}

/// The result of a part of a step.
pub(super) type Played<T = ()> = Result<T, Stop>;

/// Ends a step because the adapter has broken a rule. `seen` is the evidence.
pub(super) fn broken<T>(rule: &'static Rule, seen: impl Into<String>) -> Played<T> {
    Err(Stop::Found(Mistake { rule, seen: seen.into() }))
}

/// The nodes of one step, their clocks, and what they have sent and reported.
pub(super) struct Conversation<'a> {
    adapter: FieldWatcher<'a>,
    profiles: &'a [String],
    /// The names of the nodes that exist. Requests go to the first.
    nodes: Vec<String>,
    pub(super) mono: u64,
    pub(super) wall: u64,
    /// The `mono` at which the node wants its next tick.
    wake: u64,
    /// The `updated` in the peer's messages.
    pub(super) peer_updated: u64,
    /// How far the peer's wall clock is ahead of the node's.
    pub(super) peer_skew: u64,
    /// The messages that the node has sent to the peer.
    pub(super) sent: Vec<Message>,
    pub(super) events: Vec<Value>,
}

impl<'a> Conversation<'a> {
    /// Plays a step, and destroys its nodes.
    pub(super) fn play(
        adapter: &'a mut dyn Adapter,
        profiles: &'a [String],
        step: fn(&mut Conversation<'_>) -> Played,
    ) -> Played {
        let mut conversation = Self {
            adapter: FieldWatcher::new(adapter),
            profiles,
            nodes: Vec::new(),
            mono: FIRST_MONO,
            wall: FIRST_WALL,
            wake: FIRST_MONO,
            peer_updated: FIRST_WALL,
            peer_skew: 0,
            sent: Vec::new(),
            events: Vec::new(),
        };

        let result = step(&mut conversation);
        result.and(conversation.destroy_all())
    }

    /// Destroys the nodes, and forgets what they have sent and reported.
    pub(super) fn destroy_all(&mut self) -> Played {
        self.sent.clear();
        self.events.clear();

        let mut result = Ok(());
        while let Some(node) = self.nodes.pop() {
            let destroyed = self.request(json!({"op": "destroy", "node": node}));
            result = result.and(destroyed.map(drop));
        }
        result
    }

    pub(super) fn claims(&self, profile: &str) -> bool {
        self.profiles.iter().any(|claimed| claimed == profile)
    }

    /// Creates a node whose seed is the peer, with these changes to its `config`.
    pub(super) fn create(&mut self, changes: Value) -> Played {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let mut config = json!({
            "nodeId": "iut", "host": "127.0.0.1", "port": 9000, "randomSeed": 1, "seeds": [PEER],
        });
        for (name, value) in changes.as_object().into_iter().flatten() {
            config[name] = value.clone();
        }

        let node = format!("diagnosis-{}", NEXT.fetch_add(1, Ordering::Relaxed));
        self.nodes.push(node.clone());
        self.act("create", json!({"node": node, "config": config})).map(drop)
    }

    /// Creates a node, and makes the peer its member.
    pub(super) fn create_with_member(&mut self, changes: Value) -> Played {
        self.create(changes)?;
        self.run_for(1_000)?;
        self.answer_last_probe()?;

        let members = self.state()?["members"].take();
        let is_address = |key: &String| key.parse::<SocketAddr>().is_ok();
        match members.as_object() {
            Some(listed) if listed.contains_key(&PEER.to_string()) => Ok(()),
            // This is more likely a bug in the node, which the first test case explains.
            Some(listed) if listed.keys().all(is_address) => Err(Stop::NotChecked(
                "`members` lacks a seed that has answered; run the case MGP1-LIV-003/first-member",
            )),
            _ => broken(&FIELDS, format!("`members` is not keyed by address: {}", short(&members))),
        }
    }

    pub(super) fn answer_last_probe(&mut self) -> Played {
        let Some(probe) = self.sent.iter().rfind(|message| message.kind.is_probe()) else {
            return Err(Stop::NotChecked("the node did not probe its seed in time (MGP1-LIV-014)"));
        };
        self.deliver("PONG", json!({"pingId": probe["data"]["pingId"], "metadata": {}})).map(drop)
    }

    /// Moves both clocks without a request.
    pub(super) fn skip(&mut self, ms: u64) {
        self.mono += ms;
        self.wall += ms;
    }

    /// Lets time pass, and ticks the node only when it asks for a tick.
    pub(super) fn run_for(&mut self, ms: u64) -> Played {
        let end = self.mono + ms;
        while self.wake <= end {
            self.skip(self.wake.saturating_sub(self.mono));
            self.tick()?;
        }
        self.skip(end - self.mono);
        Ok(())
    }

    pub(super) fn tick(&mut self) -> Played {
        self.act("tick", json!({}))?;
        if self.wake <= self.mono {
            let seen = format!("`wake` is {} after a `tick` at `mono` {}", self.wake, self.mono);
            return broken(&WAKE, seen);
        }
        Ok(())
    }

    /// Returns the fields of a `datagram` request with a message of the peer.
    pub(super) fn datagram(&self, kind: &str, data: Value) -> Value {
        let timestamp = self.wall + self.peer_skew;
        let message = message::envelope(kind, "p1", PEER, self.peer_updated, timestamp, data);
        json!({"from": PEER, "datagram": hex::encode(message.to_string())})
    }

    /// Delivers a message of the peer, and returns the `outcome`.
    pub(super) fn deliver(&mut self, kind: &str, data: Value) -> Played<Value> {
        Ok(self.act("datagram", self.datagram(kind, data))?["outcome"].take())
    }

    /// Delivers a PING, and returns the PONGs of the same response.
    pub(super) fn ping(&mut self, id: &str) -> Played<Vec<Message>> {
        let earlier = self.sent.len();
        self.deliver("PING", json!({"pingId": id}))?;

        let pongs = self.sent[earlier..].iter().filter(|message| message.kind.is_pong());
        Ok(pongs.cloned().collect())
    }

    pub(super) fn state(&mut self) -> Played<Value> {
        self.ask("state", json!({}))
    }

    /// Sends a request that returns effects, and keeps those effects.
    pub(super) fn act(&mut self, op: &str, fields: Value) -> Played<Value> {
        let response = self.ask(op, fields)?;
        self.wake = response["wake"].as_u64().unwrap_or(self.wake);
        self.events.extend(response["events"].as_array().into_iter().flatten().cloned());

        for item in response["sent"].as_array().into_iter().flatten() {
            let to = item["to"].as_str().and_then(|text| text.parse::<SocketAddr>().ok());
            let bytes = item["datagram"].as_str().and_then(|text| hex::decode(text).ok());
            let (Some(to), Some(bytes)) = (to, bytes) else {
                let wanted = "`to` as an address and `datagram` in hex";
                return broken(&FIELDS, format!("`sent` needs {wanted}, but has {}", short(item)));
            };

            // The node writes the bytes, so they say nothing about the adapter.
            let Decoded::Accepted { message, .. } = oracle::decode(&bytes) else {
                return Err(Stop::NotChecked("the node sent an invalid datagram; `run` shows it"));
            };
            if to == PEER {
                self.sent.push(message);
            }
        }
        Ok(response)
    }

    /// Sends a request at the current time.
    pub(super) fn ask(&mut self, op: &str, mut fields: Value) -> Played<Value> {
        fields["op"] = json!(op);
        fields["now"] = json!({"wall": self.wall, "mono": self.mono});
        if fields["node"].is_null() {
            fields["node"] = json!(self.nodes.first());
        }
        self.request(fields)
    }

    fn request(&mut self, body: Value) -> Played<Value> {
        let response = self.adapter.request(body).or_else(|error| {
            if error.is_breakdown() {
                // The nodes are gone with their process.
                self.nodes.clear();
            }
            broken(&RESPONDS, error.to_string())
        })?;
        match self.adapter.missing() {
            Some(missing) => broken(&FIELDS, missing),
            None => Ok(response),
        }
    }
}
