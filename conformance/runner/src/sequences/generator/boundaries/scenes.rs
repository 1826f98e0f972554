//! Situations in which a count or a time is exactly at its limit, one below it or one above it.
//!
//! A *scene* builds such a situation from an *offset* of -1, 0 or 1, which it adds to the limit.

use serde_json::{Value, json};

use super::{INTERVAL, absent_writer, empty_sequence, entry, gossip, registration, request};
use crate::oracle::model::Time;
use crate::sequences::generator::motifs::{answer, bare};
use crate::sequences::generator::{NODE_ID, STRANGERS};
use crate::sequences::sequence::{
    Action, Body, EntryKind, Heartbeat, Moment, Sequence, SymbolicEntry, SymbolicMessage,
};
use crate::spec::limits::{self, OFFSETS};
use crate::virtual_time::WALL;

// The node's timeouts. They are short, so that a scene needs few ticks.
const SUSPECT_TIMEOUT: Time = 1_300;
const FAILURE_TIMEOUT: Time = 1_700;
const VERIFY_TIMEOUT: Time = INTERVAL;

/// The time between two probes of one address.
const PROBE_GAP: Time = INTERVAL / limits::PROBES_PER_INTERVAL.most;
/// Any other time that a scene configures or announces.
const SPAN: Time = 600;
/// With this `gossipInterval`, minutes pass in a few ticks.
const LONG_INTERVAL: Time = 100_000;

/// Builds a situation, given its distance from the limit.
type Scene = fn(Time) -> Sequence;

/// Each scene with a check that has to apply in it.
pub(super) const SCENES: [(&str, Scene); 29] = [
    ("LIV-011/early", |offset| silence(SUSPECT_TIMEOUT + offset)),
    ("LIV-011/early", |offset| silence(FAILURE_TIMEOUT + offset)),
    ("LIV-011/early", verification),
    ("LIV-016/early", removal),
    ("LIV-013/early", pause),
    ("LIV-004/rejects", late_answer),
    ("LIV-008/age", ages),
    ("LIV-011/early", old_heartbeat),
    ("LIV-015/at-once", candidates),
    ("LIV-021/repeats", repeated_reports),
    ("LIV-023/reports", clock_differences),
    ("DIS-003/targets", ring),
    ("DIS-004/early", second_broadcast),
    ("DIS-004/early", busy_member),
    ("DIS-006/rate", second_probe),
    ("LIV-002/recent", recent_entry),
    ("STO-007/skips", dated_entries),
    ("STO-014/shown", earliest_registrations),
    ("STO-011/refuses", full_store),
    ("STO-017/renews", renewal),
    ("SYN-007/reports", |offset| slow_partner(SUSPECT_TIMEOUT + offset, SUSPECT_TIMEOUT)),
    ("SYN-007/reports", |offset| {
        let longest = limits::EXCHANGE_INTERVALS.most * INTERVAL;
        slow_partner(longest + offset, 2 * longest)
    }),
    ("REC-010/waits", last_writes),
    ("REC-002/waits", unanswered_stop),
    ("LEA-001/shown", |offset| lease(SPAN, SPAN + offset)),
    ("LEA-001/shown", |offset| lease(limits::LEASE.least + offset, 0)),
    ("LEA-005/shown", end_of_item),
    ("LEA-005/shown", last_item),
    ("REC-005/timestamp", own_lease),
];

pub(in crate::sequences) fn sequences() -> Vec<Sequence> {
    SCENES.iter().flat_map(|(_, scene)| OFFSETS.map(scene)).collect()
}

/// A node with short timeouts, which this many peers have joined. Further peers stay strangers.
fn joined(settings: Value, members: usize) -> Sequence {
    let mut sequence = empty_sequence(settings, members + STRANGERS);
    let timeouts = [
        ("suspectTimeout", SUSPECT_TIMEOUT),
        ("failureTimeout", FAILURE_TIMEOUT),
        ("verifyTimeout", VERIFY_TIMEOUT),
    ];
    for (name, time) in timeouts {
        sequence.config.entry(name).or_insert(json!(time));
    }
    sequence.then((0..members).map(|peer| Action::Join { peer }))
}

/// The short timeouts, scaled up to `LONG_INTERVAL`.
fn slow_timers() -> Value {
    let [interval, suspect, failure] =
        [INTERVAL, SUSPECT_TIMEOUT, FAILURE_TIMEOUT].map(|time| time * LONG_INTERVAL / INTERVAL);
    json!({
        "gossipInterval": interval,
        "suspectTimeout": suspect,
        "failureTimeout": failure,
        "verifyTimeout": interval,
        "reconnectInterval": interval,
        "syncInterval": interval,
    })
}

