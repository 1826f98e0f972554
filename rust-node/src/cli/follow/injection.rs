//! Decides whether text from the cluster could become syntax in the rendered file.
//!
//! Anyone who can write a key could otherwise add directives to a proxy's configuration. No list of
//! dangerous characters fits every format, so every character is *special* unless it is known to be
//! harmless. A template prints special characters of its own too, as in `addresses | join(" ")`. To
//! tell them apart, it is run again on text whose special characters are masked.

use std::collections::{BTreeMap, BTreeSet};

use crate::services::Address;

/// The punctuation that may be printed bare, besides letters and digits. The `@` comes before the
/// `:`, because an error that quotes this list would otherwise hide it as a password.
pub(super) const HARMLESS: &str = "@._-:/+";
/// Stands for one special character, so that slicing treats masked text like the original.
const MASK: char = char::REPLACEMENT_CHARACTER;

/// How often each special character occurs.
#[derive(Debug, Default)]
pub(super) struct Specials(BTreeMap<char, usize>);

impl Specials {
    pub(super) fn add(&mut self, text: &str) {
        for c in text.chars().filter(|c| is_special(*c)) {
            *self.0.entry(c).or_default() += 1;
        }
    }

    fn count(&self, c: char) -> usize {
        self.0.get(&c).copied().unwrap_or(0)
    }

    /// The characters that occur here and in `other`.
    pub(super) fn shared_with(&self, other: &Self) -> Vec<char> {
        self.0.keys().copied().filter(|c| other.count(*c) > 0).collect()
    }
}

/// What the expressions of a template have printed in one run.
#[derive(Debug, Default)]
pub(super) struct Printed {
    pub(super) specials: Specials,
    /// Each printed text that has a special character.
    texts: BTreeSet<String>,
}

impl Printed {
    pub(super) fn add(&mut self, text: &str) {
        if text.contains(is_special) {
            self.specials.add(text);
            self.texts.insert(text.to_owned());
        }
    }

    /// Finds one of the `suspects` that comes from the cluster, by comparison with a `masked` run.
    pub(super) fn leak(&self, masked: &Self, suspects: &[char]) -> Option<char> {
        let is_surplus = |c: &char| self.specials.count(*c) > masked.specials.count(*c);

        // The masked run can take other branches, whose own special characters hide a surplus.
        let outline = |text: &String| text.replace(is_special, MASK.encode_utf8(&mut [0; 4]));
        let with_masks = masked.texts.iter().filter(|text| text.contains(MASK));
        let outlines: BTreeSet<_> = with_masks.map(outline).collect();
        let originals = self.texts.iter().filter(|text| outlines.contains(&outline(text)));
        let unmasked = originals.flat_map(|text| text.chars()).find(|c| suspects.contains(c));

        suspects.iter().copied().find(is_surplus).or(unmasked)
    }
}

fn is_special(c: char) -> bool {
    !c.is_alphanumeric() && !HARMLESS.contains(c)
}

/// Whether a text may be printed without a filter.
pub(super) fn is_harmless(text: &str) -> bool {
    !text.contains(is_special) || Address::parse(text).is_some()
}

pub(super) fn mask(text: &str) -> String {
    let mask = |c| match c {
        // The mask must differ from the character that it replaces.
        MASK => '_',
        _ if is_special(c) => MASK,
        _ => c,
    };
    text.chars().map(mask).collect()
}
