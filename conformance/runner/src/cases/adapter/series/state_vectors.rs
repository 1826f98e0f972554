//! The protocol without I/O, in virtual time: one case for each merge, digest and timeline vector.

use rand::seq::SliceRandom;
use serde_json::json;

use crate::cases::adapter::shared::timelines::{read_digest, send_entries};
use crate::cases::adapter::shared::vectors::{vector_case, vector_case_checking, vectors};
use crate::cases::seed::Seed;
use crate::cases::{Case, Needs};
use crate::implementation::Adapter;
use crate::oracle::MAX_INTEGER;
use crate::spec::fixtures::{Digest, Expect, Merge, Timeline, Vector, WaitingTimeline, one_peer};
use crate::verdict::CaseError;
use crate::virtual_time::{TimelineRunner, run_timeline};

/// The most orders in which the messages of a merge vector are sent.
const ORDERS: usize = 24;

/// Each timeline runs `repetitions` times, with different random seeds.
pub(crate) fn cases(seed: Seed, repetitions: usize) -> Vec<Case> {
    let mut cases = Vec::new();
    for vector in vectors::<Merge>() {
        cases.push(vector_case(Needs::Core, vector, move |rule, vector, adapter| {
            check_merge(rule, vector, seed, adapter)
        }));
    }
    for vector in vectors::<WaitingTimeline>() {
        cases.push(timeline_case(vector, seed, repetitions));
    }
    for vector in vectors::<Digest>() {
        let case = vector_case(Needs::Core, vector, check_digests);
        cases.push(Case { is_conditional: true, ..case });
    }
    cases
}

fn timeline_case(vector: Vector<WaitingTimeline>, seed: Seed, repetitions: usize) -> Case {
    let to_check = checked_by_steps(&vector);
    let is_conditional = needs_optional_feature(&vector.data.timeline);
    let has_keys = vector.data.timeline.config.contains_key("keys");
    let profiles = if has_keys { vec!["sealed"] } else { Vec::new() };

    let case = vector_case_checking(to_check, Needs::Core, vector, move |rule, vector, adapter| {
        check_timeline(rule, vector, seed, repetitions, adapter)
    });
    Case { is_conditional, profiles, ..case }
}

/// A peer sends the vector's entries, and then sends them all again. Whatever their order, the node
/// must have the expected store both times. Each order gets a new node.
fn check_merge(
    rule: &str,
    vector: &Merge,
    seed: Seed,
    adapter: &mut dyn Adapter,
) -> Result<(), CaseError> {
    for order in orders(vector.local_data.len(), seed) {
        let send_twice = |runner: &mut TimelineRunner<'_>| {
            for _ in 0..2 {
                for &index in &order {
                    send_entries(runner, &vector.local_data[index])?;
                }
                // A node may apply the limits of its store in its next tick.
                runner.check_within(runner.tolerance(), &vector.expect)?;
            }
            Ok(())
        };

        let result =
            run_timeline(adapter, rule, &vector.config, vector.wall, &one_peer(), send_twice);
        result.map_err(|error| {
            error.map_actual(|actual| format!("{actual} (messages in the order {order:?})"))
        })?;
    }
    Ok(())
}

/// Returns the given order, its reverse, and random orders, without duplicates.
fn orders(count: usize, seed: Seed) -> Vec<Vec<usize>> {
    let mut rng = seed.rng("merge: orders");
    let given: Vec<usize> = (0..count).collect();
    let mut orders = vec![given.clone(), given.iter().rev().copied().collect()];
    for _ in orders.len()..ORDERS {
        let mut order = given.clone();
        order.shuffle(&mut rng);
        orders.push(order);
    }

    orders.sort();
    orders.dedup();
    orders
}

/// Runs a timeline with several random seeds, the last of which is the largest valid seed.
fn check_timeline(
    rule: &str,
    vector: &WaitingTimeline,
    seed: Seed,
    repetitions: usize,
    adapter: &mut dyn Adapter,
) -> Result<(), CaseError> {
    let seeds = [seed.number("timeline"), seed.number("timeline again"), MAX_INTEGER];
    let Timeline { config, wall, peers, .. } = &vector.timeline;
    for seed in seeds.into_iter().take(repetitions) {
        let mut config = config.clone();
        config.insert("randomSeed".to_owned(), json!(seed));
        run_timeline(adapter, rule, &config, *wall, peers, |runner| runner.run(vector))?;
    }
    Ok(())
}

/// Returns the requirement of each step of a timeline that expects something.
fn checked_by_steps(vector: &Vector<WaitingTimeline>) -> Vec<String> {
    let steps = vector.data.timeline.steps.iter();
    steps
        .filter(|step| step.expect.as_ref().is_some_and(|expect| *expect != Expect::default()))
        .map(|step| step.requirement.as_ref().unwrap_or(&vector.requirements[0]).clone())
        .collect()
}

/// A node need not announce a lease, and an adapter need not have the operation `stop`.
fn needs_optional_feature(timeline: &Timeline) -> bool {
    timeline.config.contains_key("lease") || timeline.steps.iter().any(|step| step.stop)
}

/// A peer sends the vector's entries. The node must then have the expected digest for each prefix.
fn check_digests(rule: &str, vector: &Digest, adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    let mut is_offered = true;
    let result = run_timeline(adapter, rule, &vector.config, vector.wall, &one_peer(), |runner| {
        // One entry at a time always fits into a datagram.
        for (key, entry) in &vector.local_data {
            send_entries(runner, &json!({key: entry}))?;
        }

        for (prefix, wanted) in &vector.digests {
            let Some(digest) = read_digest(runner, prefix)? else {
                is_offered = false;
                return Ok(());
            };
            let expected = format!("{wanted} for the prefix {prefix:?}");
            runner.expect(expected).that(digest == *wanted, digest.to_string())?;
        }
        Ok(())
    });

    if !is_offered {
        return Err(CaseError::Skipped("its adapter does not offer digest".to_owned()));
    }
    result
}
