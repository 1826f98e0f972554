//! Applies a request to the state, and checks the node's verdict on it.

use serde_json::Value;

use super::archive;
use crate::json_equal;
use crate::model::checks::members::Room;
use crate::model::checks::{errors, members, store};
use crate::model::finding::Checked;
use crate::model::freedoms::{COUNT_REFUSALS, SKIP_REGISTRATION};
use crate::model::ledger::Ledger;
use crate::model::observation::{Input, Message, Response, State};
use crate::model::state::handled::{Handled, Received};
use crate::model::state::node::Node;
use crate::model::stored::{Stored, tombstone};
use crate::store::Entry;

/// Applies one request. `response` and `state` show which choices the node made.
pub fn apply(
    node: &mut Node,
    ledger: &Ledger,
    input: &Input,
    response: &Response,
    state: &State,
) -> Checked {
    let refused = response.refused.as_deref();
    match input {
        Input::Create | Input::Tick => {}
        Input::Datagram { from, bytes } => receive(node, ledger, from, bytes, response, state)?,
        Input::Set { key, value, registered: true }
            if refused.is_none()
                && SKIP_REGISTRATION.allows(is_repetition(node, key, value, state)) => {}
        Input::Set { key, value, registered } => {
            let like = Entry {
                value: value.clone(),
                deleted: false,
                registered: *registered,
                ..tombstone()
            };
            let entry = archive::write(node, ledger, key, &like, &state.entries)?;
            store::set(ledger, node, &entry, refused)?;
            write(node, &entry, refused);
        }
        Input::Delete { key } => {
            let entry = node.me.write(key, node.store.get(key), &tombstone());
            store::delete(ledger, node, &entry, refused)?;
            write(node, &entry, refused);
        }
        Input::Stop => node.leaving.stop(&node.me),
    }
    Ok(())
}

/// Whether the node has already registered this value, and has left that registration as it is.
fn is_repetition(node: &Node, key: &str, value: &Value, state: &State) -> bool {
    node.registrations.get(key).is_some_and(|own| {
        node.store.holds(own)
            && state.entries.get(key) == Some(own)
            && json_equal(&own.value, value)
    })
}

/// Stores a local write, unless the node has `refused` it.
fn write(node: &mut Node, entry: &Stored, refused: Option<&str>) {
    match refused {
        Some(reason) => {
            node.counters.allow(reason, COUNT_REFUSALS.allows(1));
            node.store.note_rule(&entry.key, "STO-005/unchanged");
        }
        None => node.write(entry),
    }
}

/// RECEIVE.
fn receive(
    node: &mut Node,
    ledger: &Ledger,
    from: &str,
    datagram: &[u8],
    response: &Response,
    state: &State,
) -> Checked {
    let read = Message::read(datagram, &node.config().cluster);
    if let Some(reason) = errors::verdict(ledger, node, &read, from, response)? {
        reject(node, reason, read.as_ref().ok(), from);
        return Ok(());
    }

    let Ok(message) = read else { return Ok(()) };
    let source = node.source_of(&message, from);
    if message.kind.is_pong()
        && let Some(probe) = node.probes.accept(&message, source)
    {
        let is_listed = make_room(node, ledger, &message.address, state)?;
        node.answer(&message, probe, is_listed);
    }

    node.leases.note_items(&message);
    let sent = node.members.verify_sender(&node.me, &message, source, from);
    match sent {
        Some(sent) => {
            archive::receive(node, ledger, &message, &state.entries)?;
            let skipped = node.apply(&message, from, sent);
            errors::skipped(ledger, &skipped, response)?;
        }
        None => node.ignore(&message, source),
    }
    node.handled = Handled::Accepted(Box::new(Received { message, from: from.to_owned(), sent }));
    node.gossip.note_echo(&node.handled);
    Ok(())
}

fn reject(node: &mut Node, reason: &str, message: Option<&Message>, from: &str) {
    node.handled = Handled::Rejected;
    node.counters.require(reason);

    let Some(message) = message else { return };
    node.counters.allow_invalid_items(message);
    if reason == "pong.unsolicited" {
        let source = node.source_of(message, from);
        node.probes.reject(message, source);
    }
}

/// Returns whether the member list has, or can take, the sender of an answer.
fn make_room(node: &mut Node, ledger: &Ledger, address: &str, state: &State) -> Checked<bool> {
    if node.members.get(address).is_some() || !node.members.is_full(&node.me) {
        return Ok(true);
    }

    match members::room(ledger, node, state)? {
        Room::None => return Ok(false),
        Room::Replaces(dead) => node.remove_member(&dead),
        Room::Exceeded => {}
    }
    Ok(true)
}
