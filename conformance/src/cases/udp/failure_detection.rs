//! Chapter 5, "Failure detection": when a member is SUSPECT, DEAD or ALIVE again.
//!
//! Heartbeats show which members are ALIVE. A live member gets GOSSIPs, a DEAD one gets PINGs.

use std::time::{Duration, Instant};

use serde_json::json;

use super::{Case, fail, sorted_gaps};
use crate::implementation::NodeSettings;
use crate::spec::message::{wall_ms, with};
use crate::udp::{Peer, Received, UdpHarness};
use crate::verdict::CaseError;

pub(super) fn cases() -> Vec<Case> {
    vec![
        Case::udp(
            "MGP1-LIV-008/silent-member",
            &[
                "MGP1-LIV-002",
                "MGP1-LIV-003",
                "MGP1-LIV-009",
                "MGP1-LIV-011",
                "MGP1-LIV-012",
                "MGP1-LIV-024",
                "MGP1-DIS-002",
            ],
            "marks a silent member SUSPECT or DEAD too early, too late or never",
            silent_member,
        ),
        Case::udp(
            "MGP1-LIV-011/signs-of-life",
            &["MGP1-LIV-006", "MGP1-LIV-008", "MGP1-MSG-003"],
            "ignores a sign of life, or counts a message that is none",
            signs_of_life,
        ),
        Case::udp(
            "MGP1-LIV-010/leave-and-restart",
            &["MGP1-LIV-003", "MGP1-LIV-011", "MGP1-LIV-012"],
            "removes a member that only seems to leave, or keeps one that left",
            leave_and_restart,
        ),
        Case::udp(
            "MGP1-LIV-011/same-id",
            &[],
            "replaces a member by another one with the same id",
            same_id,
        ),
        Case::udp(
            "MGP1-LIV-013/paused-process",
            &[],
            "marks all members DEAD when its own process resumes after a pause",
            paused_process,
        ),
    ]
}

/// The latest time at which a node may show what is due after `time`.
pub(super) fn latest(time: u64, gossip_interval: u64) -> u64 {
    time + 2 * gossip_interval
}

/// How much later than `limit` after `since` a node may be because it was paused: it sent nothing
/// to a peer that probed it again and again. It does not count a long pause as silence
/// (MGP1-LIV-013), and a short one delays only what is due by then.
pub(super) fn pauses(prober: &Peer, since: u64, limit: u64, gossip_interval: u64) -> u64 {
    let sent = prober.received_since(0);
    let sent = sent.iter().map(Received::sent).filter(|sent| *sent >= since);
    // It may be paused at the start, too.
    let times: Vec<u64> = std::iter::once(since).chain(sent).collect();
    let gaps =
        times.windows(2).map(|pair| (pair[1] > since + limit, pair[1].saturating_sub(pair[0])));
    let shortest = |is_due| if is_due { gossip_interval / 2 } else { gossip_interval };
    gaps.filter(|(is_due, gap)| *gap > shortest(*is_due)).map(|(_, gap)| gap).sum()
}

/// On a busy machine, the node can be late with anything. So a violation counts only if it is seen
/// twice, both times while the node answered steadily. A node with a bug shows it every time.
fn silent_member(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    const ATTEMPTS: usize = 6;
    let mut has_failed = false;
    for attempt in 0..ATTEMPTS {
        let mut was_steady = true;
        match member_falls_silent(harness, attempt, &mut was_steady) {
            Err(CaseError::Inconclusive(_)) => {}
            Err(CaseError::Violated(_)) if !(was_steady && has_failed) => has_failed |= was_steady,
            result => return result,
        }
    }
    Err(busy())
}

fn busy() -> CaseError {
    let missing = "an answer of the node in time, because the machine is busy";
    CaseError::inconclusive(missing, "repeat the case while the machine is idle")
}

