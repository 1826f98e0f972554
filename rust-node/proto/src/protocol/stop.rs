//! The policy of a clean stop: when the node leaves, and what it does with writes in the meantime.
//! `docs/guarantees.md` describes it for users.

use super::time::{Millis, Mono};

/// The longest wait for peers (MGP1-REC-002).
pub(super) const MAX_WAIT: Millis = Millis::from_secs(5);
/// For how long new writes restart the handoff. After that, a steady writer cannot prolong it.
pub(super) const WINDOW: Millis = Millis::from_secs(1);
/// The wait for the confirmation of late writes that are still in flight when the handoff ends.
const GRACE: Millis = Millis(250);
/// The most extra time that an agent takes for its queued broadcasts.
const MAX_BACKLOG: Millis = Millis::from_secs(15);
/// The time that an agent reserves for late timers and for the acknowledgment of a write.
const RESERVE: Millis = Millis::from_secs(1);

/// What a stopping node is waiting for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Awaiting {
    /// Entries have yet to be sent or acknowledged.
    Handoff,
    /// The handoff is over, but a live member may be about to confirm a late write.
    Confirmation,
    Nothing,
}

/// Who writes to the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Writers {
    /// The application that embeds the node. It has no other node, so every write is accepted.
    Application,
    /// The clients of an agent, which can retry a refused write at another agent.
    Clients { has_written: bool },
}

/// A stop that has been requested.
#[derive(Debug)]
pub(super) struct Stop {
    writers: Writers,
    window_end: Mono,
    grace_end: Option<Mono>,
    deadline: Mono,
}

impl Stop {
    /// The stop of an embedded node.
    pub(super) fn new(now: Mono) -> Self {
        Self {
            writers: Writers::Application,
            window_end: now + WINDOW,
            grace_end: None,
            deadline: now + MAX_WAIT,
        }
    }

    /// The stop of an agent whose queued broadcasts take `backlog`.
    pub(super) fn of_agent(now: Mono, backlog: Millis) -> Self {
        Self {
            writers: Writers::Clients { has_written: false },
            deadline: now + MAX_WAIT + backlog.min(MAX_BACKLOG),
            ..Self::new(now)
        }
    }

    /// Makes the node leave by `deadline`, unless it has an earlier deadline.
    pub(super) fn limit(&mut self, deadline: Mono) {
        self.deadline = self.deadline.min(deadline);
    }

    /// Whether a write at this time is too late to restart the handoff.
    pub(super) fn is_late(&self, written: Mono) -> bool {
        written >= self.window_end
    }

    /// Decides whether the node accepts a write, if the broadcasts ahead of it take `backlog`. An
    /// agent accepts its first write behind any backlog, because probes carry the newest entry.
    pub(super) fn admit(&mut self, now: Mono, backlog: Millis) -> bool {
        let Writers::Clients { has_written } = self.writers else { return true };
        self.writers = Writers::Clients { has_written: true };
        !self.is_late(now) && (!has_written || now + backlog + RESERVE <= self.deadline)
    }

    /// Decides whether the node leaves now.
    pub(super) fn is_over(&mut self, now: Mono, awaiting: Awaiting) -> bool {
        now >= self.deadline
            || match awaiting {
                Awaiting::Handoff => false,
                Awaiting::Confirmation => now >= *self.grace_end.get_or_insert(now + GRACE),
                Awaiting::Nothing => true,
            }
    }

    /// The next time at which [`is_over`](Self::is_over) can change without any input.
    pub(super) fn wake(&self, now: Mono) -> Mono {
        self.grace_end.filter(|end| *end > now).map_or(self.deadline, |end| end.min(self.deadline))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_accepts_only_its_first_write_behind_a_backlog_that_outlasts_the_stop() {
        let mut stop = Stop::of_agent(Mono(0), Millis::ZERO);
        let admit = |backlog| stop.admit(Mono(0), Millis(backlog));
        assert_eq!([60_000, 4_001, 4_000].map(admit), [true, false, true]);
    }

    #[test]
    fn an_agent_takes_up_to_fifteen_seconds_longer_for_its_backlog() {
        let deadline = |backlog| Stop::of_agent(Mono(0), Millis(backlog)).wake(Mono(0)).0;
        assert_eq!([0, 2_000, 60_000].map(deadline), [5_000, 7_000, 20_000]);
    }
}
