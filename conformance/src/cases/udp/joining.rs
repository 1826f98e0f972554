//! Chapter 5, "Joining and rejoining" and "Leaving".

use std::time::Duration;

use serde_json::{Value, json};

use super::failure_detection::{latest, pauses};
use super::{Case, fail, sorted_gaps};
use crate::implementation::NodeSettings;
use crate::implementation::node::ready::{NO_SIGNAL, still_answers};
use crate::spec::message::wall_ms;
use crate::udp::{Peer, Received, UdpHarness};
use crate::verdict::CaseError;

pub(super) fn cases() -> Vec<Case> {
    vec![
        Case::udp(
            "MGP1-LIV-014/silent-seeds",
            &["MGP1-LIV-017"],
            "probes its seeds once only, or gives up after an answer without heartbeats",
            silent_seeds,
        ),
        Case::udp(
            "MGP1-LIV-018/no-members-left",
            &["MGP1-LIV-016", "MGP1-LIV-017"],
            "forgets the addresses of former members, so a partition never heals",
            no_members_left,
        ),
        Case::udp(
            "MGP1-LIV-015/candidates",
            &["MGP1-MSG-003", "MGP1-ENV-007"],
            "does not probe the addresses in the heartbeats of an answer, or probes those in a \
             GOSSIP",
            candidates,
        ),
        Case::udp(
            "MGP1-LIV-019/sigterm",
            &["MGP1-LIV-020"],
            "leaves without telling its members, or sends more afterwards",
            |harness| leaves(harness, "SIGTERM"),
        ),
        Case::udp(
            "MGP1-LIV-020/sigint",
            &["MGP1-LIV-019"],
            "does not leave on SIGINT",
            |harness| leaves(harness, "SIGINT"),
        ),
    ]
}

fn silent_seeds(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    const PROBES: usize = 8;
    let listen = harness.free_address()?;
    let silent = harness.silent_peer("silent", listen)?;
    let incomplete = harness.peer("incomplete", listen)?;
    incomplete.change(|behaviour| behaviour.heartbeats = Value::Null);
    let seeds = vec![silent.address(), incomplete.address()];
    let node = harness.start_node(NodeSettings { listen, seeds, ..NodeSettings::default() })?;
    let times = node.timing;

    for seed in [&silent, &incomplete] {
        harness.wait_until(|| Ok(seed.probes_since(0).len() >= PROBES))?;
        let probes = seed.probes_since(0);
        let gap = sorted_gaps(&probes).get(PROBES / 2).copied().unwrap_or_default();
        if probes.len() < PROBES || gap > times.gossip_interval * 3 / 4 {
            let expected = format!(
                "a probe to each seed every {} ms until an answer has `heartbeats`",
                times.gossip_interval / 2
            );
            let actual = format!("{} probes, mostly {gap} ms apart", probes.len());
            return fail("MGP1-LIV-014", expected, actual);
        }
    }

    incomplete.change(|behaviour| behaviour.heartbeats = json!({}));
    harness.join(&incomplete)?;
    let mark = incomplete.mark();
    incomplete.wait_since(mark, Received::is_probe);
    let mark = silent.mark();
    let time = 2 * (times.reconnect_interval + 2 * times.gossip_interval);
    harness.sleep_until(wall_ms() + time);
    let count = silent.probes_since(mark).len();
    // The first one can be a late probe from before the answer.
    if !(2..=4).contains(&count) {
        let expected = format!(
            "a PING every {} ms (reconnectInterval) to a seed that is not a member, once another \
             seed has answered",
            times.reconnect_interval
        );
        return fail("MGP1-LIV-017", expected, format!("{count} in {time} ms"));
    }
    Ok(())
}

