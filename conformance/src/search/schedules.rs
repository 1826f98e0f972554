//! Random schedules of writes and faults.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::Union;
use serde_json::{Map, json};
use simulation::time::Micros;

use crate::cluster::{ClockStep, Scenario, ScenarioEvent, Write};

/// What happens more often in a schedule: writes, registrations, partitions, pauses, restarts and
/// wrong clocks.
struct Weights([u32; 6]);

/// The kinds of schedules take turns.
const KINDS: [Weights; 9] = [
    Weights([6, 2, 2, 2, 4, 1]),
    Weights([12, 2, 1, 1, 3, 0]),
    Weights([4, 3, 0, 1, 8, 0]),
    Weights([6, 2, 6, 2, 1, 0]),
    Weights([6, 2, 1, 1, 2, 6]),
    // With short retentions.
    Weights([6, 4, 1, 1, 3, 0]),
    // With full stores.
    Weights([6, 2, 2, 2, 4, 1]),
    // With two processes of one id.
    Weights([6, 3, 2, 1, 4, 0]),
    // In larger clusters.
    Weights([6, 0, 1, 1, 1, 0]),
];
const CLOCKS: usize = 4;
const RETENTION: usize = 5;
const LIMITS: usize = 6;
const TWINS: usize = 7;
const LARGE: usize = 8;

const KEYS: [&str; 4] = ["a", "b", "c", "d"];

/// The schedules with that number.
pub(super) fn schedules(number: u64, mix: Vec<String>) -> impl Strategy<Value = Scenario> {
    let kind = usize::try_from(number % KINDS.len() as u64).unwrap_or_default();
    let (sizes, seconds) = match kind {
        RETENTION => (3usize..=6, 60u64..240),
        LARGE => (12..=16, 15..40),
        _ => (3..=6, 20..90),
    };
    let loss = prop_oneof![3 => Just(0u8), 1 => 1u8..=10];
    let duplicate = prop_oneof![2 => Just(0u8), 1 => 0u8..10];
    let network = (loss, duplicate, 1u64..30, prop::bool::weighted(0.7));
    (sizes, any::<u32>(), network, seconds, parameters(kind)).prop_flat_map(
        move |(nodes, seed, (loss, duplicate, latency, in_order), seconds, parameters)| {
            let mix = mix.clone();
            let events = vec(event(kind, nodes, seconds * 1_000), 1..25);
            events.prop_map(move |events| {
                let mut events = events.concat();
                events.sort_by_key(|event| event.at);
                // A scenario file has no event after its end.
                for event in &mut events {
                    event.at = event.at.min(Micros::seconds(seconds));
                }
                Scenario {
                    nodes,
                    mix: mix.clone(),
                    seed: seed.into(),
                    duration: Micros::seconds(seconds),
                    latency: Micros::millis(latency),
                    loss: f64::from(loss) / 100.0,
                    duplicate: f64::from(duplicate) / 100.0,
                    in_order,
                    twins: kind == TWINS,
                    parameters: parameters.clone(),
                    events,
                }
            })
        },
    )
}

fn parameters(kind: usize) -> BoxedStrategy<Map<String, serde_json::Value>> {
    let map = |entries: Vec<(&str, Option<u64>)>| {
        let given =
            entries.into_iter().filter_map(|(name, value)| Some((name.to_owned(), json!(value?))));
        given.collect::<Map<_, _>>()
    };
    match kind {
        RETENTION => (60_000u64..120_000)
            .prop_map(move |time| map(vec![("tombstoneRetention", Some(time))]))
            .boxed(),
        LIMITS => (prop::option::of(2u64..12), prop::option::of(2u64..8))
            .prop_map(move |(entries, tombstones)| {
                map(vec![("maxEntries", entries), ("maxTombstones", tombstones)])
            })
            .boxed(),
        LARGE => Just(map(vec![("fanout", Some(1))])).boxed(),
        _ => Just(Map::new()).boxed(),
    }
}

