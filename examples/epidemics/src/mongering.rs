//! Rumor mongering as in A. Demers et al., *Epidemic algorithms for replicated database
//! maintenance*, PODC 1987, section 1.4. A node contacts at most one random peer per round.
//!
//! A node that knows the rumor *tells* it until it loses interest. With *feedback*, only contacts
//! with informed nodes count toward that, and a *blind* node counts all contacts. A *counter* stops
//! the node after k such contacts, and a *coin* stops it with probability 1/k at each of them.
//!
//! The *residue* is the fraction of nodes that never hear the rumor, and the *traffic* is the
//! number of messages per node.

use clap::{Args, value_parser};
use simulation::random::Stream;

use crate::probability::{happens, parse_loss};
use crate::report::{Curve, Report, Row};
use crate::runs::Runs;

/// The size of the network in the paper, which is also the default.
const PAPER_NODES: u32 = 1000;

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

/// The results of one run.
struct Spread {
    /// The number of informed nodes at the start and after each round.
    informed: Vec<u32>,
    /// The number of messages in all rounds.
    messages: f64,
}

impl Spread {
    /// The number of informed nodes at the end.
    fn reached(&self) -> u32 {
        self.informed.last().copied().unwrap_or_default()
    }

    fn round_of_last_delivery(&self) -> Option<usize> {
        self.informed.iter().position(|informed| *informed == self.reached())
    }
}

/// What one node has done in a round.
#[derive(Clone, Copy, Default)]
struct Told {
    messages: u32,
    has_informed_a_peer: bool,
}

/// One of the paper's tables.
struct Table {
    blind: bool,
    coin: bool,
    pull: bool,
    /// For each k from 1: the residue, the traffic and the delay of the last delivery.
    figures: &'static [[&'static str; 3]],
}

const TABLES: [Table; 3] = [
    Table {
        blind: false,
        coin: false,
        pull: false,
        figures: &[
            ["0.18", "1.7", "16.8"],
            ["0.037", "3.3", "16.9"],
            ["0.011", "4.5", "17.4"],
            ["0.0036", "5.6", "17.5"],
            ["0.0012", "6.7", "17.7"],
        ],
    },
    Table {
        blind: true,
        coin: true,
        pull: false,
        figures: &[
            ["0.96", "0.04", "38"],
            ["0.20", "1.6", "33"],
            ["0.060", "2.8", "32"],
            ["0.021", "3.9", "32"],
            ["0.008", "4.9", "32"],
        ],
    },
    Table {
        blind: false,
        coin: false,
        pull: true,
        figures: &[["3.1e-2", "2.7", "17.6"], ["5.8e-4", "4.5", "15.4"], ["4.0e-6", "6.1", "14.0"]],
    },
];

impl Mongering {
    /// Whether the command line selects this model instead of the rumor among friends.
    pub fn is_chosen(&self) -> bool {
        self.demers || self.k.is_some()
    }

    fn k(&self) -> u32 {
        self.k.unwrap_or(1)
    }

    fn name(&self) -> String {
        format!(
            "{}, {}, {}, k = {}",
            if self.pull { "pull" } else { "push" },
            if self.blind { "blind" } else { "feedback" },
            if self.coin { "coin" } else { "counter" },
            self.k()
        )
    }

    /// Spreads a rumor from node 0, until no node tells it any longer.
    fn spread(&self, people: u32, stream: &mut Stream) -> Spread {
        let mut knows = vec![false; people as usize];
        // For each node that is spreading the rumor: its contacts that count toward k.
        let mut telling: Vec<Option<u32>> = vec![None; people as usize];
        knows[0] = true;
        telling[0] = Some(0);

        let mut spread = Spread { informed: vec![1], messages: 0.0 };
        while telling.iter().any(Option::is_some) {
            let (told, hearers) = self.contact_peers(&knows, &telling, stream);

            for (counter, told) in telling.iter_mut().zip(told) {
                if let Some(so_far) = *counter {
                    spread.messages += f64::from(told.messages);
                    *counter = self.next_counter(so_far, told, stream);
                }
            }

            for hearer in hearers {
                knows[hearer] = true;
                telling[hearer] = Some(0);
            }
            spread.informed.push(knows.iter().filter(|knows| **knows).count() as u32);
        }
        spread
    }

