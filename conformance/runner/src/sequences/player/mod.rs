//! Plays a sequence on one node, and shows the model every request and response.
//!
//! An *action* of the sequence causes any number of *steps*. A step is one request to the adapter,
//! such as a tick or a datagram. After each step, the model checks the response and the node's
//! state, the player reads the keys that have changed, and the peers reply to what the node sent.
//! A reply is a step too, whose *depth* is one more than the depth of the step that caused it.

mod narration;
mod trial;

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde_json::{Value, json};

pub use self::narration::Detail;
pub use self::trial::Played;
pub(crate) use self::trial::{End, Trial};
use super::Subject;
use super::peers::{Datagram, Peers};
use super::sequence::{Action, Body, Sequence};
use crate::implementation::AdapterError;
use crate::oracle::model::{Changes, Input, Model, Reads, Response, State, Time};
use crate::oracle::pattern;
use crate::oracle::store::Entry;
use crate::verdict::CaseError;
use crate::virtual_time::{AdapterNode, Effects, Now, WALL};

/// The monotonic time at which a node starts. It is not 0, which some nodes use for "never".
const START: Time = 5_000;
/// The longest time for which a stopping node is kept waiting.
const MAX_WAIT: Time = 5_000;
/// A sequence ends early after this many requests, because a node can ask for any number of ticks.
const MAX_CALLS: usize = 100_000;
/// The longest string that a sequence can make the node write.
const MAX_VALUE: usize = 5_000;
/// How often replies of peers can cause further replies within one millisecond.
const MAX_DEPTH: usize = 4;
/// If a step changes more values and tombstones, only a sample of this size is read.
const MAX_READS: usize = 32;
/// How many unchanged registrations are read after an action. If there are more, they take turns.
const MAX_REREADS: usize = 16;
/// A request takes about as long as this many members or entries in the node's state do.
const WORK_PER_CALL: usize = 20;

/// A sequence continues for as long as this is `Ok`.
type Flow<T = ()> = Result<T, End>;

struct Player<'a, 'b> {
    subject: &'a mut Subject<'b>,
    node: AdapterNode,
    node_id: String,
    max_ticks: usize,
    model: Model,
    peers: Peers,
    mono: Time,
    /// How far the node's wall clock is ahead.
    clock: Time,
    /// Whether the node has had no tick since a pause.
    is_paused: bool,
    /// The monotonic time of the first `stop`.
    stopped: Option<Time>,
    calls: usize,
    work: usize,
    /// Where the next turn of rereads starts among the registrations.
    rereads: usize,
    delivered: Vec<Datagram>,
    reads: Reads,
    /// The keys that were read since the last step or change of the clocks.
    just_read: BTreeSet<String>,
    /// Whether the adapter knows the operation `digest`.
    has_digest: bool,
    detail: Detail,
    steps: Vec<String>,
}

