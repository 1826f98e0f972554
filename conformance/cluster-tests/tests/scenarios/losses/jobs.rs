//! Short jobs that run beside long-running agents, and could confirm each other's writes.

use std::ops::Range;

use rand::seq::IteratorRandom;

use super::world::{JOB, Stops, World};
use super::{assert_harmless, assert_reported, play};
use crate::support::*;

/// Starts agents, and some minutes later this many jobs. Returns the agents and the jobs.
fn start(world: &mut World, count: usize) -> (Range<usize>, Range<usize>) {
    let agents = world.cluster(&[1, 2, 3]);
    let age = world.net.pick(&[2, 25]) * MINUTE;
    world.net.age(age);

    let jobs = JOB..JOB + count;
    for job in jobs.clone() {
        world.join(job, agents.clone());
    }
    world.wait_one_of(&[0, 1_000]);
    (agents, jobs)
}

/// Two of the jobs write `count` values of this length each, and then all of them stop.
fn write_and_stop(world: &mut World, jobs: Range<usize>, count: usize, length: usize) -> Stops {
    let writers = jobs.clone().sample(&mut world.net.random, 2);
    for writer in &writers {
        world.burst(*writer, count, length);
    }
    let spread = world.net.pick(&[0, 0, 300]);
    world.stop(jobs, spread);
    world.check(writers)
}

#[scenario]
fn jobs_deliver_their_writes_to_the_agents(lineup: Lineup) {
    let large = lineup.in_rust((300, 500), lineup.affordable((300, 8), (40, 500)));
    for jobs in [2, 12] {
        for loss in [0.0, 0.2] {
            for (count, length) in [(20, 8), large] {
                assert_harmless(
                    lineup,
                    &format!("{jobs} jobs, {count} writes, loss {loss}"),
                    |world| {
                        let (_, jobs) = start(world, jobs);
                        world.net.loss = loss;
                        write_and_stop(world, jobs, count, length)
                    },
                );
            }
        }
    }
}

#[scenario]
fn jobs_that_are_cut_off_from_the_agents_do_not_confirm_each_other(lineup: Lineup) {
    for jobs in [2, 12] {
        assert_reported(lineup, &format!("{jobs} jobs, cut off"), |world| {
            let (_, jobs) = start(world, jobs);
            world.cut_off_jobs();
            world.wait_one_of(&[0, 0, 8_000]);
            let count = world.net.pick(&[1, 20]);
            write_and_stop(world, jobs, count, 8)
        });
    }
}

#[scenario]
fn jobs_do_not_confirm_each_other_once_they_have_removed_the_agents(lineup: Lineup) {
    assert_reported(lineup, "2 jobs, cut off for 70 s", |world| {
        let (_, jobs) = start(world, 2);
        world.cut_off_jobs();
        world.wait(70_000);
        write_and_stop(world, jobs, 1, 8)
    });
}

#[scenario]
fn jobs_lose_nothing_silently_beside_slow_agents(lineup: Lineup) {
    for count in [300, lineup.in_rust(2_000, 600)] {
        let stops = play(lineup, &format!("2 jobs, {count} writes, slow agents"), |world| {
            let (agents, jobs) = start(world, 2);
            for agent in agents {
                world.net.slow_down(agent, 30);
            }
            write_and_stop(world, jobs, count, 500)
        });
        assert_eq!(stops.unreported, 0, "{stops:?}");
    }
}

/// The agents end, and one of two newcomers writes and stops.
fn newcomer_stops(world: &mut World, end: fn(&mut World, usize)) -> Stops {
    let (agents, _) = start(world, 2);
    world.net.until(10_000, |net| net.all_alive());
    for agent in agents {
        end(world, agent);
    }
    world.burst(JOB, 20, 8);
    world.stop([JOB], 0);
    world.check([JOB])
}

#[scenario]
fn a_newcomer_can_confirm_writes_once_the_old_nodes_have_left(lineup: Lineup) {
    assert_harmless(lineup, "a newcomer stops after the old nodes leave", |world| {
        newcomer_stops(world, |world, agent| world.stop([agent], 0))
    });
}

#[scenario]
fn a_node_is_no_job_after_ten_minutes(lineup: Lineup) {
    assert_harmless(lineup, "an old job stops after the old nodes crash", |world| {
        newcomer_stops(world, |world, agent| {
            if agent == 0 {
                world.net.age(10 * MINUTE);
            }
            world.net.kill(agent);
        })
    });
}

#[scenario]
fn a_newcomer_cannot_tell_a_crash_of_the_old_nodes_from_a_partition(lineup: Lineup) {
    let stops = play(lineup, "a newcomer stops after the old nodes crash", |world| {
        newcomer_stops(world, |world, agent| drop(world.net.kill(agent)))
    });
    assert_eq!((stops.lost, stops.false_alarms), (0, stops.count));
}

#[scenario]
fn a_job_whose_agent_has_crashed_hands_its_store_to_another_job(lineup: Lineup) {
    let mut net = lineup.cluster_with(1, with("syncInterval", 100_000));
    net.age(10 * MINUTE);
    net.join(JOB);
    net.join(JOB + 1);
    net.until(10_000, |net| net.all_alive() && net.nodes().all(Node::is_loaded));

    // The probes of a stop can carry only half as many entries, so the jobs must sync.
    let count = 2_500;
    net.cut = |_, to| to == host(JOB + 1);
    net.write(0, "k", count, 8);
    net.run(2_500);
    net.kill(0);
    net.cut = |_, _| false;
    net.until(10_000, |net| net[JOB].state_of(0) == Some(State::Dead));
    assert!(!net.has_converged());

    // The other job can never confirm this write.
    net.set(JOB, "result", 1);
    net.begin_stop(JOB, None);
    net.until(21_000, |net| net[JOB].has_left());
    assert_eq!(net[JOB + 1].keys("k").len(), count);
}
