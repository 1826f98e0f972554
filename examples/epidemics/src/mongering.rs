//! Rumor mongering as in A. Demers et al., *Epidemic algorithms for replicated database
//! maintenance*, PODC 1987, section 1.4. A node contacts at most one random peer per round.

use clap::{Args, value_parser};
use simulation::random::Stream;

use crate::probability::{happens, parse_loss};
use crate::report::{Curve, Report, Row};
use crate::runs::Runs;

#[derive(Debug, Clone, Copy, Default, PartialEq, Args)]
pub struct Mongering {
    /// Stop spreading after K contacts with nodes that were already informed
    #[arg(short, conflicts_with_all = ["stories", "max_shares", "enthusiasm"], value_parser = value_parser!(u32).range(1..=1000))]
    k: Option<u32>,
    /// Count every contact toward K, including contacts with uninformed nodes
    #[arg(long, requires = "k")]
    blind: bool,
    /// Stop with probability 1/k each time instead of counting
    #[arg(long, requires = "k")]
    coin: bool,
    /// Spread by pull instead of push
    #[arg(long, requires = "k")]
    pull: bool,
    /// Fraction of messages that are lost; a lost message counts toward K
    #[arg(long, requires = "k", default_value_t = 0.0, value_parser = parse_loss)]
    loss: f64,
    /// Reproduce the three tables of the paper
    #[arg(long, conflicts_with_all = ["k", "stories", "max_shares", "enthusiasm"])]
    demers: bool,
}

struct Spread {
    /// The number of informed nodes at the start and after each round.
    know: Vec<u32>,
    tellings: f64,
}