impl Subject<'_> {
    /// Plays a sequence on a new node, which is assumed to implement these profiles.
    pub(super) fn play_as(
        &mut self,
        implemented: &[String],
        sequence: &Sequence,
        detail: Detail,
    ) -> Trial {
        let mut played = Played {
            findings: Vec::new(),
            reached: BTreeSet::new(),
            actions: 0,
            calls: 0,
            work: 0,
            steps: Vec::new(),
        };
        let end =
            self.play_into(implemented, sequence, detail, &mut played).err().unwrap_or(End::Done);
        if let End::Violated(finding) = &end {
            played.findings.insert(0, finding.clone());
        }

        // The refusal of a setting must not hide the bugs that the actions would show.
        if matches!(end, End::Declined(_))
            && let Some(ordinary) = sequence.without_extremes()
        {
            return self.play_as(implemented, &ordinary, detail);
        }
        Trial { played, end }
    }

    /// Creates a node, plays the actions and destroys the node. Fills in `played` however that ends.
    fn play_into(
        &mut self,
        implemented: &[String],
        sequence: &Sequence,
        detail: Detail,
        played: &mut Played,
    ) -> Flow {
        let mut config = sequence.config.clone();
        config.retain(|name, _| name != "lease" || self.can_lease);
        let config = Value::Object(config);

        let address = match address_of(&config) {
            Some(address) if !sequence.peers.is_empty() => address.to_string(),
            _ => {
                let why = "a sequence needs a host, a port and a peer".to_owned();
                return Err(CaseError::Invalid(why).into());
            }
        };

        let wall = WALL.cast_signed();
        let now = Now { wall: WALL, mono: START.unsigned_abs() };
        if detail > Detail::None {
            played.steps.push(format!("{:>6} ms  the node starts at {wall} with {config}", 0));
        }

        let (node, effects) = AdapterNode::create_unchecked(self.adapter, &config, now)
            .map_err(|error| End::of_failed_start(error, &config, sequence))?;
        let mut player = Player {
            model: Model::new(&config, &self.profiles, implemented, (START, wall)),
            peers: Peers::new(&sequence.peers, address, config["cluster"].clone(), wall),
            subject: self,
            node,
            node_id: config["nodeId"].as_str().unwrap_or_default().to_owned(),
            max_ticks: sequence.max_ticks.unwrap_or(usize::MAX),
            mono: START,
            clock: 0,
            is_paused: false,
            stopped: None,
            calls: 0,
            work: 0,
            rereads: 0,
            delivered: Vec::new(),
            reads: Reads::default(),
            just_read: BTreeSet::new(),
            has_digest: true,
            detail,
            steps: std::mem::take(&mut played.steps),
        };

        let mut actions = 0;
        let end = player.observe(&Input::Create, effects, 0).and_then(|()| {
            sequence.actions.iter().try_for_each(|action| {
                actions += 1;
                player.act(action)
            })
        });
        if matches!(end, Err(End::Violated(_))) {
            player.note(Detail::Actions, |_| "the node violates the requirement".to_owned());
        }

        let Player { node, model, calls, work, steps, .. } = player;
        *played = Played {
            findings: model.advice(),
            reached: model.reached(),
            actions,
            calls,
            work,
            steps,
        };

        // After a crash or an error, the adapter may no longer know the node.
        match (end, node.destroy(self.adapter)) {
            (Ok(()) | Err(End::Done), Err(error)) => Err(End::Failed(error.into())),
            (end, _) => end,
        }
    }
}

fn address_of(config: &Value) -> Option<SocketAddr> {
    let host = config["host"].as_str()?.parse().ok()?;
    let port = u16::try_from(config["port"].as_u64()?).ok()?;
    Some(SocketAddr::new(host, port))
}

impl Player<'_, '_> {
    fn set_time(&mut self, mono: Time) {
        self.just_read.clear();
        self.mono = mono;
        self.peers.time = WALL.cast_signed() + mono - START;
        self.peers.wall = self.peers.time + self.clock;
    }

    fn now(&self) -> Now {
        Now { wall: self.peers.wall.unsigned_abs(), mono: self.mono.unsigned_abs() }
    }

    fn act(&mut self, action: &Action) -> Flow {
        self.note(Detail::Actions, |player| player.describe(action));
        self.perform(action)?;
        self.leave_if_done()?;

        // These actions only change a peer, so readers still see what they saw.
        if matches!(action, Action::Crash { .. } | Action::Mute { .. }) {
            return Ok(());
        }
        self.reread_registrations()
    }

