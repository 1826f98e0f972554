//! The periodic GOSSIP: how often a node sends it, to which members, and with what content.
//!
//! A *gap* is the time between two periodic GOSSIPs. The *spread* of the gaps is the distance
//! between their first and third quartile.

use std::ops::{Range, RangeInclusive};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::cases::udp::shared::members::keep_alive;
use crate::cases::udp::shared::timing::{HEARTBEAT_UNIT, sorted_gaps};
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::{NodeSettings, Timing};
use crate::spec::message::{entry, wall_ms};
use crate::udp::{ReceivedDatagram, Timeout, UdpHarness, UdpPeer, excused_if_members_get_pings};
use crate::verdict::CaseError;

/// The members of [`periodic_gossip`].
const MEMBERS: [&str; 4] = ["first", "second", "third", "fourth"];
/// How many rounds that case watches a node for at least, so that a few delayed GOSSIPs do not move
/// the quartiles of the gaps.
const MIN_ROUNDS: u64 = 24;
/// How many rounds it waits for evidence of jitter and of a random choice.
const MAX_ROUNDS: u64 = 40;
/// How many gaps, and how many recipients out of turn, rule out chance. Three in four random
/// recipients are out of turn, but hardly any of a node that takes its members in a fixed order.
const MIN_SAMPLES: usize = 12;
/// The `gossipInterval` in milliseconds of a second node, whose jitter no coarse timer hides.
const JITTER_INTERVAL: u64 = 300;

/// For how many `gossipInterval`s the members of [`six_members`] send GOSSIPs. That yields enough
/// periodic GOSSIPs to tell a frequent omission from a rare one.
const ACTIVE_INTERVALS: u64 = 12;
/// For how many they then only answer, which gives each member several gaps between probes.
const PASSIVE_INTERVALS: u64 = 20;

/// The `gossipInterval` of [`steady_traffic`] in milliseconds. A tick is then much longer than the
/// gaps between the PINGs.
const STEADY_INTERVAL: u64 = 400;
/// The time from an answer to the next PING.
const PING_PAUSE: Duration = Duration::from_millis(2);
/// How many periodic GOSSIPs the node must send in steady traffic. One could have been on its way
/// when the traffic began.
const MIN_GOSSIPS: usize = 2;
/// How many `gossipInterval`s of steady traffic it gets for them. A correct node sends a GOSSIP in
/// each, and a node whose timers wait for a pause sends none.
const STEADY_INTERVALS: u32 = 8;
/// After so many `gossipInterval`s without enough steady traffic, the machine is too busy.
const MAX_INTERVALS: u32 = 30;

pub(crate) fn periodic_gossip() -> Case {
    let case = declare(
        "MGP1-DIS-001/periodic-gossip",
        "sends its periodic GOSSIPs too often, too seldom, without jitter, or strictly in turn",
    )
    .describe(format!(
        "Four members each send a GOSSIP in every `gossipInterval`, and the suite measures the \
         gaps between the node's GOSSIP probes for {MIN_ROUNDS} to {MAX_ROUNDS} intervals. The \
         median gap must be from about 90 % to 120 % of the interval, and the middle half of the \
         gaps must lie within a quarter of an interval. The recipients must be random: at least \
         {MIN_SAMPLES} GOSSIPs must go to another member than the GOSSIP four rounds earlier. The \
         gaps must show jitter, which they do if their middle half spans 2.5 % of the interval and \
         some gap is 2 % to 15 % too short. If they do not, the suite repeats the case with a \
         `gossipInterval` of at least {JITTER_INTERVAL} ms and the other times scaled to match, \
         where a span of 1.7 % is enough if the node's delays in answering PINGs do not explain \
         it."
    ));
    case.over_udp(|harness| {
        let mut gaps = check_rounds(harness, NodeSettings::default())?;
        let mut has_jitter = gaps.has_short_ones();
        if !has_jitter {
            // The longer interval also shows the jitter of a node that only lengthens its gaps.
            let slower =
                NodeSettings { gossip_interval_ms: JITTER_INTERVAL, ..NodeSettings::default() };
            gaps = check_rounds(harness, slower)?;
            has_jitter = gaps.has_short_ones() || gaps.are_scattered();
        }

        let (least, most) = gaps.quartiles();
        expect("MGP1-DIS-001", format!("gaps of {} ms, ± 10 % at random", gaps.interval))
            .that(has_jitter, format!("the middle half of the gaps is from {least} to {most} ms"))
    })
}

