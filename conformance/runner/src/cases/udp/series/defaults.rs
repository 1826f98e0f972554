//! Chapter 11: the timeouts and intervals of a node that starts without timing flags.
//!
//! All other cases pass shorter times through the placeholders, so they never see the defaults. An
//! operator may set any of these parameters, so a different default is only a warning. These cases
//! do not measure `deadRetention`, which would take more than a minute. They allow 25% for the
//! intervals, and one second for the timeouts.

use std::time::Duration;

use serde_json::json;

use crate::cases::udp::shared::sync::starts_exchange;
use crate::cases::udp::shared::timing::{
    delay_by_pauses, has_joining_rate, latest_time, sorted_gaps,
};
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::spec::message::wall_ms;
use crate::spec::parameters;
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer, excused_if_members_get_pings};
use crate::verdict::MessageKind;
use crate::verdict::{CaseError, WarningReason};

/// The `gossipInterval`s in which a new node sends its first periodic GOSSIP, or starts its first
/// exchange (MGP1-SYN-008). Each is due within about one.
const START_INTERVALS: u64 = 2;
/// The `gossipInterval`s in which a node that still probes as in MGP1-LIV-014 shows that rate.
const JOINING_INTERVALS: u64 = 2;
/// By how many percent an interval may differ from its default. The jitter of MGP1-DIS-001 is 10%,
/// and the longer timers may be 2.5% late (chapter 1). Half or twice the default still shows.
const TOLERANCE_PERCENT: u64 = 25;
/// For how many default intervals the suite waits. Two messages arrive within two and a half, even
/// at the edge of the tolerance.
const WATCHED_INTERVALS: u64 = 3;

pub(crate) fn cases() -> Vec<Case> {
    vec![reconnect_interval(), sync_interval(), failure_detection()]
}

fn reconnect_interval() -> Case {
    let case = declare(
        "MGP1-LIV-017/default-interval",
        "has another default for reconnectInterval than chapter 11",
    )
    .tolerating_load()
    .may_skip_or_warn()
    .describe(format!(
        "A node starts without timing flags, and with two seeds. One seed answers probes, and the \
         other stays silent. Once the node has joined, it should probe the silent seed every 10 s, \
         the default `reconnectInterval`. Within {WATCHED_INTERVALS} such intervals, some two \
         consecutive probes have to be that far apart, give or take {TOLERANCE_PERCENT}%. A \
         different default is only a warning."
    ));
    case.over_udp(only_warning(|harness| {
        let listen = harness.free_address()?;
        let live = harness.peer("live", listen)?;
        let silent = harness.silent_peer("silent", listen)?;
        let seeds = vec![live.address(), silent.address()];
        let settings = NodeSettings { listen, seeds, ..NodeSettings::default() };
        let node = harness.start_with_default_timing(settings)?;

        let probe = silent.wait_for(ReceivedDatagram::is_probe);
        expect("MGP1-LIV-014", "a probe to each seed at the start")
            .some_or(probe, silent.lacks(MessageKind::Ping))?;

        harness.join(&live)?;
        // Until an answer has had heartbeats, the node probes its seeds more often (MGP1-LIV-014).
        live.wait_within(
            0,
            Duration::from_millis(START_INTERVALS * node.timing.gossip_interval),
            is_gossip,
        );
        harness.sleep_ms(node.timing.gossip_interval);

        let watcher = Watcher::new(live);
        let seen = silent.received_count();
        watcher.probe_until_time(wall_ms() + JOINING_INTERVALS * node.timing.gossip_interval)?;
        if has_joining_rate(&silent.probes_since(seen), node.timing) {
            // Only a remembered address would show the interval, and that takes over a minute.
            let reason =
                "the node probes each seed until it answers, which hides reconnectInterval";
            return Err(CaseError::Skipped(reason.to_owned()));
        }

        let is_probe = ReceivedDatagram::is_probe;
        watcher.check_interval("MGP1-LIV-017", "reconnectInterval", &silent, is_probe)
    }))
}