/// One event, or a few that belong together.
fn event(kind: usize, nodes: usize, duration: u64) -> BoxedStrategy<Vec<ScenarioEvent>> {
    let Weights([writes, registrations, cuts, pauses, restarts, clocks]) = KINDS[kind];
    let (at, node) = (1..duration, 0..nodes);
    let lasts = prop_oneof![100u64..3_000, 2_000u64..30_000];
    let key = prop::sample::select(&KEYS[..]);
    let by_ms = match kind {
        CLOCKS => {
            prop_oneof![-5_000i64..5_000, -3_600_000i64..3_600_000, -200_000_000i64..200_000_000]
                .boxed()
        }
        _ => (-3_000i64..3_000).boxed(),
    };
    let by_ms = by_ms.prop_filter("a clock jumps", |by_ms| *by_ms != 0);
    let write = |node: usize, key: &str, value: Option<u64>| Write {
        node,
        key: key.to_owned(),
        value: value.map(|value| json!(value)),
        ..Write::default()
    };
    let single = |at: u64, write: Write| {
        vec![ScenarioEvent {
            at: Micros::millis(at),
            write: Some(write),
            ..ScenarioEvent::default()
        }]
    };
    let fault = |at: u64, lasts: u64, event: ScenarioEvent| {
        let (at, until) = (Micros::millis(at), Some(Micros::millis(at + lasts)));
        vec![ScenarioEvent { at, until, ..event }]
    };
    let value = any::<u16>().prop_map(u64::from);
    let times = (at.clone(), lasts);
    let all: Vec<(u32, BoxedStrategy<Vec<ScenarioEvent>>)> = vec![
        (
            writes * 4,
            (at.clone(), node.clone(), key.clone(), value.clone())
                .prop_map(move |(at, node, key, value)| single(at, write(node, key, Some(value))))
                .boxed(),
        ),
        (
            writes * 3,
            (at.clone(), node.clone(), key.clone())
                .prop_map(move |(at, node, key)| single(at, write(node, key, None)))
                .boxed(),
        ),
        // Many keys at once, of which some are deleted soon.
        (
            writes,
            (at.clone(), node.clone(), 2usize..200, prop::bool::weighted(0.5))
                .prop_map(move |(at, node, keys, deletes)| {
                    let many = |value| Write { keys: Some(keys), ..write(node, "many", value) };
                    let mut events = single(at, many(Some(1)));
                    events.extend(single(at + 1, many(None)).into_iter().filter(|_| deletes));
                    events
                })
                .boxed(),
        ),
        // All nodes write a key in the same millisecond.
        (
            writes,
            (at.clone(), key.clone())
                .prop_map(move |(at, key)| {
                    (0..nodes)
                        .flat_map(|node| single(at, write(node, key, Some(node as u64))))
                        .collect()
                })
                .boxed(),
        ),
        (
            registrations * 8,
            (at.clone(), node.clone(), key.clone(), value)
                .prop_map(move |(at, node, key, value)| {
                    single(at, Write { registered: true, ..write(node, key, Some(value)) })
                })
                .boxed(),
        ),
        (
            cuts * 8,
            (times.clone(), 1usize..(1 << nodes) - 1)
                .prop_map(move |((at, lasts), island)| {
                    let cut = (0..nodes).filter(|node| island >> node & 1 == 1).collect();
                    fault(at, lasts, ScenarioEvent { cut, ..ScenarioEvent::default() })
                })
                .boxed(),
        ),
        (
            pauses * 8,
            (times.clone(), node.clone())
                .prop_map(move |((at, lasts), node)| {
                    fault(
                        at,
                        lasts,
                        ScenarioEvent { pause: vec![node], ..ScenarioEvent::default() },
                    )
                })
                .boxed(),
        ),
        (
            restarts * 3,
            (times.clone(), node.clone())
                .prop_map(move |((at, lasts), node)| {
                    fault(at, lasts, ScenarioEvent { kill: vec![node], ..ScenarioEvent::default() })
                })
                .boxed(),
        ),
        // The seeds are gone for good, so after a partition the others have only their memory.
        (
            cuts,
            (at.clone(), 1usize..=3, any::<bool>())
                .prop_map(move |(at, seeds, separates)| {
                    let kill = (0..seeds.min(nodes - 2)).collect();
                    let cut = ScenarioEvent { cut: vec![nodes - 1], ..ScenarioEvent::default() };
                    let mut events = fault(at + 1, 10_000, cut);
                    events.retain(|_| separates);
                    let at = Micros::millis(at);
                    events.push(ScenarioEvent { at, kill, ..ScenarioEvent::default() });
                    events
                })
                .boxed(),
        ),
        // A node writes while it is alone, and stops soon after.
        (
            cuts * 2,
            (at.clone(), prop_oneof![2_500u64..4_000, 100u64..15_000], node.clone(), key.clone())
                .prop_map(move |(at, lasts, node, key)| {
                    let cut = ScenarioEvent { cut: vec![node], ..ScenarioEvent::default() };
                    let leave = ScenarioEvent { leave: vec![node], ..ScenarioEvent::default() };
                    let write = single(at + 1, write(node, key, Some(at)));
                    [fault(at, lasts, cut), write, fault(at + lasts + 2_000, 3_000, leave)].concat()
                })
                .boxed(),
        ),
        // Half of them stop directly after a write.
        (
            restarts * 5,
            (times.clone(), node.clone(), key, any::<bool>())
                .prop_map(move |((at, lasts), node, key, writes)| {
                    let mut events = single(at, write(node, key, Some(at)));
                    events.retain(|_| writes);
                    let leave = ScenarioEvent { leave: vec![node], ..ScenarioEvent::default() };
                    events.extend(fault(at, lasts, leave));
                    events
                })
                .boxed(),
        ),
        // The clock is right again later.
        (
            clocks * 8,
            (times, node, by_ms)
                .prop_map(move |((at, lasts), node, by_ms)| {
                    let step = |at: u64, by_ms: i64| ScenarioEvent {
                        at: Micros::millis(at),
                        clock: Some(ClockStep { node, by_ms }),
                        ..ScenarioEvent::default()
                    };
                    vec![step(at, by_ms), step(at + lasts, -by_ms)]
                })
                .boxed(),
        ),
    ];
    Union::new_weighted(all.into_iter().filter(|(weight, _)| *weight > 0).collect()).boxed()
}

