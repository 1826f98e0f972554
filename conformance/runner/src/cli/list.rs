//! `list`: the cases, the requirements, or what no case checks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::run::CaseOptions;
use super::{print, warn};
use crate::cases::{self, Case, Description};
use crate::exit_status::Conclusion;
use crate::implementation::check_profiles;
use crate::report::destination::Destination;
use crate::spec::requirements::{self, Requirement};

const CORE: &str = "core";

const WAYS: &str = "\
The last column counts a requirement's test cases by how they reach the node: `codec` through an \
adapter's decoder and encoder, `state-machine` through one node of an adapter, `cluster` through a \
simulated cluster, and `wire` over UDP.";

#[derive(Debug, clap::Args)]
pub(super) struct ListOptions {
    #[command(flatten)]
    cases: CaseOptions,
    /// List only what applies to a node that claims these profiles. Without core, list what these
    /// profiles add
    #[arg(long = "profile", value_name = "PROFILE,…", value_delimiter = ',',
        value_parser = |name: &str| Ok::<_, String>(name.trim().to_owned()))]
    profiles: Vec<String>,
    /// List the requirements with their profile, their keyword and the number of their test cases
    #[arg(long, conflicts_with_all = ["cases", "skipped"])]
    requirements: bool,
    /// List every requirement and clause that no test case checks, with the reason
    #[arg(long, conflicts_with_all = ["cases", "skipped", "requirements", "json"])]
    unchecked: bool,
    /// Write the list as JSON, to this file or else to standard output
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = "-")]
    json: Option<PathBuf>,
}

pub(super) fn main(list: &ListOptions) -> Result<Conclusion, String> {
    let with_core = [&list.profiles[..], &[CORE.to_owned()]].concat();
    check_profiles(&with_core).map_err(|why| format!("--profile: {why}"))?;

    if list.requirements {
        list_requirements(list)?;
    } else if list.unchecked {
        list_unchecked(list);
    } else {
        list_cases(list)?;
    }
    Ok(Conclusion::PASSED)
}

impl ListOptions {
    /// Returns whether `--profile` is a whole claim, which always includes `core`.
    fn is_claim(&self) -> bool {
        self.names(CORE)
    }

    fn names(&self, profile: &str) -> bool {
        self.profiles.iter().any(|name| name == profile)
    }

    fn shows_case(&self, case: &Case) -> bool {
        if self.is_claim() {
            return case.applies_to(&self.profiles);
        }
        self.profiles.is_empty() || profiles_of(case).iter().any(|profile| self.names(profile))
    }

    fn shows_requirement(&self, requirement: &Requirement) -> bool {
        self.profiles.is_empty()
            || requirements::reason_not_to_judge(&requirement.id, &self.profiles).is_none()
    }
}

fn list_cases(list: &ListOptions) -> Result<(), String> {
    let mut options = list.cases.clone();
    let mut suite = options.suite()?;
    suite.retain(|case| options.selects(&case.id, case.kind) && list.shows_case(case));
    if let Some(file) = &list.json {
        return write_json(file, &json!({"cases": Vec::from_iter(suite.iter().map(case_value))}));
    }

    print(&format!("{:<55} {:<13} detects a node that …\n", "case", "through"));
    for case in &suite {
        print(&format!("{:<55} {:<13} {}\n", case.id, case.needs.route(), case.detects));
    }
    Ok(())
}

fn list_requirements(list: &ListOptions) -> Result<(), String> {
    let suite = cases::all(list.cases.seed());
    let all = requirements::all().iter();
    let shown = all.filter(|requirement| list.shows_requirement(requirement));
    if let Some(file) = &list.json {
        let values = shown.map(|requirement| requirement_value(requirement, &suite));
        return write_json(file, &json!({"requirements": Vec::from_iter(values)}));
    }

    // Scripts take each line of standard output for a requirement, so the explanations go to
    // standard error.
    eprintln!("{:<12} {:<12} {:<10} test cases", "requirement", "profile", "keyword");
    for requirement in shown {
        let id = &requirement.id;
        let keyword = requirement.keyword.name();
        let cases = count(&suite, id);
        print(&format!("{id} {:<12} {keyword:<10} {cases}\n", requirement.profile));
    }
    warn(WAYS);
    Ok(())
}

fn list_unchecked(list: &ListOptions) {
    let all = requirements::all().iter();
    for requirement in all.filter(|requirement| list.shows_requirement(requirement)) {
        let gaps = gaps_of(&requirement.id);
        if gaps.is_empty() {
            continue;
        }

        let Requirement { id, profile, sentence, .. } = requirement;
        print(&format!("{id} ({profile}) {sentence}\n"));
        for gap in gaps {
            print(&format!("  {gap}\n"));
        }
    }
}

/// Describes each part of a requirement that no test case checks, with the reason.
pub(super) fn gaps_of(requirement: &str) -> Vec<String> {
    let clauses = requirements::unchecked_clauses_of(requirement);
    let clauses = clauses.map(|gap| format!("not checked: {}. {}", gap.clause, gap.reason));
    untested(requirement).into_iter().chain(clauses).collect()
}

/// Returns the profiles that a node must claim for a case to apply.
fn profiles_of(case: &Case) -> Vec<&'static str> {
    let own = case.requirements.first().and_then(|id| requirements::find(id));
    let mut profiles = Vec::from_iter(own.map(|requirement| requirement.profile.as_str()));
    for profile in &case.profiles {
        if !profiles.contains(profile) {
            profiles.push(profile);
        }
    }
    profiles
}

fn cases_of<'a>(suite: &'a [Case], requirement: &'a str) -> impl Iterator<Item = &'a Case> {
    suite.iter().filter(move |case| case.requirements.iter().any(|id| id == requirement))
}

/// Counts a requirement's test cases by how they reach the node, or says why it has none.
fn count(suite: &[Case], requirement: &str) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for case in cases_of(suite, requirement) {
        *counts.entry(case.needs.route()).or_default() += 1;
    }
    if counts.is_empty() {
        return untested(requirement).unwrap_or_else(|| "no case".to_owned());
    }
    Vec::from_iter(counts.iter().map(|(through, count)| format!("{count} {through}"))).join(", ")
}

fn untested(requirement: &str) -> Option<String> {
    let untested = requirements::untested_reason(requirement)?;
    Some(format!("{}: {}", untested.kind.name(), untested.reason))
}

fn case_value(case: &Case) -> Value {
    // Scripts can have a thousand lines, so only `explain` prints them.
    let description = match &case.description {
        Description::Prose(text) => Some(text),
        Description::Script(_) | Description::None => None,
    };
    json!({
        "id": case.id,
        "through": case.needs.name(),
        "requirements": case.requirements,
        "profiles": profiles_of(case),
        "detects": case.detects,
        "description": description,
        "source": case.source,
    })
}

fn requirement_value(requirement: &Requirement, suite: &[Case]) -> Value {
    let cases = cases_of(suite, &requirement.id);
    let cases = cases.map(|case| json!({"id": case.id, "through": case.needs.name()}));
    json!({
        "id": requirement.id,
        "profile": requirement.profile,
        "keyword": requirement.keyword.name(),
        "text": requirement.sentence,
        "cases": Vec::from_iter(cases),
        "untested": untested(&requirement.id),
    })
}

fn write_json(file: &Path, list: &Value) -> Result<(), String> {
    let destination = Destination::of(file);
    destination
        .check()
        .and_then(|()| destination.write(format!("{list:#}\n").as_bytes()))
        .map_err(|error| format!("--json: cannot write {}: {error}", file.display()))
}
