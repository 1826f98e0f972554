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

/// The listing stops after this many rounds.
const MAX_PRINTED_ROUNDS: usize = 15;
const SOURCES_PER_STORY: u32 = 2;
/// The number of friends that a person tries to tell each time.
const FRIENDS_PER_SHARE: u32 = 3;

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

#[derive(Clone, Copy, PartialEq)]
enum Variant {
    Printed,
    Corrected,
}

struct Person {
    /// The probability that the person tells a friend who has not heard the story.
    enthusiasm: f64,
    friends: Vec<u32>,
}

/// Why a run ends.
#[derive(Debug, PartialEq)]
enum End {
    EverybodyHeard,
    NobodyTells,
    OutOfRounds,
}

/// The results of one run.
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
        let friend_count = 5 + stream.below(11);
        let mut friends = Vec::new();
        stream.others(count, me, friend_count, &mut friends);
        Person { enthusiasm, friends }
    };
    (0..count).map(person).collect()
}

/// Returns the clustering coefficient: the probability that two friends of a person are friends
/// themselves.
fn clustering(people: &[Person]) -> f64 {
    let has_friend = |one: u32, other| people[one as usize].friends.contains(&other);

    let mut pairs = 0_u32;
    let mut close_pairs = 0_u32;
    for person in people {
        for (index, &one) in person.friends.iter().enumerate() {
            for &other in &person.friends[..index] {
                pairs += 1;
                if has_friend(one, other) || has_friend(other, one) {
                    close_pairs += 1;
                }
            }
        }
    }
    f64::from(close_pairs) / f64::from(pairs)
}

/// Draws `size` distinct numbers below `count`, as the peers of an imaginary node numbered `count`.
fn sample(count: usize, size: u32, stream: &mut Stream) -> Vec<usize> {
    let count = count as u32;
    let mut chosen = Vec::new();
    stream.others(count + 1, count, size, &mut chosen);
    chosen.into_iter().map(|number| number as usize).collect()
}

/// Who has heard and shared which story so far.
struct Circle<'a> {
    people: &'a [Person],
    variant: Variant,
    max_shares: u32,
    /// For each story and person: how often the person has shared the story, or `None` if the
    /// person has not heard it.
    shares: Vec<Vec<Option<u32>>>,
    /// Whether each person has stopped sharing all stories, which happens only as printed.
    silent: Vec<bool>,
}

impl<'a> Circle<'a> {
    /// Gives each story to its first tellers.
    fn new(rumor: &Rumor, people: &'a [Person], variant: Variant, stream: &mut Stream) -> Self {
        let mut shares = vec![vec![None; people.len()]; rumor.stories as usize];
        for story in &mut shares {
            for source in sample(people.len(), SOURCES_PER_STORY, stream) {
                story[source] = Some(0);
            }
        }

        let silent = vec![false; people.len()];
        Circle { people, variant, max_shares: rumor.max_shares, shares, silent }
    }

    /// The fraction of people who have heard a story, averaged over the stories.
    fn fraction_heard(&self) -> f64 {
        let heard = self.shares.iter().flatten().filter(|shares| shares.is_some()).count();
        heard as f64 / (self.people.len() * self.shares.len()) as f64
    }

    fn has_everybody_heard_a_story(&self) -> bool {
        let has_heard = |person: usize| self.shares.iter().any(|story| story[person].is_some());
        (0..self.people.len()).all(has_heard)
    }

    fn would_tell(&self, person: usize, story: usize) -> bool {
        let is_willing = self.shares[story][person].is_some_and(|shares| shares < self.max_shares);
        is_willing && !self.silent[person]
    }

    /// The people who would tell at least one story.
    fn tellers(&self) -> Vec<usize> {
        let stories = 0..self.shares.len();
        let is_teller =
            |person: &usize| stories.clone().any(|story| self.would_tell(*person, story));
        (0..self.people.len()).filter(is_teller).collect()
    }

    fn play_round(&mut self, tellers: &[usize], stream: &mut Stream) {
        for &person in tellers {
            for story in 0..self.shares.len() {
                if self.would_tell(person, story) {
                    self.share(person, story, stream);
                }
            }
        }
    }

    /// Lets a person try to tell a story to a few friends.
    fn share(&mut self, person: usize, story: usize, stream: &mut Stream) {
        let Person { enthusiasm, friends } = &self.people[person];
        let story = &mut self.shares[story];
        for index in sample(friends.len(), FRIENDS_PER_SHARE, stream) {
            let friend = friends[index] as usize;
            if story[friend].is_none() && happens(*enthusiasm, stream) {
                story[friend] = Some(0);
                self.silent[friend] = false;
            }
        }

        let shares = story[person].unwrap_or(0) + 1;
        story[person] = Some(shares);
        if self.variant == Variant::Printed && shares >= self.max_shares {
            self.silent[person] = true;
        }
    }

