//! `run --timings`: where the time of a run went.

use std::cmp::Reverse;
use std::fmt::Write as _;

use crate::cases::Needs;
use crate::run::{Outcome, Results};

/// How many of the slowest cases are listed.
const SLOWEST: usize = 10;

/// Renders the time of each phase for each implementation, and the slowest test cases.
pub fn render(results: &Results) -> String {
    let mut text = String::from("Where the time went (implementations run at the same time):\n");
    for timing in &results.timings {
        let name = &timing.implementation;
        let own = results.outcomes.iter().filter(|outcome| outcome.implementation == *name);
        let (over_udp, through_adapter): (Vec<&Outcome>, Vec<&Outcome>) =
            own.partition(|outcome| outcome.needs == Needs::Wire);
        let retried =
            results.retried().filter(|(outcome, _)| outcome.implementation == *name).count();
        let setup = &timing.setup;

        let _ = writeln!(
            text,
            "  {name}\n    {:>7.1} s  build\n    {:>7.1} s  {} cases through the adapter\n    \
             {:>7.1} s  {} cases over UDP: {} processes needed {:.1} s to start, {retried} cases \
             passed after a retry",
            setup.build.as_secs_f64(),
            timing.adapter.as_secs_f64(),
            through_adapter.len(),
            timing.udp.as_secs_f64(),
            over_udp.len(),
            setup.processes,
            setup.starting.as_secs_f64(),
        );
    }

    let mut slowest: Vec<&Outcome> = results.outcomes.iter().collect();
    slowest.sort_by_key(|outcome| Reverse(outcome.took));
    text.push_str("  slowest cases\n");
    for outcome in slowest.into_iter().take(SLOWEST) {
        let took = outcome.took.as_secs_f64();
        let through = outcome.needs.route();
        let _ = writeln!(
            text,
            "    {took:>7.1} s  {} {through} {}",
            outcome.implementation, outcome.case
        );
    }
    text
}
