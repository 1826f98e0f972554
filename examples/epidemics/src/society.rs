//! Anti-entropy among flats that compare their books of keys and values (L213 to L370).
//!
//! A book's entries are always copied together, so the number of the flat that wrote a book
//! represents that book. As printed, only the flat that asks is updated, and each flat keeps its
//! own entry if the timestamps are equal. In the corrected model, both flats are updated, and the
//! writer's number breaks ties.

use std::collections::BTreeSet;

use sha2::{Digest, Sha256};
use simulation::random::Stream;

use crate::report::{Curve, Found, Report, Row};
use crate::runs::Runs;

/// The listing stops after this many rounds.
const MAX_PRINTED_ROUNDS: usize = 5;
const PARTNERS_PER_ROUND: u32 = 2;

#[derive(Clone, Copy, PartialEq)]
enum Variant {
    Printed,
    /// All entries have the same timestamp.
    PrintedWithEqualTimes,
    Corrected,
}

struct Run {
    /// The number of distinct books at the start and after each round.
    different: Vec<u32>,
    /// Whether the listing reports convergence.
    proclaimed: bool,
}

/// Starts each flat with a book of its own, and plays rounds until the variant stops.
fn synchronize(flats: u32, variant: Variant, stream: &mut Stream) -> Run {
    let mut books: Vec<u32> = (0..flats).collect();
    let mut run = Run { different: vec![flats], proclaimed: false };

    loop {
        let repairs = play_round(&mut books, variant, stream);
        let different = books.iter().collect::<BTreeSet<_>>().len();
        run.different.push(different as u32);
        run.proclaimed = repairs == 0;

        let rounds = run.different.len() - 1;
        let is_over = match variant {
            Variant::Corrected => different == 1,
            _ => run.proclaimed || rounds >= MAX_PRINTED_ROUNDS,
        };
        if is_over {
            return run;
        }
    }
}

/// Lets each flat compare its book with its partners' books. Returns how often two books differed.
fn play_round(books: &mut [u32], variant: Variant, stream: &mut Stream) -> u32 {
    let flats = books.len() as u32;
    let mut partners = Vec::new();
    let mut repairs = 0;

    for flat in 0..books.len() {
        // A flat can draw itself as a partner, which has no effect.
        stream.others(flats + 1, flats, PARTNERS_PER_ROUND, &mut partners);
        for partner in partners.iter().map(|partner| *partner as usize) {
            if books[flat] != books[partner] {
                repairs += 1;
            }

            let newest = books[flat].max(books[partner]);
            if variant != Variant::PrintedWithEqualTimes {
                books[flat] = newest;
            }
            if variant == Variant::Corrected {
                books[partner] = newest;
            }
        }
    }
    repairs
}

impl Run {
    fn has_converged(&self) -> bool {
        self.different.last() == Some(&1)
    }

    /// The number of rounds until all books are the same, if that happens.
    fn rounds(&self) -> Option<u32> {
        self.different.iter().position(|books| *books == 1).map(|round| round as u32)
    }
}

/// Returns the root of the listing's Merkle tree, which has 32-bit hashes and pairs the last node
/// of an odd level with itself (L238).
fn merkle_root(items: &[&str]) -> String {
    let hash = |text: &str| -> String {
        let digest = Sha256::digest(text.as_bytes());
        digest.iter().take(4).map(|byte| format!("{byte:02x}")).collect()
    };

    let mut level: Vec<String> = items.iter().map(|item| hash(item)).collect();
    while level.len() > 1 {
        let pairs = level.chunks(2).map(|pair| hash(&[&*pair[0], &pair[pair.len() - 1]].concat()));
        level = pairs.collect();
    }
    level.concat()
}

pub fn report(runs: &Runs) -> Report {
    let flats = runs.nodes.unwrap_or(12);
    let play = |variant| runs.of("society", flats, |stream| synchronize(flats, variant, stream));
    let printed = play(Variant::Printed);
    let corrected = play(Variant::Corrected);
    let equal_times = play(Variant::PrintedWithEqualTimes);

    let roots =
        format!("{} and {}", merkle_root(&["a", "b", "c"]), merkle_root(&["a", "b", "c", "c"]));
    let curve =
        |name, runs: &[Run]| Curve::by_rounds(name, 1, runs.iter().map(|run| &run.different));
    let rounds = |runs: &[Run]| runs.iter().filter_map(Run::rounds).collect::<Vec<_>>();

    Report {
        title: format!("Anti-entropy among {flats} flats"),
        rows: vec![
            Row::mean(
                "rounds until all books are the same, as printed",
                "5 (L347)",
                rounds(&printed),
            )
            .label("rounds until the books converge, as printed"),
            Row::mean("rounds until all books are the same, corrected", "", rounds(&corrected))
                .label("rounds until the books converge, corrected"),
            Row::count(
                "all are the same, and it says so, as printed",
                "synchronized (L363)",
                &printed,
                |run| run.has_converged() && run.proclaimed,
            )
            .label("convergence is reached and reported, as printed"),
            Row::count(
                "all are the same, if one key has two values of one time",
                "",
                &equal_times,
                Run::has_converged,
            )
            .label("the books converge despite a timestamp tie"),
            Row::new(
                "roots of [a, b, c] and [a, b, c, c], as printed",
                "tells apart (L217)",
                Found::Text(roots),
            )
            .label("Merkle roots of [a, b, c] and [a, b, c, c], as printed"),
        ],
        notes: vec![
            "L275, L286: the listing lacks the methods that query a neighbor. This simulation adds them.",
            "L321: if two entries have the same timestamp, each flat keeps its own entry forever.",
            "L238: the last node of an odd level is paired with itself.",
        ],
        x: "rounds",
        y: "distinct books",
        logarithmic: false,
        curves: vec![
            curve("as printed, one way", &printed),
            curve("corrected, both ways", &corrected),
        ],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn many(variant: Variant) -> Vec<Run> {
        let runs = Runs { trials: Some(1000), ..Runs::default() };
        runs.of("test", 1, |stream| synchronize(12, variant, stream))
    }

    #[test]
    fn the_listing_reports_convergence_in_49_of_50_runs() {
        let reported = many(Variant::Printed).iter().filter(|run| run.proclaimed).count();
        // The Python listing reports convergence in 489 of 500 runs.
        assert!((960..=995).contains(&reported), "{reported} of 1000");
    }

    #[test]
    fn as_printed_equal_timestamps_prevent_convergence() {
        assert!(!many(Variant::PrintedWithEqualTimes).iter().any(Run::has_converged));
    }

    #[test]
    fn the_published_tree_gives_different_lists_the_same_root() {
        // The expected roots come from the Python listing.
        assert_eq!(merkle_root(&["a", "b", "c"]), "85d4605a");
        assert_eq!(merkle_root(&["a", "b", "c", "c"]), "85d4605a");
        assert_eq!(merkle_root(&["a", "b"]), "e321172c");
    }
}
