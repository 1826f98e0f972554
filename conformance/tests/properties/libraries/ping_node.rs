//! Java's `pingNode` against the Rust node.

use std::time::{Duration, Instant};

use conformance::implementation::reference::Reference;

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
    let mut answers = cluster.messages(Rust, "PONG");
    // Until an answer has heartbeats, a node sends further probes to its seeds (MGP1-LIV-014).
    answers.retain(|answer| answer["data"]["heartbeats"].is_object());
    let mut probes = cluster.messages(Java, "GOSSIP");
    probes.retain(|probe| answers.iter().any(|it| it["data"]["pingId"] == probe["data"]["pingId"]));
    let times = Vec::from_iter(probes.iter().filter_map(|probe| probe["timestamp"].as_u64()));
    times.windows(16).any(|it| it[15] < it[0] + 10 * Pace::SLOWEST.scale(GOSSIP_INTERVAL_MS))
}
