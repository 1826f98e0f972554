//! The results of a run, and the exit status and headline that follow from them.

pub(super) mod counts;
pub(super) mod coverage;
pub(super) mod gaps;
pub(super) mod profiles;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;

use self::counts::StatusCounts;
use self::coverage::Coverage;
use self::profiles::{Claim, Conformance, ProfileVerdict};
use super::invocation::Invocation;
use super::outcome::attempt::Retry;
use super::outcome::part::Part;
use super::outcome::{Omission, Outcome};
use super::triage::known_failures::stale::StaleFailure;
use crate::exit_status::{Conclusion, FAILED, INCONCLUSIVE, PASSED};
use crate::implementation::command::reach::LEAVE_TIMEOUT;
use crate::implementation::{Implementation, SetupTime};
use crate::spec::requirements;
use crate::text::counted;

/// Test cases that did not run on an implementation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NotRun {
    /// The name of the implementation.
    pub implementation: String,
    /// The test cases that did not run.
    pub what: Part,
    /// The reason, and what to do.
    pub why: String,
    /// The reason in a few words, for the verdicts of the affected profiles.
    #[serde(skip)]
    pub summary: String,
    /// Whether the node's process kept running, but gave no valid answer to a PING.
    #[serde(skip)]
    pub is_unanswered: bool,
    /// Whether this follows from the user's options. If not, the exit status is 3.
    pub asked: bool,
}

impl NotRun {
    /// Records test cases that should have run. The first line of `why` is the summary.
    pub fn failed(implementation: &str, what: Part, why: String) -> Self {
        let summary = why.lines().next().unwrap_or_default().to_owned();
        let implementation = implementation.to_owned();
        Self { implementation, what, why, summary, is_unanswered: false, asked: false }
    }

    /// Records test cases that the user's options leave out.
    pub fn by_choice(implementation: &str, what: Part, why: String) -> Self {
        Self { asked: true, ..Self::failed(implementation, what, why) }
    }

    pub(super) fn with_summary(self, summary: &str) -> Self {
        Self { summary: summary.to_owned(), ..self }
    }

    /// Records that `left` test cases had not started when the time limit of the run expired.
    pub fn out_of_time(implementation: &str, what: Part, left: usize) -> Self {
        let why = format!("{left} cases did not run within the time limit; raise --run-timeout");
        Self::failed(implementation, what, why)
    }

    /// Records that `--graceful-stop` has had to kill a node, unless the node need not exit on
    /// SIGTERM, or an outcome shows that it does not. A busy machine can delay an exit, so the kill
    /// proves no violation.
    pub(crate) fn overdue_shutdown(node: &Implementation, outcomes: &[Outcome]) -> Option<Self> {
        const EXIT_ON_SIGNAL: &str = "MGP1-LIV-020";
        let is_shown = |outcome: &Outcome| {
            outcome.involves(&node.name) && outcome.violated().contains(&EXIT_ON_SIGNAL)
        };
        if requirements::reason_not_to_judge(EXIT_ON_SIGNAL, &node.profiles).is_some()
            || outcomes.iter().any(is_shown)
        {
            return None;
        }

        let why = format!(
            "--graceful-stop killed a node that was still running {} s after SIGTERM; make the \
             node exit on that signal ({EXIT_ON_SIGNAL})",
            LEAVE_TIMEOUT.as_secs()
        );
        Some(Self::failed(&node.name, Part::Udp, why))
    }
}

/// How long the phases of a run took for one implementation.
#[derive(Debug, Clone)]
pub struct RunTiming {
    /// The name of the implementation.
    pub implementation: String,
    /// All test cases through the adapter, including the adapter's start.
    pub adapter: Duration,
    /// All test cases over UDP, including the nodes' starts.
    pub udp: Duration,
    /// Building the implementation and starting its nodes.
    pub setup: SetupTime,
}

/// The command whose results these are.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Mode {
    /// `run`, with one outcome for each implementation and test case.
    #[default]
    Run,
    /// `interop`, with one outcome for each cluster and scenario.
    Interop,
}

/// The results of a run.
#[derive(Debug, Default)]
pub struct Results {
    /// The command that produced them.
    pub mode: Mode,
    /// The random seed of the test cases.
    pub seed: u64,
    /// One outcome for each implementation and each test case that applies to it.
    pub outcomes: Vec<Outcome>,
    /// The test cases that did not run.
    pub not_run: Vec<NotRun>,
    /// The profiles that each implementation claims.
    pub claims: Vec<Claim>,
    /// The verdicts on the claims, once [`assess`](profiles::assess) has computed them.
    pub profiles: Vec<ProfileVerdict>,
    /// What became of the selected test cases of each implementation.
    pub coverage: Vec<Coverage>,
    /// The ids of the timelines that each implementation should play over UDP.
    pub timelines: BTreeMap<String, BTreeSet<String>>,
    /// What each adapter says about itself, by the name of the implementation.
    pub descriptions: BTreeMap<String, String>,
    /// Known failures that must be removed from their implementation files.
    pub stale: Vec<StaleFailure>,
    /// Warnings about known failures that can hide a regression. They do not change the exit status.
    pub outdated: Vec<String>,
    /// Warnings about the user's commands and files. They do not change the exit status either.
    pub input_warnings: Vec<String>,
    /// The descriptions of failures that were printed to standard error during the run.
    pub announced: Vec<String>,
    /// For each implementation with recorded failures, the command that reruns them.
    pub reruns: Vec<Invocation>,
    /// One timing for each implementation.
    pub timings: Vec<RunTiming>,
    /// The wall-clock time of the run.
    pub took: Duration,
    /// Whether the run was ended from outside, as by a signal. `not_run` then says so too.
    pub is_interrupted: bool,
    /// Whether the user's options left out test cases.
    pub is_selection: bool,
    /// Whether a pass after a retry fails the run.
    pub fails_on_retry: bool,
    /// Whether any verdict but `conformant` fails the run.
    pub requires_conformant: bool,
    /// Whether the run used the JDK that the suite found.
    pub uses_jdk: bool,
}

