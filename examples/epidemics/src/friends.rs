//! Rumors that spread among friends (L378 to L574).
//!
//! As printed, a person has one state for all stories (L393), so a person who has shared one story
//! often enough stops sharing every story. The corrected model keeps one state per story.

use clap::{Args, value_parser};
use simulation::random::Stream;

use crate::mongering::Mongering;
use crate::probability::{happens, parse_probability};
use crate::report::{Curve, Report, Row};
use crate::runs::Runs;

#[derive(Debug, Args)]
pub struct Rumor {
    /// Number of stories that start at once
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..=6))]
    stories: u32,
    /// Maximum number of times that a person shares a story
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=1000))]
    max_shares: u32,
    /// Range of the probability with which a person tells a friend
    #[arg(long, num_args = 2, value_names = ["MIN", "MAX"], value_parser = parse_probability, default_values_t = [0.3, 0.9])]
    enthusiasm: Vec<f64>,
    #[command(flatten)]
    mongering: Mongering,
}

struct Person {
    enthusiasm: f64,
    friends: Vec<u32>,
}

#[derive(Debug, PartialEq)]
enum End {
    EverybodyHeard,
    NobodyTells,
    OutOfRounds,
}

struct Evening {
    end: End,
    /// The fraction of people who have heard a story, averaged over the stories, at the start and
    /// after each round.
    heard: Vec<f64>,
    /// How often a person who has fallen silent knows a story but has never shared it.
    silenced: u32,
}

/// Creates people who each have 5 to 15 random friends.
fn people(count: u32, enthusiasm: &[f64], stream: &mut Stream) -> Vec<Person> {
    let person = |me| {
        let enthusiasm = stream.between(enthusiasm[0], enthusiasm[1]);
        let (friends, mut chosen) = (5 + stream.below(11), Vec::new());
        stream.others(count, me, friends, &mut chosen);
        Person { enthusiasm, friends: chosen }
    };
    (0..count).map(person).collect()
}

/// Returns the clustering coefficient: the probability that two friends of a person are friends
/// themselves.
fn clustering(people: &[Person]) -> f64 {
    let friends = |one: u32, other| people[one as usize].friends.contains(&other);
    let (mut pairs, mut close) = (0, 0);
    for person in people {
        for (index, &one) in person.friends.iter().enumerate() {
            for &other in &person.friends[..index] {
                pairs += 1;
                close += u32::from(friends(one, other) || friends(other, one));
            }
        }
    }
    f64::from(close) / f64::from(pairs)
}

impl Rumor {
    fn evening(&self, people: &[Person], corrected: bool, stream: &mut Stream) -> Evening {
        let count = people.len() as u32;
        let mut chosen = Vec::new();
        // For each story and person: how often the person has shared the story, or `None` if the
        // person has not heard it.
        let mut shared = vec![vec![None; people.len()]; self.stories as usize];
        let mut silent = vec![false; people.len()];
        for story in &mut shared {
            stream.others(count + 1, count, 2, &mut chosen);
            for source in &chosen {
                story[*source as usize] = Some(0);
            }
        }
        let mut heard = Vec::new();
        let end = loop {
            let knows = shared.iter().flatten().filter(|shares| shares.is_some()).count();
            heard.push(knows as f64 / f64::from(count * self.stories));
            let all_heard =
                || (0..people.len()).all(|it| shared.iter().any(|story| story[it].is_some()));
            if !corrected && heard.len() > 1 && all_heard() {
                break End::EverybodyHeard;
            }
            if !corrected && heard.len() > 15 {
                break End::OutOfRounds;
            }
            let tells = |story: &[Option<u32>], silent: &[bool], person: usize| {
                let willing = story[person].is_some_and(|shares| shares < self.max_shares);
                willing && !silent[person]
            };
            let tellers: Vec<usize> = (0..people.len())
                .filter(|person| shared.iter().any(|story| tells(story, &silent, *person)))
                .collect();
            if tellers.is_empty() {
                break End::NobodyTells;
            }
            for person in tellers {
                let Person { enthusiasm, friends } = &people[person];
                for story in &mut shared {
                    if !tells(story, &silent, person) {
                        continue;
                    }
                    let known = friends.len() as u32;
                    stream.others(known + 1, known, 3, &mut chosen);
                    for friend in chosen.iter().map(|index| friends[*index as usize] as usize) {
                        if story[friend].is_none() && happens(*enthusiasm, stream) {
                            story[friend] = Some(0);
                            silent[friend] = false;
                        }
                    }
                    let shares = story[person].map_or(1, |shares| shares + 1);
                    story[person] = Some(shares);
                    if !corrected && shares >= self.max_shares {
                        silent[person] = true;
                    }
                }
            }
        };
        let never_told = |story: &Vec<Option<u32>>| {
            let people = story.iter().zip(&silent);
            people.filter(|(shares, silent)| **silent && **shares == Some(0)).count() as u32
        };
        Evening { end, heard, silenced: shared.iter().map(never_told).sum() }
    }

