//! Checks the traffic of a scenario, and collects the logs and the capture of a failure.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::UNIX_EPOCH;

use super::cluster::ProcessCluster;
use super::failure::StepFailure;
use super::node::ProcessNode;
use super::relay::{Record, Role};
use super::{Blame, ClusterEvidence};
use crate::journal::seal::name_broken_seal;
use crate::observe::capture::Capture;
use crate::observe::writer::pcap_of_packets;
use crate::observe::{ObservedViolation, observe};
use crate::oracle::{Keyring, Message, Plain, Sender, check_datagram, sealed};
use crate::spec::parameters;
use crate::spec::requirements::reason_not_to_judge;
use crate::verdict::Basis;

/// Returns a finding for each requirement that a node has violated with an invalid message. Each
/// datagram is checked by itself, so the relay's faults cannot cause a finding.
///
/// A finding fails any scenario. If the nodes talk to each other directly, the relay has only their
/// traffic with the observers.
pub fn invalid_messages(cluster: &ProcessCluster<'_>) -> Vec<Blame> {
    let mut findings = Vec::new();
    for (number, node) in cluster.nodes.iter().enumerate() {
        let sender = Sender {
            id: Some(node.id.clone()),
            address: Some(node.address.to_string()),
            cluster: node.settings.cluster.clone(),
            ..Sender::default()
        };
        let profiles = &node.participant.implementation.profiles;
        let records = cluster.relay.records(|record| record.from == Role::Node(number));
        let relayed = records.iter().map(|record| &*record.payload);

        let mut violated = BTreeSet::new();
        for datagram in relayed.chain(node.invalid_answers.iter().map(Vec::as_slice)) {
            let Err(violation) = check_datagram(&sealed::readable(datagram), &sender, None) else {
                continue;
            };
            let finding = node.finding(name_broken_seal(datagram, violation));
            if !finding.is_proven || reason_not_to_judge(finding.requirement, profiles).is_some() {
                continue;
            }
            let is_new = violated.insert(finding.requirement);
            if is_new {
                findings.push(finding);
            }
        }
    }
    findings
}

/// Adds the nodes' logs, the capture and the findings of `observe` to a failure.
pub fn collect(cluster: &ProcessCluster<'_>, failure: StepFailure) -> ClusterEvidence {
    let pcap = capture(cluster);
    let mut findings = failure.findings;
    for finding in check_traffic(cluster, &pcap) {
        let is_same = |known: &&mut Blame| {
            known.node == finding.node && known.requirement == finding.requirement
        };
        match findings.iter_mut().find(is_same) {
            Some(known) => {
                known.is_proven |= finding.is_proven;
                known.packet = known.packet.or(finding.packet);
            }
            None => findings.push(finding),
        }
    }

    ClusterEvidence {
        differences: failure.differences,
        findings,
        logs: cluster.nodes.iter().map(ProcessNode::log).collect(),
        pcap,
        ..ClusterEvidence::default()
    }
}

/// Returns the delivered traffic in pcap format, with the addresses that the nodes advertise.
///
/// Dropped datagrams are left out, because `observe` would expect their receivers to react.
fn capture(cluster: &ProcessCluster<'_>) -> Vec<u8> {
    let address = |role: Role| -> SocketAddr {
        match role {
            Role::Node(number) => cluster.nodes[number].address,
            Role::Observer(number) => cluster.nodes[number].observer.address,
        }
    };

    let mut records = cluster.relay.records(|record| record.is_delivered);
    records.retain(|record| !is_polling(record));
    pcap_of_packets(records.iter().map(|record| {
        let at = record.at.duration_since(UNIX_EPOCH).unwrap_or_default();
        (at, address(record.from), address(record.to), &*record.payload)
    }))
}

/// Whether a datagram is a valid message without entries between a node and its observer. An
/// observer polls much faster than a node gossips, which would mislead the checks of `observe`.
fn is_polling(record: &Record) -> bool {
    let has_no_entries = |message: Message| {
        message["data"]["localData"].as_object().is_none_or(serde_json::Map::is_empty)
    };
    let is_between_nodes = matches!((record.from, record.to), (Role::Node(_), Role::Node(_)));
    !is_between_nodes && record.message().is_some_and(has_no_entries)
}

/// Runs the checks of `observe`, and keeps the findings that a busy machine cannot explain.
fn check_traffic(cluster: &ProcessCluster<'_>, pcap: &[u8]) -> Vec<Blame> {
    let Ok(mut capture) = Capture::read(pcap, &[]) else { return Vec::new() };
    let keys = Keyring { keys: sealed::own_keys(), plain: Plain::Accept, window: u64::MAX };
    capture.unseal(Some(&keys));
    let max_packet_size = usize::try_from(parameters::default("maxPacketSize"));
    let observation = observe(&capture, max_packet_size.unwrap_or(usize::MAX));

    let attribute = |finding: ObservedViolation| {
        // `observe` names a node by its id and its address.
        let node = cluster.nodes.iter().find(|node| {
            finding.node.split_whitespace().next_back() == Some(&node.address.to_string())
        })?;

        let requirement = finding.violation.requirement.as_str();
        let profiles = &node.participant.implementation.profiles;
        // Without the traffic between nodes, the first node that is seen with an altered value may
        // only have passed it on.
        let is_hearsay = !cluster.is_relayed && requirement == "MGP1-JSN-014";
        let is_reliable = finding.violation.basis != Basis::Rate
            && !is_hearsay
            && reason_not_to_judge(requirement, profiles).is_none();
        is_reliable
            .then(|| Blame { packet: Some(finding.number), ..node.finding(finding.violation) })
    };
    observation.findings.into_iter().filter_map(attribute).collect()
}
