//! Writes on node 0 while some clocks are wrong.

use std::ops::Range;

use super::world::World;
use super::worlds;
use crate::support::*;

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

fn play(lineup: Lineup, name: &str, situation: Situation) -> Writes {
    let mut writes = Writes::default();
    for mut world in worlds(lineup) {
        let nodes = make_clocks_wrong(&mut world, situation);
        write(&mut world, &mut writes);
        if world.written.keys().all(|(writer, _)| *writer != 0) {
            continue;
        }

        world.wait(5_000);
        if (situation.wrong)(nodes.end) != nodes {
            nodes.clone().for_each(|node| world.net.set_clock(node, 0));
        }
        world.wait(25_000);

        for ((_, key), entry) in world.written.iter().filter(|((writer, _), _)| *writer == 0) {
            let expected = (!entry.deleted).then(|| entry.value.clone());
            writes.lost +=
                usize::from(nodes.clone().any(|node| world.net[node].get(key) != expected));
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

    let error = world.net.pick(situation.hours) * HOUR;
    for node in (situation.wrong)(nodes.end) {
        world.net.set_clock(node, error);
    }
    if situation.restarts {
        world.start(0, nodes.clone());
    }
    world.wait_within(if situation.writes_at_once { 0..=300 } else { 6_000..=6_000 });
    nodes
}

fn write(world: &mut World, writes: &mut Writes) {
    let results = [world.set(0, "updated", 8), world.set(0, "new", 8), world.delete(0, "deleted")];
    // A node that has just restarted may not have the key yet.
    let is_unknown = |refusal: &Refusal| refusal.reason == "entry.unknown";
    for result in results.iter().filter(|result| !result.as_ref().is_err_and(is_unknown)) {
        writes.count += 1;
        writes.refused += usize::from(result.is_err());
    }
}

#[scenario]
fn a_node_whose_clock_differs_from_most_clocks_refuses_writes(lineup: Lineup) {
    for (name, situation) in [
        ("fast", FAST),
        ("slow", SLOW),
        ("fast from the start", Situation { restarts: true, ..FAST }),
        ("slow from the start", Situation { restarts: true, ..SLOW }),
        ("all peers are slow", Situation { wrong: |size| 1..size, ..SLOW }),
    ] {
        let writes = play(lineup, name, situation);
        assert_eq!(writes.refused, writes.count, "{name}: {writes:?}");
    }
}

#[scenario]
fn a_node_keeps_writing_if_its_clock_is_close_enough_or_only_a_peer_is_wrong(lineup: Lineup) {
    let common_jump = Situation { wrong: |size| 0..size, writes_at_once: true, ..FAST };
    for (name, situation) in [
        ("some hours off", Situation { hours: &[-23, -5, 5, 23], ..FAST }),
        ("a peer is fast", Situation { wrong: |_| 1..2, ..FAST }),
        ("a peer is slow", Situation { wrong: |_| 1..2, ..SLOW }),
        ("a peer is slow, 2 nodes", Situation { sizes: &[2], wrong: |_| 1..2, ..SLOW }),
        ("all clocks jump, writes at once", common_jump),
    ] {
        let writes = play(lineup, name, situation);
        assert_eq!((writes.refused, writes.lost), (0, 0), "{name}: {writes:?}");
    }
}

#[scenario]
fn a_node_refuses_nothing_while_no_majority_shows_whose_clock_is_wrong(lineup: Lineup) {
    for (name, situation) in [
        ("fast, 2 nodes", Situation { sizes: &[2], ..FAST }),
        ("slow, 2 nodes", Situation { sizes: &[2], ..SLOW }),
        ("a peer is fast, 2 nodes", Situation { sizes: &[2], wrong: |_| 1..2, ..FAST }),
        ("all clocks are fast", Situation { wrong: |size| 0..size, ..FAST }),
        ("all clocks are slow", Situation { wrong: |size| 0..size, ..SLOW }),
    ] {
        assert_eq!(play(lineup, name, situation).refused, 0, "{name}");
    }

    let writes = play(lineup, "fast, writes at once", Situation { writes_at_once: true, ..FAST });
    assert!(writes.refused < writes.count, "{writes:?}");
}

#[scenario]
fn a_node_that_starts_with_a_wrong_clock_refuses_writes_as_soon_as_its_seeds_answer(
    lineup: Lineup,
) {
    let situation = Situation { restarts: true, writes_at_once: true, ..SLOW };
    let writes = play(lineup, "slow from the start, writes at once", situation);
    assert!(writes.refused > writes.count / 2, "{writes:?}");
}

#[scenario]
fn a_refusal_names_the_error_spares_registrations_and_ends_with_the_correction(lineup: Lineup) {
    for (sign, reason, side) in [(1, "entry.future", "ahead of"), (-1, "entry.expired", "behind")] {
        let mut world = World::new(lineup);
        world.cluster(&[3, 4, 5]);
        world.net.set_clock(0, sign * (72 * HOUR + 60_000));
        world.wait(6_000);

        let refusal = world.set(0, "k", 8).unwrap_err();
        let error = format!("this node's clock is 72 hours {side} the clocks of most nodes");
        assert_eq!(refusal.reason, reason);
        assert!(refusal.advice.as_ref().unwrap().starts_with(&error), "{refusal:?}");

        world.net.register(0, "service", 1);
        assert_eq!(world.delete(0, "service"), Ok(()));

        world.net.set_clock(0, 0);
        assert_eq!(world.set(0, "k", 8), Ok(()));
        world.net.until(1_000, |net| net[1].has("k"));
    }
}
