//! Selects the sequences that every `run` plays, and those that a search plays.

use super::Sequence;
use super::generator::{archive, boundaries, generate, large};

/// The beginning of the id of each test case that plays a batch.
const CASE_PREFIX: &str = "MGP1-ERR-004/sequences-";

const SMALL_BATCHES: u64 = 4;
const LARGE_BATCHES: u64 = 4;
const SEEDS_PER_SMALL_BATCH: u64 = 30;
const ARCHIVE_SEEDS: u64 = 4;

/// The random seeds of the small sequences that a `run` leaves out, to have time for the large
/// sequences. No row of the audit's detection table depends on them, and they reach no check
/// that the other sequences miss.
const REDUNDANT_SEEDS: &[u64] = &[
    32, 33, 35, 41, 43, 45, 46, 47, 48, 50, 51, 52, 54, 55, 57, 58, 60, 62, 65, 67, 68, 69, 70, 71,
    74, 75, 77, 79, 80, 81, 84, 85, 87, 88, 89, 90, 91, 93, 94, 95, 96, 97, 98, 100, 101, 102, 103,
    104, 105, 106, 107, 108, 109, 110, 112, 115, 118, 119,
];

/// A search repeats the kinds of its sequences with this period. Of each 20 sequences, two are
/// large, two try a boundary, one is about the archive, and the rest are small.
const PERIOD: u64 = 20;

/// The sequences of one test case, by their number from 0. Each case has its own time limit.
#[derive(Clone, Copy)]
pub(crate) enum Batch {
    Small(u64),
    /// Small sequences about archived tombstones.
    Archive,
    Large(u64),
    /// The boundaries of the fields of messages.
    Fields,
    /// The boundaries of names, metadata, local writes, counts and times.
    Limits,
    /// The boundaries of the settings that a node may refuse.
    Settings,
}

impl Batch {
    pub fn all() -> impl Iterator<Item = Self> {
        let small = (0..SMALL_BATCHES).map(Self::Small);
        small
            .chain([Self::Archive, Self::Fields, Self::Limits, Self::Settings])
            .chain((0..LARGE_BATCHES).map(Self::Large))
    }

    pub fn case_id(self) -> String {
        match self {
            Self::Small(number) => format!("{CASE_PREFIX}{}", number + 1),
            Self::Large(number) => format!("{CASE_PREFIX}large-{}", number + 1),
            Self::Archive => format!("{CASE_PREFIX}archive"),
            Self::Fields => format!("{CASE_PREFIX}fields"),
            Self::Limits => format!("{CASE_PREFIX}limits"),
            Self::Settings => format!("{CASE_PREFIX}settings"),
        }
    }

    pub fn sequences(self) -> Vec<Sequence> {
        match self {
            Self::Small(number) => {
                let seeds = number * SEEDS_PER_SMALL_BATCH..(number + 1) * SEEDS_PER_SMALL_BATCH;
                seeds.filter(|seed| !REDUNDANT_SEEDS.contains(seed)).map(generate).collect()
            }
            Self::Large(number) => {
                let seeds = (0..large::FIXED_SEEDS).filter(|seed| seed % LARGE_BATCHES == number);
                seeds.map(large::generate).collect()
            }
            Self::Archive => (0..ARCHIVE_SEEDS).map(archive::generate).collect(),
            Self::Fields => boundaries::fields::sequences(),
            Self::Settings => boundaries::local::optional_sequences(),
            Self::Limits => {
                [boundaries::local::sequences(), boundaries::scenes::sequences()].concat()
            }
        }
    }
}

/// The small sequences of every `run`.
pub fn fixed_small_sequences() -> impl Iterator<Item = Sequence> {
    (0..SMALL_BATCHES).map(Batch::Small).chain([Batch::Archive]).flat_map(Batch::sequences)
}

/// The sequence at this place of a search, given the sequence's own random seed.
pub fn fresh_sequence(number: u64, seed: u64) -> Sequence {
    match number % PERIOD {
        9 | 19 => large::generate(seed),
        5 => archive::generate(seed),
        6 | 7 => boundaries::fields::generate(seed),
        _ => generate(seed),
    }
}
