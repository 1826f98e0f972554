//! An executable model of version 1.1, which watches every input and output of one node.
//!
//! For each request to the node's adapter, [`Model::step`] does four things:
//!
//! 1. It applies the input, as the pseudocode of chapter 19 does.
//! 2. It compares its members, entries and counters with the node's. A difference needs a rule that
//!    permits it now, such as expiry or renewal, and the model then adopts the node's state.
//! 3. It checks that every datagram has a reason and the right content, and that no reply is missing.
//! 4. It checks that nothing is overdue.
//!
//! The model has no tick and makes no choices. It reads the node's choices from its output, keeps a
//! range for each number that it cannot see, and keeps a set of hypotheses about the exchanges.
//!
//! | module | chapter |
//! |---|---|
//! | `envelope` | 2 to 4: what every datagram has in common |
//! | `members`, `probes` | 5: the member list, and whom a node probes |
//! | `store`, `registrations` | 6 |
//! | `dissemination`, `room` | 7 |
//! | `sync` | 8: responses and exchanges |
//! | `errors` | 10: rejections and counters |
//! | `recovery` | 16 |
//! | `networks` | 17 |
//! | `leases` | 18 |
//!
//! Each rule is a [`Check`], named after its requirement. Each freedom that the specification leaves
//! is a function or a field whose comment begins with "Freedom". Sealing, version 0 and saved state
//! are not modeled.

#[macro_use]
mod checks;
mod config;
mod dissemination;
mod envelope;
mod errors;
mod leases;
mod members;
mod networks;
mod observation;
mod probes;
mod proven;
mod recovery;
mod registrations;
mod room;
mod store;
mod sync;
mod time;

use std::collections::BTreeSet;

use serde_json::Value;

pub use self::checks::{Check, Finding};
use self::checks::{Checked, Ledger};
pub use self::config::BEHAVIOR_PROFILES;
use self::config::Config;
pub use self::observation::{Input, Message, MessageType, Response, Sent, State};
pub use self::proven::PROVEN;
pub use self::store::Stored;
pub use self::time::Time;
use self::time::{Deadlines, Timers};

/// What the specification allows one node to do next.
#[derive(Clone)]
pub struct Model {
    config: Config,
    ledger: Ledger,
    /// The monotonic time and the wall clock of the current step.
    now: Time,
    wall: Time,
    /// The monotonic time and the wall clock of the node's start.
    started: Time,
    updated: Time,
    run: Option<String>,
    timers: Timers,
    deadlines: Deadlines,
    members: members::Members,
    probes: probes::Probes,
    entries: store::Entries,
    registrations: registrations::Registrations,
    gossip: dissemination::Gossip,
    exchanges: sync::Exchanges,
    counters: errors::Counters,
    recovery: recovery::Recovery,
    leases: leases::Leases,
    step: Step,
}

/// What the model knows only about the current step.
#[derive(Clone, Default)]
struct Step {
    /// The state before the step. A node may answer before or after it applies a message.
    members_before: members::List,
    entries_before: store::Entries,
    leases_before: leases::Leases,
    /// The datagram of this step, unless it was rejected.
    received: Option<Received>,
    is_rejected: bool,
    is_stop: bool,
    changes: store::Changes,
    counts: errors::Counts,
    triggers: Vec<recovery::Trigger>,
}

/// A message that the node accepted.
#[derive(Clone)]
struct Received {
    message: Message,
    /// The true UDP source address.
    from: String,
    /// When the message was sent, by the node's monotonic time. `None` if the sender is unverified.
    sent: Option<Time>,
}

impl Model {
    /// Creates the model of a node with this `config` of the adapter protocol. The model expects
    /// the behavior of the `implemented` profiles, but checks only the requirements of the
    /// `claimed` ones. The first step must be [`Input::Create`], at the same time.
    pub fn new(
        config: &Value,
        claimed: &[String],
        implemented: &[String],
        (mono, wall): (Time, Time),
    ) -> Self {
        let config = Config::read(config, implemented);
        Self {
            ledger: Ledger::new(claimed),
            now: mono,
            wall,
            started: mono,
            updated: wall,
            run: None,
            timers: Timers::new(mono),
            deadlines: Deadlines::default(),
            members: members::Members::default(),
            probes: probes::Probes::default(),
            entries: store::Entries::new(),
            registrations: registrations::Registrations::default(),
            gossip: dissemination::Gossip::default(),
            exchanges: sync::Exchanges::new(&config),
            counters: errors::Counters::default(),
            recovery: recovery::Recovery::default(),
            leases: leases::Leases::new(mono + config.lease),
            step: Step::default(),
            config,
        }
    }

