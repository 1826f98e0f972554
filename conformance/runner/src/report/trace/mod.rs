//! Turns a [`Trace`] into the lines of a report.

mod cutting;
mod names;
mod observed;
mod short;
mod shortening;

use std::fmt::Write as _;

pub(super) use self::short::{SENTENCE_COLUMN, ShortFailure};
use super::{Screen, datagram};
use crate::notation;
use crate::oracle::model::Finding;
use crate::run::{Outcome, Script};
use crate::trace::{Mark, Step, StepKind, Trace};
use crate::verdict::{Direction, KEPT, LoggedDatagram};

/// Returns the lines of a trace, with the setup whole and the other steps shortened. `whole`
/// completes the sentence "… 9 more steps, which …".
pub(super) fn shortened(trace: &Trace, whole: &str, screen: Screen) -> Vec<String> {
    let setup_length = trace.steps.iter().take_while(|step| step.kind == StepKind::Setup).count();
    let (setup, rest) = trace.steps.split_at(setup_length);
    let steps = [setup.to_vec(), shortening::shorten(rest, None, whole)].concat();

    let lines = notation::lines(&Trace { steps, ..trace.clone() });
    let cut = |line: &str| cutting::cut(line, screen);
    lines.iter().map(|text| Vec::from_iter(text.split('\n').map(cut)).join("\n")).collect()
}

/// Describes a finding of the model and the steps of the sequence that led to it, for standard
/// output.
pub fn describe_sequence(finding: &Finding, steps: &[Step]) -> String {
    let Finding { check, expected, actual, why, .. } = finding;
    let mut text = format!("{check}: {}\n", check.requirement().requirement().sentence);
    for line in shortened(&Trace::of(steps.to_vec()), "a replay shows", Screen::stdout()) {
        let _ = writeln!(text, "  {line}");
    }
    let why = why.as_ref().map(|why| format!("  why:      {why}\n")).unwrap_or_default();
    format!("{text}  expected: {expected}\n  actual:   {actual}\n{why}")
}

/// Returns the steps of a pass with their datagrams, if the run has kept them.
pub(super) fn lines_of_pass(outcome: &Outcome) -> Vec<String> {
    match &outcome.script {
        Some(script) if !outcome.is_problem() => lines_of_script(script),
        _ => Vec::new(),
    }
}

fn lines_of_script(Script { trace, datagrams }: &Script) -> Vec<String> {
    let as_step = |logged: &LoggedDatagram| {
        let arrow = if logged.direction == Direction::Sent { "→" } else { "←" };
        Step::action(format!("  {arrow} {}", datagram::without_time(logged))).at_ms(logged.at_ms)
    };
    let mut steps = merged(&trace.steps, datagrams.iter().map(as_step).collect());
    if datagrams.len() >= KEPT {
        let half = KEPT / 2;
        steps.push(Step::remark(format!(
            "note: a case keeps only its first and last {half} datagrams"
        )));
    }
    notation::step_lines(&steps)
}

/// Puts what was observed, which is in the order of time, among the steps. Within one millisecond,
/// it follows the actions, which cause it, and precedes the expectations, which are about it.
fn merged(steps: &[Step], mut observed: Vec<Step>) -> Vec<Step> {
    let has_time = steps.iter().any(|step| step.at.is_some());
    if !has_time {
        observed.iter_mut().for_each(|step| step.at = None);
    }

    let mut merged = Vec::new();
    let mut observed = observed.into_iter().peekable();
    let mut now = 0;
    for step in steps {
        now = step.ms().unwrap_or(now);
        let is_judged = step.is(Mark::Held) || step.is(Mark::Failed);
        let is_due = |seen: &Step| {
            let at = seen.ms().unwrap_or(now);
            at < now || (at == now && is_judged)
        };
        while let Some(seen) = observed.next_if(is_due) {
            merged.push(seen);
        }
        merged.push(step.clone());
    }
    merged.extend(observed);
    merged
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn datagrams_stand_between_the_action_and_the_expectation_of_their_time() {
        let steps = [Step::action("write").at_ms(5), Step::check(Mark::Held, "expect").at_ms(5)];
        let datagrams = [4, 5, 6].map(|at_ms| Step::action(format!("d{at_ms}")).at_ms(at_ms));

        let texts = merged(&steps, datagrams.to_vec()).into_iter().map(|step| step.text);
        assert_eq!(Vec::from_iter(texts), ["d4", "write", "d5", "expect", "d6"]);
    }
}