fn member_falls_silent(
    harness: &UdpHarness<'_>,
    attempt: usize,
    was_steady: &mut bool,
) -> Result<(), CaseError> {
    let node = harness.shared_node()?;
    let (interval, limit) = (node.timing.gossip_interval, node.timing.suspect_timeout);
    let watcher = harness.member(&format!("watcher-{attempt}"), &node)?;
    let lost = harness.member(&format!("lost-{attempt}"), &node)?;
    let gone = harness.member(&format!("gone-{attempt}"), &node)?;
    let is_for_a_member = |answer: &Received| !answer.get("data/heartbeats").is_null();
    harness.join(&lost)?;
    lost.stop_answering();
    gone.stop_answering();
    // Their last signs of life come between two answers, which must be close together.
    let (mut joins, mut silent_since) = (0, watcher.heartbeats()?.sent());
    for _ in 0..20 {
        gone.send("GOSSIP", json!({}));
        let answer = Some(lost.heartbeats()?).filter(is_for_a_member);
        (joins, silent_since) = (silent_since, answer.ok_or_else(busy)?.sent());
        if silent_since <= joins + interval / 10 {
            break;
        }
    }
    let since = |time: u64| time.saturating_sub(silent_since);
    let (mark, first) = (watcher.mark(), lost.mark());
    // An old heartbeat, unless the node reads it as milliseconds.
    let old = json!({"heartbeats": {lost.address().to_string(): limit * 3 / 4}});
    // States change in a tick, and half a `gossipInterval` is not yet a pause.
    let (margin, mut asked) = (interval * 3 / 4, None);
    while wall_ms() < silent_since + latest(node.timing.failure_timeout, interval) + interval {
        watcher.send_probe("GOSSIP", old.clone());
        // Probes are too far apart to show when a member is DEAD; the answer to this one does.
        if asked.is_none() && since(wall_ms()) > node.timing.failure_timeout + margin {
            asked = Some(gone.send_probe("GOSSIP", json!({})));
        }
        std::thread::sleep(Duration::from_millis(interval / 10));
    }
    let mut answers = watcher.received_since(mark);
    answers.retain(|answer| answer.kind() == "PONG" && is_for_a_member(answer));
    *was_steady = sorted_gaps(&answers).last().is_some_and(|gap| *gap <= interval / 2);
    let age = |received: &Received| received.heartbeat(lost.address());
    // A member that was SUSPECT for a moment is ALIVE again only in the node's next tick.
    let is_early = |answer: &Received| age(answer).is_none() && since(answer.sent()) < interval / 2;
    answers.retain(|answer| !is_early(answer));
    let (alive, silent): (Vec<_>, Vec<_>) =
        answers.into_iter().partition(|received| age(received).is_some());
    if let Some(it) = alive
        .iter()
        .find(|received| age(received) > Some(received.sent().saturating_sub(joins) / 100 + 2))
    {
        let expected = "the tenths of a second since the last sign of life of a member";
        let actual = format!("{} after {} ms", it.get("data/heartbeats"), since(it.sent()));
        return fail("MGP1-LIV-002", expected, actual);
    }
    // A pause can explain a delay, but then a node that is too late would pass.
    let is_late = |last: u64, limit: u64| match last.saturating_sub(limit + margin) {
        0 => Ok(false),
        late if late > pauses(&watcher, silent_since, limit, interval) => Ok(true),
        _ => Err(busy()),
    };
    let last = alive.last().map_or(0, |answer| since(answer.sent()));
    if is_late(last, limit)? {
        let expected = format!("no heartbeat of a member that has been silent for {limit} ms");
        return fail("MGP1-LIV-008", expected, format!("a heartbeat after {last} ms"));
    }
    let suspect = silent.first().map(Received::sent).ok_or_else(busy)?;
    if suspect + interval / 10 < joins + limit {
        let expected = format!("a heartbeat of a member until it has been silent for {limit} ms");
        return fail("MGP1-LIV-011", expected, format!("no heartbeat after {} ms", since(suspect)));
    }
    // Later, it is DEAD and tells nothing about SUSPECT members.
    if since(suspect) > node.timing.failure_timeout {
        return Err(busy());
    }

    let limit = node.timing.failure_timeout;
    let probes = lost.probes_since(first);
    let (gossips, pings): (Vec<_>, Vec<_>) =
        probes.iter().partition(|received| received.kind() == "GOSSIP");
    let last = gossips.last().map_or(0, |gossip| since(gossip.sent()));
    let expected = format!("DEAD after {limit} ms of silence (failureTimeout)");
    if is_late(last, limit)? {
        return fail("MGP1-LIV-009", expected, format!("a GOSSIP to it after {last} ms"));
    }
    let answer = asked.and_then(|id| gone.answer(&id).ok());
    let after = answer.as_ref().map_or(u64::MAX, |answer| since(answer.sent()));
    if answer.as_ref().is_some_and(is_for_a_member) && is_late(after, limit)? {
        return fail("MGP1-LIV-009", expected, format!("heartbeats for it after {after} ms"));
    }
    // These answers would be the same from a node that is an interval too late.
    if since(suspect) >= node.timing.suspect_timeout + interval
        || after >= limit + interval
        || silent_since > joins + interval / 4
    {
        return Err(busy());
    }
    let count = gossips.iter().filter(|gossip| gossip.sent() > suspect).count();
    // Perhaps it became silent that much earlier.
    let earlier = silent_since.saturating_sub(joins);
    let left = limit.saturating_sub(since(suspect) + earlier);
    // The node probes it before it is SUSPECT. If it stops then, the member is DEAD.
    let is_probed = last + interval * 3 / 4 > node.timing.suspect_timeout;
    if count < usize::try_from(left / interval).unwrap_or_default() && !(is_probed && count == 0) {
        let expected = format!("a GOSSIP to a SUSPECT member every {} ms", interval / 2);
        return fail("MGP1-LIV-012", expected, format!("{count} in {left} ms"));
    }
    if last + earlier + interval * 3 / 2 < limit {
        let expected = format!("GOSSIPs to a member until it has been silent for {limit} ms");
        return fail("MGP1-LIV-011", expected, format!("the last one after {last} ms"));
    }

    // A DEAD member is probed now and then anyway (MGP1-LIV-017), so once could be a coincidence.
    if pings.len() > 2 {
        let expected = "no PING to a DEAD member because of an old heartbeat";
        return fail("MGP1-LIV-024", expected, format!("{} in {} ms", pings.len(), 3 * interval));
    }
    for _ in 0..3 {
        let (mark, started) = (lost.mark(), wall_ms());
        harness.wait_until(|| {
            watcher.send_probe("GOSSIP", json!({"heartbeats": {lost.address().to_string(): 1}}));
            let quarter = Duration::from_millis(interval / 4);
            Ok(lost.wait_within(mark, quarter, Received::is_probe).is_some())
        })?;
        let probe = lost.probes_since(mark).first().map(Received::sent);
        let due = started + 2 * interval + pauses(&watcher, started, 0, interval);
        if probe.is_none_or(|sent| sent > due) {
            let expected = "a PING to a DEAD member after another sent a new heartbeat of it";
            return fail("MGP1-LIV-024", expected, format!("no PING for {} ms", 2 * interval));
        }
        harness.sleep_until(started + 3 * interval);
    }

    if watcher.sees_alive(&lost)? {
        let expected = "a member to stay DEAD until it answers, whatever others send about it";
        return fail("MGP1-LIV-003", expected, "a heartbeat of it");
    }

    lost.change(|behaviour| behaviour.answers = true);
    harness.join(&lost)?;
    if !harness.wait_until(|| watcher.sees_alive(&lost))? {
        return fail("MGP1-LIV-008", "a heartbeat of a member that answers again", "no heartbeat");
    }
    Ok(())
}

