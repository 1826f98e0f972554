//! Plays a sequence on one node, and shows the model every request and response.
//!
//! An *action* of the sequence causes any number of *steps*. A step is one request to the adapter,
//! such as a tick or a datagram. After each step, the model checks the response and the node's
//! state, the player reads the keys that have changed, and the peers reply to what the node sent.
//! A reply is a step too, whose *depth* is one more than the depth of the step that caused it.

mod actions;
mod narration;
mod reading;
mod shown_datagrams;
mod trial;

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde_json::{Value, json};

pub use self::narration::Detail;
use self::shown_datagrams::EarlierDatagram;
pub use self::trial::Played;
pub use self::trial::{End, Trial};
use super::Subject;
use super::peers::{Datagram, Peers};
use super::sequence::{Action, Body, Sequence};
use crate::implementation::AdapterError;
use crate::oracle::model::{Input, Model, Reads, Response, Time};
use crate::trace::Step;
use crate::verdict::CaseError;
use crate::virtual_time::{AdapterNode, Effects, Now, WALL};

/// The monotonic time at which a node starts. It is not 0, which some nodes use for "never".
const START: Time = 5_000;
/// The longest time for which a stopping node is kept waiting.
const MAX_WAIT: Time = 5_000;
/// A sequence ends early after this many requests, because a node can ask for any number of ticks.
const MAX_CALLS: usize = 100_000;
/// The depth of a step that is not a peer's reply.
const TOP_LEVEL: usize = 0;
/// How often replies of peers can cause further replies within one millisecond.
const MAX_DEPTH: usize = 4;

/// A sequence continues for as long as this is `Ok`.
type Flow<T = ()> = Result<T, End>;

/// The node, its model and its peers during one sequence.
struct Player<'a, 'b> {
    subject: &'a mut Subject<'b>,
    node: AdapterNode,
    node_id: String,
    /// A wait ends early after this many ticks.
    max_ticks: usize,
    model: Model,
    peers: Peers,
    /// The node's monotonic clock.
    mono: Time,
    /// How far the node's wall clock is ahead.
    clock: Time,
    /// Whether the node has had no tick since a pause.
    is_paused: bool,
    /// The monotonic time of the first `stop`.
    stopped: Option<Time>,
    /// The number of steps so far.
    calls: usize,
    /// See [`Played::work`].
    work: usize,
    /// Where the next turn of rereads starts among the registrations.
    rereads: usize,
    /// All datagrams that the node has received, in order.
    delivered: Vec<Datagram>,
    reads: Reads,
    /// The keys that were read since the last step or change of the clocks.
    just_read: BTreeSet<String>,
    /// Whether the adapter knows the operation `digest`.
    has_digest: bool,
    detail: Detail,
    /// What has happened so far, in words.
    steps: Vec<Step>,
    /// The node's datagrams in the steps that have passed, if the actions are put into words.
    earlier_datagrams: Vec<EarlierDatagram>,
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
            ending: None,
        };

        let flow = self.play_into(implemented, sequence, detail, &mut played);
        let end = flow.err().unwrap_or(End::Done);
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
            played.steps = narration::start(wall, &config);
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
            earlier_datagrams: Vec::new(),
        };

        let mut actions = 0;
        let end = player.observe(&Input::Create, effects, TOP_LEVEL).and_then(|()| {
            sequence.actions.iter().try_for_each(|action| {
                actions += 1;
                player.act(action)
            })
        });
        let mut ending = None;
        if let Err(End::Violated(finding)) = &end {
            player.note_failure(finding);
            ending = Some(finding.check);
        }

        let Player { node, model, calls, work, steps, .. } = player;
        *played = Played {
            findings: model.advice(),
            reached: model.reached(),
            actions,
            calls,
            work,
            steps,
            ending,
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

    /// A delivered datagram, counted back from the last one.
    fn earlier(&self, ago: usize) -> Option<&Datagram> {
        self.delivered.iter().rev().nth(ago)
    }

    fn wake(&self) -> Option<Time> {
        self.node.wake.and_then(|wake| Time::try_from(wake).ok())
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
        self.call(&Input::Tick, TOP_LEVEL)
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
                let invalid = |_| CaseError::Invalid(format!("{from} is not an address"));
                let from = from.parse().map_err(invalid)?;
                node.datagram(adapter, now, from, bytes)?
            }
            Input::Set { key, value, registered } => {
                let body = json!({"key": key, "value": value, "registered": registered});
                node.command(adapter, now, "set", body)?
            }
            Input::Delete { key } => node.command(adapter, now, "delete", json!({"key": key}))?,
            Input::Stop => match node.command(adapter, now, "stop", json!({})) {
                Err(CaseError::Adapter(error)) if error.is_unknown_op() => return self.leave(),
                effects => effects?,
            },
        };
        self.observe(input, effects, depth)
    }

    /// Notes the effects of a step under this label, and converts them for the model.
    fn response(&mut self, label: &str, effects: Effects) -> Response {
        self.note(Detail::Datagrams, |player| player.describe_effects(label, &effects));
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

        let checked = self.model.step((self.mono, self.peers.wall), input, &response, &state);
        let sent = checked
            .inspect_err(|finding| self.note_failed_step(finding, input, &response, depth))?;
        self.note_passed_step(&response);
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

    fn ask(&mut self, op: &str, body: Value) -> Result<Value, AdapterError> {
        let now = self.now();
        self.node.ask(self.subject.adapter, now, op, body)
    }

    /// Lets a stopped node leave once it has no unsent entries, or has waited for `MAX_WAIT`.
    fn leave_if_done(&mut self) -> Flow {
        let Some(since) = self.stopped else { return Ok(()) };
        let is_waiting = self.node.has_unsent_entries && self.mono - since < MAX_WAIT;
        if is_waiting {
            return Ok(());
        }
        self.note(Detail::Actions, |player| player.describe(&Action::Leave));
        self.leave()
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

        // A node that has left must send nothing, whatever it receives and however long it waits.
        let ping = self.peers.plain(0, &Body::Ping, &self.model);
        self.set_time(self.mono + MAX_WAIT);
        self.note(Detail::Actions, |_| {
            format!("{}, and the node gets a tick", ping.describe(None))
        });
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
