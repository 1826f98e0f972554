//! The protocol without I/O, in virtual time: one case for each merge, digest and timeline vector.

use rand::seq::SliceRandom;
use serde_json::{Map, Value, json};

use crate::cases::adapter::shared::timelines::tell;
use crate::cases::adapter::shared::vectors::{case_checking, vector_case};
use crate::cases::seed::Seed;
use crate::cases::{Case, Needs};
use crate::implementation::Adapter;
use crate::spec::fixtures::{
    Digest, Expect, Merge, Timeline, Vector, WaitingTimeline, load, one_peer,
};
use crate::verdict::CaseError;
use crate::virtual_time::run_timeline;

/// Orders of a merge vector that are tried.
const ORDERS: usize = 24;

/// `repetitions` of each timeline, with different random seeds.
pub(crate) fn cases(seed: Seed, repetitions: usize) -> Vec<Case> {
    let run = move |rule: &str, vector: &WaitingTimeline, adapter: &mut dyn Adapter| {
        timeline(rule, vector, seed, repetitions, adapter)
    };
    let timelines = load::<WaitingTimeline>().0.into_iter().map(|vector| {
        let to_check = checked_by_steps(&vector);
        let is_conditional = needs_optional_feature(&vector.data.timeline);
        Case { is_conditional, ..case_checking(to_check, Needs::Core, vector, run) }
    });
    let merge = move |rule: &str, vector: &Merge, adapter: &mut dyn Adapter| {
        merge(rule, vector, seed, adapter)
    };
    let merges =
        load::<Merge>().0.into_iter().map(|vector| vector_case(Needs::Core, vector, merge));
    let digest_case =
        |vector| Case { is_conditional: true, ..vector_case(Needs::Core, vector, digest) };
    let digests = load::<Digest>().0.into_iter().map(digest_case);
    merges.chain(timelines).chain(digests).collect()
}

/// A node need not announce a lease, and an adapter need not have the operation `stop`.
fn needs_optional_feature(timeline: &Timeline) -> bool {
    timeline.config.contains_key("lease") || timeline.steps.iter().any(|step| step.stop)
}

/// Returns the requirement of each step of a timeline that expects something.
fn checked_by_steps(vector: &Vector<WaitingTimeline>) -> Vec<String> {
    let steps = vector.data.timeline.steps.iter();
    steps
        .filter(|step| step.expect.as_ref().is_some_and(|expect| *expect != Expect::default()))
        .map(|step| step.requirement.as_ref().unwrap_or(&vector.requirements[0]).clone())
        .collect()
}

/// Runs a timeline with several random seeds, the last of which is the largest valid seed.
fn timeline(
    rule: &str,
    vector: &WaitingTimeline,
    seed: Seed,
    repetitions: usize,
    adapter: &mut dyn Adapter,
) -> Result<(), CaseError> {
    let seeds = [seed.number("timeline"), seed.number("timeline again"), (1 << 53) - 1];
    let Timeline { config, wall, peers, .. } = &vector.timeline;
    for seed in seeds.into_iter().take(repetitions) {
        let mut config = config.clone();
        config.insert("randomSeed".to_owned(), json!(seed));
        run_timeline(adapter, rule, &config, *wall, peers, |runner| runner.run(vector))?;
    }
    Ok(())
}

fn merge(
    rule: &str,
    vector: &Merge,
    seed: Seed,
    adapter: &mut dyn Adapter,
) -> Result<(), CaseError> {
    for order in orders(vector.local_data.len(), seed) {
        run_timeline(adapter, rule, &vector.config, vector.wall, &one_peer(), |runner| {
            for _ in 0..2 {
                order.iter().try_for_each(|index| tell(runner, &vector.local_data[*index]))?;
                // A node may apply the limits of its store in its next tick.
                runner.check_within(runner.tolerance(), &vector.expect)?;
            }
            Ok(())
        })
        .map_err(|error| {
            error.map_actual(|actual| format!("{actual} (messages in the order {order:?})"))
        })?;
    }
    Ok(())
}

/// The given order, its reverse, and others by chance.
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

fn digest(rule: &str, vector: &Digest, adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    let mut is_offered = true;
    let result = run_timeline(adapter, rule, &vector.config, vector.wall, &one_peer(), |runner| {
        // One entry at a time always fits into a datagram.
        for (key, entry) in &vector.local_data {
            tell(runner, &Value::Object(Map::from_iter([(key.clone(), entry.clone())])))?;
        }
        for (prefix, wanted) in &vector.digests {
            let answer = match runner.ask("digest", json!({"prefix": prefix})) {
                Err(error) if error.is_unknown_op() => {
                    is_offered = false;
                    return Ok(());
                }
                answer => answer?,
            };
            runner
                .expect(format!("{wanted} for the prefix {prefix:?}"))
                .that(answer["digest"] == *wanted, answer["digest"].to_string())?;
        }
        Ok(())
    });
    if is_offered {
        result
    } else {
        Err(CaseError::Skipped("its adapter does not offer digest".to_owned()))
    }
}
