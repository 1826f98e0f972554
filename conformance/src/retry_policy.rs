//! What a set of nodes remembers about retries. The runner, a higher layer, makes the attempts.

use std::sync::Mutex;
use std::time::Instant;

/// Decides about the retries of one implementation, or of one cluster of implementations.
#[derive(Debug, Default)]
pub struct RetryPolicy {
    /// The number of confirmed failures. Holding the lock lets only one case retry at a time.
    pub(crate) confirmed: Mutex<usize>,
    /// No retry begins after this time.
    pub(crate) deadline: Option<Instant>,
}
