//! Makes attempts at a test case against node processes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::crashes::{charge, report_crash, report_failed_shutdown, seen_crash};
use super::hangs::{SilentNodes, outcome_of_hang};
use super::transcript;
use crate::cases::{Case, Level, Procedure};
use crate::implementation::Implementation;
use crate::implementation::node::start_limit::Permit;
use crate::journal;
use crate::lock;
use crate::run::case::run_case;
use crate::run::outcome::Script;
use crate::run::outcome::attempt::VoidReason;
use crate::run::outcome::status::OutcomeStatus;
use crate::run::outcome::{CHECKED_REPLAYS, DependsOn, Outcome, Stage};
use crate::run::progress::Progress;
use crate::run::retry::capacity::is_memory_tight;
use crate::run::triage::attempt::{Circumstances, judge};
use crate::run::triage::precondition::blame_dependent;
use crate::spec::requirements::RequirementId;
use crate::trace::Trace;
use crate::udp::blockers::Scope;
use crate::udp::timeline::{Measurements, PlayOptions};
use crate::udp::{Attempt, Node, Nodes, Obstacle, UdpHarness, timeline};
use crate::verdict::{CaseError, Verdict};

/// Runs one Rust case over UDP, with the retries that the policy of `nodes` allows.
pub fn run_udp_case(implementation: &Implementation, case: &Case, nodes: &Nodes) -> Outcome {
    let runner = CaseRunner::new(implementation, nodes);
    let mut outcome = runner.run(case);
    let outcomes = std::slice::from_mut(&mut outcome);
    runner.silent_nodes.report_hangs(implementation, &[case], outcomes, None);
    // No other outcome is at hand that could explain the crash of a shared node.
    if !outcome.has_crashed()
        && let Some(crashed) = seen_crash(&outcome).cloned()
    {
        charge(&mut outcome, Stage::Process, "a shared node has crashed", crashed);
    }
    outcome
}

/// Runs single test cases on the nodes of one implementation.
pub(super) struct CaseRunner<'a> {
    implementation: &'a Implementation,
    nodes: &'a Nodes,
    /// The ids of the test cases that have used the node at each address.
    users: Mutex<BTreeMap<SocketAddr, Vec<String>>>,
    /// The requirements that the traffic checker has reported in each test case.
    in_traffic: Mutex<BTreeSet<(String, RequirementId)>>,
    silent_nodes: SilentNodes,
}

impl<'a> CaseRunner<'a> {
    pub(super) fn new(implementation: &'a Implementation, nodes: &'a Nodes) -> Self {
        Self {
            implementation,
            nodes,
            users: Mutex::default(),
            in_traffic: Mutex::default(),
            silent_nodes: SilentNodes::default(),
        }
    }

    /// Runs a Rust case, with the retries that the policy of the nodes allows.
    pub(super) fn run(&self, case: &Case) -> Outcome {
        let mut first_problem = None;
        let outcome = self.nodes.retries.run(self.nodes.slowdown(), 1, |slowdown| {
            let slower = slowdown.map(|factor| self.nodes.slower(factor));
            let nodes = slower.as_ref().unwrap_or(self.nodes);
            let (outcome, circumstances) = self.complete(case, || self.attempt(case, nodes));
            if outcome.is_proven() || outcome.is_blocked() {
                return (outcome, circumstances);
            }

            // No further attempt could undo a hang.
            if outcome.is_problem() {
                first_problem.get_or_insert_with(|| outcome.clone());
            }
            match self.hang_so_far(case, first_problem.as_ref().unwrap_or(&outcome)) {
                Some(hung) => (hung, Circumstances::default()),
                None => (outcome, circumstances),
            }
        });
        self.note_result(&outcome);
        outcome
    }

    /// Returns the outcome of a case whose node has turned out to hang.
    fn hang_so_far(&self, case: &Case, witness: &Outcome) -> Option<Outcome> {
        let hang = self.silent_nodes.hang_so_far(&case.id)?;
        let hung = outcome_of_hang(&hang, witness, self.implementation, case)?;
        Some(Outcome { depends_on: witness.depends_on.clone(), ..hung })
    }

