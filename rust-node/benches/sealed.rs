//! What encryption costs in CPU time and traffic: `cargo bench -p mumbai-gossip --bench sealed`.

use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mumbai_gossip::protocol::Config;
use mumbai_gossip::sealed::{self, Keyring};
use mumbai_gossip::wire::{self, Data, DecodeOptions, Entry, Message, SizeLimits, Type};
use serde_json::json;
use simulated_cluster::{EPOCH, Network, host};

fn main() {
    let keyring: Keyring = sealed::new_key().parse().unwrap();

    println!("Processor time to encode, seal, open and decode a full datagram:");
    println!("| content | plain | with keys | |\n|---|---|---|---|");
    let heartbeats = |data: &mut Data, n: usize| {
        let age = u64::try_from(1 + n * 31 % 29).unwrap();
        data.heartbeats.get_or_insert_default().push((host(n), age));
    };
    let entries = |data: &mut Data, n: usize| {
        data.local_data.get_or_insert_default().push(Arc::new(entry(n)));
    };
    round_trip("heartbeats", &full(heartbeats), &keyring);
    round_trip("entries", &full(entries), &keyring);

    println!("\nBytes per node and second:");
    println!("| nodes | writes per second | plain | with keys | |\n|---|---|---|---|---|");
    for nodes in [30, 200] {
        for writes in [0, 1, 10] {
            let [plain, sealed] =
                [None, Some(&keyring)].map(|keyring| traffic(nodes, writes, keyring));
            let more = 100 * sealed / plain - 100;
            println!("| {nodes} | {writes} | {plain} | {sealed} | +{more} % |");
        }
    }
}

/// A typical entry. The factors here and in `main` only vary the numbers from item to item.
fn entry(n: usize) -> Entry {
    let value = json!({"load": n * 7_919 % 1_000, "state": "running", "zone": "worli"});
    Entry {
        key: format!("service-{n}"),
        value: wire::CanonicalJson::from_value(&value).unwrap(),
        timestamp: EPOCH + u64::try_from(n * 7_919).unwrap(),
        source_node: format!("node-{n}"),
        deleted: false,
        registered: false,
    }
}

/// A GOSSIP with as many items as fit into a sealed datagram.
fn full(add: impl Fn(&mut Data, usize)) -> Message {
    let mut message = Network::new(1).message("node-0", host(0), Type::Gossip, Data::default());
    for n in 1.. {
        let mut longer = message.clone();
        add(&mut longer.data, n);
        if sealed::encode(&longer, SizeLimits::default()).is_err() {
            break;
        }
        message = longer;
    }
    message
}

/// Prints the row that compares the CPU time of a plaintext and an encrypted datagram.
fn round_trip(content: &str, message: &Message, keyring: &Keyring) {
    let sizes = SizeLimits::default();
    let plain = || {
        let datagram = wire::encode(message, sizes).unwrap();
        wire::decode(&datagram, DecodeOptions::default()).unwrap()
    };
    let sealed = || {
        let datagram = keyring.seal(&sealed::encode(message, sizes).unwrap(), EPOCH);
        let (frame, _) = keyring.open(&datagram, EPOCH, 0).unwrap();
        wire::decode(&frame, DecodeOptions::default()).unwrap()
    };
    assert_eq!(plain(), sealed());

    // Alternate, and keep the fastest of many runs, because nothing interrupted that run.
    let mut fastest_plain = Duration::MAX;
    let mut fastest_sealed = Duration::MAX;
    for _ in 0..5_000 {
        fastest_plain = fastest_plain.min(time(plain));
        fastest_sealed = fastest_sealed.min(time(sealed));
    }

    let [plain, sealed] = [fastest_plain, fastest_sealed].map(|time| time.as_secs_f64() * 1e6);
    let more = 100.0 * (sealed / plain - 1.0);
    println!("| {content} | {plain:.1} µs | {sealed:.1} µs | {more:+.0} % |");
}

/// The mean duration of a few calls.
fn time<T>(call: impl Fn() -> T) -> Duration {
    const CALLS: u32 = 4;
    let start = Instant::now();
    for _ in 0..CALLS {
        drop(black_box(call()));
    }
    start.elapsed() / CALLS
}

/// Bytes per node and second of a cluster whose nodes have joined.
fn traffic(nodes: usize, writes: u64, keyring: Option<&Keyring>) -> usize {
    const SECONDS: usize = 10;
    let mut net = Network::cluster(nodes, 1, |config: &mut Config| {
        config.keyring = keyring.cloned();
        if nodes > 100 {
            config.parameters.suspect_timeout = 6_000;
            config.parameters.failure_timeout = 12_000;
        }
    });
    net.run(10_000);

    net.bytes = 0;
    for n in 0..SECONDS {
        for write in 0..writes {
            let value = entry(n).value.to_value();
            net.set(host(n * 7 % nodes), &format!("service-{n}-{write}"), value);
            net.run(1_000 / writes);
        }
        net.run(if writes == 0 { 1_000 } else { 1_000 % writes });
    }

    net.bytes / nodes / SECONDS
}
