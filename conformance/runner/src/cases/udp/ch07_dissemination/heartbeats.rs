//! Chapter 7: which heartbeats and recent entries a node puts into its probes and answers.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;

use rand::RngExt;
use serde_json::json;

use crate::cases::seed::Seed;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::spec::message::wall_ms;
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer, relying_on_probe_types};
use crate::verdict::CaseError;

pub(crate) fn newest_heartbeats(seed: Seed) -> Case {
    let case = declare(
        "MGP1-DIS-002/newest-heartbeats",
        "leaves out the newest heartbeats when not all of them fit",
    );
    case.over_udp(relying_on_probe_types(move |harness| {
        let node = harness.start_node(NodeSettings::patient())?;
        let times = node.timing;
        if times.suspect_timeout < 3_000 {
            return Err(CaseError::Skipped("the command has no {failure_timeout_ms}".to_owned()));
        }
        let watcher = harness.join_member("watcher", &node)?;
        let Crowd { active, silent } =
            harness.in_any_order(|| join_crowd(harness, &node, &watcher, seed))?;
        // Heartbeats count tenths of a second, so the two groups must be several tenths apart.
        harness.sleep_ms(400);
        let refreshed = wall_ms();
        active.iter().try_for_each(|member| harness.join(member))?;
        // A member that was SUSPECT is ALIVE again only after the node's next tick.
        let window = wall_ms() + times.gossip_interval / 2
            ..refreshed + times.suspect_timeout - times.gossip_interval;
        harness.sleep_until(window.start);

        // Periodic GOSSIPs can go to closed ports. Most nodes send the same GOSSIP to an
        // unverified member, but that probe may also have no heartbeats at all.
        let mut gossips = Vec::new();
        let has_heartbeats = |(_, gossip): &(SocketAddr, ReceivedDatagram)| {
            gossip.get("data/heartbeats").as_object().is_some_and(|ages| !ages.is_empty())
        };
        watcher.configure(|behaviour| behaviour.updated += 1);
        harness.wait_longer(Duration::from_millis(times.suspect_timeout), || {
            watcher.send("GOSSIP", json!({}));
            harness.sleep_ms(times.gossip_interval / 2);
            gossips.clear();
            for member in active.iter().chain(&silent).chain([&watcher]) {
                let probes = member.all_probes().into_iter();
                let probes =
                    probes.filter(|it| it.kind() == "GOSSIP" && window.contains(&it.sent_at()));
                gossips.extend(probes.map(|gossip| (member.address(), gossip)));
            }
            Ok(gossips.iter().any(has_heartbeats) || wall_ms() > window.end)
        })?;
        if gossips.is_empty() {
            return Err(CaseError::disturbed("a GOSSIP while the members are still ALIVE"));
        }
        gossips.retain(has_heartbeats);
        if gossips.is_empty() {
            let why = "no periodic GOSSIP arrived, and the node's other probes have no heartbeats";
            return Err(CaseError::Skipped(why.to_owned()));
        }
        gossips.iter().try_for_each(|(recipient, gossip)| {
            let mut others = active.iter().map(UdpPeer::address).filter(|it| it != recipient);
            let missing = others.find(|address| gossip.heartbeat(*address).is_none());
            let ages = gossip.get("data/heartbeats").as_object().into_iter().flatten();
            let oldest = ages.filter_map(|(_, age)| age.as_u64()).max().unwrap_or_default();
            let newest_missing = (gossip.sent_at() - refreshed) / 100 + 1;
            let is_wrong = oldest > newest_missing + 1;
            expect("MGP1-DIS-002", "the newest heartbeats in a GOSSIP that has no room for all")
                .showing(gossip)
                .none(missing.filter(|_| is_wrong), |missing| {
                    format!(
                        "none of {missing}, which would be at most {newest_missing}, but \
                         heartbeats of up to {oldest}"
                    )
                })
        })
    }))
}

/// The members of a crowd whose sockets are still open.
#[derive(Default)]
struct Crowd {
    /// Members that keep answering.
    active: Vec<UdpPeer>,
    /// Members that only receive.
    silent: Vec<UdpPeer>,
}

/// Where the members of a crowd are.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Addresses {
    /// Random hosts keep the heartbeats from compressing well, so few members fill a GOSSIP.
    RandomHosts,
    /// The system has only one loopback host. Even consecutive ports take two bytes for each member.
    Ports,
}