    /// Makes one attempt at a timeline, and adds what it has learned about the node's clock to
    /// `options`.
    pub(super) fn play(
        &self,
        case: &Case,
        options: &mut PlayOptions,
        start: Permit<'_>,
    ) -> (Outcome, Circumstances) {
        self.complete(case, || {
            let mut found = Measurements::default();
            let play = |harness: &UdpHarness<'_>| match &case.procedure {
                Procedure::Timeline(vector) => {
                    timeline::attempt(harness, vector, *options, start, &mut found)
                }
                _ => Err(CaseError::Invalid("this case is no timeline".to_owned())),
            };
            let (mut outcome, attempt) = self.observe(case, &self.nodes.for_timeline(), play);
            if let Some(violation) = outcome.violation_mut() {
                found.add_steps(violation);
            }
            options.clock_lag += found.clock_lag;
            (outcome, circumstances_of_timeline(&attempt, found))
        })
    }

    /// Returns the ids of the cases that have used the node at this address, in the order in which
    /// they ended.
    fn users_of(&self, node: SocketAddr) -> Vec<String> {
        lock(&self.users).get(&node).cloned().unwrap_or_default()
    }

    /// Notes how a case has ended. No other case repeats a violation in the traffic that it reports.
    pub(super) fn note_result(&self, outcome: &Outcome) {
        if let Verdict::Fail(violation) = outcome.verdict()
            && lock(&self.in_traffic).contains(&(outcome.case.clone(), violation.requirement))
        {
            self.nodes.checkers.reporters.confirm(violation.requirement, &outcome.case);
        }

        let is_canceled = outcome.is_blocked() && self.nodes.blockers.of(Scope::All).is_some();
        if outcome.status() == OutcomeStatus::Fail || is_canceled {
            self.dismiss_silent_nodes(&outcome.case);
        }
    }

    /// Stops probing the silent nodes of a case that fails the run whether or not they have hung,
    /// unless that makes a difference for the known failures.
    fn dismiss_silent_nodes(&self, case: &str) {
        let Implementation { known_failures, options, .. } = self.implementation;
        if !options.records_failures && !known_failures.iter().any(|entry| entry.crashes) {
            self.silent_nodes.dismiss(case);
        }
    }

    /// Stops the shared nodes. Then fails a test case for each hang, crash or failed shutdown that
    /// no outcome shows.
    pub(super) fn finish(
        &self,
        cases: &[&Case],
        outcomes: &mut [Outcome],
        progress: &dyn Progress,
    ) {
        self.nodes.finish();
        for node in self.nodes.shared_so_far() {
            if node.silence().is_some() && !self.silent_nodes.contains(&node) {
                // The first shared node starts before any case, so it may have no user.
                let last_user = self.users_of(node.address).pop();
                let any_case = outcomes.last().map(|outcome| outcome.case.clone());
                self.silent_nodes.add(&node, &last_user.or(any_case).unwrap_or_default());
            }
        }
        self.silent_nodes.report_hangs(self.implementation, cases, outcomes, Some(progress));

        let launcher = self.nodes.launcher();
        for exit in launcher.crashes() {
            let users = self.users_of(exit.address);
            report_crash(&exit, &users, self.implementation, cases, outcomes);
        }
        if let Some(exit) = launcher.failed_shutdown() {
            let users = self.users_of(exit.address);
            report_failed_shutdown(&exit, &users, self.implementation, cases, outcomes);
        }
    }

    /// Makes an attempt through [`run_case`], which catches a panic and completes the outcome.
    fn complete(
        &self,
        case: &Case,
        attempt: impl FnOnce() -> (Outcome, Circumstances),
    ) -> (Outcome, Circumstances) {
        if is_memory_tight() {
            self.nodes.stop_idle_shared();
        }

        let mut circumstances = Circumstances::default();
        let outcome = run_case(self.implementation, case, || {
            let outcome;
            (outcome, circumstances) = attempt();
            outcome
        });
        (outcome, circumstances)
    }

    /// Makes one attempt at a Rust case, followed by the controls that may explain its failure.
    fn attempt(&self, case: &Case, nodes: &Nodes) -> (Outcome, Circumstances) {
        let (mut outcome, attempt) = self.observe(case, nodes, |harness| match &case.procedure {
            Procedure::Wire(procedure) => procedure(harness),
            _ => Err(CaseError::Invalid("this case is a timeline or needs an adapter".to_owned())),
        });
        let circumstances = circumstances_of_rust_case(&attempt, nodes);
        if outcome.is_proven() {
            return (outcome, circumstances);
        }

        // The first control that proves a violation takes the place of this attempt.
        let mut proof = None;
        let verdict = blame_dependent(outcome.verdict().clone(), case, |control| {
            let (control_outcome, control_circumstances) = self.attempt(control, nodes);
            let verdict = control_outcome.verdict().clone();
            if proof.is_none() && control_outcome.is_proven() {
                proof = Some((control_outcome, control_circumstances));
            }
            verdict
        });
        outcome.revise(Stage::Precondition, "a control case has failed too", verdict);
        proof.unwrap_or((outcome, circumstances))
    }

    /// Runs the body of a case once, and returns its outcome with the observations behind it.
    fn observe(
        &self,
        case: &Case,
        nodes: &Nodes,
        procedure: impl FnOnce(&UdpHarness<'_>) -> Result<(), CaseError>,
    ) -> (Outcome, Attempt) {
        let began = Instant::now();
        let mut harness = UdpHarness::new(&case.id, nodes);
        // A node that lacks something basic should not take a minute to show it.
        if case.level == Level::Basic {
            harness = harness.with_short_timeouts();
        }

        let is_verbose = self.implementation.options.is_verbose;
        let run = || harness.run(procedure);
        let (mut attempt, offered) =
            if is_verbose { journal::collect(run) } else { (run(), Trace::default()) };
        let mut outcome = judge(&attempt);
        // For `run_case`, zero means that the time was not measured.
        outcome.took =
            began.elapsed().saturating_sub(harness.time_for_starts()).max(Duration::from_nanos(1));
        self.note_traffic(case, &attempt, &outcome);

        let used = harness.used_nodes();
        for node in &used {
            lock(&self.users).entry(node.address).or_default().push(case.id.clone());
        }
        if outcome.is_blocked() {
            self.note_silent_nodes(case, &used);
            return (outcome, attempt);
        }

        let shared = Vec::from_iter(used.iter().filter(|node| nodes.is_shared(node)));
        let has_gone_wrong = !matches!(attempt.result, Ok(()) | Err(CaseError::Skipped(_)));
        if has_gone_wrong {
            shared.iter().for_each(|node| node.set_aside_if_silent(nodes.timeout()));
        }
        self.note_silent_nodes(case, &used);
        if shared.is_empty() && self.implementation.target.is_none() {
            outcome.depends_on = DependsOn::Alone;
        }

        let failure =
            |violation| run_case(self.implementation, case, || Verdict::Fail(Box::new(violation)));
        outcome.excused = harness.excused().into_iter().map(failure).collect();
        outcome.checked = std::mem::take(&mut attempt.checked);

        // A timeline renders its own steps.
        let journal = case.timeline().is_none().then(|| harness.journal());
        let shows_pass = is_verbose && *outcome.verdict() == Verdict::Pass;
        match (outcome.violation_mut(), journal) {
            (Some(violation), Some(journal)) => {
                transcript::explain(violation, &attempt, journal);
            }
            _ if shows_pass => {
                let trace = match journal {
                    Some(journal) if offered.is_empty() => journal.trace(),
                    _ => offered,
                };
                let datagrams = attempt.datagrams.clone();
                outcome.script = Some(Box::new(Script { trace, datagrams }));
            }
            _ => {}
        }
        transcript::attach(&mut outcome, std::mem::take(&mut attempt.datagrams), &harness, began);
        (outcome, attempt)
    }

    fn note_silent_nodes(&self, case: &Case, used: &[Arc<Node>]) {
        for node in used.iter().filter(|node| node.silence().is_some()) {
            self.silent_nodes.add(node, &case.id);
        }
    }

    /// Notes a violation in the traffic, and leaves it to other cases unless this outcome shows it.
    fn note_traffic(&self, case: &Case, attempt: &Attempt, outcome: &Outcome) {
        let Some(violation) = &attempt.violation else { return };
        lock(&self.in_traffic).insert((case.id.clone(), violation.requirement));
        if !outcome.violated().contains(&violation.requirement.as_str()) {
            self.nodes.checkers.reporters.release(violation.requirement, &case.id);
        }
    }

    /// Runs the first failures on a shared node again alone, unless a retry has done that already.
    pub(super) fn check_replays(&self, cases: &[&Case], outcomes: &mut [Outcome]) {
        let users = lock(&self.users).clone();
        let has_shared = |id: &String| {
            users.values().any(|ids| ids.contains(id) && ids.iter().any(|other| other != id))
        };
        let unconfirmed = outcomes.iter_mut().filter(|outcome| {
            outcome.status() == OutcomeStatus::Fail && outcome.depends_on == DependsOn::None
        });

        for outcome in unconfirmed.take(CHECKED_REPLAYS) {
            let Some(case) = cases.iter().find(|case| case.id == outcome.case) else { continue };
            if !has_shared(&case.id) {
                outcome.depends_on = DependsOn::Alone;
                continue;
            }

            // The case gets new nodes at the same speed, and no other failure may block it.
            let mut nodes = self.nodes.slower(self.nodes.slowdown());
            nodes.blockers = Arc::default();
            let (alone, _) = self.attempt(case, &nodes);
            self.dismiss_silent_nodes(&case.id);
            if *alone.verdict() == Verdict::Pass {
                outcome.depends_on = DependsOn::WholeRun;
            } else if alone.violated() == outcome.violated() {
                outcome.depends_on = DependsOn::Alone;
            }
        }
    }
}

