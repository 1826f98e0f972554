//! What happened in a test case, as data. Only reports turn a trace into lines.

use std::fmt;
use std::net::SocketAddr;

/// The names of the ends of waits. T is taken.
const WAIT_NAMES: &str = "ABCDEFGHIJKLMNOPQRS";

/// The course of a test case, as it is planned or as it was played.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Trace {
    /// The setup, and then the actions and checks in the order of time.
    pub steps: Vec<Step>,
    /// Remarks that have no place among the steps, such as how to replay them.
    pub notes: Vec<String>,
    /// The wall clock at 0 ms, for which the steps say `T`.
    pub epoch: Option<u64>,
    /// The peers that the steps call by a name.
    pub names: Vec<(SocketAddr, String)>,
    /// When 0 ms is on the clock of the case's datagrams. A timeline begins after its node's start.
    pub origin_ms: u64,
    /// What the node wrote between the first action and the failure, one step for each line.
    pub log: Vec<Step>,
}

impl Trace {
    /// A trace that has only these steps.
    pub fn of(steps: Vec<Step>) -> Self {
        Self { steps, ..Self::default() }
    }

    /// Returns the check that has failed. A trace that has one is complete.
    pub fn failure(&self) -> Option<&Step> {
        self.steps.iter().rfind(|step| step.kind == StepKind::Check(Mark::Failed))
    }

    /// Returns whether there is nothing to show.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty() && self.notes.is_empty()
    }
}

/// One sentence of a trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// When it happened. The codec has no time.
    pub at: Option<Moment>,
    pub kind: StepKind,
    pub text: String,
    pub brief: Brief,
    /// The keys of the entries that the step gives to the node, writes or deletes.
    pub keys: Vec<String>,
}

/// What a step is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StepKind {
    /// Something that is true from the start.
    Setup,
    /// Something that the suite or the node does.
    Action,
    /// A datagram that the test case gives to the node, so a report need not repeat its bytes.
    Input {
        /// The UDP source. The codec has none.
        from: Option<SocketAddr>,
        /// The `type`, unless the step shows bytes.
        message_type: Option<String>,
    },
    /// A datagram that the node sends in the step that fails a generated sequence.
    Output,
    /// An event that the node reports through its adapter.
    Event,
    /// An expectation.
    Check(Mark),
    /// An explanation of other steps.
    Remark,
}

/// What became of an expectation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// It is only planned, or the attempt could not judge it.
    NotJudged,
    Held,
    Failed,
}

/// How a short report shows a step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Brief {
    /// With its text.
    #[default]
    Same,
    /// Not at all, because the step only says what is usual.
    Omitted,
    /// Only if earlier steps are left out, because the step repeats them.
    IfShortened,
    /// With these words.
    As(String),
}

impl Step {
    /// A step without a time.
    pub fn new(kind: StepKind, text: impl Into<String>) -> Self {
        Self { at: None, kind, text: text.into(), brief: Brief::Same, keys: Vec::new() }
    }

    pub fn setup(text: impl Into<String>) -> Self {
        Self::new(StepKind::Setup, text)
    }

    pub fn action(text: impl Into<String>) -> Self {
        Self::new(StepKind::Action, text)
    }

    pub fn check(mark: Mark, text: impl Into<String>) -> Self {
        Self::new(StepKind::Check(mark), text)
    }

    pub fn remark(text: impl Into<String>) -> Self {
        Self::new(StepKind::Remark, text)
    }

    /// Sets the time, in milliseconds since the test case began.
    #[must_use]
    pub fn at_ms(self, ms: impl Into<Option<u64>>) -> Self {
        Self { at: ms.into().map(Moment::at), ..self }
    }

    /// Names the keys that the step is about.
    #[must_use]
    pub fn with_keys<'a>(self, keys: impl IntoIterator<Item = &'a String>) -> Self {
        Self { keys: keys.into_iter().cloned().collect(), ..self }
    }

    /// Names the keys of the entries in the `data` of the step's message.
    #[must_use]
    pub fn with_entries_of(self, data: &serde_json::Value) -> Self {
        self.with_keys(data["localData"].as_object().into_iter().flat_map(|entries| entries.keys()))
    }

    /// Marks a step that only says what is usual.
    #[must_use]
    pub fn usual(self) -> Self {
        Self { brief: Brief::Omitted, ..self }
    }

    /// Gives a short report other words for this step.
    #[must_use]
    pub fn in_brief(self, text: impl Into<String>) -> Self {
        Self { brief: Brief::As(text.into()), ..self }
    }

    /// Returns the time in milliseconds.
    pub fn ms(&self) -> Option<u64> {
        self.at.map(|at| at.ms)
    }

    /// Returns whether this is a datagram of the test case or of the node.
    pub fn is_message(&self) -> bool {
        matches!(self.kind, StepKind::Input { .. } | StepKind::Output)
    }

    /// Returns whether the suite or the node does something in this step.
    pub fn is_action(&self) -> bool {
        self.kind == StepKind::Action || self.is_message()
    }

    /// Returns whether this is an expectation with this mark.
    pub fn is(&self, mark: Mark) -> bool {
        self.kind == StepKind::Check(mark)
    }
}

/// A time in a trace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Moment {
    /// The index of the wait from whose end `ms` counts, unless it counts from the start. Only a
    /// plan needs this, because it cannot know how long a wait takes.
    pub after_wait: Option<usize>,
    pub ms: u64,
}

impl Moment {
    pub fn at(ms: u64) -> Self {
        Self { after_wait: None, ms }
    }

    #[must_use]
    pub fn end_of_next_wait(self) -> Self {
        Self { after_wait: Some(self.after_wait.map_or(0, |wait| wait + 1)), ms: 0 }
    }

    pub fn is_relative(self) -> bool {
        self.after_wait.is_some()
    }

    #[must_use]
    pub fn plus(self, ms: u64) -> Self {
        Self { ms: self.ms + ms, ..self }
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(wait) = self.after_wait else { return write!(f, "{} ms", self.ms) };
        match WAIT_NAMES.get(wait..=wait) {
            Some(name) => f.write_str(name)?,
            None => write!(f, "W{wait}")?,
        }
        if self.ms == 0 { Ok(()) } else { write!(f, "+{} ms", self.ms) }
    }
}
