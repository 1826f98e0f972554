//! Describes the peers of a test case that is written in Rust, for its journal.

use serde_json::json;

use super::rows::Moment;
use super::{Medium, Narrator};
use crate::journal;
use crate::spec::fixtures::{PeerSpec, TimelineStep, WaitingTimeline};

/// Notes who the peers are, and what they do by themselves. `wall` is the node's first wall clock.
pub(in crate::virtual_time) fn note_peers(peers: &[PeerSpec], wall: u64) {
    journal::with(|journal| {
        let Some(script) = script_of(peers, wall, Vec::new()) else { return };
        let narrator = narrator(&script);
        for sentence in [narrator.peers(), narrator.exceptions()].concat() {
            journal.note_setting(sentence);
        }
    });
}

/// Notes how a step changes the peers.
pub(in crate::virtual_time) fn note_changes(peers: &[PeerSpec], wall: u64, step: &TimelineStep) {
    if step.silence.is_empty() && step.speak.is_empty() && step.change.is_empty() {
        return;
    }

    journal::note(|| {
        // The journal has the other actions of the step already.
        let changes = TimelineStep { paused: false, step_wall: 0, ..step.clone() };
        let script = script_of(peers, wall, vec![changes]);
        let sentences = script.map(|script| narrator(&script).inputs(0, Moment::at(0), 0));
        sentences.unwrap_or_default().join("; ")
    });
}

fn script_of(peers: &[PeerSpec], wall: u64, steps: Vec<TimelineStep>) -> Option<WaitingTimeline> {
    let mut script = WaitingTimeline::try_from(json!({"wall": wall, "steps": []})).ok()?;
    script.timeline.peers = peers.to_vec();
    script.timeline.steps = steps;
    Some(script)
}

fn narrator(script: &WaitingTimeline) -> Narrator<'_> {
    Narrator { rule: "", script, medium: Medium::Adapter { random_seed: None } }
}
