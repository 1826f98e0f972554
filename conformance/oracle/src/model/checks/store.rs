//! Chapter 6: local writes, what readers see, expiry, the limits of the store, and registrations.

use serde_json::Value;

use crate::json_equal;
use crate::model::duty::Duty;
use crate::model::finding::{Check, Checked, Finding, Name};
use crate::model::freedoms::{
    DROP_BEFORE_RENEWAL, EITHER_REASON, LATE_TICK, LIMITS_AT_ANY_TIME, REFUSE_FUTURE_WRITE,
};
use crate::model::ledger::{Ledger, require};
use crate::model::state::deadlines::Due;
use crate::model::state::node::Node;
use crate::model::state::registrations::needs_renewal;
use crate::model::state::store::is_over_limit;
use crate::model::stored::{Entries, Stored, describe};
use crate::store::Entry;

/// The deepest value that a message can carry.
const MAX_VALUE_DEPTH: usize = 28;

/// Only the holder of an id may delete that id's old registrations.
const HOLDER: Name = "LIV-022/holder";
/// A node with a lease keeps its previous run's registrations until the lease expires. The test
/// cases count this rule of chapter 18 under MGP1-LEA-003 too.
const KEEPS: Name = "LEA-003/keeps";

// Local writes and reads

/// Checks whether the node `refused` the write that would make this entry, and for which reason.
pub fn set(ledger: &Ledger, node: &Node, entry: &Stored, refused: Option<&str>) -> Checked {
    let mut reasons = Vec::from_iter(Entry::check(&entry.key, &entry.to_value()).err());
    if EITHER_REASON.allows(depth(&entry.value) > MAX_VALUE_DEPTH) {
        reasons.push("entry.shape");
    }

    // An expired registration counts until the node's tick drops it.
    let may_count = |entry: &&Stored| !entry.deleted;
    let counts = |entry: &&Stored| !entry.deleted && !LATE_TICK.allows(node.me.is_expired(entry));
    let entries = node.store.entries();
    let limit = node.config().max_entries;
    let is_full = entries.values().filter(counts).count() >= limit;
    let may_be_full = entries.values().filter(may_count).count() >= limit;
    let held = node.store.get(&entry.key);
    let may_lack_room = may_be_full && held.filter(counts).is_none();

    let (name, duty) = if !reasons.is_empty() {
        ("STO-005/refuses", Duty::Must)
    } else if is_full && held.filter(may_count).is_none() {
        ("STO-011/refuses", Duty::Must)
    } else if may_lack_room {
        ("STO-011/refuses", Duty::May)
    } else {
        (if may_be_full { "STO-011/accepts" } else { "STO-005/accepts" }, Duty::MustNot)
    };
    if may_lack_room {
        reasons.push("entry.capacity");
    }
    refusal(ledger, node, entry, Refusal { name, duty, reasons }, refused)
}

/// Checks whether the node `refused` the deletion that would make this tombstone.
pub fn delete(ledger: &Ledger, node: &Node, tombstone: &Stored, refused: Option<&str>) -> Checked {
    // The node has to refuse exactly if readers do not see the key.
    let (visibility, _) = node.visibility(&tombstone.key);
    let duty = match visibility {
        Duty::Must => Duty::MustNot,
        Duty::May => Duty::May,
        Duty::MustNot => Duty::Must,
    };

    let mut reasons = Vec::from_iter(Entry::check(&tombstone.key, &tombstone.to_value()).err());
    if duty != Duty::MustNot {
        reasons.push("entry.unknown");
    }
    refusal(ledger, node, tombstone, Refusal { name: "STO-009/refuses", duty, reasons }, refused)
}

/// Whether the node has to refuse a write, the reasons that it may give, and the check that says
/// so.
struct Refusal {
    name: Name,
    duty: Duty,
    reasons: Vec<&'static str>,
}

