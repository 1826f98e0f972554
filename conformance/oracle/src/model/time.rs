//! Times, and ranges of times.

/// A time or a duration, in milliseconds.
pub type Time = i64;

/// A time before all others, from which a duration can still be subtracted.
pub(super) const NEVER: Time = Time::MIN / 4;

/// The unit of the ages in heartbeats: a tenth of a second.
pub(super) const TENTH: Time = 100;

/// A number that the model cannot see, and that the specification fixes only to a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Span {
    pub min: Time,
    pub max: Time,
}

impl Span {
    pub fn at(time: Time) -> Self {
        Self { min: time, max: time }
    }

    /// The range of a number that is in either range.
    pub fn or(self, other: Self) -> Self {
        Self { min: self.min.min(other.min), max: self.max.max(other.max) }
    }

    /// The range of the smaller of two numbers.
    pub fn least(self, other: Self) -> Self {
        Self { min: self.min.min(other.min), max: self.max.min(other.max) }
    }

    /// Adds a delay, but does not go beyond `now`.
    pub fn delay(&mut self, delay: Self, now: Time) {
        *self = Self { min: now.min(self.min + delay.min), max: now.min(self.max + delay.max) };
    }
}

/// Converts an integer of a message.
pub(super) fn to_time(integer: u64) -> Time {
    Time::try_from(integer).unwrap_or(Time::MAX)
}
