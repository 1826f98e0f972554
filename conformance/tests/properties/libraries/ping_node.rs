//! Java's `pingNode` against the Rust node.

use std::time::{Duration, Instant};

use conformance_runner::implementation::reference::Reference;
use conformance_runner::verdict::MessageKind;
use serde_json::Value;

use super::application::Language::{Java, Rust};
use super::application::{Applications, Call};
use super::cluster::{Cluster, GOSSIP_INTERVAL_MS};
use super::pace::Pace;
use super::values::start_cluster;

/// MGP1-DIS-005 can forbid any single probe, so this repeats the call until its probes stand out.
pub fn probes_only_a_member() {
    let applications = Applications::start(&[Reference::Rust, Reference::Java]);
    let cluster = start_cluster(&applications);
    let ping =
        |id: &str| applications.ask::<bool>(Java, &Call::PingNode { id: id.into() }).unwrap();

    let deadline = Instant::now() + Duration::from_secs(60);
    while !(ping("Rust") && has_extra_probes(&cluster)) {
        assert!(Instant::now() < deadline, "pingNode causes no probes that the Rust node answers");
        std::thread::sleep(Duration::from_millis(20));
    }

    assert!(!ping("stranger"), "pingNode returns true for an unknown id");

    applications.ask::<()>(Java, &Call::Kill).unwrap();
    assert!(!ping("Rust"), "pingNode returns true although the node is not running");
}

/// Returns whether Rust has answered 16 GOSSIPs from ten intervals, of which at most 12 can be
/// periodic.
fn has_extra_probes(cluster: &Cluster<'_>) -> bool {
    const PROBES: usize = 16;
    const INTERVALS: u64 = 10;

    let mut answers = cluster.messages(Rust, MessageKind::Pong);
    // Until an answer has heartbeats, a node sends further probes to its seeds (MGP1-LIV-014).
    answers.retain(|answer| answer["data"]["heartbeats"].is_object());

    let is_answered = |probe: &Value| {
        answers.iter().any(|answer| answer["data"]["pingId"] == probe["data"]["pingId"])
    };
    let mut probes = cluster.messages(Java, MessageKind::Gossip);
    probes.retain(is_answered);

    let times = Vec::from_iter(probes.iter().filter_map(|probe| probe["timestamp"].as_u64()));
    let period = INTERVALS * Pace::SLOWEST.scale(GOSSIP_INTERVAL_MS);
    times.windows(PROBES).any(|window| window[PROBES - 1] < window[0] + period)
}
