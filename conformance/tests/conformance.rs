//! Runs every test case on every reference node as a named test, so that `cargo test -p conformance
//! -- java::framing` selects a group. The interop scenarios are `interop::rust+java::SCENARIO`.
//!
//! Filters also match the tags before a name, such as `[jni]` and `[golden fixtures]`.
//!
//! If a node's toolchain is missing, its `set-up` test fails with the reason and its other tests
//! are ignored. `CONFORMANCE_SEED` sets the random seed. Each timeline runs with one random seed
//! here, and with three in `mumbai-conformance run`.
//!
//! A skipped case is reported as ignored. If `CONFORMANCE_MAY_SKIP` is set, it fails instead, unless
//! it matches one of that variable's space-separated patterns.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex, OnceLock};

use conformance::cases::{self, Case, Needs, Procedure};
use conformance::checks;
use conformance::implementation::adapter::preflight;
use conformance::implementation::{Adapter, Implementation, Transport, built_in};
use conformance::interop::{Lineup, Participant, SCENARIOS, initial_slowdown};
use conformance::report::console;
use conformance::run::{Outcome, reason_to_skip, run_case, run_udp_case};
use conformance::spec::groups;
use conformance::udp::{Nodes, slowdown};
use conformance::verdict::Verdict;
use conformance_allocator as _;
use libtest_mimic::{Arguments, Completion, Failed, Trial};

/// Test cases over UDP mostly wait, so one thread for each CPU would be far too few.
const THREADS: usize = 24;
/// Test cases that use an adapter keep a CPU busy, so few of them run at once.
const ADAPTERS_PER_NODE: usize = 2;

static SLOWDOWN: LazyLock<u64> = LazyLock::new(slowdown);
/// The test cases that passed only after a retry. A growing number points to a race.
static RETRIED: Mutex<Vec<String>> = Mutex::new(Vec::new());

fn main() -> ExitCode {
    // libtest-mimic knows only the older spelling of this flag.
    let respell = |word| if word == "--no-capture" { "--nocapture".into() } else { word };
    let mut arguments = Arguments::from_iter(std::env::args_os().map(respell));
    arguments.test_threads.get_or_insert(THREADS);
    let seed = match std::env::var("CONFORMANCE_SEED").map(|text| text.parse::<u64>()) {
        Ok(Ok(seed)) => seed,
        Ok(Err(_)) => {
            eprintln!("CONFORMANCE_SEED must be a non-negative integer");
            return ExitCode::from(2);
        }
        Err(_) => 1,
    };
    // Every reference node has an adapter, through which its timelines run.
    let cases = cases::quick(seed).into_iter().filter(|case| case.timeline().is_none());
    let mut cases: Vec<Arc<Case>> = cases.map(Arc::new).collect();
    // The cases that wait start first, so that the other cases can use the CPUs meanwhile.
    cases.sort_by_key(|case| case.needs != Needs::Wire);
    let subjects: Vec<Arc<Subject>> = built_in().into_iter().map(Subject::new).collect();
    let mut trials = Vec::new();
    for subject in &subjects {
        trials.extend([set_up_trial(subject), preflight_trial(subject)].map(|it| (subject, it)));
    }
    let nodes = Vec::from_iter(subjects.iter().map(|_| SharedNodes::default()));
    // The implementations take turns, because none of them alone keeps all CPUs busy.
    for case in &cases {
        for (subject, nodes) in subjects.iter().zip(&nodes) {
            if subject.implementation.offers(case.needs) {
                trials.push((subject, case_trial(subject, nodes, case, seed)));
            }
        }
    }
    drop(nodes);
    if let Some(java) = subjects.iter().find(|subject| subject.implementation.name == "java") {
        trials.extend(interop_trials(java, seed).map(|trial| (java, trial)));
    }
    // Build the nodes and measure the load now, before the timing-sensitive cases run.
    for (subject, trial) in &trials {
        if !arguments.list && !arguments.is_filtered_out(trial) {
            subject.prepared();
        }
    }
    LazyLock::force(&SLOWDOWN);
    let trials = trials.into_iter().map(|(_, trial)| trial).collect();
    let conclusion = libtest_mimic::run(&arguments, trials);
    if conclusion.num_passed > 0 {
        let retried = RETRIED.lock().unwrap();
        println!("test cases of the reference nodes that needed a retry: {}", retried.len());
        retried.iter().for_each(|line| println!("  {line}"));
    }
    conclusion.exit_code()
}

