//! Tells long-running members from short jobs, so that two jobs do not confirm each other's writes
//! and then both leave.
//!
//! In its first ten minutes, a node is *junior* if the oldest member has run for over twice as long,
//! and for three `syncInterval`s longer. Only the members that are not junior by the same measure,
//! the *seniors*, can then confirm its own writes. A DEAD or removed member counts, because it may
//! only be cut off.

use core::net::SocketAddr;

use super::Members;
use crate::prelude::*;
use crate::protocol::time::{Millis, Mono};

/// A node that has run for this long is not taken for a short job.
const SENIOR_AGE: Millis = Millis::from_secs(600);
/// Nodes that start within this many `syncInterval`s are one cluster coming up, not jobs.
const SENIOR_LEAD_INTERVALS: u64 = 3;

impl Members {
    /// The members that alone can confirm the writes of this node, which began at `own_start`.
    /// `None` if any member can.
    pub(in crate::protocol) fn seniors(
        &self,
        own_start: Mono,
        now: Mono,
    ) -> Option<Vec<SocketAddr>> {
        let own = now.since(own_start);
        if own >= SENIOR_AGE {
            return None;
        }

        let staying =
            self.members.iter().filter(|(_, member)| !member.legacy && !member.has_left());
        let removed_ages = self.remembered.ages(now);
        let oldest =
            staying.clone().map(|(_, member)| member.age(now)).chain(removed_ages).max()?;

        let lead = self.parameters.sync_interval() * SENIOR_LEAD_INTERVALS;
        let least_age = Millis(oldest.0.div_ceil(2)).min(oldest - lead).min(SENIOR_AGE);
        if own >= least_age {
            return None;
        }
        let seniors = staying.filter(|(_, member)| member.age(now) >= least_age);
        Some(seniors.map(|(address, _)| *address).collect())
    }
}
