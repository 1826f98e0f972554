//! After any writes, partitions, crashes and clock errors, all nodes hold the same data.
//!
//! Each input is a random *schedule* of writes and faults, which 3 to 16 real state machines play
//! on a simulated network in virtual time. The oracle checks every datagram, and the cluster must
//! keep all invariants of `docs/search.md`. For example, the nodes end up with the same entries, no
//! accepted write is lost without a permitted reason, and no node invents an entry.
//!
//! The schedules are those of `mumbai-conformance search`, but with the keys and values on which
//! languages disagree, such as `__proto__`, `"\0"`, `-0.0` and `1e21`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::path::PathBuf;

use conformance_runner::cases::values::{names, values};
use conformance_runner::cluster::{Scenario, Support};
use conformance_runner::implementation::adapter::mixed::Mixed;
use conformance_runner::implementation::command::quote;
use conformance_runner::implementation::reference::Reference;
use conformance_runner::implementation::test_paths::scratch_directory;
use conformance_runner::oracle::{MAX_INTEGER, canonical};
use conformance_runner::search::{self, FOCUSES, FailingSchedule, Features};
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use serde_json::Value;

use crate::adapters;
use crate::runner::{self, Input, SHRINK_TIME};

/// The numbers of keys and values that are drawn for each schedule.
const KEYS: usize = 12;
const VALUES: usize = 16;
/// A value of this many bytes fits into an entry beside any of the keys.
const MAX_VALUE_SIZE: usize = 400;

/// Plays one schedule for each focus of the search, on nodes of these languages.
pub fn of(languages: &[Reference]) {
    let mut nodes = start(languages);
    let features = Features::of(&Support::of(&mut nodes).expect("adapters that work"));

    for input in runner::inputs(FOCUSES) {
        let schedule = draw(input, languages, features);
        match FailingSchedule::check(input.number, schedule, &mut nodes) {
            Ok(None) => {}
            Ok(Some(mut failure)) => {
                failure.minimize(&mut nodes, SHRINK_TIME);
                input.fail(report(&failure, input));
            }
            Err(problem) => input.fail(problem),
        }
    }
}

fn start(languages: &[Reference]) -> Mixed {
    let named_adapters =
        languages.iter().map(|language| (language.name().to_owned(), adapters::start(*language)));
    let nodes = Mixed::new(named_adapters.collect());

    for unavailable in languages.iter().filter_map(|language| language.unavailable_profile()) {
        // The test harness would hide what `eprintln!` prints in a test that passes.
        let _ = writeln!(std::io::stderr(), "{}", unavailable.advice);
    }
    nodes
}

fn draw(input: Input, languages: &[Reference], features: Features) -> Scenario {
    // The first nodes are the seed nodes, so each language gets its turn at the front.
    let mut mix = Vec::from_iter(languages.iter().map(|language| language.name().to_owned()));
    mix.rotate_left(input.number as usize % languages.len());

    let schedule = search::schedule(input.seed, input.number, mix, features).expect("a schedule");
    let (keys, values) = input.draw(&(awkward_keys(), awkward_values())).current();
    with_contents(schedule, keys, &values)
}

fn awkward_keys() -> impl Strategy<Value = Vec<String>> {
    let keys = names().prop_filter("an empty key", |key| !key.is_empty());
    btree_set(keys, KEYS).prop_map(Vec::from_iter).prop_shuffle()
}

fn awkward_values() -> impl Strategy<Value = Vec<Value>> {
    let is_short = |value: &Value| canonical(value).len() <= MAX_VALUE_SIZE;
    vec(values().prop_map(as_doubles).prop_filter("a long value", is_short), VALUES)
}

/// Converts large integers to doubles, because nodes refuse an integer whose digits would change.
fn as_doubles(value: Value) -> Value {
    match value {
        Value::Number(number) if number.as_i64().is_some_and(is_beyond_53_bits) => {
            number.as_f64().into()
        }
        Value::Array(items) => items.into_iter().map(as_doubles).collect(),
        Value::Object(fields) => {
            fields.into_iter().map(|(name, value)| (name, as_doubles(value))).collect()
        }
        other => other,
    }
}

fn is_beyond_53_bits(integer: i64) -> bool {
    integer.unsigned_abs() > MAX_INTEGER
}

/// Replaces a schedule's plain keys and small integers. Equal keys and values stay equal.
fn with_contents(mut schedule: Scenario, keys: Vec<String>, values: &[Value]) -> Scenario {
    let writes =
        Vec::from_iter(schedule.events.iter_mut().filter_map(|event| event.write.as_mut()));
    let plain_keys = BTreeSet::from_iter(writes.iter().map(|write| write.key.clone()));
    let new_keys = BTreeMap::from_iter(plain_keys.into_iter().zip(keys));

    for write in writes {
        write.key = new_keys[&write.key].clone();
        if let Some(integer) = write.value.as_ref().and_then(Value::as_u64) {
            write.value = Some(values[integer as usize % values.len()].clone());
        }
    }
    schedule
}

fn report(FailingSchedule { violation, scenario, .. }: &FailingSchedule, input: Input) -> String {
    let schedule = serde_json::to_string(scenario).expect("JSON");
    let name = format!("{}-{}-{}", scenario.mix.join("-"), input.seed, input.number);
    let file = save(&schedule, &name);

    format!(
        "{} is violated\n  expected {}\n  actual   {}\n\n\
         The smallest failing schedule found:\n{schedule}\n\n\
         To see each of its steps:\n  cargo run -p conformance -- simulate replay --steps {}",
        violation.requirement,
        violation.expected,
        violation.actual,
        quote(&file.to_string_lossy()),
    )
}

fn save(schedule: &str, name: &str) -> PathBuf {
    let directory = scratch_directory();
    let file = directory.join(format!("{name}.json"));
    std::fs::write(&file, schedule)
        .unwrap_or_else(|error| panic!("cannot write {}: {error}\n{schedule}", file.display()));
    file
}
