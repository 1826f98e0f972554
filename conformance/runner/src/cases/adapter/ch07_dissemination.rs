//! Chapter 7: periodic GOSSIPs, and the traffic to hosts that never answer.

use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;

use serde_json::{Map, json};
use simulation::time::Micros;

use crate::cases::adapter::shared::timelines::{JOINED_AT, WATCH_TIME, watch_gossips};
use crate::cases::{Case, Needs, declare};
use crate::checks::expect;
use crate::cluster::{Cluster, Setup};
use crate::spec::fixtures::numbered_peers;
use crate::spec::message::envelope;
use crate::virtual_time::{WALL, run_timeline};

pub(crate) fn jitter() -> Case {
    /// The default `gossipInterval` ± 10%, and a millisecond on each side for rounding.
    const GAPS: RangeInclusive<u64> = 899..=1_101;
    /// Nearly all of about 30 random gaps differ. A fixed interval gives one length, or up to three
    /// if the node rounds its times.
    const MIN_DIFFERENT_GAPS: usize = 4;

    let case = declare(
        "MGP1-DIS-001/jitter",
        "gossips at a fixed interval, or more than 10% early or late",
    )
    .describe(format!(
        "A node with default settings has one member. The suite records its GOSSIPs from 3 s to 33 \
         s, of which there must be at least 20. Each gap between two of them must be 900 to 1,100 \
         ms, give or take a millisecond. The gaps must have at least {MIN_DIFFERENT_GAPS} \
         different lengths."
    ));
    case.through_adapter(Needs::Core, |adapter| {
        const RULE: &str = "MGP1-DIS-001";
        let random_seed = 1;
        let gossips = watch_gossips(adapter, RULE, random_seed)?;

        let mut gaps =
            Vec::from_iter(gossips.array_windows().map(|[earlier, later]| later.at - earlier.at));
        gaps.sort_unstable();
        gaps.dedup();

        let is_random = gaps.len() >= MIN_DIFFERENT_GAPS;
        let wrong_gap = gossips
            .array_windows()
            .find(|[earlier, later]| !GAPS.contains(&(later.at - earlier.at)));
        expect(RULE, "GOSSIPs 900 to 1,100 ms apart, at random")
            .showing(&wrong_gap.map(|[earlier, later]| vec![later, earlier]))
            .that(is_random && wrong_gap.is_none(), format!("gaps of {gaps:?} ms"))
    })
}

pub(crate) fn order() -> Case {
    let case = declare(
        "MGP1-DIS-001/order",
        "gossips with its members in the same order again and again",
    )
    .describe(
        "A node has two members, a `suspectTimeout` of 200 s and a `failureTimeout` of 300 s, so \
         all its probes are periodic. The suite records who gets each GOSSIP with a `pingId` \
         from 3 s to 63 s. The node must choose at random, so both members must get one, and some \
         member must get two in a row.",
    );
    case.through_adapter(Needs::Core, |adapter| {
        const RULE: &str = "MGP1-DIS-001";
        let peers = numbered_peers(2);
        // With shorter timeouts, the probes of MGP1-LIV-012 would reach a neglected member.
        let timeouts = [("suspectTimeout", 200_000), ("failureTimeout", 300_000)];
        let config = Map::from_iter(timeouts.map(|(name, time)| (name.to_owned(), json!(time))));

        run_timeline(adapter, RULE, &config, WALL, &peers, |runner| {
            runner.advance(JOINED_AT + 2 * WATCH_TIME)?;

            let after_joining = runner.sent.iter().filter(|sent| sent.at > JOINED_AT);
            let rounds = after_joining.filter(|sent| sent.kind().is_gossip() && sent.is_probe());
            let recipients: Vec<_> = rounds.map(|sent| sent.to).collect();
            let repeats = recipients.array_windows().any(|[one, next]| one == next);
            let changes = recipients.array_windows().any(|[one, next]| one != next);

            let expected = "a random member in each round";
            let probes = format!("{} GOSSIPs with a `pingId`", recipients.len());
            let in_turn = format!("{probes}, and never two in a row to one member");
            runner.expect(expected).that(repeats, in_turn)?;
            runner.expect(expected).that(changes, format!("{probes}, all to the same member"))
        })
    })
}

pub(crate) fn no_amplification() -> Case {
    const NODES: usize = 12;
    /// The most bytes that a victim may get for each forged byte. A correct node sends at most one
    /// PONG and one PING for a message, which together are about five times its size. A node that
    /// keeps probing for the whole minute sends far more.
    const MAX_FACTOR: u64 = 10;

    let case = declare(
        "MGP1-DIS-006/no-amplification",
        "floods a third party because of forged datagrams",
    )
    .also(&["MGP1-DIS-005", "MGP1-DIS-007"])
    .describe(format!(
        "A simulated cluster has {NODES} nodes with default settings and 500 bytes of metadata. \
         There are ten hosts that never answer, two for each type of message. Each node gets two \
         messages of that type for each host, whose `address` names a new port of the host each \
         time. For one host of each pair, the UDP source is that address too. In the next 60 s, no \
         such host may get more than {MAX_FACTOR} times the bytes that were sent in its name."
    ));
    case.through_adapter(Needs::Cluster, |adapter| {
        // Answers are nearly as large as they can be.
        let metadata = json!({"about": "x".repeat(488)});
        let setup = Setup::of_nodes(NODES).random_seed(6).with("metadata", metadata);
        let mut cluster = Cluster::joined(adapter, setup)?;
        let attacker = SocketAddr::from(([10, 9, 0, 1], 9_100));
        let mut victims = victims();

        // Each node hears of two ports of each host, which share the host's limit.
        let each_node_twice = (0..NODES).chain(0..NODES);
        for (node, port) in each_node_twice.zip(1_024..) {
            for victim in &mut victims {
                let address = SocketAddr::new(victim.host, port);
                let data = json!({"pingId": format!("probe-{node}"), "prefix": "", "digests": {}});
                let text = envelope(victim.kind, "x", address, 0, cluster.wall(), data).to_string();
                let from = if victim.is_source_forged { address } else { attacker };
                victim.forged_bytes += text.len() as u64;
                cluster.deliver(from, node, text.as_bytes())?;
            }
        }
        cluster.run_for(Micros::seconds(60))?;

        for Victim { host, kind, forged_bytes, .. } in victims {
            let got = cluster.bytes_to_others.get(&host).copied().unwrap_or_default();
            let actual = format!("{got} bytes after {kind} messages of {forged_bytes} bytes");
            let expected = "at most ten times as many bytes to a host that never answered";
            let is_limited = got <= MAX_FACTOR * forged_bytes;
            cluster.expect_that(is_limited, "MGP1-DIS-006", expected, &actual)?;
        }
        Ok(())
    })
}

/// A simulated host that the attacker names in messages of one type.
struct Victim {
    host: IpAddr,
    kind: &'static str,
    /// Whether the UDP source is forged too, or only the address in the message.
    is_source_forged: bool,
    forged_bytes: u64,
}

fn victims() -> Vec<Victim> {
    let mut victims = Vec::new();
    for kind in ["PING", "GOSSIP", "PONG", "MEMBERSHIP", "SYNC"] {
        for is_source_forged in [true, false] {
            let host = IpAddr::from([10, 9, 2, victims.len() as u8]);
            victims.push(Victim { host, kind, is_source_forged, forged_bytes: 0 });
        }
    }
    victims
}
