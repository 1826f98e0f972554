//! Chapter 5, "Joining and rejoining": the probes to seeds, former members and new addresses.

use std::time::Duration;

use serde_json::{Value, json};

use crate::cases::udp::shared::timing::{
    delay_by_pauses, has_joining_rate, latest_time, median_gap,
};
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::{NodeSettings, Timing};
use crate::spec::message::wall_ms;
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer, excused_if_members_get_pings};
use crate::verdict::{CaseError, Difference, MessageKind};

/// How many new addresses a node probes at a time (MGP1-LIV-015).
const AT_A_TIME: usize = 32;
/// How many new addresses the answer in [`candidates`] names.
const NAMED: usize = AT_A_TIME + 1;
/// Probes within this many milliseconds count as sent at one time, because one step of a node can
/// take that long. A correct node's next round is half a `gossipInterval` away.
const STEP_TIME: u64 = 3;

/// How many probes each seed must get. They take a correct node at most six `gossipInterval`s, and
/// have enough gaps for a median that one delay does not change.
const SEED_PROBES: usize = 8;
/// How many PINGs a lost seed must get in about two `reconnectInterval`s. One PING could be left
/// over from joining.
const MIN_RECONNECTS: usize = 2;
/// How many PINGs it may get in that time: three that are due, and a late one from before the node
/// joined. A node that keeps the rate of MGP1-LIV-014 sends dozens.
const MAX_RECONNECTS: usize = 4;

/// The `deadRetention` of [`no_members_left`] in milliseconds, so that members are soon removed.
const DEAD_RETENTION: u64 = 500;
/// How many probes each former member must get. They give the seed two gaps to measure.
const PROBES_WHILE_ALONE: usize = 3;
/// For how many `gossipInterval`s after the removal of the members the case waits at least, because
/// a node picks only one random address in each. A forgotten address is never probed.
const INTERVALS_TO_PICK: u64 = 8;

pub(crate) fn cases() -> Vec<Case> {
    vec![silent_seeds(), no_members_left(), candidates()]
}

fn silent_seeds() -> Case {
    let case = declare(
        "MGP1-LIV-014/silent-seeds",
        "probes its seeds once only, or gives up after an answer without heartbeats",
    )
    .also(&["MGP1-LIV-017"])
    .describe(format!(
        "The node has two seeds: one never answers, and the other answers without `heartbeats`. \
         Each must get at least {SEED_PROBES} probes, which are due every half `gossipInterval`, \
         with a median gap below 90 % of a `gossipInterval`. The second seed then answers with \
         empty `heartbeats`. If the node claims `membership`, it must from then on probe the \
         silent seed every `reconnectInterval`: {MIN_RECONNECTS} to {MAX_RECONNECTS} times in two \
         `reconnectInterval`s plus four `gossipInterval`s. A node may instead keep the faster rate \
         until that seed has answered too, so in that case the seed answers and falls silent \
         again, and once it is DEAD must get at least {MIN_RECONNECTS} probes in the same time, \
         but at most one per `gossipInterval`."
    ));
    case.over_udp(|harness| {
        let listen = harness.free_address()?;
        let silent = harness.silent_peer("silent", listen)?;
        let incomplete = harness.peer("incomplete", listen)?;
        incomplete.configure(|behaviour| behaviour.heartbeats = Value::Null);
        let seeds = vec![silent.address(), incomplete.address()];
        let node = harness.start_node(NodeSettings { listen, seeds, ..NodeSettings::default() })?;
        let times = node.timing;

        for seed in [&silent, &incomplete] {
            harness.wait_until(|| Ok(seed.all_probes().len() >= SEED_PROBES))?;
            let probes = seed.all_probes();

            let expected = format!(
                "a probe to each seed every {} ms until an answer has `heartbeats`",
                times.gossip_interval / 2
            );
            let actual = match median_gap(&probes) {
                Some(gap) => format!("{} probes, with a median gap of {gap} ms", probes.len()),
                None => "fewer than two probes".to_owned(),
            };
            expect("MGP1-LIV-014", expected)
                .showing(&probes)
                .showing(seed)
                .that(probes.len() >= SEED_PROBES && has_joining_rate(&probes, times), actual)?;
        }

        incomplete.configure(|behaviour| behaviour.heartbeats = json!({}));
        harness.join(&incomplete)?;
        if !harness.claims("membership") {
            return Ok(());
        }

        incomplete.wait_for_next(ReceivedDatagram::is_probe);
        check_seed_is_reconnected(harness, &silent, times)
    })
}

