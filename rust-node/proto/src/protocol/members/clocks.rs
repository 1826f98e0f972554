//! Decides whether this node's wall clock is so wrong that its writes would be lost.
//!
//! Peers skip a write from a fast clock, and prefer their older value to a write from a slow clock.
//! It takes more than half of the live nodes, this node included, to tell whose clock is wrong, so
//! one wrong member never stops another.

use core::fmt;
use core::net::SocketAddr;

use super::Members;
use crate::prelude::*;
use crate::protocol::time::{Clocks, Wall};
use crate::wire::Reason;

const SECOND: u64 = 1_000;
const HOUR: u64 = 3_600 * SECOND;

/// This node's clock differs from most nodes' clocks by more than `maxFutureSkew`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WrongClock {
    /// How many milliseconds this node's clock is ahead. Negative if it is behind.
    pub ahead: i64,
}

impl fmt::Display for WrongClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let error = self.ahead.unsigned_abs();
        let (count, unit) =
            if error >= 2 * HOUR { (error / HOUR, "hours") } else { (error / SECOND, "seconds") };
        let side = if self.ahead > 0 { "ahead of" } else { "behind" };
        write!(
            f,
            "this node's clock is {count} {unit} {side} the clocks of most nodes, so the write \
             would be lost; synchronize the clocks"
        )
    }
}

impl core::error::Error for WrongClock {}

impl From<WrongClock> for Reason {
    fn from(clock: WrongClock) -> Self {
        if clock.ahead > 0 { Self::EntryFuture } else { Self::EntryExpired }
    }
}

impl Members {
    /// A very small `maxFutureSkew` must not turn the network's latency into a wrong clock.
    fn is_wrong(&self, difference: i64) -> bool {
        difference.unsigned_abs()
            > self.parameters.max_future_skew.max(self.parameters.clock_warning)
    }

    /// Records what a member's clock showed in an answer that arrived at the time `ours`.
    pub(super) fn compare_clock(&mut self, member: SocketAddr, theirs: Wall, ours: Wall) {
        if self.is_wrong(ours.signed_difference(theirs)) {
            self.with_other_clock.insert(member);
        } else {
            self.with_other_clock.remove(&member);
        }
    }

    /// The least by which this node's clock differs from most clocks, if that loses writes. A member
    /// counts only if it differed at its last answer and still does, because either clock may have
    /// jumped.
    pub(in crate::protocol) fn clock_error(&self, now: Clocks) -> Option<WrongClock> {
        let is_majority = |count: usize| 2 * count > self.live.len() + 1;
        if !is_majority(self.with_other_clock.len()) {
            return None;
        }

        let members = self.with_other_clock.iter().filter_map(|address| self.members.get(address));
        let (ahead, behind): (Vec<_>, Vec<_>) = members
            .filter(|member| member.is_live())
            .map(|member| now.wall.signed_difference(member.identity.clock.to_wall(now.mono)))
            .filter(|difference| self.is_wrong(*difference))
            .partition(|difference| *difference > 0);

        let side = [ahead, behind].into_iter().find(|side| is_majority(side.len()))?;
        side.into_iter().min_by_key(|ahead| ahead.unsigned_abs()).map(|ahead| WrongClock { ahead })
    }
}
