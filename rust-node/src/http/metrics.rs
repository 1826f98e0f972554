//! Metrics in Prometheus's text format.

use std::fmt::{Display, Write};

use crate::services::Isolation;
use mumbai_gossip::Statistics;

/// The metrics of a node whose process started at `started`, in Unix seconds.
pub(super) fn text(statistics: &Statistics, isolation: &Isolation, started: u64) -> String {
    let mut text = Text(String::with_capacity(4_096));
    let version = [(env!("CARGO_PKG_VERSION"), 1)];
    text.labelled("build_info", "gauge", "The version of the node", "version", version);
    let states =
        [("alive", statistics.alive), ("suspect", statistics.suspect), ("dead", statistics.dead)];
    text.labelled("members", "gauge", "Peers by state", "state", states);
    text.gauge("entries", "Visible entries", statistics.entries);
    text.gauge("free_entries", "New keys that fit into the store", statistics.free_entries);
    let synchronized = u8::from(statistics.synchronized);
    text.gauge("synchronized", "Whether the node has finished its initial sync", synchronized);
    let is_cut_off = u8::from(isolation.is_cut_off);
    text.gauge("isolated", "Whether the node has lost all its peers at once", is_cut_off);
    let help = "Registrations that are listed as services only because the node is isolated";
    text.gauge("retained_registrations", help, isolation.retained.len());
    text.counter("sent_datagrams", "Datagrams sent", statistics.sent_datagrams);
    text.counter("sent_bytes", "Bytes sent in datagrams", statistics.sent_bytes);
    text.counter("failed_sends", "Datagrams that could not be sent", statistics.failed_sends);
    text.counter("received_datagrams", "Datagrams received", statistics.received_datagrams);
    text.counter("received_bytes", "Bytes received in datagrams", statistics.received_bytes);
    let refused = statistics.counters.iter();
    let help = "Rejected datagrams and skipped items by reason";
    text.labelled("refused_total", "counter", help, "reason", refused);
    let accepted = statistics.counters.accepted_by_key();
    let accepted =
        accepted.map(|(key, n)| (key.map_or("plain".to_owned(), |key| key.to_string()), n));
    let help = "Accepted datagrams by encryption key id";
    text.labelled("accepted_total", "counter", help, "key", accepted);
    // The name that every client library uses.
    let help = "Start time of the process since the Unix epoch in seconds";
    text.family("process_start_time_seconds", "gauge", help, [(String::new(), started)]);
    text.0
}

struct Text(String);

impl Text {
    fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(&format!("mumbai_gossip_{name}"), "gauge", help, [(String::new(), value)]);
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) {
        let name = format!("mumbai_gossip_{name}_total");
        self.family(&name, "counter", help, [(String::new(), value)]);
    }

    /// No value of a label has a character that needs an escape.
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
