//! What the codec and anti-entropy cost: `cargo bench -p mumbai-gossip --bench cluster`.

#[path = "../tests/cluster/network.rs"]
#[allow(dead_code, reason = "the tests use more of it")]
mod network;

use std::time::Duration;

use mumbai_gossip::wire::{self, Data, DecodeOptions, Type};

use network::{Network, encoded, host};

/// Processor time of this thread, so that other programs do not count. Linux only.
fn processor() -> Duration {
    let times = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    let running = times.split(' ').next().unwrap();
    Duration::from_nanos(running.parse().unwrap())
}

fn main() {
    codec();
    for differences in [1, 10, 100, 1_000, 10_000] {
        sync(differences);
    }
}

/// Time for a GOSSIP with 100 heartbeats and 10 entries.
fn codec() {
    let mut net = Network::cluster(2, 1, |_| {});
    for n in 0..10 {
        net.set(host(0), &format!("key-{n}"), n * 7_919);
    }
    let heartbeats = (2..102).map(|n| (host(n), 1 + u64::try_from(n * 31 % 29).unwrap()));
    let data = Data {
        heartbeats: Some(heartbeats.collect()),
        local_data: Some(net.machine(host(0)).status().entries),
        ..Data::default()
    };
    let message = net.message("node-0", host(0), Type::Gossip, data);
    let datagram = encoded(&message);
    let rounds = 10_000;
    let start = processor();
    (0..rounds).for_each(|_| assert_eq!(encoded(&message).len(), datagram.len()));
    let encoding = (processor() - start) / rounds;
    let start = processor();
    (0..rounds).for_each(|_| assert!(wire::decode(&datagram, DecodeOptions::default()).is_ok()));
    let decoding = (processor() - start) / rounds;
    println!("GOSSIP of {} bytes: {encoding:?} to encode, {decoding:?} to decode", datagram.len());
}

/// What it costs to find some differences between two stores of 10,000 keys.
fn sync(differences: usize) {
    let mut net = Network::cluster(2, 1, |_| {});
    for n in 0..10_000 {
        net.set(host(0), &format!("key-{n}"), n);
    }
    net.until(60_000, |net| net.stores() == 1);
    net.run(10_000);
    net.cut = |_, _| true;
    for n in 0..differences {
        net.set(host(n % 2), &format!("key-{}", n * (10_000 / differences)), "new");
    }
    // None of these writes is broadcast.
    net.run(5_000);
    net.cut = |_, _| false;
    net.bytes = 0;
    let time = net.until(100_000, |net| net.stores() == 1);
    println!("{differences} differences in 10,000 keys: {} bytes, {time} ms", net.bytes);
}
