//! MGP1-ERR-004 under a load that makes the threads of a node meet.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::cases::udp::shared::entries::send_until_stored;
use crate::cases::udp::shared::members::wait_for_gossip;
use crate::cases::{Case, Level, declare};
use crate::checks::expect;
use crate::implementation::{NodeSettings, Timing};
use crate::spec::message::{entry, wall_ms};
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;
use crate::verdict::MessageKind;

/// With [`INTERVAL`], about 150 gossip rounds fall into a stream of this length.
const STREAM_TIME: Duration = Duration::from_secs(3);
/// The time from one GOSSIP of the stream to the next.
const PAUSE: Duration = Duration::from_millis(1);
/// The whole stream has about 30,000 entries, and so stays below the default `maxEntries`.
const ENTRIES_PER_GOSSIP: u32 = 10;
/// The answers to these PINGs show that a slow node is working through its backlog.
const GOSSIPS_PER_PING: u32 = 20;
/// The node's `gossipInterval` and `syncInterval`, so that its timers often run beside a datagram.
const INTERVAL: u64 = 20;
/// A slow node may have queued the whole stream. A node that answers nothing at all counts as hung
/// before this time is over.
const RECOVERY_TIME: Duration = Duration::from_secs(120);
/// After this many milliseconds, a node that reads nothing has long marked its member DEAD.
const SETTLING_TIME: u64 = 30_000;

pub(crate) fn stream_of_entries() -> Case {
    let case = declare(
        "MGP1-ERR-004/stream-of-entries",
        "crashes, or stops answering or gossiping, while entries arrive beside its timers, as \
         after a data race",
    )
    .describe(format!(
        "The node has a `gossipInterval` and a `syncInterval` of {INTERVAL} ms and the default \
         timeouts, unless it refuses them or is too slow for them. For {} seconds, its only \
         member sends up to one GOSSIP per millisecond, each with {ENTRIES_PER_GOSSIP} new \
         entries, and a PING after every {GOSSIPS_PER_PING} GOSSIPs. The member also answers \
         probes, and sends an empty response to each SYNC request. The node may drop any datagram \
         of the stream, but must keep running. Afterward it gets {} seconds to answer a PING, and \
         as long again to send the member a GOSSIP with a `pingId`.",
        STREAM_TIME.as_secs(),
        RECOVERY_TIME.as_secs()
    ));
    case.at_level(Level::Flood).may_skip().over_udp(|harness| {
        let node = start_node(harness)?;
        let member = harness.unchecked_peer("stream", &node)?;
        member.start_responding_to_sync();
        harness.join(&member)?;
        wait_for_gossip(&member)?;

        // A node that ignores entries would pass without any work.
        let first = json!({"first": entry(json!(1), wall_ms(), "stream")});
        send_until_stored(&member, "first", || member.send_entries(first.clone()))?;

        send_stream(&member);

        // A race rarely repeats, so a stall during the long waits below must not discard its
        // report.
        harness.ignore_stalls();
        // Timers alone send only PINGs, because the member is soon DEAD.
        let is_answered = wait_for_recovery(harness, &node, &member, &["PING"], || {
            member.ping_and_wait().is_ok()
        })?;
        expect("MGP1-ERR-004", "an answer to a PING within two minutes after a stream of entries")
            .that_or(is_answered, member.lacks(MessageKind::Pong))?;

        // An answer shows only that the receiving thread is alive.
        let seen = member.received_count();
        let has_gossiped = wait_for_recovery(harness, &node, &member, &["PONG", "SYNC"], || {
            // A slow node may have marked the member DEAD, and then probes it because of this PING.
            member.send_probe("PING", json!({}));
            member.wait_since(seen, ReceivedDatagram::is_gossip_probe).is_some()
        })?;
        expect("MGP1-ERR-004", "a periodic GOSSIP within two minutes after a stream of entries")
            .that(has_gossiped, "an answer to a PING, but no GOSSIP")
    })
}

/// Sends GOSSIPs with new entries for [`STREAM_TIME`], and discards what the node sends back.
fn send_stream(member: &UdpPeer) {
    let began = Instant::now();
    for number in (0..).take_while(|_| began.elapsed() < STREAM_TIME) {
        member.send_entries(new_entries(number));
        if number % GOSSIPS_PER_PING == 0 {
            member.send("PING", json!({"pingId": format!("stream-{number}")}));
        }
        member.take_received();
        std::thread::sleep((PAUSE * number).saturating_sub(began.elapsed()));
    }
}

/// Returns whether the node recovers. If not, it counts as hung unless it is still working. Any
/// late message shows that, except for the `idle_types`, which a node sends even with one
/// deadlocked thread.
fn wait_for_recovery(
    harness: &UdpHarness<'_>,
    node: &Node,
    member: &UdpPeer,
    idle_types: &[&str],
    check: impl Fn() -> bool,
) -> Result<bool, CaseError> {
    let late = wall_ms() + SETTLING_TIME;
    let mut has_recovered = false;
    harness.wait_longer(RECOVERY_TIME, || {
        await_any_answer(harness, node, member);
        has_recovered = node.is_usable() && check();
        Ok(has_recovered || !node.is_usable())
    })?;

    if !has_recovered {
        let is_work = |message: &ReceivedDatagram| {
            message.sent_at() > late && !idle_types.contains(&message.kind().type_name())
        };
        harness.set_hung(!member.all_received().iter().any(is_work));
    }
    Ok(has_recovered)
}

/// Waits until the node answers any PING, including one from its backlog, or has hung.
fn await_any_answer(harness: &UdpHarness<'_>, node: &Node, member: &UdpPeer) {
    let seen = member.received_count();
    node.set_aside_if_hung(|| {
        // A busy node may drop the PINGs of a stranger.
        member.send_probe("PING", json!({}));
        let has_answered = member.received_since(seen).iter().any(|reply| reply.kind().is_pong());
        has_answered || harness.blocker().is_some()
    });
}

/// The short timers can take all of a slow node's time, so a retry has them only to repeat a hang.
fn start_node(harness: &UdpHarness<'_>) -> Result<Arc<Node>, CaseError> {
    if !harness.is_retry() || harness.has_hung() {
        let timing =
            Timing { gossip_interval: INTERVAL, sync_interval: INTERVAL, ..Timing::scaled(1_000) };
        let quick = NodeSettings { exact_timing: Some(timing), ..NodeSettings::default() };
        match harness.start_with_extremes(quick, &json!({"gossipInterval": INTERVAL})) {
            Err(CaseError::Skipped(_)) => {}
            result => return result,
        }
    }
    harness.start_node(NodeSettings { sync_intervals: Some(1), ..NodeSettings::patient() })
}

fn new_entries(gossip: u32) -> Value {
    let key = |index| format!("stream-{gossip}-{index}");
    (0..ENTRIES_PER_GOSSIP)
        .map(|index| (key(index), entry(json!(1), wall_ms(), "stream")))
        .collect()
}
