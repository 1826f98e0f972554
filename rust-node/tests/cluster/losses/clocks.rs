//! Writes on node 0 while some clocks are wrong.

use std::ops::Range;

use mumbai_gossip::protocol::WrongClock;
use mumbai_gossip::wire::Reason;

use super::world::World;
use super::{HOUR, seeds};
use crate::network::host;

#[derive(Clone, Copy)]
struct Situation {
    sizes: &'static [usize],
    /// The possible errors of the wrong clocks.
    hours: &'static [i64],
    /// The nodes whose clocks jump, given the size of the cluster.
    wrong: fn(usize) -> Range<usize>,
    /// Whether node 0 restarts with its wrong clock.
    restarts: bool,
    /// Whether node 0 writes within 300 ms, before most peers have answered it again.
    writes_at_once: bool,
}

const FAST: Situation = Situation {
    sizes: &[3, 4, 5],
    hours: &[25, 72, 24 * 365],
    wrong: |_| 0..1,
    restarts: false,
    writes_at_once: false,
};
const SLOW: Situation = Situation { hours: &[-25, -72, -24 * 365], ..FAST };

#[derive(Debug, Default)]
struct Writes {
    count: usize,
    refused: usize,
    /// The accepted writes that some node lacks after the clocks are corrected.
    lost: usize,
}

fn play(name: &str, situation: Situation) -> Writes {
    let mut writes = Writes::default();
    for seed in seeds() {
        let mut world = World::new(seed);
        let nodes = make_clocks_wrong(&mut world, situation);
        write(&mut world, &mut writes);

        world.wait(5_000);
        if (situation.wrong)(nodes.end) != nodes {
            nodes.clone().for_each(|node| world.net.jump_clock(host(node), 0));
        }
        world.wait(25_000);

        for ((_, key), entry) in world.written.iter().filter(|((writer, _), _)| *writer == 0) {
            let expected = (!entry.deleted).then_some(&entry.value);
            let value = |node| world.machine(node).get(key).map(|entry| &entry.value);
            writes.lost += usize::from(nodes.clone().any(|node| value(node) != expected));
        }
    }
    println!("{name}: {writes:?}");
    writes
}

/// Starts a cluster with two keys, and lets clocks jump. Returns the nodes.
fn make_clocks_wrong(world: &mut World, situation: Situation) -> Range<usize> {
    let nodes = world.cluster(situation.sizes);
    world.set(1, "updated", 8).unwrap();
    world.set(1, "deleted", 8).unwrap();
    world.wait(2_000);

    let error = world.pick(situation.hours) * HOUR;
    for node in (situation.wrong)(nodes.end) {
        world.net.jump_clock(host(node), error);
    }
    if situation.restarts {
        world.net.kill(host(0));
        world.start(0, nodes.clone(), error);
    }
    world.wait_within(if situation.writes_at_once { 0..=300 } else { 6_000..=6_000 });
    nodes
}

fn write(world: &mut World, writes: &mut Writes) {
    let results = [world.set(0, "updated", 8), world.set(0, "new", 8), world.delete(0, "deleted")];
    // A node that has just restarted may not have the key yet.
    for result in results.into_iter().filter(|result| *result != Err(Reason::EntryUnknown)) {
        writes.count += 1;
        writes.refused += usize::from(result.is_err());
    }
}

#[test]
fn a_node_whose_clock_differs_from_most_clocks_refuses_writes() {
    for (name, situation) in [
        ("fast", FAST),
        ("slow", SLOW),
        ("fast from the start", Situation { restarts: true, ..FAST }),
        ("slow from the start", Situation { restarts: true, ..SLOW }),
        ("all peers are slow", Situation { wrong: |size| 1..size, ..SLOW }),
    ] {
        let writes = play(name, situation);
        assert_eq!(writes.refused, writes.count, "{name}: {writes:?}");
    }
}

#[test]
fn a_node_keeps_writing_if_its_clock_is_close_enough_or_only_a_peer_is_wrong() {
    let common_jump = Situation { wrong: |size| 0..size, writes_at_once: true, ..FAST };
    for (name, situation) in [
        ("some hours off", Situation { hours: &[-23, -5, 5, 23], ..FAST }),
        ("a peer is fast", Situation { wrong: |_| 1..2, ..FAST }),
        ("a peer is slow, 2 nodes", Situation { sizes: &[2], wrong: |_| 1..2, ..SLOW }),
        ("all clocks jump, writes at once", common_jump),
    ] {
        let writes = play(name, situation);
        assert_eq!((writes.refused, writes.lost), (0, 0), "{name}: {writes:?}");
    }
}

#[test]
fn a_node_refuses_nothing_while_no_majority_shows_whose_clock_is_wrong() {
    for (name, situation) in [
        ("fast, 2 nodes", Situation { sizes: &[2], ..FAST }),
        ("slow, 2 nodes", Situation { sizes: &[2], ..SLOW }),
    ] {
        assert_eq!(play(name, situation).refused, 0, "{name}");
    }

    let writes = play("fast, writes at once", Situation { writes_at_once: true, ..FAST });
    assert!(writes.refused < writes.count, "{writes:?}");
}

#[test]
fn a_node_that_starts_with_a_wrong_clock_refuses_writes_as_soon_as_its_seeds_answer() {
    let situation = Situation { restarts: true, writes_at_once: true, ..SLOW };
    let writes = play("slow from the start, writes at once", situation);
    assert!(writes.refused > writes.count / 2, "{writes:?}");
}

#[test]
fn a_wrong_clock_does_not_affect_registrations_and_its_correction_counts_at_once() {
    let mut world = World::new(0);
    make_clocks_wrong(&mut world, Situation { hours: &[-72], ..SLOW });
    assert_eq!(world.set(0, "k", 8), Err(Reason::EntryExpired));

    world.register(0, "service");
    assert_eq!(world.delete(0, "service"), Ok(()));

    world.net.jump_clock(host(0), 0);
    assert_eq!(world.set(0, "k", 8), Ok(()));
}

#[test]
fn the_refusal_says_how_wrong_the_clock_is() {
    let message = |ahead| WrongClock { ahead }.to_string();
    assert!(message(25 * HOUR + 1).contains("is 25 hours ahead of the clocks"));
    assert!(message(-HOUR).contains("is 3600 seconds behind the clocks"));
}
