//! The steps that check what an adapter tells its node, and what it reports about that node.
//!
//! Where it can, a step compares two views of one fact, such as an event and the state. A bug in the
//! node usually changes both views, and so casts no suspicion on the adapter.

use serde_json::{Value, json};

use super::conversation::{Conversation, PEER, Played, Stop, broken};
use super::rules::{AFTER_LEAVE, EVENTS, FIELDS, INPUT, OUTCOME, READS, SEPARATE_NODES, STATE};
use super::values::{changed_sample, sample};
use crate::oracle::pattern::{self, short};
use crate::spec::message;

pub(super) const MINUTE: u64 = 60_000;
/// More than the defaults of `maxFutureSkew` and `tombstoneRetention`.
pub(super) const WEEK: u64 = 7 * 24 * 60 * MINUTE;
/// A quarter of the default `gossipInterval`.
pub(super) const TICK: u64 = 250;

/// Checks that the node has reported a change exactly once, at the latest in its next tick.
fn expect_event(node: &mut Conversation<'_>, wanted: Value) -> Played {
    node.run_for(TICK)?;
    node.tick()?;

    let is_wanted = |event: &&Value| pattern::matches(&wanted, Some(event), "").is_ok();
    match node.events.iter().filter(is_wanted).count() {
        1 => Ok(()),
        0 => broken(&EVENTS, format!("no response has the event {wanted}")),
        count => broken(&EVENTS, format!("{count} copies of the event {wanted}")),
    }
}

/// Compares the events about a member that joins and falls silent with the state.
pub(super) fn member(node: &mut Conversation<'_>) -> Played {
    let event = |to: &str| json!({"event": "member", "address": PEER, "to": to});
    let state_of_peer = |state: Value| state["members"][PEER.to_string()]["state"].clone();

    node.create_with_member(json!({}))?;
    let state = state_of_peer(node.state()?);
    match state.as_str() {
        Some(name @ ("ALIVE" | "SUSPECT" | "DEAD")) => expect_event(node, event(name))?,
        _ => return broken(&FIELDS, format!("a member's `state` is {}, not ALIVE", short(&state))),
    }

    // This is longer than the default `failureTimeout`.
    node.run_for(7_000)?;
    match state_of_peer(node.state()?).as_str() {
        Some("DEAD") => expect_event(node, event("DEAD")),
        None if node.events.last().is_some_and(|last| last["to"] == "DEAD") => {
            broken(&STATE, "`members` lacks a member that has just become DEAD")
        }
        _ => Err(Stop::NotChecked("a silent member did not become DEAD (MGP1-LIV-009)")),
    }
}

/// Provokes an id conflict, clock skew and a restart, which a node's own API often only logs.
pub(super) fn rare_events(node: &mut Conversation<'_>) -> Played {
    let event = |name: &str| json!({"event": name, "address": PEER});
    node.peer_skew = MINUTE;
    node.create_with_member(json!({"nodeId": "p1"}))?;
    expect_event(node, event("idConflict"))?;
    expect_event(node, event("clockSkew"))?;

    node.run_for(1_500)?;
    node.peer_updated += 1;
    node.answer_last_probe()?;
    if node.state()?["members"][PEER.to_string()]["updated"] != node.peer_updated {
        return Err(Stop::NotChecked("the node did not notice a restart (MGP1-LIV-003)"));
    }
    expect_event(node, event("restarted"))
}

/// Compares the `outcome` of two bad inputs with the node's `counters`.
pub(super) fn outcomes(node: &mut Conversation<'_>) -> Played {
    node.create_with_member(json!({}))?;

    // A decoder alone accepts both messages in full.
    let pong = node.deliver("PONG", json!({"pingId": "never-sent", "metadata": {}}))?;
    let entry = message::entry(json!(1), node.wall + WEEK, "p1");
    let gossip = node.deliver("GOSSIP", json!({"localData": {"future": entry}}))?;

    let counters = node.state()?["counters"].take();
    let is_counted = |reason: &str| counters[reason].as_u64() > Some(0);
    if is_counted("entry.future") && gossip["skipped"].is_null() {
        return broken(&FIELDS, "the adapter did not send `outcome.skipped` for a skipped entry");
    }

    for (reason, outcome, given) in [
        ("pong.unsolicited", &pong, &pong["reason"]),
        ("entry.future", &gossip, &gossip["skipped"][0]["reason"]),
    ] {
        if is_counted(reason) && given != reason {
            let seen = format!("the node counted {reason}, but `outcome` is {}", short(outcome));
            return broken(&OUTCOME, seen);
        }
        if !is_counted(reason) && given == reason {
            let seen = format!("`outcome` has {reason}, but `counters` is {}", short(&counters));
            return broken(&STATE, seen);
        }
        if !is_counted(reason) {
            return Err(Stop::NotChecked(
                "neither `outcome` nor `counters` shows the bad input (MGP1-LIV-004, MGP1-STO-007)",
            ));
        }
    }
    Ok(())
}

/// Checks that the state, the reads and the events all show the same entries.
pub(super) fn writes(node: &mut Conversation<'_>) -> Played {
    node.create_with_member(json!({}))?;
    write_one_entry_of_each_kind(node)?;

    let held = node.state()?["entries"].take();
    check_held_entries(node, &held)?;
    check_reads(node, &held)?;
    expect_event(node, json!({"event": "entry", "key": "received"}))
}

