//! Generates random schedules of writes and faults.
//!
//! Each schedule has a [`Focus`], which decides the size of its cluster, its parameters, and how
//! often each family of events occurs. The times of events are drawn in milliseconds.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::{Union, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use serde_json::{Map, Value, json};
use simulation::time::Micros;

use crate::cluster::{ClockStep, Scenario, ScenarioEvent, Support, Write};

/// The optional features that schedules use if the nodes support them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Features {
    /// Registrations that outlive their writer.
    pub leases: bool,
    /// State that survives a restart.
    pub state_dirs: bool,
    /// Encrypted datagrams and key rotation.
    pub encryption: bool,
}

impl Features {
    /// Returns the features that these nodes support.
    pub fn of(support: &Support) -> Self {
        Self {
            leases: support.all_claim("leases") && support.any_offers("lease"),
            state_dirs: support.any_offers("save"),
            encryption: support.all_claim("sealed"),
        }
    }
}

/// What a schedule concentrates on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Focus {
    Everything,
    Writes,
    Restarts,
    Partitions,
    Clocks,
    ShortRetention,
    FullStores,
    SharedId,
    LargeCluster,
    Leases,
    Encryption,
}

/// How often each family of events is drawn, relative to the others.
struct Weights {
    writes: u32,
    registrations: u32,
    partitions: u32,
    pauses: u32,
    restarts: u32,
    clocks: u32,
}

impl Focus {
    /// Schedules take these in turn. The number is coprime to ten, so that the oracle, which checks
    /// every tenth schedule, gets to see each of them.
    const ALL: [Self; 11] = [
        Self::Everything,
        Self::Writes,
        Self::Restarts,
        Self::Partitions,
        Self::Clocks,
        Self::ShortRetention,
        Self::FullStores,
        Self::SharedId,
        Self::LargeCluster,
        Self::Leases,
        Self::Encryption,
    ];

    #[rustfmt::skip]
    fn weights(self) -> Weights {
        let [writes, registrations, partitions, pauses, restarts, clocks] = match self {
            Self::Everything
            | Self::FullStores
            | Self::Encryption   => [ 6, 2, 2, 2, 4, 1],
            Self::Writes         => [12, 2, 1, 1, 3, 0],
            Self::Restarts       => [ 4, 3, 0, 1, 8, 0],
            Self::Partitions     => [ 6, 2, 6, 2, 1, 0],
            Self::Clocks         => [ 6, 2, 1, 1, 2, 6],
            Self::ShortRetention => [ 6, 4, 1, 1, 3, 0],
            Self::SharedId       => [ 6, 3, 2, 1, 4, 0],
            Self::LargeCluster   => [ 6, 0, 1, 1, 1, 0],
            Self::Leases         => [ 1, 8, 1, 1, 3, 1],
        };
        Weights { writes, registrations, partitions, pauses, restarts, clocks }
    }

    /// Draws the protocol parameters that differ from their defaults.
    fn parameters(self) -> BoxedStrategy<Map<String, Value>> {
        fn map<const N: usize>(entries: [(&str, Option<u64>); N]) -> Map<String, Value> {
            let entries = entries.into_iter();
            entries.filter_map(|(name, value)| Some((name.to_owned(), json!(value?)))).collect()
        }

        match self {
            Self::ShortRetention => (60_000u64..120_000)
                .prop_map(|time| map([("tombstoneRetention", Some(time))]))
                .boxed(),
            Self::FullStores => (prop::option::of(2u64..12), prop::option::of(2u64..8))
                .prop_map(|(entries, tombstones)| {
                    map([("maxEntries", entries), ("maxTombstones", tombstones)])
                })
                .boxed(),
            Self::LargeCluster => Just(map([("fanout", Some(1))])).boxed(),
            _ => Just(Map::new()).boxed(),
        }
    }
}

/// Few keys, so that writes collide.
const KEYS: [&str; 4] = ["a", "b", "c", "d"];

/// Any run of this many consecutive schedules has one schedule for each focus, such as partitions,
/// clocks, full stores, leases or encryption.
pub const FOCUSES: u64 = Focus::ALL.len() as u64;

