//! Runs every test case on every reference node as a named test, so that `cargo test -p conformance
//! -- java::framing` selects a group. The interop scenarios are `interop::rust+java::SCENARIO`.
//!
//! This file only schedules the cases. `conformance/README.md` opens with a golden vector and a test
//! case, and says where the other cases are.
//!
//! Filters also match the tags before a name, such as `[jni]` and `[golden fixtures]`.
//!
//! If a node does not build or start, the first selected test that needs it fails with the reason,
//! and the later tests are ignored. `CONFORMANCE_SEED` sets the random seed. Each timeline runs with
//! one random seed here, and with three in `mumbai-conformance run`.
//!
//! A skipped case is reported as ignored. If `CONFORMANCE_MAY_SKIP` is set, it fails instead, unless
//! it matches one of that variable's space-separated patterns.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex, OnceLock};

use conformance_allocator as _;
use conformance_runner::cases::{self, Case, Needs, Procedure};
use conformance_runner::checks;
use conformance_runner::implementation::adapter::preflight;
use conformance_runner::implementation::reference::Reference;
use conformance_runner::implementation::{
    Absent, Adapter, Implementation, NodeSettings, RunOptions, Transport, absent, built_in,
    test_paths,
};
use conformance_runner::interop::{Lineup, Participant, SCENARIOS, initial_slowdown};
use conformance_runner::report::console;
use conformance_runner::run::{Outcome, Results, reason_to_skip, run_case, run_udp_case};
use conformance_runner::spec::groups;
use conformance_runner::udp::{Nodes, slowdown};
use conformance_runner::verdict::Verdict;
use libtest_mimic::{Arguments, Completion, Conclusion, Failed, FormatSetting, Trial};
use serde_json::json;

/// Test cases over UDP mostly wait, so one thread for each CPU would be far too few.
/// `-- --test-threads N` overrides this number, but `RUST_TEST_THREADS` does not.
const THREADS: usize = 24;
/// Test cases that use an adapter keep a CPU busy, so few of them run at once.
const ADAPTERS_PER_NODE: usize = 2;

const PROPERTIES_ADVICE: &str = "Cargo skips the property tests after a failure. They often show a \
                                 bug in fewer lines: cargo test -p conformance --test properties";

/// The factor by which the tests over UDP stretch their timers on a busy machine.
static SLOWDOWN: LazyLock<u64> = LazyLock::new(slowdown);
/// The outcomes that the end of the output sums up: the problems, and the passes after a retry.
static NOTABLE: Mutex<Vec<Outcome>> = Mutex::new(Vec::new());

fn main() -> ExitCode {
    let arguments = arguments();
    let seed = match std::env::var("CONFORMANCE_SEED").map(|text| text.parse::<u64>()) {
        Ok(Ok(seed)) => seed,
        Ok(Err(_)) => {
            eprintln!("CONFORMANCE_SEED must be a non-negative integer");
            return ExitCode::from(2);
        }
        Err(_) => 1,
    };

    let cases = cases_in_starting_order(seed);
    let subjects = subjects(seed);
    let mut selection = Selection::new(&arguments, &subjects);
    selection.add_preflights();
    selection.add_cases(&cases);
    for trial in interop_trials(seed) {
        selection.add(trial, &["rust", "java"], Needs::Wire);
    }

    // Measure the load now, before the timing-sensitive cases run.
    LazyLock::force(&SLOWDOWN);
    let conclusion = libtest_mimic::run(&arguments, selection.trials);

    let summary = summary(&conclusion, &subjects, &selection.unreachable, seed);
    match arguments.format {
        Some(FormatSetting::Json) => eprint!("{summary}"),
        _ => print!("{summary}"),
    }
    conclusion.exit_code()
}

fn arguments() -> Arguments {
    // libtest-mimic knows only the older spelling of this flag.
    let respell = |word| if word == "--no-capture" { "--nocapture".into() } else { word };
    let mut arguments = Arguments::from_iter(std::env::args_os().map(respell));
    arguments.test_threads.get_or_insert(THREADS);
    arguments
}

fn cases_in_starting_order(seed: u64) -> Vec<Arc<Case>> {
    // Every reference node has an adapter, through which its timelines run.
    let cases = cases::quick(seed).into_iter().filter(|case| case.timeline().is_none());
    let mut cases: Vec<Arc<Case>> = cases.map(Arc::new).collect();

    // The cases that wait start first, so that the other cases can use the CPUs meanwhile.
    cases.sort_by_key(|case| case.needs != Needs::Wire);
    cases
}