/// Checks the probes to a silent seed after another seed has answered with heartbeats.
fn check_seed_is_reconnected(
    harness: &UdpHarness<'_>,
    seed: &UdpPeer,
    times: Timing,
) -> Result<(), CaseError> {
    // Long enough for two PINGs, even if each is two `gossipInterval`s late.
    let window = 2 * (times.reconnect_interval + 2 * times.gossip_interval);
    let collect_probes = || {
        let seen = seed.received_count();
        harness.sleep_ms(window);
        seed.probes_since(seen)
    };
    let check = |count: usize, is_too_often: bool, which: &str| {
        let interval = times.reconnect_interval;
        let expected = format!("a PING every {interval} ms (reconnectInterval) to a seed {which}");
        expect("MGP1-LIV-017", expected)
            .showing(seed)
            .that(count >= MIN_RECONNECTS && !is_too_often, format!("{count} in {window} ms"))
    };

    let probes = collect_probes();
    let is_too_often = probes.len() > MAX_RECONNECTS;
    let is_still_joining = is_too_often && has_joining_rate(&probes, times);
    if !is_still_joining {
        let which = "that is not a member, once another seed has answered";
        return check(probes.len(), is_too_often, which);
    }

    // A node may continue with each seed until that seed has answered with heartbeats (chapter 5).
    let seen = seed.received_count();
    seed.start_answering();
    harness.join(seed)?;
    seed.wait_since(seen, |probe| probe.is_gossip_probe());
    seed.stop_answering();
    harness.sleep_ms(latest_time(times.failure_timeout, times.gossip_interval));

    // A DEAD seed is also the random DEAD address, and MGP1-REC-008 shortens the interval to three
    // `gossipInterval`s. Even that stays below one PING per `gossipInterval`, unlike the rate of
    // MGP1-LIV-014.
    let max_count = window / times.gossip_interval;
    let count = collect_probes().len();
    let is_too_often = count as u64 > max_count;
    check(count, is_too_often, "that has answered and is now DEAD")
}

fn no_members_left() -> Case {
    let case = declare(
        "MGP1-LIV-018/no-members-left",
        "forgets the addresses of former members, or probes its seed seldom although it is alone",
    )
    .also(&["MGP1-LIV-016", "MGP1-LIV-017"])
    .describe(format!(
        "The node has a `deadRetention` of at least {DEAD_RETENTION} ms and two members, one of \
         which is its seed. Both stop answering, and the suite waits until the node must have \
         marked them DEAD and removed them. The node must then still send each of the two \
         addresses at least {PROBES_WHILE_ALONE} probes. The probes to the seed are due every \
         `gossipInterval`, and their median gap must not exceed two `gossipInterval`s."
    ));
    case.over_udp(|harness| {
        let listen = harness.free_address()?;
        let seed = harness.peer("seed", listen)?;
        let node = harness.start_node(NodeSettings {
            listen,
            seeds: vec![seed.address()],
            dead_retention_ms: Some(DEAD_RETENTION),
            ..NodeSettings::default()
        })?;
        harness.join(&seed)?;
        // Until the seed has answered a GOSSIP, the node probes it in any case (MGP1-LIV-014).
        seed.wait_for(|received| received.is_gossip_probe());
        let member = harness.join_member("member", &node)?;

        seed.stop_answering();
        member.stop_answering();
        let silent_at = wall_ms();

        let times = node.timing;
        let interval = times.gossip_interval;
        // Without {dead_retention_ms}, the member stays DEAD for longer than this case waits.
        let is_removed = times.dead_retention <= times.failure_timeout;
        let retention = times.dead_retention.min(times.failure_timeout);
        let removed_at = silent_at + latest_time(times.failure_timeout + retention, interval);
        let isolation = Isolation { silent_at, removed_at, interval, timeout: harness.timeout() };

        // Check the rate before the member, whom a node that rarely probes may not pick in time.
        isolation.check_is_probed(&seed, "its seed", "MGP1-LIV-018")?;
        isolation.check_probe_rate(&seed)?;
        let if_forgotten = if is_removed { "MGP1-LIV-016" } else { "MGP1-LIV-018" };
        isolation.check_is_probed(&member, "a former member", if_forgotten)?;
        isolation.check_probe_rate(&seed)?;

        if !is_removed {
            return Err(harness.skip_for_default_of("dead_retention_ms"));
        }
        Ok(())
    })
}