/// Generates one schedule. The same arguments give the same schedule.
///
/// # Errors
/// Why no schedule could be drawn.
pub fn schedule(
    seed: u64,
    index: u64,
    mix: Vec<String>,
    features: Features,
) -> Result<Scenario, String> {
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    bytes[8..16].copy_from_slice(&index.to_le_bytes());
    let random = TestRng::from_seed(RngAlgorithm::ChaCha, &bytes);
    let mut runner = TestRunner::new_with_rng(Config::default(), random);

    let focus = Focus::ALL[usize::try_from(index % FOCUSES).unwrap_or_default()];
    let tree = schedules(focus, mix, features).new_tree(&mut runner);
    Ok(tree.map_err(|error| error.to_string())?.current())
}

fn schedules(
    focus: Focus,
    mix: Vec<String>,
    features: Features,
) -> impl Strategy<Value = Scenario> {
    clusters(focus, mix, features).prop_flat_map(move |cluster| {
        let duration = cluster.duration.as_millis();
        let events = vec(events(focus, cluster.nodes, duration), 1..25);
        let rotation = prop::option::weighted(0.8, (1..duration, 1_000u64..30_000));
        (events, rotation).prop_map(move |(events, rotation)| {
            let mut events = events.concat();
            if cluster.encrypted
                && let Some((at, lasts)) = rotation
            {
                events.push(ScenarioEvent { rotate_key: true, ..period(at, lasts) });
            }

            events.sort_by_key(|event| event.at);
            // A scenario file has no event after its end.
            for event in &mut events {
                event.at = event.at.min(cluster.duration);
            }
            Scenario { events, ..cluster.clone() }
        })
    })
}

/// Scenarios without events.
fn clusters(focus: Focus, mix: Vec<String>, features: Features) -> impl Strategy<Value = Scenario> {
    let nodes_and_seconds = match focus {
        Focus::ShortRetention => (3usize..=6, 60u64..240),
        Focus::LargeCluster => (12..=16, 15..40),
        _ => (3..=6, 20..90),
    };

    let loss_percent = prop_oneof![3 => Just(0u8), 1 => 1u8..=10];
    let duplicate_percent = prop_oneof![2 => Just(0u8), 1 => 0u8..10];
    let latency_ms = 1u64..30;
    let in_order = prop::bool::weighted(0.7);
    let network = (loss_percent, duplicate_percent, latency_ms, in_order);

    let wants_lease = prop::bool::weighted(0.2);
    let lease_seconds = 2u64..=20;
    let state_dirs = prop::bool::weighted(0.25);
    let options = (wants_lease, lease_seconds, state_dirs);

    (nodes_and_seconds, any::<u32>(), network, options, focus.parameters()).prop_map(
        move |((nodes, seconds), seed, network, options, parameters)| {
            let (loss, duplicate, latency, in_order) = network;
            let (wants_lease, lease, state_dirs) = options;
            let has_lease = features.leases && (wants_lease || focus == Focus::Leases);
            Scenario {
                nodes,
                mix: mix.clone(),
                seed: seed.into(),
                duration: Micros::seconds(seconds),
                latency: Micros::millis(latency),
                loss: f64::from(loss) / 100.0,
                duplicate: f64::from(duplicate) / 100.0,
                in_order,
                twins: focus == Focus::SharedId,
                lease: Micros::seconds(if has_lease { lease } else { 0 }),
                state_dirs: features.state_dirs && state_dirs,
                encrypted: features.encryption && focus == Focus::Encryption,
                parameters,
                events: Vec::new(),
            }
        },
    )
}

/// An event that has only its time so far.
fn moment(at: u64) -> ScenarioEvent {
    ScenarioEvent { at: Micros::millis(at), ..ScenarioEvent::default() }
}

/// Like [`moment`], but for a fault that ends after `lasts` milliseconds.
fn period(at: u64, lasts: u64) -> ScenarioEvent {
    ScenarioEvent { until: Some(Micros::millis(at + lasts)), ..moment(at) }
}

/// A write, or a deletion if there is no value.
fn write(node: usize, key: &str, value: Option<u64>) -> Write {
    Write { node, key: key.to_owned(), value: value.map(Value::from), ..Write::default() }
}

fn writing(at: u64, write: Write) -> ScenarioEvent {
    ScenarioEvent { write: Some(write), ..moment(at) }
}