/// Whether all clocks are right in the end: else nodes cannot agree.
fn has_right_clocks(of: &Scenario) -> bool {
    let steps = || of.events.iter().filter_map(|event| event.clock);
    (0..of.nodes).all(|node| {
        steps().filter(|step| step.node == node).map(|step| step.by_ms).sum::<i64>() == 0
    })
}

/// Schedules that are a little simpler.
pub(super) fn simpler(of: &Scenario) -> Vec<Scenario> {
    let mut all = Vec::new();
    let mut add = |change: &dyn Fn(&mut Scenario)| {
        let mut smaller = of.clone();
        change(&mut smaller);
        if smaller != *of && smaller.check().is_ok() && has_right_clocks(&smaller) {
            all.push(smaller);
        }
    };
    for at in 0..of.events.len() {
        add(&|scenario| drop(scenario.events.remove(at)));
        // A clock that is never wrong needs no correction.
        if let Some(ClockStep { node, by_ms }) = of.events[at].clock {
            let is_correction = |event: &ScenarioEvent| {
                event.clock.is_some_and(|step| step.node == node && step.by_ms == -by_ms)
            };
            if let Some(end) = of.events.iter().skip(at + 1).position(is_correction) {
                add(&|scenario| {
                    scenario.events.remove(at + 1 + end);
                    scenario.events.remove(at);
                });
            }
        }
    }
    add(&|scenario| scenario.nodes = (scenario.nodes - 1).max(2));
    add(&|scenario| scenario.loss = 0.0);
    add(&|scenario| scenario.duplicate = 0.0);
    add(&|scenario| scenario.latency = Micros::millis(5));
    add(&|scenario| scenario.in_order = true);
    add(&|scenario| scenario.twins = false);
    let round = |time: Micros| {
        let step = [10_000_000, 1_000_000, 100_000].into_iter().find(|step| time.0 >= 2 * step);
        Micros(step.map_or(time.0, |step| time.0 / step * step))
    };
    let last =
        of.events.iter().map(|event| event.until.unwrap_or(event.at)).max().unwrap_or_default();
    add(&|scenario| scenario.duration = round(last + Micros::seconds(1)).min(scenario.duration));
    for at in 0..of.events.len() {
        add(&|scenario| scenario.events[at].at = round(scenario.events[at].at));
        add(&|scenario| scenario.events[at].until = scenario.events[at].until.map(round));
        add(&|scenario| {
            if let Some(Write { keys: Some(keys), .. }) = &mut scenario.events[at].write {
                *keys = *keys / 2 + 1;
            }
        });
    }
    all
}