/// Checks the rate and the recipients of a new node's periodic GOSSIPs, and returns their gaps.
fn check_rounds(harness: &UdpHarness<'_>, settings: NodeSettings) -> Result<Gaps, CaseError> {
    let node = harness.start_node(settings)?;
    let interval = node.timing.gossip_interval;
    let peers = harness.join_members(&MEMBERS, &node)?;

    let started = wall_ms() + interval;
    let mut gaps = Gaps { interval, sorted: Vec::new(), answer_delays: Vec::new() };
    let mut out_of_turn = 0;
    for rounds in 1..=MAX_ROUNDS {
        let asked = wall_ms();
        let answer = harness.in_any_order(|| peers[0].ping_and_wait())?;
        gaps.answer_delays.push(answer.sent_at().saturating_sub(asked));
        gaps.answer_delays.sort_unstable();

        // Members that are not silent get no other probes.
        keep_alive(harness, &peers);
        harness.sleep_until(started + rounds * interval);

        let (recipients, gossips) = gossips_since(&peers, started);
        gaps.sorted = sorted_gaps(&gossips);
        // A node that takes its members in turn picks the same member as one cycle earlier.
        let cycle = MEMBERS.len();
        let is_out_of_turn = |turn: &&[&UdpPeer]| turn[0].address() != turn[cycle].address();
        out_of_turn = recipients.windows(cycle + 1).filter(is_out_of_turn).count();

        let has_enough_samples = rounds >= MIN_ROUNDS && gaps.sorted.len() >= MIN_SAMPLES;
        if has_enough_samples && out_of_turn >= MIN_SAMPLES && gaps.has_short_ones() {
            break;
        }
    }

    let expected = format!("a GOSSIP every {interval} ms, ± 10 %, to a random one of 4 members");
    let count = gaps.sorted.len();
    let median = quartile(&gaps.sorted, 2);
    let actual = format!("{count} gaps between GOSSIPs, with a median of {median} ms");
    expect("MGP1-DIS-001", &expected)
        .that(tolerated_medians(interval).contains(&median), actual)?;

    let (least, most) = gaps.quartiles();
    expect("MGP1-DIS-001", &expected).that(
        most - least <= max_spread(interval),
        format!("the middle half of the gaps is from {least} to {most} ms"),
    )?;

    let actual =
        format!("only {out_of_turn} GOSSIPs went to another member than four rounds earlier");
    expect("MGP1-DIS-001", expected).that(out_of_turn >= MIN_SAMPLES, actual)?;
    Ok(gaps)
}

/// The median gaps that pass. A correct node may stay near either end of its ± 10 %, and a busy
/// machine may add another 10 %. A node that gossips twice as often, or half as often, is far
/// outside.
fn tolerated_medians(interval: u64) -> RangeInclusive<u64> {
    /// Milliseconds by which rounded timers and timestamps can shorten a gap.
    const ROUNDING: u64 = 3;
    interval * 9 / 10 - ROUNDING..=interval * 6 / 5
}

/// The greatest spread that passes. All gaps of a correct node lie within 20 % of the interval. A
/// node that is up to half an interval early or late has a spread of 50 %.
fn max_spread(interval: u64) -> u64 {
    interval / 4
}