fn registering(at: u64, node: usize, key: &str, value: u64) -> ScenarioEvent {
    writing(at, Write { registered: true, ..write(node, key, Some(value)) })
}

#[derive(Debug, Clone, Copy)]
enum Exit {
    Crash,
    Stop,
}

/// Takes a node down for the period of `time`. If it `moves`, it returns at another address.
fn restart(exit: Exit, node: usize, moves: bool, time: ScenarioEvent) -> ScenarioEvent {
    // Node 0 keeps its address, so that the nodes have a seed at which to find each other.
    let event = ScenarioEvent { new_address: moves && node != 0, ..time };
    match exit {
        Exit::Crash => ScenarioEvent { kill: vec![node], ..event },
        Exit::Stop => ScenarioEvent { leave: vec![node], ..event },
    }
}

/// One event, or a few that belong together.
type Events = BoxedStrategy<Vec<ScenarioEvent>>;

/// Draws from all families of events. The factors divide a family's weight among its kinds.
fn events(focus: Focus, nodes: usize, duration: u64) -> Events {
    let weights = focus.weights();
    let draw = Draw { nodes, duration };
    let services = if focus == Focus::Leases { 8 } else { 1 };
    let all = [
        (weights.writes * 4, draw.write()),
        (weights.writes * 3, draw.deletion()),
        (weights.writes, draw.burst()),
        (weights.writes, draw.simultaneous_writes()),
        (weights.registrations * 8, draw.registration()),
        (weights.registrations * services, draw.service_with_restart()),
        (weights.partitions * 8, draw.partition()),
        (weights.partitions, draw.loss_of_seeds()),
        (weights.partitions * 2, draw.isolated_write_and_stop()),
        (weights.pauses * 8, draw.pause()),
        (weights.restarts * 3, draw.crash()),
        (weights.restarts * 5, draw.stop()),
        (weights.clocks * 8, draw.clock_error(focus)),
    ];
    Union::new_weighted(all.into_iter().filter(|(weight, _)| *weight > 0).collect()).boxed()
}

/// Draws events for a cluster of this size and a schedule of this many milliseconds.
#[derive(Clone, Copy)]
struct Draw {
    nodes: usize,
    duration: u64,
}

fn key() -> impl Strategy<Value = &'static str> {
    prop::sample::select(&KEYS[..])
}

fn fault_length() -> impl Strategy<Value = u64> {
    prop_oneof![100u64..3_000, 2_000u64..30_000]
}

impl Draw {
    fn time_and_node(self) -> impl Strategy<Value = (u64, usize)> {
        (1..self.duration, 0..self.nodes)
    }

    fn write(self) -> Events {
        (self.time_and_node(), key(), 0u64..65_536)
            .prop_map(|((at, node), key, value)| vec![writing(at, write(node, key, Some(value)))])
            .boxed()
    }

    fn deletion(self) -> Events {
        (self.time_and_node(), key())
            .prop_map(|((at, node), key)| vec![writing(at, write(node, key, None))])
            .boxed()
    }

    /// Many keys at once, which in half of the cases are deleted right away.
    fn burst(self) -> Events {
        (self.time_and_node(), 2usize..200, any::<bool>())
            .prop_map(|((at, node), keys, deletes)| {
                let many = |value| Write { keys: Some(keys), ..write(node, "many", value) };
                let mut events = vec![writing(at, many(Some(1)))];
                if deletes {
                    events.push(writing(at + 1, many(None)));
                }
                events
            })
            .boxed()
    }

    /// All nodes write one key in the same millisecond.
    fn simultaneous_writes(self) -> Events {
        (1..self.duration, key())
            .prop_map(move |(at, key)| {
                let own = |node| writing(at, write(node, key, Some(node as u64)));
                (0..self.nodes).map(own).collect()
            })
            .boxed()
    }

    fn registration(self) -> Events {
        (self.time_and_node(), key(), 0u64..65_536)
            .prop_map(|((at, node), key, value)| vec![registering(at, node, key, value)])
            .boxed()
    }

