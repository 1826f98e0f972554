//! Chapter 7: periodic GOSSIPs, and the traffic to hosts that never answer.

use std::net::SocketAddr;

use serde_json::{Map, Value, json};
use simulation::time::Micros;

use crate::cases::adapter::shared::timelines::gossips;
use crate::cases::{Case, Needs, declare};
use crate::checks::expect;
use crate::cluster::{Cluster, Setup};
use crate::spec::fixtures::numbered_peers;
use crate::spec::message::envelope;
use crate::virtual_time::{WALL, run_timeline};

/// An attacker sends datagrams of each type that name hosts which never answer.
pub(crate) fn no_amplification() -> Case {
    let case = declare(
        "MGP1-DIS-006/no-amplification",
        "floods a third party because of forged datagrams",
    )
    .also(&["MGP1-DIS-005", "MGP1-DIS-007"]);
    case.through_adapter(Needs::Cluster, |adapter| {
        const KINDS: [&str; 5] = ["PING", "GOSSIP", "PONG", "MEMBERSHIP", "SYNC"];
        // Answers are as large as they can be.
        let metadata = json!({"about": "x".repeat(488)});
        let setup = Setup::new(12, 6).with("metadata", metadata);
        let mut cluster = Cluster::joined(adapter, setup)?;
        let mut sent = [0; 2 * KINDS.len()];
        for number in 0..12 {
            for (place, sent) in sent.iter_mut().enumerate() {
                let victim = SocketAddr::from(([10, 9, 2, place as u8], 1_024 + number));
                let attacker = SocketAddr::from(([10, 9, 0, 1], 9_100));
                let data =
                    json!({"pingId": format!("probe-{number}"), "prefix": "", "digests": {}});
                let text =
                    envelope(KINDS[place / 2], "x", victim, 0, cluster.wall(), data).to_string();
                // Either the UDP source is forged, too, or only the address in the message.
                let from = if place % 2 == 0 { victim } else { attacker };
                *sent += text.len() as u64;
                cluster.deliver(from, usize::from(number), text.as_bytes())?;
            }
        }
        cluster.run_for(Micros::seconds(60))?;
        for (place, sent) in sent.iter().enumerate() {
            let victim = std::net::IpAddr::from([10, 9, 2, place as u8]);
            let got = cluster.bytes_to_others.get(&victim).copied().unwrap_or_default();
            let actual = format!("{got} bytes after {} messages of {sent} bytes", KINDS[place / 2]);
            cluster.expect_that(
                got <= 10 * sent,
                "MGP1-DIS-006",
                "at most ten times as many bytes to a host that never answered",
                &actual,
            )?;
        }
        Ok(())
    })
}

pub(crate) fn jitter() -> Case {
    let case = declare("MGP1-DIS-001/jitter", "rounds at an exact interval, in step for ever");
    case.through_adapter(Needs::Core, |adapter| {
        const RULE: &str = "MGP1-DIS-001";
        let times: Vec<u64> = gossips(adapter, RULE, 1)?.iter().map(|(at, _)| *at).collect();
        let mut gaps: Vec<u64> = times.windows(2).map(|pair| pair[1] - pair[0]).collect();
        gaps.sort_unstable();
        gaps.dedup();
        let is_right = gaps.len() > 3 && gaps[0] >= 899 && gaps[gaps.len() - 1] <= 1_101;
        let expected = "rounds 900 to 1,100 ms apart, at random";
        expect(RULE, expected).that(is_right, format!("{gaps:?} ms"))
    })
}

/// With two members, a random choice sometimes picks the same member twice in a row.
pub(crate) fn order() -> Case {
    let case =
        declare("MGP1-DIS-001/order", "gossips with its members in the same order again and again");
    case.through_adapter(Needs::Core, |adapter| {
        const RULE: &str = "MGP1-DIS-001";
        let peers = numbered_peers(2);
        run_timeline(adapter, RULE, &Map::new(), WALL, &peers, |runner| {
            runner.advance(33_000)?;
            let rounds = runner.sent.iter().filter(|sent| {
                sent.at > 3_000
                    && sent.message["type"] == "GOSSIP"
                    && sent.message["data"]["pingId"] != Value::Null
            });
            let turns: Vec<_> = rounds.map(|sent| sent.to).collect();
            let is_random = turns.windows(2).any(|pair| pair[0] == pair[1]);
            runner
                .expect("a random member in each round")
                .that(is_random, "two members strictly in turn")
        })
    })
}