impl Results {
    /// Returns the warnings that concern no single test case. Every report except the badge repeats
    /// them.
    pub fn warnings(&self) -> Vec<&str> {
        self.input_warnings.iter().chain(&self.outdated).map(String::as_str).collect()
    }

    /// Returns the outcomes that passed only after a retry.
    pub fn retried(&self) -> impl Iterator<Item = (&Outcome, &Retry)> {
        self.outcomes.iter().filter_map(|outcome| Some((outcome, outcome.retry.as_ref()?)))
    }

    /// Returns each [unconfirmed](Outcome::unconfirmed) violation after the outcome of its test
    /// case.
    pub fn unconfirmed(&self) -> impl Iterator<Item = (&Outcome, &Outcome)> {
        self.outcomes
            .iter()
            .flat_map(|case| case.unconfirmed().into_iter().map(move |failure| (case, failure)))
    }

    /// Returns whether the run succeeded and every claimed profile is conformant.
    pub fn is_conformant(&self) -> bool {
        self.exit_status() == PASSED && self.has_only_conformant_profiles()
    }

    fn has_only_conformant_profiles(&self) -> bool {
        let is_conformant = |profile: &ProfileVerdict| profile.verdict == Conformance::Conformant;
        !self.profiles.is_empty() && self.profiles.iter().all(is_conformant)
    }

    /// Returns whether the run fails because this profile lacks checks.
    pub fn misses(&self, profile: &ProfileVerdict) -> bool {
        if self.requires_conformant {
            return profile.verdict != Conformance::Conformant;
        }
        let is_wanted = !self.is_selection || profile.lacks_selected_results;
        profile.verdict == Conformance::NotTested && profile.explicit && is_wanted
    }

    /// Returns whether a supported case did not run, or did not play all its sequences. A warning
    /// or a known failure says nothing about the sequences that were left out.
    fn has_unfinished_cases(&self) -> bool {
        let is_unfinished = |outcome: &Outcome| {
            outcome.omission.is_some_and(Omission::fails_run)
                || outcome.checked.model.shortfall.is_some()
        };
        self.outcomes.iter().any(is_unfinished)
            || self.coverage.iter().any(|coverage| coverage.not_started > 0)
    }

    /// Returns what the run has found.
    pub fn conclusion(&self) -> Conclusion {
        let counts = StatusCounts::of(self);
        let is_flaky =
            self.fails_on_retry && self.retried().count() + self.unconfirmed().count() > 0;
        let is_incomplete = counts.error > 0
            || self.outcomes.len() == counts.skipped
            || self.not_run.iter().any(|part| !part.asked)
            || self.profiles.iter().any(|profile| self.misses(profile))
            || (self.requires_conformant && self.profiles.is_empty())
            || self.has_unfinished_cases();

        Conclusion {
            has_failed: counts.fail > 0 || !self.stale.is_empty() || is_flaky,
            is_incomplete,
            is_inconclusive: counts.inconclusive > 0,
        }
    }

    /// Returns the exit status of the run.
    pub fn exit_status(&self) -> u8 {
        self.conclusion().exit_status()
    }

    /// Describes the whole run in a few words.
    pub fn headline(&self) -> String {
        let counts = StatusCounts::of(self);
        let (unit, selected) = if self.mode == Mode::Interop {
            ("scenario", "scenario")
        } else {
            ("case", "selected case")
        };

        match self.exit_status() {
            _ if self.is_interrupted => "interrupted".to_owned(),
            PASSED if counts.known > 0 => counted(counts.known, "known failure"),
            PASSED if self.is_conformant() => Conformance::Conformant.name().to_owned(),
            PASSED if self.is_selection || self.profiles.is_empty() => {
                counted(counts.pass, selected) + " passed"
            }
            PASSED => "partial: nothing failed, but some checks could not run".to_owned(),
            FAILED if counts.fail > 0 => counted(counts.fail, unit) + " failed",
            FAILED if !self.stale.is_empty() => "known failures are out of date".to_owned(),
            FAILED if self.retried().count() > 0 => {
                counted(self.retried().count(), unit) + " passed only after a retry"
            }
            FAILED => counted(self.unconfirmed().count(), unit) + " failed, but not repeatably",
            _ if self.requires_conformant && !self.has_only_conformant_profiles() => {
                "not conformant (--require-conformant)".to_owned()
            }
            INCONCLUSIVE => "inconclusive".to_owned(),
            _ => "not tested completely".to_owned(),
        }
    }
}
