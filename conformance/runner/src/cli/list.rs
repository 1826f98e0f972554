//! `list`: the cases, or the requirements.

use std::collections::BTreeMap;

use super::print;
use super::run::CaseOptions;
use crate::cases::{self, Case};
use crate::spec::requirements;

#[derive(Debug, clap::Args)]
pub(super) struct ListOptions {
    #[command(flatten)]
    cases: CaseOptions,
    /// List the requirements and the number of test cases for each
    #[arg(long)]
    requirements: bool,
}

pub(super) fn main(list: &ListOptions) -> Result<u8, String> {
    if list.requirements {
        let suite = cases::all(list.cases.seed());
        for requirement in requirements::all() {
            let id = &requirement.id;
            let keyword = requirement.keyword.name();
            let cases = count(&suite, id);
            print(&format!("{id} {:<12} {keyword:<10} {cases}\n", requirement.profile));
        }
    } else {
        let suite = list.cases.suite()?;
        print(&format!("{:<55} {:<8} a node that …\n", "case", "through"));
        for case in suite.iter().filter(|case| list.cases.selects(&case.id)) {
            print(&format!("{:<55} {:<8} {}\n", case.id, case.needs.name(), case.fault));
        }
    }
    Ok(0)
}

/// Counts a requirement's test cases by how they reach the node, or says why it has none.
fn count(cases: &[Case], requirement: &str) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for case in cases.iter().filter(|case| case.requirements.iter().any(|id| id == requirement)) {
        *counts.entry(case.needs.name()).or_default() += 1;
    }
    if counts.is_empty() {
        return match requirements::untested_reason(requirement) {
            Some(untested) => format!("{}: {}", untested.kind.name(), untested.reason),
            None => "no case".to_owned(),
        };
    }
    Vec::from_iter(counts.iter().map(|(through, count)| format!("{count} {through}"))).join(", ")
}
