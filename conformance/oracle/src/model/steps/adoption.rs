//! Adopts the node's members and entries, if a rule permits each difference from the model's.

use std::collections::BTreeSet;

use crate::model::checks::store::{Origin, Removal};
use crate::model::checks::{members, recovery, store};
use crate::model::duty::Duty;
use crate::model::finding::Checked;
use crate::model::freedoms::LIMITS_AT_ANY_TIME;
use crate::model::ledger::Ledger;
use crate::model::observation::{State, Status};
use crate::model::state::node::Node;
use crate::model::stored::{Entries, Stored};

/// Adopts the status of each member, and its removal. Any step may show a change that is due, and
/// no step may lack a change that is overdue.
pub fn members(node: &mut Node, ledger: &Ledger, state: &State) -> Checked {
    members::no_strangers(node, state)?;
    for (address, member) in &node.members.list().clone() {
        let known = (address.as_str(), member);
        let listed = state.members.get(address);
        let status = listed.map_or(Status::Dead, |listed| listed.state);

        members::identity(ledger, node, known, listed)?;
        members::status_is_due(ledger, node, known, status)?;
        members::status_is_current(ledger, node, known, status)?;

        node.set_status(address, status);
        if listed.is_none() {
            members::removal(ledger, node, known)?;
            node.remove_member(address);
        }
    }
    Ok(())
}

/// Explains each difference between the model's entries and the node's, and adopts the node's.
pub fn store(node: &mut Node, ledger: &Ledger, actual: &Entries) -> Checked {
    node.store.compare(actual);
    let keys = node.store.entries().keys().chain(node.registrations.keys());
    let missing: BTreeSet<String> =
        keys.filter(|key| !actual.contains_key(*key)).cloned().collect();

    for entry in actual.values() {
        if !node.store.holds(entry) {
            other_entry(node, ledger, entry, actual)?;
        }
    }
    for key in &missing {
        missing_key(node, ledger, key, actual)?;
    }
    for rule in node.store.rules().values() {
        ledger.reach(rule);
    }

    let evictions = node.store.uncertain_evictions(&node.me, &node.registrations, actual);
    node.counters.allow("entry.capacity", evictions);

    note_new_entries(node, ledger, actual);
    let expected = node.store.entries();
    node.registrations.note_losses(&node.me, &node.members, &node.handled, expected, actual);

    node.archive.note_store(&node.me, &node.store, &node.registrations, actual);
    node.store.adopt(actual);
    node.repairs.note_store(&node.me, &node.store);
    Ok(())
}

/// Adopts an entry of the node that the model does not hold.
fn other_entry(node: &mut Node, ledger: &Ledger, entry: &Stored, actual: &Entries) -> Checked {
    match store::other_entry(ledger, node, entry, actual)? {
        Origin::Written => {
            node.note_own_write(entry);
            node.store.note_own(entry);
        }
        Origin::Merged => {
            let held = node.store.get(&entry.key);
            let may_overflow = false;
            node.registrations.note_replacement(&node.me, held, entry, may_overflow);
            node.store.put(entry);
        }
        Origin::Unexplained => {
            if node.me.is_writer_of(entry) {
                node.note_own_write(entry);
            }
            node.gossip.allow_new_entry(&node.me, entry);
        }
    }
    Ok(())
}

/// Accounts for a key that the node lacks, although it is in the model's store or is registered.
fn missing_key(node: &mut Node, ledger: &Ledger, key: &str, actual: &Entries) -> Checked {
    let held = node.store.get(key).cloned();
    // The node may have written the key and dropped the new entry in the same step.
    let mut unseen = node.own_writes(key, held.as_ref());

    // It may even have dropped the held entry before that write.
    let may_drop = |held: &Stored| node.store.may_drop(&node.me, held, actual);
    if LIMITS_AT_ANY_TIME.allows(held.as_ref().is_some_and(may_drop)) {
        unseen.extend(node.own_writes(key, None));
    }
    unseen.retain(|(_, entry)| node.store.may_drop(&node.me, entry, actual));

    for (_, entry) in &unseen {
        node.counters.allow("entry.capacity", 1);
        node.archive.allow(entry);
        node.gossip.allow_new_entry(&node.me, entry);
    }

    let Some(held) = held else { return Ok(()) };
    // The node may also have dropped the held entry, merged an older entry, and then dropped the
    // older entry too.
    if let Some(older) = node.store.outvoted(key)
        && LIMITS_AT_ANY_TIME.allows(node.store.may_drop(&node.me, &held, actual))
        && !recovery::is_evicted_on_arrival(ledger, node, older)
    {
        node.gossip.allow_new_entry(&node.me, older);
    }

    let may_be_rewritten = !unseen.is_empty();
    let removal = store::missing_entry(ledger, node, &held, actual, may_be_rewritten)?;
    if removal == Removal::Counted {
        node.counters.require("entry.capacity");
    }
    Ok(())
}

/// Makes the entries that changed the store recent, and queues them for a broadcast.
fn note_new_entries(node: &mut Node, ledger: &Ledger, actual: &Entries) {
    for entry in node.store.arrivals() {
        if !actual.contains_key(&*entry.key) && recovery::is_evicted_on_arrival(ledger, node, entry)
        {
            continue;
        }

        let is_new = node.store.is_new(&node.me, &node.handled, entry, actual);
        let is_synced = node.handled.is_response() && node.handled.contains(entry);
        let broadcast = if is_synced { Duty::MustNot } else { is_new };
        node.gossip.note_new_entry(&node.me, entry, is_new, broadcast);
    }
    node.gossip.waive_dropped(&node.me, actual);
}
