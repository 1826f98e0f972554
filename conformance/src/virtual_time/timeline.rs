//! Runs timeline vectors: one node, and peers that answer at once.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

use serde_json::{Map, Value, json};

use super::node::keyring;
use super::{AdapterNode, Effects, Now, Sent, WALL};
use crate::implementation::{Adapter, AdapterError};
use crate::oracle::Key;
use crate::oracle::pattern::{self, short};
use crate::spec::fixtures::{Arrival, Expect, LocalWrite, PeerSpec, TimelineStep, one_peer};
use crate::spec::message;
use crate::verdict::CaseError;

/// More ticks than any script needs. A node that wants more never rests.
const MAX_TICKS: u64 = 2_000_000;

/// The node `iut` on 127.0.0.1:9000, and its peers.
pub struct TimelineRunner<'a> {
    adapter: &'a mut dyn Adapter,
    machine: AdapterNode,
    /// The requirement that a failed expectation breaks.
    requirement: String,
    created: u64,
    now: Now,
    ticks: u64,
    peers: Vec<PeerSpec>,
    /// Seals what the peers send, if the node has keys.
    key: Option<Key>,
    /// Datagrams since the last `expect`.
    pub sent: Vec<Sent>,
    /// Events since the last `expect`.
    pub events: Vec<Value>,
    probes: Vec<(SocketAddr, Value)>,
    /// How often the node gave each reason for a rejected datagram or a skipped item.
    reasons: BTreeMap<String, u64>,
    outcome: Option<Value>,
    refused: Option<Value>,
}