fn no_members_left(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let listen = harness.free_address()?;
    let seed = harness.peer("seed", listen)?;
    let node = harness.start_node(NodeSettings {
        listen,
        seeds: vec![seed.address()],
        dead_retention_ms: Some(500),
        ..NodeSettings::default()
    })?;
    harness.join(&seed)?;
    // Until the answer to a GOSSIP, it would probe its seed anyway (MGP1-LIV-014).
    seed.wait_since(0, |received| received.is_probe() && received.kind() == "GOSSIP");
    let member = harness.member("member", &node)?;
    seed.stop_answering();
    member.stop_answering();
    let silent = member.mark();
    let (times, interval) = (node.timing, node.timing.gossip_interval);
    // A command without {dead_retention_ms} keeps DEAD members longer. They are probed as well.
    let retention = times.dead_retention.min(times.failure_timeout);
    let removed = wall_ms() + times.failure_timeout + retention + 2 * interval;
    let end = removed + 8 * interval;
    for (peer, name, without) in
        [(&seed, "its seed", "MGP1-LIV-018"), (&member, "a former member", "MGP1-LIV-016")]
    {
        for count in 0..3 {
            let left = Duration::from_millis(end.saturating_sub(wall_ms()));
            let mark = if count == 0 { 0 } else { peer.mark() };
            let is_late_probe =
                |received: &Received| received.is_probe() && received.sent() > removed;
            if peer.wait_within(mark, left.max(harness.timeout()), is_late_probe).is_none() {
                let expected =
                    format!("a PING to {name} every {interval} ms while no member answers");
                // A node that only forgets the address probes it while the member is DEAD.
                let requirement = match count {
                    0 if peer
                        .probes_since(silent)
                        .iter()
                        .any(|received| received.kind() == "PING") =>
                    {
                        without
                    }
                    0 => "MGP1-LIV-017",
                    _ => "MGP1-LIV-018",
                };
                return fail(requirement, expected, format!("{count} after all members were DEAD"));
            }
        }
        // Before the former member: a node that probes seldom may not choose that one in time.
        let late = seed.probes_since(0).into_iter().filter(|probe| probe.sent() > removed);
        let gaps = sorted_gaps(&late.collect::<Vec<_>>());
        let gap = gaps.get(gaps.len() / 2).copied().unwrap_or_default();
        if gap > 4 * interval {
            let expected =
                format!("a PING to its seed every {interval} ms while no member answers");
            return fail("MGP1-LIV-018", expected, format!("mostly {gap} ms apart"));
        }
    }
    Ok(())
}

fn candidates(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    const NAMED: usize = 33;
    const AT_A_TIME: usize = 32;
    let node = harness.shared_node()?;
    let (interval, limit) = (node.timing.gossip_interval, node.timing.failure_timeout);
    let member = harness.member("member", &node)?;
    let in_gossip = harness.silent_peer("in-gossip", node.address)?;
    let named = (0..NAMED).map(|_| harness.silent_peer("candidate", node.address));
    let named = named.collect::<Result<Vec<_>, _>>()?;
    member.send("GOSSIP", json!({"heartbeats": {in_gossip.address().to_string(): 1}}));

    // Only the next answer names them, and the node itself, which is no candidate.
    let mut heartbeats: Value =
        named.iter().map(|peer| (peer.address().to_string(), json!(1))).collect();
    heartbeats[node.address.to_string()] = json!(1);
    let misnamed = harness.silent_peer("misnamed", node.address)?;
    heartbeats[format!("127.0.0.1:0{}", misnamed.address().port())] = json!(1);
    let mark = member.mark();
    member.change(|behaviour| behaviour.heartbeats = heartbeats);
    if member.wait_since(mark, Received::is_probe).is_none() {
        return fail("MGP1-DIS-001", "a GOSSIP to each member now and then", "no GOSSIP");
    }
    member.change(|behaviour| behaviour.heartbeats = json!({}));
    // The node has read all answers that name them.
    let started = member.probe("PING", json!({}))?.sent();
    // The answers show its pauses.
    while wall_ms() < started + latest(limit, interval) + interval {
        member.probe("PING", json!({}))?;
        std::thread::sleep(Duration::from_millis(interval / 8));
    }

    let sent: Vec<Vec<u64>> = named
        .iter()
        .map(|peer| peer.probes_since(0).iter().map(Received::sent).collect())
        .collect();
    // A quarter of what the interval allows: a busy node misses some.
    let least = usize::try_from(limit / interval / 2).unwrap_or_default();
    let probed = sent.iter().filter(|times| times.len() >= least).count();
    if probed < AT_A_TIME {
        let expected = format!(
            "a PING every {} ms for {limit} ms to {AT_A_TIME} of {NAMED} new addresses in the \
             heartbeats of an answer",
            interval / 2
        );
        let actual = format!("at least {least} PINGs to {probed} addresses only");
        return fail("MGP1-LIV-015", expected, actual);
    }
    let at_once = |time: u64| {
        let is_near = |other: &u64| (time..time + interval / 5).contains(other);
        sent.iter().filter(|times| times.iter().any(is_near)).count()
    };
    if let Some(count) =
        sent.iter().flatten().map(|at| at_once(*at)).find(|count| *count > AT_A_TIME)
    {
        let expected = format!("PINGs to at most {AT_A_TIME} new addresses at a time");
        return fail("MGP1-LIV-015", expected, format!("{count} addresses at a time"));
    }
    let last = sent.iter().flatten().max().copied().unwrap_or_default().saturating_sub(started);
    if last > latest(limit, interval) + pauses(&member, started, 0, interval) {
        let expected = format!("no PING to an address that has not answered for {limit} ms");
        return fail("MGP1-LIV-015", expected, format!("one after {last} ms"));
    }
    if !misnamed.probes_since(0).is_empty() {
        let expected = "no PING to 127.0.0.1:0…, which is not an address in its only valid form";
        return fail("MGP1-MSG-003", expected, "a PING");
    }
    if !in_gossip.probes_since(0).is_empty() {
        let expected = "no PING to an address that is only in the heartbeats of a GOSSIP";
        return fail("MGP1-LIV-015", expected, "a PING");
    }
    if member.heartbeats()?.heartbeat(node.address).is_some() {
        return fail("MGP1-LIV-003", "no heartbeat of the node itself", "a heartbeat");
    }
    Ok(())
}