/// Returns the reference nodes, including any that this checkout lacks.
fn subjects(seed: u64) -> Vec<Arc<Subject>> {
    let options = RunOptions { seed, ..RunOptions::default() };
    let subject =
        |node| Subject::new(Implementation { options: options.clone(), ..node }, Check::new());
    let present = built_in().into_iter().map(subject);
    let missing = absent().into_iter().map(Subject::absent);
    present.chain(missing).collect()
}

/// Returns the text that follows the harness's own report.
fn summary(
    conclusion: &Conclusion,
    subjects: &[Arc<Subject>],
    unreachable: &BTreeMap<&str, String>,
    seed: u64,
) -> String {
    let outcomes = std::mem::take(&mut *NOTABLE.lock().unwrap());
    let results = Results { outcomes, seed, ..Results::default() };

    let mut summary = if conclusion.num_passed > 0 { retries(&results) } else { String::new() };
    if let Some(cause) = console::first_problem(&results) {
        summary += &format!("\n{cause}\n{PROPERTIES_ADVICE}\n");
    }

    let built = subjects.iter().filter(|subject| subject.built.get() == Some(&Ok(())));
    for unavailable in built.filter_map(|subject| subject.implementation.unavailable_profile()) {
        summary += &format!("\n{}\n", unavailable.advice);
    }

    // The reason of a sole failure is already at the end.
    if conclusion.num_failed > 1 {
        summary.extend(unreachable.values().map(|why| format!("\n{why}\n")));
    }
    summary
}

/// Lists the test cases that passed only after a retry. A growing number points to a race.
fn retries(results: &Results) -> String {
    let lines = Vec::from_iter(results.retried().map(|(outcome, retry)| {
        format!("  {}. The first attempt {}.\n", outcome.title(), retry.first_failure)
    }));
    let count = lines.len();
    format!("test cases of the reference nodes that needed a retry: {count}\n{}", lines.concat())
}

/// Keeps an outcome for the summary if it is [`NOTABLE`].
fn note(outcome: &Outcome) {
    if outcome.is_problem() || outcome.retry.is_some() {
        NOTABLE.lock().unwrap().push(outcome.clone());
    }
}

/// Collects the tests, and makes the command fail if a selected test cannot reach its nodes.
struct Selection<'a> {
    arguments: &'a Arguments,
    subjects: &'a [Arc<Subject>],
    trials: Vec<Trial>,
    /// The reason for each node that a selected test cannot reach.
    unreachable: BTreeMap<&'a str, String>,
}

impl<'a> Selection<'a> {
    fn new(arguments: &'a Arguments, subjects: &'a [Arc<Subject>]) -> Self {
        Self { arguments, subjects, trials: Vec::new(), unreachable: BTreeMap::new() }
    }

    /// Adds the tests that each node builds, and that its adapter works.
    fn add_preflights(&mut self) {
        for subject in self.subjects {
            let name = &subject.implementation.name;
            // `add` builds the node, and replaces this empty test if that fails.
            self.add(Trial::test(format!("{name}::set-up"), || Ok(())), &[name], Needs::Core);
            self.add(preflight_trial(subject), &[name], Needs::Core);
        }
    }

    /// Adds a test for each case and each node that offers what the case needs.
    fn add_cases(&mut self, cases: &[Arc<Case>]) {
        let nodes = Vec::from_iter(self.subjects.iter().map(|_| SharedNodes::default()));

        // The implementations take turns, because none of them alone keeps all CPUs busy.
        for case in cases {
            for (subject, nodes) in self.subjects.iter().zip(&nodes) {
                if subject.implementation.offers(case.needs) {
                    let trial = case_trial(subject, nodes, case);
                    self.add(trial, &[&subject.implementation.name], case.needs);
                }
            }
        }
    }

    /// Adds a test of the named nodes. Only the first test that cannot reach a node fails, because
    /// thousands of equal failures would bury the remedy.
    fn add(&mut self, trial: Trial, nodes: &[&str], needs: Needs) {
        let is_selected = !self.arguments.list && !self.arguments.is_filtered_out(&trial);
        let problem = if is_selected { self.first_unreachable(nodes, needs) } else { None };
        let Some((node, problem)) = problem else {
            self.trials.push(trial);
            return;
        };

        let result = if self.unreachable.contains_key(node) {
            Ok(Completion::ignored_with(format!("cannot test {node}; a failed test says why")))
        } else {
            let why = format!("cannot test {node}: {problem}");
            self.unreachable.insert(node, why.clone());
            Err(why.into())
        };
        self.trials.push(Trial::ignorable_test(trial.name(), || result).with_kind(trial.kind()));
    }

