//! What a node's process has written, in the forms that messages and reports need.

use std::ops::Range;
use std::time::Instant;

use crate::implementation::command::tail::{self, LineCounter, Tail};

/// The two output streams of one process.
#[derive(Default)]
pub(super) struct Output {
    pub(super) stdout: Tail,
    pub(super) stderr: Tail,
}

impl Output {
    /// Waits for the last lines of a process that has exited.
    pub(super) fn settle(&self) {
        self.stderr.settle();
        self.stdout.settle();
    }

    pub(super) fn report_lines_to(&self, counter: &LineCounter) {
        self.stdout.report_to(counter);
        self.stderr.report_to(counter);
    }

    pub(super) fn has_had_key(&self) -> bool {
        self.stdout.has_had_key() || self.stderr.has_had_key()
    }

    pub(super) fn crash_message(&self) -> Option<String> {
        tail::crash_message(&self.stdout, &self.stderr)
    }

    /// Describes standard error even if it is empty, and standard output only if it is not.
    pub(super) fn describe(&self) -> String {
        let stderr = self.stderr.describe("standard error");
        if self.stdout.is_empty() {
            return stderr;
        }
        format!("{stderr}\n{}", self.stdout.describe("standard output"))
    }

    /// Returns the first and last lines of both streams, and the lines around a moment.
    pub(super) fn log_around(&self, moment: Option<Instant>) -> Option<String> {
        let streams = [&self.stdout, &self.stderr].map(|stream| stream.text_around(moment));
        let written: Vec<String> = streams.into_iter().filter(|text| !text.is_empty()).collect();
        (!written.is_empty()).then(|| written.join("\n"))
    }

    /// Returns the lines of both streams that were read in a period, each with its time.
    pub(super) fn lines_during(&self, period: &Range<Instant>) -> Vec<(Instant, String)> {
        [self.stdout.lines_during(period), self.stderr.lines_during(period)].concat()
    }

    /// Returns the recent lines under the name of each stream that has any.
    pub(super) fn log_tail(&self) -> String {
        let output = self.stdout.text();
        let errors = self.stderr.text();
        match (output.is_empty(), errors.is_empty()) {
            (true, true) => "it wrote nothing".to_owned(),
            (true, false) => format!("standard error: {errors}"),
            (false, true) => format!("standard output: {output}"),
            (false, false) => format!("standard error: {errors}\nstandard output: {output}"),
        }
    }
}