    /// An agent registers its own service and restarts. The service may then register again.
    fn service_with_restart(self) -> Events {
        let exit = prop_oneof![Just(Exit::Crash), Just(Exit::Stop)];
        let renewal = prop::option::of(1u64..10_000);
        let uptime = 100u64..8_000;
        let moves = any::<bool>();
        (self.time_and_node(), uptime, fault_length(), exit, moves, renewal)
            .prop_map(|((at, node), uptime, downtime, exit, moves, renewal)| {
                let register = |at| registering(at, node, &format!("service-{node}"), 1);
                let outage = period(at + uptime, downtime);
                let mut events = vec![register(at), restart(exit, node, moves, outage)];
                if let Some(delay) = renewal {
                    events.push(register(at + uptime + downtime + delay));
                }
                events
            })
            .boxed()
    }

    fn partition(self) -> Events {
        // Each bit says whether a node is cut off, and some nodes are on either side.
        let islands = 1usize..(1 << self.nodes) - 1;
        (1..self.duration, fault_length(), islands)
            .prop_map(move |(at, lasts, island)| {
                let cut = (0..self.nodes).filter(|node| (island >> node) & 1 == 1).collect();
                vec![ScenarioEvent { cut, ..period(at, lasts) }]
            })
            .boxed()
    }

    /// The seeds are gone for good, so after a partition the other nodes have only their memory.
    fn loss_of_seeds(self) -> Events {
        (1..self.duration, 1usize..=3, any::<bool>())
            .prop_map(move |(at, seeds, separates)| {
                let kill = (0..seeds.min(self.nodes - 2)).collect();
                let mut events = vec![ScenarioEvent { kill, ..moment(at) }];
                if separates {
                    let cut = vec![self.nodes - 1];
                    events.push(ScenarioEvent { cut, ..period(at + 1, 10_000) });
                }
                events
            })
            .boxed()
    }

    /// A node writes while it is isolated, and stops soon after the partition has healed.
    fn isolated_write_and_stop(self) -> Events {
        (self.time_and_node(), prop_oneof![2_500u64..4_000, 100u64..15_000], key())
            .prop_map(|((at, node), lasts, key)| {
                let isolation = ScenarioEvent { cut: vec![node], ..period(at, lasts) };
                let last_write = writing(at + 1, write(node, key, Some(at)));
                let outage = period(at + lasts + 2_000, 3_000);
                let moves = false;
                vec![isolation, last_write, restart(Exit::Stop, node, moves, outage)]
            })
            .boxed()
    }

    fn pause(self) -> Events {
        (self.time_and_node(), fault_length())
            .prop_map(|((at, node), lasts)| {
                vec![ScenarioEvent { pause: vec![node], ..period(at, lasts) }]
            })
            .boxed()
    }

    fn crash(self) -> Events {
        (self.time_and_node(), fault_length(), prop::bool::weighted(0.25))
            .prop_map(|((at, node), lasts, moves)| {
                vec![restart(Exit::Crash, node, moves, period(at, lasts))]
            })
            .boxed()
    }

    /// A clean restart, in half of the cases directly after a write.
    fn stop(self) -> Events {
        (self.time_and_node(), fault_length(), prop::option::of(key()), prop::bool::weighted(0.25))
            .prop_map(|((at, node), lasts, key, moves)| {
                let last_write = key.map(|key| writing(at, write(node, key, Some(at))));
                let stop = restart(Exit::Stop, node, moves, period(at, lasts));
                last_write.into_iter().chain([stop]).collect()
            })
            .boxed()
    }

    /// A clock jumps, and is corrected later.
    fn clock_error(self, focus: Focus) -> Events {
        let by_ms = match focus {
            // Up to five seconds, an hour, or about two days.
            Focus::Clocks => prop_oneof![
                -5_000i64..5_000,
                -3_600_000i64..3_600_000,
                -200_000_000i64..200_000_000
            ]
            .boxed(),
            _ => (-3_000i64..3_000).boxed(),
        };

        let jump = by_ms.prop_filter("a clock jumps", |by_ms| *by_ms != 0);
        (self.time_and_node(), fault_length(), jump)
            .prop_map(|((at, node), lasts, by_ms)| {
                let step = |at, by_ms| ScenarioEvent {
                    clock: Some(ClockStep { node, by_ms }),
                    ..moment(at)
                };
                vec![step(at, by_ms), step(at + lasts, -by_ms)]
            })
            .boxed()
    }
}