    pub fn report(&self, runs: &Runs) -> Report {
        if self.mongering.is_chosen() {
            return self.mongering.report(runs);
        }
        let count = runs.nodes.unwrap_or(200);
        let all = runs.of("circle", count, |stream| {
            let people = people(count, &self.enthusiasm, stream);
            // Both variants use the same random numbers.
            let printed = self.evening(&people, false, &mut stream.clone());
            (clustering(&people), (printed, self.evening(&people, true, stream)))
        });
        let (close, (printed, corrected)): (Vec<_>, (Vec<_>, Vec<_>)) = all.into_iter().unzip();
        let missed = |runs: &[Evening]| -> Vec<f64> {
            let last = runs.iter().filter_map(|evening| evening.heard.last());
            last.map(|heard| 100.0 * (1.0 - heard)).collect()
        };
        let ended = |name: &str, claim, end| {
            Row::count(name, claim, &printed, |evening| evening.end == end)
        };
        let close = close.iter().map(|close| 100.0 * close);
        let mut rows = vec![
            Row::mean("friends of one person who are friends", "small world (L477)", close)
                .label("clustering coefficient of the friendships")
                .unit("%"),
            ended(
                "ends as printed: nobody tells any more",
                "natural decay (L569)",
                End::NobodyTells,
            )
            .label("ends because nobody is spreading, as printed"),
            ended("ends as printed: all have heard something", "", End::EverybodyHeard)
                .label("ends because everyone has heard a story, as printed"),
            ended("ends as printed: 15 rounds are over", "", End::OutOfRounds)
                .label("ends at the limit of 15 rounds, as printed"),
            Row::mean("never hear a story, as printed", "", missed(&printed))
                .label("people whom a story never reaches, as printed")
                .unit("%"),
            Row::mean("never hear a story, corrected", "", missed(&corrected))
                .label("people whom a story never reaches, corrected")
                .unit("%"),
        ];
        if self.stories > 1 {
            let silenced = printed.iter().map(|evening| evening.silenced);
            rows.push(Row::mean(
                "stories silenced by another one, as printed",
                "none (L385)",
                silenced,
            ));
        }
        let curve = |name, runs: &[Evening]| {
            Curve::by_rounds(name, 1, runs.iter().map(|evening| &evening.heard))
        };
        Report {
            title: format!(
                "Rumors among {count} friends (stories: {}, maximum shares per person: {}), with an enthusiasm of {} to {}",
                self.stories, self.max_shares, self.enthusiasm[0], self.enthusiasm[1]
            ),
            rows,
            notes: vec![
                "L477: friends are drawn at random. A small-world network has a clustering coefficient of up to two thirds.",
                "L569: in the corrected model, every rumor dies out. Some people never hear it, so rumor mongering needs anti-entropy.",
            ],
            x: "rounds",
            y: "fraction informed",
            logarithmic: false,
            curves: vec![curve("as printed", &printed), curve("corrected", &corrected)],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evenings(stories: u32, corrected: bool) -> Vec<Evening> {
        let rumor = Rumor {
            stories,
            max_shares: 5,
            enthusiasm: vec![0.3, 0.9],
            mongering: Mongering::default(),
        };
        let runs = Runs { trials: Some(500), ..Runs::default() };
        runs.of("test", 1, |stream| {
            let people = people(200, &rumor.enthusiasm, stream);
            rumor.evening(&people, corrected, stream)
        })
    }

    #[test]
    fn the_listing_reaches_everybody_in_three_runs_of_five() {
        let all = evenings(1, false);
        let complete = all.iter().filter(|it| it.heard.last() == Some(&1.0)).count();
        // The Python listing reaches everyone in 61.8% of a thousand runs.
        assert!((270..350).contains(&complete), "{complete} of 500");
    }

    #[test]
    fn in_the_corrected_model_every_rumor_dies_out_and_some_miss_people() {
        let all = evenings(1, true);
        assert!(all.iter().all(|it| it.end == End::NobodyTells));
        assert!(all.iter().any(|it| it.heard.last() < Some(&1.0)));
    }

    #[test]
    fn the_published_model_lets_one_story_silence_another_and_the_corrected_model_does_not() {
        let silenced = |corrected| evenings(2, corrected).iter().map(|it| it.silenced).sum::<u32>();
        assert!(silenced(false) > 500);
        assert_eq!(silenced(true), 0);
    }
}
