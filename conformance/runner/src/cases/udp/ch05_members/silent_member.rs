//! Chapter 5, "Failure detection": a member falls silent, becomes SUSPECT and DEAD, and returns.
//!
//! A peer cannot read the member list. Only an ALIVE member has a heartbeat in the node's answers,
//! though, and the node probes a live member with GOSSIPs but a DEAD member with PINGs.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use crate::cases::udp::shared::timing::{
    HEARTBEAT_UNIT, delay_by_pauses, latest_time, sorted_gaps,
};
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::{NodeSettings, Timing};
use crate::spec::message::wall_ms;
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer, excused_if_members_get_pings};
use crate::verdict::CaseError;
use crate::verdict::Topic;

/// The `gossipInterval` of [`slow_node`] in milliseconds.
const SLOW_INTERVAL: u64 = 300;
/// How many PINGs a member may get in its first three `gossipInterval`s as DEAD. MGP1-LIV-017 and
/// MGP1-REC-008 cause one or two. A node that probes because of old heartbeats sends about six.
const MAX_PINGS_WHILE_DEAD: usize = 2;
/// How often a new heartbeat must cause a PING to a DEAD member. A PING of MGP1-LIV-017 can come at
/// the right time by chance, but hardly in every round.
const HEARTBEAT_ROUNDS: usize = 3;
/// How many members each group of [`probe_rate`] has.
const GROUP_SIZE: usize = 6;
/// A periodic GOSSIP between two slow probes makes them look fast. At most so many periodic GOSSIPs
/// fall into a measurement, so more members than that must get fast probes.
const MAX_PERIODIC_GOSSIPS: usize = 3;
/// The probe of MGP1-LIV-005 comes within so many milliseconds after a member's last PING. It does
/// not count, because it would make a slow rate look fast.
const IMMEDIATE_PROBE_TIME: u64 = 3;

pub(crate) fn cases() -> Vec<Case> {
    vec![silent_member(), probe_rate()]
}

fn silent_member() -> Case {
    let case = declare(
        "MGP1-LIV-008/silent-member",
        "marks a silent member SUSPECT or DEAD too early, too late or never",
    )
    .also(&[
        "MGP1-LIV-002",
        "MGP1-LIV-003",
        "MGP1-LIV-009",
        "MGP1-LIV-011",
        "MGP1-LIV-012",
        "MGP1-LIV-024",
    ])
    .describe(format!(
        "The node has a `gossipInterval` of at least {SLOW_INTERVAL} ms, with the other times \
         scaled to match. The members \"lost\" and \"late\" send a last GOSSIP and fall silent. \
         The member \"watcher\" sends ten GOSSIP probes per interval, each with a heartbeat of \
         \"lost\" that is too old to count unless it is misread as milliseconds. The answers must \
         have the heartbeat of \"lost\" until `suspectTimeout`, and \"lost\" must get GOSSIP \
         probes until `failureTimeout`, after which a GOSSIP of \"late\" must get an answer \
         without `heartbeats`; each change may be three quarters of an interval late. If the node \
         claims `membership`, the old heartbeats must not make it probe the DEAD member, but the \
         heartbeat 1 must do so within two intervals. The member \"lost\" must stay DEAD in spite \
         of any heartbeat, and be ALIVE again once it answers a probe."
    ));
    case.over_udp(excused_if_members_get_pings(|harness| {
        let silence = Silence::observe(harness)?;

        let check_all = || {
            silence.check_heartbeats_age()?;
            let suspect_at = silence.check_becomes_suspect()?;
            silence.check_becomes_dead()?;
            silence.check_is_probed_until_dead(suspect_at)?;
            if harness.claims("membership") {
                silence.check_only_new_heartbeats_cause_probes(harness)?;
            }
            silence.check_only_an_answer_revives(harness)
        };
        match check_all() {
            // A node that gets too little CPU time can be late with anything.
            Err(CaseError::Violated(_)) if !silence.was_steady => Err(too_busy()),
            result => result,
        }
    }))
}

