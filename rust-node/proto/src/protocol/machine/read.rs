//! What a library's read does while the node loads, so that it never answers what it does not know.

use super::Machine;
use crate::protocol::Now;
use crate::protocol::load_wait::ReadPlan;

/// What a read looks for.
#[derive(Debug, Clone, Copy)]
pub enum Lookup<'a> {
    /// The visible entry of a key. A deletion looks for that too.
    Visible(&'a str),
    /// The stored entry of a key, even if it is hidden or a tombstone.
    Stored(&'a str),
    /// All keys with a prefix.
    Prefix,
}

#[doc(hidden)]
impl Machine {
    /// Decides whether a read answers from the store now, waits for the load, or fails.
    pub fn plan_read(&self, now: Now, lookup: Lookup<'_>) -> ReadPlan {
        if self.is_loaded() || !self.accepts_writes() {
            return ReadPlan::Answer;
        }

        let is_hit = match lookup {
            Lookup::Visible(key) => self.get(key).is_some(),
            Lookup::Stored(key) => self.store.get(key).is_some(),
            Lookup::Prefix => false,
        };
        // After a long absence, the cluster may have deleted a restored key.
        if is_hit && self.long_absence.is_none() {
            return ReadPlan::Answer;
        }

        if is_hit || self.may_be_first() || self.holds_tombstone(lookup) {
            self.load_wait.wait_or_guess(now)
        } else {
            self.load_wait.wait_or_fail(now)
        }
    }

    /// Whether this node's store may be all that the cluster has. A node with `legacy` counts too,
    /// because it cannot load from version 0 seeds.
    fn may_be_first(&self) -> bool {
        !self.config.has_seeds() || self.is_own_seed || self.is_returning() || self.config.legacy
    }

    fn holds_tombstone(&self, lookup: Lookup<'_>) -> bool {
        let Lookup::Visible(key) = lookup else { return false };
        self.store.get(key).is_some_and(|entry| entry.deleted)
    }
}
