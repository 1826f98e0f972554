//! Notes what has happened in an attempt, and tells when it has failed.

use serde_json::Value;

use super::Player;
use crate::oracle::{decode, sealed};
use crate::udp::timeline::reading::Subject;
use crate::verdict::{CaseError, Direction, LoggedDatagram, Violation};
use crate::virtual_time::{Claim, Miss, PlayedStep, add_triggers, with_period};

impl<'a> Player<'a> {
    /// Notes that the current step begins. A late attempt does not wait for the step's time `at`.
    pub(super) fn note_step(&mut self, at: u64) {
        let at_ms = at.min(self.peers.now());
        self.playback.steps.push(PlayedStep { at_ms, ..PlayedStep::default() });
    }

    /// Notes that the node gets a datagram or a signal of the current step.
    pub(super) fn note_call(&mut self) {
        let now = self.peers.now();
        if let Some(step) = self.playback.steps.last_mut() {
            step.at_ms = now;
            step.calls += 1;
        }
    }

    /// Notes that the player is done with the expectations of the current step about the state.
    pub(super) fn note_checked(&mut self, at_ms: u64) {
        if let Some(step) = self.playback.steps.last_mut() {
            step.checked_ms = Some(at_ms);
        }
    }

    /// Notes that a peer has seen the claims of a step hold that satisfy `is_meant`.
    pub(super) fn note_held(&mut self, step: usize, is_meant: impl Fn(&Claim<'_>) -> bool) {
        for (index, claim) in self.claims(step).iter().enumerate() {
            if is_meant(claim) && is_visible_in_full(claim) {
                self.held.push((step, index));
            }
        }
    }

    /// Notes that the claim of the current step that satisfies `is_meant` has failed with `error`.
    pub(super) fn note_miss(
        &mut self,
        at_ms: u64,
        error: &mut CaseError,
        is_meant: impl Fn(&Claim<'_>) -> bool,
    ) {
        let claim = self.claims(self.step).iter().position(is_meant);
        if let (CaseError::Violated(violation), Some(claim)) = (error, claim) {
            self.playback.note_miss(Miss { step: self.step, claim, at_ms }, violation);
        }
    }

    /// Completes and notes the violation for a reading that contradicts the current step.
    pub(super) fn contradiction(
        &mut self,
        at_ms: u64,
        subject: &Subject,
        mut violation: Violation,
        found: Option<Value>,
    ) -> CaseError {
        if let Some(claim) = self.claims(self.step).into_iter().find(|claim| subject.is_in(claim)) {
            violation.topic = claim.topic();
            violation.difference = found.and_then(|found| claim.difference(Some(&found)));
        }
        // A PONG without heartbeats only ends a reading, and says nothing about a member.
        if matches!(subject, Subject::Member(_)) {
            violation.evidence.retain(|datagram| !is_bare_answer(datagram));
        }
        let mut readings = violation.evidence.iter();
        violation.deciding = readings.rfind(|it| it.direction == Direction::Sent).cloned();

        let mut error = violation.into();
        self.note_miss(at_ms, &mut error, |claim| subject.is_in(claim));
        error
    }

    pub(super) fn claims(&self, step: usize) -> Vec<Claim<'a>> {
        self.vector.steps[step].expect.as_ref().map_or_default(Claim::all)
    }

    /// Completes the playback once the attempt is over.
    pub(super) fn note_end(&mut self) {
        self.playback.ended_ms = Some(self.peers.now());
        // A reading can come before the time of its step, so it was noted apart from that step.
        for (step, claim) in &self.held {
            if let Some(played) = self.playback.steps.get_mut(*step) {
                played.held.insert(*claim);
            }
        }
    }

    /// Adds the times and the inputs that have led to a violation.
    pub(super) fn explain(&mut self, error: CaseError) -> CaseError {
        let CaseError::Violated(mut violation) = error else { return error };
        violation.step.get_or_insert(self.step);
        let miss = self.playback.miss_of(&violation);

        let now = self.peers.now();
        let when = match (&self.failed_window, miss) {
            (Some(period), _) => {
                violation.expected = with_period(&violation.expected, period);
                format!("at {} ms", period.end)
            }
            (None, Some(miss)) if miss.at_ms < now => {
                // An input can be later than the planned time of the check that follows it.
                let input_ms = self.playback.steps.last().map_or(0, |step| step.at_ms);
                let began = miss.at_ms.max(input_ms);
                format!("at {now} ms, in the last reading for the check at {began} ms")
            }
            (None, _) => format!("at {now} ms"),
        };
        violation.actual = format!("{when}: {}", violation.actual);

        let steps = &self.vector.steps[..=self.step];
        let count = steps.iter().filter(|step| step.receive.is_some()).count();
        let inputs = &self.peers.evidence[..count.min(self.peers.evidence.len())];
        self.playback.left_out = add_triggers(&mut violation.evidence, inputs);
        CaseError::Violated(violation)
    }
}

fn is_bare_answer(datagram: &LoggedDatagram) -> bool {
    let decoded = decode(&sealed::readable(&datagram.bytes));
    decoded.kind().is_pong() && decoded.json()["data"]["heartbeats"].is_null()
}

/// A peer sees the state of a member, but none of its other fields.
fn is_visible_in_full(claim: &Claim<'_>) -> bool {
    match claim {
        Claim::Member(_, Value::Object(fields)) => fields.keys().all(|name| name == "state"),
        _ => true,
    }
}

impl Subject {
    /// Returns whether a claim is about this subject.
    pub(super) fn is_in(&self, claim: &Claim<'_>) -> bool {
        match (self, *claim) {
            (Self::Member(member), Claim::Member(address, _)) => member.to_string() == address,
            (Self::MemberCount, Claim::Count(table, _)) => table == "members",
            (Self::EntryCount, Claim::Count(table, _)) => table != "members",
            (Self::StoredEntry(subject), Claim::Entry(key, _))
            | (Self::VisibleEntry(subject), Claim::Read(key, _)) => subject == key,
            _ => false,
        }
    }
}
