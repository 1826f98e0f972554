//! The rare outages that decide which nodes may found a cluster. The first programs are the seeds.

use super::shapes::plan_job;
use super::world::{Action, World};
use crate::support::*;

#[derive(Clone, Copy, PartialEq)]
pub enum Seeds {
    /// All programs name the same two seeds.
    Shared,
    /// Like `Shared`, but the seeds name only each other.
    Pair,
    /// All programs name the same three seeds.
    Three,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Storage {
    Disk,
    Memory,
}

/// Adds the seeds, and one to three workers.
fn add_programs(world: &mut World, seeds: Seeds, storage: Storage) {
    let count = if seeds == Seeds::Three { 3 } else { 2 };
    for n in 0..count + world.count(1..=3) {
        let named = (0..count).filter(|seed| seeds != Seeds::Pair || *seed != n);
        world.add(named).keeps_state = storage == Storage::Disk;
    }
}

fn form_cluster(world: &mut World, seeds: Seeds, storage: Storage) {
    add_programs(world, seeds, storage);
    world.form_cluster(50);
}

fn cut_power(world: &mut World) {
    for n in world.permanent() {
        world.act(Action::Kill(n));
    }
}

/// Starts all permanent programs but the dead ones.
fn restore_power(world: &mut World, dead: &[usize]) {
    let mut survivors = world.permanent();
    survivors.retain(|n| !dead.contains(n));
    let latest = 1_000 + world.net.pick(&[50, 2_000, 15_000]);
    world.start_all(&survivors, 1_000..=latest);
    world.run(latest);
}

pub fn lose_seed(world: &mut World, seeds: Seeds, storage: Storage) {
    form_cluster(world, seeds, storage);
    cut_power(world);
    restore_power(world, &[0]);
}

/// The survivors remember more jobs than members that return.
pub fn lose_seed_after_jobs(world: &mut World) {
    form_cluster(world, Seeds::Shared, Storage::Disk);
    for _ in 0..world.count(2..=8) {
        plan_job(world, &world.permanent(), 2_000);
    }
    world.run(2_000);
    world.expect_all_ready();
    world.run(2_000);

    cut_power(world);
    restore_power(world, &[0]);
}

pub fn lose_seed_and_addresses(world: &mut World) {
    form_cluster(world, Seeds::Shared, Storage::Disk);
    cut_power(world);
    for n in world.permanent() {
        world.programs[n].address = world.new_address();
    }
    restore_power(world, &[0]);
}

/// A seed's local programs wait for it, but must not make it the survivor of two seeds.
pub fn reboot_isolated_host(world: &mut World) {
    add_programs(world, Seeds::Shared, Storage::Disk);
    let host = 0;
    let mut rebooted = vec![host];
    for _ in 0..world.count(1..=4) {
        let seeds = world.net.pick(&[vec![host], vec![host, 1]]);
        let local = world.add_local(host, seeds);
        world.programs[local].keeps_state = world.net.random.random();
        rebooted.push(local);
    }
    world.form_cluster(50);

    world.act(Action::Isolate(vec![host]));
    for n in &rebooted {
        world.act(Action::Kill(*n));
    }
    world.after(500, Action::Write(1));
    world.start_all(&rebooted, 3_000..=3_500);
    world.run(12_000);
    world.act(Action::Isolate(Vec::new()));
}

/// After a minute, the workers probe their seeds too rarely to be sure to find them in time.
pub fn return_seeds_late(world: &mut World) {
    form_cluster(world, Seeds::Shared, Storage::Memory);
    world.act(Action::Kill(0));
    world.act(Action::Kill(1));

    let downtime = world.draw(80_000..=90_000);
    world.start_all(&[0, 1], downtime..=downtime);
    world.run(downtime);
}

/// Checks that all programs keep waiting, and then follows the advice in their logs.
fn call_operator(world: &mut World, restarted: usize) {
    world.expect_all_waiting();
    world.act(Action::Kill(restarted));
    world.programs[restarted].seeds.clear();
    world.act(Action::Start(restarted));
}

pub fn lose_one_of_a_stateless_pair(world: &mut World) {
    lose_seed(world, Seeds::Pair, Storage::Memory);
    let survivor = world.count(1..=2);
    call_operator(world, survivor);
}

pub fn lose_two_of_three_seeds(world: &mut World) {
    let storage = world.net.pick(&[Storage::Disk, Storage::Memory]);
    form_cluster(world, Seeds::Three, storage);
    cut_power(world);
    restore_power(world, &[0, 1]);

    let survivor = world.count(2..=3);
    call_operator(world, survivor);
}

/// Without state, workers could not find each other, so only a seed's return would help them.
pub fn lose_all_seeds(world: &mut World) {
    form_cluster(world, Seeds::Shared, Storage::Disk);
    cut_power(world);
    restore_power(world, &[0, 1]);
    call_operator(world, 2);
}
