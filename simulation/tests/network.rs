//! What the network does to datagrams, and that a seed decides all of it.

use simulation::clock::Clock;
use simulation::network::{Latency, Link, Network};
use simulation::random::Probability;
use simulation::time::Micros;

fn link(loss: f64, duplicate: f64) -> Link {
    let probability = |p| Probability::new(p).unwrap();
    Link {
        latency: Latency::LogNormal { median: Micros::millis(5), sigma: 0.5 },
        loss: probability(loss),
        duplicate: probability(duplicate),
    }
}

#[test]
fn datagrams_are_lost_and_duplicated_as_often_as_the_link_says() {
    let mut network = Network::new(1, link(0.25, 0.1));
    let fates: Vec<_> = (0..40_000).map(|_| network.send(0, 1)).collect();

    let share = |copies: usize| {
        fates.iter().filter(|fate| fate.len() == copies).count() as f64 / fates.len() as f64
    };
    assert!((share(0) - 0.25).abs() < 0.01, "{}", share(0));
    assert!((share(2) - 0.075).abs() < 0.01, "{}", share(2));

    let fast = fates.iter().flatten().filter(|time| **time < Micros::millis(5));
    let all = fates.iter().flatten().count();
    assert!((fast.count() as f64 / all as f64 - 0.5).abs() < 0.01);
}

#[test]
fn the_same_seed_gives_the_same_fates_and_another_one_others() {
    let fates = |seed| {
        let mut network = Network::new(seed, link(0.25, 0.1));
        (0..100).map(|_| network.send(0, 1)).collect::<Vec<_>>()
    };
    assert_eq!(fates(1), fates(1));
    assert_ne!(fates(1), fates(2));
}

#[test]
fn a_cut_stops_one_direction_until_it_is_healed() {
    let mut network = Network::new(1, link(0.0, 0.0));

    network.cut(&[0, 1], &[2]);
    let arrives = |network: &mut Network, from, to| !network.send(from, to).is_empty();
    assert!(!arrives(&mut network, 1, 2));
    assert!(arrives(&mut network, 2, 1));
    assert!(arrives(&mut network, 0, 1));

    network.heal(&[1], &[2]);
    assert!(arrives(&mut network, 1, 2));
    assert!(!arrives(&mut network, 0, 2));
}

#[test]
fn events_of_one_moment_keep_their_order_and_none_happens_after_the_end() {
    let mut clock = Clock::default();
    for (at, event) in [(2, 'c'), (1, 'a'), (4, 'e'), (2, 'd'), (1, 'b')] {
        clock.schedule(Micros(at), event);
    }
    let order: String = std::iter::from_fn(|| clock.advance(Micros(3))).collect();
    assert_eq!(order, "abcd");
    assert_eq!(clock.now(), Micros(3));
}
