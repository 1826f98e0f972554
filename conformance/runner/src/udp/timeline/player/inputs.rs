//! Gives the node the datagrams and signals of a step.

use std::net::SocketAddr;

use serde_json::{Map, Value, json};

use super::{Player, SLACK};
use crate::spec::fixtures::{Arrival, TimelineStep};
use crate::udp::timeline::Signal;
use crate::udp::timeline::reading::{Observation, Subject};
use crate::udp::timeline::stage::{HANDLING, Stage};
use crate::verdict::CaseError;

/// How long a step waits for the leave message after SIGTERM, in milliseconds. A slower node
/// violates no rule, but the states of its members would change meanwhile, so the timeline is
/// skipped.
const LEAVE_TIMEOUT: u64 = 1_000;
/// After a longer stall, in milliseconds, an ALIVE sender can be DEAD before the node reads its
/// input.
const MAX_STALL: u64 = 2_400;

impl Player<'_> {
    /// Waits until `at`, and does what the step says. Returns the time from which the step's
    /// expectations count, which is later than `at` if the node has taken a while to leave.
    pub(super) fn act(&mut self, step: &TimelineStep, at: u64) -> Result<u64, CaseError> {
        if step.paused {
            self.pause_until(at)?;
        }
        self.stage.wait_until(at);
        self.note_step(at);
        if step.paused {
            self.stage.settle()?;
        }

        let changes_peers =
            !(step.silence.is_empty() && step.speak.is_empty() && step.change.is_empty());
        if changes_peers || step.receive.is_some() {
            self.give_input(step, at)?;
        }

        for _ in [step.stop, step.leave].into_iter().filter(|is_set| *is_set) {
            self.note_call();
            self.stage.signal(Signal::Terminate);
        }
        if step.leave {
            return Ok(at + self.wait_for_leave(at)?);
        }
        Ok(at)
    }

    fn pause_until(&mut self, at: u64) -> Result<(), CaseError> {
        self.stage.signal(Signal::Pause);
        let paused = self.stage.now();
        self.stage.wait_until(at);
        let has_run = self.stage.seen.last().is_some_and(|seen| seen.datagram.at > paused + SLACK);
        self.stage.signal(Signal::Resume);

        if has_run {
            return Err(CaseError::Skipped("SIGSTOP does not reach the node".to_owned()));
        }
        Ok(())
    }

    /// Waits for the first leave message, and postpones the later steps. Returns how long it waited.
    fn wait_for_leave(&mut self, at: u64) -> Result<u64, CaseError> {
        self.stage.run_until(self.stage.now() + LEAVE_TIMEOUT, Stage::is_gone);
        if !self.stage.is_gone() {
            let reason = format!("the node does not leave within {LEAVE_TIMEOUT} ms of SIGTERM");
            return Err(CaseError::Skipped(reason));
        }

        let waited = self.stage.now().saturating_sub(at);
        self.postponed += waited;
        self.stage.wait_until(at + waited + HANDLING);
        Ok(waited)
    }

    /// Changes the peers as the step says, and delivers the step's datagram.
    pub(super) fn give_input(&mut self, step: &TimelineStep, at: u64) -> Result<(), CaseError> {
        self.stage.peers.change(step)?;
        let Stage { peers, answering_peers, .. } = &mut self.stage;
        answering_peers.retain(|address| peers.get(*address).is_some_and(|peer| peer.answers));

        self.last_input = at;
        self.drift = self.drift.max(self.stage.clock().planned().saturating_sub(at));

        let Some(arrival) = &step.receive else { return Ok(()) };
        if !self.continues_greetings(self.step) {
            self.stage.let_replies_settle();
        }
        self.stage.measure_delay();
        let began = self.stage.now();
        if self.step < self.untimed_steps && !self.is_on_time() {
            self.end_untimed_steps_unless_member(arrival)?;
        }

        self.stage.sender = Some(arrival.from);
        let datagram = self.datagram(step, arrival)?;
        self.note_call();
        self.stage.deliver(arrival.from, datagram);
        if !self.continues_greetings(self.step + 1) {
            self.stage.settle()?;
            self.stage.sender = None;
        }

        if self.stage.now() > began + MAX_STALL {
            self.untimed_steps = 0;
        }
        Ok(())
    }

    /// A late node may not have the sender as a member, and would rightly ignore its entries.
    fn end_untimed_steps_unless_member(&mut self, arrival: &Arrival) -> Result<(), CaseError> {
        let sender = arrival.message.as_ref().and_then(address_of).unwrap_or(arrival.from);
        if self.stage.peers.get(sender).is_none() {
            return Ok(());
        }

        let member = [(Subject::Member(sender), json!({"state": "ALIVE"}))];
        if !self.read_once_caught_up(&member)?.iter().all(Observation::is_settled) {
            self.untimed_steps = 0;
        }
        Ok(())
    }

    /// Returns whether a step and the one before it are empty GOSSIPs of different peers at the same
    /// time. Their order does not matter, and a long series of them must not take long.
    fn continues_greetings(&self, index: usize) -> bool {
        let greeter = |step: &TimelineStep| {
            let arrival = step.receive.as_ref().filter(|arrival| is_greeting(arrival))?;
            self.stage.peers.get(arrival.from).map(|peer| peer.address)
        };
        let steps = &self.vector.steps;
        let pair = index.checked_sub(1).and_then(|previous| steps.get(previous..=index));
        let Some([first, second]) = pair else { return false };

        // Until the host has a member, the node probes only one of its addresses (MGP1-DIS-006).
        !self.stage.answers.is_empty()
            && first.at == second.at
            && first.expect.is_none()
            && greeter(first).zip(greeter(second)).is_some_and(|(one, other)| one != other)
    }

    /// Returns the datagram of a step, and notes what it tells the node about its sender.
    fn datagram(&mut self, step: &TimelineStep, arrival: &Arrival) -> Result<Vec<u8>, CaseError> {
        let Some(message) = &arrival.message else {
            let digits = arrival.datagram.as_deref().unwrap_or_default();
            return hex::decode(digits).map_err(|why| CaseError::Invalid(why.to_string()));
        };

        let requirement = self.requirement_of(self.step);
        let message =
            self.stage.peers.fill_in(message, arrival.from, self.stage.wall(), requirement)?;
        let outcome = step.expect.as_ref().and_then(|expect| expect.outcome.as_ref());
        let is_rejected = outcome.is_some_and(|outcome| outcome["verdict"] == "rejected");
        if !is_rejected && let Some(sender) = address_of(&message) {
            self.note_accepted(sender, &message);
        }
        Ok(self.stage.layout.datagram(&message))
    }

    /// Notes a message of the script that may change what the node knows about its sender.
    fn note_accepted(&mut self, sender: SocketAddr, message: &Value) {
        self.stage.sender = Some(sender);

        let last_answer = self.stage.answers.get(&sender);
        let has_restarted =
            last_answer.is_some_and(|answer| answer["updated"] != message["updated"]);
        if message["type"] == "PONG" {
            self.stage.note_answer(sender, message);
        }
        if has_restarted || message["type"] == "PONG" || message["type"] == "MEMBERSHIP" {
            self.stage.uncertain_peers.insert(sender);
        }
    }
}

fn address_of(message: &Value) -> Option<SocketAddr> {
    message["address"].as_str()?.parse().ok()
}

/// Returns whether a datagram only makes its sender known: a GOSSIP with no content and no own envelope.
fn is_greeting(arrival: &Arrival) -> bool {
    let Some(Value::Object(message)) = &arrival.message else { return false };
    message.iter().all(|(name, value)| match name.as_str() {
        "type" => value == "GOSSIP",
        "data" => value.as_object().is_some_and(Map::is_empty),
        _ => false,
    })
}