impl Sequence {
    fn then(mut self, actions: impl IntoIterator<Item = Action>) -> Self {
        self.actions.extend(actions);
        self
    }

    fn send(self, message: SymbolicMessage) -> Self {
        self.then([Action::Send(message)])
    }

    /// Lets this much time pass, and makes the node check its timers in the last millisecond. A
    /// node's tick is due by then, because the node has had none for a quarter `gossipInterval`.
    fn tick_after(self, ms: Time) -> Self {
        let interval = self.config.get("gossipInterval").and_then(Value::as_i64);
        let gap = ms.min(interval.unwrap_or(INTERVAL) / 4);
        self.then([Action::Wait { ms: ms - gap }, Action::TickAfter { ms: gap }])
    }

    /// The first peer leaves, and is DEAD at the end.
    fn lose_member(self) -> Self {
        self.then([Action::Depart { peer: 0 }]).tick_after(VERIFY_TIMEOUT + 1)
    }
}

fn count(limit: Time, offset: Time) -> usize {
    (limit + offset) as usize
}

fn set(key: &str) -> Action {
    Action::Set { key: key.to_owned(), value: json!(1), registered: false }
}

fn register(key: &str) -> Action {
    Action::Set { key: key.to_owned(), value: json!(1), registered: true }
}

fn restart(peer: usize, lease: Value) -> Action {
    Action::Restart {
        peer,
        id: None,
        lease,
        metadata: json!({}),
        keeps_updated: false,
        pings: true,
    }
}

// Chapter 5: members

/// A member is silent for this long.
fn silence(ms: Time) -> Sequence {
    joined(json!({}), 1).then([Action::Crash { peer: 0 }]).tick_after(ms)
}

/// A member leaves, and about `verifyTimeout` passes.
fn verification(offset: Time) -> Sequence {
    joined(json!({}), 1).then([Action::Depart { peer: 0 }]).tick_after(VERIFY_TIMEOUT + offset)
}

/// A member is DEAD for about `deadRetention`.
fn removal(offset: Time) -> Sequence {
    joined(json!({"deadRetention": SPAN}), 1).lose_member().tick_after(SPAN + offset)
}

/// A datagram ends a pause that is longer than all timeouts, and then a pause of about a
/// `gossipInterval`.
fn pause(offset: Time) -> Sequence {
    let mut sequence = joined(json!({}), 2).then([Action::Crash { peer: 1 }]);
    for ms in [2 * FAILURE_TIMEOUT, INTERVAL + offset] {
        sequence = sequence.then([Action::Pause { ms, ticks: false }]).send(bare(0, Body::Probe));
    }
    sequence.then([Action::Wait { ms: FAILURE_TIMEOUT }])
}

/// A stranger answers its probe after about `failureTimeout`.
fn late_answer(offset: Time) -> Sequence {
    joined(json!({}), 0)
        .send(bare(0, Body::Ping))
        .tick_after(FAILURE_TIMEOUT + offset)
        .send(answer(0))
}

/// The node reports the age of a member after one tenth of a second, and after hundreds.
fn ages(offset: Time) -> Sequence {
    let probe = SymbolicMessage { heartbeats: Some(Vec::new()), ..bare(0, Body::Probe) };
    let waits = [limits::TENTH.most + offset, 300 * limits::TENTH.most];
    let actions = waits.map(|ms| [Action::Wait { ms }, Action::Send(probe.clone())]);
    joined(slow_timers(), 2).then(actions.concat())
}

/// A member was last heard of in a heartbeat that is a minute old, and then times out.
fn old_heartbeat(offset: Time) -> Sequence {
    let tenths = 600;
    let timeout = SUSPECT_TIMEOUT * LONG_INTERVAL / INTERVAL;
    let heartbeats = Some(vec![Heartbeat { peer: Some(1), age: tenths }]);

    joined(slow_timers(), 2)
        .then([Action::Crash { peer: 1 }, Action::Wait { ms: LONG_INTERVAL }])
        .send(SymbolicMessage { heartbeats, ..bare(0, Body::Gossip) })
        .tick_after(timeout - tenths * limits::TENTH.most + offset)
}