    /// Returns the name of the first node that a test cannot reach, and the reason. A test of the
    /// `mixed` implementation needs all nodes.
    fn first_unreachable(&self, nodes: &[&str], needs: Needs) -> Option<(&'a str, &'a String)> {
        for subject in self.subjects {
            let name = subject.implementation.name.as_str();
            let is_needed = nodes.contains(&name) || nodes == ["mixed"];
            if is_needed && let Err(problem) = subject.reach(needs) {
                return Some((name, problem));
            }
        }
        None
    }
}

/// The node processes of an implementation. Idle nodes still use CPU time, so only the tests over
/// UDP own them, and the last of these tests stops them.
type SharedNodes = Arc<OnceLock<Result<Nodes, String>>>;

/// A check that runs once, when a selected test first depends on it.
type Check = OnceLock<Result<(), String>>;

/// An implementation under test, with the adapters that its tests share.
struct Subject {
    implementation: Implementation,
    built: Check,
    node_starts: Check,
    adapter_responds: Check,
    /// Starting an adapter for each of thousands of cases would take longer than the cases.
    adapters: [Mutex<Option<Box<dyn Adapter>>>; ADAPTERS_PER_NODE],
    next_adapter: AtomicUsize,
}

impl Subject {
    fn new(implementation: Implementation, built: Check) -> Arc<Self> {
        Arc::new(Self {
            implementation,
            built,
            node_starts: Check::new(),
            adapter_responds: Check::new(),
            adapters: Default::default(),
            next_adapter: AtomicUsize::new(0),
        })
    }

    /// Stands in for a node that the checkout lacks, so that filters still select its tests.
    fn absent(Absent { name, why }: Absent) -> Arc<Self> {
        let rust = built_in().into_iter().find(|node| node.reference == Some(Reference::Rust));
        Self::new(Implementation { name, ..rust.expect(&why) }, Err(why).into())
    }

    /// Builds the node, and checks that a test with these needs can reach it.
    fn reach(&self, needs: Needs) -> Result<(), &String> {
        self.built.get_or_init(|| self.implementation.prepare()).as_ref()?;

        let reached = match needs {
            // Another process can take the port of the first attempt.
            Needs::Wire => self.node_starts.get_or_init(|| self.start().or_else(|_| self.start())),
            _ => self.adapter_responds.get_or_init(|| {
                let hello = self.implementation.adapter()?.request(json!({"op": "hello"}));
                hello.map(drop).map_err(|error| error.to_string())
            }),
        };
        reached.as_ref().copied()
    }

    /// Checks that the node starts as a process, and stops it again.
    fn start(&self) -> Result<(), String> {
        if self.implementation.reference == Some(Reference::Rust) {
            test_paths::find_suite_binary()?;
        }

        let nodes = Nodes::with_slowdown(self.implementation.launcher()?.into(), 1);
        nodes.start(NodeSettings::default()).map(drop).map_err(|error| error.to_string())
    }

    fn run_over_udp(&self, case: &Case, nodes: &SharedNodes) -> Result<Outcome, String> {
        let start = || Ok(Nodes::with_slowdown(self.implementation.launcher()?.into(), *SLOWDOWN));
        let nodes = nodes.get_or_init(start).as_ref().map_err(Clone::clone)?;
        Ok(run_udp_case(&self.implementation, case, nodes))
    }

    fn run_through_adapter(&self, case: &Case) -> Result<Outcome, String> {
        let index = self.next_adapter.fetch_add(1, Ordering::Relaxed) % ADAPTERS_PER_NODE;
        let mut slot = self.adapters[index].lock().map_err(|error| error.to_string())?;
        let mut adapter = match slot.take() {
            Some(adapter) => adapter,
            None => self.implementation.adapter()?,
        };

        let outcome = run_case(&self.implementation, case, || match &case.procedure {
            Procedure::Adapter(procedure) => checks::record(|| procedure(adapter.as_mut())).into(),
            Procedure::Wire(_) | Procedure::Timeline(_) => {
                Outcome::from(Verdict::Error("this case needs a node process".to_owned()))
            }
        });

        *slot = Some(adapter);
        Ok(outcome)
    }
}

