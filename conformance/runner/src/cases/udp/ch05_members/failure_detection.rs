//! Chapter 5, "Failure detection": when a member is SUSPECT, DEAD or ALIVE again.
//!
//! Heartbeats show which members are ALIVE. A live member gets GOSSIPs, a DEAD one gets PINGs.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::cases::udp::shared::members::check_stayed_alive;
use crate::cases::udp::shared::timing::{HEARTBEAT_UNIT, HOUR, delay_by_pauses, latest_time};
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::{NodeSettings, Timing};
use crate::spec::message::{wall_ms, with};
use crate::udp::{
    Node, PROBE_TYPES_CASE, ReceivedDatagram, UdpHarness, UdpPeer, check_probe_types,
    excused_if_members_get_pings,
};
use crate::verdict::CaseError;
use crate::verdict::MessageKind;

/// By how many milliseconds a timeout may seem to expire early, because the suite and the node both
/// round their clocks. A node that marks a leaving member DEAD at once is `verifyTimeout` early.
const ROUNDING: u64 = 2;

pub(crate) fn cases() -> Vec<Case> {
    vec![signs_of_life(), leave_and_restart(), same_id(), paused_process()]
}

fn signs_of_life() -> Case {
    let case = declare(
        "MGP1-LIV-011/signs-of-life",
        "ignores a sign of life, or counts a message that is none",
    )
    .also(&["MGP1-LIV-006", "MGP1-LIV-008", "MGP1-MSG-003"])
    .describe(
        "For longer than `failureTimeout`, the node hears of six members in different ways, about \
         four times per `gossipInterval`, and only \"present\" still answers probes. Three must \
         stay ALIVE: \"vouched-for\" has the heartbeat 1 in the GOSSIPs of the member \
         \"watcher\", \"sender\" sends GOSSIPs with a clock that has been an hour slow since it \
         joined, and \"present\" also sends copies of a GOSSIP that is dated an hour ago. The \
         other three must not stay ALIVE: \"misnamed\" has the invalid heartbeat 0 in the GOSSIPs \
         of \"watcher\", \"replayed\" has a clock that is an hour fast and sends copies of one \
         GOSSIP, and \"rumored\" has the heartbeat 1 in the GOSSIPs of a peer that is not a \
         member. A member counts as ALIVE while the node's answers to \"watcher\" have its \
         heartbeat.",
    );
    case.over_udp(excused_if_members_get_pings(|harness| {
        let node = harness.uncrowded_node()?;
        let signs = Signs::join(harness, &node)?;
        signs.watcher.wait_until_handled();

        let started = wall_ms();
        harness.in_any_order(|| signs.check_valid_signs_count(node.timing))?;
        signs.check_invalid_signs_do_not_count(started)?;
        // This member answers, so it would return from DEAD between two reads.
        let after = "copies of an old GOSSIP";
        check_stayed_alive(harness, "MGP1-LIV-011", &signs.watcher, [&signs.present], after)
    }))
}

/// Members of which the node hears in different ways. Only `watcher` and `present` answer probes.
struct Signs {
    watcher: UdpPeer,
    stranger: UdpPeer,
    /// Sends new GOSSIPs, with a clock that is an hour slow.
    sender: UdpPeer,
    /// Sends copies of one GOSSIP, with a clock that is an hour fast.
    replayed: UdpPeer,
    /// Has valid heartbeats in the GOSSIPs of `watcher`.
    vouched_for: UdpPeer,
    /// Has heartbeats in the GOSSIPs of `stranger`, which is not a member.
    rumored: UdpPeer,
    /// Has invalid heartbeats in the GOSSIPs of `watcher`.
    misnamed: UdpPeer,
    /// Answers probes, but also sends copies of a GOSSIP that is an hour old.
    present: UdpPeer,
}

