//! Checks that a node's `pingId`s have 64 random bits (MGP1-ENV-007).
//!
//! A correct node can draw any single id, even a very short one, so only a series shows a violation.

use std::collections::{BTreeMap, BTreeSet};

use crate::verdict::{MessageKind, Violation};

/// The alphabet has 66 characters, so the ids of up to this length hold under 9% of 2^64 values.
const MAX_SHORT_LENGTH: usize = 10;
/// The chance that a correct node draws this many short ids in a row is below 10^-16.
const SHORT_SERIES: usize = 16;
/// The number of ids in which the varying bits are counted.
const SAMPLE_SIZE: usize = 48;
/// Fewer than 64 bits vary in the sample, because it does not have every character in every place.
const MIN_VARYING_BITS: f64 = 40.0;

/// What the `pingId`s of one node have shown so far.
#[derive(Debug, Clone, Default)]
pub(super) struct PingIds {
    sample: Vec<String>,
    /// The number of short ids in a row, by message type, because each type can have its own
    /// generator.
    short_series: BTreeMap<MessageKind, usize>,
}

impl PingIds {
    /// Notes the new id of a probe of this type, and checks the series that it completes.
    pub(super) fn add(&mut self, kind: MessageKind, id: &str) -> Result<(), Violation> {
        self.check_length(kind, id)?;
        self.check_variation(id)
    }

    fn check_length(&mut self, kind: MessageKind, id: &str) -> Result<(), Violation> {
        if id.len() > MAX_SHORT_LENGTH {
            self.short_series.remove(&kind);
            return Ok(());
        }

        let count = self.short_series.entry(kind).or_default();
        *count += 1;
        if *count < SHORT_SERIES {
            return Ok(());
        }
        Err(too_few_bits(format!(
            "at most {MAX_SHORT_LENGTH} characters in {count} {kind}s in a row, as in {id:?}"
        )))
    }

    fn check_variation(&mut self, id: &str) -> Result<(), Violation> {
        if self.sample.len() == SAMPLE_SIZE {
            return Ok(());
        }

        self.sample.push(id.to_owned());
        if self.sample.len() < SAMPLE_SIZE {
            return Ok(());
        }

        let bits = varying_bits(&Vec::from_iter(self.sample.iter().map(String::as_str)));
        if bits >= MIN_VARYING_BITS {
            return Ok(());
        }
        Err(too_few_bits(format!("{bits:.0} bits that vary in {SAMPLE_SIZE} probes, as in {id:?}")))
    }
}

fn too_few_bits(actual: String) -> Violation {
    Violation::proven("MGP1-ENV-007", "pingIds with 64 random bits", actual)
}

/// Estimates how many bits of information the strings carry, from the distinct characters that
/// occur at each place.
pub fn varying_bits(texts: &[&str]) -> f64 {
    let length = texts.iter().map(|text| text.len()).max().unwrap_or(0);
    let bits_at = |place: usize| {
        let distinct = BTreeSet::from_iter(texts.iter().map(|text| text.as_bytes().get(place)));
        (distinct.len() as f64).log2()
    };
    (0..length).map(bits_at).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::path;

    fn random_id(number: usize, length: usize) -> String {
        path(&number.to_string())[..length].to_owned()
    }

    #[test]
    fn occasional_short_ids_are_no_violation() {
        let mut ids = PingIds::default();
        for number in 0..400 {
            let length = if number % 16 == 0 { 3 } else { 16 };
            assert_eq!(ids.add(MessageKind::Ping, &random_id(number, length)), Ok(()));
        }
    }

    #[test]
    fn ids_that_are_always_short_in_one_type_of_probe_are_a_violation() {
        let mut ids = PingIds::default();
        let first_failure = (1..100).find(|number| {
            ids.add(MessageKind::Ping, &random_id(*number, 16)).unwrap();
            ids.add(MessageKind::GossipProbe, &random_id(*number, 10)).is_err()
        });
        assert_eq!(first_failure, Some(SHORT_SERIES));
    }

    #[test]
    fn a_padded_counter_is_a_violation() {
        let mut ids = PingIds::default();
        let is_refused =
            |counter: usize| ids.add(MessageKind::Ping, &format!("{counter:016x}")).is_err();
        assert!((0..SAMPLE_SIZE).any(is_refused));
    }
}