/// What the node sent from the last sign of life of the member `lost` until well after its death.
struct Silence {
    times: Timing,
    /// A member that keeps probing the node.
    watcher: UdpPeer,
    /// The member that has fallen silent.
    lost: UdpPeer,
    /// The earliest time at which `lost` can have given its last sign of life.
    earliest: u64,
    /// The latest such time, from which the silence is measured. Both are on the node's wall clock.
    start: u64,
    /// The answers to `watcher` that have a heartbeat of `lost`.
    while_alive: Vec<ReceivedDatagram>,
    /// The answers to `watcher` that have none.
    afterward: Vec<ReceivedDatagram>,
    /// The probes to `lost` while it was ALIVE or SUSPECT.
    gossips: Vec<ReceivedDatagram>,
    /// The probes to `lost` once it was DEAD.
    pings: Vec<ReceivedDatagram>,
    /// The answer to a second silent member, which sent one GOSSIP just after `failureTimeout`.
    late_answer: Option<ReceivedDatagram>,
    /// Whether the node answered `watcher` without pauses.
    was_steady: bool,
}

impl Silence {
    /// Lets two members fall silent, and records the node's messages until both must be DEAD.
    fn observe(harness: &UdpHarness<'_>) -> Result<Self, CaseError> {
        let node = slow_node(harness)?;
        let times = node.timing;
        let interval = times.gossip_interval;
        let watcher = harness.join_member("watcher", &node)?;
        let lost = harness.join_member("lost", &node)?;
        let late = harness.join_member("late", &node)?;

        harness.join(&lost)?;
        lost.stop_answering();
        late.stop_answering();
        let (earliest, start) = send_last_gossips(harness, &watcher, &lost, &late, interval)?;

        let seen_by_watcher = watcher.received_count();
        let seen_by_lost = lost.received_count();
        // This heartbeat is too old to be a sign of life, unless the node reads it as milliseconds.
        let old_age = times.suspect_timeout * 3 / 4;
        let old_heartbeat = json!({"heartbeats": {lost.address().to_string(): old_age}});
        let send_probe =
            |peer: &UdpPeer, data| harness.in_any_order(|| peer.send_probe("GOSSIP", data));

        // The extra interval lets a node that never marks a member DEAD send a late GOSSIP.
        let end = start + latest_time(times.failure_timeout, interval) + interval;
        let mut late_probe = None;
        while wall_ms() < end {
            send_probe(&watcher, old_heartbeat.clone());
            // The node's probes are too far apart to show exactly when a member is DEAD.
            if late_probe.is_none() && wall_ms() > start + times.failure_timeout + margin(times) {
                late_probe = Some(send_probe(&late, json!({})));
            }
            std::thread::sleep(Duration::from_millis(resolution(interval)));
        }

        let mut answers = watcher.received_since(seen_by_watcher);
        answers.retain(|answer| answer.kind().is_pong() && is_for_a_member(answer));
        // A longer pause, together with a tick, can take a correct node beyond the `margin`.
        let max_pause = interval / 2;
        let was_steady = sorted_gaps(&answers).last().is_some_and(|gap| *gap <= max_pause);

        let has_heartbeat = |answer: &ReceivedDatagram| answer.heartbeat(lost.address()).is_some();
        // A member that was SUSPECT just before the start is ALIVE again only at the next tick.
        let surely_alive_from = start + interval / 2;
        answers.retain(|answer| has_heartbeat(answer) || answer.sent_at() >= surely_alive_from);
        let (while_alive, afterward) = answers.into_iter().partition(has_heartbeat);

        let (gossips, pings) =
            lost.probes_since(seen_by_lost).into_iter().partition(|probe| probe.kind().is_gossip());
        let late_answer = late_probe.and_then(|id| late.wait_for_answer(&id).ok());

        Ok(Self {
            times,
            watcher,
            lost,
            earliest,
            start,
            while_alive,
            afterward,
            gossips,
            pings,
            late_answer,
            was_steady,
        })
    }

    /// Returns how long the member had been silent when the node sent a message, or 0 without one.
    fn elapsed(&self, message: Option<&ReceivedDatagram>) -> u64 {
        message.map_or(0, |message| message.sent_at().saturating_sub(self.start))
    }

