//! Describes the peers of a test case that is written in Rust, for its journal.

use serde_json::Map;

use super::{Medium, Narrator};
use crate::journal;
use crate::spec::fixtures::{PeerSpec, Timeline, TimelineStep};
use crate::trace::Moment;

/// Notes who the peers are, and what they do by themselves. `wall` is the node's first wall clock.
pub(in crate::virtual_time) fn note_peers(peers: &[PeerSpec], wall: u64) {
    journal::with(|journal| {
        let script = script_of(peers, wall, Vec::new());
        let narrator = narrator(&script);
        for step in [narrator.peers(), narrator.exceptions()].concat() {
            journal.note_setting(step);
        }
        journal.note_names(narrator.named_peers());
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
        let steps = narrator(&script).inputs(0, Moment::at(0), 0);
        Vec::from_iter(steps.into_iter().map(|step| step.text)).join("; ")
    });
}

fn script_of(peers: &[PeerSpec], wall: u64, steps: Vec<TimelineStep>) -> Timeline {
    Timeline { config: Map::new(), wall, peers: peers.to_vec(), steps }
}

fn narrator(script: &Timeline) -> Narrator<'_> {
    Narrator { rule: "", script, medium: Medium::Adapter { random_seed: None } }
}
