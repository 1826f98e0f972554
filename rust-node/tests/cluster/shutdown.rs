//! What happens to the writes that a node gets while it stops. Node 0 is the node that stops.

use std::time::Duration;

use mumbai_gossip::protocol::{Config, Machine};
use rand::RngExt;

use crate::network::{Network, host};

/// Begins a stop that gets no extra time, so that a test can make it lose writes.
fn begin_stop(net: &mut Network, node: usize) {
    net.call(host(node), |machine, now| machine.stop(now, Duration::from_secs(5)));
}

/// Waits for a stopping node to leave, and returns whether it warned about lost writes.
fn warns_when_leaving(net: &mut Network, node: usize) -> bool {
    net.until(5_010, |net| net.machine(host(node)).has_left());
    let warnings = net.call(host(node), |machine, _| machine.take_warnings());
    warnings.iter().any(|warning| warning.starts_with("recent writes may be lost"))
}

/// Writes keys whose values have `digits` random hex digits.
fn write(net: &mut Network, prefix: &str, count: usize, digits: usize) {
    for number in 0..count {
        let digit = |_| char::from_digit(net.random.random_range(0..16), 16).unwrap();
        let value: String = (0..digits).map(digit).collect();
        net.set(host(0), &format!("{prefix}{number}"), value);
    }
}

/// The number of node 0's entries that no peer holds.
fn lost(net: &mut Network) -> usize {
    net.run(20);
    let peers = &net.addresses()[1..];
    let is_held = |key: &str| peers.iter().any(|peer| net.machine(*peer).get(key).is_some());
    net.machine(host(0)).entries("").filter(|entry| !is_held(&entry.key)).count()
}

fn encrypted(config: &mut Config) {
    config.keyring = Some("1".repeat(64).parse().unwrap());
}

#[test]
fn steady_writes_during_a_stop_reach_a_peer_without_using_up_the_wait() {
    for seed in 1..=5 {
        let mut net = Network::cluster(2, seed, |_| {});
        net.set(host(0), "before", 1);
        begin_stop(&mut net, 0);

        let began = net.now;
        while !net.machine(host(0)).has_left() {
            net.set(host(0), &format!("k{}", net.now), 1);
            net.run(10);
        }

        assert!(net.now - began < 2_500, "{}", net.now - began);
        // The last write can still be waiting for its broadcast.
        let has_warned = warns_when_leaving(&mut net, 0);
        assert!(lost(&mut net) <= usize::from(has_warned), "seed {seed}");
    }
}

#[test]
fn a_key_that_is_rewritten_in_a_tight_loop_does_not_use_up_the_wait() {
    let mut net = Network::cluster(2, 1, |_| {});
    net.set(host(0), "before", 1);
    begin_stop(&mut net, 0);
    net.until(2_500, |net| {
        for number in 0..500 {
            net.set(host(0), "k", number);
        }
        net.machine(host(0)).has_left()
    });
}

#[test]
fn a_large_batch_during_a_stop_is_delivered() {
    let mut net = Network::cluster(2, 1, |_| {});
    write(&mut net, "before", 1_000, 300);
    begin_stop(&mut net, 0);
    write(&mut net, "during", 3_000, 300);

    assert!(!warns_when_leaving(&mut net, 0));
    assert_eq!(lost(&mut net), 0);
}

#[test]
fn a_batch_that_does_not_fit_into_the_time_uses_all_of_it_and_causes_a_warning() {
    let mut net = Network::cluster(2, 1, encrypted);
    net.set(host(0), "before", 1);

    net.call(host(0), |machine, now| machine.stop(now, Duration::from_secs(2)));
    let began = net.now;
    write(&mut net, "during", 12_000, 500);
    assert!(warns_when_leaving(&mut net, 0));
    assert_eq!(net.now - began, 2_000);
    assert!((1..11_500).contains(&lost(&mut net)));
}

#[test]
fn a_write_that_is_not_admitted_does_not_prolong_a_handoff_that_the_caller_drives() {
    let mut net = Network::cluster(2, 1, |_| {});
    net.set(host(0), "before", 1);
    net.call(host(0), Machine::confirm_entries);
    assert!(net.machine(host(0)).has_unsent_entries());

    let began = net.now;
    net.until(2_500, |net| {
        let is_over = net.now - began > 1_000 && !net.machine(host(0)).has_unsent_entries();
        assert_eq!(net.call(host(0), Machine::admit_write), net.now - began < 1_000);
        net.set(host(0), "load", net.now);
        net.run(15);
        is_over
    });
}

#[derive(Debug, PartialEq)]
struct LongStop {
    /// The whole seconds that the stop took.
    seconds: u64,
    is_confirmed: bool,
}

/// Stops node 0 without a time limit, and calls `meanwhile` ten times per second.
fn long_stop(net: &mut Network, mut meanwhile: impl FnMut(&mut Network)) -> LongStop {
    let began = net.now;
    net.call(host(0), |machine, now| machine.stop_within(now, Duration::MAX));
    while !net.machine(host(0)).has_left() && net.now - began < 100_000 {
        meanwhile(net);
        net.run(100);
    }

    let is_confirmed = net.machine(host(0)).is_stop_confirmed();
    assert_ne!(warns_when_leaving(net, 0), is_confirmed);
    LongStop { seconds: (net.now - began) / 1_000, is_confirmed }
}

#[test]
fn a_long_stop_does_not_wait_for_a_steady_writer() {
    // The peer gets only the few writes that each probe carries.
    let mut net = Network::cluster(2, 1, |_| {});
    net.omits = Some(|message| message.data.ping_id.is_none());
    write(&mut net, "k", 100, 500);

    let steady = |net: &mut Network| net.set(host(0), "load", net.now);
    assert_eq!(long_stop(&mut net, steady), LongStop { seconds: 5, is_confirmed: false });

    let fast = |net: &mut Network| write(net, &format!("{}-", net.now), 60, 500);
    assert!(long_stop(&mut Network::cluster(2, 1, encrypted), fast).seconds < 20);
}

#[test]
fn an_agent_takes_the_time_for_its_backlog_and_refuses_writes_after_a_second() {
    let mut net = Network::cluster(2, 1, encrypted);
    write(&mut net, "k", 4_000, 500);

    net.call(host(0), Machine::stop_as_agent);
    assert!(net.call(host(0), Machine::admit_write));

    net.run(1_000);
    assert!(!net.call(host(0), Machine::admit_write));

    net.run(9_000);
    assert!(!warns_when_leaving(&mut net, 0));
    assert_eq!(lost(&mut net), 0);
}
