//! The step that checks whether `config` reaches the node.
//!
//! A node can get a setting and still apply it wrongly, which is for the test cases to report. Each
//! check therefore needs a second observation before it suspects the adapter.

use serde_json::json;

use super::conversation::{Conversation, PEER, Played, Stop, broken};
use super::reporting::{MINUTE, TICK, WEEK};
use super::rules::INPUT;
use crate::oracle::pattern::short;
use crate::spec::{message, parameters};

/// A timer that changes the state of a silent member.
struct Timer {
    parameter: &'static str,
    /// A value that is far below the default, and valid beside the defaults of all other
    /// parameters.
    setting: u64,
    profile: &'static str,
    /// The state from whose start the timer counts.
    from: &'static str,
    /// The state to which it leads, or `None` for the member's removal.
    to: Option<&'static str>,
    /// Why the step says nothing about the adapter if the node's timer is wrong.
    if_wrong: &'static str,
}

const TIMERS: [Timer; 3] = [
    Timer {
        parameter: "suspectTimeout",
        setting: 1_500,
        profile: "core",
        from: "ALIVE",
        to: Some("SUSPECT"),
        if_wrong: "a silent member did not become SUSPECT in time (MGP1-LIV-008)",
    },
    Timer {
        parameter: "failureTimeout",
        setting: 4_000,
        profile: "core",
        from: "ALIVE",
        to: Some("DEAD"),
        if_wrong: "a silent member did not become DEAD in time (MGP1-LIV-009)",
    },
    Timer {
        parameter: "deadRetention",
        setting: 500,
        profile: "membership",
        from: "DEAD",
        to: None,
        if_wrong: "a DEAD member was not removed in time (MGP1-LIV-016)",
    },
];

/// Two measured delays count as the same if they differ by no more than this. A timer may be a tick
/// late, and the state is read only once per tick.
const TOLERANCE: u64 = 2 * TICK;

/// Tries the settings whose effect shows within a few requests.
pub(super) fn configuration(node: &mut Conversation<'_>) -> Played {
    check_metadata(node)?;
    check_limits_of_dates(node)?;
    check_max_entries(node)?;

    // One wrong timer must not hide a setting that never reaches the node.
    let mut result = Ok(());
    for timer in &TIMERS {
        match check_timer(node, timer) {
            found @ Err(Stop::Found(_)) => return found,
            other => result = result.and(other),
        }
    }
    result
}

/// A node may add metadata of its own, and may have a bug in its PONG, so the state counts too.
fn check_metadata(node: &mut Conversation<'_>) -> Played {
    let metadata = json!({"zone": "a"});
    node.create(json!({"metadata": metadata}))?;

    let is_sent = node.ping("q")?.iter().any(|pong| pong["data"]["metadata"]["zone"] == "a");
    let own = node.state()?["self"]["metadata"].take();
    if is_sent || own["zone"] == "a" {
        return Ok(());
    }
    let seen = format!(
        "`metadata` is {metadata} in `config`, but {} in `state`, and no PONG has that field",
        short(&own)
    );
    broken(&INPUT, seen)
}

fn check_limits_of_dates(node: &mut Conversation<'_>) -> Played {
    let config = json!({"maxFutureSkew": MINUTE, "tombstoneRetention": 20 * MINUTE});
    node.destroy_all()?;
    node.create_with_member(config.clone())?;

    // Each row has a parameter, a date that only its setting rules out, and a date that even its
    // default rules out.
    let hour = 60 * MINUTE;
    let wall = node.wall;
    for (name, direction, beyond_setting, beyond_default) in [
        ("maxFutureSkew", "ahead", wall + hour, wall + WEEK),
        ("tombstoneRetention", "ago", wall - hour, wall - WEEK),
    ] {
        let control = format!("{name}-default");
        let entries = json!({
            name: message::tombstone(beyond_setting, "p1"),
            &control: message::tombstone(beyond_default, "p1"),
        });
        node.deliver("GOSSIP", json!({"localData": entries}))?;

        let held = node.state()?["entries"].take();
        // A node that does not even apply the default has a bug of its own.
        if held[name].is_object() && held[&control].is_null() {
            let seen = format!(
                "`{name}` is {} in `config`, but the node stored a tombstone dated an hour \
                 {direction} and skipped one dated a week {direction}, as the default would have it",
                config[name]
            );
            return broken(&INPUT, seen);
        }
    }
    Ok(())
}

