//! Separate types for monotonic time, wall-clock time and durations, so that the compiler rejects
//! code that mixes them up. All three count milliseconds, and all arithmetic saturates.

use core::ops::{Add, AddAssign, Mul, Sub};
use core::time::Duration;

use super::Now;

/// A duration.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Millis(pub(super) u64);

/// A reading of this node's monotonic clock. Timeouts use it, because it never goes backwards.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Mono(pub(super) u64);

/// A reading of some node's wall clock, in Unix time. Timestamps use it. It can be wrong, and it
/// can jump in either direction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Wall(pub(super) u64);

impl Millis {
    pub(super) const ZERO: Self = Self(0);

    pub(super) const fn from_secs(seconds: u64) -> Self {
        Self(seconds * 1_000)
    }

    pub(super) fn saturating_from(duration: Duration) -> Self {
        Self(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
    }
}

impl From<Millis> for Duration {
    fn from(duration: Millis) -> Self {
        Self::from_millis(duration.0)
    }
}

impl Mul<u64> for Millis {
    type Output = Self;

    fn mul(self, factor: u64) -> Self {
        Self(self.0.saturating_mul(factor))
    }
}

impl Mono {
    /// The time that has passed since `earlier`, or zero if `earlier` is in the future.
    pub(super) fn since(self, earlier: Self) -> Millis {
        Millis(self.0.saturating_sub(earlier.0))
    }
}

impl Wall {
    /// No timestamp is lower than this one.
    pub(super) const MIN: Self = Self(0);

    /// This time minus `other`, in milliseconds.
    pub(super) fn signed_difference(self, other: Self) -> i64 {
        self.0.checked_signed_diff(other.0).unwrap_or(i64::MAX)
    }
}

/// Lets a duration be added to and subtracted from each of the given types.
macro_rules! shift_by_millis {
    ($($time:ident),*) => {$(
        impl Add<Millis> for $time {
            type Output = Self;

            fn add(self, duration: Millis) -> Self {
                Self(self.0.saturating_add(duration.0))
            }
        }

        impl AddAssign<Millis> for $time {
            fn add_assign(&mut self, duration: Millis) {
                *self = *self + duration;
            }
        }

        impl Sub<Millis> for $time {
            type Output = Self;

            fn sub(self, duration: Millis) -> Self {
                Self(self.0.saturating_sub(duration.0))
            }
        }
    )*};
}

shift_by_millis!(Millis, Mono, Wall);

/// Both of this node's clocks at one moment: the typed form of the public [`Now`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Clocks {
    pub(super) mono: Mono,
    pub(super) wall: Wall,
}

impl From<Now> for Clocks {
    fn from(now: Now) -> Self {
        Self { mono: Mono(now.mono), wall: Wall(now.wall) }
    }
}

/// This node's monotonic clock minus a peer's wall clock. It is the only bridge between the two
/// kinds of time, so the clocks of different hosts are never compared directly (chapter 5).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct ClockOffset(i64);

impl ClockOffset {
    /// The offset of a peer whose wall clock showed `theirs` when our clock showed `ours`.
    pub(super) fn between(ours: Mono, theirs: Wall) -> Self {
        Self(ours.0.checked_signed_diff(theirs.0).unwrap_or(0))
    }

    /// Converts a reading of the peer's wall clock to our monotonic time.
    pub(super) fn to_mono(self, theirs: Wall) -> Mono {
        Mono(theirs.0.saturating_add_signed(self.0))
    }

    /// What the peer's wall clock shows at the given moment.
    pub(super) fn to_wall(self, ours: Mono) -> Wall {
        Wall(ours.0.saturating_sub_signed(self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_saturates() {
        assert_eq!(Mono(5).since(Mono(9)), Millis::ZERO);
        assert_eq!(Wall(5) - Millis(9), Wall::MIN);
        assert_eq!(Mono(1) + Millis(u64::MAX) * 2, Mono(u64::MAX));
    }

    #[test]
    fn an_offset_converts_between_our_clock_and_a_peers_clock() {
        let offset = ClockOffset::between(Mono(100), Wall(50_000));
        assert_eq!(offset.to_mono(Wall(50_250)), Mono(350));
        assert_eq!(offset.to_wall(Mono(350)), Wall(50_250));
    }
}