/// The least spread that confirms short gaps as jitter, 2.5 % of the interval. Uniform jitter has a
/// spread of 10 %, and jitter that favors one end of the range about 3.7 %. A node without jitter
/// can have a stray short gap, but almost no spread.
fn min_spread_with_short_gaps(interval: u64) -> u64 {
    interval / 40
}

/// The least spread that shows jitter in a node that only lengthens its gaps, 1.7 % of the
/// interval. Such jitter has a spread of 5 % if it is uniform, and about 3.7 % if it favors the
/// long end. At [`JITTER_INTERVAL`] the limit is 5 ms, more than rounding gives a node without
/// jitter.
fn min_spread_without_short_gaps(interval: u64) -> u64 {
    interval / 60
}

/// The gaps that only jitter explains. Rounding can shorten a gap by up to 2 %, and a gap that is
/// more than 15 % short is too far outside the ± 10 % to come from jitter.
fn short_gaps(interval: u64) -> Range<u64> {
    interval * 85 / 100..interval * 98 / 100
}

/// The times between the periodic GOSSIPs of a node.
struct Gaps {
    /// The node's `gossipInterval`.
    interval: u64,
    /// The gaps in milliseconds, in ascending order.
    sorted: Vec<u64>,
    /// How long the node took to answer PINGs in the meantime, in ascending order.
    answer_delays: Vec<u64>,
}

impl Gaps {
    /// A busy machine distorts the shortest and the longest gaps, so the case uses the quartiles.
    fn quartiles(&self) -> (u64, u64) {
        (quartile(&self.sorted, 1), quartile(&self.sorted, 3))
    }

    /// A busy machine only lengthens gaps, so short gaps prove jitter.
    fn has_short_ones(&self) -> bool {
        let (least, most) = self.quartiles();
        let are_spread = most - least >= min_spread_with_short_gaps(self.interval);
        let short = short_gaps(self.interval);
        are_spread && self.sorted.iter().any(|gap| short.contains(gap))
    }

    /// Returns whether the gaps differ by more than the delays of a busy machine can explain.
    fn are_scattered(&self) -> bool {
        let (least, most) = self.quartiles();
        let spread = most - least;
        let usual_delay = quartile(&self.answer_delays, 3);
        // A delayed GOSSIP lengthens one gap and can shorten the next by as much.
        let spread_of_delays = 2 * usual_delay;
        spread >= min_spread_without_short_gaps(self.interval) && spread > spread_of_delays
    }
}

/// Returns the time that this many quarters of the times do not exceed, or 0 without times.
fn quartile(sorted: &[u64], quarters: usize) -> u64 {
    sorted.get(sorted.len() * quarters / 4).copied().unwrap_or_default()
}

/// Returns the recipients of the GOSSIP probes since that time, and those probes, oldest first.
fn gossips_since(peers: &[UdpPeer], time: u64) -> (Vec<&UdpPeer>, Vec<ReceivedDatagram>) {
    let mut gossips = Vec::new();
    for peer in peers {
        gossips.extend(peer.all_probes().into_iter().map(|probe| (peer, probe)));
    }
    gossips.retain(|(_, received)| received.kind().is_gossip() && received.sent_at() > time);
    gossips.sort_by_key(|(_, received)| received.sent_at());
    gossips.into_iter().unzip()
}

