//! Anti-entropy in a building society (L213 to L370): flats that compare their books.
//!
//! All entries of a flat change hands together, so a book is the number of the flat that wrote it.
//! As printed, the asking flat alone learns, and of two entries of one time each flat keeps its
//! own. Corrected, both learn, and the writer decides between equal times.

use sha2::{Digest, Sha256};
use simulation::random::Stream;

use crate::report::{Curve, Found, Report, Row};
use crate::runs::Runs;

#[derive(Clone, Copy, PartialEq)]
enum Variant {
    Printed,
    /// All entries have one time.
    PrintedWithEqualTimes,
    Corrected,
}

struct Run {
    /// Different books at the start and after each round.
    different: Vec<u32>,
    /// Whether the listing said that all books are the same.
    proclaimed: bool,
}

fn synchronize(flats: u32, variant: Variant, stream: &mut Stream) -> Run {
    let mut books: Vec<u32> = (0..flats).collect();
    let mut run = Run { different: vec![flats], proclaimed: false };
    let mut partners = Vec::new();
    loop {
        let mut repairs = 0;
        for flat in 0..books.len() {
            // Drawn among all; a flat that draws itself skips that partner.
            stream.others(flats + 1, flats, 2, &mut partners);
            for partner in partners.iter().map(|partner| *partner as usize) {
                let newest = books[flat].max(books[partner]);
                repairs += u32::from(books[flat] != books[partner]);
                if variant != Variant::PrintedWithEqualTimes {
                    books[flat] = newest;
                }
                if variant == Variant::Corrected {
                    books[partner] = newest;
                }
            }
        }
        let mut different = books.clone();
        different.sort_unstable();
        different.dedup();
        run.different.push(different.len() as u32);
        run.proclaimed = repairs == 0;
        let ends = match variant {
            Variant::Corrected => different.len() == 1,
            _ => run.proclaimed || run.different.len() > 5,
        };
        if ends {
            return run;
        }
    }
}

impl Run {
    fn is_same(&self) -> bool {
        self.different.last() == Some(&1)
    }

    fn rounds(&self) -> Option<u32> {
        self.different.iter().position(|books| *books == 1).map(|round| round as u32)
    }
}

/// The root of the listing's Merkle tree: 32 bits, and the last node of an odd level twice (L238).
fn root(items: &[&str]) -> String {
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
    let (printed, corrected) = (play(Variant::Printed), play(Variant::Corrected));
    let equal_times = play(Variant::PrintedWithEqualTimes);
    let roots = format!("{} and {}", root(&["a", "b", "c"]), root(&["a", "b", "c", "c"]));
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
                |run| run.is_same() && run.proclaimed,
            )
            .label("convergence is reached and reported, as printed"),
            Row::count(
                "all are the same, if one key has two values of one time",
                "",
                &equal_times,
                Run::is_same,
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
    fn the_listing_says_that_it_is_through_in_49_of_50_runs() {
        let through = many(Variant::Printed).iter().filter(|run| run.proclaimed).count();
        // 489 of 500 in Python.
        assert!((960..=995).contains(&through), "{through} of 1000");
    }

    #[test]
    fn entries_of_one_time_keep_flats_apart_as_printed() {
        assert!(!many(Variant::PrintedWithEqualTimes).iter().any(Run::is_same));
    }

    #[test]
    fn the_published_tree_gives_different_lists_one_root() {
        // Both as the listing itself gives them.
        assert_eq!(root(&["a", "b", "c"]), "85d4605a");
        assert_eq!(root(&["a", "b", "c", "c"]), "85d4605a");
        assert_eq!(root(&["a", "b"]), "e321172c");
    }
}
