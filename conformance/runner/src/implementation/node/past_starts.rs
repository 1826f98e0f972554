//! Tells a hung start from a slow start, by the earlier starts of the same command.
//!
//! A start is *overdue* once it has taken five seconds, and twice as long as the slowest start that
//! succeeded. A fixed time would not do: slow starts would overlap, take the CPUs from each other,
//! and miss their timeout.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, Once};
use std::time::Duration;

use super::NodeSettings;
use crate::lock;

/// No start is overdue, or worth a notice, before this time.
pub(super) const SLOW_START: Duration = Duration::from_secs(5);

/// What is known about the starts of one command.
pub(super) struct PastStarts {
    slowest_success: Mutex<Option<Duration>>,
    has_answered_with_keys: AtomicBool,
    first_start_notice: Once,
    overdue_notice: Once,
}

impl PastStarts {
    pub(super) fn new() -> Self {
        Self {
            slowest_success: Mutex::default(),
            has_answered_with_keys: AtomicBool::new(false),
            first_start_notice: Once::new(),
            overdue_notice: Once::new(),
        }
    }

    /// Notes that a node with these settings has answered.
    pub(super) fn note_success(&self, settings: &NodeSettings, took: Duration) {
        self.has_answered_with_keys.fetch_or(settings.key_file.is_some(), Ordering::Relaxed);
        let mut slowest = lock(&self.slowest_success);
        *slowest = slowest.max(Some(took));
    }

    pub(super) fn has_answered(&self) -> bool {
        lock(&self.slowest_success).is_some()
    }

    pub(super) fn has_answered_with_keys(&self) -> bool {
        self.has_answered_with_keys.load(Ordering::Relaxed)
    }

    /// Returns `None` until a start has succeeded.
    pub(super) fn overdue_after(&self) -> Option<Duration> {
        lock(&self.slowest_success).map(|slowest| SLOW_START.max(2 * slowest))
    }

    /// Calls `notify` once if the first start is slow, and once for the first overdue start.
    pub(super) fn notify_if_late(&self, waited: Duration, notify: impl FnOnce()) {
        let (limit, notice) = match self.overdue_after() {
            Some(limit) => (limit, &self.overdue_notice),
            None => (SLOW_START, &self.first_start_notice),
        };
        if waited >= limit {
            notice.call_once(notify);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_starts_slowly_is_overdue_later() {
        let starts = PastStarts::new();
        assert_eq!(starts.overdue_after(), None);

        for (took, limit) in [(1, 5), (12, 24), (1, 24)] {
            starts.note_success(&NodeSettings::default(), Duration::from_secs(took));
            assert_eq!(starts.overdue_after(), Some(Duration::from_secs(limit)));
        }
    }

    #[test]
    fn a_slow_first_start_leaves_a_notice_for_a_hung_start() {
        let starts = PastStarts::new();
        let mut notices = Vec::new();
        for took in [8, 9, 45] {
            for second in 0..took {
                starts.notify_if_late(Duration::from_secs(second), || notices.push(second));
            }
            starts.note_success(&NodeSettings::default(), Duration::from_secs(took));
        }
        assert_eq!(notices, [5, 18]);
    }
}
