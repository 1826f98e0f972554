//! Chapter 5, "Leaving": what a node's process does when it gets SIGTERM or SIGINT.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::json;

use crate::cases::udp::shared::signals::still_running;
use crate::cases::udp::shared::timing::LEAVE_TIMEOUT;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::implementation::node::ready::{NO_SIGNAL, still_answers};
use crate::spec::message::wall_ms;
use crate::spec::requirements::RequirementId;
use crate::udp::{UdpHarness, UdpPeer};
use crate::verdict::{CaseError, MessageKind, Origin, Violation};

/// How many `gossipInterval`s a node runs before its signal, because a program may install its
/// signal handlers only after it has opened its socket.
const STARTUP_INTERVALS: u64 = 10;
/// How many milliseconds a node without members gets to exit. The five seconds of MGP1-REC-002 are
/// only a SHOULD, so this is much longer. A node that waits for a seed forever misses any deadline.
const EXIT_TIMEOUT: u64 = 3 * LEAVE_TIMEOUT;

pub(crate) fn cases() -> Vec<Case> {
    vec![sigterm(), sigint(), before_joining()]
}

fn sigterm() -> Case {
    let case = declare(
        "MGP1-LIV-019/sigterm",
        "leaves without telling its members, or sends more afterwards",
    )
    .also(&["MGP1-LIV-020"])
    .describe(describe_leaving("SIGTERM"));
    case.over_udp(|harness| check_leaves(harness, "SIGTERM"))
}

fn sigint() -> Case {
    let case = declare("MGP1-LIV-020/sigint", "does not leave on SIGINT")
        .also(&["MGP1-LIV-019"])
        .describe(describe_leaving("SIGINT"));
    case.over_udp(|harness| check_leaves(harness, "SIGINT"))
}

fn describe_leaving(signal: &str) -> String {
    format!(
        "The node has one member that answers probes, and one that has been silent long enough to \
         be SUSPECT. The suite sends {signal} to the node's process while the first member keeps \
         sending PINGs. The node must send each member a MEMBERSHIP message and nothing \
         afterward, not even a PONG. It must exit with status 0, and may first wait for the five \
         seconds of MGP1-REC-002."
    )
}

fn check_leaves(harness: &UdpHarness<'_>, signal: &str) -> Result<(), CaseError> {
    if cfg!(not(unix)) {
        return Err(CaseError::Skipped(format!("this system has no {signal}")));
    }

    let node = harness.start_node(NodeSettings::default())?;
    let alive = harness.join_member("alive", &node)?;
    let earliest_death = wall_ms() + node.timing.failure_timeout;
    let suspect = harness.join_member("suspect", &node)?;
    suspect.stop_answering();
    harness.wait_until(|| alive.ask_if_alive(&suspect).map(|is_alive| !is_alive))?;

    // A node that has only just joined may wait before it leaves, even if it has written nothing.
    let deadline = Duration::from_millis(LEAVE_TIMEOUT) + harness.timeout();
    let before_signal = alive.received_count();
    let status = harness.in_any_order(|| {
        while_pinging(&alive, || match signal {
            "SIGINT" => node.process().interrupt(deadline),
            _ => node.process().terminate(deadline),
        })
    });

    // `go run` ignores SIGINT, and SIGTERM ends it without the node.
    let has_exited = status.is_some() || node.process().terminate(deadline).is_some();
    if has_exited && still_answers(node.address) {
        return Err(CaseError::Suite(format!("{signal} does not reach the node: {NO_SIGNAL}")));
    }

    let status = expect("MGP1-LIV-020", format!("exit status 0 after {signal}"))
        .some_or(status, still_running(&alive, before_signal))?;

    let mut left_at = None;
    for (peer, state) in [(&alive, "an ALIVE"), (&suspect, "a SUSPECT")] {
        // The process has exited, so its message has been sent, and the peer only has to read it.
        let reading_time = harness.timeout() / 4;
        let leave = peer.wait_within(0, reading_time, |message| message.kind().is_leave());
        if left_at.is_none() && leave.is_none() {
            check_signal_was_handled(signal, status)?;
        }

        // On a busy machine, the SUSPECT member can be DEAD by the time the node leaves.
        let may_be_dead = left_at.is_some_and(|time| time >= earliest_death);
        let expected = format!("a MEMBERSHIP message to {state} member after {signal}");
        expect("MGP1-LIV-019", expected)
            .because("a node that leaves tells every member that is not DEAD")
            .observed_if(leave.is_some())
            .that_or(leave.is_some() || may_be_dead, peer.lacks(MessageKind::Membership))?;
        left_at = leave.map(|leave| leave.sent_at());

        check_nothing_follows_leave(peer)?;
    }

    let expected = format!("exit status 0 after {signal}");
    expect("MGP1-LIV-020", expected).that(status == 0, format!("status {status}"))
}