    /// Plays the contacts of one round. Returns what each node has told, and who hears the rumor.
    fn contact_peers(
        &self,
        knows: &[bool],
        telling: &[Option<u32>],
        stream: &mut Stream,
    ) -> (Vec<Told>, Vec<usize>) {
        let people = knows.len() as u32;
        let mut told = vec![Told::default(); knows.len()];
        let mut hearers = Vec::new();

        for me in 0..people {
            if !self.pull && telling[me as usize].is_none() {
                continue;
            }

            let peer = stream.other(people, me) as usize;
            let me = me as usize;
            let (teller, hearer) = if self.pull { (peer, me) } else { (me, peer) };
            if telling[teller].is_none() {
                continue;
            }

            told[teller].messages += 1;
            if !knows[hearer] && !happens(self.loss, stream) {
                told[teller].has_informed_a_peer = true;
                hearers.push(hearer);
            }
        }
        (told, hearers)
    }

    /// Returns a spreading node's counter after a round, or `None` if the node stops.
    fn next_counter(&self, so_far: u32, told: Told, stream: &mut Stream) -> Option<u32> {
        // With feedback, informing a peer resets the counter, and a round counts at most once.
        if !self.blind && told.has_informed_a_peer {
            return Some(0);
        }
        let counted = if self.blind { told.messages } else { told.messages.min(1) };
        let counter = so_far + counted;

        let stops = if self.coin {
            (0..counted).any(|_| stream.below(self.k()) == 0)
        } else {
            counter >= self.k()
        };
        if stops { None } else { Some(counter) }
    }

    /// Returns the paper's figures, if the paper has measured these options.
    fn published(&self, people: u32) -> Option<[&'static str; 3]> {
        if people != PAPER_NODES || self.loss != 0.0 {
            return None;
        }

        let table = TABLES.iter().find(|table| {
            table.blind == self.blind && table.coin == self.coin && table.pull == self.pull
        })?;
        table.figures.get(self.k() as usize - 1).copied()
    }

    /// Returns the residue, the traffic and the last delay beside the paper's figures, and the
    /// curve of informed nodes.
    fn measure(&self, runs: &Runs) -> (Vec<Row>, Curve) {
        let people = runs.nodes.unwrap_or(PAPER_NODES);
        let all = runs.of(&self.name(), people, |stream| self.spread(people, stream));

        let residues = all.iter().map(|run| 1.0 - f64::from(run.reached()) / f64::from(people));
        let traffic = all.iter().map(|run| run.messages / f64::from(people));
        let delays =
            all.iter().filter_map(Spread::round_of_last_delivery).map(|round| round as u32);

        let [paper_residue, paper_traffic, paper_delay] = self.published(people).unwrap_or([""; 3]);
        let rows = vec![
            Row::mean("never hear (share)", paper_residue, residues)
                .label("fraction never informed"),
            Row::mean("tellings per person", paper_traffic, traffic).label("messages per node"),
            Row::mean("rounds until the last one hears", paper_delay, delays)
                .label("rounds until the last delivery"),
        ];

        let informed = all.iter().map(|run| &run.informed);
        (rows, Curve::by_rounds(self.name(), people, informed))
    }

    pub fn report(&self, runs: &Runs) -> Report {
        let (rows, curves) = if self.demers {
            reproduce_tables(runs)
        } else {
            let (rows, curve) = self.measure(runs);
            (rows, vec![curve])
        };

        Report {
            title: format!(
                "Rumor mongering among {} nodes, compared with Demers et al. (1987)",
                runs.nodes.unwrap_or(PAPER_NODES)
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

/// Measures every line of the paper's tables. Each table gets one curve, for k = 2.
fn reproduce_tables(runs: &Runs) -> (Vec<Row>, Vec<Curve>) {
    let mut rows = Vec::new();
    let mut curves = Vec::new();
    for Table { blind, coin, pull, figures } in TABLES {
        for k in 1..=figures.len() as u32 {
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
    }
    (rows, curves)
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
