//! The protocol without I/O, in virtual time: one case for each merge, digest and timeline vector.

use rand::seq::SliceRandom;
use serde_json::{Map, Value, json};

use crate::cases::adapter::shared::timelines::read_digest;
use crate::cases::adapter::shared::vectors::{vector_case, vector_case_checking, vectors};
use crate::cases::seed::Seed;
use crate::cases::{Case, Needs};
use crate::implementation::Adapter;
use crate::notation::values;
use crate::oracle::MAX_INTEGER;
use crate::spec::fixtures::{Digest, Expect, Kind, Merge, Timeline, Vector, one_peer};
use crate::spec::parameters;
use crate::trace::{Mark, Step, Trace};
use crate::verdict::CaseError;
use crate::virtual_time::{Medium, Narrator, run_script};

/// The most orders in which the messages of a merge vector are sent. Four messages have this many.
const ORDERS: usize = 24;
/// The `randomSeed` for merge and digest vectors, whose results do not depend on it.
const FIXED_RANDOM_SEED: u64 = 1;

/// Each timeline runs `repetitions` times, with different random seeds.
pub(crate) fn cases(seed: Seed, repetitions: usize) -> Vec<Case> {
    let mut cases = Vec::new();
    for vector in vectors::<Merge>() {
        cases.push(vector_case(Needs::Core, vector, plan_merge, move |rule, vector, adapter| {
            check_merge(rule, vector, seed, adapter)
        }));
    }
    for vector in vectors::<Timeline>() {
        cases.push(timeline_case(vector, seed, repetitions));
    }
    for vector in vectors::<Digest>() {
        let case = vector_case(Needs::Core, vector, plan_digests, check_digests);
        cases.push(Case { is_conditional: true, ..case });
    }
    cases
}

fn timeline_case(vector: Vector<Timeline>, seed: Seed, repetitions: usize) -> Case {
    let to_check = checked_by_steps(&vector);
    let is_conditional = needs_optional_feature(&vector.data);
    let has_keys = vector.data.config.contains_key("keys");
    let profiles = if has_keys { vec!["sealed"] } else { Vec::new() };

    let case =
        vector_case_checking(to_check, Needs::Core, vector, plan, move |rule, vector, adapter| {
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
        let script = merge_script(vector, &order);
        run_script(adapter, rule, &script, FIXED_RANDOM_SEED, |runner| {
            runner.run_at_once(&script)
        })?;
    }
    Ok(())
}

/// Returns the steps of a merge vector, with its messages in this order.
fn merge_script(vector: &Merge, order: &[usize]) -> Timeline {
    let interval = vector.config.get("gossipInterval").and_then(Value::as_u64);
    // A node may apply the limits of its store in its next tick.
    let tick = interval.unwrap_or_else(|| parameters::default("gossipInterval")).div_ceil(4);

    let mut steps = Vec::from_iter(order.iter().map(|index| gossip(&vector.local_data[*index])));
    steps.push(json!({"at": 0, "within": tick}));
    steps.extend_from_within(..);

    let mut script = script_of(&vector.config, vector.wall, &steps);
    for step in script.steps.iter_mut().filter(|step| step.receive.is_none()) {
        step.expect = Some(vector.expect.clone());
    }
    script
}

/// Returns the step in which the peer sends these entries.
fn gossip(entries: &Value) -> Value {
    let message = json!({"type": "GOSSIP", "data": {"localData": entries}});
    json!({"at": 0, "receive": {"from": one_peer()[0].address, "message": message}})
}

fn script_of(config: &Map<String, Value>, wall: u64, steps: &[Value]) -> Timeline {
    let timeline = json!({"config": config, "wall": wall, "steps": steps});
    Timeline::read(timeline).expect("the steps have the form of a timeline")
}

fn plan(rule: &str, script: &Timeline) -> Trace {
    Narrator { rule, script, medium: Medium::Adapter { random_seed: None } }.plan()
}

fn plan_merge(rule: &str, vector: &Merge) -> Trace {
    let given_order = Vec::from_iter(0..vector.local_data.len());
    let mut trace = plan(rule, &merge_script(vector, &given_order));
    let sentence =
        format!("all this is repeated on new nodes, with the GOSSIPs in up to {ORDERS} orders");
    trace.steps.push(Step::remark(sentence));
    trace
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
    vector: &Timeline,
    seed: Seed,
    repetitions: usize,
    adapter: &mut dyn Adapter,
) -> Result<(), CaseError> {
    let seeds = [seed.number("timeline"), seed.number("timeline again"), MAX_INTEGER];
    for seed in seeds.into_iter().take(repetitions) {
        run_script(adapter, rule, vector, seed, |runner| runner.run(vector))?;
    }
    Ok(())
}

/// Returns the requirement of each step of a timeline that expects something.
fn checked_by_steps(vector: &Vector<Timeline>) -> Vec<String> {
    let steps = vector.data.steps.iter();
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
    let script = digest_script(vector);
    let result = run_script(adapter, rule, &script, FIXED_RANDOM_SEED, |runner| {
        runner.run_at_once(&script)?;

        for (prefix, wanted) in &vector.digests {
            let Some(digest) = read_digest(runner, prefix)? else {
                is_offered = false;
                return Ok(());
            };
            let expected = format!("the digest of the prefix {prefix:?} to be {wanted}");
            runner.expect(expected).that(digest == *wanted, digest.to_string())?;
            runner.note_check(digest_claim(prefix, wanted));
        }
        Ok(())
    });

    if !is_offered {
        return Err(CaseError::Skipped("its adapter does not offer digest".to_owned()));
    }
    result
}

/// Returns the steps that fill the store. One entry at a time always fits into a datagram.
fn digest_script(vector: &Digest) -> Timeline {
    let steps = vector.local_data.iter().map(|(key, entry)| gossip(&json!({key: entry})));
    script_of(&vector.config, vector.wall, &Vec::from_iter(steps))
}

/// Completes the sentence "expect that …".
fn digest_claim(prefix: &str, digest: &Value) -> String {
    let prefix = values::string(prefix);
    match digest {
        Value::Null => format!("the prefix {prefix} has no entry below it, and so no digest"),
        _ => format!("the digest of the prefix {prefix} is {digest}"),
    }
}

fn plan_digests(rule: &str, vector: &Digest) -> Trace {
    let mut trace = plan(rule, &digest_script(vector));
    for (prefix, digest) in &vector.digests {
        let sentence = format!("expect that {}", digest_claim(prefix, digest));
        trace.steps.push(Step::check(Mark::NotJudged, sentence));
    }
    trace
}