impl Signs {
    fn join(harness: &UdpHarness<'_>, node: &Node) -> Result<Self, CaseError> {
        let join_with_skew = |id: &str, clock: i64| {
            let peer = harness.peer(id, node.address)?;
            peer.configure(|behaviour| behaviour.clock = clock);
            harness.join(&peer)?;
            Ok::<_, CaseError>(peer)
        };
        let signs = Self {
            watcher: harness.join_member("watcher", node)?,
            stranger: harness.silent_peer("not-a-member", node.address)?,
            sender: join_with_skew("sender", -(HOUR as i64))?,
            replayed: join_with_skew("replayed", HOUR as i64)?,
            vouched_for: harness.join_member("vouched-for", node)?,
            rumored: harness.join_member("rumored", node)?,
            misnamed: harness.join_member("misnamed", node)?,
            present: harness.join_member("present", node)?,
        };

        let falling_silent =
            [&signs.replayed, &signs.rumored, &signs.misnamed, &signs.sender, &signs.vouched_for];
        for peer in falling_silent {
            harness.join(peer)?;
            peer.stop_answering();
        }
        Ok(signs)
    }

    /// Keeps sending all the messages for longer than `failureTimeout`.
    fn check_valid_signs_count(&self, times: Timing) -> Result<(), CaseError> {
        let hour_ago = json!(wall_ms().saturating_sub(HOUR));
        let outdated = with(self.present.build_message("GOSSIP", json!({})), "timestamp", hour_ago);
        let copy = self.replayed.build_message("GOSSIP", json!({})).to_string();
        let [valid, invalid, rumored] = [&self.vouched_for, &self.misnamed, &self.rumored]
            .map(|peer| peer.address().to_string());

        let started = wall_ms();
        let end = started + latest_time(times.failure_timeout, times.gossip_interval);
        // A node that ignores a member's signs of life has marked it SUSPECT by then, even if late.
        let would_be_suspect = started + times.suspect_timeout + times.gossip_interval;
        let mut watched = [
            Watched::new(&self.vouched_for, "that only has heartbeats from another member"),
            Watched::new(
                &self.sender,
                "that only sends GOSSIPs, with a clock that is an hour behind,",
            ),
            Watched::new(
                &self.present,
                "that answers probes, and also sends a GOSSIP from an hour ago,",
            ),
        ];
        let mut late_answers_needed = Watched::MIN_LATE_ANSWERS;

        while wall_ms() < end || late_answers_needed > 0 {
            self.watcher.send("GOSSIP", json!({"heartbeats": {&valid: 1, &invalid: 0}}));
            self.present.send_message(&outdated);
            self.sender.send("GOSSIP", json!({}));
            self.replayed.send_frame(copy.as_bytes());
            self.stranger.send("GOSSIP", json!({"heartbeats": {&rumored: 1}}));

            let answer = self.watcher.fetch_heartbeats()?;
            if late_answers_needed > 0 && wall_ms() > would_be_suspect {
                late_answers_needed -= 1;
            }

            for member in &mut watched {
                member.check_is_alive(&answer, started, times)?;
            }
            std::thread::sleep(Duration::from_millis(times.gossip_interval / 4));
        }
        Ok(())
    }

    fn check_invalid_signs_do_not_count(&self, started: u64) -> Result<(), CaseError> {
        let answer = self.watcher.fetch_heartbeats()?;
        for (peer, requirement, message, reason) in [
            (
                &self.misnamed,
                "MGP1-MSG-003",
                "heartbeats of it with the invalid value 0",
                "a heartbeat is at least 1",
            ),
            (
                &self.replayed,
                "MGP1-LIV-008",
                "copies of one old GOSSIP",
                "a copy counts from its `timestamp`, read relative to the sender's last answer",
            ),
            (
                &self.rumored,
                "MGP1-LIV-006",
                "heartbeats of it from a sender that is not a member",
                "only the heartbeats of a verified sender count",
            ),
        ] {
            let address = peer.address();
            let expected = format!("the member at {address} not to be ALIVE in spite of {message}");
            let actual = format!(
                "an answer to \"watcher\" has a heartbeat of {address}, {} ms after those messages \
                 began",
                answer.sent_at().saturating_sub(started)
            );
            let why = format!(
                "{reason}, so the member has had no sign of life for more than \
                `suspectTimeout`"
            );
            expect(requirement, expected)
                .because(why)
                .showing(&answer)
                .that(answer.heartbeat(address).is_none(), actual)?;
        }
        Ok(())
    }
}