/// The times of a node whose members have all fallen silent.
struct Isolation {
    /// The wall clock when the members stopped answering.
    silent_at: u64,
    /// By this time, the members are DEAD and, if `deadRetention` is short, removed.
    removed_at: u64,
    /// The node's `gossipInterval`.
    interval: u64,
    /// The shortest time to wait for a probe.
    timeout: Duration,
}

impl Isolation {
    /// Waits for [`PROBES_WHILE_ALONE`] probes after `removed_at`. A node that sends none violates
    /// `rule_if_none`, or MGP1-LIV-017 if it has sent the peer no PING at all since `silent_at`.
    fn check_is_probed(
        &self,
        peer: &UdpPeer,
        name: &str,
        rule_if_none: &str,
    ) -> Result<(), CaseError> {
        let expected = format!("repeated PINGs to {name} while no member answers");
        let silence = self.removed_at - self.silent_at;
        let check = |requirement: &str, is_probed: bool| {
            let probes = peer.all_probes();
            let count = probes.iter().filter(|probe| probe.sent_at() > self.removed_at).count();
            let actual = format!("only {count} once all members had been silent for {silence} ms");
            expect(requirement, &expected).showing(peer).that(is_probed, actual)
        };

        let is_probed = self.wait_for_probe(peer, 0);
        // A node that only forgets the address has at least probed it while the member was DEAD.
        let is_ping =
            |probe: &ReceivedDatagram| probe.kind().is_ping() && probe.sent_at() > self.silent_at;
        let was_ever_probed = is_probed || peer.all_probes().iter().any(is_ping);
        check("MGP1-LIV-017", was_ever_probed)?;
        check(rule_if_none, is_probed)?;

        for _ in 1..PROBES_WHILE_ALONE {
            let is_probed_again = self.wait_for_probe(peer, peer.received_count());
            check("MGP1-LIV-018", is_probed_again)?;
        }
        Ok(())
    }

    /// Waits for a probe sent after `removed_at`, ignoring the peer's first `seen` datagrams.
    fn wait_for_probe(&self, peer: &UdpPeer, seen: usize) -> bool {
        let deadline = self.removed_at + INTERVALS_TO_PICK * self.interval;
        let time = Duration::from_millis(deadline.saturating_sub(wall_ms())).max(self.timeout);
        let is_late_probe = |received: &ReceivedDatagram| {
            received.is_probe() && received.sent_at() > self.removed_at
        };
        peer.wait_within(seen, time, is_late_probe).is_some()
    }

