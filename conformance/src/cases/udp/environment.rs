//! What a node program gets from the operating system, and how that can fail or change. An adapter
//! replaces all of it. `untestable.toml` lists the failures that no case can provoke.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant, SystemTime};

use serde_json::json;

use super::sealed::KEY_CHANGE;
use super::{Case, declare, sorted_gaps};
use crate::checks::expect;
use crate::implementation::node::key_file::KeyFile;
use crate::implementation::{NodeSettings, Timing};
use crate::oracle::sealed::{key_line, own_key};
use crate::spec::message::{entry, wall_ms, with};
use crate::udp::{Node, ReceivedDatagram, Timeout, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

pub(super) fn cases() -> Vec<Case> {
    vec![steady_traffic(), send_errors(), closed_ports(), restored_key_file(), each_start()]
}

/// Names a part of [`send_errors`].
pub(super) const DUTIES: &str = "MGP1-DIS-001/duties";

/// Returns the parts of this file's cases that `deployments` repeats. They are not cases of a run.
pub(super) fn parts() -> Vec<Case> {
    vec![declare(DUTIES, "").over_udp(|harness| check_duties(harness, &*harness.shared_node()?))]
}

/// Checks that a node admits members, gossips, broadcasts and detects a failure.
fn check_duties(harness: &UdpHarness<'_>, node: &Node) -> Result<(), CaseError> {
    let (reader, writer) = (harness.member("reader", node)?, harness.member("writer", node)?);
    let (pacer, timing) = (harness.pacer(node)?, node.timing);
    let (key, mark) = (format!("duty-{}", writer.address().port()), reader.mark());
    // Even a member that is never drawn at random gets a probe before it becomes SUSPECT.
    let limit = 2 * timing.suspect_timeout;
    let is_probed = pacer.within(limit, || !reader.probes_since(mark).is_empty())?;
    expect("MGP1-DIS-001", "periodic GOSSIPs").that(is_probed, format!("none for {limit} ms"))?;
    writer.send_entries(json!({&key: entry(json!(1), wall_ms(), "writer")}));
    let broadcast = reader.wait_since(mark, |it| it.is_broadcast() && it.entry(&key).is_some());
    expect("MGP1-DIS-003", "a broadcast of a new entry").some(broadcast, "none")?;
    writer.stop_answering();
    let silence = Duration::from_millis(timing.suspect_timeout);
    let is_suspect = harness.wait_longer(silence, || Ok(!reader.sees_alive(&writer)?))?;
    expect("MGP1-LIV-008", "a silent member to become SUSPECT").that(is_suspect, "it stays ALIVE")
}

fn steady_traffic() -> Case {
    let case = declare(
        "MGP1-DIS-001/steady-traffic",
        "runs its timers only when no datagram has arrived for a while",
    );
    case.conditional().over_udp(|harness| {
        let node = harness
            .start_node(NodeSettings { gossip_interval_ms: 400, ..NodeSettings::patient() })?;
        let peer = harness.member("steady", &node)?;
        let interval = Duration::from_millis(node.timing.gossip_interval);
        let (timeout, mut steady, mut gossips) = (Timeout::after(30 * interval), Duration::ZERO, 0);
        let (mut mark, mut last) = (peer.mark(), Instant::now());
        while gossips < 2 && steady < 8 * interval {
            if timeout.is_over() {
                return Err(CaseError::disturbed("PINGs without long gaps"));
            }
            std::thread::sleep(Duration::from_millis(2));
            peer.probe("PING", json!({}))?;
            let received = peer.received_since(mark);
            let gap = std::mem::replace(&mut last, Instant::now()).elapsed();
            mark += received.len();
            // A busy machine causes gaps, in which even a broken node runs its timers.
            if gap < interval / 8 {
                steady += gap;
                gossips +=
                    received.iter().filter(|it| it.is_probe() && it.kind() == "GOSSIP").count();
            }
        }
        expect("MGP1-DIS-001", "periodic GOSSIPs while a PING arrives every few milliseconds")
            .that(gossips >= 2, format!("{gossips} in 8 gossipIntervals"))
    })
}

fn send_errors() -> Case {
    let case = declare(
        "MGP1-ERR-004/send-errors",
        "stops, or neglects its other peers, when the system refuses to send a datagram",
    );
    case.conditional().over_udp(|harness| {
        // Linux refuses the first address unless the socket may broadcast, and an IPv4 socket cannot
        // send to the second. Neither address is outside this host.
        let (broadcast, ipv6) =
            (SocketAddr::from((Ipv4Addr::new(127, 255, 255, 255), 9)), "[::1]:9");
        let check = |seeds: &[SocketAddr], named: &[&str]| {
            let listen = harness.free_address()?;
            let seed = harness.silent_peer("seed", listen)?;
            // The node keeps probing the addresses in these answers as candidates.
            seed.change(|it| it.heartbeats = named.iter().map(|address| (*address, 1)).collect());
            let seeds = [seeds, &[seed.address()]].concat();
            let node = harness.start_unless_refused(NodeSettings {
                listen,
                seeds,
                ..NodeSettings::default()
            })?;
            let Some(node) = node else { return Ok(None) };
            expect("MGP1-LIV-014", "repeated probes to each silent seed")
                .some(seed.wait_since(2, ReceivedDatagram::is_probe), "fewer than three")?;
            seed.change(|it| it.answers = true);
            harness.join(&seed)?;
            for address in named {
                let ping = seed.message("PING", json!({"pingId": "unreachable"}));
                seed.send_bytes(with(ping, "address", json!(address)).to_string().as_bytes());
            }
            check_duties(harness, &node).map(Some)
        };
        let unreachable = [&broadcast.to_string(), ipv6];
        // A node may refuse such a seed as a mistake in its configuration.
        let result = check(&[broadcast], &unreachable).transpose();
        let neglected = match result.or_else(|| check(&[], &unreachable).transpose()) {
            None => {
                return Err(CaseError::Skipped("the node does not start with a seed".to_owned()));
            }
            // A node that neglects the duty without any error has another bug.
            Some(Err(CaseError::Violated(duty))) => check(&[], &[]).map(|_| Some(duty))?,
            Some(result) => result.map(|()| None)?,
        };
        expect(
            "MGP1-ERR-004",
            format!("a node that keeps working although it cannot send to {broadcast} and {ipv6}"),
        )
        .none(neglected, |duty| format!("{}, instead of {}", duty.actual, duty.expected))
    })
}

fn closed_ports() -> Case {
    let case = declare("MGP1-ERR-004/closed-ports", "stops when it sends to a port that is closed");
    case.over_udp(|harness| {
        let node = harness.shared_node()?;
        let peer = harness.member("stays", &node)?;
        for id in ["closed-1", "closed-2", "closed-3"] {
            drop(harness.member(id, &node)?);
        }
        // The node probes the closed ports until these members are DEAD.
        let end = wall_ms() + node.timing.failure_timeout;
        while wall_ms() < end {
            let is_member = harness.wait_until(|| peer.is_member())?;
            let expected = "a node that keeps its members while other ports are closed";
            expect("MGP1-ERR-004", expected).that(is_member, "an answer without heartbeats")?;
            std::thread::sleep(Duration::from_millis(node.timing.gossip_interval / 2));
        }
        Ok(())
    })
}

fn restored_key_file() -> Case {
    /// Most of the second between the two reads of MGP1-SEA-013, in milliseconds.
    const MAX_GAP: u64 = 900;
    let case = declare(
        "MGP1-SEA-013/restored-key-file",
        "notices a changed key file only by its size or a later date, or stands still between two reads",
    );
    case.conditional().over_udp(|harness| {
        let file = KeyFile::new(&[0, 1]);
        // A slower node could spend that second between two of its GOSSIPs.
        let exact_timing = Some(Timing { gossip_interval: 100, ..Timing::scaled(1_000) });
        let settings =
            NodeSettings { key_file: Some(file.clone()), exact_timing, ..NodeSettings::default() };
        let node = harness.start_node(settings)?;
        let (peer, load) = (harness.member("restored", &node)?, Timeout::after(Duration::ZERO));
        wait_for_gossip(&peer)?;
        let mark = peer.mark() - 1;
        harness.change_keys(&node, &[0, 2].map(key_line).concat());
        file.set_modified(SystemTime::now() - Duration::from_secs(3_600));
        let has_new_key = harness.wait_longer(KEY_CHANGE, || {
            let ping = peer.message("PING", json!({"pingId": "restored"})).to_string();
            peer.send_unsealed(&own_key(2).seal(ping.as_bytes(), wall_ms()));
            let pause = Duration::from_millis(100);
            Ok(peer.wait_within(mark, pause, ReceivedDatagram::answers_written_probe).is_some())
        })?;
        expect(
            "MGP1-SEA-013",
            "the keys of a changed file that has the same size and an earlier date",
        )
        .that(has_new_key, "no answer to a PING with the new key")?;
        wait_for_gossip(&peer)?;
        let gap = sorted_gaps(&peer.probes_since(mark)).pop().unwrap_or_default();
        if gap > MAX_GAP && load.was_machine_busy() {
            return Err(CaseError::disturbed("a node that the machine's load does not pause"));
        }
        expect("MGP1-DIS-001", "a GOSSIP every 100 ms while the node reads its changed key file")
            .that(gap <= MAX_GAP, format!("none for {gap} ms"))
    })
}

fn wait_for_gossip(peer: &UdpPeer) -> Result<(), CaseError> {
    let gossip = peer.wait_since(peer.mark(), |it| it.is_probe() && it.kind() == "GOSSIP");
    expect("MGP1-DIS-001", "a GOSSIP to the only member").some(gossip, "none").map(drop)
}

fn each_start() -> Case {
    let case = declare(
        "MGP1-ENV-007/each-start",
        "does not seed its random generator, so that each start repeats the same `pingId`s",
    );
    case.conditional().over_udp(|harness| {
        let start = || -> Result<UdpPeer, CaseError> {
            let listen = harness.free_address()?;
            let seed = harness.silent_peer("seed", listen)?;
            let seeds = vec![seed.address()];
            harness
                .start_node(NodeSettings { listen, seeds, ..NodeSettings::default() })
                .map(|_| seed)
        };
        let first_probes = |seed: UdpPeer| {
            expect("MGP1-LIV-014", "repeated probes to a silent seed")
                .some(seed.wait_since(2, ReceivedDatagram::is_probe), "fewer than three")?;
            // The probes to a member may get their ids elsewhere.
            seed.change(|it| it.answers = true);
            wait_for_gossip(&seed).map(|()| seed.probes_since(0))
        };
        // If both nodes start within one second, a random seed such as `time(NULL)` shows too.
        harness.sleep_until(wall_ms().next_multiple_of(1_000) + 10);
        let (first, second) = (start()?, start()?);
        let (first, second) = (first_probes(first)?, first_probes(second)?);
        let id = |probe: &ReceivedDatagram| probe.get("data/pingId").to_string();
        let repeated = second.iter().find(|probe| first.iter().any(|it| id(it) == id(probe)));
        expect("MGP1-ENV-007", "other `pingId`s after each start")
            .showing(&repeated)
            .none(repeated, |probe| format!("{} from two processes", id(probe)))
    })
}
