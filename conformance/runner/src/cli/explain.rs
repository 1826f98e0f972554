//! `explain`: a requirement, what its cases do, and their verdicts and failures.

use super::list::gaps_of;
use super::print;
use super::test_options::TestOptions;
use crate::cases::{self, Case, Description, Needs};
use crate::exit_status::Conclusion;
use crate::implementation::DEFAULT_SEED;
use crate::implementation::NodeSettings;
use crate::notation;
use crate::report::about::suite_and_specification;
use crate::report::console::{self, Focus, Layout};
use crate::report::{Screen, printable};
use crate::run::{self, Named, Outcome, Results};
use crate::spec::parameters::{self, Parameter};
use crate::spec::requirements::{self, Requirement};
use crate::spec::versions;
use crate::verdict::Verdict;

#[derive(Debug, clap::Args)]
pub(super) struct Explain {
    /// A requirement such as MGP1-FRM-008, or a test case such as MGP1-JSN-004/datagrams
    id: String,
    /// Print the test cases without running them
    #[arg(long, conflicts_with_all = ["implementations", "wire", "command", "adapter", "target"])]
    no_run: bool,
    #[command(flatten)]
    tests: TestOptions,
}

pub(super) fn main(explain: &Explain) -> Result<Conclusion, String> {
    let (id, case_name) = match explain.id.split_once('/') {
        Some((id, name)) => (&id.to_uppercase(), Some(name)),
        None => (&explain.id.to_uppercase(), None),
    };
    let requirement = requirements::find(id).ok_or_else(|| {
        format!("the specification has no requirement {id}; see `mumbai-conformance list --requirements`")
    })?;
    let mut cases = find_cases(&explain.id, id, case_name)?;

    print_requirement(requirement);
    if case_name.is_some() {
        print_cases(&cases);
    } else if !cases.is_empty() {
        print("test cases, each of which detects a node that …\n");
    }

    if explain.no_run || explain.tests.implementations.is_empty() {
        if case_name.is_none() {
            for case in &cases {
                print(&format!("  {}  {}\n", case.id, case.detects));
            }
        }
        return Ok(Conclusion::PASSED);
    }

    let (implementations, missing) = explain.tests.select()?;
    let jobs = explain.tests.jobs;
    let mut results = run::run(
        &implementations,
        &cases.iter().collect::<Vec<_>>(),
        jobs,
        &console::Ticker::default(),
    );
    results.not_run.extend(missing);
    let nodes = explain.tests.implementations.named_among(&implementations);
    let gaps = Named { nodes, patterns: Vec::new() }.gaps(&results, |_, _| None);
    results.not_run.extend(gaps);

    // The cases that ran come first.
    cases.sort_by_key(|case| !results.outcomes.iter().any(|outcome| outcome.case == case.id));
    if case_name.is_some() {
        print("\n");
    }
    for case in &cases {
        print(&format!("  {}  {}\n    {}\n", case.id, case.detects, verdicts(case, &results)));
    }
    print_problems(&results);

    let profile = &requirement.profile;
    for claim in results.claims.iter().filter(|claim| !claim.profiles.contains(profile)) {
        let name = &claim.implementation;
        print(&format!("hint: {name} does not claim the profile {profile}; see --profile\n"));
    }
    print(&console::not_run(&results));
    Ok(results.conclusion())
}

/// Returns the test cases of the requirement `id`, or only those that match `case_name`. `wanted`
/// is the whole argument, which can name a single vector.
fn find_cases(wanted: &str, id: &String, case_name: Option<&str>) -> Result<Vec<Case>, String> {
    let mut cases = cases::all(DEFAULT_SEED);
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
    for gap in gaps_of(id) {
        print(&format!("  {gap}\n"));
    }
}

fn print_cases(cases: &[Case]) {
    for case in cases {
        // The id of a timeline also selects its case over UDP, whose script would be a repetition.
        let is_repetition = cases.iter().any(|other| Some(other.id.as_str()) == case.timeline());
        if is_repetition {
            print(&format!("\nThis timeline also runs over UDP, as {}.\n", case.id));
        } else {
            print_case(case);
        }
    }
}

/// Prints what a test case does and expects, and where it is defined.
fn print_case(case: &Case) {
    let screen = Screen::stdout();
    let way = if case.needs == Needs::Wire { "over UDP" } else { "through an adapter" };
    print("\n");
    print(&screen.fill("", &format!("{} detects a node that {}", case.id, case.detects)));
    print(&format!("  runs {way}, and is defined in {}\n\n", case.source));

    match &case.description {
        Description::Prose(text) if case.needs == Needs::Wire => {
            print(&screen.fill("  ", text));
            print("\n");
            print(&screen.fill("  ", &usual_setup_over_udp()));
        }
        Description::Prose(text) => print(&screen.fill("  ", text)),
        Description::Script(render) => {
            print(&printable(&(notation::lines(&render()).join("\n") + "\n")))
        }
        Description::None => {}
    }
}

/// Says what the descriptions of the cases over UDP take for granted.
fn usual_setup_over_udp() -> String {
    let interval = NodeSettings::default().gossip_interval_ms;
    let scaling = parameters::all().iter().filter(|parameter| parameter.scales);
    let times =
        Vec::from_iter(scaling.map(|Parameter { name, .. }| {
            format!("{name} {}", parameters::scaled(name, interval))
        }));
    format!(
        "Unless the case says otherwise, the node has no seeds, and these times in milliseconds: \
         {}. The times are longer on a busy machine, and a time without a placeholder in the \
         node's command keeps its default. A member is a peer of the suite that answers every \
         probe. With keys, entries follow a probe or an answer in a separate GOSSIP \
         (MGP1-SEA-002). The suite also checks each datagram that the node sends.",
        times.join(", ")
    )
}

/// Prints the failures as `run` does.
fn print_problems(results: &Results) {
    if results.outcomes.iter().any(Outcome::is_problem) {
        let layout =
            Layout { screen: Screen::stdout(), focus: Focus::NamedCases, ..Layout::default() };
        print(&format!("\n{}", layout.render_problems(results)));
    }
}

/// Lists the verdict of each implementation on a test case.
fn verdicts(case: &Case, results: &Results) -> String {
    let mut verdicts = Vec::new();
    for outcome in results.outcomes.iter().filter(|outcome| outcome.case == case.id) {
        let why = match outcome.verdict() {
            Verdict::Skipped(why) => format!(": {why}"),
            _ if outcome.retry.is_some() => " after a retry".to_owned(),
            _ => String::new(),
        };
        verdicts.push(format!("{} {}{why}", outcome.implementation, outcome.status().name()));
    }
    if verdicts.is_empty() { "not run".to_owned() } else { verdicts.join(", ") }
}
