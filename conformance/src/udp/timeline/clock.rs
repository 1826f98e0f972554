//! The time of one attempt, and how far it has been behind the script.

/// The longest delay in an attempt that is on time, in milliseconds.
pub(super) const MAX_LATENESS: u64 = 80;
/// The longest delay in a slow attempt. A node may be this late with its own timers (chapter 1).
const MAX_SLOWNESS: u64 = 250;
/// For how many milliseconds after its start a node may still be compiling or loading its code.
const COLD_TIME: u64 = 1_000;

/// How well an attempt has kept to the script.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Punctuality {
    OnTime,
    /// The node was slow in a way that another attempt would not avoid. The delay can explain a
    /// failure, but a node that has met every expectation in spite of the delay has passed.
    Slow,
    /// The result does not count.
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
    /// The node may be slow while `planned` is less than this.
    slow_until: u64,
    punctuality: Punctuality,
}

impl Clock {
    /// `was_late` says that an earlier attempt was late, so the node may simply be that slow.
    pub(super) fn new(origin: u64, harmless_until: u64, was_late: bool) -> Self {
        let slow_until = if was_late { u64::MAX } else { COLD_TIME };
        Self { origin, planned: 0, harmless_until, slow_until, punctuality: Punctuality::OnTime }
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

    /// Notes that the node gets its first message of some kind, for which it may have to load code.
    pub(super) fn note_first_use(&mut self) {
        self.slow_until = self.slow_until.max(self.planned + MAX_SLOWNESS);
    }

    /// Notes that something has happened this much later than it should have.
    pub(super) fn note_delay(&mut self, delay: u64) {
        self.punctuality = self.punctuality.max(match delay {
            _ if self.planned < self.harmless_until => Punctuality::OnTime,
            ..=MAX_LATENESS => Punctuality::OnTime,
            ..=MAX_SLOWNESS if self.planned < self.slow_until => Punctuality::Slow,
            _ => Punctuality::Late,
        });
    }

    pub(super) fn punctuality(&self) -> Punctuality {
        self.punctuality
    }

    pub(super) fn is_late(&self) -> bool {
        self.punctuality == Punctuality::Late
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_is_excused_only_while_the_node_is_cold_or_in_a_replay() {
        let after = |delay, time, is_first_use, was_late| {
            let mut clock = Clock::new(0, 0, was_late);
            clock.plan(time);
            if is_first_use {
                clock.note_first_use();
            }
            clock.note_delay(delay);
            clock.punctuality()
        };
        assert_eq!(after(80, 5_000, false, false), Punctuality::OnTime);
        assert_eq!(after(81, 5_000, false, false), Punctuality::Late);
        assert_eq!(after(250, 0, false, false), Punctuality::Slow);
        assert_eq!(after(250, 5_000, true, false), Punctuality::Slow);
        assert_eq!(after(250, 5_000, false, true), Punctuality::Slow);
        assert_eq!(after(251, 0, true, true), Punctuality::Late);
    }
}
