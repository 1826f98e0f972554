//! Random histories of restarts, outages and short jobs, in which no node may be ready too early,
//! and none may wait forever.
//!
//! A history starts a cluster of one *shape*, and then disturbs it. [`verdict`] judges each node
//! when it first claims to have the store. Once the network has healed, all nodes must get ready,
//! unless the shape needs an operator.

mod outages;
mod shapes;
mod verdict;
mod world;

use crate::support::*;
use outages::{Seeds, Storage};
use shapes::disturb;
use world::World;

/// Plays a history until its last disturbance is over.
type History = fn(&mut World);

/// The random seeds take turns with these shapes.
const SHAPES: [(&str, History); 21] = [
    ("shared seeds", |world| disturb(world, shapes::shared)),
    ("seeds name only their peers", |world| disturb(world, shapes::peers)),
    ("one of two seeds is missing", |world| disturb(world, shapes::one_of_two_missing)),
    ("one of three seeds is missing", |world| disturb(world, shapes::one_of_three_missing)),
    ("pair", |world| disturb(world, |world| shapes::ring(world, 2))),
    ("ring", |world| disturb(world, |world| shapes::ring(world, 3))),
    ("chain", |world| disturb(world, shapes::chain)),
    ("first node without state", |world| disturb(world, shapes::tree)),
    ("random seeds", |world| disturb(world, shapes::random)),
    ("aliases and NAT", |world| disturb(world, shapes::behind_nat)),
    ("one name for changing addresses", |world| disturb(world, shapes::headless)),
    ("one of two seeds dies", |world| outages::lose_seed(world, Seeds::Shared, Storage::Disk)),
    ("one of two stateless seeds dies", |world| {
        outages::lose_seed(world, Seeds::Shared, Storage::Memory);
    }),
    ("one of a pair dies", |world| outages::lose_seed(world, Seeds::Pair, Storage::Disk)),
    ("one of two seeds dies after short jobs", outages::lose_seed_after_jobs),
    ("one of two seeds dies, and all addresses change", outages::lose_seed_and_addresses),
    ("a seed's host reboots during an outage", outages::reboot_isolated_host),
    ("both seeds return late and empty", outages::return_seeds_late),
    ("operator: one of a stateless pair dies", outages::lose_one_of_a_stateless_pair),
    ("operator: two of three seeds die", outages::lose_two_of_three_seeds),
    ("operator: all seeds die", outages::lose_all_seeds),
];

#[scenario]
fn no_node_is_ready_too_early_or_never(lineup: Lineup) {
    let count = SHAPES.len() as u64;
    for lineup in lineup.runs(count * lineup.in_rust(2, 1)) {
        let (name, history) = SHAPES[(lineup.seed % count) as usize];
        println!("random seed {}: {name}", lineup.seed);

        let mut world = World::new(lineup);
        history(&mut world);
        world.expect_all_ready();
    }
}
