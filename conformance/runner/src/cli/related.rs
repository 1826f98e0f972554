//! Finds the test cases that check the same requirements as a selection, but have other ids.
//!
//! A case's id names only its first requirement. A pattern such as `MGP1-ARC-*` therefore misses the
//! cases about the archive under `MGP1-NET-002`, and the generated sequences.

use std::collections::BTreeSet;

use crate::cases::glob::matches;
use crate::cases::{Case, CaseKind};
use crate::sequences::can_fail_requirement;

/// Returns the ids of the cases that match no pattern, but check a requirement whose own cases all
/// match one. A user who names only some cases of a requirement wants no others.
pub(super) fn related_cases(patterns: &[String], suite: &[Case]) -> BTreeSet<String> {
    let is_named = |case: &&Case| patterns.iter().any(|pattern| matches(pattern, &case.id));
    let (named, others): (Vec<_>, Vec<_>) = suite.iter().partition(is_named);
    let whole = &own_requirements(&named) - &own_requirements(&others);

    let is_modeled = whole.iter().any(|requirement| can_fail_requirement(requirement));
    let is_related = |case: &&Case| {
        let lists_one = case.requirements.iter().any(|id| whole.contains(id.as_str()));
        lists_one || (is_modeled && case.kind == CaseKind::Sequences)
    };
    others.into_iter().filter(is_related).map(|case| case.id.clone()).collect()
}

fn own_requirements<'a>(cases: &[&'a Case]) -> BTreeSet<&'a str> {
    cases.iter().filter_map(|case| case.requirements.first()).map(String::as_str).collect()
}
