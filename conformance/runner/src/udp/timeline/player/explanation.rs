//! Notes what has happened in an attempt, and tells when it has failed.

use std::ops::Range;

use serde_json::Value;

use super::Player;
use crate::udp::timeline::reading::Subject;
use crate::verdict::CaseError;
use crate::virtual_time::{Claim, Miss, PlayedStep};

/// How many of the last inputs the report shows as datagrams.
const SHOWN_INPUTS: usize = 2;

impl<'a> Player<'a> {
    /// Notes that the current step begins. A late attempt does not wait for the step's time `at`.
    pub(super) fn note_step(&mut self, at: u64) {
        let at_ms = at.min(self.stage.now());
        self.playback.steps.push(PlayedStep { at_ms, ..PlayedStep::default() });
    }

    /// Notes that the node gets a datagram or a signal of the current step.
    pub(super) fn note_call(&mut self) {
        let now = self.stage.now();
        if let Some(step) = self.playback.steps.last_mut() {
            step.at_ms = now;
            step.calls += 1;
        }
    }

    /// Notes that the player is done with the expectations of the current step about the state.
    pub(super) fn note_checked(&mut self, at: u64) {
        let now = self.stage.now();
        if let Some(step) = self.playback.steps.last_mut() {
            step.checked_ms = Some(at.min(now));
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
        error: &CaseError,
        is_meant: impl Fn(&Claim<'_>) -> bool,
    ) {
        let claim = self.claims(self.step).iter().position(is_meant);
        if let (CaseError::Violated(violation), Some(claim)) = (error, claim) {
            let expected = violation.expected.clone();
            self.playback.misses.push(Miss { step: self.step, claim, at_ms, expected });
        }
    }

    pub(super) fn claims(&self, step: usize) -> Vec<Claim<'a>> {
        self.vector.timeline.steps[step].expect.as_ref().map(Claim::all).unwrap_or_default()
    }

    /// Completes the playback once the attempt is over.
    pub(super) fn note_end(&mut self) {
        self.playback.ended_ms = Some(self.stage.now());
        // A reading can come before the time of its step, so it was noted apart from that step.
        for (step, claim) in &self.held {
            if let Some(played) = self.playback.steps.get_mut(*step) {
                played.held.insert(*claim);
            }
        }
    }

    /// Adds the time and the last inputs to a violation.
    pub(super) fn explain(&self, error: CaseError) -> CaseError {
        let when = match &self.failed_window {
            Some(Range { start, end }) if start < end => format!("between {start} and {end} ms"),
            Some(Range { end, .. }) => format!("at {end} ms"),
            None => format!("at {} ms", self.stage.now()),
        };
        let mut violation = match error.map_actual(|actual| format!("{when}: {actual}")) {
            CaseError::Violated(violation) => violation,
            error => return error,
        };

        let steps = &self.vector.timeline.steps[..=self.step];
        let inputs = steps.iter().filter(|step| step.receive.is_some()).count();
        let delivered =
            self.stage.evidence.iter().take(inputs).skip(inputs.saturating_sub(SHOWN_INPUTS));
        violation.evidence.splice(0..0, delivered.cloned());
        CaseError::Violated(violation)
    }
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
