//! What a player notes while it plays a timeline, so that a report can show the real course.
//!
//! A playback has no sentences while the node passes, so it costs almost nothing.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde_json::Value;

use crate::verdict::Violation;

/// How far one play of a timeline got, and when. Times are milliseconds.
#[derive(Debug, Clone, Default)]
pub struct Playback {
    /// When the node started.
    pub began_ms: u64,
    /// The node's first probes, once the player has waited for them.
    pub first_probes: Option<FirstProbes>,
    /// The steps that have begun, in the order of the script.
    pub steps: Vec<PlayedStep>,
    /// What has held after the last step, as in "expect that …".
    pub further_checks: Vec<String>,
    /// The node's events about its members and its initial sync. A process has none.
    pub changes: Vec<Change>,
    /// The claims that have failed. At most one of them has ended the play.
    pub misses: Vec<Miss>,
    /// How many of the datagrams that were counted for the failed claim its evidence lacks.
    pub left_out: usize,
    /// When the play ended, if that is known.
    pub ended_ms: Option<u64>,
}

/// The addresses that a node had probed before the first step.
#[derive(Debug, Clone)]
pub struct FirstProbes {
    pub at_ms: u64,
    pub to: BTreeSet<SocketAddr>,
}

/// A step that has begun.
#[derive(Debug, Clone, Default)]
pub struct PlayedStep {
    pub at_ms: u64,
    /// How many of its datagrams, writes and orders to stop the node has been given.
    pub calls: usize,
    /// When its `expect` was done with.
    pub checked_ms: Option<u64>,
    /// The indexes of the [claims](super::Claim::all) that were seen to hold.
    pub held: BTreeSet<usize>,
}

/// An event of the node.
#[derive(Debug, Clone)]
pub struct Change {
    pub at_ms: u64,
    /// The number of steps that had begun.
    pub steps: usize,
    pub event: Value,
}

impl Change {
    pub(super) fn is_kept(event: &Value) -> bool {
        event["event"] == "member" || event["event"] == "synchronized"
    }
}

/// A claim that has failed.
#[derive(Debug, Clone)]
pub struct Miss {
    pub step: usize,
    /// Its index among the [claims](super::Claim::all) of that step.
    pub claim: usize,
    pub at_ms: u64,
}

impl Playback {
    /// Notes that a claim has failed, and names its step and the claim in its violation.
    pub fn note_miss(&mut self, miss: Miss, violation: &mut Violation) {
        violation.step = Some(miss.step);
        violation.claim = Some(miss.claim);
        self.misses.push(miss);
    }

    /// Returns the last failure of the claim that a violation names.
    pub fn miss_of(&self, violation: &Violation) -> Option<&Miss> {
        let named = violation.step.zip(violation.claim)?;
        self.misses.iter().rfind(|miss| (miss.step, miss.claim) == named)
    }

    /// Moves all times to a clock that started `ms` earlier.
    pub fn shift(&mut self, ms: u64) {
        self.began_ms += ms;
        self.first_probes.iter_mut().for_each(|probes| probes.at_ms += ms);
        self.changes.iter_mut().for_each(|change| change.at_ms += ms);
        self.misses.iter_mut().for_each(|miss| miss.at_ms += ms);
        self.ended_ms = self.ended_ms.map(|ended| ended + ms);
        for step in &mut self.steps {
            step.at_ms += ms;
            step.checked_ms = step.checked_ms.map(|checked| checked + ms);
        }
    }

    /// Forgets what happened after this time.
    pub fn end_at(&mut self, ms: u64) {
        self.first_probes.take_if(|probes| probes.at_ms > ms);
        self.steps.retain(|step| step.at_ms <= ms);
        for step in &mut self.steps {
            step.checked_ms.take_if(|checked| *checked > ms);
        }
        self.ended_ms = Some(ms);
    }
}