/// A row of the paper's tables: the options blind, coin, pull and k, then the residue, the traffic
/// and the delay of the last delivery.
type Line = (bool, bool, bool, u32, [&'static str; 3]);

const TABLES: [Line; 13] = [
    (false, false, false, 1, ["0.18", "1.7", "16.8"]),
    (false, false, false, 2, ["0.037", "3.3", "16.9"]),
    (false, false, false, 3, ["0.011", "4.5", "17.4"]),
    (false, false, false, 4, ["0.0036", "5.6", "17.5"]),
    (false, false, false, 5, ["0.0012", "6.7", "17.7"]),
    (true, true, false, 1, ["0.96", "0.04", "38"]),
    (true, true, false, 2, ["0.20", "1.6", "33"]),
    (true, true, false, 3, ["0.060", "2.8", "32"]),
    (true, true, false, 4, ["0.021", "3.9", "32"]),
    (true, true, false, 5, ["0.008", "4.9", "32"]),
    (false, false, true, 1, ["3.1e-2", "2.7", "17.6"]),
    (false, false, true, 2, ["5.8e-4", "4.5", "15.4"]),
    (false, false, true, 3, ["4.0e-6", "6.1", "14.0"]),
];

impl Mongering {
    pub fn is_chosen(&self) -> bool {
        self.demers || self.k.is_some()
    }

    fn name(&self) -> String {
        format!(
            "{}, {}, {}, k = {}",
            if self.pull { "pull" } else { "push" },
            if self.blind { "blind" } else { "feedback" },
            if self.coin { "coin" } else { "counter" },
            self.k.unwrap_or(1)
        )
    }

    fn spread(&self, people: u32, stream: &mut Stream) -> Spread {
        let k = self.k.unwrap_or(1);
        let mut knows = vec![false; people as usize];
        // For each node that is spreading the rumor: its contacts that count toward k.
        let mut telling: Vec<Option<u32>> = vec![None; people as usize];
        (knows[0], telling[0]) = (true, Some(0));
        let mut spread = Spread { know: vec![1], tellings: 0.0 };
        while telling.iter().any(Option::is_some) {
            // For each node: the messages that it sent in this round, and whether any of them
            // informed a peer.
            let mut told = vec![(0, false); people as usize];
            let mut learn = Vec::new();
            for me in 0..people {
                if !self.pull && telling[me as usize].is_none() {
                    continue;
                }
                let peer = stream.other(people, me);
                let (teller, hearer) = if self.pull { (peer, me) } else { (me, peer) };
                let (teller, hearer) = (teller as usize, hearer as usize);
                if telling[teller].is_none() {
                    continue;
                }
                told[teller].0 += 1;
                if !knows[hearer] && !happens(self.loss, stream) {
                    told[teller].1 = true;
                    learn.push(hearer);
                }
            }
            for (count, (times, needed)) in telling.iter_mut().zip(told) {
                let Some(so_far) = count else { continue };
                spread.tellings += f64::from(times);
                // With feedback, a round counts at most once, and informing a peer resets the
                // counter.
                let counted = match (self.blind, needed) {
                    (true, _) => times,
                    (false, true) => {
                        *so_far = 0;
                        0
                    }
                    (false, false) => times.min(1),
                };
                *so_far += counted;
                let stops = match self.coin {
                    true => (0..counted).any(|_| stream.below(k) == 0),
                    false => *so_far >= k,
                };
                if stops {
                    *count = None;
                }
            }
            for hearer in learn {
                (knows[hearer], telling[hearer]) = (true, Some(0));
            }
            spread.know.push(knows.iter().filter(|knows| **knows).count() as u32);
        }
        spread
    }

    /// Returns the residue, the traffic and the last delay beside the paper's figures, and the
    /// curve of informed nodes.
    fn measure(&self, runs: &Runs) -> (Vec<Row>, Curve) {
        let people = runs.nodes.unwrap_or(1000);
        let all = runs.of(&self.name(), people, |stream| self.spread(people, stream));
        let rule = (self.blind, self.coin, self.pull, self.k.unwrap_or(1));
        let line =
            TABLES.iter().find(|(blind, coin, pull, k, _)| (*blind, *coin, *pull, *k) == rule);
        let is_table = people == 1000 && self.loss == 0.0;
        let paper = match line {
            Some((.., figures)) if is_table => *figures,
            _ => [""; 3],
        };
        let share = |count: u32| f64::from(count) / f64::from(people);
        let reached = |run: &Spread| run.know.last().copied().unwrap_or_default();
        let last = |run: &Spread| run.know.iter().position(|know| *know == reached(run));
        let rows = vec![
            Row::mean(
                "never hear (share)",
                paper[0],
                all.iter().map(|run| 1.0 - share(reached(run))),
            )
            .label("fraction never informed"),
            Row::mean(
                "tellings per person",
                paper[1],
                all.iter().map(|run| run.tellings / f64::from(people)),
            )
            .label("messages per node"),
            Row::mean(
                "rounds until the last one hears",
                paper[2],
                all.iter().filter_map(last).map(|it| it as u32),
            )
            .label("rounds until the last delivery"),
        ];
        let know = all.iter().map(|run| &run.know);
        (rows, Curve::by_rounds(self.name(), people, know))
    }

    pub fn report(&self, runs: &Runs) -> Report {
        let (mut rows, mut curves) = (Vec::new(), Vec::new());
        if self.demers {
            for (blind, coin, pull, k, _) in TABLES {
                let rule = Mongering { k: Some(k), blind, coin, pull, ..Mongering::default() };
                let (measured, curve) = rule.measure(runs);
                rows.extend(measured.into_iter().map(|row| Row {
                    name: format!("{}: {}", rule.name(), row.name),
                    label: format!("{}: {}", rule.name(), row.label),
                    ..row
                }));
                if k == 2 {
                    curves.push(curve);
                }
            }
        } else {
            let (measured, curve) = self.measure(runs);
            rows = measured;
            curves.push(curve);
        }
        Report {
            title: format!(
                "Rumor mongering among {} nodes, compared with Demers et al. (1987)",
                runs.nodes.unwrap_or(1000)
            ),
            rows,
            notes: vec![],
            x: "rounds",
            y: "fraction informed",
            logarithmic: false,
            curves,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Found;

    #[test]
    fn the_results_match_the_tables_of_the_paper() {
        let all = Mongering { demers: true, ..Mongering::default() };
        for row in all.report(&Runs::default()).rows {
            let Found::Sample(found) = row.found else { panic!("{row:?}") };
            let paper: f64 = row.published.parse().unwrap();
            // The paper's figures are rounded, and come from an unknown number of runs.
            let margin = 2.0 * found.error + 0.08 * paper + 2e-5;
            assert!((found.mean - paper).abs() <= margin, "{}: {found:?}, paper {paper}", row.name);
        }
    }
}