    /// Returns whether the node acted on a timeout in time. If only a pause of the node excuses a
    /// delay, the case needs another attempt, because a node that is always late would pass too.
    fn is_in_time(&self, elapsed: u64, timeout: u64) -> Result<bool, CaseError> {
        let paused =
            delay_by_pauses(&self.watcher, self.start, timeout, self.times.gossip_interval);
        match elapsed.saturating_sub(timeout + margin(self.times)) {
            0 => Ok(true),
            delay if delay > paused => Ok(false),
            _ => Err(too_busy()),
        }
    }

    /// Checks that no heartbeat of the member is older than its silence, apart from rounding.
    fn check_heartbeats_age(&self) -> Result<(), CaseError> {
        let too_old = self.while_alive.iter().find(|answer| {
            let longest_silence = answer.sent_at().saturating_sub(self.earliest);
            // One tenth is for rounding the age up, and one for the rounding of timestamps. A
            // heartbeat in milliseconds is far greater.
            let max_age = longest_silence / HEARTBEAT_UNIT + 2;
            answer.heartbeat(self.lost.address()).is_some_and(|age| age > max_age)
        });

        expect("MGP1-LIV-002", "the tenths of a second since the last sign of life of a member")
            .showing(&too_old)
            .observed_if(!self.while_alive.is_empty())
            .none(too_old, |answer| {
                format!("{} after {} ms", answer.get("data/heartbeats"), self.elapsed(too_old))
            })
    }

    /// Returns the time of the first answer that shows the member as SUSPECT.
    fn check_becomes_suspect(&self) -> Result<u64, CaseError> {
        let limit = self.times.suspect_timeout;
        let last = self.while_alive.last();
        let elapsed = self.elapsed(last);
        let is_in_time = self.is_in_time(elapsed, limit)?;
        let expected = format!("no heartbeat of a member that has been silent for {limit} ms");
        let why = "a member is SUSPECT after `suspectTimeout` of silence, and only ALIVE \
            members have heartbeats";
        expect("MGP1-LIV-008", expected)
            .because(why)
            .about(Topic::Peer(self.lost.address()))
            .showing(&last)
            .that(is_in_time, format!("a heartbeat after {elapsed} ms"))?;

        let first = self.afterward.first().ok_or_else(too_busy)?;
        let elapsed = self.elapsed(Some(first));
        let is_early =
            first.sent_at() + resolution(self.times.gossip_interval) < self.earliest + limit;
        let expected = format!("a heartbeat of a member until it has been silent for {limit} ms");
        let why = "a member stays ALIVE for `suspectTimeout` after its last message, and \
            an answer has the heartbeats of ALIVE members";
        expect("MGP1-LIV-011", expected)
            .because(why)
            .about(Topic::Peer(self.lost.address()))
            .showing(first)
            .that(!is_early, format!("no heartbeat after {elapsed} ms"))?;

        // An answer about a member that is already DEAD says nothing about the state SUSPECT.
        if elapsed > self.times.failure_timeout {
            return Err(too_busy());
        }
        Ok(first.sent_at())
    }

