//! The ways in which programs name their seeds, and the ordinary life of such a cluster.

use std::net::SocketAddr;

use rand::seq::IndexedRandom;

use super::world::{Action, FORWARDED_PORT, MISSING, Name, World};
use crate::support::*;

/// Adds three to six programs with the seeds that `seeds_of` gives for their numbers. None, some or
/// all of them keep their state.
fn add_programs(world: &mut World, seeds_of: impl Fn(&mut World, usize) -> Vec<usize>) {
    let share = world.net.pick(&[0.0, 0.5, 1.0]);
    for n in 0..world.count(3..=6) {
        let seeds = seeds_of(world, n);
        let keeps_state = world.net.random.random_bool(share);
        world.add(seeds).keeps_state = keeps_state;
    }
}

/// Chooses up to `most` of these programs, and at least one.
fn some_of(world: &mut World, programs: &[usize], most: usize) -> Vec<usize> {
    let count = world.count(1..=most);
    programs.sample(&mut world.net.random, count).copied().collect()
}

pub fn shared(world: &mut World) {
    let seeds = world.count(2..=3);
    add_programs(world, |_, _| (0..seeds).collect());
}

pub fn peers(world: &mut World) {
    let seeds = world.count(2..=3);
    add_programs(world, |_, n| (0..seeds).filter(|seed| *seed != n).collect());
}

pub fn one_of_two_missing(world: &mut World) {
    add_programs(world, |_, _| vec![0, MISSING]);
}

pub fn one_of_three_missing(world: &mut World) {
    add_programs(world, |_, _| vec![0, 1, MISSING]);
}

/// Each program outside the ring names one earlier program.
pub fn ring(world: &mut World, size: usize) {
    add_programs(world, |world, n| {
        vec![if n < size { (n + 1) % size } else { world.count(0..=n - 1) }]
    });
}

pub fn chain(world: &mut World) {
    add_programs(world, |_, n| n.checked_sub(1).into_iter().collect());
    world.programs[0].keeps_state = true;
}

pub fn tree(world: &mut World) {
    add_programs(world, |world, n| if n == 0 { vec![] } else { vec![world.count(0..=n - 1)] });
    world.programs[0].keeps_state = false;
}

pub fn random(world: &mut World) {
    add_programs(world, |_, _| Vec::new());
    for n in world.permanent() {
        let mut others = world.permanent();
        others.remove(n);
        world.programs[n].seeds = some_of(world, &others, 2);
    }
}

/// Seeds are named by a forwarded port, and the datagrams of about half the hosts come from it.
pub fn behind_nat(world: &mut World) {
    shared(world);
    world.uses_aliases = true;
    world.net.receiver = |to| match to.port() {
        FORWARDED_PORT => SocketAddr::new(to.ip(), host(0).port()),
        _ => to,
    };
    world.net.source = |from| {
        let is_translated = (host(0)..host(50)).contains(&from) && from.port() == host(0).port();
        if is_translated { SocketAddr::new(from.ip(), FORWARDED_PORT) } else { from }
    };
}

/// Like the pods behind a headless service of Kubernetes.
pub fn headless(world: &mut World) {
    add_programs(world, |_, _| Vec::new());
    let lag = world.net.pick(&[0, 2_000, 10_000]);
    world.name = Some(Name { lag, addresses: vec![host(MISSING)] });
    world.act(Action::LookUp);
}

/// Plans a disturbance, and returns what it affects.
type Plan = fn(&mut World) -> Disturbance;

struct Disturbance {
    hosts: Vec<usize>,
    duration: u64,
}

/// Starts a cluster in any order. Then it disturbs the cluster up to three times, while jobs run on
/// the affected hosts, and ready programs keep writing.
pub fn disturb(world: &mut World, shape: fn(&mut World)) {
    shape(world);
    let spread = world.net.pick(&[50, 2_000, 8_000]);
    world.form_cluster(spread);

    let plans: [Plan; 6] = [rolling_restart, restart_some, restart_all, outage, outage, calm];
    for _ in 0..world.count(1..=3) {
        let Disturbance { hosts, duration } = world.net.pick(&plans)(world);
        for _ in 0..world.count(0..=3) {
            plan_job(world, &hosts, duration);
        }

        let time = duration + world.net.pick(&[1_000, 8_000]);
        for delay in (500..time).step_by(2_000) {
            world.after(delay, Action::Write(1));
        }
        world.run(time);
    }
}

/// Plans a job on one of these hosts. One job in four has its own address, as in a container.
pub fn plan_job(world: &mut World, hosts: &[usize], within: u64) {
    let host = world.net.pick(hosts);
    let of_host = world.programs[host].seeds.clone();
    let mut choices = vec![vec![host], [&[host], &of_host[..]].concat(), of_host];
    choices.retain(|seeds| !seeds.is_empty());
    let mut seeds = world.net.pick(&choices);
    seeds.sort_unstable();
    seeds.dedup();

    let job = world.add_local(host, seeds);
    world.programs[job].is_job = true;
    if world.net.random.random_bool(0.25) {
        world.programs[job].address = world.new_address();
    }
    world.start_all(&[job], 0..=within);
}

fn plan_restart(world: &mut World, n: usize, delay: u64, downtime: u64) {
    let end = if world.net.random.random() { Action::Stop(n) } else { Action::Kill(n) };
    world.after(delay, end);
    world.after(delay + downtime, Action::Start(n));
}

fn rolling_restart(world: &mut World) -> Disturbance {
    let hosts = world.permanent();
    let mut duration = 0;
    for n in Vec::from_iter(hosts.sample(&mut world.net.random, 3)) {
        let downtime = world.draw(400..=3_000);
        plan_restart(world, *n, duration, downtime);
        duration += downtime + world.draw(300..=3_000);
    }
    Disturbance { hosts, duration }
}

fn restart_some(world: &mut World) -> Disturbance {
    let all = world.permanent();
    let hosts = some_of(world, &all, all.len() - 1);
    restart_together(world, hosts)
}

fn restart_all(world: &mut World) -> Disturbance {
    restart_together(world, world.permanent())
}

fn restart_together(world: &mut World, hosts: Vec<usize>) -> Disturbance {
    let least = world.net.pick(&[500, 3_000, 9_000]);
    let spread = world.net.pick(&[50, 2_000]);
    for n in &hosts {
        let downtime = world.draw(least..=least + spread);
        plan_restart(world, *n, 0, downtime);
    }
    Disturbance { hosts, duration: least + 4_000 }
}

/// Up to half of the hosts are cut off, and restart meanwhile.
fn outage(world: &mut World) -> Disturbance {
    let all = world.permanent();
    let hosts = some_of(world, &all, all.len() / 2);
    let duration = world.net.pick(&[2_500, 8_000, 20_000]);
    world.after(0, Action::Isolate(hosts.clone()));
    world.after(duration, Action::Isolate(Vec::new()));

    for n in &hosts {
        let downtime = world.draw(400..=1_500);
        plan_restart(world, *n, 10, downtime);
    }
    Disturbance { hosts, duration }
}

fn calm(world: &mut World) -> Disturbance {
    Disturbance { hosts: world.permanent(), duration: 2_000 }
}
