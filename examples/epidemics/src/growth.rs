//! "Gossip protocols are O(log n) convergent but resilient to failures" (L2233).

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
        let most = runs.nodes.unwrap_or(10_000).max(1000);
        let tenfold = |size: &u32| size.checked_mul(10);
        let sizes: Vec<u32> =
            std::iter::successors(Some(100), tenfold).take_while(|size| *size <= most).collect();
        let (mut rows, mut curves) = (Vec::new(), Vec::new());
        for (strategy, loss, claim) in [
            (Strategy::Push, 0.0, "O(log n) (L2233)"),
            (Strategy::Pull, 0.0, "O(log n) (L2233)"),
            (Strategy::PushPull, 0.0, "O(log n) (L2233)"),
            (Strategy::PushPull, self.loss, "resilient (L2233)"),
        ] {
            let rounds = |people| {
                let rumor = Rumor {
                    strategy,
                    people,
                    sources: 1,
                    fanout: self.fanout,
                    request: 1.0 - loss,
                    answer: 1.0 - loss,
                };
                let name = format!("growth {people}");
                runs.of(&name, people, |stream| rumor.spread(stream).len() as f64 - 1.0)
            };
            let name = match loss {
                0.0 => strategy.name().to_owned(),
                _ => format!("{}, {:.0} % lost", strategy.name(), 100.0 * loss),
            };
            let all: Vec<Vec<f64>> = sizes.iter().map(|size| rounds(*size)).collect();
            for (sizes, all) in sizes.windows(2).zip(all.windows(2)) {
                let label = format!("{name}: extra rounds from {} to {} nodes", sizes[0], sizes[1]);
                let name = format!("{name}: rounds more for {} than for {}", sizes[1], sizes[0]);
                let more = all[1].iter().zip(&all[0]).map(|(more, less)| more - less);
                rows.push(Row::mean(name, claim, more).label(label));
            }
            let samples = all.into_iter().map(Sample::of);
            let points = sizes.iter().map(|size| f64::from(*size)).zip(samples).collect();
            curves.push(Curve::new(name, points));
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
        // each plus a term that grows as log log n.
        for (row, theory) in [(1, 5.62), (3, 3.74), (5, 2.51)] {
            let Found::Sample(more) = report.rows[row].found else { panic!("{report:?}") };
            assert!((more.mean - theory).abs() < 0.6, "{:?}", report.rows[row]);
        }
    }
}