    /// Returns [`Evening::silenced`].
    fn silenced(&self) -> u32 {
        let mut silenced = 0;
        for story in &self.shares {
            for (shares, is_silent) in story.iter().zip(&self.silent) {
                if *is_silent && *shares == Some(0) {
                    silenced += 1;
                }
            }
        }
        silenced
    }
}

impl Rumor {
    fn evening(&self, people: &[Person], variant: Variant, stream: &mut Stream) -> Evening {
        let mut circle = Circle::new(self, people, variant, stream);
        let mut heard = Vec::new();

        let end = loop {
            let rounds = heard.len();
            heard.push(circle.fraction_heard());

            if variant == Variant::Printed {
                if rounds > 0 && circle.has_everybody_heard_a_story() {
                    break End::EverybodyHeard;
                }
                if rounds >= MAX_PRINTED_ROUNDS {
                    break End::OutOfRounds;
                }
            }

            let tellers = circle.tellers();
            if tellers.is_empty() {
                break End::NobodyTells;
            }
            circle.play_round(&tellers, stream);
        };

        Evening { end, heard, silenced: circle.silenced() }
    }

    pub fn report(&self, runs: &Runs) -> Report {
        if self.mongering.is_chosen() {
            return self.mongering.report(runs);
        }

        let count = runs.nodes.unwrap_or(200);
        let all = runs.of("circle", count, |stream| {
            let people = people(count, &self.enthusiasm, stream);
            // Both variants use the same random numbers.
            let printed = self.evening(&people, Variant::Printed, &mut stream.clone());
            let corrected = self.evening(&people, Variant::Corrected, stream);
            (clustering(&people), printed, corrected)
        });
        let (clusterings, printed, corrected): (Vec<_>, Vec<_>, Vec<_>) = all.into_iter().collect();

        let curve = |name, runs: &[Evening]| {
            Curve::by_rounds(name, 1, runs.iter().map(|evening| &evening.heard))
        };
        Report {
            title: format!(
                "Rumors among {count} friends (stories: {}, maximum shares per person: {}), with an enthusiasm of {} to {}",
                self.stories, self.max_shares, self.enthusiasm[0], self.enthusiasm[1]
            ),
            rows: self.rows(&clusterings, &printed, &corrected),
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

    fn rows(&self, clusterings: &[f64], printed: &[Evening], corrected: &[Evening]) -> Vec<Row> {
        let missed = |runs: &[Evening]| -> Vec<f64> {
            let last = runs.iter().filter_map(|evening| evening.heard.last());
            last.map(|heard| 100.0 * (1.0 - heard)).collect()
        };
        let ended =
            |name: &str, claim, end| Row::count(name, claim, printed, |evening| evening.end == end);
        let close = clusterings.iter().map(|clustering| 100.0 * clustering);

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
            Row::mean("never hear a story, as printed", "", missed(printed))
                .label("people whom a story never reaches, as printed")
                .unit("%"),
            Row::mean("never hear a story, corrected", "", missed(corrected))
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
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evenings(stories: u32, variant: Variant) -> Vec<Evening> {
        let rumor = Rumor {
            stories,
            max_shares: 5,
            enthusiasm: vec![0.3, 0.9],
            mongering: Mongering::default(),
        };
        let runs = Runs { trials: Some(500), ..Runs::default() };
        runs.of("test", 1, |stream| {
            let people = people(200, &rumor.enthusiasm, stream);
            rumor.evening(&people, variant, stream)
        })
    }

    #[test]
    fn the_listing_reaches_everybody_in_three_runs_of_five() {
        let all = evenings(1, Variant::Printed);
        let complete = all.iter().filter(|evening| evening.heard.last() == Some(&1.0)).count();
        // The Python listing reaches everyone in 61.8% of a thousand runs.
        assert!((270..350).contains(&complete), "{complete} of 500");
    }

    #[test]
    fn in_the_corrected_model_every_rumor_dies_out_and_some_miss_people() {
        let all = evenings(1, Variant::Corrected);
        assert!(all.iter().all(|evening| evening.end == End::NobodyTells));
        assert!(all.iter().any(|evening| evening.heard.last() < Some(&1.0)));
    }

    #[test]
    fn the_published_model_lets_one_story_silence_another_and_the_corrected_model_does_not() {
        let silenced = |variant| evenings(2, variant).iter().map(|it| it.silenced).sum::<u32>();
        assert!(silenced(Variant::Printed) > 500);
        assert_eq!(silenced(Variant::Corrected), 0);
    }
}
