//! Checks recorded traffic of a running cluster.
//!
//! A capture begins in the middle of conversations and can lack datagrams. An [`ObservedViolation`] is
//! therefore a violated MUST that no missing datagram can explain. Anything that the network or a
//! node's settings could also cause is only a hint.
//!
//! [`observe`] reads the datagrams twice. `summary` first finds the nodes and estimates their
//! `gossipInterval`. `checker` then checks each datagram, and feeds `statistics` and `hints`, which
//! draw their conclusions at the end.
#![forbid(unsafe_code)]

mod addresses;
pub mod capture;
mod checker;
mod clocks;
mod content;
mod datagram;
mod entries;
mod hints;
mod packet;
mod pcapng;
pub mod report;
mod rounds;
mod statistics;
mod summary;
pub mod writer;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use conformance_oracle::{self as oracle, spec, verdict};

use crate::oracle::TrafficChecker;
use crate::verdict::Violation;
use capture::{Capture, CapturedDatagram, Omitted};
use checker::CaptureChecker;
use content::{Content, content};
use summary::CaptureSummary;

/// A MUST that one node violates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedViolation {
    /// The node, as `id address`.
    pub node: String,
    /// The number of the node's datagrams that violate the requirement.
    pub count: u64,
    /// The packet number of the first such datagram.
    pub number: u64,
    /// Time from the earliest packet of the capture to this datagram.
    pub at: Duration,
    /// The destination of this datagram.
    pub to: SocketAddr,
    /// The requirement, and what is wrong with this datagram.
    pub violation: Violation,
}

impl ObservedViolation {
    /// Creates a finding about a datagram. The [`CaptureChecker`] later fills in the node, and
    /// makes the time relative to the start of the capture.
    fn new(datagram: &CapturedDatagram, violation: Violation) -> Self {
        let CapturedDatagram { number, at, to, .. } = *datagram;
        Self { node: String::new(), count: 1, number, at, to, violation }
    }
}

/// A node that sent at least one datagram.
#[derive(Debug)]
pub struct ObservedNode {
    /// The node's id, or an empty string if no datagram has it.
    pub id: String,
    /// The name of its cluster.
    pub cluster: String,
    /// The address that the node advertises.
    pub address: SocketAddr,
    /// Where its datagrams come from.
    pub host: IpAddr,
    /// Number of its datagrams.
    pub datagrams: u64,
    /// The total size of its datagrams, in bytes.
    pub bytes: u64,
    /// The Unix time of the node's first datagram.
    pub first: Duration,
    /// The Unix time of the node's last datagram.
    pub last: Duration,
    /// The node's clock minus the capturing host's clock, in milliseconds.
    pub clock: Option<i64>,
    /// How often `updated` changed: starts, and changes of its metadata.
    pub changes: u64,
    /// The timestamp of its leave message.
    pub left: Option<u64>,
    updated: Option<u64>,
    /// A source other than its address, from which it has sent a message with a `run`.
    translated_source: Option<SocketAddr>,
    /// When its last message was captured, in milliseconds, and the timestamp of that message.
    heard: (u64, u64),
    /// A time in milliseconds that advances with the faster of the capture's clock and the node's
    /// clock. Neither a delay nor a clock step can then make the node's probes look too frequent.
    elapsed: u64,
    checker: TrafficChecker,
}

impl ObservedNode {
    fn name(&self) -> String {
        let id = if self.id.is_empty() { "(no id)" } else { &self.id };
        format!("{id} {}", self.address)
    }
}

/// What a capture shows.
#[derive(Debug)]
pub struct Observation {
    /// The nodes, in the order of their addresses.
    pub nodes: Vec<ObservedNode>,
    /// The source and destination ports of the datagrams that were checked.
    pub ports: BTreeSet<u16>,
    /// The violated requirements, the most frequent first.
    pub findings: Vec<ObservedViolation>,
    /// What else an operator should know, one line each.
    pub hints: Vec<String>,
    /// Datagrams of version 0 nodes, which are not checked.
    pub legacy: Omitted,
    /// Datagrams of other protocols.
    pub others: Omitted,
}

/// Checks a capture. `max_packet_size` is the cluster's `maxPacketSize`, in bytes.
pub fn observe(capture: &Capture, max_packet_size: usize) -> Observation {
    let summary = CaptureSummary::of(capture);
    let mut checker = CaptureChecker::new(capture, &summary, max_packet_size);
    let mut legacy = Omitted::default();
    let mut others = capture.dropped;
    let mut ports = BTreeSet::new();

    for datagram in &capture.datagrams {
        let content = content(datagram, |source| summary.sources.contains(source));
        if matches!(content, Content::Message(_) | Content::Invalid) {
            ports.extend([datagram.from.port(), datagram.to.port()]);
        }
        match content {
            Content::Message(message) => checker.check_message(datagram, &message),
            Content::Invalid => checker.check_invalid(datagram),
            Content::Legacy => legacy.add(datagram.number),
            Content::Other => {
                others.add(datagram.number);
                checker.note_other(datagram);
            }
        }
    }
    checker.add_statistics();

    let nodes: Vec<ObservedNode> = checker.nodes.into_values().collect();
    let hints = hints::of(capture, &nodes, &checker.traffic, &summary);
    let mut findings: Vec<ObservedViolation> = checker.findings.into_values().collect();
    findings.sort_by_key(|finding| (Reverse(finding.count), finding.number));
    Observation { nodes, ports, findings, hints, legacy, others }
}