fn signs_of_life(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    const HOUR: i64 = 3_600_000;
    let node = harness.shared_node()?;
    let watcher = harness.member("watcher", &node)?;
    let not_a_member = harness.silent_peer("not-a-member", node.address)?;
    let with_clock = |id: &str, clock: i64| {
        let peer = harness.peer(id, node.address)?;
        peer.change(|behaviour| behaviour.clock = clock);
        harness.join(&peer).map(|()| peer)
    };
    // None of them answers once all have joined.
    let sender = with_clock("sender", -HOUR)?;
    let replayed = with_clock("replayed", HOUR)?;
    let vouched_for = harness.member("vouched-for", &node)?;
    let rumoured = harness.member("rumoured", &node)?;
    let misnamed = harness.member("misnamed", &node)?;
    // This one answers, but an old message of it arrives again and again.
    let present = harness.member("present", &node)?;
    for peer in [&replayed, &rumoured, &misnamed, &sender, &vouched_for] {
        harness.join(peer)?;
        peer.stop_answering();
    }
    let hour_ago = wall_ms().saturating_add_signed(-HOUR);
    let older_message = with(present.message("GOSSIP", json!({})), "timestamp", json!(hour_ago));
    let mark = present.mark();
    let old_message = replayed.message("GOSSIP", json!({})).to_string();
    let new_heartbeat = |peer: &Peer| json!({"heartbeats": {peer.address().to_string(): 1}});
    let (started, mut missing) = (wall_ms(), [0; 2]);
    let end = started + latest(node.timing.failure_timeout, node.timing.gossip_interval);
    let silent = started + node.timing.suspect_timeout + node.timing.gossip_interval;
    // On a busy machine, answers are rare.
    let mut answers_left = 8;
    while wall_ms() < end || answers_left > 0 {
        let (valid, invalid) = (vouched_for.address(), misnamed.address());
        let heartbeats = json!({valid.to_string(): 1, invalid.to_string(): 0});
        watcher.send("GOSSIP", json!({"heartbeats": heartbeats}));
        present.send_bytes(older_message.to_string().as_bytes());
        sender.send("GOSSIP", json!({}));
        replayed.send_bytes(old_message.as_bytes());
        not_a_member.send("GOSSIP", new_heartbeat(&rumoured));
        let answer = watcher.heartbeats()?;
        answers_left -= usize::from(answers_left > 0 && wall_ms() > silent);
        let signs = [
            (&vouched_for, "whose heartbeats another member sends"),
            (&sender, "that sends GOSSIPs, with a clock that is an hour behind,"),
        ];
        for ((peer, sign), missing) in signs.into_iter().zip(&mut missing) {
            let is_alive = answer.heartbeat(peer.address()).is_some();
            *missing = if is_alive { 0 } else { *missing + 1 };
            // A sign of life that was delayed makes a member ALIVE again at the next tick.
            if *missing > 4 {
                let expected = format!("a member {sign} to stay ALIVE without answering probes");
                let after = answer.sent().saturating_sub(started);
                let actual = format!("no heartbeat of it after {after} ms");
                return fail("MGP1-LIV-011", expected, actual);
            }
        }
        std::thread::sleep(Duration::from_millis(node.timing.gossip_interval / 4));
    }
    if present.probes_since(mark).iter().any(|probe| probe.kind() == "PING") {
        let expected = "a member that answers to stay ALIVE when an old message of it arrives";
        return fail("MGP1-LIV-011", expected, "a PING to it, as to a DEAD member");
    }
    let answer = watcher.heartbeats()?;
    for (peer, requirement, message) in [
        (&misnamed, "MGP1-MSG-003", "heartbeats of it with the invalid value 0"),
        (&replayed, "MGP1-LIV-008", "copies of one old GOSSIP"),
        (&rumoured, "MGP1-LIV-006", "heartbeats of it from a sender that is not a member"),
    ] {
        if answer.heartbeat(peer.address()).is_some() {
            let expected = format!("a silent member to be SUSPECT in spite of {message}");
            return fail(requirement, expected, "a heartbeat of it");
        }
    }
    Ok(())
}

