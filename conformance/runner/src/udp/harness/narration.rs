//! Adds the nodes of a case and their settings to the journal of the case.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use super::UdpHarness;
use crate::implementation::node::key_file::KeyFile;
use crate::implementation::{NodeSettings, NotLaunched, Timing};
use crate::journal::{self, wording};
use crate::lock;
use crate::oracle::Plain;
use crate::udp::{LOCALHOST, Node};

impl UdpHarness<'_> {
    /// Notes that the case has got a node, or has tried to start one with the settings `wanted`.
    pub(super) fn note_start(
        &self,
        wanted: &NodeSettings,
        started: &Result<Arc<Node>, NotLaunched>,
        took: Duration,
    ) {
        let journal = self.journal();
        let node = match started {
            Ok(node) => node,
            Err(NotLaunched::NotOffered(_) | NotLaunched::Failed(_)) => return,
            Err(error) => {
                let result =
                    if error.exit().is_some() { "has exited" } else { "has answered no PING" };
                return journal.note_failed_start(format!(
                    "a node that was started {} ms ago {result}; it has {}",
                    took.as_millis(),
                    describe(wanted)
                ));
            }
        };

        if lock(&self.used).iter().any(|known| Arc::ptr_eq(known, node)) {
            return;
        }

        let is_fresh = !self.nodes.is_shared(node);
        let state = if is_fresh {
            "has started, and has answered a PING of the suite"
        } else {
            "is running; other cases share it, so it can have further members and entries"
        };
        let settings = describe(node.settings());
        let (timing, brief) = if node.settings().has_default_timing {
            let defaults = "its own defaults for all timeouts, intervals and other settings";
            (defaults.to_owned(), settings.clone())
        } else {
            let times = times(node.timing);
            let slowdown = slowdown(wanted, node);
            let timing = format!("{times}{slowdown}, and otherwise its default settings");
            (timing, format!("{settings}, {times}"))
        };
        let address = node.address;
        let has_cluster = !node.settings().cluster.is_empty();
        journal.note_node(journal::Node {
            address,
            state,
            is_fresh,
            has_cluster,
            has_keys: node.key_file.is_some(),
            settings,
            timing,
            brief,
        });
    }
}

/// Lists the settings other than timeouts and intervals, under their names in the specification.
fn describe(settings: &NodeSettings) -> String {
    let mut parts = vec![format!("the id {}", json!(settings.id))];
    if settings.listen.ip() != LOCALHOST || settings.advertise.is_some() {
        parts.push(format!("the listening address {}", settings.listen));
    }
    parts.extend(settings.advertise.map(|address| format!("the advertised address {address}")));
    if !settings.seeds.is_empty() {
        parts.push(format!("seeds {}", json!(settings.seeds)));
    }
    if !settings.cluster.is_empty() {
        parts.push(format!("cluster {}", json!(settings.cluster)));
    }
    if settings.legacy {
        parts.push("version 0 enabled".to_owned());
    }
    parts.extend(settings.lease_ms.map(|lease| format!("lease {lease}")));

    for (what, pairs) in [
        ("the initial write", &settings.set),
        ("the initial registration", &settings.register),
        ("the metadata", &settings.metadata),
    ] {
        parts.extend(pairs.iter().map(|(key, value)| format!("{what} {} = {value}", json!(key))));
    }
    parts.extend(settings.texts.iter().map(|(name, text)| format!("`{text}` for {{{name}}}")));
    parts.extend(settings.limits.iter().map(|(name, n)| format!("{} {n}", parameter(name))));

    parts.extend(settings.key_file.as_ref().map(key_file));
    match settings.plain {
        Plain::Send => parts.push("plain \"send\"".to_owned()),
        Plain::Accept => parts.push("plain \"accept\"".to_owned()),
        Plain::Refuse => {}
    }
    parts.join(", ")
}

/// Explains why a node's timers are slower than the description of its case says, if they are.
fn slowdown(wanted: &NodeSettings, node: &Node) -> String {
    let interval = node.settings().gossip_interval_ms;
    let has_effect = wanted.exact_timing.is_none() && node.timing.gossip_interval == interval;
    match interval.checked_div(wanted.gossip_interval_ms) {
        Some(factor @ 2..) if has_effect => {
            format!(" (slowed down {factor} times for a busy machine or a retry)")
        }
        _ => String::new(),
    }
}

fn key_file(file: &KeyFile) -> String {
    match std::fs::read_to_string(file.path()) {
        Ok(text) => format!("the key file {}", wording::key_file(&text)),
        Err(_) => "the path of a missing key file".to_owned(),
    }
}

fn times(timing: Timing) -> String {
    let Timing {
        gossip_interval,
        suspect_timeout,
        failure_timeout,
        verify_timeout,
        reconnect_interval,
        dead_retention,
        sync_interval,
    } = timing;
    format!(
        "gossipInterval {gossip_interval}, suspectTimeout {suspect_timeout}, failureTimeout \
         {failure_timeout}, verifyTimeout {verify_timeout}, reconnectInterval \
         {reconnect_interval}, deadRetention {dead_retention}, syncInterval {sync_interval}"
    )
}

/// Returns the name in chapter 11 for a placeholder, such as `maxEntries` for `max_entries`.
fn parameter(placeholder: &str) -> String {
    let mut words = placeholder.trim_end_matches("_ms").split('_');
    let mut name = words.next().unwrap_or_default().to_owned();
    for word in words {
        let mut letters = word.chars();
        name.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        name.extend(letters);
    }
    name
}