    fn perform(&mut self, action: &Action) -> Flow {
        match action {
            Action::Join { peer } => self.join(*peer)?,
            Action::Restart { peer, id, lease, metadata, keeps_updated, pings } => {
                let time = self.peers.time;
                let running = self.peers.get_mut(*peer);
                if let Some(id) = id {
                    running.peer.id.clone_from(id);
                }
                running.peer.lease = lease.clone();
                running.metadata = metadata.clone();
                running.is_up = true;
                running.starts += 1;
                if !keeps_updated {
                    running.updated = time + running.peer.clock;
                }

                let describe =
                    |player: &Self| format!("  as {}", player.peers.get(*peer).describe());
                self.note(Detail::Actions, describe);
                if *pings {
                    self.send(*peer, &Body::Ping)?;
                }
            }
            Action::Crash { peer } => self.peers.get_mut(*peer).is_up = false,
            Action::Depart { peer } => {
                self.peers.get_mut(*peer).is_up = false;
                self.send(*peer, &Body::Membership)?;
            }
            Action::Mute { peer, is_muted } => self.peers.get_mut(*peer).is_muted = *is_muted,
            Action::Send(message) => self.deliver(self.peers.compose(message, &self.model), 0)?,
            Action::Replay { ago } => {
                if let Some(datagram) = self.earlier(*ago).cloned() {
                    self.deliver(datagram, 0)?;
                }
            }
            Action::Set { key, value, registered } => self.set(key, value.clone(), *registered)?,
            Action::SetSized { key, size, registered } => {
                let value = self.value_for_size(key, *size, *registered);
                self.set(key, value, *registered)?;
            }
            Action::Burst { count } => {
                for number in 0..*count {
                    self.set(&format!("n{number}"), json!(number), false)?;
                }
            }
            Action::Delete { key } => self.call(&Input::Delete { key: key.clone() }, 0)?,
            Action::Wait { ms } => self.wait(*ms, |_| false)?,
            Action::AwaitRequest { ms } => {
                self.wait(*ms, |peers| peers.requested == Some(peers.time))?;
            }
            Action::TickAfter { ms } => {
                self.resume()?;
                self.set_time(self.mono + ms);
                self.call(&Input::Tick, 0)?;
            }
            Action::Pause { ms, ticks } => {
                self.resume()?;
                self.set_time(self.wake().unwrap_or(self.mono) + ms);
                self.is_paused = true;
                if *ticks {
                    self.resume()?;
                }
            }
            Action::StepClock { ms, with_peers } => {
                let step = ms.unwrap_or(-self.clock);
                self.clock += step;
                if *with_peers {
                    self.peers.step_clocks(step);
                }
                self.set_time(self.mono);
            }
            Action::SetPeerClock { peer, ahead } => {
                self.peers.get_mut(*peer).peer.clock = self.clock + ahead;
            }
            Action::Stop => {
                self.stopped.get_or_insert(self.mono);
                self.call(&Input::Stop, 0)?;
            }
            Action::Leave => self.leave()?,
        }

        Ok(())
    }

    fn join(&mut self, peer: usize) -> Flow {
        self.peers.get_mut(peer).is_up = true;
        self.send(peer, &Body::Ping)?;

        // A limit can have kept the node from probing the peer again.
        if !self.model.is_live(&self.peers.get(peer).peer.address) {
            self.send(peer, &Body::Pong { ago: 0, of: None })?;
        }
        Ok(())
    }

    /// A string that gives the node's entry for the key this size in canonical form.
    fn value_for_size(&self, key: &str, size: usize, registered: bool) -> Value {
        let empty = Entry {
            value: json!(""),
            timestamp: WALL,
            source_node: self.node_id.clone(),
            deleted: false,
            registered,
        };
        let length = size.saturating_sub(empty.canonical(key).len());
        json!("x".repeat(length.min(MAX_VALUE)))
    }

    /// A registration can also be shown or hidden wrongly while the model expects no change.
    fn reread_registrations(&mut self) -> Flow {
        let mut keys = Vec::new();
        for (key, entry) in self.model.entries() {
            if entry.registered && entry.source_node != self.node_id {
                keys.push(key);
            }
        }

        if keys.len() > MAX_REREADS {
            let first = self.rereads % keys.len();
            keys.rotate_left(first);
            self.rereads += MAX_REREADS;
        }

        let keys = Vec::from_iter(keys.into_iter().take(MAX_REREADS).cloned());
        keys.iter().try_for_each(|key| self.get(key))
    }

