//! Shows the steps of a timeline over UDP, as it is planned or as one attempt has played it.

use super::Script;
use crate::journal;
use crate::spec::fixtures::{Timeline, Vector};
use crate::trace::Trace;
use crate::verdict::Violation;
use crate::virtual_time::{Medium, Narrator, Playback, Process};

/// All that is needed to put an attempt into words.
#[derive(Debug, Clone)]
pub(super) struct Narration {
    pub(super) rule: String,
    /// The timeline with the addresses and the timestamps of the attempt.
    pub(super) script: Timeline,
    pub(super) medium: Medium,
    pub(super) playback: Playback,
    /// The time of the first step in the case's log of datagrams, which includes the node's start.
    pub(super) log_offset: u64,
}

impl Narration {
    /// Returns the narration of a timeline that has not begun.
    pub(super) fn unplayed(vector: &Vector<Script>) -> Option<Self> {
        Some(Self {
            rule: vector.requirements[0].clone(),
            script: vector.data.parse().ok()?,
            medium: medium(&vector.data, None),
            playback: Playback::default(),
            log_offset: 0,
        })
    }

    fn narrator(&self) -> Narrator<'_> {
        Narrator { rule: &self.rule, script: &self.script, medium: self.medium.clone() }
    }

    /// Returns the playback with the times of the case's log.
    fn logged_playback(&self) -> Playback {
        let mut playback = self.playback.clone();
        playback.shift(self.log_offset);
        playback
    }

    /// Offers the steps of an attempt that has passed.
    pub(super) fn offer(&self) {
        journal::offer(|| self.narrator().pass(&self.logged_playback()));
    }

    /// Returns the steps up to a violation that the player has found.
    pub(super) fn own_failure(&self, violation: &Violation) -> Trace {
        self.narrator().failure(&self.playback, violation)
    }

    /// Returns the steps up to a crash, or up to a violation in the traffic. The player does not
    /// notice those, so it may have played on.
    pub(super) fn external_failure(&self, violation: &Violation) -> Trace {
        let mut playback =
            Playback { misses: Vec::new(), ended_ms: None, ..self.logged_playback() };
        if let Some(last) = violation.evidence.iter().map(|datagram| datagram.at_ms).max() {
            playback.end_at(last.max(playback.began_ms));
        }
        self.narrator().failure(&playback, violation)
    }
}

pub(super) fn medium(script: &Script, process: Option<Process>) -> Medium {
    Medium::Udp { profiles: script.profiles().collect(), process }
}

/// Returns the steps of a whole timeline, as it is played over UDP.
pub(crate) fn plan(vector: &Vector<Script>) -> Trace {
    Narration::unplayed(vector).map(|narration| narration.narrator().plan()).unwrap_or_default()
}
