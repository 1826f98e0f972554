//! Looks for the usual mistakes in an adapter, which would otherwise be taken for bugs of its node.
//!
//! A mistake fails `smoke`. In a run, the diagnosis is only advice, because it cannot always tell an
//! adapter from its node, and because an adapter with a mistake can still pass many cases.

mod conversation;
mod reporting;
mod rules;
mod settings;
mod timing;
mod values;

use self::conversation::{Conversation, Played, Stop};
pub(crate) use self::rules::Mistake;
use super::Adapter;

/// What speaks against the adapter in a test case that did not pass.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AdapterFindings {
    /// Says which field the adapter did not send in this test case.
    pub(crate) missing_field: Option<String>,
    /// What the diagnosis has found, which is the same for all test cases of a capability.
    pub(crate) mistakes: Vec<Mistake>,
}

/// How one step of the diagnosis ended.
pub(crate) enum StepResult {
    Passed,
    Found(Mistake),
    /// The step could not reach its check, for this reason.
    NotChecked(&'static str),
}

/// What a step checks, and the function that plays it on a new node.
type Step = (&'static str, fn(&mut Conversation<'_>) -> Played);

/// Each of these steps relies on those before it, and all other steps rely on all of them.
const BASIC_STEPS: [Step; 4] = [
    ("it runs a node's timers", timing::timers),
    ("it responds when the node is idle", timing::idleness),
    ("it pauses the node between requests", timing::pause),
    ("it keeps the two clocks apart", timing::clock_steps),
];

const OTHER_STEPS: [Step; 9] = [
    ("it reports the exact time of the next timer", timing::exact_wake),
    ("it reports a member that joins and falls silent", reporting::member),
    ("it reports an id conflict, a restart and clock skew", reporting::rare_events),
    ("it reports rejected datagrams and skipped entries", reporting::outcomes),
    ("it reports writes and deletions", reporting::writes),
    ("it reports the initial sync", reporting::initial_sync),
    ("it passes on the configuration", settings::configuration),
    ("it keeps two nodes apart", reporting::two_nodes),
    ("it responds after leave", reporting::after_leave),
];

/// Works like [`diagnose`] for an adapter with the operation `decode`.
pub(crate) fn diagnose_decoder(
    adapter: &mut dyn Adapter,
    report: &mut dyn FnMut(&str, &StepResult),
) -> Vec<Mistake> {
    let result = values::decoded(adapter);
    report("it decodes a value", &result);
    adapter.take_log();
    if let StepResult::Found(mistake) = result { vec![mistake] } else { Vec::new() }
}

/// Plays the steps on an adapter with the capability `core`, reports each step, and returns the
/// mistakes.
pub(crate) fn diagnose(
    adapter: &mut dyn Adapter,
    profiles: &[String],
    report: &mut dyn FnMut(&str, &StepResult),
) -> Vec<Mistake> {
    let mut mistakes: Vec<Mistake> = Vec::new();
    let steps = [&BASIC_STEPS[..], &OTHER_STEPS].concat();
    for (index, (name, play)) in steps.iter().enumerate() {
        let mistake = match Conversation::play(adapter, profiles, *play) {
            Ok(()) => {
                report(name, &StepResult::Passed);
                continue;
            }
            Err(Stop::NotChecked(why)) => {
                report(name, &StepResult::NotChecked(why));
                continue;
            }
            Err(Stop::Found(mistake)) => mistake,
        };

        let is_final = index < BASIC_STEPS.len() || mistake.affects_every_step();
        // Such a mistake has nothing to do with the step that happened to meet it.
        let name = if mistake.affects_every_step() { "it sends valid responses" } else { name };
        report(name, &StepResult::Found(mistake.clone()));
        mistakes.push(mistake);
        if is_final && index + 1 < steps.len() {
            report("the remaining steps", &StepResult::NotChecked("they rely on the step above"));
            break;
        }
    }

    // Otherwise the next test case would show this log as its own.
    adapter.take_log();
    mistakes
}

#[cfg(test)]
mod tests;