    /// A delivered datagram, counted back from the last one.
    fn earlier(&self, ago: usize) -> Option<&Datagram> {
        self.delivered.iter().rev().nth(ago)
    }

    fn wake(&self) -> Option<Time> {
        self.node.wake.and_then(|wake| Time::try_from(wake).ok())
    }

    fn set(&mut self, key: &str, value: Value, registered: bool) -> Flow {
        self.call(&Input::Set { key: key.to_owned(), value, registered }, 0)
    }

    fn send(&mut self, peer: usize, body: &Body) -> Flow {
        self.deliver(self.peers.plain(peer, body, &self.model), 0)
    }

    fn deliver(&mut self, datagram: Datagram, depth: usize) -> Flow {
        if !datagram.may_precede_tick() {
            self.resume()?;
        }

        let bytes = datagram.bytes();
        let input = Input::Datagram { from: datagram.from.clone(), bytes };
        self.delivered.push(datagram);
        self.call(&input, depth)
    }

    /// Gives a paused node its overdue tick.
    fn resume(&mut self) -> Flow {
        if !self.is_paused {
            return Ok(());
        }
        self.is_paused = false;
        self.call(&Input::Tick, 0)
    }

    /// Lets time pass, and stops early as soon as `is_over` holds.
    fn wait(&mut self, ms: Time, is_over: fn(&Peers) -> bool) -> Flow {
        self.resume()?;
        let end = self.mono + ms;
        for _ in 0..self.max_ticks {
            if is_over(&self.peers) {
                break;
            }
            let Some(wake) = self.wake().filter(|wake| *wake <= end) else {
                self.set_time(end);
                break;
            };
            self.set_time(wake.max(self.mono));
            self.call(&Input::Tick, 0)?;
            self.leave_if_done()?;
        }
        Ok(())
    }

    /// Makes one step.
    fn call(&mut self, input: &Input, depth: usize) -> Flow {
        if !matches!(input, Input::Tick | Input::Datagram { .. }) {
            self.resume()?;
        }

        self.calls += 1;
        if self.calls > MAX_CALLS {
            return Err(End::OutOfRequests);
        }

        let now = self.now();
        let node = &mut self.node;
        let adapter = &mut *self.subject.adapter;
        let effects = match input {
            Input::Create | Input::Tick => node.tick(adapter, now)?,
            Input::Datagram { from, bytes } => {
                let from = from
                    .parse()
                    .map_err(|_| CaseError::Invalid(format!("{from} is not an address")))?;
                node.datagram(adapter, now, from, bytes)?
            }
            Input::Set { key, value, registered } => node.command(
                adapter,
                now,
                "set",
                json!({"key": key, "value": value, "registered": registered}),
            )?,
            Input::Delete { key } => node.command(adapter, now, "delete", json!({"key": key}))?,
            Input::Stop => match node.command(adapter, now, "stop", json!({})) {
                Err(CaseError::Adapter(error)) if error.is_unknown_op() => return self.leave(),
                effects => effects?,
            },
        };
        self.observe(input, effects, depth)
    }

    fn response(&mut self, input: &str, effects: Effects) -> Response {
        self.note(Detail::Datagrams, |player| player.describe_effects(input, &effects));
        let Effects { sent, events, outcome, refused } = effects;
        Response {
            sent: sent.into_iter().map(|sent| (sent.to.to_string(), sent.bytes)).collect(),
            events,
            outcome: outcome.unwrap_or_default(),
            refused,
            wake: self.wake(),
            unsent: self.node.has_unsent_entries,
        }
    }

