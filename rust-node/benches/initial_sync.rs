//! How long a new node needs to load an encrypted store over different links, in virtual time:
//! `cargo bench -p mumbai-gossip --bench initial_sync`.

use std::sync::Arc;

use mumbai_gossip::protocol::{Config, Snapshot};
use mumbai_gossip::sealed::{self, Keyring};
use mumbai_gossip::wire::{CanonicalJson, Entry};
use simulated_cluster::{EPOCH, Network, host};

/// Several times the slowest result, in milliseconds.
const TIME_LIMIT: u64 = 600_000;

/// The default of `maxEntries`.
const FULL_STORE: usize = 65_536;
/// With the longest key, this value makes an entry of the largest size, which is 640 bytes.
const LONGEST_VALUE: usize = 573;
/// The lengths of the values in a typical store, which repeat in this order.
const MIXED_VALUES: [usize; 10] = [6, 6, 6, 6, 6, 6, 6, 100, 100, 500];

struct Link {
    name: &'static str,
    /// The time that a datagram takes in each direction, in milliseconds.
    latency: u64,
    loss: f64,
    bits_per_second: Option<u64>,
}

const SLOW_LINK: Link = Link {
    name: "1 Mbit/s, 2 ms round trips",
    latency: 1,
    loss: 0.0,
    bits_per_second: Some(1_000_000),
};

const FAST_LINKS: [Link; 3] = [
    Link { name: "10 ms round trips", latency: 5, loss: 0.0, bits_per_second: None },
    Link { name: "50 ms round trips", latency: 25, loss: 0.0, bits_per_second: None },
    Link {
        name: "1% packet loss, 2 ms round trips",
        latency: 1,
        loss: 0.01,
        bits_per_second: None,
    },
];

fn main() {
    println!("| Entries | Link | Time until ready | Traffic |\n|---|---|---|---|");
    measure(&store(5_000, &MIXED_VALUES), &SLOW_LINK);

    let full_store = store(FULL_STORE, &[LONGEST_VALUE]);
    for link in &FAST_LINKS {
        measure(&full_store, link);
    }
}

/// The values need not be random, because encrypted entries are not compressed.
fn store(count: usize, value_lengths: &[usize]) -> Vec<Arc<Entry>> {
    let entry = |(n, length): (usize, &usize)| Entry {
        key: format!("k/{n}"),
        value: CanonicalJson::from_value(&"x".repeat(*length).into()).unwrap(),
        timestamp: EPOCH,
        source_node: "w".to_owned(),
        deleted: false,
        registered: false,
    };
    value_lengths.iter().cycle().take(count).enumerate().map(entry).map(Arc::new).collect()
}

/// Prints the row of a node that loads these entries from its only peer.
fn measure(entries: &[Arc<Entry>], link: &Link) {
    let keyring: Keyring = sealed::new_key().parse().unwrap();
    let mut peer = Config::new("peer", host(0));
    peer.keyring = Some(keyring.clone());
    let mut reader = Config::new("reader", host(1));
    reader.keyring = Some(keyring);
    reader.seeds = vec![host(0)];

    let mut net = Network::new(1);
    net.latency = link.latency..=link.latency;
    net.loss = link.loss;
    net.bits_per_second = link.bits_per_second;

    let snapshot = Snapshot { updated: 1, members: Vec::new(), entries: entries.to_vec() };
    net.restart(peer, 0, Some(snapshot));
    net.start(reader, 0);
    let time = net.until(TIME_LIMIT, |net| net.machine(host(1)).is_loaded());
    assert_eq!(net.machine(host(1)).entry_count(), entries.len());

    let seconds = time as f64 / 1e3;
    let megabytes = net.bytes as f64 / 1e6;
    println!("| {} | {} | {seconds:.1} s | {megabytes:.1} MB |", entries.len(), link.name);
}