/// An answer names about as many strangers as the limit on candidates.
fn candidates(offset: Time) -> Sequence {
    let strangers = count(limits::CANDIDATES.most, offset);
    let heartbeats =
        Some((1..=strangers).map(|peer| Heartbeat { peer: Some(peer), age: 1 }).collect());
    empty_sequence(json!({}), strangers + 1)
        .send(bare(0, Body::Ping))
        .send(SymbolicMessage { heartbeats, ..answer(0) })
        .then([Action::Wait { ms: INTERVAL }])
}

/// A member with the node's id and a wrong clock answers again after about a minute.
fn repeated_reports(offset: Time) -> Sequence {
    let mut sequence = joined(slow_timers(), 1);
    sequence.peers[0].id = NODE_ID.to_owned();
    sequence.peers[0].clock = LONG_INTERVAL;
    sequence.tick_after(limits::REPORT_PERIOD.most + offset).then([restart(0, Value::Null)])
}

/// One member's clock is ahead by about `clockWarning`, and another member's clock is behind.
fn clock_differences(offset: Time) -> Sequence {
    let mut sequence = joined(json!({"clockWarning": SPAN}), 2);
    sequence.peers[0].clock = SPAN + offset;
    sequence.peers[1].clock = -SPAN - offset;
    sequence.then([Action::Wait { ms: INTERVAL / 2 }])
}

// Chapter 6: the store

/// Entries are about `maxFutureSkew` ahead, or about `tombstoneRetention` old now or in a tick.
fn dated_entries(offset: Time) -> Sequence {
    let dated = |key, kind, ms| entry(key, kind, "p0", (ms, Moment::Now));
    let entries = vec![
        dated("ahead", EntryKind::Value, SPAN + offset),
        dated("old", EntryKind::Tombstone, -SPAN - offset),
        dated("deleted", EntryKind::Tombstone, 0),
        dated("registered", EntryKind::Registration, 0),
    ];

    joined(json!({"maxFutureSkew": SPAN, "tombstoneRetention": SPAN}), 1)
        .send(gossip(entries))
        .then([set("ahead")])
        .tick_after(SPAN + offset)
}

/// A cutoff of 0 shows even the registrations that are dated 0.
fn earliest_registrations(offset: Time) -> Sequence {
    let dated = (limits::INTEGER.least + offset, Moment::Zero);
    let entries = ["p0", "away"].map(|writer| registration(writer, dated)).into();
    // This retention reaches back before 1970, and still fits into 64 bits of nanoseconds.
    joined(json!({"tombstoneRetention": 2 * WALL}), 1)
        .send(SymbolicMessage { entries, ..absent_writer("away", SPAN) })
        .send(request())
}

/// Local writes, received values and received tombstones each reach their limit.
fn full_store(offset: Time) -> Sequence {
    const LIMIT: Time = 3;
    let entries = |kind, most| -> Vec<SymbolicEntry> {
        let entry = |number| entry(&format!("{kind:?}{number}"), kind, "p0", (number, Moment::Now));
        (0..most + offset).map(entry).collect()
    };

    joined(json!({"maxEntries": LIMIT, "maxTombstones": LIMIT}), 1)
        .then([Action::Burst { count: count(LIMIT, offset) }])
        .send(gossip(entries(EntryKind::Value, (limits::ENTRIES_PER_LIMIT.most - 1) * LIMIT)))
        .send(gossip(entries(EntryKind::Tombstone, LIMIT)))
        .then([Action::Wait { ms: INTERVAL / 2 }])
}

/// The node's own registration becomes due for renewal.
fn renewal(offset: Time) -> Sequence {
    joined(json!({"tombstoneRetention": limits::RENEWALS_PER_RETENTION.most * SPAN}), 1)
        .then([register("k")])
        .tick_after(SPAN + offset)
}

// Chapter 7: dissemination

/// A broadcast reaches all members unless there are more than `fanout` and the neighbors. A node
/// that draws the random members too early misses one only in some broadcasts.
fn ring(offset: Time) -> Sequence {
    const FANOUT: Time = 1;
    let writes = (0..4).flat_map(|_| [set("k"), Action::Wait { ms: INTERVAL / 50 }]);
    joined(json!({"fanout": FANOUT}), count(FANOUT + limits::NEIGHBORS.most, offset)).then(writes)
}

/// A second write follows about `broadcastInterval` after the first.
fn second_broadcast(offset: Time) -> Sequence {
    joined(json!({"broadcastInterval": SPAN}), 1)
        .then([set("a")])
        .tick_after(SPAN + offset)
        .then([set("b"), Action::Wait { ms: 2 }])
}

