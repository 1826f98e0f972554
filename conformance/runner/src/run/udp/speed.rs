//! Finds out why the test cases over UDP will be slow.

use crate::implementation::Implementation;

/// The placeholders without which every node runs with slow default timers.
const TIMING_PLACEHOLDERS: [&str; 6] = [
    "gossip_interval_ms",
    "suspect_timeout_ms",
    "failure_timeout_ms",
    "verify_timeout_ms",
    "reconnect_interval_ms",
    "dead_retention_ms",
];

/// Explains why nodes of these implementations will be slow, as a clause for a progress line.
/// `slowdown` is the factor by which the machine's load lengthens their timers.
pub fn describe_speed(implementations: &[&Implementation], slowdown: u64) -> String {
    let mut text = String::new();
    if slowdown > 1 {
        // A retry raises the factor, so only the steps of a failure state it.
        text += ", with slower timers because this machine is busy";
    }
    for implementation in implementations {
        let name = &implementation.name;
        let missing = missing_timing_placeholders(implementation).join("}, {");
        if !missing.is_empty() {
            text += &format!(
                ", with default timeouts (slow; to speed {name} up, add its flags for {{{missing}}})"
            );
        }
    }
    text
}

/// Returns the timeouts and intervals that the node's command cannot set.
pub(super) fn missing_timing_placeholders(implementation: &Implementation) -> Vec<&'static str> {
    let Some(command) = &implementation.wire_command else { return Vec::new() };
    let mut timers = TIMING_PLACEHOLDERS.to_vec();
    if implementation.profiles.iter().any(|profile| profile == "anti-entropy") {
        timers.push("sync_interval_ms");
    }
    timers.retain(|timer| !command.has(timer));
    timers
}
