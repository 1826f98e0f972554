//! Chooses the directory of each bundle.
//!
//! No two bundles may share a directory, even on a file system that ignores case. A test case must
//! also get the same directory in every run, so that a later run replaces its bundle.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use crate::run::Outcome;

/// File systems allow 255 bytes in a name, and Windows allows little more in a whole path.
const MAX_NAME: usize = 100;
/// The bytes of the hash that tells similar names apart.
const HASH_SIZE: usize = 4;

/// Returns the directory of each outcome's bundle.
pub(super) fn places(directory: &Path, outcomes: &[Outcome]) -> Vec<PathBuf> {
    let subjects = BTreeSet::from_iter(outcomes.iter().map(subject));
    let place = |outcome: &Outcome| {
        let test = outcome.cluster.as_ref().map_or(&*outcome.case, |cluster| cluster.scenario);
        directory.join(subject_name(&subject(outcome), &subjects)).join(test_name(test))
    };
    outcomes.iter().map(place).collect()
}

/// Returns the name of an outcome's implementation, or the names in its cluster.
fn subject(outcome: &Outcome) -> Vec<&str> {
    match &outcome.cluster {
        Some(cluster) => cluster.nodes.iter().map(String::as_str).collect(),
        None => vec![&outcome.implementation],
    }
}

/// Names the directory of one of the run's `subjects`.
fn subject_name(subject: &[&str], subjects: &BTreeSet<Vec<&str>>) -> String {
    let joined = subject.join("_");
    let is_alike = |other: &&Vec<&str>| other.join("_").eq_ignore_ascii_case(&joined);
    if readable(&joined) == joined && subjects.iter().filter(is_alike).count() == 1 {
        joined
    } else {
        with_hash(&subject.join("/"))
    }
}

/// Names the file or directory of a test case, a scenario or a check of the model.
pub(super) fn test_name(id: &str) -> String {
    // Only the requirement id before the first slash has capitals in every id.
    let own_part = id.split_once('/').map_or(id, |(_, own_part)| own_part);
    let is_ordinary = |character| matches!(character, 'a'..='z' | '0'..='9' | '-' | '_' | '/');
    let name = readable(id);
    if own_part.chars().all(is_ordinary) && name.len() == id.len() { name } else { with_hash(id) }
}

fn with_hash(text: &str) -> String {
    format!("{}_{}", readable(text), hex::encode(&Sha256::digest(text)[..HASH_SIZE]))
}

/// Returns a name that every file system accepts. Characters other than letters, digits, `.`, `-`
/// and `_` become dots, and dots at either end are removed.
fn readable(text: &str) -> String {
    let plain = text.chars().take(MAX_NAME).map(|character| match character {
        'a'..='z' | 'A'..='Z' | '0'..='9' | '-' | '_' => character,
        _ => '.',
    });
    String::from_iter(plain).trim_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cases;

    #[test]
    fn an_ordinary_id_keeps_its_name() {
        assert_eq!(test_name("MGP1-FRM-010/leading-newline"), "MGP1-FRM-010.leading-newline");
    }

    #[test]
    fn no_two_test_cases_share_a_directory() {
        let all = cases::all(1).into_iter().chain(cases::single_vectors());
        let ids = BTreeSet::from_iter(all.map(|case| case.id));
        let names = BTreeSet::from_iter(ids.iter().map(|id| test_name(id).to_lowercase()));
        assert_eq!(names.len(), ids.len());
    }

    #[test]
    fn each_implementation_and_cluster_has_its_own_directory_below_the_given_one() {
        let long = "n".repeat(300);
        let names = ["node", "Node", "no de", "no:de", "no.de", "..", "../..", "节点", &long];
        let clusters = [vec!["a_b", "c"], vec!["a", "b_c"]];
        let subjects =
            BTreeSet::from_iter(names.map(|name| vec![name]).into_iter().chain(clusters));

        let name = |subject: &Vec<&str>| subject_name(subject, &subjects).to_lowercase();
        let directories = BTreeSet::from_iter(subjects.iter().map(name));
        assert_eq!(directories.len(), subjects.len());
        for name in directories {
            assert!(!name.starts_with('.') && !name.contains('/') && name.len() < 255, "{name}");
        }
    }
}
