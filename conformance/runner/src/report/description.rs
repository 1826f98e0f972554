//! Describes one outcome as text, for the final report and for the progress of a run.

use super::Screen;
use super::block::block;
use super::facts::{self, Depth};
use crate::run::Outcome;

/// Returns a heading, followed by the facts about an outcome.
pub(super) fn describe(outcome: &Outcome, depth: Depth) -> String {
    describe_on(Screen::default(), outcome, depth)
}

pub(super) fn describe_on(screen: Screen, outcome: &Outcome, depth: Depth) -> String {
    let is_verbose = outcome.invocation.options.is_verbose;
    let depth = if is_verbose && depth == Depth::Normal { Depth::Full } else { depth };
    block(screen, &heading(outcome), &facts::of(outcome, depth, screen))
}

/// Returns a line such as `FAIL my-node MGP1-JSN-004/datagrams`.
pub(super) fn heading(outcome: &Outcome) -> String {
    format!("{} {}", outcome.status().name().to_uppercase(), outcome.title())
}