pub(crate) fn six_members() -> Case {
    let case = declare(
        "MGP1-DIS-002/six-members",
        "probes many members too seldom, or sends its periodic GOSSIPs without content",
    )
    .also(&["MGP1-LIV-012"])
    .describe(format!(
        "The node has six members, and one of them sends two new entries in one GOSSIP. For \
         {ACTIVE_INTERVALS} `gossipInterval`s, each member sends a GOSSIP every half interval, so \
         that it needs no probes except the periodic GOSSIPs. At least three in four of those \
         GOSSIPs must have the heartbeats of all ALIVE members other than the recipient, and each \
         one sent from half an interval to two and a half intervals after the entries must have \
         both entries. For another {PASSIVE_INTERVALS} intervals the members only answer, and the \
         periodic GOSSIPs alone are too few to keep six members ALIVE. The node must send further \
         probes, so that at most one in four gaps between the probes to a member exceeds \
         `suspectTimeout`."
    ));
    case.over_udp(excused_if_members_get_pings(|harness| {
        let node = harness.start_node(NodeSettings::default())?;
        let ids = ["first", "second", "third", "fourth", "fifth", "sixth"];
        let peers = harness.join_members(&ids, &node)?;

        let started = wall_ms();
        let recent = entry(json!(1), started, "second");
        let second = &peers[1];
        second.send_entries(json!({"recent-1": recent, "recent-2": recent}));
        // Only a periodic GOSSIP must have content, and active members get no other probes.
        for half_intervals in 1..=2 * ACTIVE_INTERVALS {
            keep_alive(harness, &peers);
            harness.sleep_until(started + half_intervals * node.timing.gossip_interval / 2);
        }

        check_heartbeats(&peers, started, node.timing)?;
        check_recent_entries(&peers, started, node.timing)?;

        let silent_since = wall_ms();
        harness.sleep_until(silent_since + PASSIVE_INTERVALS * node.timing.gossip_interval);
        check_probe_gaps(&peers, silent_since, node.timing)
    }))
}

/// Checks that few GOSSIPs lack the heartbeat of a member that is known to be ALIVE.
fn check_heartbeats(peers: &[UdpPeer], since: u64, timing: Timing) -> Result<(), CaseError> {
    let (recipients, gossips) = gossips_since(peers, since);

    // A heartbeat proves that its member is ALIVE from the node's next tick until `suspectTimeout`.
    let mut alive_periods = Vec::new();
    for gossip in &gossips {
        for peer in peers {
            let Some(age) = gossip.heartbeat(peer.address()) else { continue };
            let heard = gossip.sent_at().saturating_sub(age * HEARTBEAT_UNIT);
            let next_tick = heard + HEARTBEAT_UNIT + timing.gossip_interval / 2;
            alive_periods.push((peer.address(), next_tick..heard + timing.suspect_timeout));
        }
    }

    let mut incomplete = Vec::new();
    for (recipient, gossip) in recipients.iter().zip(&gossips) {
        let omits_member = alive_periods.iter().any(|(member, period)| {
            let is_due = *member != recipient.address() && period.contains(&gossip.sent_at());
            is_due && gossip.heartbeat(*member).is_none()
        });
        if alive_periods.is_empty() || omits_member {
            incomplete.push(gossip);
        }
    }

    let is_often = is_frequent(incomplete.len(), gossips.len());
    let culprit = if is_often { incomplete.first() } else { None };
    expect("MGP1-DIS-002", "the heartbeats of all ALIVE members in each periodic GOSSIP")
        .showing(&culprit)
        .none(culprit, |gossip| format!("{} for 6 members", gossip.get("data/heartbeats")))
}

fn check_recent_entries(peers: &[UdpPeer], written: u64, timing: Timing) -> Result<(), CaseError> {
    // The entries are recent from some time between `written` and the first message that has them.
    let messages = peers.iter().flat_map(|peer| peer.all_received());
    let with_entry = messages.filter(|message| message.entry("recent-1").is_some());
    let stored = with_entry.map(|message| message.sent_at()).min();
    let (recipients, gossips) = gossips_since(peers, written.max(stored.unwrap_or_default()));

    for (peer, gossip) in recipients.iter().zip(&gossips) {
        let age = gossip.sent_at() - written;
        // An entry is recent for three intervals. Half an interval at each end is not checked.
        let checked_ages = timing.gossip_interval / 2..5 * timing.gossip_interval / 2;
        if !checked_ages.contains(&age) {
            continue;
        }

        let has_both =
            ["recent-1", "recent-2"].iter().all(|key| peer.wait_for_entry_with(gossip, key));
        let expected = format!("two entries that the node received {age} ms ago in its GOSSIP");
        expect("MGP1-DIS-002", expected)
            .showing(gossip)
            .that(has_both, gossip.get("data/localData").to_string())?;
    }
    Ok(())
}