    /// Lets the model check a step, and lets the peers reply to what the node sent.
    fn observe(&mut self, input: &Input, effects: Effects, depth: usize) -> Flow {
        let label = match (input, self.delivered.last()) {
            _ if self.detail < Detail::Datagrams => String::new(),
            (Input::Datagram { .. }, Some(datagram)) => datagram.describe(None),
            (Input::Tick, _) => "tick".to_owned(),
            _ => "call".to_owned(),
        };
        let response = self.response(&label, effects);
        let state = self.read_state()?;

        let sent = self.model.step((self.mono, self.peers.wall), input, &response, &state)?;
        self.just_read.clear();
        self.read_changes()?;

        let replies: Vec<Datagram> =
            sent.iter().filter_map(|sent| self.peers.receive(sent)).collect();
        let is_due = self.wake().is_some_and(|wake| wake <= self.mono);
        if is_due && !self.is_paused {
            self.call(&Input::Tick, depth)?;
        }

        if depth < MAX_DEPTH {
            for reply in replies {
                self.deliver(reply, depth + 1)?;
            }
        }
        Ok(())
    }

    /// Asks for the node's state, and counts its size as work.
    fn read_state(&mut self) -> Result<State, AdapterError> {
        let state = self.ask("state", json!({}))?;
        let count = |name: &str| state[name].as_object().map_or(0, serde_json::Map::len);
        self.work += WORK_PER_CALL + count("members") + count("entries");

        State::read_with(state, self.model.entries()).map_err(|why| AdapterError::Garbage {
            op: "state".to_owned(),
            got: pattern::short(&json!(why)),
            expected: "a state with valid `members`, `entries` and `counters`".to_owned(),
        })
    }

    fn ask(&mut self, op: &str, body: Value) -> Result<Value, AdapterError> {
        let now = self.now();
        self.node.ask(self.subject.adapter, now, op, body)
    }

    /// Reads the keys for which the model expects something new, and the digest if the store changed.
    fn read_changes(&mut self) -> Flow {
        let Changes { keys, has_new_digest } = self.reads.update(&self.model);
        let stride = keys.len().div_ceil(MAX_READS);
        for (place, key) in keys.iter().enumerate() {
            // Only a read shows whether a registration is hidden. The state shows all other entries.
            let is_registration = self.model.entries().get(key).is_some_and(|it| it.registered);
            if is_registration || place % stride == 0 {
                self.get(key)?;
            }
        }

        if has_new_digest && self.has_digest {
            match self.ask("digest", json!({"prefix": ""})) {
                Err(error) if error.is_unknown_op() => self.has_digest = false,
                response => self.model.check_digest(response?["digest"].as_str())?,
            }
        }
        Ok(())
    }

    fn get(&mut self, key: &str) -> Flow {
        // The model learns of a pause only with the next step.
        if !self.is_paused && self.just_read.insert(key.to_owned()) {
            let response = self.ask("get", json!({"key": key}))?;
            self.model.check_read((self.mono, self.peers.wall), key, &response["entry"])?;
        }
        Ok(())
    }

    /// Lets a stopped node leave once it has no unsent entries, or has waited for `MAX_WAIT`.
    fn leave_if_done(&mut self) -> Flow {
        let Some(since) = self.stopped else { return Ok(()) };
        let is_waiting = self.node.has_unsent_entries && self.mono - since < MAX_WAIT;
        if is_waiting { Ok(()) } else { self.leave() }
    }

    /// Lets the node leave, checks that it stays silent, and ends the sequence.
    fn leave(&mut self) -> Flow {
        if !self.subject.claims("membership") {
            return Err(End::Done);
        }

        self.resume()?;
        let now = self.now();
        let effects = self.node.command(self.subject.adapter, now, "leave", json!({}))?;
        let response = self.response("leave", effects);
        self.model.leave((self.mono, self.peers.wall), &response)?;

        let ping = self.peers.plain(0, &Body::Ping, &self.model);
        self.set_time(self.mono + MAX_WAIT);
        let datagram = json!({"from": ping.from, "datagram": hex::encode(ping.bytes())});
        for (op, body) in [("datagram", datagram), ("tick", json!({}))] {
            match self.ask(op, body) {
                Ok(effects) => {
                    self.model.check_silence(effects["sent"].as_array().map_or(0, Vec::len))?
                }
                // An adapter may refuse requests for a node that has left.
                Err(error) if !error.is_breakdown() => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(End::Done)
    }
}