fn leave_and_restart(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let node = harness.shared_node()?;
    let interval = node.timing.gossip_interval;
    // A member that is silent for `failureTimeout` is DEAD anyway.
    let silence = node.timing.failure_timeout;
    let limit = node.timing.verify_timeout.min(silence);
    let watcher = harness.member("watcher", &node)?;
    let events = [
        ("a MEMBERSHIP message", (|peer| peer.send("MEMBERSHIP", json!({}))) as fn(&Peer)),
        ("another `updated`", |peer| {
            peer.change(|behaviour| behaviour.updated += 1);
            peer.send("GOSSIP", json!({}));
        }),
    ];
    let mut most_probes = 0;
    for (event, send) in events {
        let present = harness.member("present", &node)?;
        let mark = present.mark();
        send(&present);
        if present.wait_since(mark, Received::is_probe).is_none() {
            return fail("MGP1-LIV-010", format!("a probe to a member after {event}"), "no probe");
        }
        harness.join(&present)?;
        if !watcher.sees_alive(&present)? {
            let expected = format!("a member that answers after {event} to stay ALIVE");
            return fail("MGP1-LIV-011", expected, "no heartbeat of it");
        }

        let quiet = harness.member("quiet", &node)?;
        quiet.stop_answering();
        let mark = quiet.mark();
        send(&quiet);
        harness.sleep_until(wall_ms() + limit);
        most_probes = most_probes.max(quiet.probes_since(mark).len());

        let joins = wall_ms();
        let gone = harness.member("gone", &node)?;
        gone.stop_answering();
        let (mark, sent) = (gone.mark(), wall_ms());
        send(&gone);
        // Neither its own messages nor heartbeats of it verify it again.
        let mut dead = None;
        harness.wait_until(|| {
            gone.send_probe("PING", json!({}));
            watcher.send("GOSSIP", json!({"heartbeats": {gone.address().to_string(): 1}}));
            std::thread::sleep(Duration::from_millis(interval / 5));
            let ping = gone.probes_since(mark).into_iter().find(|probe| probe.kind() == "PING");
            dead = ping.map(|ping| ping.sent().saturating_sub(sent));
            Ok(dead.is_some())
        })?;
        let actual = dead.map_or("not DEAD".to_owned(), |after| format!("DEAD after {after} ms"));
        if dead.is_some_and(|after| after + 2 < limit && sent + after < joins + silence) {
            let expected = format!("{limit} ms for a member to answer a probe after {event}");
            return fail("MGP1-LIV-011", expected, actual);
        }
        let latest = latest(limit, interval) + pauses(&gone, sent, 0, interval);
        if dead.is_none_or(|after| after > latest) {
            let expected = format!("DEAD if it does not answer within {limit} ms after {event}");
            return fail("MGP1-LIV-010", expected, actual);
        }
    }
    if most_probes < 2 {
        let expected = format!("a probe every {} ms to an unverified member", interval / 2);
        return fail("MGP1-LIV-012", expected, format!("{most_probes} in {limit} ms"));
    }
    Ok(())
}

