//! The steps that check how an adapter handles time.

use serde_json::{Value, json};

use super::conversation::{Conversation, PEER, Played, Stop, broken};
use super::rules::{CLOCKS, EXACT_WAKE, IDLE, PAUSE, TIMERS};
use crate::oracle::pattern::short;

/// In this time, even the slowest correct node probes a silent seed twice.
const TWO_PROBES: u64 = 2_000;
/// A node that ran during a gap of this length would probe a silent seed about 40 times.
const GAP: u64 = 20_000;
/// With this many probes after a gap, the node has run during the gap. A few overdue timers can
/// each send a probe, which is for the test cases to check.
const TOO_MANY_PROBES: usize = 5;

/// Counts the probes so far, and forgets all messages.
fn take_probes(node: &mut Conversation<'_>) -> usize {
    node.sent.drain(..).filter(|message| !message.kind.is_pong()).count()
}

/// Checks that the node's timers run if the node gets the ticks that it asks for.
pub(super) fn timers(node: &mut Conversation<'_>) -> Played {
    node.create(json!({}))?;
    node.run_for(TWO_PROBES)?;

    let seen = match take_probes(node) {
        0 => "no probe",
        1 => "only one probe",
        _ => return Ok(()),
    };
    let seen = format!("{seen} to a silent seed in {TWO_PROBES} ms, with a tick at each `wake`");
    broken(&TIMERS, seen)
}

/// Checks that the response to each PING has the PONG to that PING, and no other.
pub(super) fn idleness(node: &mut Conversation<'_>) -> Played {
    node.create(json!({}))?;

    // An adapter that races with its node can win a few times.
    for number in 1..=10 {
        let id = format!("q{number}");
        let pongs = node.ping(&id)?;
        let answered = Value::from_iter(pongs.iter().map(|pong| pong["data"]["pingId"].clone()));
        if answered == json!([]) {
            return broken(&IDLE, format!("the response to a PING from {PEER} has no PONG to it"));
        }
        if answered != json!([id]) {
            let seen = format!("the response to the PING {id} has PONGs for {}", short(&answered));
            return broken(&IDLE, seen);
        }
    }
    Ok(())
}

/// Checks that the node does not run between two requests.
pub(super) fn pause(node: &mut Conversation<'_>) -> Played {
    node.create(json!({}))?;
    node.run_for(1_000)?;

    // Either kind of request can end a pause.
    for op in ["tick", "datagram"] {
        node.sent.clear();
        node.skip(GAP);
        if op == "datagram" {
            node.ping("q")?;
        }
        node.tick()?;

        let probes = take_probes(node);
        if probes >= TOO_MANY_PROBES {
            let seen = format!("{probes} probes to one seed when a `{op}` ended a gap of {GAP} ms");
            return broken(&PAUSE, seen);
        }
    }
    Ok(())
}

/// Checks that a step of the wall clock changes the node's timestamps, but not its timers.
pub(super) fn clock_steps(node: &mut Conversation<'_>) -> Played {
    node.create(json!({}))?;

    for (step, when) in [
        (0, "at the start"),
        (3_600_000, "after `wall` stepped forward"),
        (-60_000, "after `wall` stepped back"),
    ] {
        node.wall = node.wall.saturating_add_signed(step);
        let wall = node.wall;
        if let Some(pong) = node.ping("q")?.iter().find(|pong| pong["timestamp"] != wall) {
            let dated = &pong["timestamp"];
            return broken(&CLOCKS, format!("{when}, a PONG is dated {dated} instead of {wall}"));
        }

        node.sent.clear();
        node.run_for(TWO_PROBES)?;
        if take_probes(node) == 0 {
            return broken(
                &CLOCKS,
                format!("{when}, the node sent no probe to a silent seed in {TWO_PROBES} ms"),
            );
        }
    }
    Ok(())
}

/// Checks that `wake` is exact. It uses the timer between two broadcasts, because most other timers
/// are allowed to be late.
pub(super) fn exact_wake(node: &mut Conversation<'_>) -> Played {
    /// No round polling interval divides this interval or the millisecond after it.
    const INTERVAL: u64 = 61;
    let has_sent = |node: &Conversation<'_>, key: &str| {
        node.sent.iter().any(|message| message["data"]["localData"][key].is_object())
    };

    node.create_with_member(json!({"broadcastInterval": INTERVAL}))?;
    node.run_for(300)?;
    node.act("set", json!({"key": "first", "value": 1}))?;
    node.tick()?;
    if !has_sent(node, "first") {
        return Err(Stop::NotChecked("the node did not broadcast a write at once (MGP1-DIS-004)"));
    }

    node.act("set", json!({"key": "second", "value": 2}))?;
    node.run_for(INTERVAL + 1)?;
    if has_sent(node, "second") {
        return Ok(());
    }

    node.tick()?;
    if !has_sent(node, "second") {
        // An extra tick did not help, so `wake` was not what held the broadcast back.
        return Err(Stop::NotChecked("the node did not broadcast on time (MGP1-DIS-004)"));
    }
    broken(&EXACT_WAKE, "a broadcast was due, but `wake` did not ask for the tick that sent it")
}