fn circumstances_of_rust_case(attempt: &Attempt, nodes: &Nodes) -> Circumstances {
    let disturbance = if attempt.is_crash_shared && !attempt.has_written_key {
        Some(VoidReason::SharedCrash)
    } else if attempt.is_disturbed() {
        Some(VoidReason::Late)
    } else {
        None
    };

    Circumstances {
        disturbance,
        was_machine_busy: attempt.was_machine_busy,
        longest_stall: attempt.longest_stall,
        gossip_interval: Some(Duration::from_millis(nodes.timing().gossip_interval)),
        step: 0,
    }
}

fn circumstances_of_timeline(attempt: &Attempt, found: Measurements) -> Circumstances {
    // A panic of the suite or an invalid timeline is not among these, and stays an error.
    let lacks_setup =
        matches!(attempt.result, Err(CaseError::Suite(_))) && attempt.violation.is_none();
    let disturbance = if lacks_setup || matches!(attempt.obstacle, Some(Obstacle::System(_))) {
        Some(VoidReason::NoStart)
    } else if !attempt.is_disturbed() {
        None
    } else if found.has_failed_late {
        Some(VoidReason::Slow)
    } else {
        Some(VoidReason::Late)
    };

    Circumstances {
        disturbance,
        was_machine_busy: attempt.was_machine_busy || found.has_failed_late,
        longest_stall: attempt.longest_stall,
        // The player measures shorter delays against its own deadlines.
        gossip_interval: None,
        step: found.step,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::implementation::node::start_limit::STARTS;
    use crate::implementation::{Launcher, NodeProcess, NodeSettings, NotLaunched, Timing};
    use crate::run::outcome::attempt::Leniency;
    use crate::run::retry::attempts::Attempts;

    struct Panicking;

    impl Launcher for Panicking {
        fn launch(&self, _: &NodeSettings) -> Result<Box<dyn NodeProcess>, NotLaunched> {
            // Unlike `panic!`, this prints nothing.
            std::panic::resume_unwind(Box::new("a bug"))
        }

        fn timing(&self, settings: &NodeSettings) -> Timing {
            Timing::scaled(settings.gossip_interval_ms)
        }
    }

    #[test]
    fn a_panic_of_the_suite_in_a_timeline_is_an_error_and_no_skip() {
        let suite = crate::cases::quick(1);
        let case =
            suite.iter().find(|case| case.id == "MGP1-STO-006/changes-of-kind/over-udp").unwrap();
        let implementation = Implementation::named("n");
        let nodes = Nodes::with_slowdown(Arc::new(Panicking), 1);
        let runner = CaseRunner::new(&implementation, &nodes);

        let mut attempts = Attempts::new(Leniency::Patience(false));
        while let Some(leniency) = attempts.next() {
            let reservation = attempts.reserve(1);
            let (outcome, circumstances) =
                runner.play(case, &mut PlayOptions::default(), STARTS.acquire());
            attempts.add(reservation, leniency, outcome, &circumstances);
        }

        let error = Verdict::Error("internal error in the suite: a bug".to_owned());
        assert_eq!(*attempts.finish(None).verdict(), error);
    }
}
