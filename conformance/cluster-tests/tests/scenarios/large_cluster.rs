//! One node among many scripted peers that have empty stores, answer at once and name no members.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use crate::support::*;

const LONG_AGO: u64 = EPOCH - MINUTE;

struct Scripted {
    net: Network,
    /// When each peer started.
    started: BTreeMap<SocketAddr, u64>,
    /// The number of probes that the node has sent.
    probes: usize,
}

impl Scripted {
    /// Starts node 0 among this many older members, of which the first is its seed.
    fn new(lineup: Lineup, members: usize) -> Self {
        let mut net = lineup.network();
        net.latency = 0..=0;
        net.sent = Some(Vec::new());
        net.start(0, seeds([1]));

        let mut cluster = Self { net, started: BTreeMap::from([(host(1), LONG_AGO)]), probes: 0 };
        cluster.introduce(members - 1, LONG_AGO);
        cluster
    }

    fn synchronized(lineup: Lineup, members: usize) -> Self {
        let mut cluster = Self::new(lineup, members);
        cluster.run(600);
        assert!(cluster.net[0].is_synchronized());
        cluster
    }

    fn send(&mut self, peer: SocketAddr, kind: &str, data: Value) {
        let updated = self.started[&peer];
        let fields = json!({"type": kind, "senderId": peer, "updated": updated, "data": data});
        self.net.forge(peer, 0, fields);
    }

    /// Makes more peers probe the node.
    fn introduce(&mut self, count: usize, started: u64) {
        for _ in 0..count {
            let peer = host(self.started.len() + 1);
            self.started.insert(peer, started);
            self.send(peer, "PING", json!({"pingId": "p"}));
        }
    }

    fn run(&mut self, time: u64) {
        let end = self.net.now() + time;
        while self.net.now() < end {
            let sent = self.net.sent.replace(Vec::new()).unwrap();
            for datagram in &sent {
                self.respond(datagram.to, self.net.decode(&datagram.bytes));
            }
            // Time passes only when the node has nothing more to say.
            self.net.run(u64::from(sent.is_empty()));
        }
    }

    fn respond(&mut self, peer: SocketAddr, message: Message) {
        let Message { kind, data, .. } = message;
        if kind == Type::Sync {
            self.send(peer, "SYNC", json!({"prefix": data.prefix}));
        } else if kind != Type::Pong && data.ping_id.is_some() {
            self.probes += 1;
            let mut answer = json!({"pingId": data.ping_id});
            if kind == Type::Gossip {
                answer["heartbeats"] = json!({});
            }
            self.send(peer, "PONG", answer);
        }
    }

    fn is_loaded(&self) -> bool {
        self.net[0].is_loaded()
    }
}

#[scenario(rust, java, python)]
fn only_from_64_members_each_tick_probes_one_member_that_is_almost_silent(lineup: Lineup) {
    // On a link without loss, the Rust node begins half an interval later.
    let early_probes = lineup.in_rust(2..=3, 4..=5);
    for (members, expected) in [(63, 0..=1), (64, early_probes)] {
        let mut cluster = Scripted::new(lineup, members);
        cluster.run(1_999);

        cluster.probes = 0;
        cluster.run(900);
        assert!(expected.contains(&cluster.probes), "{} probes of {members}", cluster.probes);
    }
}

#[scenario(rust, java, python)]
fn a_node_is_not_ready_while_it_keeps_finding_members(lineup: Lineup) {
    let mut cluster = Scripted::synchronized(lineup, 40);
    for _ in 0..8 {
        cluster.introduce(3, LONG_AGO);
        cluster.run(1_500);
        assert!(!cluster.is_loaded());
    }

    cluster.run(1_800);
    assert!(cluster.is_loaded());

    cluster.introduce(3, LONG_AGO);
    cluster.run(300);
    assert!(cluster.is_loaded());
}

#[scenario(rust, java, python)]
fn members_that_start_later_do_not_delay_readiness(lineup: Lineup) {
    let mut cluster = Scripted::synchronized(lineup, 40);
    for _ in 0..8 {
        cluster.introduce(1, EPOCH + cluster.net.now());
        cluster.run(600);
    }
    assert!(cluster.is_loaded());
}

#[scenario(rust, java, python)]
fn a_node_is_ready_after_30_intervals_at_the_latest(lineup: Lineup) {
    let mut cluster = Scripted::synchronized(lineup, 32);
    for _ in 0..34 {
        cluster.introduce(1, LONG_AGO);
        cluster.run(900);
    }
    assert!(cluster.is_loaded());
}

#[scenario(rust, java, python)]
fn a_node_in_a_small_cluster_is_ready_as_soon_as_it_is_synchronized(lineup: Lineup) {
    assert!(Scripted::synchronized(lineup, 5).is_loaded());
}
