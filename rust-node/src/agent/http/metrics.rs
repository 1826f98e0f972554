//! Metrics in Prometheus's text format.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};

use crate::agent::services::{Condition, Instance, InstanceState};
use mumbai_gossip::protocol::Counters;
use mumbai_gossip::{Statistics, TombstoneUsage};

/// The number of services that get their own series. Anyone who can write keys can add services.
const MAX_SERVICES: usize = 1_000;

/// What the catalog contributes to the metrics.
pub(super) struct Services {
    pub(super) condition: Condition,
    /// The number of registrations that are served although they are hidden.
    pub(super) retained: usize,
    pub(super) instances: Vec<Instance>,
}

/// The metrics of a node whose process started at `started`, in Unix seconds.
pub(super) fn text(
    statistics: &Statistics,
    is_loaded: bool,
    tombstones: TombstoneUsage,
    services: &Services,
    started: u64,
) -> String {
    let mut text = Text(String::with_capacity(4_096));
    let version = [(env!("CARGO_PKG_VERSION"), 1)];
    text.labelled("build_info", "gauge", "The version of the node", "version", version);

    let states =
        [("alive", statistics.alive), ("suspect", statistics.suspect), ("dead", statistics.dead)];
    text.labelled("members", "gauge", "Peers by state", "state", states);
    text.gauge("entries", "Visible entries", statistics.entries);
    text.gauge("free_entries", "New keys that fit into the store", statistics.free_entries);
    text.gauge("tombstones", "Deletions that the store remembers", tombstones.held);
    text.gauge(
        "free_tombstones",
        "Deletions that fit before the oldest is dropped",
        tombstones.free,
    );
    // A sync with a peer that lacks the store must not silence the alert about a waiting node.
    text.gauge("synchronized", "Whether the node is ready", u8::from(is_loaded));

    text.condition(services);
    text.instances(&services.instances);

    text.counter("sent_datagrams", "Datagrams sent", statistics.sent_datagrams);
    text.counter("sent_bytes", "Bytes sent in datagrams", statistics.sent_bytes);
    text.counter("failed_sends", "Datagrams that could not be sent", statistics.failed_sends);
    text.counter("received_datagrams", "Datagrams received", statistics.received_datagrams);
    text.counter("received_bytes", "Bytes received in datagrams", statistics.received_bytes);
    text.outcomes(&statistics.counters);

    // The name that every client library uses.
    let help = "Start time of the process since the Unix epoch in seconds";
    text.family("process_start_time_seconds", "gauge", help, [(String::new(), started)]);
    text.0
}

/// The response that is being written.
struct Text(String);

impl Text {
    fn outcomes(&mut self, counters: &Counters) {
        let help = "Rejected datagrams and skipped items by reason";
        self.labelled("refused_total", "counter", help, "reason", counters.iter());

        let accepted = counters.accepted_by_key().map(|(key, count)| match key {
            Some(key) => (key.to_string(), count),
            None => ("plain".to_owned(), count),
        });
        let help = "Accepted datagrams by encryption key id";
        self.labelled("accepted_total", "counter", help, "key", accepted);
    }

    fn condition(&mut self, Services { condition, retained, .. }: &Services) {
        let help = "Whether the node has lost all its peers at once";
        self.gauge("isolated", help, u8::from(condition.is_isolated));

        let help = "Whether the node has lost most or all of its peers at once";
        self.gauge("partitioned", help, u8::from(condition.is_partitioned));

        let help = "Registrations that are served only because the node is partitioned";
        self.gauge("retained_registrations", help, retained);

        let help = "Peers that send to this node but receive nothing";
        self.gauge("one_way_peers", help, condition.one_way_peers);

        let help = "Whether a live peer has this node's id";
        self.gauge("id_conflict", help, u8::from(condition.has_id_conflict));

        self.counter("failed_saves", "Failed writes of the state file", condition.failed_saves);

        let help = "Age of the oldest entry or failed snapshot that is not yet on the disk";
        self.gauge("unsaved_age_seconds", help, condition.unsaved_age.as_secs());
    }

    fn instances(&mut self, instances: &[Instance]) {
        let mut services = BTreeMap::<_, Vec<_>>::new();
        for instance in instances.iter().filter(|instance| instance.address.is_some()) {
            services.entry(&instance.service).or_default().push(instance);
        }

        let mut states = Vec::new();
        let mut served = Vec::new();
        for (service, instances) in services.into_iter().take(MAX_SERVICES) {
            let service = escape_label(service);
            for state in InstanceState::ALL.map(InstanceState::name) {
                let count = instances.iter().filter(|instance| instance.state == state).count();
                states.push((format!(r#"{{service="{service}",state="{state}"}}"#), count));
            }
            served.push((service, instances.iter().filter(|instance| instance.served).count()));
        }

        let help = "Instances by service and state";
        self.family("mumbai_gossip_service_instances", "gauge", help, states);

        let help = "Instances that DNS, /targets and follow list, by service";
        self.labelled("served_instances", "gauge", help, "service", served);
    }

    fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(&format!("mumbai_gossip_{name}"), "gauge", help, [(String::new(), value)]);
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) {
        let name = format!("mumbai_gossip_{name}_total");
        self.family(&name, "counter", help, [(String::new(), value)]);
    }

    /// Writes a metric with one label, whose values must already be escaped.
    fn labelled(
        &mut self,
        name: &str,
        kind: &str,
        help: &str,
        label: &str,
        samples: impl IntoIterator<Item = (impl Display, impl Display)>,
    ) {
        let samples = samples.into_iter();
        let samples = samples.map(|(value, number)| (format!("{{{label}=\"{value}\"}}"), number));
        self.family(&format!("mumbai_gossip_{name}"), kind, help, samples);
    }

    /// Writes a metric's description, and a line for each sample with its formatted labels.
    fn family(
        &mut self,
        name: &str,
        kind: &str,
        help: &str,
        samples: impl IntoIterator<Item = (String, impl Display)>,
    ) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
        for (labels, number) in samples {
            let _ = writeln!(self.0, "{name}{labels} {number}");
        }
    }
}

fn escape_label(value: &str) -> String {
    value.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n")
}
