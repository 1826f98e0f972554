//! Chapter 17: messages whose source address differs from the address in their envelope.

use crate::MessageKind;
use crate::model::config::{DEFAULT_PACKET_SIZE, SAFE_PACKET_SIZE};
use crate::model::finding::{Check, Checked, Finding, Name};
use crate::model::ledger::{Ledger, require};
use crate::model::observation::{Input, Message, Sent};
use crate::model::state::handled::Received;
use crate::model::state::node::Node;

/// The check that a message with a member's `run` counts as sent from that member's address.
const PROVED: Name = "NET-002/proved";

/// Whether an earlier message to which MGP1-NET-002 applied still affects what the model expects.
pub fn has_earlier_proof(ledger: &Ledger, node: &Node) -> bool {
    node.members.has_unverified_by_proof() && ledger.applies(Check(PROVED))
}

/// Whether MGP1-NET-002 applies to the input because of its `run`.
pub fn is_proved_by_run(ledger: &Ledger, node: &Node, input: &Input) -> bool {
    let Input::Datagram { from, bytes } = input else { return false };
    let is_proved = ledger.applies(Check(PROVED))
        && Message::read(bytes, &node.config().cluster)
            .is_ok_and(|message| !message.kind.is_pong() && node.source_of(&message, from) != from);
    if is_proved {
        ledger.reach(PROVED);
    }
    is_proved
}

/// Blames MGP1-NET-002 for a finding that would not exist if the node lacked the profile
/// `networks`.
pub fn unproved(symptom: Finding) -> Finding {
    if symptom.check.requirement() == Check(PROVED).requirement() {
        return symptom;
    }
    let expected =
        format!("a proved message to count as sent from its address: {}", symptom.expected);
    Finding { symptom: Some(symptom.check), ..Finding::new(PROVED, expected, symptom.actual) }
}

/// Checks the `run` of a message that the node sent in a datagram of this size, and that size.
pub fn datagram(ledger: &Ledger, node: &Node, message: &Message, size: usize) -> Checked {
    let first = node.me.run();
    let run = message.extensions.run.as_ref();
    let shown = run.map_or("none that is valid", String::as_str);
    let earlier = first.map_or("none", String::as_str);
    require!(ledger, "NET-001/run" => run.is_some() && (first.is_none() || first == run),
        expected "the same valid `run` in every message", got "{shown}, after {earlier} in earlier messages");

    if node.config().max_packet_size == DEFAULT_PACKET_SIZE && message.length > SAFE_PACKET_SIZE {
        require!(ledger, "NET-005/size" => size <= SAFE_PACKET_SIZE,
            expected "at most {SAFE_PACKET_SIZE} bytes", got "{size} bytes");
    }
    Ok(())
}

/// Checks where a PONG or a SYNC response goes.
pub fn reply_address(ledger: &Ledger, node: &Node, received: &Received, reply: &Sent) -> Checked {
    let Sent { to, message: reply } = reply;
    let is_small = reply.kind.is_pong() && !reply.has_heartbeats && reply.entries.is_empty();
    let wanted = if is_small { &received.from } else { &received.message.address };

    let is_either = *to == received.from || *to == received.message.address;
    let name = match reply.kind {
        MessageKind::SyncResponse => "SYN-002/address",
        _ if node.config().implements.networks && received.is_relocated() && is_either => {
            "NET-003/address"
        }
        _ => "LIV-001/address",
    };
    require!(ledger, name => to == wanted, expected "the reply to go to {wanted}", got "{to}");
    Ok(())
}