    /// Checks that the GOSSIPs to `lost` stop in time, and that the node then answers the second
    /// silent member as it answers a non-member.
    fn check_becomes_dead(&self) -> Result<(), CaseError> {
        let Timing { gossip_interval, suspect_timeout, failure_timeout, .. } = self.times;
        let expected = format!("DEAD after {failure_timeout} ms of silence (failureTimeout)");

        let gossip = self.gossips.last();
        let elapsed = self.elapsed(gossip);
        let is_in_time = self.is_in_time(elapsed, failure_timeout)?;
        let why = "a member is DEAD after `failureTimeout` of silence, and only live \
            members get GOSSIPs";
        expect("MGP1-LIV-009", &expected)
            .because(why)
            .about(Topic::Peer(self.lost.address()))
            .showing(&gossip)
            .that(is_in_time, format!("a GOSSIP to it after {elapsed} ms"))?;

        let answer = self.late_answer.as_ref().ok_or_else(too_busy)?;
        let elapsed = self.elapsed(Some(answer));
        let is_dead = !is_for_a_member(answer) || self.is_in_time(elapsed, failure_timeout)?;
        let why = "a member is DEAD after `failureTimeout` of silence, and only verified \
            senders get heartbeats";
        expect("MGP1-LIV-009", expected).because(why).showing(answer).that(
            is_dead,
            format!("`heartbeats` in the answer to its GOSSIP after {elapsed} ms"),
        )?;

        // With such coarse measurements, a node that is a whole interval late would pass too.
        // The `margin` leaves a quarter interval for the uncertain start of the silence.
        let max_uncertainty = gossip_interval / 4;
        let is_coarse = self.elapsed(self.afterward.first()) >= suspect_timeout + gossip_interval
            || elapsed >= failure_timeout + gossip_interval
            || self.start > self.earliest + max_uncertainty;
        if is_coarse {
            return Err(too_busy());
        }
        Ok(())
    }

    fn check_is_probed_until_dead(&self, suspect_at: u64) -> Result<(), CaseError> {
        let Timing { gossip_interval: interval, failure_timeout: limit, .. } = self.times;
        let last = self.gossips.last();
        let elapsed = self.elapsed(last);
        let count =
            self.gossips.iter().filter(|gossip| gossip.sent_at() > suspect_at).count() as u64;
        let while_suspect = limit.saturating_sub(suspect_at.saturating_sub(self.earliest));

        // A node whose probes stop exactly at `suspectTimeout` marks the member DEAD too early,
        // which the second assertion reports.
        let stops_at_suspect =
            count == 0 && elapsed + longest_probe_gap(interval) > self.times.suspect_timeout;
        // Half the required number allows for late probes. `probe_rate` measures the rate.
        let min_count = while_suspect / interval;
        let is_probed = count >= min_count || stops_at_suspect;
        expect("MGP1-LIV-012", format!("a GOSSIP to a SUSPECT member every {} ms", interval / 2))
            .showing(&last)
            .observed_if(count >= min_count.max(1))
            .that(is_probed, format!("{count} in {while_suspect} ms"))?;

        let uncertainty = self.start.saturating_sub(self.earliest);
        // This is twice the `longest_probe_gap`. A node that marks the member DEAD after
        // `suspectTimeout` stops two and a half intervals early.
        let max_last_gap = interval * 3 / 2;
        let stops_early = elapsed + uncertainty + max_last_gap < limit;
        let expected = format!("GOSSIPs to a member until it has been silent for {limit} ms");
        let why = "a member stays live for `failureTimeout` after its last message, and \
            is probed with GOSSIPs until then";
        expect("MGP1-LIV-011", expected)
            .because(why)
            .about(Topic::Peer(self.lost.address()))
            .showing(&last)
            .that(!stops_early, format!("the last one after {elapsed} ms"))
    }

    /// Checks that the old heartbeats of the silence have caused no PINGs to the DEAD member, and
    /// that a new heartbeat causes one in each round.
    fn check_only_new_heartbeats_cause_probes(
        &self,
        harness: &UdpHarness<'_>,
    ) -> Result<(), CaseError> {
        let Self { watcher, lost, pings, .. } = self;
        let interval = self.times.gossip_interval;
        // The observation has ended this long after `failureTimeout`.
        let dead_for = 3 * interval;
        let expected = format!(
            "at most {MAX_PINGS_WHILE_DEAD} PINGs to a DEAD member whose heartbeats are old"
        );
        expect("MGP1-LIV-024", expected).showing(pings).that(
            pings.len() <= MAX_PINGS_WHILE_DEAD,
            format!("{} in {dead_for} ms", pings.len()),
        )?;

        // MGP1-DIS-005 can delay the PING by half an interval. A node that ignores the heartbeat
        // waits for `reconnectInterval`, or for the three intervals of MGP1-REC-008.
        let max_delay = 2 * interval;
        // By the end of a round, MGP1-DIS-005 no longer holds back the next PING.
        let round_time = 3 * interval;
        for _ in 0..HEARTBEAT_ROUNDS {
            let seen = lost.received_count();
            let started = wall_ms();
            harness.wait_until(|| {
                let news = json!({"heartbeats": {lost.address().to_string(): 1}});
                harness.in_any_order(|| watcher.send_probe("GOSSIP", news));
                let quarter = Duration::from_millis(interval / 4);
                Ok(lost.wait_within(seen, quarter, ReceivedDatagram::is_probe).is_some())
            })?;

            let due = started + max_delay + delay_by_pauses(watcher, started, 0, interval);
            let first_probe_at = lost.probes_since(seen).first().map(ReceivedDatagram::sent_at);
            let is_probed = first_probe_at.is_some_and(|sent_at| sent_at <= due);
            let expected = "a PING to a DEAD member after another sent a new heartbeat of it";
            expect("MGP1-LIV-024", expected)
                .that(is_probed, format!("no PING for {max_delay} ms"))?;

            harness.sleep_until(started + round_time);
        }
        Ok(())
    }

