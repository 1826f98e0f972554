//! "Gossip protocols are O(log n) convergent but resilient to failures" (L2233).
//!
//! This model tests that claim by counting the rounds until a rumor has reached all nodes, for 100
//! nodes, 1,000 nodes, and so on. L2233 means line 2233 of the text that spec/history.md names.

use clap::{Args, value_parser};

use crate::probability::parse_loss;
use crate::report::{Curve, Report, Row, Sample};
use crate::runs::Runs;
use crate::spreading::{Rumor, Strategy};

#[derive(Debug, Args)]
pub struct Growth {
    /// Number of peers that each node contacts per round
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..=1000))]
    fanout: u32,
    /// Fraction of messages that are lost, in the last of the four curves
    #[arg(long, default_value_t = 0.25, value_parser = parse_loss)]
    loss: f64,
}

impl Growth {
    pub fn report(&self, runs: &Runs) -> Report {
        let max_size = runs.nodes.unwrap_or(10_000).max(1000);
        let tenfold = |size: &u32| size.checked_mul(10);
        let sizes: Vec<u32> = std::iter::successors(Some(100), tenfold)
            .take_while(|size| *size <= max_size)
            .collect();

        let mut rows = Vec::new();
        let mut curves = Vec::new();
        for (strategy, loss, claim) in [
            (Strategy::Push, 0.0, "O(log n) (L2233)"),
            (Strategy::Pull, 0.0, "O(log n) (L2233)"),
            (Strategy::PushPull, 0.0, "O(log n) (L2233)"),
            (Strategy::PushPull, self.loss, "resilient (L2233)"),
        ] {
            let curve_name = match loss {
                0.0 => strategy.name().to_owned(),
                _ => format!("{}, {:.0} % lost", strategy.name(), 100.0 * loss),
            };
            let rounds: Vec<Vec<f64>> =
                sizes.iter().map(|size| self.rounds(strategy, loss, *size, runs)).collect();

            rows.extend(extra_rounds(&curve_name, claim, &sizes, &rounds));

            let samples = rounds.into_iter().map(Sample::of);
            let points = sizes.iter().map(|size| f64::from(*size)).zip(samples).collect();
            curves.push(Curve::new(curve_name, points));
        }

        Report {
            title: format!("Rounds until all nodes are informed, fanout {}", self.fanout),
            rows,
            notes: vec![
                "L2233: true. Each tenfold increase in size adds the same number of rounds, even with packet loss.",
                "In theory, push needs log2 10 + ln 10 = 5.6 extra rounds for ten times as many nodes (Pittel 1987).",
            ],
            x: "participants",
            y: "rounds until all are informed",
            logarithmic: true,
            curves,
        }
    }

    /// Returns the number of rounds until all nodes are informed, for each run.
    fn rounds(&self, strategy: Strategy, loss: f64, size: u32, runs: &Runs) -> Vec<f64> {
        let rumor = Rumor {
            strategy,
            people: size,
            sources: 1,
            fanout: self.fanout,
            request: 1.0 - loss,
            answer: 1.0 - loss,
        };
        let stream_name = format!("growth {size}");
        runs.of(&stream_name, size, |stream| {
            // The first count is from before the first round.
            let informed_counts = rumor.spread(stream);
            (informed_counts.len() - 1) as f64
        })
    }
}

/// Returns one row for each tenfold increase in size. `rounds` has the runs of each of the `sizes`.
fn extra_rounds(curve: &str, claim: &'static str, sizes: &[u32], rounds: &[Vec<f64>]) -> Vec<Row> {
    let mut rows = Vec::new();
    for larger in 1..sizes.len() {
        let smaller = larger - 1;
        let pairs = rounds[larger].iter().zip(&rounds[smaller]);
        let differences = pairs.map(|(in_larger, in_smaller)| in_larger - in_smaller);

        // The JSON output has the name, which must never change. Tables and charts show the label.
        let from = sizes[smaller];
        let to = sizes[larger];
        let name = format!("{curve}: rounds more for {to} than for {from}");
        let label = format!("{curve}: extra rounds from {from} to {to} nodes");
        rows.push(Row::mean(name, claim, differences).label(label));
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Found;

    #[test]
    fn ten_times_as_many_nodes_need_the_extra_rounds_that_theory_predicts() {
        let growth = Growth { fanout: 1, loss: 0.25 };
        let report = growth.report(&Runs::default());

        // Push needs log2 10 + ln 10 extra rounds. Pull needs log2 10 and push-pull needs log3 10,
        // each plus a term that grows as log log n. These rows compare 1,000 with 10,000 nodes.
        for (row, theory) in [(1, 5.62), (3, 3.74), (5, 2.51)] {
            let Found::Sample(extra) = report.rows[row].found else { panic!("{report:?}") };
            assert!((extra.mean - theory).abs() < 0.6, "{:?}", report.rows[row]);
        }
    }
}
