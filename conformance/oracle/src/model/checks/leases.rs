//! Chapter 18: the fields `lease` and `leases` in the node's messages.
//!
//! Which registrations readers see is part of the state, and `store::read` checks it.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use crate::LeaseItem;
use crate::model::finding::{Checked, Name};
use crate::model::freedoms::{
    CUTOFF_WITHOUT_LEASE, ITEM_FOR_NAMESAKE, LIMIT_LEASES, OMIT_LEASES, REPLY_FIRST,
};
use crate::model::ledger::{Ledger, require};
use crate::model::observation::Message;
use crate::model::room::{fits, leases_size};
use crate::model::state::leases::Leases;
use crate::model::state::members::{List, Member, live_with_id};
use crate::model::state::node::Node;
use crate::model::time::{Span, Time, to_time};

const ITEM: Name = "LEA-004/item";

/// Checks the `lease` in a PONG of the node.
pub fn announced(ledger: &Ledger, node: &Node, answer: &Message) -> Checked {
    let wanted = node.config().lease;
    let actual = to_time(answer.extensions.lease);
    if wanted > 0 || actual > 0 {
        require!(ledger, "LEA-001/announced" => actual == wanted,
            expected "the lease {wanted} in every PONG", got "{actual}");
    }
    Ok(())
}

/// Checks the item of `leases` for the writer of each registration in a message.
pub fn items(ledger: &Ledger, node: &Node, message: &Message) -> Checked {
    let registrations = message.entries.values().filter(|entry| entry.registered);
    for writer in BTreeSet::from_iter(registrations.map(|entry| &entry.source_node)) {
        let item = message.extensions.leases.get(writer);
        let lacks_room = message.kind.is_sync_response()
            && message.entries.len() == 1
            && !fits(node.config(), message, leases_size([writer]));

        let wanted = wanted_item(node, writer, item, node.members.list(), &node.leases);
        let was_right =
            |list: &&List| wanted_item(node, writer, item, list, &node.leases_before).is_none();
        let is_right = wanted.is_none()
            || OMIT_LEASES.allows(item.is_none() && lacks_room)
            || REPLY_FIRST.allows(node.members.both().iter().any(was_right));

        if item.is_some() || !is_right {
            let wanted = wanted.unwrap_or_default();
            let actual = item.map_or("none".to_owned(), LeaseItem::to_string);
            let name = if is_right { ITEM } else { cause(node, writer, item) };
            let situation = situation(node, writer);
            require!(ledger, name => is_right,
                expected "{wanted} for {writer} in `leases`", got "{actual}",
                because "the message has a registration of {writer}, {situation}");
        }
    }
    Ok(())
}

/// Says which row of the table under MGP1-LEA-004 applies to a writer.
fn situation(node: &Node, writer: &str) -> String {
    let mut live = live_with_id(node.members.list(), writer);
    if let Some(member) = live.find(|member| member.lease > 0) {
        let Member { lease, updated, cutoff, .. } = member;
        let is_told = node.leases.was_told(writer, cutoff.max);
        let item = if is_told { ", and whose cutoff a received item has named" } else { "" };
        return format!(
            "a live member whose last answer had `lease` {lease} and `updated` {updated}{item}"
        );
    }
    match node.leases.running(&node.me, writer) {
        Some(lease) if lease.is_from_item() => "whose lease runs because of a received item",
        Some(_) => "whose lease has been running since it became DEAD",
        None if writer == node.config().id => "which is the node's own id",
        None => "which is no live member with a lease, and has no running lease",
    }
    .to_owned()
}

/// The check to blame for a wrong item. An item says how its sender shows a writer's registrations,
/// so a wrong time or cutoff usually shows a bug in the rule that sets that number.
fn cause(node: &Node, writer: &str, item: Option<&LeaseItem>) -> Name {
    // Only the table under MGP1-LEA-004 says when a node names itself.
    if writer == node.config().id {
        return ITEM;
    }

    let actual = item.map(|item| to_time(item.cutoff));
    let live = live_with_id(node.members.list(), writer).filter(|member| member.lease > 0);
    match live.map(|member| member.cutoff).reduce(Span::least) {
        Some(wanted) => cause_for_live_writer(node, writer, actual, wanted),
        None => cause_for_absent_writer(node, writer, actual),
    }
}

/// The check to blame if the writer is a live member with a lease. `cutoff` is the item's cutoff.
fn cause_for_live_writer(node: &Node, writer: &str, cutoff: Option<Time>, wanted: Span) -> Name {
    // A missing item has no number that points to another rule.
    let Some(cutoff) = cutoff else { return ITEM };
    // The cutoff is right, so the time is wrong, which comes from the member's lease.
    if (wanted.min..=wanted.max).contains(&cutoff) {
        return "LEA-001/item";
    }
    // The node has taken a cutoff from a received item when it must not, or the reverse.
    if node.leases.was_told(writer, cutoff) || node.leases.was_told(writer, wanted.max) {
        return "LEA-005/item";
    }
    // Otherwise the cutoff comes from the member's restarts.
    "LEA-002/item"
}

