//! The steps of `smoke`, which show how far the suite gets.

use std::fmt;

/// One step and its result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SmokeStep {
    /// What it checks.
    pub name: &'static str,
    /// What the suite saw, or what is wrong.
    pub result: Result<String, Problem>,
}

/// What a step yields, or why it failed.
pub(crate) type StepResult<T = ()> = Result<Success<T>, Problem>;

/// What a successful step yields.
#[derive(Debug)]
pub struct Success<T = ()> {
    /// A description of what the suite saw.
    pub seen: String,
    /// A value for later steps.
    pub value: T,
}

impl Success {
    /// A success that has no value for later steps.
    pub(crate) fn seeing(seen: impl Into<String>) -> Self {
        Self { seen: seen.into(), value: () }
    }
}

/// Why a step failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// What the suite read.
    pub read: String,
    /// What it expected.
    pub expected: String,
    /// Where the documentation describes it.
    pub documented: &'static str,
}

impl Problem {
    /// A problem with what the suite read.
    pub fn new(read: impl ToString, expected: &str, documented: &'static str) -> Self {
        Self { read: read.to_string(), expected: expected.to_owned(), documented }
    }

    /// Returns the fields with their labels.
    pub(crate) fn facts(&self) -> [(&'static str, &str); 3] {
        [("read", &self.read), ("expected", &self.expected), ("see", self.documented)]
    }
}

impl fmt::Display for SmokeStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.result {
            Ok(seen) => write!(f, "ok   {}: {seen}", self.name),
            Err(problem) => write!(f, "FAIL {}\n{problem}", self.name),
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (label, text) in self.facts() {
            let text = text.replace('\n', "\n            ");
            let end = if label == "see" { "" } else { "\n" };
            write!(f, "  {label:<10}{text}{end}")?;
        }
        Ok(())
    }
}

/// Runs steps in order, reports each, and stops at the first that fails.
pub struct Steps<'a> {
    report: &'a mut dyn FnMut(&SmokeStep),
    warn: Option<&'a mut dyn FnMut(&SmokeStep)>,
}

impl<'a> Steps<'a> {
    /// Creates a sequence that calls `report` after each step.
    pub fn new(report: &'a mut dyn FnMut(&SmokeStep)) -> Self {
        Self { report, warn: None }
    }

    /// Sets who gets the problems of [`Self::advise`].
    pub(crate) fn with_warnings_to(self, warn: &'a mut dyn FnMut(&SmokeStep)) -> Self {
        Self { warn: Some(warn), ..self }
    }

    /// Reports a step whose problem is only a warning.
    pub(crate) fn advise(&mut self, name: &'static str, result: StepResult) {
        let step = SmokeStep { name, result: result.map(|success| success.seen) };
        match (&step.result, &mut self.warn) {
            (Ok(_), _) => (self.report)(&step),
            (Err(_), Some(warn)) => warn(&step),
            (Err(_), None) => {}
        }
    }

    /// Reports one step. Returns its value for later steps, or the failed step.
    pub fn step<T>(&mut self, name: &'static str, result: StepResult<T>) -> Result<T, SmokeStep> {
        match result {
            Ok(Success { seen, value }) => {
                (self.report)(&SmokeStep { name, result: Ok(seen) });
                Ok(value)
            }
            Err(problem) => {
                let failed = SmokeStep { name, result: Err(problem) };
                (self.report)(&failed);
                Err(failed)
            }
        }
    }
}