/// A member that must stay ALIVE.
struct Watched<'a> {
    peer: &'a UdpPeer,
    /// Describes the member's signs of life.
    sign: &'static str,
    /// How many of the latest answers had no recent heartbeat of the member.
    misses_in_a_row: u32,
}

impl<'a> Watched<'a> {
    /// How many answers in a row, a tick apart, may lack the heartbeat. After a delayed sign of
    /// life, a member is ALIVE again only at the next tick. A node that ignores the signs misses
    /// every answer.
    const MAX_MISSES: u32 = 4;
    /// How many answers must be read after a member would have become SUSPECT. A busy machine
    /// yields few answers, and only more than [`Self::MAX_MISSES`] can show the bug.
    const MIN_LATE_ANSWERS: u32 = 8;

    fn new(peer: &'a UdpPeer, sign: &'static str) -> Self {
        Self { peer, sign, misses_in_a_row: 0 }
    }

    fn check_is_alive(
        &mut self,
        answer: &ReceivedDatagram,
        started: u64,
        times: Timing,
    ) -> Result<(), CaseError> {
        // An ALIVE member's heartbeat stays far below `failureTimeout`. Only a node that ignores
        // the signs of life, but keeps sending the member's heartbeat, exceeds this age.
        let max_age = times.failure_timeout / HEARTBEAT_UNIT + 1;
        let is_alive = answer.heartbeat(self.peer.address()).is_some_and(|age| age <= max_age);
        self.misses_in_a_row = if is_alive { 0 } else { self.misses_in_a_row + 1 };

        let after = answer.sent_at().saturating_sub(started);
        let actual = format!(
            "no recent heartbeat of {}, {after} ms after the suite began to watch it",
            self.peer.address()
        );
        let why = "the member has a sign of life about four times per `gossipInterval`; a \
            node reads each `timestamp` relative to the sender's last answer, \
            keeps the latest sign of life, and gives the heartbeats of its ALIVE \
            members in its answers";
        expect("MGP1-LIV-011", format!("a member {} to be still ALIVE", self.sign))
            .because(why)
            .showing(answer)
            .observed_if(is_alive)
            .that(self.misses_in_a_row <= Self::MAX_MISSES, actual)
    }
}

fn leave_and_restart() -> Case {
    let case = declare(
        PROBE_TYPES_CASE,
        "removes a member that only seems to leave, keeps one that left, or sends a PING to a live \
         member",
    )
    .also(&["MGP1-LIV-003", "MGP1-LIV-011", "MGP1-LIV-012"])
    .describe(
        "First, one member sends a MEMBERSHIP message and another falls silent, and neither \
         answers, but the node must probe both with GOSSIPs instead of PINGs until they are DEAD. \
         The suite then runs the following steps twice, once with a MEMBERSHIP message and once \
         with a GOSSIP that has a new `updated`. The member \"present\" sends that message and \
         keeps answering, so the node must probe it and keep it ALIVE. The member \"gone\" sends \
         that message and answers no probe, but keeps sending PINGs while another member sends \
         the heartbeat 1 for it. The node's first PING to \"gone\" shows that it is DEAD, and \
         must come no sooner than `verifyTimeout` after the message, and at most two \
         `gossipInterval`s later than that.",
    );
    case.over_udp(|harness| {
        check_probe_types(harness)?;
        let node = harness.uncrowded_node()?;
        let watcher = harness.join_member("watcher", &node)?;

        for departure in [Departure::Leave, Departure::Restart] {
            let present = check_member_is_probed(harness, &node, departure)?;
            // This takes until the `verifyTimeout` of `present` would have expired too.
            check_silent_member_dies(harness, &node, &watcher, departure)?;
            let after = format!("its answer to the probe for {}", departure.name());
            check_stayed_alive(harness, "MGP1-LIV-011", &watcher, [&present], &after)?;
        }
        Ok(())
    })
}

/// A message that makes its sender unverified (MGP1-LIV-010).
#[derive(Clone, Copy)]
enum Departure {
    Leave,
    Restart,
}

