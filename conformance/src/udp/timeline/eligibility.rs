//! Decides whether a peer can play a timeline, and how much of it a peer can see.

use serde::Deserialize;

use super::script::{NODE, Script, raw_datagram};
use crate::spec::fixtures::Expect;

/// The time of the last step of the longest timeline that is worth the wait, in milliseconds.
const MAX_DURATION: u64 = 30_000;

impl Script {
    /// Returns why a peer cannot play the timeline, if it cannot.
    pub(crate) fn obstacle(&self) -> Option<&str> {
        let uses =
            |names: &[&str]| self.steps().any(|it| names.iter().any(|name| it.get(name).is_some()));
        let expectations =
            || self.steps().filter_map(|step| Expect::deserialize(step.get("expect")?).ok());
        let is_opaque = |datagram: Vec<u8>| datagram.len() > 16 && datagram[0] != b'{';
        if let Some(reason) = &self.notes.excluded {
            Some(reason)
        } else if uses(&["stepWall"]) {
            Some("it steps the node's clock")
        } else if uses(&["set", "delete"]) {
            Some("it writes locally")
        } else if uses(&["stop", "leave", "paused"]) {
            Some("it stops or pauses the node")
        } else if self.duration() > MAX_DURATION {
            Some("it takes too long")
        } else if !expectations().any(|expect| is_visible(&expect)) {
            Some("it expects nothing that a peer can see")
        } else if self.settings(NODE).is_none() {
            Some("it sets a parameter that has no placeholder")
        } else if self.hosts().is_none() || self.steps().filter_map(raw_datagram).any(is_opaque) {
            Some("its addresses cannot be moved to the loopback interface")
        } else {
            None
        }
    }
}

/// Returns whether a peer can check any part of an expectation.
pub(super) fn is_visible(expect: &Expect) -> bool {
    let state = [&expect.members, &expect.entries, &expect.counts, &expect.reads];
    state.iter().any(|it| !it.is_empty()) || !expect.sent.is_empty() || !expect.not_sent.is_empty()
}