fn leaves(harness: &UdpHarness<'_>, signal: &str) -> Result<(), CaseError> {
    if cfg!(not(unix)) {
        return Err(CaseError::Skipped(format!("this system has no {signal}")));
    }
    let node = harness.start_node(NodeSettings::default())?;
    let (alive, joins) = (harness.member("alive", &node)?, wall_ms());
    let suspect = harness.member("suspect", &node)?;
    suspect.stop_answering();
    harness.wait_until(|| alive.sees_alive(&suspect).map(|is_alive| !is_alive))?;
    let status = if signal == "SIGINT" {
        node.process().interrupt(harness.timeout())
    } else {
        node.process().terminate(harness.timeout())
    };
    // `go run` ignores SIGINT, and SIGTERM ends it without the node.
    let has_ended = status.is_some() || node.process().terminate(harness.timeout()).is_some();
    if has_ended && still_answers(node.address) {
        return Err(CaseError::Suite(format!("{signal} does not reach the node: {NO_SIGNAL}")));
    }
    let Some(status) = status else {
        return fail("MGP1-LIV-020", format!("exit status 0 after {signal}"), "it still runs");
    };
    let is_leave = |received: &Received| received.kind() == "MEMBERSHIP";
    let name =
        |peer: &Peer| if peer.address() == alive.address() { "an ALIVE" } else { "a SUSPECT" };
    let mut left = u64::MAX;
    for peer in [&alive, &suspect] {
        // It was sent before the process ended.
        let leave = peer.wait_within(0, harness.timeout() / 4, is_leave);
        // On a busy machine, the second one can be DEAD by then.
        if leave.is_none() && (left == u64::MAX || left < joins + node.timing.failure_timeout) {
            let expected = format!("a MEMBERSHIP message to {} member after {signal}", name(peer));
            return fail("MGP1-LIV-019", expected, "none");
        }
        left = leave.map_or(left, |leave| leave.sent());
        let received = peer.received_since(0);
        if let Some(next) = received.iter().skip_while(|message| !is_leave(message)).nth(1) {
            let expected = "no datagram after the MEMBERSHIP message";
            return fail("MGP1-LIV-019", expected, format!("a {}", next.kind()));
        }
    }
    if status != 0 {
        let expected = format!("exit status 0 after {signal}");
        return fail("MGP1-LIV-020", expected, format!("status {status}"));
    }
    Ok(())
}