    fn check_only_an_answer_revives(&self, harness: &UdpHarness<'_>) -> Result<(), CaseError> {
        let Self { watcher, lost, .. } = self;
        let expected = "a member to stay DEAD until it answers, whatever others send about it";
        expect("MGP1-LIV-003", expected).that(!watcher.ask_if_alive(lost)?, "a heartbeat of it")?;

        lost.start_answering();
        harness.join(lost)?;
        let is_alive = harness.wait_until(|| watcher.ask_if_alive(lost))?;
        expect("MGP1-LIV-008", "a heartbeat of a member that answers again")
            .that(is_alive, "no heartbeat")
    }
}

/// Lets both members send their last signs of life between two answers, and returns the times of
/// these answers. Tries again to get answers that are close together.
fn send_last_gossips(
    harness: &UdpHarness<'_>,
    watcher: &UdpPeer,
    lost: &UdpPeer,
    late: &UdpPeer,
    interval: u64,
) -> Result<(u64, u64), CaseError> {
    /// If no attempt succeeds, a later check notices that the measurement is coarse.
    const ATTEMPTS: usize = 20;

    let mut before = 0;
    let mut after = watcher.fetch_heartbeats()?.sent_at();
    for _ in 0..ATTEMPTS {
        let answer = harness.in_any_order(|| {
            late.send("GOSSIP", json!({}));
            lost.fetch_heartbeats()
        })?;
        if !is_for_a_member(&answer) {
            return Err(too_busy());
        }
        before = after;
        after = answer.sent_at();
        if after <= before + resolution(interval) {
            break;
        }
    }
    Ok((before, after))
}

/// The precision with which the case reads a member's state, and so how early a change may seem. A
/// wrong timeout is off by much more.
fn resolution(interval: u64) -> u64 {
    interval / 10
}

/// The longest time between two probes of MGP1-LIV-012: half an interval, and a tick.
fn longest_probe_gap(interval: u64) -> u64 {
    interval * 3 / 4
}

/// How late a node may act on a timeout without a long pause: a tick, in which states change, and
/// half an interval for a busy machine. A node that is a whole interval late exceeds this.
fn margin(times: Timing) -> u64 {
    times.gossip_interval * 3 / 4
}

/// Only the answer to a verified member has `heartbeats`.
fn is_for_a_member(answer: &ReceivedDatagram) -> bool {
    !answer.get("data/heartbeats").is_null()
}

fn too_busy() -> CaseError {
    CaseError::disturbed("an answer of the node in time")
}

