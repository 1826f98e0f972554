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
    let (losses, writes) = (due_losses(node, response), due_writes(node, &state.entries));
    if losses.is_empty() && writes.is_empty() {
        return None;
    }
    let mut node = node.clone();
    for (address, status) in losses {
        match status {
            Some(status) => node.set_status(address, status),
            None => node.remove_member(address),
        }
    }
    for entry in &writes {
        node.note_own_write(entry);
        node.gossip.allow_new_entry(&node.me, entry);
        node.store.put_early(entry);
    }
    Some(node)
}

/// The members that the node reports as SUSPECT or DEAD, or with `None` as removed, if that was
/// already due before the input.
fn due_losses<'a>(node: &Node, response: &'a Response) -> Vec<(&'a str, Option<Status>)> {
    let events = response.events.iter().filter(|event| event["event"] == "member");
    let loss = |event: &'a Value| {
        let address = event["address"].as_str()?;
        let member = node.members.get(address)?;
        let status = Option::<Status>::deserialize(&event["to"]).ok()?;
        let is_due = match (member.is_live(), status) {
            (true, Some(Status::Suspect)) => member.may_be_suspect(&node.me),
            (true, Some(Status::Dead)) => member.may_die(&node.me),
            (false, None) => node.now() - member.since >= node.config().dead_retention,
            _ => false,
        };
        is_due.then_some((address, status))
    };
    events.filter_map(loss).collect()
}

/// What the node may have written of its own accord before the input, to the keys that changed.
fn due_writes(node: &Node, actual: &Entries) -> Vec<Stored> {
    let keys = node.store.entries().keys().chain(node.registrations.keys());
    let changed = keys.filter(|key| node.store.get(key) != actual.get(*key));
    let write = |key: &String| {
        let options = node.own_writes(key, node.store.get(key)).into_iter();
        options.map(|(_, entry)| entry).min_by_key(|entry| actual.get(key) != Some(entry))
    };
    BTreeSet::from_iter(changed).into_iter().filter_map(write).collect()
}

pub fn check_deadlines(node: &mut Node, ledger: &Ledger) -> Checked {
    node.expire();
    let mut duties = checks::members::due(node);
    duties.extend(checks::store::due(ledger, node));
    duties.extend(checks::dissemination::due(node));
    duties.extend(checks::recovery::due(node));
    duties.iter().try_for_each(|due| checks::deadlines::is_not_overdue(ledger, node, due))?;
    node.deadlines.keep(duties, node.me.now());
    Ok(())
}
