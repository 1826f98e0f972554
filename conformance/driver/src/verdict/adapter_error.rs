//! The ways in which a request to an adapter can fail.

/// A problem between the suite and an adapter. It is not a verdict on the implementation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AdapterError {
    /// The adapter answered with an error.
    #[error("the adapter refused `{op}`: {code}: {message}")]
    Refused {
        /// The operation.
        op: String,
        /// Error code of `conformance/ADAPTER.md`.
        code: String,
        /// The message of the adapter.
        message: String,
    },
    /// The protocol does not allow this answer.
    #[error(
        "the adapter answered `{op}` with {got}; expected {expected}; see `mumbai-conformance spec adapter`, section {}",
        section(op)
    )]
    Garbage {
        /// The operation.
        op: String,
        /// The beginning of what was read.
        got: String,
        /// What the protocol demands.
        expected: String,
    },
    /// The adapter's events do not describe what happened to its node.
    #[error(
        "the adapter reported {events}, but in its `state`, {state}; report each change of the state exactly once; see `mumbai-conformance spec adapter`, section effects"
    )]
    WrongEvents {
        /// What the adapter reported.
        events: String,
        /// What the state shows instead.
        state: String,
    },
    /// Standard output had something other than a response.
    #[error(
        "the adapter wrote {got} to standard output after the request `{op}`; expected {expected}; see `mumbai-conformance spec adapter`, section stdio"
    )]
    NoAnswer {
        /// The operation.
        op: String,
        /// The beginning of what was read.
        got: String,
        /// What the protocol demands.
        expected: String,
    },
    /// The adapter's process did not start, or did not respond to `hello`. The text says what ran,
    /// and what to try.
    #[error("the adapter did not start: {0}")]
    NotStarted(String),
    /// The adapter has never answered, so its response may still be in a buffer.
    #[error(
        "the adapter did not answer `{op}` within {} s (--start-timeout); it must write one line for each request, and flush it; see `mumbai-conformance spec adapter`, section stdio; {last_words}",
        within.as_secs_f64()
    )]
    TimedOut {
        /// The operation.
        op: String,
        /// The time limit.
        within: std::time::Duration,
        /// The last lines of its standard error.
        last_words: String,
    },
    /// An adapter that has answered earlier requests took too long.
    #[error(
        "the adapter answered earlier requests, but not `{op}` within {} s, so it is slow or it hangs; raise {flag} if it is slow or the machine is busy; {last_words}",
        within.as_secs_f64()
    )]
    Slow {
        /// The operation.
        op: String,
        /// The time limit.
        within: std::time::Duration,
        /// The flag that sets the time limit.
        flag: &'static str,
        /// The last lines of its standard error.
        last_words: String,
    },
    /// The case took too long.
    #[error(
        "the case reached its time limit of {} s before `{op}`; raise --case-timeout if the machine is busy or the adapter is slow, and otherwise check that `wake` is the time of the next timer",
        limit.as_secs()
    )]
    OutOfTime {
        /// The operation that was not sent.
        op: String,
        /// The time limit.
        limit: std::time::Duration,
    },
    /// The adapter exited or threw an exception.
    #[error("the adapter failed during `{op}`: {why}")]
    Died {
        /// The operation.
        op: String,
        /// Exit status or exception.
        why: String,
    },
}

impl AdapterError {
    /// Turns a timeout into that of an adapter that has answered before. `flag` sets the time limit.
    #[must_use]
    pub fn after_earlier_answers(self, flag: &'static str) -> Self {
        match self {
            Self::TimedOut { op, within, last_words } => {
                Self::Slow { op, within, flag, last_words }
            }
            error => error,
        }
    }

    /// Whether the adapter does not have the operation.
    pub fn is_unknown_op(&self) -> bool {
        matches!(self, AdapterError::Refused { code, .. } if code == "unknown-op")
    }

    /// Whether the node has refused its `config`.
    pub fn is_refused_config(&self) -> bool {
        matches!(self, Self::Refused { op, code, .. } if op == "create" && code == "bad-request")
    }

    /// Whether the adapter itself failed. After a refusal or a wrong event, it can go on.
    pub fn is_breakdown(&self) -> bool {
        !matches!(self, Self::Refused { .. } | Self::WrongEvents { .. })
    }
}

/// The section of `conformance/ADAPTER.md` that describes an operation.
fn section(op: &str) -> &'static str {
    match op {
        "decode" | "encode" => "codec",
        "hello" | "?" => "requests and responses",
        _ => "core",
    }
}
