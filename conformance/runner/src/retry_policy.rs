//! What a set of nodes remembers about retries. The runner, a higher layer, makes the attempts.

use std::sync::Mutex;
use std::time::Instant;

/// Schedules the retries of one implementation, or of one cluster of implementations.
#[derive(Debug, Default)]
pub struct RetryPolicy {
    /// Whether a retry has failed a case. Until then, a case holds this lock during its retries, so
    /// that they do not disturb each other. Afterward, the author should get the report soon.
    pub(crate) has_failed: Mutex<bool>,
    /// No retry begins after this time.
    pub(crate) deadline: Option<Instant>,
}
