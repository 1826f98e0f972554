//! MGP1-REC-010 in virtual time, with members that answer only some rounds of a leaving node.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use crate::cases::{Case, Needs, declare};
use crate::implementation::Adapter;
use crate::spec::fixtures::numbered_peers;
use crate::spec::limits::REPEATED_WRITES;
use crate::verdict::{CaseError, MessageKind};
use crate::virtual_time::{SentDatagram, TimelineRunner, WALL, config, run_timeline};

const RULE: &str = "MGP1-REC-010";
/// When the node is told to stop. Its members fall silent at the same time.
const STOP: u64 = 6_000;
/// The time for one round, in milliseconds. A round is due every 500 ms and may start 250 ms late,
/// MGP1-DIS-005 can forbid its probes, and its broadcast may take one `broadcastInterval` for each
/// datagram. A node that does not repeat a write never sends it.
const ROUND_TIME: u64 = 2_000;
/// How long after the last answer a round may still be going out. That is more than a tick of 250 ms,
/// and less than the 500 ms between two rounds.
const LAST_ROUND_TIME: u64 = 300;
/// How long the node must then start no round. Even late rounds are at most 750 ms apart.
const QUIET_TIME: u64 = 1_000;

pub(crate) fn cases() -> Vec<Case> {
    // An adapter need not have the operation `stop`.
    let conditional = |case| Case { is_conditional: true, ..case };
    [rounds(), last_thousand(), one_round(), two_rounds()].map(conditional).into()
}

fn rounds() -> Case {
    let case = declare(
        "MGP1-REC-010/rounds",
        "leaves without its last writes, if their first broadcasts are lost",
    )
    .describe(format!(
        "A node with one member, a `suspectTimeout` of 20 s and a `failureTimeout` of 30 s writes \
         300 keys at 1000 ms. At {STOP} ms, the member falls silent and the node is told to stop. \
         The node should send all 300 entries again within {ROUND_TIME} ms. Nobody answers, so it \
         should then send all of them once more within another {ROUND_TIME} ms."
    ));
    case.through_adapter(Needs::Core, |adapter| {
        run_timeline(adapter, RULE, &long_timeouts(), WALL, &numbered_peers(1), |runner| {
            let keys = write_and_stop(runner, &["p1"], 300)?;
            wait_for_rebroadcast(runner, &keys)?;
            wait_for_rebroadcast(runner, &keys)
        })
    })
}

fn last_thousand() -> Case {
    let case = declare(
        "MGP1-REC-010/last-thousand",
        "repeats fewer than 1,000 writes, or the first ones instead of the last",
    )
    .describe(format!(
        "A node with one member, a `suspectTimeout` of 20 s and a `failureTimeout` of 30 s writes \
         1,001 keys at 1000 ms. At {STOP} ms, the member falls silent and the node is told to \
         stop. The node should send the last 1,000 entries again within {ROUND_TIME} ms. The suite \
         repeats this with exactly 1,000 writes."
    ));
    case.through_adapter(Needs::Core, |adapter| {
        let limit = REPEATED_WRITES.size();
        for writes in [limit + 1, limit] {
            run_timeline(adapter, RULE, &long_timeouts(), WALL, &numbered_peers(1), |runner| {
                let keys = write_and_stop(runner, &["p1"], writes)?;
                wait_for_rebroadcast(runner, &keys[writes - limit..])
            })?;
        }
        Ok(())
    })
}

/// Waits until the node has sent each of these keys.
fn wait_for_rebroadcast(runner: &mut TimelineRunner<'_>, keys: &[String]) -> Result<(), CaseError> {
    let mut missing: BTreeSet<&String> = keys.iter().collect();
    let mut broadcasts = 0;
    let expected = format!("its last {} writes to be broadcast again within 2 s", keys.len());
    runner.wait_for(ROUND_TIME, |runner| {
        for sent in &runner.sent {
            broadcasts += usize::from(sent.kind().is_broadcast());
            let entries = sent.message["data"]["localData"].as_object();
            for key in entries.into_iter().flat_map(Map::keys) {
                missing.remove(key);
            }
        }
        runner.sent.clear();

        let actual = format!(
            "{}, and only {} of those writes in any message",
            MessageKind::Broadcast.counted(broadcasts),
            keys.len() - missing.len()
        );
        runner.expect(&expected).that(missing.is_empty(), actual)
    })
}