    fn check_probe_rate(&self, seed: &UdpPeer) -> Result<(), CaseError> {
        let Self { interval, removed_at, .. } = *self;
        let mut probes = seed.all_probes();
        probes.retain(|probe| probe.sent_at() > removed_at);
        let gap = median_gap(&probes).unwrap_or_default();
        // A correct node is at most a tick late. A node that waits for `reconnectInterval`, or for
        // the three intervals of MGP1-REC-008, exceeds this gap.
        let max_gap = 2 * interval;

        let expected = format!("a PING to its seed every {interval} ms while no member answers");
        expect("MGP1-LIV-018", expected)
            .showing(&probes)
            .that(gap <= max_gap, format!("a median gap of {gap} ms"))
    }
}

fn candidates() -> Case {
    let case = declare(
        "MGP1-LIV-015/candidates",
        "does not probe the addresses in the heartbeats of an answer, or keeps probing those in a \
         GOSSIP",
    )
    .also(&["MGP1-MSG-003", "MGP1-ENV-007"])
    .describe(format!(
        "A member answers a probe with heartbeats that name {NAMED} silent peers, the node \
         itself, and one more silent peer whose port is written with a leading zero. The node \
         must probe at least {AT_A_TIME} of the {NAMED} peers repeatedly, but not all {NAMED} at \
         a time after the first round, and must stop at most two `gossipInterval`s after \
         `failureTimeout`. The probes are due every half `gossipInterval`, and a quarter of that \
         number is enough to pass. The node must not probe the peer with the leading zero, or \
         list itself in its heartbeats. It may send at most one probe to another silent peer, \
         which the member has named only in the heartbeats of one GOSSIP."
    ));
    case.over_udp(excused_if_members_get_pings(|harness| {
        let node = harness.shared_node()?;
        let Timing { gossip_interval: interval, failure_timeout: limit, .. } = node.timing;
        let member = harness.join_member("member", &node)?;
        let in_gossip = harness.silent_peer("in-gossip", node.address)?;
        let named = (0..NAMED).map(|_| harness.silent_peer("candidate", node.address));
        let named = named.collect::<Result<Vec<_>, _>>()?;
        member.send("GOSSIP", json!({"heartbeats": {in_gossip.address().to_string(): 1}}));

        // Only the next answer names the candidates. It also names the node itself.
        let mut heartbeats: Value =
            named.iter().map(|peer| (peer.address().to_string(), json!(1))).collect();
        heartbeats[node.address.to_string()] = json!(1);
        let misnamed = harness.silent_peer("misnamed", node.address)?;
        heartbeats[format!("127.0.0.1:0{}", misnamed.address().port())] = json!(1);

        answer_once_with(&member, heartbeats)?;
        // By this answer, the node has handled every answer that names the candidates.
        let started = member.ping_and_wait()?.sent_at();
        // The answers to these PINGs show whether the node was paused. The extra interval lets a
        // node that never forgets a candidate send a probe that is too late.
        while wall_ms() < started + latest_time(limit, interval) + interval {
            member.ping_and_wait()?;
            std::thread::sleep(Duration::from_millis(interval / 8));
        }

        let paused = delay_by_pauses(&member, started, 0, interval);
        check_candidates_are_probed(&named, started, paused, node.timing)?;

        let expected = "no PING to 127.0.0.1:0…, which is not an address in its only valid form";
        expect("MGP1-MSG-003", expected)
            .showing(&misnamed)
            .that(misnamed.all_probes().is_empty(), "a PING")?;

        let count = in_gossip.all_probes().len();
        let expected =
            "at most one PING to an address that is only in the heartbeats of one GOSSIP";
        let why = "only the heartbeats of an answer make an address a candidate; a GOSSIP \
            that names it may cause one probe";
        expect("MGP1-LIV-015", expected)
            .because(why)
            .showing(&in_gossip.all_probes())
            .that(count <= 1, format!("{count} PINGs"))?;

        let is_unlisted = member.fetch_heartbeats()?.heartbeat(node.address).is_none();
        expect("MGP1-LIV-003", "no heartbeat of the node itself").that(is_unlisted, "a heartbeat")
    }))
}

