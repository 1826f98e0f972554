//! Tests of the connectivity of many agents, in virtual time.

use std::mem;
use std::net::SocketAddr;

use mumbai_gossip::Config;
use simulated_cluster::{Network, host};

use super::*;

/// The time between two surveys, in milliseconds.
const STEP: u64 = 500;

/// The address of the n-th node. Each host has three nodes.
fn address(n: usize) -> SocketAddr {
    SocketAddr::new(host(n / 3).ip(), [9100, 9101, 9102][n % 3])
}

/// A cluster in which each node has registered its id. Its first nodes are the agents of one rack.
struct Rack {
    net: Network,
    agents: Vec<Connectivity>,
    start: Instant,
}

impl Rack {
    /// Starts a cluster of `nodes` nodes, of which `size` are in the rack, and lets it settle.
    fn new(size: usize, nodes: usize, seed: u64) -> Self {
        let mut net = Network::new(seed);
        for n in 0..nodes {
            let id = format!("node-{n}");
            let mut config = Config::new(&id, address(n));
            config.seeds = vec![address(0)];
            net.start(config, 0);
            net.call(address(n), |node, now| node.register_leased(now, &id, &1.into(), 15_000))
                .unwrap();
            net.run(30);
        }
        net.run(15_000);

        let agents = (0..size).map(|_| Connectivity::Connected).collect();
        Self { net, agents, start: Instant::now() }
    }

    fn step(&mut self) {
        self.net.run(STEP);
        let timeouts = Timeouts::new(Duration::from_secs(3_600), &Parameters::default());

        let now = self.start + Duration::from_millis(self.net.now());
        for (n, agent) in self.agents.iter_mut().enumerate() {
            let peers = Peer::list(self.net.machine(address(n)), address(n).ip(), timeouts);
            *agent = mem::take(agent).next(&peers, now, timeouts);
        }
    }

    /// Whether an agent would drop an instance of a service that runs on all nodes outside the rack.
    fn drops_instances(&self, n: usize) -> bool {
        let is_lost = |id: &String| {
            self.agents[n].outage().is_some_and(|outage| outage.peers.contains_key(id))
        };
        let outside = (self.agents.len()..self.net.addresses().len()).map(|n| format!("node-{n}"));
        outside.clone().any(|id| self.net.machine(address(n)).is_hidden(&id))
            && !outside.clone().all(|id| is_lost(&id))
    }
}

/// Cuts all traffic out of a rack with `SIZE` nodes, but not into it.
fn cannot_send<const SIZE: usize>(from: SocketAddr, to: SocketAddr) -> bool {
    from < address(SIZE) && to >= address(SIZE)
}

#[test]
fn a_rack_that_cannot_send_keeps_all_instances_and_is_cut_off_until_it_heals() {
    let mut rack = Rack::new(6, 30, 2);
    rack.net.cut = cannot_send::<6>;

    let mut cut_off = [false; 6];
    for step in 0..50_000 / STEP {
        rack.step();
        for (n, was_cut_off) in cut_off.iter_mut().enumerate() {
            let is_cut_off = rack.agents[n].is_cut_off();
            assert!(is_cut_off || !*was_cut_off, "{n} at step {step}");
            *was_cut_off = is_cut_off;
            assert!(!rack.drops_instances(n), "{n} at step {step}");
        }
    }
    assert_eq!(cut_off, [true; 6]);

    rack.net.cut = |_, _| false;
    for _ in 0..20_000 / STEP {
        rack.step();
    }
    assert!(!rack.agents.iter().any(Connectivity::is_cut_off));
}

#[test]
fn neither_a_short_fault_nor_packet_loss_is_a_partition() {
    let mut rack = Rack::new(3, 12, 1);
    rack.net.cut = cannot_send::<3>;

    for step in 0..60_000 / STEP {
        if step == 4_500 / STEP {
            rack.net.cut = |_, _| false;
            rack.net.loss = 0.2;
        }
        rack.step();
        assert!(!rack.agents.iter().any(Connectivity::is_cut_off), "step {step}");
    }
}
