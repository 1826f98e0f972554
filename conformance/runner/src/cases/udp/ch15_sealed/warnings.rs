//! The warnings of a node with keys about wrong clocks and about plain datagrams.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use serde_json::json;

use super::datagrams::{check_not_answered, sealed};
use crate::cases::udp::shared::keys::{
    CustomPing, NO_WARNING, note_talkative_node, ping_as, send_and_find_answered, with_keys,
};
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::implementation::command::tail::LineCounter;
use crate::oracle::Plain;
use crate::oracle::sealed::own_key;
use crate::spec::message::wall_ms;
use crate::spec::parameters;
use crate::udp::{Node, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

/// The period of the warnings of MGP1-SEA-010 and MGP1-SEA-017, in milliseconds.
const MINUTE: u64 = 60_000;
/// How many more datagrams with the same problem follow a warning.
const REPETITIONS: usize = 20;
/// An offset of slightly more than seven hours, so that a coarse clock does not make the difference
/// 6 h 59 min.
const SEVEN_HOURS_AGO: i64 = -25_200_200;
/// How far the node's clock may lag because it advances in steps. A missing or wrong window still
/// shows, and vectors check the exact edges.
const CLOCK_STEP: i64 = 1_000;
/// The distance from the edge of the window on the side where a delay in sending could change the
/// result. It is far longer than any such delay.
const MARGIN: i64 = 20_000;
/// The number of hosts that take turns to send the repetitions.
const SOURCES: u8 = 10;
/// This many lines about the repetitions are too many. A correct node writes at most one more
/// warning, if its minute is over. A warning for each source makes 10 lines, and one for each
/// datagram makes 20.
const TOO_MANY_LINES: usize = REPETITIONS / 4;

pub(super) fn time_window() -> Case {
    let case = declare(
        "MGP1-SEA-008/time-window",
        "accepts old datagrams for ever, or warns of a wrong clock never, or for each datagram or source",
    )
    .also(&["MGP1-SEA-010"])
    .describe(format!(
        "A node with keys has the default `sealWindow` of 300 s. It must not answer a member's \
         PINGs whose seals are dated seven hours ago, 301 s ago or 320 s ahead, and must answer \
         those dated 280 s ago or 299 s ahead. A non-member sends PINGs that are sealed seven \
         hours ago, and the node must log that difference, for example as 25200 s or 7 h. Then \
         {SOURCES} further non-members send {REPETITIONS} such PINGs within about five \
         `gossipInterval`s. Fewer than {TOO_MANY_LINES} further lines may mention the difference."
    ));
    case.over_udp(|harness| {
        let node = harness.start_node(with_keys(&[0, 1]))?;
        let peer = harness.join_member("clock", &node)?;
        let stranger = harness.silent_peer("wrong-clock", node.address)?;
        let warnings = node.count_lines(mentions_seven_hours);

        send_old_ping(&stranger);
        check_only_window_is_accepted(harness, &peer)?;
        check_warns_of_clock(harness, &node, &warnings, &stranger)?;

        let sources = peers_on_other_hosts(harness, &node)?;
        let repeated = count_new_lines(harness, &node, &warnings, |number| {
            send_old_ping(&sources[number % sources.len()]);
        })?;
        check_is_not_repeated("MGP1-SEA-010", &node, repeated, 0)
    })
}

/// The node is not shared, because it warns only once per minute.
pub(super) fn lost_member() -> Case {
    /// The member must stay listed until the case ends, or it would count as a non-member.
    const DEAD_RETENTION: u64 = 10 * MINUTE;

    let case = declare("MGP1-SEA-010/lost-member", "never warns of the wrong clock of a member")
        .describe(
            "A member of a node with keys stops answering, and keeps sending PINGs that are sealed \
             seven hours ago, as if its clock had jumped. The node must log that difference, at the \
             latest once the member is DEAD.",
        );
    case.over_udp(|harness| {
        let settings = NodeSettings { dead_retention_ms: Some(DEAD_RETENTION), ..with_keys(&[0]) };
        let node = harness.start_node(settings)?;
        let member = harness.join_member("wrong-clock", &node)?;
        let warnings = node.count_lines(mentions_seven_hours);

        member.stop_answering();
        check_warns_of_clock(harness, &node, &warnings, &member)
    })
}

/// Keeps sending old PINGs until the node warns. It need not warn while the source is ALIVE.
fn check_warns_of_clock(
    harness: &UdpHarness<'_>,
    node: &Node,
    warnings: &LineCounter,
    source: &UdpPeer,
) -> Result<(), CaseError> {
    let until_dead = Duration::from_millis(node.timing.failure_timeout);
    let is_logged = harness.wait_longer(until_dead, || {
        // A busy node may drop datagrams from non-members (docs/suite-troubleshooting.md).
        send_old_ping(source);
        Ok(warnings.count() > 0)
    })?;

    let expected = "a warning with the difference of 25200 s after a datagram from 7 hours ago";
    let actual = "no line with that difference (if the node buffers its log, flush each line)";
    expect("MGP1-SEA-010", expected)
        .that(is_logged, format!("{actual}; {}", node.process().log_tail()))
}

fn send_old_ping(source: &UdpPeer) {
    let ping = source.build_message("PING", json!({"pingId": "late"})).to_string();
    source.send_raw(&sealed_at(SEVEN_HOURS_AGO, ping.as_bytes()));
}

fn check_only_window_is_accepted(
    harness: &UdpHarness<'_>,
    peer: &UdpPeer,
) -> Result<(), CaseError> {
    let window = parameters::default("sealWindow").cast_signed();

    let outside_window =
        [SEVEN_HOURS_AGO, -window - CLOCK_STEP, window + MARGIN].map(ping_sealed_at);
    check_not_answered(harness, peer, "MGP1-SEA-008", &outside_window)?;

    for offset in [MARGIN - window, window - CLOCK_STEP] {
        let send = || send_and_find_answered(harness, peer, &[ping_sealed_at(offset)]);
        let answer = peer.poll_until(send, Option::is_some)?;
        let expected = format!("an answer to {}", describe_dated(offset));
        let actual = "no PONG with its pingId, but one for the ordinary PING that followed";
        expect("MGP1-SEA-008", expected).some(answer, actual)?;
    }
    Ok(())
}

/// Returns [`SOURCES`] peers, each on a host of its own. On a system with one loopback address,
/// only their ports differ.
fn peers_on_other_hosts(harness: &UdpHarness<'_>, node: &Node) -> Result<Vec<UdpPeer>, CaseError> {
    let mut peers = Vec::new();
    for number in 2..2 + SOURCES {
        let host = Ipv4Addr::new(127, 0, 0, number).into();
        let on_own_host = harness.peer_on(host, "wrong-clock", node.address);
        peers.push(on_own_host.or_else(|_| harness.peer("wrong-clock", node.address))?);
    }
    Ok(peers)
}

/// Seals a frame with a time that is `offset` milliseconds after now.
fn sealed_at(offset: i64, frame: &[u8]) -> Vec<u8> {
    own_key(0).seal(frame, wall_ms().saturating_add_signed(offset))
}

fn ping_sealed_at(offset: i64) -> CustomPing {
    ping_as(&describe_dated(offset), move |text| sealed_at(offset, text))
}

fn describe_dated(offset: i64) -> String {
    let direction = if offset < 0 { "ago" } else { "ahead" };
    format!("a PING whose seal is dated {} ms {direction}", offset.unsigned_abs())
}

/// MGP1-SEA-010 leaves the unit and the format of the time difference to the node.
fn mentions_seven_hours(log: &str) -> bool {
    let log = log.replace([',', '_'], "").to_lowercase();
    let begins_a_number = |at: usize| !log[..at].ends_with(|last: char| last.is_ascii_digit());
    let has_form = |form: &&str| log.match_indices(form).any(|(at, _)| begins_a_number(at));

    let forms = ["7h", "7 h", "7.0h", "7.0 h", "7.00 h", "7:00:0", "420m", "420 m", "25201"];
    log.contains("25200") || forms.iter().any(has_form)
}

pub(super) fn warning_while_accepting_plain() -> Case {
    plain_warning("MGP1-SEA-017/warning", Plain::Accept, "accept")
}

pub(super) fn warning_while_sending_plain() -> Case {
    plain_warning("MGP1-SEA-017/warning-while-sending-plain", Plain::Send, "send")
}

#[track_caller]
fn plain_warning(id: &str, plain: Plain, mode: &str) -> Case {
    /// The time in milliseconds for a warning that is due to be written and to reach the suite.
    const LOG_DELAY: u64 = 1_000;
    /// The longest wait for a periodic line. After a minute, the next line can be the next warning.
    const LONGEST_WATCH: Duration = Duration::from_secs(50);
    /// The period of such a line can have begun this long before the node's first answer.
    const HEAD_START: Duration = Duration::from_secs(2);

    let case = declare(id, "accepts plain datagrams without a warning, or warns of each one")
    .describe(format!(
        "A node has one key, and `plain` is `{mode}`. A non-member sends sealed PINGs for a while, \
         and then unsealed PINGs at a steady pace. The node must log a line within a minute, plus a \
         `gossipInterval` and a second. Any line counts, because the wording is free, so the case \
         is skipped if the node also logs while it gets only sealed PINGs. The suite \
         then counts the lines during {REPETITIONS} sealed PINGs and during {REPETITIONS} unsealed \
         PINGs, and the second count must be less than twice the first plus {TOO_MANY_LINES}."
    ));
    case.over_udp(move |harness| {
        let node = harness.start_node(NodeSettings { plain, ..with_keys(&[0]) })?;
        // This peer never becomes a member, so the node has nothing else to log.
        let peer = harness.silent_peer("plain-warning", node.address)?;
        let ping =
            || peer.build_message("PING", json!({"pingId": "plain"})).to_string().into_bytes();
        let send_plain = || peer.send_raw(&ping());
        let send_sealed = || peer.send_raw(&sealed(&ping()));
        let began = Instant::now();
        let lines = node.count_lines(|_| true);

        // Lines about the start, or about a new sender, must not pass for the warning.
        count_new_lines(harness, &node, &lines, |_| send_sealed())?;
        // A node may leave its first warning to a timer that runs once per minute.
        let limit = Duration::from_millis(MINUTE + node.timing.gossip_interval + LOG_DELAY);
        let has_warned = writes_within(harness, &lines, limit, send_plain)?;
        expect("MGP1-SEA-017", "a warning within a minute of accepting plain datagrams")
            .that(has_warned, NO_WARNING)?;

        // A periodic line would come again within the time that the node has been running.
        let watch_end = Instant::now() + (began.elapsed() + HEAD_START).min(LONGEST_WATCH);
        let unrelated = count_new_lines(harness, &node, &lines, |_| send_sealed())?;
        let limit = watch_end.saturating_duration_since(Instant::now());
        if unrelated > 0 || writes_within(harness, &lines, limit, send_sealed)? {
            note_talkative_node(harness, "plain datagrams (MGP1-SEA-017)")?;
        }

        let repeated = count_new_lines(harness, &node, &lines, |_| send_plain())?;
        check_is_not_repeated("MGP1-SEA-017", &node, repeated, unrelated)
    })
}

/// Keeps calling `send`, and returns whether the node writes a line within `limit`.
fn writes_within(
    harness: &UdpHarness<'_>,
    lines: &LineCounter,
    limit: Duration,
    send: impl Fn(),
) -> Result<bool, CaseError> {
    let before = lines.count();
    let started = Instant::now();
    while lines.count() == before && started.elapsed() < limit {
        harness.ensure_unblocked()?;
        send();
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(lines.count() > before)
}

/// Calls `send` [`REPETITIONS`] times in five `gossipInterval`s, and counts the lines in that time.
fn count_new_lines(
    harness: &UdpHarness<'_>,
    node: &Node,
    lines: &LineCounter,
    send: impl Fn(usize),
) -> Result<usize, CaseError> {
    let pacer = harness.pacer(node)?;
    let interval = node.timing.gossip_interval;
    // An earlier warning may have several lines.
    pacer.wait(interval / 2)?;

    let before = lines.count();
    for number in 0..REPETITIONS {
        send(number);
        pacer.wait(interval / 4)?;
    }
    Ok(lines.count() - before)
}

/// Compares the `lines` after datagrams that have a problem with the `unrelated` lines after as
/// many good datagrams.
fn check_is_not_repeated(
    requirement: &str,
    node: &Node,
    lines: usize,
    unrelated: usize,
) -> Result<(), CaseError> {
    // The count of unrelated lines varies, as when a periodic line falls into one period once and
    // into the other twice.
    let allowance_for_unrelated = 2 * unrelated;

    let log = node.process().log_tail();
    let actual = format!("{lines} more lines for {REPETITIONS} more datagrams; {log}");
    expect(requirement, "no new warning for each datagram or source")
        .that(lines < allowance_for_unrelated + TOO_MANY_LINES, actual)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_difference_counts_in_any_common_format() {
        for log in ["-25,200,003 ms", "25200 s", "off by -7h0m0.002s", "PT7H", "7 hours", "7:00:00"]
        {
            assert!(mentions_seven_hours(log), "{log}");
        }
        for log in ["17:00:00 rejected a datagram: seal.time", "the clock is 17 hours off"] {
            assert!(!mentions_seven_hours(log), "{log}");
        }
    }
}