/// Lets the member answer the node's next probe with these heartbeats, and later ones without any.
fn answer_once_with(member: &UdpPeer, heartbeats: Value) -> Result<(), CaseError> {
    member.configure(|behaviour| behaviour.heartbeats = heartbeats);
    let gossip = member.wait_for_next(ReceivedDatagram::is_probe);
    expect("MGP1-DIS-001", "a GOSSIP to each member now and then")
        .some_or(gossip, member.lacks(MessageKind::GossipProbe))?;
    member.configure(|behaviour| behaviour.heartbeats = json!({}));
    Ok(())
}

/// Checks the probes to the addresses that an answer named at the time `started`. Pauses of the
/// node excuse a delay of `paused` milliseconds.
fn check_candidates_are_probed(
    named: &[UdpPeer],
    started: u64,
    paused: u64,
    times: Timing,
) -> Result<(), CaseError> {
    let Timing { gossip_interval: interval, failure_timeout: limit, .. } = times;
    let probe_times: Vec<Vec<u64>> = named
        .iter()
        .map(|peer| peer.all_probes().iter().map(ReceivedDatagram::sent_at).collect())
        .collect();

    // A busy node misses some probes, so a quarter of the required number is enough. That is still
    // more than a node sends that probes each address only once.
    let least = usize::try_from(limit / interval / 2).unwrap_or_default();
    let probed = probe_times.iter().filter(|times| times.len() >= least).count();
    let expected = format!(
        "a PING every {} ms for {limit} ms to {AT_A_TIME} of {NAMED} new addresses in the \
         heartbeats of an answer",
        interval / 2
    );
    let most = probe_times.iter().map(Vec::len).max().unwrap_or_default();
    let reached = probe_times.iter().filter(|times| !times.is_empty()).count();
    let actual = format!(
        "{reached} addresses got a PING, but only {probed} got at least {least}; no address got \
         more than {most}"
    );
    let why = format!(
        "a verified member's answer has named these addresses, and they stay \
        silent; each is due every half of `gossipInterval` ({interval} ms) for \
        `failureTimeout` ({limit} ms), and the suite accepts a quarter of that \
        number"
    );
    let neglected = named.iter().map(UdpPeer::all_probes).find(|probes| probes.len() < least);
    expect("MGP1-LIV-015", expected)
        .because(why)
        .differing(Difference::TooFew(MessageKind::Ping.plural()))
        .showing(&neglected)
        .that_or(probed >= AT_A_TIME, |violation| {
            violation.actual = actual;
            // The PINGs that the node has sent are right.
            violation.deciding = None;
        })?;

    // A node may send 32 PINGs for the answer and the rest in its next tick, however soon that is,
    // so the first round does not count.
    let addresses_probed_at = |time: &u64| {
        let is_near = |other: &u64| (*time..time + STEP_TIME).contains(other);
        probe_times.iter().filter(|times| times.iter().any(is_near)).count()
    };
    let repeated = probe_times.iter().flat_map(|times| times.iter().skip(1));
    let too_many = repeated.map(addresses_probed_at).find(|count| *count > AT_A_TIME);
    let expected = format!("PINGs to at most {AT_A_TIME} new addresses at a time");
    let why = format!(
        "one answer has named {NAMED} silent addresses, which must take turns; the \
        suite does not count the first PING to each"
    );
    expect("MGP1-LIV-015", expected)
        .because(why)
        .none(too_many, |count| format!("{count} addresses at a time"))?;

    let last_at = probe_times.iter().flatten().max().copied().unwrap_or_default();
    let last = last_at.saturating_sub(started);
    let expected = format!("no PING to an address that has not answered for {limit} ms");
    let why = format!(
        "the addresses are silent, and only one answer has named them, so their \
        probes end after `failureTimeout` ({limit} ms)"
    );
    expect("MGP1-LIV-015", expected)
        .because(why)
        .that(last <= latest_time(limit, interval) + paused, format!("one after {last} ms"))
}