fn one_round() -> Case {
    let case = declare(
        "MGP1-REC-010/one-round",
        "needs more than one answered round for ten writes",
    )
    .describe(format!(
        "A node with two members, a `suspectTimeout` of 20 s and a `failureTimeout` of 30 s writes \
         ten keys at 1000 ms. At {STOP} ms, it is told to stop, and it should not be ready to \
         leave yet. The members stop answering, and the suite waits up to {ROUND_TIME} ms for a \
         round: a broadcast that is directly followed by probes. The members send PONGs with empty \
         `heartbeats` for only those probes, and {LAST_ROUND_TIME} ms later the broadcasts should \
         have ended."
    ));
    case.through_adapter(Needs::Core, |adapter| check_ends_after_rounds(adapter, 10, 1))
}

fn two_rounds() -> Case {
    let case = declare(
        "MGP1-REC-010/two-rounds",
        "leaves after one round with eleven writes, or counts each answer as a round",
    )
    .describe(format!(
        "A node with two members, a `suspectTimeout` of 20 s and a `failureTimeout` of 30 s writes \
         eleven keys at 1000 ms. At {STOP} ms, it is told to stop, and the members stop \
         answering. Twice, the suite waits up to {ROUND_TIME} ms for a round: a broadcast that is \
         directly followed by probes. The members send PONGs with empty `heartbeats` for only \
         those probes. The node should not be ready to leave after the PONGs of the first round, \
         but its broadcasts should end within {LAST_ROUND_TIME} ms of those of the second."
    ));
    case.through_adapter(Needs::Core, |adapter| check_ends_after_rounds(adapter, 11, 2))
}

fn check_ends_after_rounds(
    adapter: &mut dyn Adapter,
    writes: usize,
    needed: usize,
) -> Result<(), CaseError> {
    run_timeline(adapter, RULE, &long_timeouts(), WALL, &numbered_peers(2), |runner| {
        write_and_stop(runner, &["p1", "p2"], writes)?;
        for round in 1..=needed {
            let expected = format!(
                "the node not to be ready to leave yet, with {} of {needed} rounds answered",
                round - 1
            );
            runner.expect(expected).that(runner.has_unsent_entries(), "it is ready to leave")?;

            for probe in wait_for_round(runner, round)? {
                let data = json!({"pingId": probe.message["data"]["pingId"], "heartbeats": {}});
                runner.receive_now(probe.to, "PONG", data)?;
            }
        }

        // Leaving at once is only recommended, but the rounds must end.
        let ended = runner.now().mono + LAST_ROUND_TIME;
        let broadcast = json!({"message": {"type": "GOSSIP", "data": {"pingId": null}}});
        runner.play(json!({"at": ended, "expect": {}}))?;
        runner.play(json!({"at": ended + QUIET_TIME, "expect": {"notSent": [broadcast]}}))
    })
}

/// Waits for a broadcast that is directly followed by probes, and returns those probes.
///
/// MGP1-DIS-005 can forbid the probes of a round, so this may skip a round.
fn wait_for_round(
    runner: &mut TimelineRunner<'_>,
    round: usize,
) -> Result<Vec<SentDatagram>, CaseError> {
    /// How long after the last datagram of a broadcast a probe still follows it directly. A
    /// probe that only happens to come between two rounds is usually further away.
    const MAX_PROBE_DELAY: u64 = 50;

    let began = runner.now().mono;
    let deadline = began + ROUND_TIME;
    while runner.now().mono < deadline {
        runner.play(json!({"at": runner.now().mono + 2 * MAX_PROBE_DELAY}))?;

        let is_broadcast = |sent: &SentDatagram| sent.kind().is_broadcast();
        let Some(last) = runner.sent.iter().rposition(is_broadcast) else { continue };
        let end = runner.sent[last].at + MAX_PROBE_DELAY;
        runner.advance(end)?;

        let mut probes = runner.sent.split_off(last);
        runner.sent.clear();
        probes.retain(|sent| sent.is_probe() && sent.at <= end);
        if !probes.is_empty() {
            return Ok(probes);
        }
    }

    let expected =
        format!("round {round}: a broadcast, followed within {MAX_PROBE_DELAY} ms by a probe");
    let actual = format!("no such round since {began} ms");
    Err(runner.failed(expected, actual))
}

/// Writes `count` keys while all members answer. Then the members fall silent, and the node stops.
fn write_and_stop(
    runner: &mut TimelineRunner<'_>,
    members: &[&str],
    count: usize,
) -> Result<Vec<String>, CaseError> {
    let keys = Vec::from_fn(count, |number| format!("key-{number}"));
    runner.play(json!({"at": 1_000}))?;
    for key in &keys {
        runner.command("set", json!({"key": key, "value": 1}))?;
    }

    runner.play(json!({"at": STOP, "silence": members, "expect": {}}))?;
    runner.stop()?;
    Ok(keys)
}

/// With these timeouts, no probe to a silent member gets in the way of a round (MGP1-DIS-005).
fn long_timeouts() -> Map<String, Value> {
    config(json!({"suspectTimeout": 20_000, "failureTimeout": 30_000}))
}