/// Gives the node the keys `received`, `hidden`, `registered` and `deleted`, and asks for a sync.
fn write_one_entry_of_each_kind(node: &mut Conversation<'_>) -> Played {
    let entries = json!({
        "received": message::entry(sample(), node.wall, "p1"),
        "hidden": message::registration(json!(1), node.wall, "absent"),
    });
    node.deliver("GOSSIP", json!({"localData": entries}))?;

    node.act("set", json!({"key": "registered", "value": sample(), "registered": true}))?;
    node.act("set", json!({"key": "deleted", "value": 1}))?;
    node.act("delete", json!({"key": "deleted"}))?;
    // This refusal must not be an error.
    node.act("delete", json!({"key": "unknown"}))?;

    node.run_for(TICK)?;
    node.deliver("SYNC", json!({"prefix": "", "digests": {}}))?;
    Ok(())
}

/// Compares the `entries` of the state with the writes, and with what the node has sent to its
/// peer.
fn check_held_entries(node: &Conversation<'_>, held: &Value) -> Played {
    for (key, flag, kind) in
        [("deleted", "deleted", "tombstone"), ("hidden", "registered", "hidden registration")]
    {
        let is_sent =
            node.sent.iter().any(|message| message["data"]["localData"][key][flag] == true);
        if is_sent && held[key][flag] != true {
            let seen = format!(
                "the node sends a {kind} to peers, but `entries` has {}",
                short(&held[key])
            );
            return broken(&STATE, seen);
        }
    }

    if ["received", "hidden", "registered", "deleted"].iter().any(|key| held[key].is_null()) {
        return Err(Stop::NotChecked("the node did not store all entries (chapter 6)"));
    }
    if held["registered"]["registered"] != true {
        let entry = short(&held["registered"]);
        return broken(&INPUT, format!("after a `set` with `registered`, `entries` has {entry}"));
    }
    Ok(())
}

/// Compares the responses to `get` with the written values and the `entries` of the state.
fn check_reads(node: &mut Conversation<'_>, held: &Value) -> Played {
    let read = node.ask("get", json!({"key": "received"}))?;
    if read.get("entry").is_none_or(|entry| !entry.is_null() && entry["timestamp"].is_null()) {
        let seen = format!("the response to `get` lacks the whole `entry`: {}", short(&read));
        return broken(&FIELDS, seen);
    }

    let copies = [
        (&read["entry"], "the entry from `get`"),
        (&held["received"], "a received entry in `state`"),
        (&held["registered"], "the entry that `set` wrote"),
    ];
    if let Some(mistake) = copies.iter().find_map(|(entry, source)| changed_sample(entry, source)) {
        return Err(Stop::Found(mistake));
    }

    let deleted = node.ask("get", json!({"key": "deleted"}))?["entry"].take();
    if held["deleted"]["deleted"] == true && !deleted.is_null() {
        return broken(&READS, format!("`get` returned {} for a deleted key", short(&deleted)));
    }
    Ok(())
}

/// Compares the event `synchronized` with the field of the same name in the state.
pub(super) fn initial_sync(node: &mut Conversation<'_>) -> Played {
    if !node.claims("anti-entropy") {
        return Err(Stop::NotChecked("the profile anti-entropy is not claimed"));
    }

    // A node without seeds is synchronized from its start.
    node.create(json!({"seeds": []}))?;
    node.run_for(TICK)?;
    let has_event = node.events.iter().any(|event| event["event"] == "synchronized");
    match (node.state()?["synchronized"].as_bool(), has_event) {
        (Some(true), _) => expect_event(node, json!({"event": "synchronized"})),
        (Some(false), true) => broken(&STATE, "`synchronized` is false after that event"),
        (Some(false), false) => {
            Err(Stop::NotChecked("a node without seeds is not synchronized (MGP1-SYN-007)"))
        }
        (None, _) => broken(&FIELDS, "the adapter did not send `synchronized` in the state"),
    }
}

/// Checks that a second node changes nothing about the first.
pub(super) fn two_nodes(node: &mut Conversation<'_>) -> Played {
    node.create(json!({}))?;
    node.act("set", json!({"key": "k", "value": 1}))?;

    let view = |node: &mut Conversation<'_>| -> Played<Value> {
        let senders = Value::from_iter(node.ping("q")?.iter().map(|pong| pong["senderId"].clone()));
        Ok(json!([senders, node.state()?["entries"]]))
    };

    let before = view(node)?;
    if view(node)? != before {
        return Err(Stop::NotChecked("the node's PONG or entries change without a second node"));
    }

    node.create(json!({"nodeId": "second", "port": 9002}))?;
    if view(node)? != before {
        return broken(
            &SEPARATE_NODES,
            "a second `create` changed the first node's PONG or entries",
        );
    }
    Ok(())
}

/// Checks that the adapter still responds for a node that has left.
pub(super) fn after_leave(node: &mut Conversation<'_>) -> Played {
    if !node.claims("membership") {
        return Err(Stop::NotChecked("the profile membership is not claimed"));
    }

    node.create_with_member(json!({}))?;
    node.ask("leave", json!({}))?;
    node.skip(1_000);

    let ping = node.datagram("PING", json!({"pingId": "q"}));
    for (op, fields) in [("tick", json!({})), ("datagram", ping), ("state", json!({}))] {
        if let Err(Stop::Found(mistake)) = node.ask(op, fields) {
            return broken(&AFTER_LEAVE, format!("after `leave`, {}", mistake.seen));
        }
    }
    Ok(())
}
