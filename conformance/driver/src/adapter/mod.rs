//! The adapter protocol of `conformance/ADAPTER.md`, without the transports to other languages.

pub mod envelope;
pub mod fields;
pub mod in_process;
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
}
