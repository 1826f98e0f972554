//! Decides whether text from the cluster could become syntax in the rendered file.
//!
//! Anyone who can write a key could otherwise add directives to a proxy's configuration. No list of
//! dangerous characters fits every format, so every character is *special* unless it is known to be
//! harmless. A template prints special characters of its own too, as in `addresses | join(" ")`. To
//! tell them apart, it is run again on text whose special characters are masked.

use std::collections::BTreeMap;

use crate::services::Address;

/// The punctuation that may be printed bare, besides letters and digits.
pub(super) const HARMLESS: &str = "._-:/@+";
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

    pub(super) fn count(&self, c: char) -> usize {
        self.0.get(&c).copied().unwrap_or(0)
    }

    /// The characters that occur here and in `other`.
    pub(super) fn shared_with(&self, other: &Self) -> Vec<char> {
        self.0.keys().copied().filter(|c| other.count(*c) > 0).collect()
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