/// Checks that a member rarely goes without a probe for longer than `suspectTimeout`.
fn check_probe_gaps(peers: &[UdpPeer], since: u64, timing: Timing) -> Result<(), CaseError> {
    let mut gaps = Vec::new();
    for peer in peers {
        let (_, gossips) = gossips_since(std::slice::from_ref(peer), since);
        gaps.extend(sorted_gaps(&gossips));
    }

    let limit = timing.suspect_timeout;
    let long = gaps.iter().filter(|gap| **gap > limit).count();
    let expected = format!("a probe to each of 6 members before it is silent for {limit} ms");
    let actual = format!("{long} of {} gaps between probes are longer", gaps.len());
    expect("MGP1-LIV-012", expected)
        .showing(&peers[0])
        .that(!gaps.is_empty() && !is_frequent(long, gaps.len()), actual)
}

/// Returns whether `count` is more than a quarter of `all`. A busy machine delays a few datagrams,
/// but a node that sends no heartbeats, or probes a member only once it is SUSPECT, exceeds that
/// share.
fn is_frequent(count: usize, all: usize) -> bool {
    count * 4 > all
}

pub(crate) fn steady_traffic() -> Case {
    let case = declare(
        "MGP1-DIS-001/steady-traffic",
        "runs its timers only when no datagram has arrived for a while",
    )
    .describe(format!(
        "The node has a `gossipInterval` of at least {STEADY_INTERVAL} ms, with the other times \
         scaled to match, except for a `suspectTimeout` of 35 and a `failureTimeout` of 60 \
         `gossipInterval`s. It has one member. That member keeps sending PINGs, each {} ms after \
         the previous answer. The node must still send it at least {MIN_GOSSIPS} GOSSIPs with a \
         `pingId` in {STEADY_INTERVALS} `gossipInterval`s. Only the time counts in which the \
         answers are less than an eighth of an interval apart.",
        PING_PAUSE.as_millis()
    ));
    case.may_skip().over_udp(|harness| {
        let node = harness.start_node(NodeSettings {
            gossip_interval_ms: STEADY_INTERVAL,
            ..NodeSettings::patient()
        })?;
        let peer = harness.join_member("steady", &node)?;
        let interval = Duration::from_millis(node.timing.gossip_interval);

        // A busy machine causes longer gaps, in which even a broken node runs its timers. This is
        // half a tick, so a node that waits for a tick without datagrams never gets one.
        let max_gap = interval / 8;

        let timeout = Timeout::after(MAX_INTERVALS * interval);
        let mut steady_time = Duration::ZERO;
        let mut gossips = 0;
        let mut seen = peer.received_count();
        let mut last_answer = Instant::now();
        while gossips < MIN_GOSSIPS && steady_time < STEADY_INTERVALS * interval {
            if timeout.is_over() {
                return Err(CaseError::disturbed("PINGs without long gaps"));
            }

            std::thread::sleep(PING_PAUSE);
            peer.ping_and_wait()?;
            let received = peer.received_since(seen);
            let gap = std::mem::replace(&mut last_answer, Instant::now()).elapsed();
            seen += received.len();

            if gap < max_gap {
                steady_time += gap;
                gossips += received.iter().filter(|message| message.is_gossip_probe()).count();
            }
        }

        expect("MGP1-DIS-001", "periodic GOSSIPs while a PING arrives every few milliseconds").that(
            gossips >= MIN_GOSSIPS,
            format!("{gossips} in {STEADY_INTERVALS} gossipIntervals"),
        )
    })
}
