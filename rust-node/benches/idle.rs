//! What a node costs while nothing is written, in virtual time:
//! `cargo bench -p mumbai-gossip --bench idle`.

use std::time::Instant;

use mumbai_gossip::protocol::{Event, MemberChange, State};
use simulated_cluster::{Network, host};

const SECOND: u64 = 1_000;

fn main() {
    println!("| Nodes | Packet loss | Traffic per node | False SUSPECTs per minute |");
    println!("|---|---|---|---|");
    for (nodes, minutes) in [(100, 5), (300, 1)] {
        for loss in [0, 20] {
            cluster(nodes, loss, minutes);
        }
    }

    println!("\n| Own registrations | CPU time per second |\n|---|---|");
    for count in [0, 6_000, 60_000] {
        registrations(count);
    }
}

fn cluster(nodes: usize, loss_percent: u8, minutes: u64) {
    let mut net = Network::cluster(nodes, 1, |_| {});
    take_suspicions(&mut net);
    net.bytes = 0;
    net.loss = f64::from(loss_percent) / 100.0;

    let duration = minutes * 60 * SECOND;
    net.run(duration);

    let traffic = net.bytes as f64 / nodes as f64 / duration as f64;
    let suspicions = take_suspicions(&mut net) as f64 / minutes as f64;
    println!("| {nodes} | {loss_percent}% | {traffic:.2} kB/s | {suspicions:.1} |");
}

/// How often any node has marked a member SUSPECT since the last call.
fn take_suspicions(net: &mut Network) -> usize {
    let is_suspicion = |event: &Event| {
        matches!(event, Event::Member(MemberChange { after: Some(State::Suspect), .. }))
    };
    let events = net.addresses().into_iter().flat_map(|address| net.events(address));
    events.filter(is_suspicion).count()
}

/// Measures a node with many registrations, together with its only peer.
fn registrations(count: usize) {
    let mut net = Network::cluster(2, 1, |_| {});
    for n in 0..count {
        let key = format!("api/{n}");
        net.call(host(0), |node, now| node.register(now, &key, &n.into())).expect("there is room");
    }
    net.run(60 * SECOND);

    let seconds = 600;
    let start = Instant::now();
    net.run(seconds * SECOND);
    println!("| {count} | {:.2} ms |", start.elapsed().as_secs_f64() * 1e3 / seconds as f64);
}
