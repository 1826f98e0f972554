//! The initial sync over a link of limited rate.

use mumbai_gossip::protocol::Config;
use mumbai_gossip::sealed::{self, Keyring};

use crate::network::{Network, host};

const ENTRIES: usize = 1_000;

#[test]
fn repeated_requests_do_not_clog_a_slow_link() {
    let keyring: Keyring = sealed::new_key().parse().unwrap();
    let mut peer = Config::new("peer", host(0));
    peer.keyring = Some(keyring.clone());
    let mut reader = Config::new("reader", host(1));
    reader.keyring = Some(keyring);
    reader.seeds = vec![host(0)];

    let mut net = Network::new(1);
    net.start(peer.clone(), 0);
    for n in 0..ENTRIES {
        net.set(host(0), &format!("k/{n}"), "x".repeat(500));
    }

    // The restart empties the broadcast queue, so that only the sync delivers the entries.
    let snapshot = net.machine(host(0)).snapshot();
    net.kill(host(0));
    net.restart(peer, 0, Some(snapshot));

    net.bits_per_second = Some(1_000_000);
    net.start(reader, 0);
    // The link needs about 12 seconds to carry each request and response once.
    net.until(14_000, |net| net.machine(host(1)).is_loaded());
    assert_eq!(net.machine(host(1)).entry_count(), ENTRIES);
}
