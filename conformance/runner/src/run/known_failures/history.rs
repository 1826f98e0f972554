//! When each test case was added or changed, from `case-history.toml`.
//!
//! A known failure describes what one revision of the suite reported. It says nothing about a test
//! case that a later revision added or changed.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;

use crate::cases::{self, Case};

/// A revision of the test cases.
pub(super) type Revision = u32;

const FIRST: Revision = 1;
/// The first revision that plays timelines over UDP. The file lists only the timelines themselves.
const TIMELINES_OVER_UDP: Revision = 7;

/// The history of this suite's test cases.
pub(super) static HISTORY: LazyLock<CaseRevisions> = LazyLock::new(|| {
    CaseRevisions::parse(include_str!("../../../../case-history.toml"))
        .expect("cannot read conformance/case-history.toml")
});

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    revisions: Vec<Changes>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Changes {
    revision: Revision,
    #[serde(default)]
    added: Vec<String>,
    #[serde(default)]
    changed: Vec<String>,
    #[serde(default)]
    extended: Vec<String>,
    /// Names of [`Needs`](crate::cases::Needs) or `udp-timeline`, each for all cases of that kind.
    #[serde(default)]
    changed_kinds: Vec<String>,
}

/// The revisions in which test cases were added, and in which they last changed.
#[derive(Debug, Default)]
pub(super) struct CaseRevisions {
    current: Revision,
    added: BTreeMap<String, Revision>,
    changed: BTreeMap<String, Revision>,
    extended: BTreeMap<String, Revision>,
}

impl CaseRevisions {
    pub(super) fn parse(text: &str) -> Result<Self, toml::de::Error> {
        let mut history = Self { current: FIRST, ..Self::default() };
        let cases = LazyCell::new(|| cases::quick(1));

        for changes in toml::from_str::<File>(text)?.revisions {
            let Changes { revision, added, mut changed, extended, changed_kinds } = changes;
            for kind in changed_kinds {
                let is_of_kind = |case: &&Case| {
                    let is_timeline = case.timeline().is_some();
                    case.needs.name() == kind || (kind == "udp-timeline" && is_timeline)
                };
                let of_kind = Vec::from_iter(cases.iter().filter(is_of_kind));
                if of_kind.is_empty() {
                    let message = format!("no case is of the kind `{kind}`");
                    return Err(serde::de::Error::custom(message));
                }
                changed.extend(of_kind.iter().map(|case| case.id.clone()));
            }

            history.current = revision;
            history.extended.extend(extended.into_iter().map(|id| (id, revision)));
            history.added.extend(added.into_iter().map(|id| (id, revision)));
            history.changed.extend(changed.into_iter().map(|id| (id, revision)));
        }
        Ok(history)
    }

    /// Returns the revision of this suite.
    pub(super) fn current(&self) -> Revision {
        self.current
    }

    /// Returns the revision that added a test case. For a pattern, that is the first revision.
    pub(super) fn added(&self, case: &str) -> Revision {
        let earliest = if case.ends_with(cases::OVER_UDP) { TIMELINES_OVER_UDP } else { FIRST };
        latest(&self.added, case).max(earliest)
    }

    /// Returns whether a test case has gained vectors after a revision.
    pub(super) fn is_extended(&self, case: &str, revision: Revision) -> bool {
        latest(&self.extended, case) > revision
    }

    /// Returns whether a test case was added or changed after a revision.
    pub(super) fn is_newer(&self, case: &str, revision: Revision) -> bool {
        self.added(case).max(latest(&self.changed, case)) > revision
    }
}

/// Looks up an id and each part of it that ends before a slash, so that a requirement stands for
/// its test cases, and a scenario for its clusters.
fn latest(revisions: &BTreeMap<String, Revision>, case: &str) -> Revision {
    let ids = case.match_indices('/').map(|(slash, _)| &case[..slash]).chain([case]);
    ids.filter_map(|id| revisions.get(id)).copied().max().unwrap_or(FIRST)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cases::glob::matches;
    use crate::run::outcome::INTEROP_ID_PREFIX;

    #[test]
    fn changed_kinds_marks_exactly_the_cases_of_that_kind_as_changed() {
        let parse = |kind| {
            CaseRevisions::parse(&format!(
                "[[revisions]]\nrevision = 2\nchanged_kinds = [{kind:?}]"
            ))
        };

        let history = parse("cluster").unwrap();
        for case in cases::quick(1).iter().filter(|case| case.timeline().is_none()) {
            assert_eq!(history.is_newer(&case.id, 1), case.needs == cases::Needs::Cluster);
        }

        assert!(parse("clusters").is_err());
    }

    #[test]
    fn the_history_names_only_test_cases_and_requirements_that_exist() {
        let cases = cases::quick(1);
        let listed =
            HISTORY.added.keys().chain(HISTORY.changed.keys()).chain(HISTORY.extended.keys());
        for id in listed.filter(|id| !id.starts_with(INTEROP_ID_PREFIX)) {
            let is_case = cases.iter().any(|case| matches(id, &case.id));
            assert!(is_case || crate::spec::requirements::find(id).is_some(), "there is no {id}");
        }
    }
}
