//! Checks a step's expectations about the node's members and entries.
//!
//! An expectation is *pending* while a reading may still have to confirm or refute it.

use serde_json::{Value, json};

use super::windows::Window;
use super::{Player, SLACK};
use crate::spec::fixtures::Expect;
use crate::udp::timeline::eligibility::is_visible;
use crate::udp::timeline::reading::{self, Intrusion, Observation, Subject};
use crate::verdict::{CaseError, Violation};

/// The pause between two readings of a step that waits, in milliseconds.
const POLL_INTERVAL: u64 = 25;
/// Until when a node may make the writes of its command line. Timelines with writes allow for that.
const WRITE_TIMEOUT: u64 = 500;

/// Expectations about the state, each with its pattern.
type Pending = Vec<(Subject, Value)>;

impl Player<'_> {
    /// Waits for the writes of the node's command line. Skips the timeline if the node delays them.
    pub(super) fn check_writes(&mut self) -> Result<(), CaseError> {
        let mut writes = self.vector.steps.iter().filter_map(|step| step.set.as_ref());
        let Some(last) = writes.next_back() else { return Ok(()) };
        let stored = [(Subject::StoredEntry(last.key.clone()), json!({}))];

        while let [Observation::Contradicts { .. }] =
            reading::read(&mut self.stage, &stored, Intrusion::None)?[..]
        {
            let now = self.stage.clock().planned();
            if self.stage.clock().is_late() {
                break;
            } else if now >= WRITE_TIMEOUT {
                let reason = "the node does not write {set} and {register} at its start";
                return Err(CaseError::Skipped(reason.to_owned()));
            }
            self.stage.wait_until(now + POLL_INTERVAL);
        }
        Ok(())
    }

    /// Reads the state shortly before a step that is about a timer, because the state may be as
    /// expected only until just before the step's time `at`.
    pub(super) fn look_ahead(&mut self, pending: &mut Pending, at: u64) -> Result<(), CaseError> {
        let step = &self.vector.steps[self.step];
        let is_about_timer = step.receive.is_none() && step.within == 0 && !step.paused;
        let has_time = at > self.last_input.max(self.stage.clock().planned()) + SLACK;

        if is_about_timer && has_time && !pending.is_empty() {
            self.stage.wait_until(at - SLACK);
            let observations = self.look(pending)?;
            keep_contradicted(pending, &observations);
        }
        Ok(())
    }

    /// Reads the state until it is as expected. Returns how much of `within` that has taken.
    pub(super) fn wait_for(
        &mut self,
        expect: &Expect,
        mut pending: Pending,
        at: u64,
        within: u64,
    ) -> Result<u64, CaseError> {
        // Without a visible sign of the event, the step has to allow for the slowest correct node.
        let has_sign = is_visible(&Expect { not_sent: Vec::new(), ..expect.clone() });

        // A slow reply must not be taken for a reply to the next input.
        let step = &self.vector.steps[self.step];
        let reply_time = if step.receive.is_some() || step.leave { self.slack_after() } else { 0 };

        let mut time = at;
        while !self.stage.clock().is_late() {
            let observations = self.look(&mut pending)?;
            let has_happened = || has_sign && pending.is_empty() && self.is_sent(expect, time);
            let awaits_event = time < at + within && !has_happened();
            let awaits_reply = time < at + reply_time && !self.is_sent(expect, time);
            let is_over = time >= at + within + self.slack_after();

            if !awaits_event && !awaits_reply {
                keep_contradicted(&mut pending, &observations);
                match observations.into_iter().find(Observation::contradicts) {
                    Some(Observation::Contradicts { expected, actual, evidence }) if is_over => {
                        let violation =
                            Violation::new(self.requirement_of(self.step), expected, actual);
                        let error = Violation { evidence, ..violation }.into();
                        // Only contradicted expectations are pending now, and this one is the
                        // first.
                        self.note_miss(at + within, &error, |claim| pending[0].0.is_in(claim));
                        return Err(error);
                    }
                    // The node still has time to correct the contradiction.
                    Some(_) => {}
                    None => return Ok(within.min(time - at)),
                }
            }

            time = self.stage.clock().planned().max(time + POLL_INTERVAL);
            self.stage.wait_until(time);
        }
        Ok(0)
    }

    /// Returns whether the node has sent what `expect` asks for, between the last `expect` and
    /// `time`.
    fn is_sent(&self, expect: &Expect, time: u64) -> bool {
        let expect = Expect { sent: expect.sent.clone(), ..Expect::default() };
        let end = self.mark(time);
        self.check_window(&Window::between(self.step, expect, self.checked, end)).is_ok()
    }

    /// Reads the state, and removes the expectations that hold. Returns the observations about the rest.
    fn look(&mut self, pending: &mut Pending) -> Result<Vec<Observation>, CaseError> {
        if pending.is_empty() {
            return Ok(Vec::new());
        }

        let intrusion = self.intrusion();
        let mut observations = reading::read(&mut self.stage, pending, intrusion)?;
        self.checks += observations.iter().filter(|seen| **seen != Observation::Invisible).count();
        self.confirmed += observations.iter().filter(|seen| seen.is_settled()).count();
        for ((subject, _), seen) in pending.iter().zip(&observations) {
            if *seen == Observation::Holds {
                self.note_held(self.step, |claim| subject.is_in(claim));
            }
        }

        keep_where(pending, &observations, |seen| !seen.is_settled());
        observations.retain(|seen| !seen.is_settled());
        Ok(observations)
    }

    /// Returns what a reading may do to the node without disturbing the rest of the timeline.
    fn intrusion(&self) -> Intrusion {
        let steps = &self.vector.steps;
        let step = &steps[self.step];
        let counts_datagrams = step.expect.as_ref().is_some_and(|expect| !expect.sent.is_empty());
        if counts_datagrams && self.stage.clock().planned() < step.at + self.postponed {
            return Intrusion::None;
        }

        let next_probe_at = step.at + self.stage.layout.probe_gap() + SLACK;
        match steps.get(self.step + 1) {
            None if !counts_datagrams => Intrusion::Join,
            Some(next) if next.at < next_probe_at => Intrusion::None,
            _ => Intrusion::Probe,
        }
    }
}

/// Drops the expectations that may hold now, because a later reading could not refute that.
fn keep_contradicted(pending: &mut Pending, observations: &[Observation]) {
    keep_where(pending, observations, Observation::contradicts);
}

/// Keeps each expectation whose observation, at the same index, satisfies `is_kept`.
fn keep_where(
    pending: &mut Pending,
    observations: &[Observation],
    is_kept: fn(&Observation) -> bool,
) {
    for (expectation, observation) in std::mem::take(pending).into_iter().zip(observations) {
        if is_kept(observation) {
            pending.push(expectation);
        }
    }
}