/// Creates a node, runs `body` with it, and destroys it. Violations get the virtual time.
pub fn run_timeline(
    adapter: &mut dyn Adapter,
    requirement: &str,
    config: &Map<String, Value>,
    wall: u64,
    peers: &[PeerSpec],
    body: impl FnOnce(&mut TimelineRunner<'_>) -> Result<(), CaseError>,
) -> Result<(), CaseError> {
    let mut runner = TimelineRunner::new(adapter, requirement, config, wall, peers)
        .map_err(|error| at_time(error, 0))?;
    let result = body(&mut runner);
    let (at, has_probed) = (runner.now.mono, !runner.probes.is_empty());
    // If the adapter has failed, the next case reports it.
    let destroyed = runner.machine.destroy(runner.adapter);
    result.map_err(|error| at_time(error, at))?;
    destroyed?;
    if has_probed || probes_its_seed(adapter) {
        return Ok(());
    }
    Err(CaseError::inconclusive(
        "a probe to the seed; a silent node would pass this case",
        "probe each seed at the start (MGP1-LIV-014)",
    ))
}

/// Whether a new node probes its seed.
fn probes_its_seed(adapter: &mut dyn Adapter) -> bool {
    let runner = TimelineRunner::new(adapter, "MGP1-LIV-014", &Map::new(), WALL, &one_peer());
    runner.is_ok_and(|runner| {
        let has_probed = !runner.probes.is_empty();
        runner.machine.destroy(runner.adapter).is_ok() && has_probed
    })
}

fn at_time(error: CaseError, at: u64) -> CaseError {
    error.map_actual(|actual| format!("at {at} ms: {actual}"))
}

impl<'a> TimelineRunner<'a> {
    /// Creates the node. The peers are its seeds, unless `config` has others.
    pub fn new(
        adapter: &'a mut dyn Adapter,
        requirement: &str,
        config: &Map<String, Value>,
        wall: u64,
        peers: &[PeerSpec],
    ) -> Result<Self, CaseError> {
        let seeds: Vec<String> = peers.iter().map(|peer| peer.address.to_string()).collect();
        let mut all = json!({"nodeId": "iut", "host": "127.0.0.1", "port": 9000, "randomSeed": 1, "seeds": seeds});
        for (name, value) in config {
            all[name] = value.clone();
        }
        let now = Now { wall, mono: 0 };
        let (machine, effects) = AdapterNode::create(adapter, &all, now)?;
        let mut runner = Self {
            adapter,
            machine,
            requirement: requirement.to_owned(),
            created: wall,
            now,
            ticks: 0,
            peers: peers.to_vec(),
            key: keyring(&all).map(|keyring| keyring.keys[0].clone()),
            sent: Vec::new(),
            events: Vec::new(),
            probes: Vec::new(),
            reasons: BTreeMap::new(),
            outcome: None,
            refused: None,
        };
        runner.absorb(effects)?;
        Ok(runner)
    }

    /// Runs one step of a script.
    pub fn step(&mut self, step: &TimelineStep) -> Result<(), CaseError> {
        (self.outcome, self.refused) = (None, None);
        if !step.paused {
            self.advance(step.at)?;
        }
        self.tick(step.at)?;
        for (ids, answers) in [(&step.silence, false), (&step.speak, true)] {
            for id in ids {
                let peer = self.peers.iter_mut().find(|peer| peer.id == *id);
                peer.ok_or_else(|| CaseError::Invalid(format!("no peer {id}")))?.answers = answers;
            }
        }
        self.now.wall = self.now.wall.saturating_add_signed(step.step_wall);
        if let Some(arrival) = &step.receive {
            self.receive(arrival)?;
        }
        if let Some(write) = &step.set {
            let LocalWrite { key, value, registered } = write;
            let body = json!({"key": key, "value": value, "registered": registered});
            self.command("set", body)?;
        }
        if let Some(write) = &step.delete {
            self.command("delete", json!({"key": write.key}))?;
        }
        if step.leave {
            self.command("leave", json!({}))?;
        }
        step.expect.as_ref().map_or(Ok(()), |expect| self.check(expect))
    }

    /// The same for a step in the form of a vector.
    pub fn play(&mut self, step: Value) -> Result<(), CaseError> {
        self.step(&serde_json::from_value(step).map_err(|why| CaseError::Invalid(why.to_string()))?)
    }

    /// The clocks of the node.
    pub fn now(&self) -> Now {
        self.now
    }

    /// Runs all ticks that the node wants until that time.
    pub fn advance(&mut self, until: u64) -> Result<(), CaseError> {
        // A call other than a tick can make something due now; the next millisecond does it.
        while let Some(wake) =
            self.machine.wake.map(|wake| wake.max(self.now.mono + 1)).filter(|wake| *wake <= until)
        {
            self.tick(wake)?;
        }
        Ok(())
    }

    /// Moves the clocks to `at` and ticks once.
    pub fn tick(&mut self, at: u64) -> Result<(), CaseError> {
        let at = at.max(self.now.mono);
        self.now = Now { wall: self.now.wall + (at - self.now.mono), mono: at };
        self.ticks += 1;
        if self.ticks > MAX_TICKS {
            return Err(CaseError::Adapter(AdapterError::Garbage {
                op: "tick".to_owned(),
                got: format!("a `wake` soon after the tick, {MAX_TICKS} times"),
                expected: "a `wake` at the time of the next timer".to_owned(),
            }));
        }
        let effects = self.machine.tick(self.adapter, self.now)?;
        self.absorb(effects)
    }

    /// Delivers a datagram.
    pub fn deliver(&mut self, from: SocketAddr, bytes: &[u8]) -> Result<(), CaseError> {
        let effects = self.machine.datagram(self.adapter, self.now, from, bytes)?;
        self.outcome.clone_from(&effects.outcome);
        self.absorb(effects)
    }

    /// The datagram with a message of a peer, sealed at its `timestamp` if the node has keys.
    pub fn datagram(&self, message: &Value) -> Vec<u8> {
        let text = message.to_string().into_bytes();
        let time = message["timestamp"].as_u64().unwrap_or_default();
        self.key.as_ref().map_or_else(|| text.clone(), |key| key.seal(&text, time))
    }

    /// Delivers a datagram of a script.
    pub fn receive(&mut self, arrival: &Arrival) -> Result<(), CaseError> {
        let bytes = match (&arrival.message, &arrival.datagram) {
            (Some(message), None) => self.datagram(&self.fill_in(message, arrival.from)?),
            (None, Some(digits)) => {
                hex::decode(digits).map_err(|error| CaseError::Invalid(error.to_string()))?
            }
            _ => {
                return Err(CaseError::Invalid(
                    "a `receive` needs either `message` or `datagram`".to_owned(),
                ));
            }
        };
        self.deliver(arrival.from, &bytes)
    }

    /// Writes, deletes or leaves, as [`AdapterNode::command`].
    pub fn command(&mut self, op: &str, body: Value) -> Result<(), CaseError> {
        let effects = self.machine.command(self.adapter, self.now, op, body)?;
        self.refused = effects.refused.clone().map(Value::from);
        self.absorb(effects)
    }

    /// Tells the node that it will leave.
    pub fn stop(&mut self) -> Result<(), CaseError> {
        let effects = self.machine.stop(self.adapter, self.now)?;
        self.absorb(effects)
    }

    /// Reads with `get`, `state` or `digest`.
    pub fn ask(&mut self, op: &str, body: Value) -> Result<Value, AdapterError> {
        self.machine.ask(self.adapter, self.now, op, body)
    }

    /// A failure of the requirement that this runner tests.
    pub fn failed(&self, expected: impl Into<String>, actual: impl Into<String>) -> CaseError {
        CaseError::violated(&self.requirement, expected, actual)
    }

    /// Keeps the effects, and lets the peers answer in the same millisecond.
    fn absorb(&mut self, effects: Effects) -> Result<(), CaseError> {
        let mut queue = VecDeque::from([effects]);
        while let Some(effects) = queue.pop_front() {
            self.events.extend(effects.events);
            let outcome = effects.outcome.unwrap_or_default();
            let skipped = outcome["skipped"].as_array().into_iter().flatten();
            for item in skipped.chain([&outcome]) {
                if let Some(reason) = item["reason"].as_str() {
                    *self.reasons.entry(reason.to_owned()).or_default() += 1;
                }
            }
            for sent in effects.sent {
                let (to, kind) = (sent.to, sent.message["type"].clone());
                let id = sent.message["data"]["pingId"].clone();
                self.sent.push(sent);
                if id.is_null() || kind == "PONG" {
                    continue;
                }
                self.probes.push((to, id.clone()));
                let peer = self.peers.iter().find(|peer| peer.address == to && peer.answers);
                if let Some(pong) = peer.map(|peer| self.answer(peer, &id, kind == "GOSSIP")) {
                    let pong = self.datagram(&pong);
                    queue.push_back(self.machine.datagram(self.adapter, self.now, to, &pong)?);
                }
            }
        }
        Ok(())
    }

    fn answer(&self, peer: &PeerSpec, id: &Value, is_full: bool) -> Value {
        let mut data = json!({"pingId": id, "metadata": peer.metadata});
        if is_full {
            data["heartbeats"] = json!({});
        }
        let updated = peer.updated.unwrap_or(self.created);
        let clock = self.now.wall.saturating_add_signed(peer.clock);
        message::envelope("PONG", &peer.id, peer.address, updated, clock, data)
    }

    /// Adds the missing fields to the message of a `receive`.
    fn fill_in(&self, message: &Value, from: SocketAddr) -> Result<Value, CaseError> {
        let peer = self.peers.iter().find(|peer| peer.address == from);
        let id = peer.map_or("other", |peer| peer.id.as_str());
        let updated = peer.and_then(|peer| peer.updated).unwrap_or(self.created);
        let clock = self.now.wall.saturating_add_signed(peer.map_or(0, |peer| peer.clock));
        let mut whole = message::envelope("", id, from, updated, clock, json!({}));
        for (name, value) in message.as_object().into_iter().flatten() {
            whole[name] = self.resolve(value)?;
        }
        Ok(whole)
    }

    /// Replaces each `{"$pingId":[address,n]}`.
    fn resolve(&self, value: &Value) -> Result<Value, CaseError> {
        let Value::Object(members) = value else {
            return Ok(value.clone());
        };
        let Some(reference) = members.get("$pingId") else {
            let members =
                members.iter().map(|(name, value)| Ok((name.clone(), self.resolve(value)?)));
            return members.collect::<Result<_, CaseError>>().map(Value::Object);
        };
        let to = reference[0].as_str().unwrap_or_default();
        let probes_to_it: Vec<&Value> = self
            .probes
            .iter()
            .filter(|(address, _)| address.to_string() == to)
            .map(|(_, id)| id)
            .collect();
        let place = match reference[1].as_i64() {
            Some(-1) => probes_to_it.len().checked_sub(1),
            number => number.and_then(|number| usize::try_from(number - 1).ok()),
        };
        let id = place.and_then(|place| probes_to_it.get(place));
        let missing = || {
            self.failed(
                format!("probe {} to {to}", reference[1]),
                format!("{} probes to it", probes_to_it.len()),
            )
        };
        id.map(|id| (*id).clone()).ok_or_else(missing)
    }

    /// Checks the expectations, and forgets the datagrams and events so far.
    pub fn check(&mut self, expect: &Expect) -> Result<(), CaseError> {
        let state = self.ask("state", json!({}))?;
        for (table, patterns) in [("members", &expect.members), ("entries", &expect.entries)] {
            for (name, wanted) in patterns {
                self.holds(wanted, state[table].get(name), &format!("{table}.{name}"))?;
            }
        }
        for (table, wanted) in &expect.counts {
            let size = json!(state[table].as_object().map_or(0, Map::len));
            self.holds(wanted, Some(&size), &format!("counts.{table}"))?;
        }
        for (reason, wanted) in &expect.counters {
            let count = state["counters"].get(reason).cloned().unwrap_or(json!(0));
            let given = self.reasons.get(reason).copied().unwrap_or_default();
            if count.as_u64() < Some(given) {
                let expected =
                    format!("counters.{reason} = {given}, as often as it gave this reason");
                return Err(CaseError::violated("MGP1-ERR-003", expected, count.to_string()));
            }
            self.holds(wanted, Some(&count), &format!("counters.{reason}"))?;
        }
        for (key, wanted) in &expect.reads {
            let entry = self.ask("get", json!({"key": key}))?;
            self.holds(wanted, entry.get("entry"), &format!("reads.{key}"))?;
        }
        for (name, wanted, actual) in [
            ("outcome", &expect.outcome, &self.outcome),
            ("refused", &expect.refused, &self.refused),
        ] {
            if let Some(wanted) = wanted {
                self.holds(wanted, actual.as_ref(), name)?;
            }
        }
        self.check_events(expect)?;
        self.check_sent(expect)?;
        self.events.clear();
        self.sent.clear();
        Ok(())
    }

    fn holds(&self, wanted: &Value, actual: Option<&Value>, path: &str) -> Result<(), CaseError> {
        pattern::matches(wanted, actual, path).map_err(|mismatch| {
            let (expected, actual) = mismatch.lines();
            self.failed(expected, actual)
        })
    }

    fn check_events(&self, expect: &Expect) -> Result<(), CaseError> {
        let found = |wanted: &Value| {
            self.events.iter().find(|event| pattern::matches(wanted, Some(event), "").is_ok())
        };
        if let Some(wanted) = expect.events.iter().find(|wanted| found(wanted).is_none()) {
            return Err(self.failed(
                format!("an event {}", short(wanted)),
                format!("events {}", short(&json!(self.events))),
            ));
        }
        match expect.not_events.iter().find_map(|unwanted| Some((unwanted, found(unwanted)?))) {
            Some((unwanted, event)) => {
                Err(self.failed(format!("no event {}", short(unwanted)), short(event)))
            }
            None => Ok(()),
        }
    }

    fn check_sent(&self, expect: &Expect) -> Result<(), CaseError> {
        if expect.sent.is_empty() && expect.not_sent.is_empty() {
            return Ok(());
        }
        let sent: Vec<Value> = self.sent.iter().map(|sent| json!({
            "to": sent.to.to_string(), "message": sent.message, "frame": sent.frame.name(), "bytes": sent.bytes.len(),
        })).collect();
        let matching = |wanted: &Value| -> Vec<&Value> {
            sent.iter().filter(|sent| pattern::matches(wanted, Some(sent), "").is_ok()).collect()
        };
        for wanted in &expect.sent {
            let mut wanted = wanted.clone();
            let count = wanted.as_object_mut().and_then(|members| members.remove("count"));
            let count = count.unwrap_or_else(|| json!({"$ge": 1}));
            let found = matching(&wanted).len();
            if pattern::matches(&count, Some(&json!(found)), "").is_err() {
                let expected = format!("{} datagrams {}", short(&count), short(&wanted));
                return Err(self.failed(expected, format!("{found}; sent: {}", self.summary())));
            }
        }
        for unwanted in &expect.not_sent {
            if let Some(sent) = matching(unwanted).first() {
                return Err(self.failed(format!("no datagram {}", short(unwanted)), short(sent)));
            }
        }
        Ok(())
    }

    /// The datagrams since the last `expect`, counted by type and destination.
    fn summary(&self) -> String {
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        for sent in &self.sent {
            let kind = sent.message["type"].as_str().unwrap_or_default();
            *counts.entry(format!("{kind} to {}", sent.to)).or_default() += 1;
        }
        let parts: Vec<String> =
            counts.into_iter().take(8).map(|(what, count)| format!("{count} {what}")).collect();
        if parts.is_empty() { "nothing".to_owned() } else { parts.join(", ") }
    }
}
