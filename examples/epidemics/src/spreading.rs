//! Push, pull and push-pull (L69 to L201): the listings as printed, and corrected.
//!
//! As printed, pull asks only informed peers, and push-pull tells only uninformed peers, although a
//! real node cannot tell them apart. In the corrected model, each node picks its peers at random.

use clap::{Args, value_parser};
use simulation::random::Stream;

use crate::probability::{happens, parse_loss};
use crate::report::{Curve, Report, Row};
use crate::runs::Runs;

#[derive(Debug, Args)]
pub struct Spreading {
    /// Number of peers that each node contacts per round [default: depends on the model]
    #[arg(long, value_parser = value_parser!(u32).range(1..=1000))]
    fanout: Option<u32>,
    /// Fraction of messages that are lost [default: depends on the model]
    #[arg(long, value_parser = parse_loss)]
    loss: Option<f64>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Strategy {
    Push,
    Pull,
    PushPull,
}

/// A rumor that spreads in synchronous rounds. A node that hears the rumor can pass it on in the
/// next round.
#[derive(Debug, Clone, Copy)]
pub struct Rumor {
    pub strategy: Strategy,
    pub people: u32,
    /// The number of nodes that are informed at the start.
    pub sources: u32,
    pub fanout: u32,
    /// The probability that a pull request or a push arrives.
    pub request: f64,
    /// The probability that an answer arrives.
    pub answer: f64,
}

impl Rumor {
    /// Returns the number of informed nodes at the start and after each round, until all are
    /// informed.
    pub fn spread(&self, stream: &mut Stream) -> Vec<u32> {
        let mut peers = Vec::new();
        self.rounds(self.people, |knows, learn| {
            for me in 0..self.people {
                let i_know = knows[me as usize];
                let acts = match self.strategy {
                    Strategy::Push => i_know,
                    Strategy::Pull => !i_know,
                    Strategy::PushPull => true,
                };
                if !acts {
                    continue;
                }

                stream.others(self.people, me, self.fanout, &mut peers);
                for &peer in &peers {
                    let is_news = i_know != knows[peer as usize];
                    if !is_news || !happens(self.request, stream) {
                        continue;
                    }

                    if i_know {
                        learn.push(peer);
                    } else if happens(self.answer, stream) {
                        learn.push(me);
                    }
                }
            }
        })
    }

    /// Like [`Self::spread`], but follows the listing, which has its own fanouts and probabilities,
    /// and stops when 95% are informed.
    fn as_printed(&self, stream: &mut Stream) -> Vec<u32> {
        let mut chosen = Vec::new();
        // Draws distinct numbers below `count`, as the peers of an imaginary node numbered `count`.
        let mut sample = |count: u32, size, stream: &mut Stream| {
            stream.others(count + 1, count, size, &mut chosen);
            chosen.clone()
        };

        self.rounds(most(self.people), |knows, learn| {
            let (informed, ignorant): (Vec<u32>, Vec<u32>) =
                (0..self.people).partition(|person| knows[*person as usize]);

            match self.strategy {
                Strategy::Push => {
                    for _ in informed {
                        let targets = sample(self.people, 3, stream);
                        learn.extend(targets.iter().filter(|_| happens(0.7, stream)));
                    }
                }
                Strategy::Pull => {
                    learn.extend(ignorant.iter().filter(|_| happens(0.8, stream)));
                }
                Strategy::PushPull => {
                    for _ in informed {
                        let targets = sample(ignorant.len() as u32, 2, stream);
                        let told = targets.iter().filter(|_| happens(0.6, stream));
                        learn.extend(told.map(|target| ignorant[*target as usize]));
                    }

                    for &person in &ignorant {
                        let asks = happens(0.4, stream);
                        if asks && happens(0.7, stream) {
                            learn.push(person);
                        }
                    }
                }
            }
        })
    }