fn same_id(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let node = harness.shared_node()?;
    let watcher = harness.member("watcher", &node)?;
    // The last one has the id of the node itself.
    let twins = ["twin", "twin", "iut"].map(|id| harness.member(id, &node));
    let twins = twins.into_iter().collect::<Result<Vec<_>, _>>()?;
    harness.sleep_until(wall_ms() + node.timing.failure_timeout + node.timing.gossip_interval);
    let are_alive = || {
        // On a busy machine, one can be DEAD because its answer was late. It joins again.
        twins.iter().try_for_each(|twin| twin.is_member().map(drop))?;
        let answer = watcher.heartbeats()?;
        Ok(twins.iter().all(|twin| answer.heartbeat(twin.address()).is_some()))
    };
    if harness.wait_until(are_alive)? {
        return Ok(());
    }
    let expected = "members with one id and different addresses to stay ALIVE";
    fail("MGP1-LIV-011", expected, "never a heartbeat of all")
}

fn paused_process(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let node = harness.start_node(NodeSettings::default())?;
    let members = [harness.member("one", &node)?, harness.member("other", &node)?];
    // This one has some of its `verifyTimeout` left.
    let unverified = harness.member("unverified", &node)?;
    unverified.stop_answering();
    let mark = unverified.mark();
    unverified.send("MEMBERSHIP", json!({}));
    unverified.wait_since(mark, Received::is_probe);
    if !node.process().stop() {
        return Err(CaseError::Skipped("this system cannot pause a process".to_owned()));
    }
    std::thread::sleep(Duration::from_millis(2 * node.timing.failure_timeout));
    let marks = members.each_ref().map(Peer::mark);
    let mark = unverified.mark();
    node.process().go_on();
    let resumed = Instant::now();
    while resumed.elapsed() < Duration::from_millis(node.timing.suspect_timeout / 2) {
        let is_alive = members[0].sees_alive(&members[1])?;
        let is_ping = |received: &Received| received.kind() == "PING";
        let is_dead = members
            .iter()
            .zip(marks)
            .any(|(member, mark)| member.probes_since(mark).iter().any(is_ping));
        if is_dead || !is_alive {
            let expected = "ALIVE members when the process of the node resumes after SIGSTOP";
            let actual =
                if is_dead { "a PING, as to a DEAD member" } else { "no heartbeat of one" };
            return fail("MGP1-LIV-013", expected, actual);
        }
    }
    if unverified.probes_since(mark).iter().all(|probe| probe.kind() == "PING") {
        let expected = "a GOSSIP to a member that left just before the pause";
        return fail("MGP1-LIV-013", expected, "none, as to a DEAD member");
    }
    Ok(())
}