/// The check to blame if no live member with a lease has the writer's id.
fn cause_for_absent_writer(node: &Node, writer: &str, cutoff: Option<Time>) -> Name {
    match node.leases.running(&node.me, writer) {
        // A received item has set the numbers of this lease.
        Some(lease) if lease.is_from_item() => "LEA-005/item",
        // The node repeats a received item that it had to ignore, or that has expired.
        None if cutoff.is_some_and(|cutoff| node.leases.was_told(writer, cutoff)) => "LEA-005/item",
        // No item is involved, so the lease that starts at the writer's death is wrong.
        _ => "LEA-001/item",
    }
}

/// A row of the table under MGP1-LEA-004 that can apply to a writer.
struct Row {
    time: Span,
    cutoff: Span,
    /// Whether the row applies however late the node's timers are.
    is_certain: bool,
}

fn time_left(node: &Node, until: Span) -> Span {
    Span { min: until.min - node.now(), max: (until.max - node.now()).max(0) }
}

/// The rows for a live member that has a lease, and for a running lease.
fn rows(node: &Node, writer: &str, members: &List, leases: &Leases) -> Vec<Row> {
    let shortest = |lease: Time| LIMIT_LEASES.allows(lease.min(node.config().tombstone_retention));
    let live = live_with_id(members, writer).filter(|member| member.lease > 0).map(|member| Row {
        time: Span { min: shortest(member.lease), max: member.lease },
        cutoff: member.cutoff,
        is_certain: true,
    });
    let running = leases.running(&node.me, writer).map(|lease| Row {
        time: time_left(node, lease.until),
        cutoff: lease.cutoff,
        is_certain: node.now() < lease.until.min,
    });
    live.chain(running).collect()
}

/// The row for the node's own id, while it keeps the registrations of its previous run.
fn own_row(node: &Node, leases: &Leases) -> Option<Row> {
    let now = node.now();
    let keep = leases.keep_until();
    let synchronized = node.exchanges.synchronized_since();
    let may_keep = node.config().lease > 0 && now <= keep.max + node.config().tick();
    // A SYNC response can make the node synchronized in this step.
    let may_be_synchronized = synchronized.is_some() || node.handled.is_response();
    if !may_keep || !may_be_synchronized {
        return None;
    }

    Some(Row {
        time: time_left(node, keep),
        cutoff: Span::at(0),
        is_certain: now < keep.min && synchronized.is_some_and(|since| since < now),
    })
}

/// Describes the item that a message needs for the writer, or returns `None` if `item` is right.
fn wanted_item(
    node: &Node,
    writer: &str,
    item: Option<&LeaseItem>,
    members: &List,
    leases: &Leases,
) -> Option<String> {
    let mut rows = rows(node, writer, members, leases);
    if writer == node.config().id {
        if ITEM_FOR_NAMESAKE.allows(!rows.is_empty()) {
            return None;
        }
        rows.extend(own_row(node, leases));
    }

    let any_time = rows.iter().map(|row| row.time).reduce(Span::or);
    let any_cutoff = rows.iter().map(|row| row.cutoff).reduce(Span::or);
    let Some((any_time, any_cutoff)) = any_time.zip(any_cutoff) else {
        return item.map(|_| "no item".to_owned());
    };

    // The item has the longest time and the smallest cutoff of the rows that apply.
    let certain = || rows.iter().filter(|row| row.is_certain);
    let times = certain().map(|row| row.time.min).max().unwrap_or(0)..=any_time.max;
    let namesakes = CUTOFF_WITHOUT_LEASE.allows(live_with_id(members, writer));
    let least = namesakes.map(|member| member.cutoff.min).fold(any_cutoff.min, Time::min);
    let cutoffs = least..=certain().map(|row| row.cutoff.max).min().unwrap_or(any_cutoff.max);

    let is_right = match item {
        Some(item) => {
            times.contains(&to_time(item.time)) && cutoffs.contains(&to_time(item.cutoff))
        }
        None => certain().next().is_none(),
    };
    if is_right {
        return None;
    }
    Some(format!("{} and {}", in_range("time", &times), in_range("cutoff", &cutoffs)))
}

fn in_range(noun: &str, range: &RangeInclusive<Time>) -> String {
    match (range.start(), range.end()) {
        (start, end) if start == end => format!("the {noun} {start}"),
        (start, end) => format!("a {noun} from {start} to {end}"),
    }
}