impl Departure {
    fn name(self) -> &'static str {
        match self {
            Self::Leave => "a MEMBERSHIP message",
            Self::Restart => "another `updated`",
        }
    }

    fn announce(self, peer: &UdpPeer) {
        match self {
            Self::Leave => peer.send("MEMBERSHIP", json!({})),
            Self::Restart => {
                peer.configure(|behaviour| behaviour.updated += 1);
                peer.send("GOSSIP", json!({}));
            }
        }
    }
}

/// Returns a member that has announced its departure, but has answered the probe for it.
fn check_member_is_probed(
    harness: &UdpHarness<'_>,
    node: &Node,
    departure: Departure,
) -> Result<UdpPeer, CaseError> {
    let present = harness.join_member("present", node)?;

    let event = departure.name();
    let seen = present.received_count();
    departure.announce(&present);

    let probe = present.wait_since(seen, ReceivedDatagram::is_probe);
    let why = format!(
        "{event} makes a member unverified, and a node probes an unverified member \
        with GOSSIPs"
    );
    expect("MGP1-LIV-010", format!("a probe to a member after {event}"))
        .because(why)
        .showing(&present)
        .some_or(probe, present.lacks(MessageKind::GossipProbe))?;
    Ok(present)
}

/// A member announces its departure and answers no probe. The node's first PING to the member shows
/// when it became DEAD, which must be neither too early nor too late.
fn check_silent_member_dies(
    harness: &UdpHarness<'_>,
    node: &Node,
    watcher: &UdpPeer,
    departure: Departure,
) -> Result<(), CaseError> {
    let interval = node.timing.gossip_interval;
    // After `failureTimeout`, an unverified member is DEAD in any case.
    let limit = node.timing.verify_timeout.min(node.timing.failure_timeout);
    let event = departure.name();
    let joined = wall_ms();
    let gone = harness.join_member("gone", node)?;
    gone.stop_answering();
    gone.wait_until_handled();

    let seen = gone.received_count();
    let sent = wall_ms();
    departure.announce(&gone);
    let announcement = gone.last_sent();

    // Only an answer verifies the member again, so its PINGs and these heartbeats must not.
    let first_ping = || gone.probes_since(seen).into_iter().find(|probe| probe.kind().is_ping());
    harness.wait_until(|| {
        harness.in_any_order(|| {
            gone.send_probe("PING", json!({}));
            watcher.send("GOSSIP", json!({"heartbeats": {gone.address().to_string(): 1}}));
        });
        std::thread::sleep(Duration::from_millis(interval / 5));
        Ok(first_ping().is_some())
    })?;

    let ping = first_ping();
    let dead_after = ping.as_ref().map(|ping| ping.sent_at().saturating_sub(sent));
    let actual = match dead_after {
        Some(after) => format!("the first PING, as to a DEAD member, after {after} ms"),
        None => "no PING, which a DEAD member would get".to_owned(),
    };
    // The member may also be DEAD because `failureTimeout` has passed.
    let is_early = |after: u64| {
        after + ROUNDING < limit && sent + after < joined + node.timing.failure_timeout
    };
    let why = format!(
        "{event} only makes a member unverified; it stays live for {limit} ms, and \
        the probes to a live member are GOSSIPs"
    );
    expect(
        "MGP1-LIV-011",
        format!("a member that is not DEAD sooner than {limit} ms after {event}"),
    )
    .because(why)
    .showing(&announcement)
    .showing(&ping)
    .that(!dead_after.is_some_and(is_early), &actual)?;

    let latest = latest_time(limit, interval) + delay_by_pauses(&gone, sent, 0, interval);
    let why = format!(
        "{event} must make the member unverified, and then only its answer counts, \
        not its PINGs or heartbeats; once it is DEAD, its next PING causes a PING \
        in return, which the suite accepts until {latest} ms"
    );
    expect("MGP1-LIV-010", format!("DEAD if it does not answer within {limit} ms after {event}"))
        .because(why)
        .showing(&announcement)
        .showing(&ping)
        .that(dead_after.is_some_and(|after| after <= latest), actual)
}

