//! How a node hands over its last write before it leaves.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cases::udp::shared::options::PATIENT;
use crate::cases::udp::shared::signals::still_running;
use crate::cases::udp::shared::timing::LEAVE_TIMEOUT;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::spec::message::wall_ms;
use crate::udp::{Node, Pacer, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

/// The earliest MEMBERSHIP message of a node without an answer, in milliseconds after the signal. A
/// correct node waits a second longer. A node that does not wait, or only briefly, fails.
const EARLIEST_LEAVE: u64 = LEAVE_TIMEOUT * 4 / 5;
/// The latest MEMBERSHIP message. The suite measures from before the signal, so a correct node
/// needs the two extra seconds only for a late signal or timer on a busy machine.
const LATEST_LEAVE: u64 = LEAVE_TIMEOUT + 2_000;
/// When the process must have exited. This is far beyond [`LATEST_LEAVE`], so that a node that
/// waits too long violates only the SHOULD, and a node that waits forever violates MGP1-LIV-020.
const LATEST_EXIT: u64 = 3 * LEAVE_TIMEOUT;
/// The `gossipInterval`s before the signal. The write is recent for three (chapter 7), so afterward
/// only a round has a reason to send it.
const INTERVALS_BEFORE_SIGNAL: u64 = 4;

pub(super) fn unanswered() -> Case {
    let case = declare(
        "MGP1-REC-002/unanswered",
        "leaves before a member has confirmed its last write, or waits forever",
    )
    .also(&["MGP1-LIV-019", "MGP1-LIV-020"])
    .describe(format!(
        "A node writes the key `last` at its start, and gets SIGTERM {INTERVALS_BEFORE_SIGNAL} \
         `gossipInterval`s after its only member has joined. That member answers every probe, but \
         without `heartbeats`, so it confirms nothing. The node should wait five seconds, so the \
         suite expects its MEMBERSHIP message {EARLIEST_LEAVE} to {LATEST_LEAVE} ms after the \
         signal. However long it waits, the node must send that message and exit with status 0, \
         for which the suite waits at least {LATEST_EXIT} ms. {PATIENT}"
    ));
    case.over_udp(|harness| {
        let leaving = LeavingNode::start(harness)?;

        leaving.check_leaves(harness)?;
        let after = leaving.left_after().unwrap_or_default();
        expect("MGP1-REC-002", "a MEMBERSHIP message at most 5 s after SIGTERM")
            .that(after <= LATEST_LEAVE, format!("one after {after} ms"))?;
        leaving.check_has_waited()
    })
}

pub(super) fn repeats_until_answered() -> Case {
    /// For how many `gossipInterval`s the suite counts rounds, before the answer and again after
    /// it.
    const WATCH_INTERVALS: u64 = 3;
    /// Even if each round is a quarter interval late, four fit into that time. A node that sends
    /// its write once, or not at all, fails.
    const MIN_ROUNDS: usize = 3;
    /// The `gossipInterval`s in which the next round, which is due within one, is answered.
    const ANSWER_INTERVALS: u64 = 2;
    /// With keys, the write also follows each probe in a GOSSIP of its own for the three intervals
    /// in which the write is recent (MGP1-SEA-002). Those GOSSIPs look like rounds.
    const ANSWER_INTERVALS_WITH_KEYS: u64 = ANSWER_INTERVALS + 3;

    let case = declare(
        "MGP1-REC-010/repeats-until-answered",
        "does not repeat its writes before it leaves, or ignores the answer",
    )
    .also(&["MGP1-REC-002"])
    .describe(format!(
        "A node writes the key `last` at its start, and gets SIGTERM {INTERVALS_BEFORE_SIGNAL} \
         `gossipInterval`s after its only member has joined. That member answers every probe, but \
         without `heartbeats`, so it confirms nothing. The node should stay, and send the write in \
         at least {MIN_ROUNDS} broadcasts within {WATCH_INTERVALS} intervals. Then the member adds \
         empty `heartbeats` to its answers. After {ANSWER_INTERVALS} more intervals, or \
         {ANSWER_INTERVALS_WITH_KEYS} with keys, the node should not broadcast the write again for \
         {WATCH_INTERVALS} intervals, whether or not it has left. {PATIENT}"
    ));
    case.over_udp(|harness| {
        let leaving = LeavingNode::start(harness)?;
        let interval = leaving.node.timing.gossip_interval;
        let watch = WATCH_INTERVALS * interval;
        let rounds = || leaving.rounds().len();
        let has_left = || leaving.left_after().is_some();

        leaving.pacer.wait_until(watch, || rounds() >= MIN_ROUNDS || has_left())?;
        leaving.check_has_waited()?;
        let expected = format!(
            "its last write in a broadcast every {} ms, and so in at least {MIN_ROUNDS} within \
             {watch} ms",
            interval / 2
        );
        expect("MGP1-REC-010", expected)
            .showing(&leaving.rounds())
            .that(rounds() >= MIN_ROUNDS, format!("{} broadcasts after SIGTERM", rounds()))?;

        leaving.member.configure(|behaviour| behaviour.heartbeats = json!({}));
        // Leaving at once is only recommended, but the rounds must end.
        let intervals =
            if leaving.member.has_keys() { ANSWER_INTERVALS_WITH_KEYS } else { ANSWER_INTERVALS };
        leaving.pacer.wait_until(intervals * interval, has_left)?;

        let before = rounds();
        leaving.pacer.wait_until(watch, has_left)?;
        let further = leaving.rounds().split_off(before);
        let actual = format!("{} broadcasts within {watch} ms", further.len());
        expect("MGP1-REC-010", "no further round once a member has answered a round")
            .showing(&further)
            .that(further.is_empty(), actual)
    })
}

/// A node that was told to leave, and whose only member does not confirm the node's write.
struct LeavingNode {
    node: Arc<Node>,
    pacer: Pacer,
    member: UdpPeer,
    /// The member's datagram count and the wall clock just before the signal.
    seen: usize,
    signaled: u64,
}

impl LeavingNode {
    fn start(harness: &UdpHarness<'_>) -> Result<Self, CaseError> {
        if cfg!(not(unix)) {
            return Err(CaseError::Skipped("this system has no SIGTERM".to_owned()));
        }

        let set = vec![("last".to_owned(), json!(1))];
        let node = harness.start_node(NodeSettings { set, ..NodeSettings::patient() })?;
        let member = harness.peer("member", node.address)?;
        // An answer without heartbeats keeps the member ALIVE, but confirms nothing.
        member.configure(|behaviour| behaviour.heartbeats = Value::Null);
        harness.join(&member)?;

        let pacer = harness.pacer(&node)?;
        pacer.wait(INTERVALS_BEFORE_SIGNAL * node.timing.gossip_interval)?;
        node.process().wait_until_signals_arrive();

        let seen = member.received_count();
        let signaled = wall_ms();
        node.process().terminate(Duration::ZERO);
        Ok(Self { node, pacer, member, seen, signaled })
    }

    /// Returns the messages since the signal that have the write and are no probes.
    fn rounds(&self) -> Vec<ReceivedDatagram> {
        let mut rounds = self.member.received_since(self.seen);
        rounds.retain(|message| !message.is_probe() && message.entry("last").is_some());
        rounds
    }

    /// How many milliseconds after the signal the node sent its leave message, if it has.
    fn left_after(&self) -> Option<u64> {
        let received = self.member.received_since(self.seen);
        let leave = received.iter().find(|message| message.kind().is_leave())?;
        Some(leave.sent_at().saturating_sub(self.signaled))
    }

    /// How long the node waits is only a SHOULD, but it must leave and exit in the end.
    fn check_leaves(&self, harness: &UdpHarness<'_>) -> Result<(), CaseError> {
        let limit = Duration::from_millis(LATEST_EXIT);
        let has_exited = harness.wait_longer(limit, || Ok(!self.node.process().is_running()))?;
        // A second signal would cut the wait short, but the process has exited by now.
        let status = if has_exited { self.node.process().terminate(Duration::ZERO) } else { None };
        let expected = "exit status 0 after SIGTERM, even if no member confirms the last write";
        let why = "a node may wait for an answer for at most five seconds (MGP1-REC-002), \
            and must then leave";
        let status = expect("MGP1-LIV-020", expected)
            .because(why)
            .some_or(status, still_running(&self.member, self.seen))?;

        let has_left = harness.wait_briefly(|| self.left_after().is_some());
        expect("MGP1-LIV-019", "a MEMBERSHIP message, even if no member confirms the last write")
            .showing(&self.member)
            .that(has_left, format!("an exit with status {status} without one"))?;
        expect("MGP1-LIV-020", expected).that(status == 0, format!("status {status}"))
    }

    /// Checks that the node has not left long before its five seconds are over.
    fn check_has_waited(&self) -> Result<(), CaseError> {
        let early = self.left_after().filter(|after| *after < EARLIEST_LEAVE);
        expect("MGP1-REC-002", "a leaving node to wait 5 s for an answer with `heartbeats`")
            .showing(&self.member)
            .observed_if(self.left_after().is_some())
            .none(early, |after| format!("a MEMBERSHIP message after {after} ms"))
    }
}
