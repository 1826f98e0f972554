//! The notation in which reports show a test case: one line for each action or expectation, with a
//! mark, a time and a sentence.
//!
//! ```text
//!         1000 ms  p1 stops answering
//!   ok    7000 ms  expect that the member p1 is SUSPECT
//!   FAIL  7300 ms  expect that the member p1 is DEAD
//! ```

mod shortening;
pub mod values;

pub use shortening::shorten;

/// What a step is, and for an expectation, how it ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// An action, or an expectation that was not evaluated.
    None,
    /// An expectation that held.
    Held,
    /// The expectation that failed.
    Failed,
}

/// One action or expectation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub mark: Mark,
    /// Milliseconds since the case began, on the clock of its datagrams. Vectors have no time.
    pub at_ms: Option<u64>,
    pub sentence: String,
}

/// Returns one line for each step. A time is shown only where it changes.
pub fn lines(steps: &[Step]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut shown_time = None;
    for step in steps {
        let new_time = if step.at_ms == shown_time { None } else { step.at_ms };
        shown_time = step.at_ms.or(shown_time);

        let time = new_time.map(|ms| format!("{ms} ms")).unwrap_or_default();
        lines.push(line(step.mark, &time, &step.sentence));
    }
    lines
}

/// Puts a mark, a time and a sentence into their columns.
pub fn line(mark: Mark, time: &str, sentence: &str) -> String {
    let mark = match mark {
        Mark::None => "",
        Mark::Held => "ok",
        Mark::Failed => "FAIL",
    };
    format!("{mark:<4} {time:>9}  {sentence}")
}
