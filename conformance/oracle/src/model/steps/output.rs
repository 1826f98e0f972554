//! Checks the node's datagrams and reports, other than its SYNC requests, and notes their effects.

use crate::MessageKind;
use crate::model::checks::dissemination::{self, Broadcast};
use crate::model::checks::{envelope, errors, members, networks, sync};
use crate::model::finding::Checked;
use crate::model::freedoms::{EMPTY_PROBE, TIMERS_FIRST};
use crate::model::ledger::Ledger;
use crate::model::observation::{Response, Sent};
use crate::model::state::node::Node;
use crate::model::state::reports::{CLOCK_SKEW, ID_CONFLICT};

/// Decodes what the node sent, and checks what all datagrams have in common.
pub fn decode(node: &mut Node, ledger: &Ledger, response: &Response) -> Checked<Vec<Sent>> {
    let mut sent = Vec::new();
    for (to, datagram) in &response.sent {
        let message = envelope::datagram(ledger, node, datagram)?;
        networks::datagram(ledger, node, &message, datagram.len())?;
        node.me.note_run(message.extensions.run.clone());
        sent.push(Sent { to: to.clone(), message });
    }
    Ok(sent)
}

/// Checks the events with which the node reported id conflicts and clock skew.
pub fn reports(node: &mut Node, ledger: &Ledger, response: &Response) -> Checked {
    node.reports.expire(&node.me);
    for report in [ID_CONFLICT, CLOCK_SKEW] {
        for event in response.events.iter().filter(|event| event["event"] == report.event) {
            let address = event["address"].as_str().unwrap_or_default();
            members::report(ledger, node, report, address, event)?;
            node.reports.note_report(&node.me, report, address);
        }
    }
    Ok(())
}

/// Checks that each message has a reason and the right content, and that none is missing.
pub fn messages(node: &mut Node, ledger: &Ledger, sent: &[Sent]) -> Checked {
    errors::silence_after_rejection(ledger, node, sent)?;
    for Sent { to, message } in sent {
        match message.kind {
            MessageKind::Membership => members::early_leave_message(ledger, to)?,
            kind => dissemination::destination(ledger, node, to, kind)?,
        }
    }

    members::answers(ledger, node, sent)?;
    sync::responses(ledger, node, sent)?;
    broadcast(node, ledger, sent)?;
    for sent in sent.iter().filter(|sent| sent.message.kind.is_probe()) {
        probe(node, ledger, sent)?;
    }

    // The node need not send a probe that a rate limit forbids now.
    let me = &node.me;
    let is_limited = |address: &str| {
        let last = node.rates.last_limiting_probe(me, &node.members, address);
        me.now() - last <= me.config().half_interval()
    };
    node.contacts.waive_demands(me, &node.members, is_limited);
    members::immediate_probes(ledger, node)
}

/// Checks and notes the broadcast among the messages, if there is one (BROADCAST).
fn broadcast(node: &mut Node, ledger: &Ledger, sent: &[Sent]) -> Checked {
    let datagrams = Vec::from_iter(sent.iter().filter(|sent| sent.message.is_broadcast()));
    let Some(first) = datagrams.first() else { return Ok(()) };

    let mut broadcast = Broadcast::new();
    for Sent { to, message } in &datagrams {
        for entry in message.entries.values() {
            let (_, targets) = broadcast.entry(entry.digest).or_insert((entry, Vec::new()));
            targets.push(to);
        }
    }

    dissemination::broadcast(ledger, node, &broadcast)?;
    let entries = broadcast.values().map(|(entry, _)| *entry);
    node.gossip.note_broadcast(&node.me, entries, node.store.entries());
    // The broadcast may have come before this step's input, which then counts for the next one.
    node.gossip.note_echo(TIMERS_FIRST.allows(&node.handled));
    dissemination::queue_after(ledger, node, &broadcast, &first.message)
}

/// Checks and notes a probe (PROBE). A probe without another reason must be the periodic GOSSIP or
/// a reconnection.
fn probe(node: &mut Node, ledger: &Ledger, Sent { to, message }: &Sent) -> Checked {
    envelope::ping_id(ledger, node, message)?;

    let has_reason = node.has_reason_to_probe(to);
    if message.kind == MessageKind::GossipProbe && !has_reason {
        dissemination::periodic(ledger, node)?;
        node.rates.note_periodic(&node.me);
    }
    node.rates.note_probe_of_address(&node.me, to, message.kind);
    dissemination::address_rate(ledger, node, to)?;
    dissemination::host_rate(ledger, node, to)?;
    node.rates.note_probe_of_host(&node.me, &node.members, to);

    let is_empty = message.heartbeats.is_empty() && message.entries.is_empty();
    match message.kind {
        MessageKind::GossipProbe if EMPTY_PROBE.allows(has_reason && is_empty) => {}
        MessageKind::GossipProbe => dissemination::payload(ledger, node, message, None)?,
        MessageKind::Ping if node.members.is_live(to) && node.members.was_live(to) => {
            members::ping_to_live_member(ledger, to)?
        }
        MessageKind::Ping if !has_reason => {
            members::reconnection(ledger, node, to)?;
            node.contacts.note_reconnection(&node.me, &node.members, to);
        }
        _ => {}
    }

    let may_be_periodic = message.kind == MessageKind::GossipProbe
        && node.rates.may_be_periodic(&node.me, node.now());
    if let Some(demand) = node.contacts.note_probe(&node.me, &node.members, to, may_be_periodic) {
        ledger.reach(demand);
    }
    node.probes.open(&node.me, &message.ping_id, to, |address| node.members.is_live(address));
    Ok(())
}