/// Two rules use `maxEntries`, so a node that applies either of them has got the setting.
fn check_max_entries(node: &mut Conversation<'_>) -> Played {
    node.destroy_all()?;
    node.create_with_member(json!({"maxEntries": 1}))?;

    let written = ["a", "b", "c"];
    for key in written {
        node.act("set", json!({"key": key, "value": 1}))?;
    }
    let entry = message::entry(json!(1), node.wall, "p1");
    node.deliver("GOSSIP", json!({"localData": {"received": entry}}))?;
    node.run_for(TICK)?;

    let held = node.state()?["entries"].take();
    if written.iter().chain(&["received"]).any(|key| held[key].is_null()) {
        return Ok(());
    }
    broken(
        &INPUT,
        "`maxEntries` is 1 in `config`, but the node holds 3 written entries and a received one",
    )
}

/// If a timer is late, compares it with the same timer in a node that does not get the setting.
fn check_timer(node: &mut Conversation<'_>, timer: &Timer) -> Played {
    let Timer { parameter, setting, .. } = *timer;
    if !node.claims(timer.profile) {
        return Ok(());
    }

    let with_setting = measure(node, timer, Some(setting))?;
    if with_setting.is_some_and(|delay| delay <= setting + TOLERANCE) {
        return Ok(());
    }

    let Some(without_setting) = measure(node, timer, None)? else {
        return Err(Stop::NotChecked(timer.if_wrong));
    };
    let measured = match with_setting {
        // The setting has made the timer shorter, so it has reached the node.
        Some(delay) if delay + TOLERANCE < without_setting => {
            return Err(Stop::NotChecked(timer.if_wrong));
        }
        Some(delay) => format!("{delay} ms"),
        None => format!("more than {} ms", longest_wait(timer)),
    };

    let seen = format!(
        "with `{parameter}` {setting} in `config`, a silent member took {measured} from {} to {}; \
         without that setting, it took {without_setting} ms",
        timer.from,
        timer.to.unwrap_or("its removal"),
    );
    broken(&INPUT, seen)
}

/// Even a timer that has its default and is late fires within this time.
fn longest_wait(timer: &Timer) -> u64 {
    2 * parameters::default(timer.parameter)
}

/// Returns the delay of a timer in a new node, or `None` if the timer does not fire.
fn measure(
    node: &mut Conversation<'_>,
    timer: &Timer,
    setting: Option<u64>,
) -> Played<Option<u64>> {
    node.destroy_all()?;
    let config = setting.map_or(json!({}), |setting| json!({timer.parameter: setting}));
    node.create_with_member(config)?;

    if wait_for_state(node, Some(timer.from), longest_wait(timer))?.is_none() {
        return Err(Stop::NotChecked(timer.if_wrong));
    }
    wait_for_state(node, timer.to, longest_wait(timer))
}

/// Returns how long the peer takes to get into a state, or `None` if it takes longer than `limit`.
fn wait_for_state(
    node: &mut Conversation<'_>,
    wanted: Option<&str>,
    limit: u64,
) -> Played<Option<u64>> {
    let began = node.mono;
    while node.state()?["members"][PEER.to_string()]["state"].as_str() != wanted {
        if node.mono - began >= limit {
            return Ok(None);
        }
        node.run_for(TICK)?;
    }
    Ok(Some(node.mono - began))
}