fn refusal(
    ledger: &Ledger,
    node: &Node,
    entry: &Stored,
    wanted: Refusal,
    refused: Option<&str>,
) -> Checked {
    let Refusal { name, duty, mut reasons } = wanted;
    if REFUSE_FUTURE_WRITE.allows(node.me.is_future(entry.time())) {
        reasons.push("entry.future");
    }
    match refused {
        Some(reason) => require!(ledger, name => reasons.contains(&reason),
            expected "a refusal only for one of the reasons {reasons:?}", got "{reason}"),
        None => require!(ledger, name => duty != Duty::Must,
            expected "a refusal for one of the reasons {reasons:?}", got "none"),
    }
    Ok(())
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// Checks the `entry` that the operation `get` returned.
pub fn read(ledger: &Ledger, node: &Node, key: &str, entry: &Value) -> Checked {
    let held = node.store.get(key);
    let (duty, name) = node.visibility(key);
    let is_shown = !entry.is_null();
    let holds = describe(held);
    match duty {
        Duty::Must => require!(ledger, name => is_shown,
            expected "readers to see {key:?}, which holds {holds}", got "no entry"),
        Duty::MustNot => require!(ledger, name => !is_shown,
            expected "readers not to see {key:?}, which holds {holds}", got "the entry"),
        Duty::May => {}
    }

    if is_shown && let Some(held) = held {
        require!(ledger, "JSN-014/read" => json_equal(&entry["value"], &held.value),
            expected "readers of {key:?} to see {holds}", got "{entry}");
    }
    Ok(())
}

// Differences between the node's store and the model's

/// Why the node holds another entry than the input alone explains.
pub enum Origin {
    /// The node wrote the entry of its own accord.
    Written,
    /// The node dropped the held entry first, so an older entry of the input won.
    Merged,
    /// No rule explains the entry, but the check only warns.
    Unexplained,
}

/// Checks an entry of the node's `actual` store that the model does not hold.
pub fn other_entry(
    ledger: &Ledger,
    node: &Node,
    entry: &Stored,
    actual: &Entries,
) -> Checked<Origin> {
    let me = &node.me;
    let key = &*entry.key;
    let held = node.store.get(key);
    let may_be_dropped =
        LIMITS_AT_ANY_TIME.allows(held.is_some_and(|held| node.store.may_drop(me, held, actual)));
    let mut options = node.own_writes(key, held);
    if may_be_dropped {
        options.extend(node.own_writes(key, None));
    }

    if let Some((rule, _)) = options.iter().find(|(_, option)| option == entry) {
        ledger.reach(rule);
        return Ok(Origin::Written);
    }
    if may_be_dropped && node.store.outvoted(key) == Some(entry) {
        return Ok(Origin::Merged);
    }

    // No rule explains the entry, so find the check that comes closest.
    let similar = options.iter().find(|(_, option)| option.deleted == entry.deleted);
    let (rule, wanted) = match (node.store.rules().get(key), similar) {
        (Some(rule), _) => (*rule, held),
        (None, Some((rule, option))) => (*rule, Some(option)),
        (None, None) => (needless_write(node, held, entry), held),
    };
    let rule = wanted.and_then(|wanted| closer_rule(node, rule, wanted, entry)).unwrap_or(rule);
    ledger.report(difference(ledger, node, key, rule, wanted, Some(entry)))?;
    Ok(Origin::Unexplained)
}

/// The check that fails an entry that replaced `held` although no rule called for any write.
fn needless_write(node: &Node, held: Option<&Stored>, entry: &Stored) -> Name {
    let me = &node.me;
    let has_own_id = held.is_some_and(|held| me.is_writer_of(held));
    let is_holder = || node.members.holds_id(me).at_any_point();
    let must_keep = |held: &Stored| {
        node.registrations.is_left_over(me, held) && me.now() < node.leases.keep_until().min
    };

    match held {
        _ if node.handled.is_rejected() => "ERR-002/unchanged",
        _ if entry.registered => "STO-017/needless",
        Some(held) if held.registered && has_own_id && !is_holder() => HOLDER,
        Some(held) if must_keep(held) => KEEPS,
        Some(held) if held.registered => "STO-015/needless",
        // The specification does not say when a node finds a future-dated entry, so the check for a
        // repair that comes too early is one that only warns.
        Some(held) if has_own_id && me.is_future(held.time()) => "REC-007/repairs",
        _ => "STO-006/needless",
    }
}

/// Returns a more specific check than `rule` if only the value or only the timestamp is wrong.
fn closer_rule(node: &Node, rule: Name, wanted: &Stored, actual: &Stored) -> Option<Name> {
    let me = &node.me;
    let key = &*actual.key;
    let is_other_version =
        [node.store.before().get(key), node.store.outvoted(key)].contains(&Some(actual));
    let kind = |entry: &Stored| (entry.source_node.clone(), entry.deleted, entry.registered);
    if is_other_version || !Check(rule).can_fail() || kind(wanted) != kind(actual) {
        return None;
    }

    let is_dated_at_start = wanted.time() == me.updated() && me.wall() < me.updated();
    match rule {
        "LIV-006/ignores" | "ERR-002/unchanged" => None,
        _ if wanted.timestamp == actual.timestamp => Some("JSN-014/stored"),
        "STO-009/tombstone" => Some("STO-008/timestamp"),
        "STO-016/writes-again" | "STO-017/renews"
            if is_dated_at_start && me.config().implements.leases =>
        {
            Some("LEA-003/timestamp")
        }
        _ => None,
    }
}

/// Whether the node has to count an entry that it dropped.
#[derive(PartialEq, Eq)]
pub enum Removal {
    Counted,
    Uncounted,
}

/// Checks an entry that the model holds for a key that the node's `actual` store lacks.
/// `may_be_rewritten` says that the node may have written the key and dropped that new entry.
pub fn missing_entry(
    ledger: &Ledger,
    node: &Node,
    held: &Stored,
    actual: &Entries,
    may_be_rewritten: bool,
) -> Checked<Removal> {
    let me = &node.me;
    let store = &node.store;
    let has_other_reason = may_be_rewritten || node.repairs.may_drop(me, &node.members, held);
    if me.is_expired(held) {
        ledger.reach("STO-010/drops");
    } else if store.may_evict(me, held, actual) {
        ledger.reach(eviction_rule(node, held));
        if !held.deleted && !has_other_reason {
            return Ok(Removal::Counted);
        }
    } else if !has_other_reason {
        let rule = match store.rules().get(&*held.key) {
            _ if is_over_limit(me, store.entries(), held.deleted) => eviction_rule(node, held),
            Some(rule) => rule,
            None => "STO-010/early",
        };
        return Err(difference(ledger, node, &held.key, rule, Some(held), None));
    }
    Ok(Removal::Uncounted)
}

/// Describes a wrong entry. Uses MGP1-STO-006 if `rule` is a SHOULD or its profile is unclaimed, so
/// that the finding is not dropped.
fn difference(
    ledger: &Ledger,
    node: &Node,
    key: &str,
    rule: Name,
    wanted: Option<&Stored>,
    actual: Option<&Stored>,
) -> Finding {
    let expected = format!("{key:?} to hold {}", describe(wanted));
    let why = Some(history_of(node, key));
    let finding = Finding { why, ..Finding::new(rule, expected, describe(actual)) };
    if ledger.applies(finding.check) && finding.check.is_absolute() {
        return finding;
    }
    Finding { check: Check("STO-006/needless"), ..finding }
}

/// Says what a key held before this step, what the step has brought, and the node's wall clock.
fn history_of(node: &Node, key: &str) -> String {
    let store = &node.store;
    let mut facts =
        vec![format!("before this step, the key held {}", describe(store.before().get(key)))];
    let received = node.handled.received();
    let is_received = received.is_some_and(|it| it.message.entries.contains_key(key));
    if is_received {
        facts.extend(store.merged(key).map(|entry| format!("the node got {entry}, which wins")));
        facts.extend(store.outvoted(key).map(|entry| format!("the node got {entry}, which loses")));
    }
    facts.push(format!("the node's wall clock shows {}", node.me.wall()));
    facts.join("; ")
}

/// The check that decides whether this entry is the one to evict.
fn eviction_rule(node: &Node, entry: &Stored) -> Name {
    let is_tied = |other: &Stored| {
        other.deleted && other.timestamp == entry.timestamp && other.key != entry.key
    };
    let has_tie =
        || node.config().implements.recovery && node.store.entries().values().any(is_tied);
    if !entry.deleted {
        "STO-012/order"
    } else if has_tie() {
        "REC-004/order"
    } else {
        "STO-013/order"
    }
}

// Deadlines

/// The expiries, evictions and registration writes that the node has yet to make.
pub fn due(ledger: &Ledger, node: &Node) -> Vec<Due> {
    let me = &node.me;
    let store = &node.store;
    let tick = node.config().tick();
    let expired = store.entries().values().filter(|entry| me.is_expired(entry));
    let mut due = Vec::from_iter(expired.map(|entry| {
        let what = format!("the expiry of {:?}, which holds {entry},", entry.key);
        Due::within("STO-010/drops", what, tick).because(
            "its timestamp is more than `tombstoneRetention` ago, and the \
                    expiry may be a tick late",
        )
    }));

    for (name, is_tombstone) in [("STO-012/limit", false), ("STO-013/limit", true)] {
        let is_over = |entries| is_over_limit(me, entries, is_tombstone);
        if is_over(store.before()) || is_over(store.entries()) {
            // A tick may evict entries and then write, so every change restarts the deadline.
            let why = if is_tombstone {
                "the store has more tombstones than `maxTombstones`, including those of the node's \
                 own deletions, and a node applies that limit in its next tick at the latest"
            } else {
                "the store is over its limit for entries, which a node applies in its next tick at \
                 the latest"
            };
            let eviction = Due::within(name, "an eviction", tick).because(why);
            due.push(Due { restarts: store.has_changed(), ..eviction });
        }
    }

    due.extend(due_registrations(node));
    due.extend(due_deletions(ledger, node));
    due
}

/// The writes of its own registrations that MAINTAIN REGISTRATIONS has yet to make.
fn due_registrations(node: &Node) -> Vec<Due> {
    let me = &node.me;
    let config = node.config();
    // The tolerance of chapter 1 adds to the `gossipInterval` of MGP1-STO-015 and MGP1-STO-016.
    let interval = config.gossip_interval;
    let with_tick = config.gossip_interval + config.tick();

    let mut due = Vec::new();
    for own in node.registrations.certain() {
        let what =
            || format!("a new write of the registration {:?} dated {}", own.key, own.timestamp);
        match node.store.get(&own.key) {
            Some(held) if held != own => {
                due.push(Due::within("STO-016/writes-again", what(), with_tick).because(
                    "an entry of the node's id from an earlier start has replaced \
                    the registration",
                ))
            }
            Some(held) if !needs_renewal(me, held, 0) => {}
            Some(_) => due.push(Due::within("STO-017/renews", what(), interval).because(
                "its timestamp is more than half of `tombstoneRetention` ago, \
                    or more than `maxFutureSkew` ahead",
            )),
            // This is a new duty, so its time counts from the step that dropped the registration.
            None => {
                let what = format!("{}, which the node has dropped,", what());
                let limit = DROP_BEFORE_RENEWAL.allows(with_tick);
                due.push(
                    Due::within("STO-017/renews", what, limit)
                        .because("a node keeps its own registrations for as long as it runs"),
                );
            }
        }
    }
    due
}

/// The deletions of an earlier run's registrations that MAINTAIN REGISTRATIONS has yet to make.
fn due_deletions(ledger: &Ledger, node: &Node) -> Vec<Due> {
    let me = &node.me;
    let config = node.config();
    let with_tick = config.gossip_interval + config.tick();
    let is_holder = node.members.holds_id(me).now;
    let keep_until = node.leases.keep_until();
    // If another member has the node's id, a missing deletion probably means that the node chose
    // the wrong holder.
    let has_namesake = node.members.list().values().any(|member| member.id == config.id);

    let mut due = Vec::new();
    let entries = node.store.entries().values();
    for held in entries.filter(|entry| node.registrations.is_left_over(me, entry)) {
        if !is_holder {
            ledger.reach(HOLDER);
        } else if me.now() < keep_until.max {
            ledger.reach(KEEPS);
        } else {
            let what = format!("the deletion of {:?}, which holds {held},", held.key);
            if has_namesake {
                due.push(
                    Due::within(HOLDER, &what, with_tick).because(
                        "a member has the node's id, but the node is the holder of that id",
                    ),
                );
            }
            due.push(Due::within("STO-015/deletes", what, with_tick).because(
                "the node holds its id, and has not written this registration \
                    since its start; it has a `gossipInterval`, and a timer may be \
                    a tick late",
            ));
        }
    }
    due
}
