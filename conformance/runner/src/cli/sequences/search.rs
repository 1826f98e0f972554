//! Plays fresh sequences. Each finding is saved and printed at once, so an interrupt loses nothing.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::Sequences;
use crate::cases::seed::Seed;
use crate::cli::{print, times};
use crate::exit_status::Conclusion;
use crate::implementation::Implementation;
use crate::oracle::model::Check;
use crate::report::describe_sequence;
use crate::report::printable;
use crate::run::{Invocation, Task};
use crate::sequences::{
    Counterexample, Detail, End, MAX_ATTEMPTS, Sequence, Subject, Tally, Trial, fresh_sequence,
};
use crate::text::counted;

/// The time between two progress lines grows with the length of the search, within these limits.
const MIN_PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
const MAX_PROGRESS_INTERVAL: Duration = Duration::from_secs(300);

/// The search gives up after this many consecutive sequences that it could not finish.
const MAX_CONSECUTIVE_ERRORS: u64 = 5;
/// Later errors are only counted.
const MAX_SHOWN_ERRORS: u64 = 5;

/// The search on one implementation.
pub(super) struct Search<'a> {
    subject: Subject<'a>,
    implementation: &'a Implementation,
    /// `None` until a temporary directory replaces an unwritable `--output`.
    output: Option<PathBuf>,
    tally: Tally,
    /// The checks that have a finding that repeats.
    confirmed: BTreeSet<Check>,
    /// The number of sequences that ended with an error.
    errors: u64,
    /// How many of the latest sequences in a row have ended with an error.
    consecutive_errors: u64,
    /// Whether a sequence has used up its requests.
    has_cut_off_sequence: bool,
}

impl<'a> Search<'a> {
    pub fn new(
        subject: Subject<'a>,
        implementation: &'a Implementation,
        output: Option<&Path>,
    ) -> Self {
        Self {
            subject,
            implementation,
            output: output.map(Path::to_owned),
            tally: Tally::default(),
            confirmed: BTreeSet::new(),
            errors: 0,
            consecutive_errors: 0,
            has_cut_off_sequence: false,
        }
    }

    /// Runs the search. Only the time for playing new sequences counts toward `--time`.
    pub fn run(mut self, seed: u64, options: &Sequences) -> Conclusion {
        let limit = times::search_limit(options.time, options.count);
        let has_time = |spent| limit.is_none_or(|limit| spent < limit);
        let mut spent = Duration::ZERO;
        let mut next_progress = MIN_PROGRESS_INTERVAL;
        let mut number = 0;

        while options.count.is_none_or(|count| number < count)
            && has_time(spent)
            && self.consecutive_errors < MAX_CONSECUTIVE_ERRORS
        {
            spent += self.play(seed, number);
            number += 1;
            if spent >= next_progress {
                next_progress =
                    spent + (spent / 4).clamp(MIN_PROGRESS_INTERVAL, MAX_PROGRESS_INTERVAL);
                self.print_progress(number, spent, limit);
            }
        }

        self.print_summary(seed, options.checks);
        let unreached = options.count.filter(|count| number < *count && !has_time(spent));
        if let Some(count) = unreached {
            print(&format!(
                "  only {number} of {count} sequences ran; raise --time for the rest\n"
            ));
        }
        if self.consecutive_errors == MAX_CONSECUTIVE_ERRORS {
            print(&format!(
                "  the search gave up after {MAX_CONSECUTIVE_ERRORS} errors in a row\n"
            ));
        }
        self.conclusion().and(Conclusion::new(false, unreached.is_some()))
    }

    /// Plays the sequence with this number, and reports its error or its findings. Returns the time
    /// that the playing itself took.
    fn play(&mut self, seed: u64, number: u64) -> Duration {
        let sequence = fresh_sequence(number, Seed(seed).number(&format!("sequence {number}")));
        let began = Instant::now();
        let Trial { played, end } = self.subject.trial(&sequence, Detail::Actions);
        let took = began.elapsed();

        if let End::Failed(error) = &end {
            self.consecutive_errors += 1;
            self.report_error(&sequence, number, &error.to_string());
        } else {
            self.consecutive_errors = 0;
            self.has_cut_off_sequence |= matches!(end, End::OutOfRequests);
            if let Some(why) = end.obstacle() {
                eprintln!("warning: sequence {number} was not played to its end: {why}");
            }
        }

        if !matches!(end, End::Declined(_)) {
            self.tally.add(&sequence, &played);
        }
        for finding in &played.findings {
            if !self.confirmed.contains(&finding.check) {
                self.report(Counterexample::new(finding, &sequence, &played), number);
            }
        }
        took
    }

