//! What the stop of a cluster, or of one short job, reports.

use std::ops::Range;

use rand::seq::SliceRandom;

use super::world::{JOB, Stops, World};
use super::{assert_harmless, assert_reported, assert_truthful, play};
use crate::support::*;

/// Starts a cluster in which every node has written something.
fn busy_cluster(world: &mut World) -> Range<usize> {
    let nodes = world.cluster(&[2, 3, 5]);
    for node in nodes.clone() {
        world.burst(node, 5, 8);
    }
    world.wait_within(1_000..=11_000);
    nodes
}

fn stop_at_once(world: &mut World, nodes: Range<usize>) -> Stops {
    let spread = world.net.pick(&[0, 20, 300]);
    world.stop(nodes.clone(), spread);
    world.check(nodes)
}

fn stop_one_by_one(world: &mut World, nodes: Range<usize>) -> Stops {
    let mut order: Vec<_> = nodes.clone().collect();
    order.shuffle(&mut world.net.random);
    for node in order {
        // Only some situations have this registration.
        let _ = world.delete(node, &format!("service{node}"));
        world.stop([node], 0);
        world.wait_one_of(&[0, 50, 3_000]);
    }
    world.check(nodes)
}

type Order = fn(&mut World, Range<usize>) -> Stops;
const ORDERS: [(&str, Order); 2] = [("at once", stop_at_once), ("one by one", stop_one_by_one)];

#[scenario]
fn an_orderly_shutdown_of_a_cluster_fails_no_stop(lineup: Lineup) {
    for (order, stop) in ORDERS {
        for (loss, registers) in [(0.0, false), (0.0, true), (0.2, false), (0.2, true)] {
            let name = format!("cluster stops {order}, loss {loss}, registers {registers}");
            assert_harmless(lineup, &name, |world| {
                let nodes = busy_cluster(world);
                for node in nodes.clone().filter(|_| registers) {
                    world.net.register(node, &format!("service{node}"), 1);
                }
                world.wait_one_of(&[0, 1_000]);
                world.net.loss = loss;
                stop(world, nodes)
            });
        }
    }
}

#[scenario]
fn a_cluster_that_writes_until_it_stops_fails_only_for_real_losses(lineup: Lineup) {
    for (order, stop) in ORDERS {
        let stops = play(lineup, &format!("cluster writes each second, stops {order}"), |world| {
            let nodes = busy_cluster(world);
            // A leave message that overtook a relay would hide that peer's copy from the writer.
            let latency = world.net.pick(&[2, 5, 10]);
            world.net.latency = latency..=latency;

            world.steady_writers = nodes.clone().collect();
            world.wait_within(1_000..=2_000);
            stop(world, nodes)
        });
        // A last node without seeds is a cluster of its own, and reports nothing.
        assert_eq!(stops.false_alarms, 0, "{stops:?}");
    }

    assert_truthful(lineup, "cluster writes at the last moment, stops at once", |world| {
        let nodes = busy_cluster(world);
        for node in nodes.clone() {
            world.burst(node, 1, 8);
        }
        stop_at_once(world, nodes)
    });
}

#[scenario]
fn a_last_node_does_not_fail_for_writes_that_a_visitor_has_loaded(lineup: Lineup) {
    // A late visitor gets the writes only by a sync, so it does not relay them.
    for absence in [0, 5_000] {
        assert_harmless(lineup, &format!("last node, visitor after {absence} ms"), |world| {
            world.cluster(&[1]);
            world.join(JOB, 0..1);
            world.stop([0], 0);
            world.burst(JOB, 3, 8);
            world.wait(absence);

            world.start(0, JOB..JOB + 1);
            world.net.until(10_000, |net| net.has_converged());
            world.stop([0], 0);
            world.wait_one_of(&[20, 1_000]);
            world.stop([JOB], 0);
            world.check([JOB])
        });
    }
}

#[scenario]
fn a_node_without_a_cluster_does_not_fail(lineup: Lineup) {
    for has_visitor in [false, true] {
        assert_harmless(lineup, &format!("lone node, visitor {has_visitor}"), |world| {
            world.cluster(&[1]);
            if has_visitor {
                world.join(1, 0..1);
                world.stop([1], 0);
                world.wait_one_of(&[100, 5_000, 70_000]);
            }
            world.burst(0, 3, 8);
            world.stop([0], 0);
            // There is nobody to deliver to, so any report is a false alarm.
            world.written.clear();
            world.check([0])
        });
    }
}

/// Starts a cluster and a job that is ready. Returns the cluster's nodes.
fn ready_job(world: &mut World) -> Range<usize> {
    let nodes = busy_cluster(world);
    world.join(JOB, nodes.clone());
    nodes
}