/// Adds more members than a GOSSIP has room for.
fn join_crowd(
    harness: &UdpHarness<'_>,
    node: &Node,
    watcher: &UdpPeer,
    seed: Seed,
) -> Result<Crowd, CaseError> {
    const ACTIVE: usize = 30;
    let (addresses, members) = if harness.lacks_hosts(&[Ipv4Addr::new(127, 10, 10, 10)], node) {
        (Addresses::Ports, 660)
    } else {
        (Addresses::RandomHosts, 180)
    };
    let (mut random, mut crowd) = (seed.rng("crowd"), Crowd::default());
    let (mut heartbeats, mut refreshed) = (json!({}), wall_ms());
    for index in 0..members {
        // If the crowd fell silent while it is still joining, a slow node would have no time for
        // anything but the probes of MGP1-LIV-012.
        if wall_ms() > refreshed + node.timing.suspect_timeout / 8 {
            watcher.send("GOSSIP", json!({"heartbeats": heartbeats}));
            refreshed = wall_ms();
        }
        let host = match addresses {
            Addresses::RandomHosts => {
                let [a, b, c] = [(); 3].map(|()| random.random_range(10..=254));
                IpAddr::V4(Ipv4Addr::new(127, a, b, c))
            }
            Addresses::Ports => node.address.ip(),
        };
        let member =
            harness.peer_on(host, &format!("m{}", random.random::<u16>()), node.address)?;
        // `join` would make the node encode all heartbeats for each member.
        let probe = (0..8).find_map(|_| {
            member.send_probe("PING", json!({}));
            member.wait_within(0, harness.timeout() / 8, ReceivedDatagram::is_probe)
        });
        expect("MGP1-LIV-005", "a PING to a new sender after its PING").some(probe, "no probe")?;
        heartbeats[member.address().to_string()] = json!(1);
        // About 30 periodic GOSSIPs go to random members, and one of them must reach an open socket.
        if index % (members / ACTIVE) == 3 {
            crowd.active.push(member);
        } else if addresses == Addresses::Ports {
            // If the socket were closed, a peer of another case could get its port and its datagrams.
            member.stop_answering();
            crowd.silent.push(member);
        }
    }
    Ok(crowd)
}

/// Needs long timeouts, because with the usual ones a member is SUSPECT before its heartbeat exceeds 4.
pub(crate) fn heartbeat_units() -> Case {
    let case = declare(
        "MGP1-DIS-002/heartbeat-units",
        "writes or reads heartbeats in another unit than tenths of a second",
    )
    .also(&["MGP1-LIV-002", "MGP1-LIV-008"]);
    case.over_udp(|harness| {
        /// The silence after which the heartbeats are read, in milliseconds.
        const SILENCE: u64 = 1_000;
        let node = harness.start_node(NodeSettings::patient())?;
        let times = node.timing;
        if times.suspect_timeout < 3 * SILENCE {
            return Err(CaseError::Skipped("the command has no {failure_timeout_ms}".to_owned()));
        }
        let (watcher, quiet) =
            (harness.join_member("watcher", &node)?, harness.join_member("quiet", &node)?);
        quiet.stop_answering();
        let heard = wall_ms()..=quiet.fetch_heartbeats()?.sent_at();
        let due = heard.end() + SILENCE;
        harness.sleep_until(due);
        check_heartbeat("MGP1-LIV-002", &watcher.fetch_heartbeats()?, &quiet, &heard)?;

        // A node need not name the recipient of a GOSSIP, so the case may wait for several rounds.
        let periodic = || {
            let mut probes = watcher.all_probes().into_iter().chain(quiet.all_probes());
            probes
                .find(|probe| probe.sent_at() >= due && probe.heartbeat(quiet.address()).is_some())
        };
        let nearly_suspect = heard.start() + times.suspect_timeout - times.gossip_interval;
        harness.wait_until(|| Ok(periodic().is_some() || wall_ms() > nearly_suspect))?;
        if let Some(gossip) = periodic() {
            check_heartbeat("MGP1-DIS-002", &gossip, &quiet, &heard)?;
        }

        // This heartbeat is newer than the member's own last message, unless it is read as seconds.
        let earliest = wall_ms() - 500;
        let answer = watcher
            .probe_and_wait("GOSSIP", json!({"heartbeats": {quiet.address().to_string(): 5}}))?;
        let heard = earliest..=answer.sent_at() - 500;
        let check = |it: &ReceivedDatagram| check_heartbeat("MGP1-LIV-008", it, &quiet, &heard);
        check(&watcher.poll_until(|| watcher.fetch_heartbeats(), |it| check(it).is_ok())?)
    })
}

/// Checks the heartbeat of `member` in a message, given when the node last heard from that member.
fn check_heartbeat(
    requirement: &str,
    message: &ReceivedDatagram,
    member: &UdpPeer,
    heard: &RangeInclusive<u64>,
) -> Result<(), CaseError> {
    let tenths = |since: &u64| message.sent_at().saturating_sub(*since) / 100 + 1;
    let (least, most) = (tenths(heard.end()) - 1, tenths(heard.start()) + 1);
    let age = message.heartbeat(member.address());
    let expected = format!(
        "a heartbeat from {least} to {most} in a {}, for a sign of life {} ms earlier",
        message.kind(),
        message.sent_at().saturating_sub(*heard.end())
    );
    let actual = age.map_or("none".to_owned(), |age| format!("the heartbeat {age}"));
    expect(requirement, expected)
        .showing(message)
        .that(age.is_some_and(|age| (least..=most).contains(&age)), actual)
}