    fn print_progress(&self, played: u64, spent: Duration, limit: Option<Duration>) {
        let name = &self.implementation.name;
        let failed = counted(self.tally.failed.len(), "check");
        let spent = spent.as_secs();
        let limit = limit.map(|limit| format!(" of {}", limit.as_secs())).unwrap_or_default();
        eprintln!("{name}: {played} sequences in {spent}{limit} s; {failed} did not hold");
    }

    fn conclusion(&self) -> Conclusion {
        let has_failed = self.confirmed.iter().any(|check| check.can_fail());
        let is_unconfirmed = |check: &Check| check.can_fail() && !self.confirmed.contains(check);
        let is_incomplete = self.errors > 0
            || self.has_cut_off_sequence
            || self.tally.sequences == 0
            || self.tally.failed.keys().any(is_unconfirmed);
        Conclusion::new(has_failed, is_incomplete)
    }

    fn report_error(&mut self, sequence: &Sequence, number: u64, why: &str) {
        self.errors += 1;
        if self.errors <= MAX_SHOWN_ERRORS {
            let replay = self.save(sequence, &format!("error-{}", self.errors));
            print(&printable(&format!("\nERROR in sequence {number}: {why}\n{replay}")));
        }
    }

    /// Reports a finding of a check that has no repeatable finding yet.
    fn report(&mut self, mut found: Counterexample, number: u64) {
        let check = found.finding.check;
        let is_first = self.tally.failed.get(&check).is_some_and(|(_, count)| *count == 1);
        if is_first {
            // Shrinking can take minutes, so the whole sequence is saved first.
            let replay = self.save(&found.sequence, &check.to_string());
            let name = &self.implementation.name;
            let text = format!("\n{name}: {check} did not hold in sequence {number}\n{replay}");
            print(&printable(&text));
        }

        let note = if matches!(self.subject.find(&found.sequence, check), Ok(None)) {
            if !is_first {
                return;
            }
            Some("the finding did not repeat; take all randomness from `randomSeed`".to_owned())
        } else {
            self.confirmed.insert(check);
            let error = self.subject.shrink_in_place(&mut found, MAX_ATTEMPTS).err();
            error.map(|error| format!("the sequence is not fully shrunk: {error}"))
        };

        let note = note.map(|note| format!("  note:     {note}\n")).unwrap_or_default();
        let level = if check.can_fail() { "FAIL" } else { "WARN" };
        let description = describe_sequence(&found.finding, &found.steps);
        let replay = self.save(&found.sequence, &check.to_string());
        print(&printable(&format!("\n{level} {description}{note}{replay}")));
    }

    /// Saves a sequence. Returns a line with the command that replays it, or with the error.
    fn save(&mut self, sequence: &Sequence, name: &str) -> String {
        let name = format!("{}-{name}", self.implementation.name);
        match self.directory().and_then(|directory| sequence.save(&directory, &name)) {
            Ok(file) => {
                let replay = Invocation::of(self.implementation, Task::Sequence(file));
                format!("  replay:   mumbai-conformance {replay}\n")
            }
            Err(why) => format!("  not saved: {why}\n"),
        }
    }

    fn directory(&mut self) -> Result<PathBuf, String> {
        if let Some(directory) = &self.output {
            return Ok(directory.clone());
        }
        let directory = tempfile::Builder::new().prefix("mumbai-sequence-").tempdir();
        let directory =
            directory.map_err(|error| format!("cannot create a temporary directory: {error}"))?;
        Ok(self.output.insert(directory.keep()).clone())
    }

    /// Lists the checks that did not hold, or with `lists_all` every check that applied.
    fn print_summary(&self, seed: u64, lists_all: bool) {
        let Tally { sequences, checks, requirements, failed } = &self.tally;
        let separator = if failed.is_empty() && self.errors == 0 { "" } else { "\n" };
        print(&format!(
            "{separator}{}: {sequences} sequences of seed {seed} exercised {} requirements; {} did not hold\n",
            self.implementation.name,
            requirements.len(),
            counted(failed.len(), "check")
        ));

        let mut listed = BTreeSet::from_iter(failed.keys());
        if lists_all {
            listed.extend(checks.keys());
        }
        for check in listed {
            let failures = failed.get(check).map_or(0, |(_, count)| *count);
            let applied = checks.get(check).map_or(failures, |count| failures.max(*count));
            print(&format!("  {check:<32} applied in {applied:>6}, failed in {failures}\n"));
        }
        if self.errors > 0 {
            print(&format!("  {} sequences could not be played to their end\n", self.errors));
        }
    }
}
