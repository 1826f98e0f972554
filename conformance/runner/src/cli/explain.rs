//! `explain`: a requirement, its cases and their verdicts.

use super::implementations::ImplementationOptions;
use super::print;
use crate::cases::{self, Case};
use crate::report::about::suite_and_specification;
use crate::report::console;
use crate::run::{self, Results};
use crate::spec::requirements::{self, Requirement};
use crate::spec::versions;
use crate::verdict::Verdict;

#[derive(Debug, clap::Args)]
pub(super) struct Explain {
    /// A requirement such as MGP1-FRM-008, or a test case such as MGP1-JSN-004/datagrams
    id: String,
    /// Print the test cases without running them
    #[arg(long)]
    no_run: bool,
    #[command(flatten)]
    implementations: ImplementationOptions,
}

pub(super) fn main(explain: &Explain) -> Result<u8, String> {
    let (id, case_name) = match explain.id.split_once('/') {
        Some((id, name)) => (&id.to_uppercase(), Some(name)),
        None => (&explain.id.to_uppercase(), None),
    };
    let requirement = requirements::find(id).ok_or_else(|| {
        format!("the specification has no requirement {id}; see `mumbai-conformance list --requirements`")
    })?;
    let mut cases = find_cases(&explain.id, id, case_name)?;

    print_requirement(requirement);
    if !cases.is_empty() {
        print("test cases, each of which detects a node that …\n");
    }
    if explain.no_run || explain.implementations.is_empty() {
        for case in &cases {
            print(&format!("  {}  {}\n", case.id, case.fault));
        }
        return Ok(0);
    }

    let (implementations, missing) = explain.implementations.select()?;
    let jobs = explain.implementations.jobs();
    let mut results = run::run(
        &implementations,
        &cases.iter().collect::<Vec<_>>(),
        jobs,
        &console::Ticker::default(),
    );
    results.not_run.extend(missing);

    // The cases that ran come first.
    cases.sort_by_key(|case| !results.outcomes.iter().any(|outcome| outcome.case == case.id));
    for case in &cases {
        print(&format!("  {}  {}\n    {}\n", case.id, case.fault, verdicts(case, &results)));
    }

    let profile = &requirement.profile;
    for claim in results.claims.iter().filter(|claim| !claim.profiles.contains(profile)) {
        let name = &claim.implementation;
        print(&format!("hint: {name} does not claim the profile {profile}; see --profile\n"));
    }
    print(&console::not_run(&results));
    Ok(results.exit_status())
}

/// Returns the test cases of the requirement `id`, or only those that match `case_name`. `wanted`
/// is the whole argument, which can name a single vector.
fn find_cases(wanted: &str, id: &String, case_name: Option<&str>) -> Result<Vec<Case>, String> {
    let mut cases = cases::all(cases::seed::DEFAULT);
    cases.extend(cases::single_vectors().into_iter().filter(|case| case.id == wanted));
    cases.retain(|case| case.requirements.contains(id));
    if let Some(name) = case_name {
        cases.retain(|case| cases::glob::matches(&format!("{id}/{name}"), &case.id));
        if cases.is_empty() {
            return Err(format!("there is no case {id}/{name}; `explain {id}` lists the cases"));
        }
    }
    Ok(cases)
}

fn print_requirement(requirement: &Requirement) {
    let id = &requirement.id;
    let instead = requirement.replaces.iter().map(|earlier| format!(", instead of {earlier}"));
    print(&format!(
        "{id} ({}{}), chapter {} {}\n  {}\n",
        requirement.profile,
        instead.collect::<String>(),
        requirement.chapter,
        requirement.title,
        requirement.sentence
    ));
    if let Some(version) = versions::of_profile(&requirement.profile) {
        print(&format!("  since version {version}; this is {}\n", suite_and_specification()));
    }
    if let Some(untested) = requirements::untested_reason(id) {
        print(&format!("  {}: {}\n", untested.kind.name(), untested.reason));
    }
}

/// Lists the verdict of each implementation on a test case.
fn verdicts(case: &Case, results: &Results) -> String {
    let mut verdicts = Vec::new();
    for outcome in results.outcomes.iter().filter(|outcome| outcome.case == case.id) {
        let why = match &outcome.verdict {
            Verdict::Skipped(why) => format!(": {why}"),
            _ if outcome.retry.is_some() => " after a retry".to_owned(),
            _ => String::new(),
        };
        verdicts.push(format!("{} {}{why}", outcome.implementation, outcome.status().name()));
    }
    if verdicts.is_empty() { "not run".to_owned() } else { verdicts.join(", ") }
}