fn note_retry(outcome: &Outcome) {
    if let Some(retry) = &outcome.retry {
        let line = format!("{}. The first attempt {}.", outcome.title(), retry.first_failure);
        RETRIED.lock().unwrap().push(line);
    }
}

/// The node processes of an implementation. Idle nodes still use CPU time, so only the tests over
/// UDP own them, and the last of these tests stops them.
type SharedNodes = Arc<OnceLock<Result<Nodes, String>>>;

/// An implementation under test, with the adapters that its tests share.
struct Subject {
    implementation: Implementation,
    prepared: OnceLock<Result<(), String>>,
    /// Starting an adapter for each of thousands of cases would take longer than the cases.
    adapters: [Mutex<Option<Box<dyn Adapter>>>; ADAPTERS_PER_NODE],
    next_adapter: AtomicUsize,
}

impl Subject {
    fn new(implementation: Implementation) -> Arc<Self> {
        Arc::new(Self {
            implementation,
            prepared: OnceLock::new(),
            adapters: Default::default(),
            next_adapter: AtomicUsize::new(0),
        })
    }

    fn prepared(&self) -> &Result<(), String> {
        self.prepared.get_or_init(|| {
            let prepared = self.implementation.prepare();
            if let Err(problem) = &prepared {
                // A filter may leave out the `set-up` test, so the reason is printed here.
                eprintln!("{}: {problem}", self.implementation.name);
            } else if let Some(unavailable) = self.implementation.unavailable_profile() {
                eprintln!("{}", unavailable.advice);
            }
            prepared
        })
    }

    /// Returns a test that is ignored if the implementation could not be set up.
    fn trial(
        self: &Arc<Self>,
        name: String,
        test: impl FnOnce(&Self) -> Result<Completion, Failed> + Send + 'static,
    ) -> Trial {
        let subject = Arc::clone(self);
        Trial::ignorable_test(name, move || match subject.prepared() {
            Ok(()) => test(&subject),
            Err(_) => Ok(Completion::ignored_with("the node could not be set up")),
        })
    }

    fn run_over_udp(&self, case: &Case, nodes: &SharedNodes) -> Result<Outcome, String> {
        let start = || Ok(Nodes::with_slowdown(self.implementation.launcher()?.into(), *SLOWDOWN));
        let nodes = nodes.get_or_init(start).as_ref().map_err(Clone::clone)?;
        Ok(run_udp_case(&self.implementation, case, nodes))
    }