fn sync_interval() -> Case {
    let case = declare(
        "MGP1-SYN-001/default-interval",
        "has another default for syncInterval than chapter 11",
    )
    .tolerating_load()
    .may_skip_or_warn()
    .describe(format!(
        "A node starts without timing flags, and gets one member that sends empty SYNC responses. \
         The suite ignores the first {START_INTERVALS} s. The node should then request the empty \
         prefix every 10 s, the default `syncInterval`. Within {WATCHED_INTERVALS} such intervals, \
         some two consecutive requests have to be that far apart, give or take \
         {TOLERANCE_PERCENT}%. A different default is only a warning."
    ));
    case.over_udp(only_warning(|harness| {
        let node = harness.start_with_default_timing(NodeSettings::default())?;
        let member = harness.peer("member", node.address)?;
        member.start_responding_to_sync();
        harness.join(&member)?;

        // A node that does not even respond to SYNC is not worth half a minute of waiting.
        member.fetch_entry("nothing")?;
        // The first exchange may start early (MGP1-SYN-008), so it is not measured.
        harness.sleep_ms(START_INTERVALS * node.timing.gossip_interval);

        let watcher = Watcher::new(member);
        watcher.check_interval("MGP1-SYN-001", "syncInterval", &watcher.member, starts_exchange)
    }))
}

fn failure_detection() -> Case {
    let case = declare(
        "MGP1-LIV-009/default-timeouts",
        "has other defaults for failure detection than chapter 11",
    )
    .also(&["MGP1-DIS-001", "MGP1-LIV-008", "MGP1-LIV-010"])
    .tolerating_load()
    .may_skip_or_warn()
    .describe(format!(
        "A node starts without timing flags, and some two consecutive GOSSIP probes to its first \
         member should be 1 s apart, give or take {TOLERANCE_PERCENT}%. Then a second member falls \
         silent, and a third sends a MEMBERSHIP message and falls silent too. The node's answers \
         should have a heartbeat for the second member for 3.5 s, and that member should get \
         GOSSIP probes for 6 s. The third member should get them for 2 s. Each of these three \
         times may be off by less than a second, and a different default is only a warning."
    ));
    case.over_udp(excused_if_members_get_pings(only_warning(|harness| {
        let node = harness.start_with_default_timing(NodeSettings::default())?;
        let watcher = Watcher::new(harness.join_member("watcher", &node)?);
        watcher.check_interval("MGP1-DIS-001", "gossipInterval", &watcher.member, is_gossip)?;

        let lost = harness.join_member("lost", &node)?;
        let left = harness.join_member("left", &node)?;
        lost.stop_answering();
        left.stop_answering();
        left.send("MEMBERSHIP", json!({}));

        let since = lost.fetch_heartbeats()?.sent_at();
        let end = since + latest_time(node.timing.failure_timeout, node.timing.gossip_interval);
        watcher.probe_until_time(end)?;

        // Only an ALIVE member has a heartbeat, and a member gets GOSSIPs until it is DEAD.
        let lists_lost = |answer: &ReceivedDatagram| answer.heartbeat(lost.address()).is_some();
        let measurements = [
            ("MGP1-LIV-008", "suspectTimeout", time_to_last(&watcher.member, since, lists_lost)),
            ("MGP1-LIV-009", "failureTimeout", time_to_last(&lost, since, is_gossip)),
            ("MGP1-LIV-010", "verifyTimeout", time_to_last(&left, since, is_gossip)),
        ];

        for (requirement, parameter, measured) in measurements {
            let is_still_running = since + measured + node.timing.gossip_interval > end;
            let bound = if is_still_running { "more than" } else { "about" };
            // A state may change a quarter `gossipInterval` late, and the probes that show it are
            // up to three quarters apart. A default that is off by seconds still shows.
            let tolerance = node.timing.gossip_interval;
            let is_default = measured.abs_diff(parameters::default(parameter)) < tolerance;
            watcher.check(requirement, parameter, is_default, format!("{bound} {measured} ms"))?;
        }
        Ok(())
    })))
}

