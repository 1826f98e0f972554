//! The time of one attempt, and how far it has been behind the script.

/// The longest delay in an attempt that is on time, in milliseconds.
pub(super) const MAX_LATENESS: u64 = 80;
/// The longest delay in a slow attempt. A node may be this late with its own timers (chapter 1).
const MAX_SLOWNESS: u64 = 250;

/// How well an attempt has kept to the script.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Punctuality {
    OnTime,
    /// The delay can explain a failure, but a node that has met every expectation has passed.
    Slow,
    /// A pass does not count either.
    Late,
}

/// Compares the real time with the script's. Times are milliseconds since the first step.
pub(super) struct Clock {
    /// The wall clock at the first step.
    origin: u64,
    /// The time that it would be if nothing but the player's own waits took time.
    planned: u64,
    /// A delay cannot affect the timeline while `planned` is less than this.
    harmless_until: u64,
    longest_delay: u64,
}

impl Clock {
    pub(super) fn new(origin: u64, harmless_until: u64) -> Self {
        Self { origin, planned: 0, harmless_until, longest_delay: 0 }
    }

    pub(super) fn origin(&self) -> u64 {
        self.origin
    }

    pub(super) fn planned(&self) -> u64 {
        self.planned
    }

    /// Notes that the player has waited until this time on purpose.
    pub(super) fn plan(&mut self, time: u64) {
        self.planned = self.planned.max(time);
    }

    /// Notes that something has happened this much later than it should have.
    pub(super) fn note_delay(&mut self, delay: u64) {
        if self.planned >= self.harmless_until {
            self.longest_delay = self.longest_delay.max(delay);
        }
    }

    pub(super) fn punctuality(&self) -> Punctuality {
        if self.longest_delay <= MAX_LATENESS {
            Punctuality::OnTime
        } else if self.longest_delay <= MAX_SLOWNESS {
            Punctuality::Slow
        } else {
            Punctuality::Late
        }
    }

    pub(super) fn is_late(&self) -> bool {
        self.punctuality() == Punctuality::Late
    }
}