/// Returns the test that an adapter passes the preflight check, and claims its node's profiles.
fn preflight_trial(subject: &Arc<Subject>) -> Trial {
    let subject = Arc::clone(subject);
    Trial::test(format!("{}::adapter-is-sane", subject.implementation.name), move || {
        let claimed = preflight::check(subject.implementation.adapter()?.as_mut())?.profiles;
        let expected = &subject.implementation.profiles;

        if BTreeSet::from_iter(&claimed) != BTreeSet::from_iter(expected) {
            return Err(format!("the adapter claims {claimed:?} instead of {expected:?}").into());
        }
        Ok(())
    })
}

/// Returns the test `IMPLEMENTATION::GROUP::CASE`.
fn case_trial(subject: &Arc<Subject>, nodes: &SharedNodes, case: &Arc<Case>) -> Trial {
    let name = format!("{}::{}::{}", subject.implementation.name, groups::of(&case.id), case.id);
    let tags = tags(&subject.implementation, case);
    let case = Arc::clone(case);
    let nodes = (case.needs == Needs::Wire).then(|| Arc::clone(nodes));
    let subject = Arc::clone(subject);

    let trial = Trial::ignorable_test(name, move || {
        if let Some(reason) = case.reason_not_to_apply(&subject.implementation.profiles) {
            return Ok(Completion::ignored_with(reason));
        }
        if let Some(reason) = reason_to_skip(&subject.implementation, &case) {
            return skip(&case, &reason);
        }

        let outcome = match &nodes {
            Some(nodes) => subject.run_over_udp(&case, nodes)?,
            None => subject.run_through_adapter(&case)?,
        };
        note(&outcome);

        if let Verdict::Skipped(reason) = outcome.verdict() {
            return skip(&case, reason);
        }

        // The reference nodes must also follow every SHOULD, so a warning fails the test.
        match console::problem(&outcome) {
            Some(problem) => Err(problem.into()),
            None => Ok(Completion::Completed),
        }
    });

    // libtest-mimic adds the outer brackets.
    trial.with_kind(tags.join("] ["))
}

/// Returns a test's tags: its transport, whether it is a golden vector, and what its case needs.
fn tags(implementation: &Implementation, case: &Case) -> Vec<&'static str> {
    let mut tags = Vec::new();
    let uses_java = matches!(implementation.transport, Transport::Jni | Transport::Mixed);
    if case.needs == Needs::Wire {
        tags.push("udp");
    } else if uses_java && cfg!(feature = "jni") {
        tags.push("jni");
    }
    if case.kind.is_golden_vector() {
        tags.push("golden fixtures");
    }
    tags.push(case.needs.route());
    tags
}

/// Ignores a test, or fails it if `CONFORMANCE_MAY_SKIP` is set and has no pattern for its case.
fn skip(case: &Case, reason: &str) -> Result<Completion, Failed> {
    let matches_case = |pattern| cases::glob::matches(pattern, &case.id);
    if let Ok(patterns) = &std::env::var("CONFORMANCE_MAY_SKIP")
        && !patterns.split_whitespace().any(matches_case)
    {
        return Err(format!("skipped, which CONFORMANCE_MAY_SKIP does not allow: {reason}").into());
    }
    Ok(Completion::ignored_with(reason))
}

/// Returns one test for each interop scenario, in a cluster of the Rust and the Java node.
fn interop_trials(seed: u64) -> impl Iterator<Item = Trial> {
    static PAIR: OnceLock<Result<(Vec<Participant>, u64), String>> = OnceLock::new();
    let prepare = move || {
        let is_in_pair = |node: &Implementation| ["rust", "java"].contains(&node.name.as_str());
        let nodes = built_in().into_iter().filter(is_in_pair);
        let pair = nodes.map(Participant::prepare).collect::<Result<_, String>>()?;
        Ok((pair, initial_slowdown()))
    };

    SCENARIOS.iter().map(move |scenario| {
        Trial::test(format!("interop::rust+java::{}", scenario.name), move || {
            let (pair, slowdown) = PAIR.get_or_init(prepare).as_ref()?;
            let outcome = Lineup::new(pair.iter().collect(), seed, *slowdown).run(scenario);
            note(&outcome);

            if *outcome.verdict() != Verdict::Pass {
                return Err(console::problem(&outcome).unwrap_or(outcome.summary()).into());
            }
            Ok(())
        })
    })
}
