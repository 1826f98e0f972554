//! Random situations in which writes can be lost. Each loss must be reported, and an ordinary
//! program must get no error. Every verdict reads the nodes' stores, not their bookkeeping.

mod clocks;
mod jobs;
mod next_run;
mod stops;
mod world;

use crate::support::*;
use world::{Stops, World};

/// A world for each random seed.
fn worlds(lineup: Lineup) -> impl Iterator<Item = World> {
    lineup.runs(lineup.affordable(2, 1)).map(World::new)
}

/// Plays a situation with each random seed, and adds up what its stops did.
fn play(lineup: Lineup, name: &str, situation: impl Fn(&mut World) -> Stops) -> Stops {
    let mut total = Stops::default();
    for mut world in worlds(lineup) {
        total.add(&situation(&mut world));
    }
    println!("{name}: {total:?}");
    total
}

/// Checks that nothing is lost, and that no stop fails.
fn assert_harmless(lineup: Lineup, name: &str, situation: impl Fn(&mut World) -> Stops) {
    let stops = play(lineup, name, situation);
    assert_eq!((stops.lost, stops.false_alarms), (0, 0), "{name}: {stops:?}");
}

/// Checks that exactly the stops fail that lose writes.
fn assert_truthful(lineup: Lineup, name: &str, situation: impl Fn(&mut World) -> Stops) {
    let stops = play(lineup, name, situation);
    assert_eq!((stops.unreported, stops.false_alarms), (0, 0), "{name}: {stops:?}");
}

/// Checks that every stop loses writes, and fails.
fn assert_reported(lineup: Lineup, name: &str, situation: impl Fn(&mut World) -> Stops) {
    let stops = play(lineup, name, situation);
    assert_eq!((stops.lost, stops.unreported), (stops.count, 0), "{name}: {stops:?}");
}