fn check_nothing_follows_leave(peer: &UdpPeer) -> Result<(), CaseError> {
    let received = peer.all_received();
    let mut since_leave = received.iter().skip_while(|message| !message.kind().is_leave());
    let leave = since_leave.next();
    let next = since_leave.next();
    expect("MGP1-LIV-019", "no datagram after the MEMBERSHIP message")
        .showing(&next)
        .showing(&leave)
        .none(next, |next| format!("a later {}", next.kind()))
}

/// Runs `action` while the peer sends PINGs. A node that is about to exit has no reason of its own
/// to send anything after its MEMBERSHIP message, so the PINGs give it one.
fn while_pinging<T>(peer: &UdpPeer, action: impl FnOnce() -> T) -> T {
    /// Bounds the PINGs to a node that does not exit.
    const MAX_PINGS: usize = 2_000;
    /// A few unanswered PINGs keep the node busy without overflowing a socket buffer.
    const UNANSWERED: usize = 8;
    /// The next PING follows after this time even without an answer, because PINGs can be lost.
    const MAX_PAUSE: Duration = Duration::from_millis(20);

    let is_done = AtomicBool::new(false);
    let seen = peer.received_count();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for count in 0..MAX_PINGS {
                if is_done.load(Ordering::Relaxed) {
                    break;
                }
                peer.send_probe("PING", json!({}));
                if let Some(answered) = count.checked_sub(UNANSWERED) {
                    peer.wait_within(seen + answered, MAX_PAUSE, |_| true);
                }
            }
        });

        peer.wait_since(seen + UNANSWERED, |_| true);
        let result = action();
        is_done.store(true, Ordering::Relaxed);
        result
    })
}

/// A node that the signal kills has no chance to send its MEMBERSHIP message.
fn check_signal_was_handled(signal: &str, status: i32) -> Result<(), CaseError> {
    // As in a shell, death by a signal is the status 128 plus the signal's number.
    let signal_number = if signal == "SIGINT" { 2 } else { 15 };
    if status != 128 + signal_number {
        return Ok(());
    }

    let expected = format!("a node that handles {signal}, leaves and exits with status 0");
    let killed = Violation::new("MGP1-LIV-020", expected, format!("{signal} killed the process"));
    Err(Violation {
        origin: Origin::Traced { symptom: RequirementId::new("MGP1-LIV-019") },
        ..killed
    }
    .into())
}

fn before_joining() -> Case {
    let case = declare("MGP1-LIV-020/before-joining", "does not exit while no seed has answered")
        .describe(format!(
            "The node has one seed, which never answers, and writes the entry \"k\" at its start \
             if its command has the placeholder {{set}}. After {STARTUP_INTERVALS} \
             `gossipInterval`s, the suite sends SIGTERM to its process. The node must exit with \
             status 0 within {EXIT_TIMEOUT} ms, although it has never had a member."
        ));
    case.may_skip().over_udp(|harness| {
        if cfg!(not(unix)) {
            return Err(CaseError::Skipped("this system has no SIGTERM".to_owned()));
        }

        let listen = harness.free_address()?;
        let seed = harness.silent_peer("seed", listen)?;
        // A node may wait for a member to take this entry, but not for long (MGP1-REC-002).
        let set =
            if harness.has_placeholder("set") { vec![("k".to_owned(), json!(1))] } else { vec![] };
        let seeds = vec![seed.address()];
        let node = harness.start_node(NodeSettings { listen, seeds, set, ..Default::default() })?;
        harness.pacer(&node)?.wait(STARTUP_INTERVALS * node.timing.gossip_interval)?;

        let before_signal = seed.received_count();
        let status = node.process().terminate(Duration::from_millis(EXIT_TIMEOUT));

        let expected = "exit status 0 after SIGTERM, even without a member";
        let status = expect("MGP1-LIV-020", expected)
            .some_or(status, still_running(&seed, before_signal))?;
        expect("MGP1-LIV-020", expected).that(status == 0, format!("status {status}"))
    })
}
