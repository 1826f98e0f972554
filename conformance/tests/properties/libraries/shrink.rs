//! Makes a failing program smaller. Proptest would remove one step for each attempt, which is too
//! slow when an attempt takes a second.

use std::time::Instant;

use serde_json::{Value, json};

use super::application::Applications;
use super::failure::Failure;
use super::pace::Pace;
use super::player::play;
use super::program::{Joining, NodePlan, Program, Step};
use crate::runner::SHRINK_TIME;

/// Returns a smaller program that violates the same rule, or else the original.
pub fn shrink(
    original: Program,
    failure: Failure,
    applications: &Applications,
    pace: Pace,
) -> (Program, Failure) {
    let violation = |program: &Program, pace| {
        play(program, applications, pace).err().filter(|found| found.rule == failure.rule)
    };

    let deadline = Instant::now() + SHRINK_TIME;
    let smallest = simplify(original.clone(), |program| {
        Instant::now() < deadline && violation(program, pace.impatient()).is_some()
    });
    if smallest == original {
        return (original, failure);
    }

    // An impatient attempt can fail merely because the machine is busy.
    match violation(&smallest, pace) {
        Some(confirmed) => (smallest, confirmed),
        None => (original, failure),
    }
}

/// Removes ever shorter runs of steps, and then simplifies the settings, keys and values.
fn simplify(mut program: Program, still_fails: impl Fn(&Program) -> bool) -> Program {
    let attempt = |program: &mut Program, change: &dyn Fn(&mut Program)| {
        let mut simpler = program.clone();
        change(&mut simpler);
        if simpler != *program && still_fails(&simpler) {
            *program = simpler;
        }
    };

    let mut length = program.steps.len() + 1;
    while length > 1 {
        length = length.div_ceil(2);
        for end in (1..=program.steps.len()).rev().step_by(length) {
            let start = end.saturating_sub(length);
            attempt(&mut program, &|simpler| drop(simpler.steps.drain(start..end)));
        }
    }

    attempt(&mut program, &|simpler| simpler.joining = Joining::Seeds);
    attempt(&mut program, &use_default_settings);
    attempt(&mut program, &use_plain_keys_and_values);
    program
}

fn use_default_settings(program: &mut Program) {
    program.is_encrypted = false;
    program.metadata = Value::Null;
    for plan in program.nodes.values_mut() {
        *plan = NodePlan::default();
    }
}

/// Renames the keys to `k0`, `k1` and so on in their order, and makes each value a unique number.
fn use_plain_keys_and_values(program: &mut Program) {
    let keys = program.keys();
    let arguments = program.steps.iter_mut().flat_map(Step::arguments);
    for (number, (key, value)) in arguments.enumerate() {
        *key = format!("k{}", keys.partition_point(|other| other < key));
        if let Some(value) = value {
            *value = json!(number);
        }
    }
}
