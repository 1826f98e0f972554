//! How clusters of 30 to 1,000 nodes behave with the default parameters, in virtual time:
//! `cargo bench -p mumbai-gossip --bench large_clusters [-- NODES...]`.

use std::time::Instant;

use mumbai_gossip::protocol::{Event, MemberChange, State};
use simulated_cluster::{Network, host};

/// The virtual time between two checks of the cluster.
const STEP_MS: u64 = 50;
/// The benchmark fails if the start, the write or the recovery takes longer than this.
const TIMEOUT_MS: u64 = 60_000;
/// How long the idle traffic is measured.
const IDLE_MS: u64 = 5_000;
/// The host that crashes, and the hosts that restart at the same moment.
const CRASHED: usize = 1;
const RESTARTED: [usize; 5] = [5, 10, 15, 20, 25];

fn main() {
    let mut sizes: Vec<usize> = std::env::args().filter_map(|n| n.parse().ok()).collect();
    if sizes.is_empty() {
        sizes = vec![30, 100, 300, 1_000];
    }

    println!(
        "| Nodes | Cold start | Idle traffic per node | Idle CPU time per node | Write reaches all \
         | Crash detected by all | Restart: has all members | Restart: ready \
         | Members missing when ready | False DEAD |"
    );
    println!("|---|---|---|---|---|---|---|---|---|---|");

    for nodes in sizes {
        assert!(nodes >= 30, "the benchmark needs at least 30 nodes");
        measure(nodes);
    }
}

fn measure(nodes: usize) {
    let mut cluster = Cluster { net: Network::new(1), nodes, false_deaths: 0 };
    let cold_start = seconds(cluster.start());

    // Let the heartbeats from the start grow old before measuring.
    cluster.run(4_000);
    cluster.net.bytes = 0;
    let start = Instant::now();
    cluster.run(IDLE_MS);
    let cpu_ms = start.elapsed().as_secs_f64() * 1_000.0;
    let kilobytes = cluster.net.bytes as f64 / 1_000.0;

    // Both results are per node and per second of virtual time.
    let node_seconds = nodes as f64 * IDLE_MS as f64 / 1_000.0;
    let cpu = cpu_ms / node_seconds;
    let traffic = kilobytes / node_seconds;

    let write = cluster.write();

    // Let the entry stop being recent.
    cluster.run(3_000);
    let Recovery { detected, complete, ready, missing } = cluster.crash_and_restart();
    let [detected, complete, ready] = [detected, complete, ready].map(seconds);

    println!(
        "| {nodes} | {cold_start} | {traffic:.1} kB/s | {cpu:.2} ms/s | {write} ms | {detected} \
         | {complete} | {ready} | {missing} | {} |",
        cluster.false_deaths
    );
}

fn seconds(milliseconds: u64) -> String {
    format!("{:.1} s", milliseconds as f64 / 1_000.0)
}

struct Cluster {
    net: Network,
    nodes: usize,
    /// How often a node marked a running member DEAD.
    false_deaths: usize,
}

/// The times are those of the slowest node.
#[derive(Default)]
struct Recovery {
    /// Until every node that lists the crashed node has marked it DEAD.
    detected: u64,
    /// Until the restarted nodes list all running nodes.
    complete: u64,
    /// Until the restarted nodes are ready.
    ready: u64,
    /// The most running nodes that a restarted node lacked while it was ready.
    missing: usize,
}

impl Cluster {
    /// Lets time pass, and counts the false deaths.
    fn run(&mut self, duration: u64) {
        self.net.run(duration);
        let is_false_death = |event: &&Event| {
            matches!(event, Event::Member(MemberChange { address, after: Some(State::Dead), .. })
                if *address != host(CRASHED))
        };
        for address in self.net.addresses() {
            self.false_deaths += self.net.events(address).iter().filter(is_false_death).count();
        }
    }

    fn join(&mut self, n: usize) {
        self.net.join(n, &format!("node-{n}"));
    }

    /// Starts all nodes within a second. Returns the time until every node lists all others.
    fn start(&mut self) -> u64 {
        for n in 0..self.nodes {
            self.join(n);
            self.net.run((1_000 / self.nodes) as u64);
        }

        let lacks_members = |cluster: &Self, n| {
            cluster.net.machine(host(n)).member_count(State::Alive) < cluster.nodes - 1
        };
        while (0..self.nodes).any(|n| lacks_members(self, n)) {
            assert!(self.net.now() < TIMEOUT_MS, "the member lists did not fill up");
            self.run(STEP_MS);
        }
        self.net.now()
    }

    /// Writes a key. Returns the time until all nodes have it.
    fn write(&mut self) -> u64 {
        let start = self.net.now();
        self.net.set(host(0), "key", 1);
        while (0..self.nodes).any(|n| self.net.machine(host(n)).get("key").is_none()) {
            assert!(self.net.now() - start < TIMEOUT_MS, "the write did not reach all nodes");
            self.run(1);
        }
        self.net.now() - start
    }

    /// Crashes one node, and at the same moment restarts five others without their state.
    fn crash_and_restart(&mut self) -> Recovery {
        self.net.kill(host(CRASHED));
        for n in RESTARTED {
            self.net.kill(host(n));
            self.join(n);
        }

        let start = self.net.now();
        let running = self.net.addresses();
        let mut recovery = Recovery::default();
        loop {
            // Whatever is unfinished now takes at least until the next check.
            let next = self.net.now() - start + STEP_MS;
            assert!(next < TIMEOUT_MS, "the cluster did not recover");
            let mut has_recovered = true;

            let is_undetected = |at: &_| {
                self.net.state(*at, host(CRASHED)).is_some_and(|state| state != State::Dead)
            };
            if running.iter().any(is_undetected) {
                recovery.detected = next;
                has_recovered = false;
            }

            for node in RESTARTED.map(|n| self.net.machine(host(n))) {
                let listed = running.iter().filter(|peer| node.member_state(**peer).is_some());
                let missing = running.len() - 1 - listed.count();
                if missing > 0 {
                    recovery.complete = next;
                    has_recovered = false;
                }
                if node.is_loaded() {
                    recovery.missing = recovery.missing.max(missing);
                } else {
                    recovery.ready = next;
                    has_recovered = false;
                }
            }

            if has_recovered {
                return recovery;
            }
            self.run(STEP_MS);
        }
    }
}
