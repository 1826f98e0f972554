//! Random situations in which writes can be lost. Each loss must be reported, and an ordinary
//! program must get no error. Every verdict reads the nodes' stores, not their bookkeeping.
//!
//! Each situation runs with a few random seeds. To print the results for others, run
//! `LOSS_SEEDS=5000..5100 cargo test -p mumbai-gossip --test cluster losses -- --nocapture`.

mod clocks;
mod jobs;
mod stops;
mod world;

use std::ops::Range;

use world::{Stops, World};

const HOUR: i64 = 3_600_000;

fn seeds() -> Range<u64> {
    let Ok(range) = std::env::var("LOSS_SEEDS") else { return 0..2 };
    let (first, end) = range.split_once("..").expect("LOSS_SEEDS is FIRST..END");
    first.parse().unwrap()..end.parse().unwrap()
}

/// Plays a situation with each random seed, and adds up what its stops did.
fn play(name: &str, situation: impl Fn(&mut World) -> Stops) -> Stops {
    let mut total = Stops::default();
    for seed in seeds() {
        total.add(&situation(&mut World::new(seed)));
    }
    println!("{name}: {total:?}");
    total
}

/// Checks that nothing is lost, and that no stop fails.
fn assert_harmless(name: &str, situation: impl Fn(&mut World) -> Stops) {
    let stops = play(name, situation);
    assert_eq!((stops.lost, stops.false_alarms), (0, 0), "{name}: {stops:?}");
}

/// Checks that exactly the stops fail that lose writes.
fn assert_truthful(name: &str, situation: impl Fn(&mut World) -> Stops) {
    let stops = play(name, situation);
    assert_eq!((stops.unreported, stops.false_alarms), (0, 0), "{name}: {stops:?}");
}

/// Checks that every stop loses writes, and fails.
fn assert_reported(name: &str, situation: impl Fn(&mut World) -> Stops) {
    let stops = play(name, situation);
    assert_eq!((stops.lost, stops.unreported), (stops.count, 0), "{name}: {stops:?}");
}
