//! Records the traffic of clusters in virtual time, and turns it into captures for `observe`.
//!
//! The *suspect* is the one node of a cluster that may have a fault.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use conformance_runner::cluster::{Cluster, EPOCH, Mixed, Recorded, Setup};
use conformance_runner::implementation::Adapter;
use conformance_runner::implementation::adapter::in_process::RustInProcess;
use conformance_runner::observe::capture::{Capture, CapturedDatagram};
use conformance_runner::oracle::sealed;
use conformance_runner::verdict::CaseError;
use serde_json::{Value, json};
use simulation::network::{Latency, Link};
use simulation::random::{Probability, Stream};
use simulation::time::Micros;

/// The suspect's number in its cluster.
const SUSPECT_NUMBER: usize = 2;
/// How findings name this node.
pub const SUSPECT: &str = "suspect-2 10.0.0.3:9100";
/// The address of the first node.
pub const FIRST: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)), 9_100);

/// An adapter for Rust nodes.
pub fn rust() -> Box<dyn Adapter> {
    Box::new(RustInProcess::default())
}

/// The traffic of two Rust nodes and one node of another adapter.
///
/// # Errors
/// The adapter does not start.
pub fn traffic(suspect: Box<dyn Adapter>) -> Result<Vec<Recorded>, CaseError> {
    let names = ["alpha", "beta", "suspect"].map(str::to_owned);
    let mut mixed = Mixed::new(names.into_iter().zip([rust(), rust(), suspect]).collect());
    let mut setup = Setup::new(3, 1).with("metadata", json!({"zone": "a"}));
    setup.is_recorded = true;
    let mut cluster = Cluster::new(&mut mixed, setup)?;

    // A broken node can crash: its traffic until then is enough.
    let _ = story(&mut cluster);
    Ok(std::mem::take(&mut cluster.recorded))
}

/// Some minutes in the life of a cluster.
fn story(cluster: &mut Cluster<'_>) -> Result<(), CaseError> {
    const SUSPECT: usize = SUSPECT_NUMBER;
    let seconds = |cluster: &mut Cluster<'_>, count: u64| cluster.run_for(Micros::seconds(count));
    let write = |cluster: &mut Cluster<'_>, node: usize, key: &str, value: Value| {
        // A broken node can refuse a write.
        match cluster.command(node, "set", json!({"key": key, "value": value})) {
            Err(error @ CaseError::Adapter(_)) => Err(error),
            _ => Ok(()),
        }
    };

    write(cluster, SUSPECT, "before", json!("it has a member")).ok();
    seconds(cluster, 4)?;

    for node in 0..3 {
        write(cluster, node, &format!("load/{node}"), json!(0.123_456_789_1))?;
        write(cluster, node, &format!("text/{node}"), json!("Cafe\u{301}\n\u{1F600}"))?;
    }
    let registration = json!({"key": "api", "value": "10.0.0.3:80", "registered": true});
    cluster.command(SUSPECT, "set", registration)?;
    seconds(cluster, 2)?;

    // Keys are overwritten and deleted.
    for value in 0..3 {
        write(cluster, SUSPECT, "counter", json!(value))?;
        write(cluster, 0, "shared", json!(value))?;
    }
    seconds(cluster, 1)?;
    write(cluster, SUSPECT, "shared", json!("taken over"))?;
    cluster.command(SUSPECT, "delete", json!({"key": "text/0"}))?;
    cluster.command(0, "delete", json!({"key": "load/0"}))?;
    seconds(cluster, 4)?;

    // Many large values are written in quick succession.
    let mut random = Stream::new(1, "values");
    for number in 0..60 {
        // Too little in common to make a zlib stream much shorter.
        let value: String = (0..18).map(|_| format!("{:016x}", random.bits())).collect();
        write(cluster, number % 3, &format!("many/{number}"), json!(value))?;
        cluster.run_for(Micros::millis(20))?;
    }
    seconds(cluster, 5)?;

    // A correct node crashes and comes back.
    cluster.kill(1)?;
    seconds(cluster, 12)?;
    write(cluster, 0, "while/away", json!(true))?;
    cluster.start(1)?;
    for number in 0..20 {
        seconds(cluster, 5)?;
        write(cluster, SUSPECT, "counter", json!(number))?;
    }

    // The network separates the suspect, and both parts write.
    cluster.separate(&[SUSPECT]);
    seconds(cluster, 4)?;
    for node in 0..3 {
        write(cluster, node, &format!("apart/{node}"), json!(node))?;
        write(cluster, node, "conflict", json!(node))?;
    }
    seconds(cluster, 6)?;
    cluster.rejoin(&[SUSPECT]);
    seconds(cluster, 15)?;

    // The suspect restarts, first at once, then after a while.
    cluster.kill(SUSPECT)?;
    seconds(cluster, 1)?;
    cluster.start(SUSPECT)?;
    seconds(cluster, 12)?;
    cluster.leave(1)?;
    seconds(cluster, 5)?;
    cluster.start(1)?;
    seconds(cluster, 12)?;
    cluster.command(SUSPECT, "leave", json!({}))?;
    seconds(cluster, 4)
}

