//! Reads from the node's entries and datagrams what its archive did in a step.

use crate::model::checks::archive;
use crate::model::finding::Checked;
use crate::model::freedoms::{ARCHIVE_EVICTED, ARCHIVE_WITHOUT_PROFILE, IGNORE_MISDATED};
use crate::model::ledger::Ledger;
use crate::model::observation::{Message, Sent};
use crate::model::state::node::Node;
use crate::model::stored::{Entries, Stored};
use crate::store::Entry;

/// Applies the archive to the entries of a verified sender, before MERGE.
pub fn receive(node: &mut Node, ledger: &Ledger, message: &Message, actual: &Entries) -> Checked {
    for entry in message.entries.values() {
        if node.me.is_expired(entry) {
            expired_entry(node, ledger, entry, actual)?;
        } else if !node.me.is_future(entry.time()) {
            valid_entry(node, ledger, entry, actual)?;
        }
    }
    Ok(())
}

/// Drops the value that an expired tombstone has deleted, if the node has dropped it (MGP1-ARC-003).
fn expired_entry(node: &mut Node, ledger: &Ledger, entry: &Stored, actual: &Entries) -> Checked {
    let is_deleted = |held: &&Stored| {
        entry.deleted && !held.deleted && !held.registered && entry.rank() > held.rank()
    };
    let Some(value) = node.store.get(&entry.key).filter(is_deleted) else { return Ok(()) };

    archive::deletion(ledger, value, entry, actual)?;
    if actual.get(&*entry.key) == Some(value) {
        return Ok(());
    }

    if node.store.may_evict(&node.me, value, actual) {
        node.counters.allow("entry.capacity", 1);
        node.archive.allow(entry);
    } else {
        node.archive.require(entry);
    }
    ARCHIVE_WITHOUT_PROFILE.allows(&mut node.store).drop_deleted(&entry.key);
    Ok(())
}

/// Keeps an entry out of the store if the node has treated it as outdated (MGP1-ARC-001).
fn valid_entry(node: &mut Node, ledger: &Ledger, entry: &Stored, actual: &Entries) -> Checked {
    let key = &*entry.key;
    let beats = |tombstone: &&Stored| tombstone.rank() > entry.rank();
    let held = node.store.get(key);
    // An earlier entry of the same message can have evicted the held tombstone.
    let is_evicted = |held: &&Stored| held.deleted && node.store.may_evict(&node.me, held, actual);
    let evicted = ARCHIVE_EVICTED.allows(held.filter(beats).filter(is_evicted));
    let archived = node.archive.possible(&node.me, &node.store, key).filter(beats);
    let winners = Vec::from_iter(archived.chain(evicted).cloned());

    let may_be_ignored = |tombstone: &&Stored| {
        IGNORE_MISDATED.allows(tombstone.time() > node.me.wall() + node.me.config().clock_warning)
    };
    let required = node.archive.required(&node.me, &node.store, key).filter(beats);
    let required = required.filter(|tombstone| !may_be_ignored(tombstone)).cloned();
    if let Some(tombstone) = &required {
        archive::outdated(ledger, entry, tombstone, actual)?;
        node.archive.require_reply(tombstone.clone());
    }
    if winners.is_empty() || actual.get(key) == Some(entry) {
        return Ok(());
    }

    if held.is_some_and(|held| !node.store.may_drop(&node.me, held, actual)) {
        return Ok(());
    }
    node.archive.allow_replies(winners);

    // A node that has stored the entry can have replaced it with a write of its own.
    let is_unaffected = actual
        .get(key)
        .is_none_or(|own| node.own_writes(key, None).iter().any(|(_, option)| option == own));
    if !is_unaffected {
        return Ok(());
    }

    // It can also have evicted the entry.
    if node.store.may_evict(&node.me, entry, actual) {
        node.counters.allow("entry.capacity", 1);
        node.gossip.allow_new_entry(&node.me, entry);
        if required.is_none() {
            node.archive.allow_forgetting(key);
        }
    }
    if held != Some(entry) {
        ARCHIVE_WITHOUT_PROFILE.allows(&mut node.store).note_outdated(entry);
    }
    Ok(())
}

/// Returns the entry that a local write has made, which can follow an archived tombstone
/// (MGP1-ARC-004).
pub fn write(
    node: &Node,
    ledger: &Ledger,
    key: &str,
    like: &Entry,
    actual: &Entries,
) -> Checked<Stored> {
    let me = &node.me;
    let held = node.store.get(key);
    let plain = me.write(key, held, like);
    if held.is_some() {
        return Ok(plain);
    }

    if let Some(tombstone) = node.archive.required(me, &node.store, key) {
        archive::write(ledger, &me.write(key, Some(tombstone), like), &plain, actual)?;
    }
    let mut options = node
        .archive
        .possible(me, &node.store, key)
        .map(|tombstone| ARCHIVE_WITHOUT_PROFILE.allows(me.write(key, Some(tombstone), like)));
    let chosen = match actual.get(key) {
        Some(written) => options.find(|option| option == written),
        // The node may refuse a write that would be future-dated.
        None => options.find(|option| me.is_future(option.time())),
    };
    Ok(chosen.unwrap_or(plain))
}

/// Checks and notes the replies of MGP1-ARC-002. Returns the other messages.
pub fn without_replies(node: &mut Node, ledger: &Ledger, sent: &[Sent]) -> Checked<Vec<Sent>> {
    let Some(received) = node.handled.received() else { return Ok(sent.to_vec()) };
    let sender = received.message.address.clone();

    let mut others = Vec::new();
    for datagram in sent {
        if is_reply(node, &sender, datagram, sent) {
            ledger.reach("ARC-002/reply");
            node.archive.note_reply(&node.me, &datagram.message.entries);
        } else {
            others.push(datagram.clone());
        }
    }

    archive::replies(ledger, node, &sender, &others)?;
    Ok(others)
}

/// Whether a datagram is a reply to `sender`. A tombstone that waited for its broadcast until it
/// expired can be in both, and the broadcast then needs one of the sender's copies.
fn is_reply(node: &Node, sender: &str, Sent { to, message }: &Sent, sent: &[Sent]) -> bool {
    let is_needed_by_broadcast = |tombstone: &Stored| {
        let has_it = |sent: &&Sent| {
            sent.message.is_broadcast()
                && sent.message.entries.get(&*tombstone.key) == Some(tombstone)
        };
        let (own, others): (Vec<_>, Vec<_>) =
            sent.iter().filter(has_it).partition(|sent| sent.to == sender);
        node.gossip.may_broadcast(tombstone) && own.len() == 1 && !others.is_empty()
    };

    to == sender
        && message.is_broadcast()
        && message.entries.values().all(|tombstone| {
            node.archive.may_reply_with(tombstone) && !is_needed_by_broadcast(tombstone)
        })
}
