//! What the node's timers may have done before an input, and what they must have done after it.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::Value;

use crate::model::checks;
use crate::model::finding::Checked;
use crate::model::ledger::Ledger;
use crate::model::observation::{Input, Response, State, Status};
use crate::model::state::node::Node;
use crate::model::stored::{Entries, Stored};

/// Returns the state of a node that has run its timers before the input, if that makes a
/// difference.
pub fn run_first(node: &Node, input: &Input, response: &Response, state: &State) -> Option<Node> {
    if matches!(input, Input::Create | Input::Tick) {
        return None;
    }

    let losses = due_losses(node, response);
    let writes = due_writes(node, &state.entries);
    if losses.is_empty() && writes.is_empty() {
        return None;
    }

    let mut node = node.clone();
    for (address, loss) in losses {
        match loss {
            Loss::Becomes(status) => node.set_status(address, status),
            Loss::Removed => node.remove_member(address),
        }
    }

    for options in &writes {
        let Some((entry, alternatives)) = options.split_first() else { continue };
        for alternative in alternatives {
            node.gossip.allow_new_entry(&node.me, alternative);
        }
        node.note_own_write(entry);
        // The input can replace the entry at once, so the node may spread the entry but need not.
        node.gossip.allow_new_entry(&node.me, entry);
        // The input then meets this entry in the store, and the write is not taken for its effect.
        node.store.put_early(entry);
    }
    Some(node)
}

/// What a timer does to a member.
enum Loss {
    /// The member becomes SUSPECT or DEAD.
    Becomes(Status),
    Removed,
}

/// The losses that the node reports and that were due before the input, by address.
fn due_losses<'a>(node: &Node, response: &'a Response) -> Vec<(&'a str, Loss)> {
    let events = response.events.iter().filter(|event| event["event"] == "member");
    events.filter_map(|event| due_loss(node, event)).collect()
}

fn due_loss<'a>(node: &Node, event: &'a Value) -> Option<(&'a str, Loss)> {
    let address = event["address"].as_str()?;
    let member = node.members.get(address)?;
    let loss = match Option::<Status>::deserialize(&event["to"]).ok()? {
        Some(status) => Loss::Becomes(status),
        None => Loss::Removed,
    };

    let is_due = match loss {
        Loss::Becomes(Status::Alive) => false,
        Loss::Becomes(Status::Suspect) => member.is_live() && member.may_be_suspect(&node.me),
        Loss::Becomes(Status::Dead) => member.is_live() && member.may_die(&node.me),
        Loss::Removed => {
            !member.is_live() && node.now() - member.since >= node.config().dead_retention
        }
    };
    if is_due { Some((address, loss)) } else { None }
}

/// What the node may have written of its own accord before the input, to the keys that changed.
/// Each item has the possible writes to one key.
fn due_writes(node: &Node, actual: &Entries) -> Vec<Vec<Stored>> {
    let keys = node.store.entries().keys().chain(node.registrations.keys());
    let changed = keys.filter(|key| node.store.get(key) != actual.get(*key));

    let mut writes = Vec::new();
    for key in BTreeSet::from_iter(changed) {
        let options = node.own_writes(key, node.store.get(key));
        let options = Vec::from_iter(options.into_iter().map(|(_, entry)| entry));
        match actual.get(key).filter(|held| options.contains(held)) {
            Some(held) => writes.push(vec![held.clone()]),
            None if options.is_empty() => {}
            // The input may have replaced the write, which can then have been any of the options.
            None => writes.push(options),
        }
    }
    writes
}

/// Checks that nothing is overdue after an input, and remembers what is still due.
pub fn check_deadlines(node: &mut Node, ledger: &Ledger) -> Checked {
    node.expire();

    let mut duties = checks::members::due(node);
    duties.extend(checks::store::due(ledger, node));
    duties.extend(checks::dissemination::due(node));
    duties.extend(checks::recovery::due(node));

    for due in &duties {
        checks::deadlines::is_not_overdue(ledger, node, due)?;
    }
    node.deadlines.keep(duties, node.me.now());
    Ok(())
}