fn stop_job(world: &mut World) -> Stops {
    world.stop([JOB], 0);
    world.check([JOB])
}

fn write_and_stop(world: &mut World) -> Stops {
    let count = world.net.pick(&[1, 20, 200]);
    world.burst(JOB, count, 8);
    stop_job(world)
}

/// From no time at all until the job has removed its DEAD members.
const OUTAGES: [u64; 4] = [0, 3_000, 8_000, 70_000];

#[scenario]
fn a_job_that_only_reads_or_registers_does_not_fail(lineup: Lineup) {
    for registers in [false, true] {
        assert_harmless(lineup, &format!("job is cut off, registers {registers}"), |world| {
            ready_job(world);
            world.net.loss = 1.0;
            world.wait_one_of(&OUTAGES);
            if registers {
                world.net.register(JOB, "service", 1);
            }
            stop_job(world)
        });
    }
}

#[scenario]
fn a_job_with_healthy_peers_delivers_its_writes(lineup: Lineup) {
    for loss in [0.0, 0.2] {
        assert_harmless(lineup, &format!("job writes, loss {loss}"), |world| {
            ready_job(world);
            world.net.loss = loss;
            write_and_stop(world)
        });
        assert_harmless(lineup, &format!("job writes at once, loss {loss}"), |world| {
            let nodes = busy_cluster(world);
            world.net.loss = loss;
            world.start(JOB, nodes);
            write_and_stop(world)
        });
    }
}

#[scenario]
fn a_job_waits_for_slow_peers_while_they_confirm_its_backlog(lineup: Lineup) {
    let stops = play(lineup, "job writes a backlog", |world| {
        for node in ready_job(world) {
            world.net.slow_down(node, 3);
        }
        let count = world.net.pick(lineup.in_rust(&[2_000, 3_000, 5_000][..], &[2_000]));
        world.burst(JOB, count, 500);
        stop_job(world)
    });
    assert_eq!(stops.lost, 0, "{stops:?}");
}

#[scenario]
fn a_job_loses_nothing_silently_over_a_slow_link(lineup: Lineup) {
    let stops = play(lineup, "job writes over a slow link", |world| {
        ready_job(world);
        world.net.bits_per_second = Some(1_000_000);
        world.burst(JOB, lineup.affordable(2_000, 1_000), 8);
        stop_job(world)
    });
    assert_eq!(stops.unreported, 0, "{stops:?}");
}

#[scenario]
fn a_job_that_never_joins_fails_after_five_seconds(lineup: Lineup) {
    for has_wrong_key in [false, true] {
        assert_reported(lineup, &format!("job never joins, wrong key {has_wrong_key}"), |world| {
            world.settings = encrypted();
            let nodes = busy_cluster(world);
            if has_wrong_key {
                world.settings = with("keys", "2".repeat(64));
            } else {
                world.cut_off_jobs();
            }
            world.start(JOB, nodes);

            let stops = write_and_stop(world);
            assert_eq!(stops.longest_ms, 5_000);
            stops
        });
    }
}

#[scenario]
fn a_job_that_has_lost_its_peers_reports_its_writes_and_deletions_but_no_registration(
    lineup: Lineup,
) {
    type Outage = fn(&mut World, usize);
    let outages: [(_, Outage); 3] = [
        ("peers crash", |world, node| drop(world.net.kill(node))),
        ("peers leave", |world, node| world.stop([node], 0)),
        ("100% loss", |world, _| world.net.loss = 1.0),
    ];
    for (name, outage) in outages {
        assert_reported(lineup, &format!("job writes, {name}"), |world| {
            for node in ready_job(world) {
                outage(world, node);
            }
            world.wait_one_of(&OUTAGES);

            world.net.register(JOB, "service", 1);
            world.net.register(JOB, "ended", 1);
            world.delete(JOB, "ended").unwrap();
            world.delete(JOB, "w1").unwrap();
            let stops = write_and_stop(world);
            assert!(stops.longest_ms <= 5_000, "{stops:?}");
            stops
        });
    }
}

#[scenario]
fn a_job_with_a_wrong_clock_fails_if_it_writes_before_it_knows_a_peer(lineup: Lineup) {
    for sign in [1, -1] {
        assert_reported(
            lineup,
            &format!("job updates a value at once, clock sign {sign}"),
            |world| {
                let nodes = busy_cluster(world);
                world.set(0, "k", 8).unwrap();
                let clock = sign * world.net.pick(&[25, 72]) * HOUR;
                world.net.set_clock(JOB, clock);
                world.start(JOB, nodes);
                world.set(JOB, "k", 8).unwrap();
                stop_job(world)
            },
        );
    }
}