/// An hour of a cluster of three. Most of the time, the third node is down, so that the others have
/// only one member.
pub fn long_traffic(adapter: &mut dyn Adapter) -> Result<Vec<Recorded>, CaseError> {
    let mut setup = Setup::new(3, 1);
    setup.is_recorded = true;
    let mut cluster = Cluster::new(adapter, setup)?;
    cluster.run_for(Micros::seconds(1))?;
    for minute in 0..60 {
        match minute {
            10 => cluster.kill(2)?,
            50 => cluster.start(2)?,
            _ => cluster.set(minute % 2, "minute", minute)?,
        }
        cluster.run_for(Micros::seconds(60))?;
    }
    Ok(std::mem::take(&mut cluster.recorded))
}

fn random_link(random: &mut Stream) -> Link {
    let share = |random: &mut Stream| match random.below(3) {
        0 => Probability::default(),
        _ => Probability::new(f64::from(random.below(30)) / 100.0).unwrap_or_default(),
    };

    let median = Micros::millis([1, 5, 60][random.below(3) as usize]);
    let sigma = [0.1, 0.4, 1.2][random.below(3) as usize];
    let loss = share(random);
    let duplicate = share(random);
    Link { latency: Latency::LogNormal { median, sigma }, loss, duplicate }
}

/// The traffic of a correct cluster with random writes, crashes, pauses, clock steps and
/// partitions.
pub fn random_traffic(adapter: &mut dyn Adapter, seed: u64) -> Result<Vec<Recorded>, CaseError> {
    let mut random = Stream::new(seed, "schedule");
    let mut setup = Setup::new(2 + random.below(5) as usize, seed);
    setup.is_recorded = true;
    setup.link = random_link(&mut random);

    let is_fast = random.below(2) == 0;
    if is_fast {
        setup = setup.ten_times_faster();
    }
    if random.below(2) == 0 {
        setup = setup.with("metadata", json!({"zone": "a"}));
    }
    if random.below(4) == 0 {
        setup = setup.with("keys", sealed::key_line(0));
    }
    let interval = if is_fast { 100 } else { 1_000 };
    let mut cluster = Cluster::new(adapter, setup)?;

    let mut separated: Option<usize> = None;
    for step in 0..90 {
        let node = random.below(cluster.nodes().len() as u32) as usize;
        let is_up = cluster.nodes()[node].is_up();
        let key = format!("key/{}", random.below(12));

        match random.below(24) {
            0..=7 if is_up => {
                for value in 0..=random.below(3) {
                    let value =
                        json!({"value": value, "step": step, "part": 0.1 * f64::from(step)});
                    cluster.command(node, "set", json!({"key": key, "value": value}))?;
                }
            }
            8 if is_up => {
                for number in 0..40 {
                    let value = "0123456789 ".repeat(random.below(40) as usize);
                    let key = format!("many/{number}");
                    cluster.command(node, "set", json!({"key": key, "value": value}))?;
                }
            }
            9 | 10 if is_up => drop(cluster.command(node, "delete", json!({"key": key}))?),
            11 if is_up => {
                let body =
                    json!({"key": format!("service/{node}"), "value": step, "registered": true});
                cluster.command(node, "set", body)?;
            }
            12 if is_up => cluster.kill(node)?,
            13 if is_up => cluster.leave(node)?,
            14 if is_up => cluster.pause(node),
            15 => {
                let by = [-3_600_000, -2_000, -50, 50, 3_000, 7_200_000][random.below(6) as usize];
                cluster.step_clock(node, by);
            }
            16 => match separated.take() {
                Some(island) => cluster.rejoin(&[island]),
                None => {
                    cluster.separate(&[node]);
                    separated = Some(node);
                }
            },
            17..=20 if !is_up && cluster.nodes()[node].is_paused() => cluster.resume(node)?,
            17..=20 if !is_up && cluster.nodes()[node].has_started() => cluster.start(node)?,
            _ => {}
        }

        cluster.run_for(Micros::millis(interval * u64::from(random.below(5)) / 2))?;
    }
    Ok(std::mem::take(&mut cluster.recorded))
}

/// What tcpdump records on the host of `at`, or on all hosts.
pub fn capture(traffic: &[Recorded], at: Option<SocketAddr>) -> Capture {
    let time = |at: Micros| Duration::from_micros(EPOCH * 1_000 + at.0);
    let mut seen: Vec<(Duration, &Recorded)> = Vec::new();
    for datagram in traffic {
        match at {
            Some(host) if host != datagram.from => {
                if host != datagram.to {
                    continue;
                }
                // Only the first arrival counts, because `Capture::read` merges the copies.
                if let Some(arrival) = datagram.arrivals.iter().min() {
                    seen.push((time(*arrival), datagram));
                }
            }
            _ => seen.push((time(datagram.at), datagram)),
        }
    }
    seen.sort_by_key(|(at, _)| *at);

    let datagrams = (1..).zip(seen).map(|(number, (at, datagram))| CapturedDatagram {
        number,
        at,
        from: datagram.from,
        to: datagram.to,
        payload: datagram.bytes.clone(),
        is_sealed: false,
        copies: 0,
        last_copy: at,
    });
    let datagrams: Vec<CapturedDatagram> = datagrams.collect();

    Capture {
        packets: datagrams.len() as u64,
        start: datagrams.first().map_or_default(|first| first.at),
        end: datagrams.last().map_or_default(|last| last.at),
        datagrams,
        ..Capture::default()
    }
}
