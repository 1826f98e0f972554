//! The notation in which reports show a whole [`Trace`]: one line for each step, with a mark, a
//! time and a sentence.
//!
//! ```text
//!         1000 ms  p1 stops answering
//!   ok    7000 ms  expect that the member p1 is SUSPECT
//!   FAIL  7300 ms  expect that the member p1 is DEAD
//! ```

pub mod values;

use crate::trace::{Mark, Step, StepKind, Trace};

/// The column at which the sentence of a step begins.
pub const SENTENCE_COLUMN: usize = 16;

/// Returns one line for each step, followed by the notes.
pub fn lines(trace: &Trace) -> Vec<String> {
    let mut lines = step_lines(&trace.steps);
    lines.extend_from_slice(&trace.notes);
    lines
}

/// Returns one line for each step. A time is shown only where it changes.
pub fn step_lines(steps: &[Step]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut shown_time = None;
    for step in steps {
        let new_time = if step.at == shown_time { None } else { step.at };
        shown_time = step.at.or(shown_time);

        let time = new_time.map_or_default(|at| at.to_string());
        let mark = match step.kind {
            StepKind::Check(Mark::Held) => "ok",
            StepKind::Check(Mark::Failed) => "FAIL",
            _ => "",
        };
        lines.push(format!("{mark:<4} {time:>9}  {}", step.text));
    }
    lines
}