    fn run_through_adapter(&self, case: &Case) -> Result<Outcome, String> {
        let turn = self.next_adapter.fetch_add(1, Ordering::Relaxed) % ADAPTERS_PER_NODE;
        let mut slot = self.adapters[turn].lock().map_err(|error| error.to_string())?;
        let mut adapter = slot.take().map_or_else(|| self.implementation.adapter(), Ok)?;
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

fn set_up_trial(subject: &Arc<Subject>) -> Trial {
    let subject = Arc::clone(subject);
    Trial::test(format!("{}::set-up", subject.implementation.name), move || {
        let advice = "this node was not tested; the reason is printed above the list of tests";
        subject.prepared().as_ref().copied().map_err(|_| advice.into())
    })
}

fn preflight_trial(subject: &Arc<Subject>) -> Trial {
    subject.trial(format!("{}::adapter-is-sane", subject.implementation.name), |subject| {
        let mut adapter = match subject.implementation.adapter() {
            Ok(adapter) => adapter,
            Err(problem) => return fail_once(problem),
        };
        let claimed = preflight::check(adapter.as_mut())?.profiles;
        let expected = &subject.implementation.profiles;
        if claimed != *expected {
            return Err(format!("the adapter claims {claimed:?} instead of {expected:?}").into());
        }
        Ok(Completion::Completed)
    })
}

fn case_trial(subject: &Arc<Subject>, nodes: &SharedNodes, case: &Arc<Case>, seed: u64) -> Trial {
    let name = format!("{}::{}::{}", subject.implementation.name, groups::of(&case.id), case.id);
    let (tags, case) = (tags(&subject.implementation, case), Arc::clone(case));
    let nodes = (case.needs == Needs::Wire).then(|| Arc::clone(nodes));
    let trial = subject.trial(name, move |subject| {
        if let Some(reason) = case.reason_not_to_apply(&subject.implementation.profiles) {
            return Ok(Completion::ignored_with(reason));
        } else if let Some(reason) = reason_to_skip(&subject.implementation, &case) {
            return skip(&case, &reason);
        }
        let outcome = match &nodes {
            Some(nodes) => subject.run_over_udp(&case, nodes)?,
            None => match subject.run_through_adapter(&case) {
                Ok(outcome) => outcome,
                Err(problem) => return fail_once(problem),
            },
        };
        note_retry(&outcome);
        if let Verdict::Skipped(reason) = &outcome.verdict {
            return skip(&case, reason);
        }
        // The reference nodes must also follow every SHOULD, so a warning fails the test.
        console::problem(&outcome, seed).map_or(Ok(Completion::Completed), |it| Err(it.into()))
    });
    // libtest-mimic adds the outer brackets.
    trial.with_kind(tags.join("] ["))
}

/// Returns the README's words for a test, followed by the kind of its case.
fn tags(implementation: &Implementation, case: &Case) -> Vec<&'static str> {
    let mut tags = Vec::new();
    let uses_java = matches!(implementation.transport, Transport::Jni | Transport::Mixed);
    if case.needs == Needs::Wire {
        tags.push("udp");
    } else if uses_java && cfg!(feature = "jni") {
        tags.push("jni");
    }
    if case.is_golden_vector {
        tags.push("golden fixtures");
    }
    tags.push(case.needs.name());
    tags
}

/// Fails the first test that gets no adapter for this reason, and ignores the later tests. Thousands
/// of equal failures would bury the remedy.
fn fail_once(problem: String) -> Result<Completion, Failed> {
    static REPORTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    if REPORTED.lock().unwrap().insert(problem.clone()) {
        return Err(problem.into());
    }
    Ok(Completion::ignored_with("no adapter; a failed test gives the reason"))
}

fn skip(case: &Case, reason: &str) -> Result<Completion, Failed> {
    match std::env::var("CONFORMANCE_MAY_SKIP") {
        Ok(patterns)
            if !patterns.split_whitespace().any(|it| cases::glob::matches(it, &case.id)) =>
        {
            Err(format!("skipped, which CONFORMANCE_MAY_SKIP does not allow: {reason}").into())
        }
        _ => Ok(Completion::ignored_with(reason)),
    }
}

/// Returns one test for each interop scenario, in a cluster of the Rust and the Java node.
fn interop_trials(java: &Arc<Subject>, seed: u64) -> impl Iterator<Item = Trial> {
    static PAIR: OnceLock<Result<(Vec<Participant>, u64), String>> = OnceLock::new();
    let prepare = move || {
        let pair = built_in().into_iter().filter(|it| ["rust", "java"].contains(&it.name.as_str()));
        Ok((pair.map(Participant::prepare).collect::<Result<_, String>>()?, initial_slowdown()))
    };
    SCENARIOS.iter().map(move |scenario| {
        java.trial(format!("interop::rust+java::{}", scenario.name), move |_| {
            let (pair, slowdown) = PAIR.get_or_init(prepare).as_ref()?;
            let outcome = Lineup::new(pair.iter().collect(), seed, *slowdown).run(scenario);
            if outcome.verdict != Verdict::Pass {
                return Err(console::problem(&outcome, seed).unwrap_or(outcome.summary()).into());
            }
            note_retry(&outcome);
            Ok(Completion::Completed)
        })
    })
}