    /// Checks one request and its response, given the node's state afterwards. Returns the messages
    /// that the node sent.
    ///
    /// The caller must tick the node at each `wake`, unless it pauses the node. After a pause, the
    /// only input that may come before the tick is a PING, PONG, MEMBERSHIP or GOSSIP without entries.
    ///
    /// # Errors
    /// The first violation that can fail a run. The model cannot continue afterwards.
    pub fn step(
        &mut self,
        (mono, wall): (Time, Time),
        input: &Input,
        response: &Response,
        state: &State,
    ) -> Result<Vec<Sent>, Finding> {
        self.begin_step(mono, wall, input);
        let without_networks = self.without_networks(input);
        self.check_in_either_order(input, response, state).map_err(|finding| {
            let is_explained = without_networks.is_some_and(|mut model| {
                model.check_in_either_order(input, response, state).is_ok()
            });
            if is_explained { networks::unproved(finding) } else { finding }
        })
    }

    fn check_in_either_order(
        &mut self,
        input: &Input,
        response: &Response,
        state: &State,
    ) -> Checked<Vec<Sent>> {
        let other_order = self.with_timers_first(input, response, state);
        let warnings = self.ledger.warnings();
        let result = self.check_step(input, response, state);
        let is_explained = result.is_ok() && self.ledger.warnings() == warnings;
        let Some(mut other) = other_order.filter(|_| !is_explained) else { return result };
        match other.check_step(input, response, state) {
            Ok(sent) if result.is_err() || other.ledger.warnings() < self.ledger.warnings() => {
                *self = other;
                Ok(sent)
            }
            _ => result,
        }
    }

    /// Freedom: a node may run timers that are due before it handles a datagram or a local write.
    /// Returns the model in which it did, if that makes a difference.
    fn with_timers_first(&self, input: &Input, response: &Response, state: &State) -> Option<Self> {
        if matches!(input, Input::Create | Input::Tick) {
            return None;
        }
        let (losses, writes) = (self.reported_losses(response), self.due_writes(&state.entries));
        (!losses.is_empty() || !writes.is_empty()).then(|| {
            let mut model = self.clone();
            model.apply_losses(&losses);
            model.apply_due_writes(&writes);
            model
        })
    }

    fn begin_step(&mut self, mono: Time, wall: Time, input: &Input) {
        self.set_clocks((mono, wall));
        self.step = Step {
            members_before: self.members.list.clone(),
            entries_before: self.entries.clone(),
            leases_before: self.leases.clone(),
            is_stop: matches!(input, Input::Stop),
            ..Step::default()
        };
        self.notice_pause();
    }

    fn check_step(
        &mut self,
        input: &Input,
        response: &Response,
        state: &State,
    ) -> Checked<Vec<Sent>> {
        let refused = response.refused.as_deref();
        match input {
            Input::Create | Input::Tick => {}
            Input::Datagram { from, bytes } => self.receive(from, bytes, response, state)?,
            Input::Set { key, value, registered } => {
                self.set(key, value, *registered, refused, &state.entries)?
            }
            Input::Delete { key } => self.delete(key, refused)?,
            Input::Stop => self.stop(),
        }

        self.compare_members(state)?;
        let sent = self.read_datagrams(response)?;
        self.advance_exchanges(&sent, &state.entries);
        self.compare_store(&state.entries)?;
        self.compare_counters(state)?;
        self.compare_reports(response)?;

        self.check_silence_after_rejection(&sent)?;
        self.check_destinations(&sent)?;
        self.check_replies(&sent)?;
        self.check_broadcast(&sent)?;
        self.check_probes(&sent)?;
        self.check_requests(&sent, state.synchronized)?;
        self.check_waiting(&sent, response)?;

        self.timers.note(self.now, input, response);
        if !self.timers.is_paused() {
            self.check_deadlines()?;
        }
        Ok(sent)
    }

    /// RECEIVE of chapter 19.
    fn receive(&mut self, from: &str, bytes: &[u8], response: &Response, state: &State) -> Checked {
        let Some((message, source)) = self.accept(from, bytes, response)? else { return Ok(()) };
        if message.kind == MessageType::Pong {
            self.receive_pong(&message, &source, state)?;
        }
        let sent = self.verify_sender(&message, &source);
        if let Some(sent) = sent {
            if self.is_sign_of_life(&message, from) {
                self.note_sign_of_life(&source, sent);
            }
            self.receive_heartbeats(&message, sent);
            self.accept_leases(&message);
            let skipped = self.merge(&message, from != source);
            self.check_skipped(&message, skipped, response)?;
            self.note_request(&message);
        } else {
            self.ignore_contents(&message);
        }
        self.step.received = Some(Received { message, from: from.to_owned(), sent });
        Ok(())
    }

    fn check_deadlines(&mut self) -> Checked {
        self.member_deadlines()?;
        self.probe_deadlines()?;
        self.store_deadlines()?;
        self.registration_deadlines()?;
        self.gossip_deadlines()?;
        self.recovery_deadlines()?;
        self.deadlines.end_step();
        Ok(())
    }

    /// The node's `updated`.
    pub fn updated(&self) -> Time {
        self.updated
    }

    /// The checks that have applied to the node so far.
    pub fn reached(&self) -> BTreeSet<Check> {
        self.ledger.reached()
    }

    /// The checks that have warned so far, each with its first violation.
    pub fn advice(&self) -> Vec<Finding> {
        self.ledger.advice()
    }
}
