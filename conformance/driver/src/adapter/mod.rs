//! The adapter protocol of `conformance/ADAPTER.md`, without the transports to other languages.

pub mod envelope;
pub mod fields;
pub mod in_process;
mod narration;
pub mod prefetch;
pub mod recording;

use serde_json::Value;

pub use crate::verdict::adapter_error::AdapterError;

/// An implementation that answers requests of the adapter protocol.
pub trait Adapter: Send {
    /// Sends one request, without `id`, and returns the field `ok` of the answer.
    ///
    /// # Errors
    /// After [`AdapterError::Refused`] the state of the implementation is unchanged. After other
    /// errors it is lost.
    fn request(&mut self, body: Value) -> Result<Value, AdapterError>;

    /// Returns what the adapter has logged since the previous call, if anything.
    fn take_log(&mut self) -> Option<String> {
        None
    }

    /// Selects the time limit for the further requests of a test case, if the adapter enforces one.
    fn set_time_limit(&mut self, _limit: TimeLimit) {}
}

/// How long a test case may use an adapter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeLimit {
    /// For `--case-timeout`.
    Normal,
    /// For twice as long, to finish deciding a violation that the case has seen.
    Extended,
    /// For `--case-timeout`, but one request may take many times `--answer-timeout`.
    LongRequests,
}