fn same_id() -> Case {
    let case = declare("MGP1-LIV-011/same-id", "replaces a member by another one with the same id")
        .describe(
            "Two peers with the id \"twin\" and one with the node's own id join from different \
             addresses, and answer every probe. After `failureTimeout` plus one `gossipInterval`, \
             the node's answers to a fourth member must have the heartbeats of all three. None of \
             the three may get a PING after it has joined, because that would show that it was \
             DEAD.",
        );
    case.over_udp(excused_if_members_get_pings(|harness| {
        let node = harness.uncrowded_node()?;
        let watcher = harness.join_member("watcher", &node)?;
        // The last member has the id of the node itself.
        let twins = harness.join_members(&["twin", "twin", "iut"], &node)?;

        // By then, a member that the node has stopped probing would be DEAD.
        harness.sleep_ms(node.timing.failure_timeout + node.timing.gossip_interval);

        let after = "another address has answered with its id";
        check_stayed_alive(harness, "MGP1-LIV-011", &watcher, &twins, after)
    }))
}

fn paused_process() -> Case {
    let case = declare(
        "MGP1-LIV-013/paused-process",
        "marks all members DEAD when its own process resumes after a pause",
    )
    .describe(
        "The node has two members that answer probes, and a third member that has just sent a \
         MEMBERSHIP message and no longer answers. The suite pauses the node's process with \
         SIGSTOP for twice `failureTimeout`, resumes it, and watches it for half a \
         `suspectTimeout`. The first two members must not get a PING, and each answer to the \
         first must have the heartbeat of the second. The third member must get another GOSSIP \
         with a `pingId`, because the pause does not count towards its `verifyTimeout`.",
    );
    case.over_udp(excused_if_members_get_pings(|harness| {
        let node = harness.start_node(NodeSettings::default())?;
        let members = [harness.join_member("one", &node)?, harness.join_member("other", &node)?];
        let [one, other] = &members;

        // This member has some of its `verifyTimeout` left when the node is paused.
        let unverified = join_and_leave(harness, &node)?;

        if !node.pause() {
            let reason = if cfg!(unix) {
                "SIGSTOP does not reach the node behind a client such as `docker run`"
            } else {
                "this system cannot pause a process"
            };
            return Err(CaseError::Skipped(reason.to_owned()));
        }

        // A node that counts this pause finds every member overdue, whenever it last heard from it.
        let pause = 2 * node.timing.failure_timeout;
        harness.sleep_ms(pause);
        let seen_by_one = one.received_count();
        let seen_by_other = other.received_count();
        let seen_by_unverified = unverified.received_count();
        node.resume();

        let is_ping = |probe: &ReceivedDatagram| probe.kind().is_ping();
        // A node that counts the pause marks its members DEAD in its first tick. This time covers
        // that tick and a correct node's next probe to the unverified member.
        let watch_time = Duration::from_millis(node.timing.suspect_timeout / 2);
        let resumed = Instant::now();
        while resumed.elapsed() < watch_time {
            let is_alive = one.ask_if_alive(other)?;
            let is_dead = one.probes_since(seen_by_one).iter().any(is_ping)
                || other.probes_since(seen_by_other).iter().any(is_ping);
            let expected = "ALIVE members when the process of the node resumes after SIGSTOP";
            let actual = if is_dead {
                "a PING, as to a DEAD member"
            } else {
                "an answer without the heartbeat of the second member"
            };
            expect("MGP1-LIV-013", expected).that(!is_dead && is_alive, actual)?;
        }

        let expected = "a GOSSIP to a member that left just before the pause";
        let got_gossip = !unverified.probes_since(seen_by_unverified).iter().all(is_ping);
        expect("MGP1-LIV-013", expected).that(got_gossip, "none, as to a DEAD member")
    }))
}

/// Returns a member that has sent a MEMBERSHIP message, and does not answer the probe for it.
fn join_and_leave(harness: &UdpHarness<'_>, node: &Node) -> Result<UdpPeer, CaseError> {
    let unverified = harness.join_member("unverified", node)?;
    unverified.stop_answering();
    unverified.wait_until_handled();

    let seen = unverified.received_count();
    unverified.send("MEMBERSHIP", json!({}));
    unverified.wait_until_handled();
    unverified.wait_since(seen, ReceivedDatagram::is_probe);
    Ok(unverified)
}