    /// Calls `round` until `goal` nodes are informed. Each call lists the nodes that it informs.
    fn rounds(&self, goal: u32, mut round: impl FnMut(&[bool], &mut Vec<u32>)) -> Vec<u32> {
        let mut knows: Vec<bool> = (0..self.people).map(|person| person < self.sources).collect();
        let mut counts = vec![self.sources.min(self.people)];
        let mut learn = Vec::new();

        while counts.last().is_some_and(|count| *count < goal) {
            round(&knows, &mut learn);
            for person in learn.drain(..) {
                knows[person as usize] = true;
            }
            counts.push(knows.iter().filter(|knows| **knows).count() as u32);
        }
        counts
    }

    /// Returns the contacts per newly informed node in the round that reaches 95%, if there is one.
    fn contacts_in_last_round(&self, run: &[u32]) -> Option<f64> {
        let last = rounds_until_most(run, self.people);
        let before = *run.get(last.checked_sub(1)?)?;
        let after = run[last];

        let active = match self.strategy {
            Strategy::Push => before,
            _ => self.people - before,
        };
        let contacts = f64::from(active) * f64::from(self.fanout);
        Some(contacts / f64::from(after - before))
    }
}

/// Returns 95% of `people`, rounded up.
fn most(people: u32) -> u32 {
    (u64::from(people) * 95).div_ceil(100) as u32
}

/// Returns the number of rounds until 95% of `people` are informed, given the counts of a run.
fn rounds_until_most(run: &[u32], people: u32) -> usize {
    run.iter().take_while(|informed| **informed < most(people)).count()
}

/// What the published text says about a strategy. A missing claim is empty.
#[derive(Default)]
struct Claims {
    rounds: &'static str,
    first_round: &'static str,
    last_round: &'static str,
}

impl Strategy {
    pub const fn name(self) -> &'static str {
        match self {
            Strategy::Push => "push",
            Strategy::Pull => "pull",
            Strategy::PushPull => "push-pull",
        }
    }

    const fn claims(self) -> Claims {
        match self {
            Strategy::Push => Claims {
                rounds: "4 to 5 (L103)",
                first_round: "",
                last_round: "inefficient (L110)",
            },
            Strategy::Pull => {
                Claims { rounds: "", first_round: "slow (L155)", last_round: "efficient (L155)" }
            }
            Strategy::PushPull => {
                Claims { rounds: "best of both (L166)", first_round: "", last_round: "" }
            }
        }
    }

    fn notes(self) -> Vec<&'static str> {
        match self {
            Strategy::Push => vec![
                "L78: the listing stops with a NameError, because it does not import random. This simulation corrects that.",
                "L110: true. Toward the end, most messages go to informed nodes.",
            ],
            Strategy::Pull => vec![
                "L128: the listing asks only informed peers, which a real node cannot identify. With random peers, pull starts slowly.",
            ],
            Strategy::PushPull => vec![
                "L174: the listing pushes only to uninformed peers and pulls only from informed peers, but a real node cannot tell them apart.",
            ],
        }
    }
}

impl Spreading {
    /// Returns the listing's parameters, overridden by the command line.
    fn rumor(&self, strategy: Strategy, people: u32) -> Rumor {
        let (sources, fanout, request, answer) = match strategy {
            Strategy::Push => (1, 3, 0.7, 1.0),
            Strategy::Pull => (3, 1, 1.0, 0.8),
            Strategy::PushPull => (1, 2, 0.6, 0.7),
        };
        Rumor {
            strategy,
            people,
            sources,
            fanout: self.fanout.unwrap_or(fanout),
            request: self.loss.map_or(request, |loss| 1.0 - loss),
            answer: self.loss.map_or(answer, |loss| 1.0 - loss),
        }
    }