fn probe_rate() -> Case {
    let case = declare(
        "MGP1-LIV-012/probe-rate",
        "probes silent or unverified members less often than every half gossipInterval",
    )
    .describe(format!(
        "The node has a `gossipInterval` of at least {SLOW_INTERVAL} ms, with the other times \
         scaled to match, and two groups of {GROUP_SIZE} members, which all stop answering probes. \
         Each member of one group sends a MEMBERSHIP message and so becomes unverified, and each \
         member of the other group sends a last GOSSIP. The node must probe each member with a \
         GOSSIP every half `gossipInterval`, and the suite watches two and a half intervals from \
         the MEMBERSHIP message or from `suspectTimeout`. In each group, more than \
         {MAX_PERIODIC_GOSSIPS} members must get two probes that are less than seven eighths of an \
         interval apart."
    ));
    case.over_udp(excused_if_members_get_pings(|harness| {
        let node = slow_node(harness)?;
        let times = node.timing;
        let interval = times.gossip_interval;
        let silent_ids: [_; GROUP_SIZE] = ["s1", "s2", "s3", "s4", "s5", "s6"];
        let leaving_ids: [_; GROUP_SIZE] = ["u1", "u2", "u3", "u4", "u5", "u6"];
        let silent = harness.join_members(&silent_ids, &node)?;
        let leaving = harness.join_members(&leaving_ids, &node)?;

        // An unverified member must be probed at once, and a silent member once it is SUSPECT.
        let leaving = SilentGroup::fall_silent(harness, "unverified", &leaving, "MEMBERSHIP", 0)?;
        let silent =
            SilentGroup::fall_silent(harness, "silent", &silent, "GOSSIP", times.suspect_timeout)?;

        // A silent member is SUSPECT for this long with the usual timeouts.
        let duration = interval * 5 / 2;
        harness.pacer(&node)?.wait(times.suspect_timeout + duration)?;

        leaving.check_probe_rate(interval, duration)?;
        silent.check_probe_rate(interval, duration)
    }))
}

/// Members that have stopped answering, and that the node must probe for the same reason.
struct SilentGroup<'a> {
    /// What the report calls these members.
    state: &'static str,
    peers: &'a [UdpPeer],
    /// For each peer, the time from which its probes are due.
    starts: Vec<u64>,
}

impl<'a> SilentGroup<'a> {
    /// Lets each peer stop answering and send a message of the type `last_message`.
    fn fall_silent(
        harness: &UdpHarness<'_>,
        state: &'static str,
        peers: &'a [UdpPeer],
        last_message: &str,
        probes_due_after: u64,
    ) -> Result<Self, CaseError> {
        let mut starts = Vec::new();
        for peer in peers {
            harness.join(peer)?;
            peer.stop_answering();
            peer.send(last_message, json!({}));
            starts.push(peer.ping_and_wait()?.sent_at() + probes_due_after);
        }
        Ok(Self { state, peers, starts })
    }

    /// Checks the GOSSIPs that each peer got in the `duration` after its start.
    fn check_probe_rate(self, interval: u64, duration: u64) -> Result<(), CaseError> {
        let Self { state, peers, starts } = self;
        // This lies halfway between a correct node's `longest_probe_gap` and a whole interval.
        let limit = interval * 7 / 8;

        let mut probed_fast = 0;
        for (peer, start) in peers.iter().zip(starts) {
            let mut probes = peer.all_probes();
            let window = start + IMMEDIATE_PROBE_TIME..start + duration;
            probes.retain(|probe| probe.kind().is_gossip() && window.contains(&probe.sent_at()));
            if sorted_gaps(&probes).iter().any(|gap| *gap < limit) {
                probed_fast += 1;
            }
        }

        let expected = format!("a probe every {} ms to each {state} member", interval / 2);
        let actual =
            format!("only {probed_fast} of {GROUP_SIZE} members got two probes within {limit} ms");
        expect("MGP1-LIV-012", expected)
            .showing(&peers[0])
            .that(probed_fast > MAX_PERIODIC_GOSSIPS, actual)
    }
}

/// Starts a node with a long `gossipInterval`. These cases must resolve a quarter of an interval,
/// and a quarter of the usual interval is less than the delays that other cases cause while they
/// start their nodes.
fn slow_node(harness: &UdpHarness<'_>) -> Result<Arc<Node>, CaseError> {
    match harness
        .start_node(NodeSettings { gossip_interval_ms: SLOW_INTERVAL, ..NodeSettings::default() })
    {
        // With `--target`, there is only one node.
        Err(CaseError::Skipped(_)) => harness.shared_node(),
        node => node,
    }
}
