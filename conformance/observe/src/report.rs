//! An observation as text for a terminal.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

use comfy_table::{CellAlignment, Table, presets};
use jiff::Timestamp;

use super::capture::{Capture, Omitted};
use super::{Observation, ObservedNode, ObservedViolation};

/// Renders the whole report. Times are seconds since the earliest packet. The report quotes the
/// nodes, so the caller must escape it for a terminal.
pub fn render(capture: &Capture, observation: &Observation) -> String {
    let mut text = String::new();
    for finding in &observation.findings {
        describe(finding, &mut text);
    }
    for hint in &observation.hints {
        let _ = writeln!(text, "hint: {hint}");
    }
    if !observation.nodes.is_empty() {
        let _ = writeln!(text, "\n{}\n", table(capture, &observation.nodes));
    }
    describe_unchecked(capture, observation, &mut text);
    summarize(capture, observation, &mut text);
    text
}

/// Lists the packets that were not checked, with advice on how to include them.
fn describe_unchecked(capture: &Capture, observation: &Observation, text: &mut String) {
    let sealed = if capture.has_keys {
        "sealed datagrams: no key in --key-file decrypts them"
    } else {
        "sealed datagrams: give their keys with --key-file"
    };
    let unknown_link =
        format!("packets of link type {}: capture with `tcpdump -i any`", capture.unknown_link);
    let omitted = [
        (capture.fragments, "IP fragments: datagrams larger than the network allows"),
        (capture.truncated, "truncated datagrams: capture whole packets with `tcpdump -s 0`"),
        (capture.unknown_links, &*unknown_link),
        (capture.sealed, sealed),
        (observation.legacy, "datagrams of version 0"),
        (observation.others, "datagrams of other protocols"),
    ];
    for (Omitted { count, first }, what) in omitted.iter().filter(|(packets, _)| packets.count > 0)
    {
        let _ = writeln!(text, "not checked: {count} {what} (the first is packet {first})");
    }

    if capture.datagrams.is_empty() && !capture.other_ports.is_empty() {
        let most = most(&capture.other_ports);
        let _ = writeln!(text, "no datagram matches --port; the most frequent ports are {most}");
    }
    if observation.nodes.is_empty() && !capture.other_packets.is_empty() {
        let count: u64 = capture.other_packets.values().sum();
        let most = most(&capture.other_packets);
        let _ = writeln!(
            text,
            "not checked: {count} packets without UDP, most of {most}: if they carry gossip, run \
             `tcpdump -i any` on a node's host"
        );
    }
}

fn summarize(capture: &Capture, observation: &Observation, text: &mut String) {
    if capture.packets == 0 {
        text.push_str("the capture is empty\n");
        return;
    }
    if let Some(why) = &capture.broken_end {
        let _ = writeln!(text, "the capture was not read to its end: {why}");
    }

    let datagrams: u64 = observation.nodes.iter().map(|node| node.datagrams).sum();
    let seconds = capture.end.saturating_sub(capture.start).as_secs_f64();
    let start = match Timestamp::UNIX_EPOCH.checked_add(capture.start) {
        Ok(start) => start.strftime("%Y-%m-%d %H:%M:%S UTC").to_string(),
        Err(_) => "a time after the year 9999".to_owned(),
    };
    let verdict = match observation.findings.len() {
        0 if observation.nodes.is_empty() => "no node".to_owned(),
        0 if capture.has_unread_rest => "no finding before the damage".to_owned(),
        0 if capture.has_unread_datagrams() => "no finding, but not all was checked".to_owned(),
        0 => "no broken requirement".to_owned(),
        1 => "1 finding".to_owned(),
        count => format!("{count} findings"),
    };
    let _ = writeln!(text, "{datagrams} datagrams in {seconds:.1} s from {start}: {verdict}");
}

/// Lists the five keys with the highest counts.
fn most<T: ToString>(counts: &BTreeMap<T, u64>) -> String {
    let mut counts: Vec<_> = counts.iter().collect();
    counts.sort_by_key(|(_, count)| Reverse(**count));
    Vec::from_iter(counts.iter().take(5).map(|(name, _)| name.to_string())).join(", ")
}

fn describe(finding: &ObservedViolation, text: &mut String) {
    let ObservedViolation { node, count, number, at, to, violation } = finding;
    let sentence = &violation.requirement.requirement().sentence;
    let _ = writeln!(text, "{node} breaks {} ({count}×)", violation.requirement);
    let first = format!("packet {number}, at {:.3} s, to {to}", at.as_secs_f64());
    for (label, content) in [
        ("rule", sentence),
        ("first", &first),
        ("expected", &violation.expected),
        ("actual", &violation.actual),
    ] {
        let _ = writeln!(text, "  {label:<10}{content}");
    }
    text.push('\n');
}

fn table(capture: &Capture, nodes: &[ObservedNode]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN);
    table.set_header([
        "node",
        "address",
        "cluster",
        "datagrams",
        "bytes",
        "first s",
        "last s",
        "clock s",
        "state",
    ]);
    for node in nodes {
        let since = |at: Duration| format!("{:.1}", at.saturating_sub(capture.start).as_secs_f64());
        let address = if node.address.ip() == node.host {
            node.address.to_string()
        } else {
            format!("{} from {}", node.address, node.host)
        };
        let clock = node.clock.map(|clock| format!("{:+.1}", clock as f64 / 1_000.0));
        let changes = (node.changes > 0).then(|| format!("restarted or changed {}×", node.changes));
        let left = node.left.map(|_| "left".to_owned());

        table.add_row([
            node.id.clone(),
            address,
            node.cluster.clone(),
            node.datagrams.to_string(),
            node.bytes.to_string(),
            since(node.first),
            since(node.last),
            clock.unwrap_or_default(),
            Vec::from_iter(changes.into_iter().chain(left)).join(", "),
        ]);
    }

    // The columns from "datagrams" to "clock s" have numbers.
    for column in table.column_iter_mut().skip(3).take(5) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    table
}
