//! Tells the traffic checker what the suite knows about a node that it starts.

use std::sync::Arc;

use serde_json::json;

use crate::implementation::{Launcher, NodeSettings};
use crate::oracle::model::history::{History, Process};
use crate::oracle::{Application, Sender, TrafficChecker};
use crate::spec::parameters;

/// How much shorter than the rule the time between two probes may seem, because timestamps are
/// rounded to milliseconds and nodes schedule their probes with the monotonic clock.
pub(super) const RATE_TOLERANCE_PERCENT: u64 = 10;

/// The placeholders without which the history checks no deadline.
const TIMERS: [&str; 4] =
    ["gossip_interval_ms", "suspect_timeout_ms", "failure_timeout_ms", "verify_timeout_ms"];

/// Creates the traffic checker for a node that starts with these settings.
pub(super) fn of(launcher: &dyn Launcher, settings: &NodeSettings) -> TrafficChecker {
    let sender = Sender {
        id: Some(settings.id.clone()),
        address: Some(settings.advertise.unwrap_or(settings.listen).to_string()),
        cluster: settings.cluster.clone(),
        keyring: settings.keyring(),
        ..Sender::default()
    };

    let interval = launcher.timing(settings).gossip_interval * (100 - RATE_TOLERANCE_PERCENT) / 100;
    // The suite does not know the node's default interval, so no rate limit can be checked.
    let interval = if settings.has_default_timing { 0 } else { interval };

    // A running node has a past, and the history does not read version 0.
    let has_history = launcher.running().is_none() && !settings.legacy;
    let application = Application::new(
        settings.metadata.iter().cloned().collect(),
        written_keys(settings).collect(),
    );

    let checker = TrafficChecker::new(sender, settings.seeds.clone(), interval)
        .with_legacy(settings.legacy)
        .with_broadcast_interval(parameters::default("broadcastInterval"))
        .with_history(has_history.then(|| history(launcher, settings)))
        .with_application(application);
    if launcher.running().is_some() { checker.for_running_node() } else { checker }
}

/// Returns the keys that the node's command is told to write.
fn written_keys(settings: &NodeSettings) -> impl Iterator<Item = String> {
    settings.set.iter().chain(&settings.register).map(|(key, _)| key.clone())
}

fn history(launcher: &dyn Launcher, settings: &NodeSettings) -> History {
    let timing = launcher.timing(settings);
    let limit =
        |name| settings.limits.iter().find(|(limit, _)| *limit == name).map(|(_, value)| *value);

    History::new(Process {
        config: json!({
            "nodeId": settings.id, "cluster": settings.cluster, "seeds": settings.seeds,
            "gossipInterval": timing.gossip_interval, "syncInterval": timing.sync_interval,
            "suspectTimeout": timing.suspect_timeout, "failureTimeout": timing.failure_timeout,
            "verifyTimeout": timing.verify_timeout, "deadRetention": timing.dead_retention,
            "maxEntries": limit("max_entries"), "maxTombstones": limit("max_tombstones"),
            "rememberedRetention": limit("remembered_retention_ms"),
            "tombstoneRetention": limit("tombstone_retention_ms"),
        }),
        has_known_timing: !settings.has_default_timing
            && TIMERS.iter().all(|name| launcher.has_placeholder(name)),
        has_keys: settings.key_file.is_some(),
        writes: written_keys(settings).collect(),
        is_stopping: Arc::clone(&settings.is_stopping),
    })
}
