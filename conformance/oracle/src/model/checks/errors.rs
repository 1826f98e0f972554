//! Chapter 10: which datagrams a node rejects, and what it counts.

use std::collections::BTreeSet;

use crate::model::duty::Duty;
use crate::model::finding::{Checked, KEEPS_RUNNING};
use crate::model::ledger::{Ledger, require};
use crate::model::observation::{Message, Response, Sent, State};
use crate::model::state::node::Node;
use crate::reasons::REASONS;

const UNSOLICITED: &str = "pong.unsolicited";

/// Checks the node's verdict on a datagram, given its message or why it has none. Returns the
/// reason for which the node has to reject the datagram.
pub fn verdict(
    ledger: &Ledger,
    node: &Node,
    read: &Result<Message, &'static str>,
    from: &str,
    response: &Response,
) -> Checked<Option<&'static str>> {
    ledger.reach(KEEPS_RUNNING);

    let actual = response.outcome["reason"].as_str();
    let source = read.as_ref().map_or(from, |message| node.source_of(message, from));
    let reason = match read {
        Err(reason) => Some(*reason),
        Ok(message) if message.address == node.config().address => Some("sender.self"),
        Ok(pong) if pong.kind.is_pong() => match node.probes.acceptance(&node.me, pong, source) {
            Duty::Must => None,
            Duty::May if actual.is_none() => None,
            Duty::May | Duty::MustNot => Some(UNSOLICITED),
        },
        Ok(_) => None,
    };

    // Blame the rule of the expected reason, or else of the reason that the node gave.
    if let Some(code) = reason.or(actual) {
        let is_accepted_through_nat = source != from && reason.is_none();
        let name = match code {
            "version.unsupported" => "ENV-003/rejects",
            "cluster.mismatch" => "ENV-004/rejects",
            "sender.self" => "ENV-006/rejects",
            UNSOLICITED if is_accepted_through_nat => "NET-002/answer",
            UNSOLICITED => "LIV-004/rejects",
            _ if reason.is_none() && has_invalid_items(read) => "MSG-002/skips",
            _ => "ERR-001/reason",
        };
        let wanted = reason.unwrap_or("none");
        let verdict = actual.unwrap_or("none");
        let is_about_probe = actual != reason && code == UNSOLICITED;
        match read {
            Ok(pong) if is_about_probe && pong.kind.is_pong() => {
                let mut probe = node.probes.explain(&node.me, pong, source);
                if is_accepted_through_nat {
                    probe += "; the PONG's `address` counts as its source (MGP1-NET-002)";
                }
                require!(ledger, name => actual == reason,
                    expected "the reason for rejection {wanted}", got "{verdict}",
                    because "{probe}");
            }
            _ => require!(ledger, name => actual == reason,
                expected "the reason for rejection {wanted}", got "{verdict}"),
        }
    }
    Ok(reason)
}

fn has_invalid_items(read: &Result<Message, &'static str>) -> bool {
    read.as_ref().is_ok_and(|message| !message.invalid.is_empty())
}

/// Checks that the node did not reply to a datagram that it had to reject.
pub fn silence_after_rejection(ledger: &Ledger, node: &Node, sent: &[Sent]) -> Checked {
    if node.handled.is_rejected() && !node.me.is_tick_due() {
        // Timers that have become due since the last tick can send probes and requests.
        let is_reply = |sent: &&Sent| sent.message.kind.is_reply();
        let reply = sent.iter().find(is_reply);
        let to = reply.map_or("", |reply| &reply.to);
        require!(ledger, "ERR-002/silent" => reply.is_none(),
            expected "no reply to a rejected datagram", got "a reply to {to}");
    }
    Ok(())
}

/// Checks the items that the node skipped. `wanted` has their names and reasons.
pub fn skipped(ledger: &Ledger, wanted: &[(String, String)], response: &Response) -> Checked {
    let wanted: BTreeSet<_> = wanted.iter().map(|(name, why)| (&**name, &**why)).collect();
    let items = response.outcome["skipped"].as_array().into_iter().flatten();
    let actual: BTreeSet<_> = items
        .filter_map(|item| Some((item["name"].as_str()?, item["reason"].as_str()?)))
        .filter(|(_, reason)| *reason != "entry.capacity")
        .collect();

    for item @ (item_name, reason) in wanted.union(&actual) {
        let name = match *reason {
            "entry.future" => "STO-007/skips",
            "entry.expired" => "STO-010/skips",
            _ => "MSG-002/skips",
        };
        require!(ledger, name => actual.contains(item),
            expected "{item_name:?} to be skipped with {reason}", got "no such item in `skipped`");
        require!(ledger, name => wanted.contains(item),
            expected "{item_name:?} not to be skipped with {reason}", got "that item in `skipped`");
    }
    Ok(())
}

/// Compares the counters of all reasons in chapter 10. A node may have further counters.
pub fn counters(ledger: &Ledger, node: &Node, state: &State) -> Checked {
    if node.counters.are_untouched(&state.counters) {
        return Ok(());
    }

    for (reason, _) in REASONS {
        let before = node.counters.before(reason);
        let allowed = node.counters.after(reason);
        let after = state.counters.get(reason).copied().unwrap_or(0);
        let least = *allowed.start();
        if after == before && least == before {
            continue;
        }

        let name = match reason {
            "sender.unknown" => "LIV-006/counts",
            "entry.capacity" => "STO-012/counts",
            _ => "ERR-003/counts",
        };
        require!(ledger, name => allowed.contains(&after),
            expected "the counter {reason} to go from {before} to {least}", got "{after}");
    }
    Ok(())
}