/// During the pause after a broadcast, a member sends about enough datagrams to end that pause.
fn busy_member(offset: Time) -> Sequence {
    let write =
        |number: usize| entry(&number.to_string(), EntryKind::Value, "p0", (0, Moment::Now));
    let datagrams =
        (0..count(limits::ECHOES.most, offset)).map(|number| gossip(vec![write(number)]));
    joined(json!({"broadcastInterval": SPAN}), 1)
        .then([set("a"), Action::Wait { ms: 2 }])
        .then(datagrams.map(Action::Send))
        .tick_after(SPAN)
}

/// After about half a `gossipInterval`, a probed address sends again, and so does another port of
/// a probed host.
fn second_probe(offset: Time) -> Sequence {
    let mut sequence = joined(json!({}), 1);
    // Peer 3 has the host of peer 2, and a port that is one digit shorter.
    sequence.peers.push(sequence.peers[2].clone());
    sequence.peers[3].address.pop();

    let ping = |peer| Action::Send(bare(peer, Body::Ping));
    sequence
        .then([ping(1), ping(2), Action::Depart { peer: 0 }])
        .tick_after(PROBE_GAP + offset)
        .then([ping(0), ping(1), ping(3)])
}

/// A probe arrives at about the time when the node's write stops being recent.
fn recent_entry(offset: Time) -> Sequence {
    joined(json!({}), 1)
        .then([set("k")])
        .tick_after(limits::RECENT_INTERVALS.most * INTERVAL + offset)
        .send(bare(0, Body::Probe))
}

// Chapters 8 and 16: anti-entropy and recovery

/// The partner of the first exchange responds after this long.
fn slow_partner(ms: Time, suspect_timeout: Time) -> Sequence {
    let settings = json!({
        "syncInterval": INTERVAL,
        "suspectTimeout": suspect_timeout,
        "failureTimeout": 2 * suspect_timeout,
    });
    let mut sequence = joined(settings, 0);
    sequence.config.insert("seeds".to_owned(), json!([sequence.peers[0].address]));

    let response = Body::Response { prefix: None, more: String::new(), is_partner: true };
    sequence
        .then([Action::Mute { peer: 0, is_muted: true }, Action::Join { peer: 0 }])
        .then([Action::AwaitRequest { ms: 2 * INTERVAL }])
        .tick_after(ms)
        .send(bare(0, response))
}

/// The node stops after about as many writes as one round sends.
fn last_writes(offset: Time) -> Sequence {
    let burst = Action::Burst { count: count(limits::WRITES_PER_ROUND.most, offset) };
    joined(json!({}), 1).then([burst, Action::Stop, Action::Wait { ms: 2 * INTERVAL }])
}

/// The node stops after a write, and its only peer never answers.
fn unanswered_stop(offset: Time) -> Sequence {
    joined(json!({}), 1)
        .then([Action::Crash { peer: 0 }, set("k"), Action::Stop])
        .tick_after(limits::STOP_WAIT.most + offset)
}

// Chapter 18: leases

/// A writer with this lease is DEAD for a time, and then restarts.
fn lease(length: Time, dead_for: Time) -> Sequence {
    let mut sequence = joined(json!({}), 2);
    sequence.peers[0].lease = json!(length);
    let from_witness = SymbolicMessage { peer: 1, ..request() };

    sequence
        .send(gossip(vec![registration("p0", (0, Moment::Now))]))
        .send(from_witness.clone())
        .lose_member()
        .tick_after(dead_for)
        .send(from_witness)
        .then([restart(0, json!(length)), Action::Join { peer: 0 }])
}

/// The lease of an absent writer expires.
fn end_of_item(offset: Time) -> Sequence {
    joined(json!({}), 1).send(absent_writer("away", SPAN)).tick_after(SPAN + offset).send(request())
}

/// A node without seeds accepts items of `leases` for its first `gossipInterval`.
fn last_item(offset: Time) -> Sequence {
    joined(json!({}), 1).tick_after(INTERVAL + offset).send(absent_writer("away", SPAN))
}

/// The node gets a registration of its previous run, and then its own lease passes.
fn own_lease(offset: Time) -> Sequence {
    const LEASE: Time = 2 * SPAN;
    joined(json!({"lease": LEASE}), 1)
        .send(gossip(vec![registration(NODE_ID, (-1, Moment::NodeStart))]))
        .tick_after(LEASE + offset)
        .send(request())
        .then([Action::Wait { ms: INTERVAL }])
}