    pub fn report(&self, strategy: Strategy, runs: &Runs) -> Report {
        let people = runs.nodes.unwrap_or(100);
        let rumor = self.rumor(strategy, people);
        let printed = runs.of("as printed", people, |stream| rumor.as_printed(stream));
        let corrected = runs.of("corrected", people, |stream| rumor.spread(stream));

        let claims = strategy.claims();
        let mut rows = Vec::new();
        for (variant, runs, claims) in
            [("as printed", &printed, &claims), ("corrected", &corrected, &Claims::default())]
        {
            let rounds = runs.iter().map(|run| rounds_until_most(run, people) as f64);
            let name = format!("rounds until 95 % know, {variant}");
            let label = format!("rounds until 95% are informed, {variant}");
            rows.push(Row::mean(name, claims.rounds, rounds).label(label));

            let informed = runs.iter().filter_map(|run| run.get(1).copied());
            let name = format!("know after the first round, {variant}");
            let label = format!("informed after the first round, {variant}");
            rows.push(Row::mean(name, claims.first_round, informed).label(label));
        }

        if strategy != Strategy::PushPull {
            let contacts = corrected.iter().filter_map(|run| rumor.contacts_in_last_round(run));
            rows.push(
                Row::mean("contacts for each who learns, at the end", claims.last_round, contacts)
                    .label("contacts per newly informed node in the last round"),
            );
        }

        let curve = |name, runs: &[Vec<u32>]| Curve::by_rounds(name, people, runs.iter());
        Report {
            title: format!(
                "{} gossip among {people} nodes ({} informed at the start), fanout {}, delivery rate {:.2} for requests and {:.2} for responses",
                strategy.name(),
                rumor.sources,
                rumor.fanout,
                rumor.request,
                rumor.answer
            ),
            rows,
            notes: strategy.notes(),
            x: "rounds",
            y: "fraction informed",
            logarithmic: false,
            curves: vec![
                curve("as printed, to 95 %", &printed).label("as printed, until 95% are informed"),
                curve("corrected", &corrected),
            ],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Sample;

    const PUBLISHED: Spreading = Spreading { fanout: None, loss: None };

    fn mean_rounds(goal: u32, run: impl Fn(&mut Stream) -> Vec<u32>) -> Sample {
        let runs = Runs { trials: Some(2000), ..Runs::default() };
        let rounds = |run: Vec<u32>| run.iter().position(|know| *know >= goal).unwrap() as u32;
        Sample::of(runs.of("test", 1, |stream| rounds(run(stream))))
    }

    #[test]
    fn the_printed_variants_need_as_many_rounds_as_the_python_listings() {
        for (strategy, expected) in
            [(Strategy::Push, 6.09), (Strategy::Pull, 2.19), (Strategy::PushPull, 3.07)]
        {
            let rumor = PUBLISHED.rumor(strategy, 100);
            let rounds = mean_rounds(95, |stream| rumor.as_printed(stream));
            assert!(
                (rounds.mean - expected).abs() < 2.0 * rounds.error + 0.01,
                "{strategy:?}: {rounds:?}"
            );
        }
    }

    #[test]
    fn the_rounds_until_all_are_informed_match_an_independent_simulation() {
        for (people, fanout, strategy, expected) in [
            (50, 1, Strategy::Push, 10.5),
            (50, 1, Strategy::Pull, 8.4),
            (50, 1, Strategy::PushPull, 5.7),
            (200, 3, Strategy::Push, 6.4),
            (200, 3, Strategy::Pull, 5.6),
            (200, 3, Strategy::PushPull, 4.1),
        ] {
            let rumor = Rumor { strategy, people, sources: 1, fanout, request: 1.0, answer: 1.0 };
            let rounds = mean_rounds(people, |stream| rumor.spread(stream));
            assert!((rounds.mean - expected).abs() < 0.25, "{rumor:?}: {rounds:?}");
        }
    }

    #[test]
    fn a_pull_needs_two_datagrams_and_a_push_one() {
        let lossy = Spreading { fanout: Some(1), loss: Some(0.5) };
        for (strategy, expected) in [(Strategy::Push, 2.0), (Strategy::Pull, 4.0)] {
            let pair = Rumor { sources: 1, ..lossy.rumor(strategy, 2) };
            let rounds = mean_rounds(2, |stream| pair.spread(stream));
            assert!(
                (rounds.mean - expected).abs() < 2.0 * rounds.error,
                "{strategy:?}: {rounds:?}"
            );
        }
    }
}