/// Returns how long after `since` the node sent `peer` its last matching message, or else 0.
fn time_to_last(peer: &UdpPeer, since: u64, is_match: impl Fn(&ReceivedDatagram) -> bool) -> u64 {
    let last = peer.all_received().into_iter().rfind(is_match);
    last.map_or(0, |message| message.sent_at().saturating_sub(since))
}

fn is_gossip(message: &ReceivedDatagram) -> bool {
    message.is_gossip_probe()
}

/// Turns every violation that `body` finds into a warning, because unusual defaults can make any
/// step of the body fail.
fn only_warning(
    body: fn(&UdpHarness<'_>) -> Result<(), CaseError>,
) -> impl Fn(&UdpHarness<'_>) -> Result<(), CaseError> {
    move |harness| {
        let mut result = body(harness);
        if let Err(CaseError::Violated(violation)) = &mut result {
            violation.only_warns = Some(WarningReason::OtherDefault);
        }
        result
    }
}

/// A member that keeps probing the node, so that the answers show whether the node was paused.
struct Watcher {
    member: UdpPeer,
    /// The wall clock when the member began to watch.
    since: u64,
}

impl Watcher {
    const PROBE_INTERVAL: Duration = Duration::from_millis(100);

    fn new(member: UdpPeer) -> Self {
        Self { member, since: wall_ms() }
    }

    fn probe_until_time(&self, end: u64) -> Result<(), CaseError> {
        self.probe_until(end, || false)
    }

    /// Probes the node until the wall clock shows `end` or the case has seen enough.
    fn probe_until(&self, end: u64, has_seen_enough: impl Fn() -> bool) -> Result<(), CaseError> {
        while wall_ms() < end && !has_seen_enough() {
            std::thread::sleep(Self::PROBE_INTERVAL);
            self.member.fetch_heartbeats()?;
        }
        Ok(())
    }

    /// Checks that two consecutive messages of a kind reach `recipient` the default interval apart.
    /// Any pair will do, because a node may send further probes between its periodic messages.
    fn check_interval(
        &self,
        requirement: &str,
        parameter: &str,
        recipient: &UdpPeer,
        is_match: fn(&ReceivedDatagram) -> bool,
    ) -> Result<(), CaseError> {
        let default = parameters::default(parameter);
        let seen = recipient.received_count();
        let gaps = || {
            let messages = recipient.received_since(seen).into_iter().filter(is_match);
            sorted_gaps(&Vec::from_iter(messages))
        };
        let tolerance = default * TOLERANCE_PERCENT / 100;
        let is_default = || gaps().iter().any(|gap| gap.abs_diff(default) <= tolerance);

        let limit = WATCHED_INTERVALS * default;
        self.probe_until(wall_ms() + limit, is_default)?;

        let actual = match gaps().pop() {
            Some(gap) => format!("other gaps, of which the longest was {gap} ms"),
            None => format!("no two such messages in {limit} ms"),
        };
        self.check(requirement, parameter, is_default(), actual)
    }

    /// Reports a time that is not the default, unless a pause of the node can explain it.
    fn check(
        &self,
        requirement: &str,
        parameter: &str,
        is_default: bool,
        actual: String,
    ) -> Result<(), CaseError> {
        // With half the interval, any gap of more than 250 ms between two answers counts as a
        // pause. That is longer than a tick, and far longer than `PROBE_INTERVAL`.
        let half_interval = parameters::default("gossipInterval") / 2;
        let was_paused = || delay_by_pauses(&self.member, self.since, 0, half_interval) > 0;
        if !is_default && was_paused() {
            return Err(CaseError::disturbed("a node that runs without pauses"));
        }

        let default = parameters::default(parameter);
        let expected = format!(
            "{parameter} to be {default} ms (chapter 11) when the node starts without timing flags"
        );
        expect(requirement, expected).that(is_default, actual)
    }
}
