//! The counters of chapter 10, and by how much they grow in the current step.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::model::freedoms::COUNT_UNUSED_ITEMS;
use crate::model::observation::Message;

type ByReason = BTreeMap<String, usize>;

#[derive(Clone, Default)]
pub struct Counters {
    /// The node's counters after the previous step.
    before: ByReason,
    /// By how much each counter has to grow in this step.
    required: ByReason,
    /// By how much more each counter may grow.
    optional: ByReason,
}

impl Counters {
    pub fn begin_step(&mut self) {
        self.required.clear();
        self.optional.clear();
    }

    pub fn require(&mut self, reason: &str) {
        *self.required.entry(reason.to_owned()).or_default() += 1;
    }

    pub fn allow(&mut self, reason: &str, count: usize) {
        let allowed = self.optional.entry(reason.to_owned()).or_default();
        *allowed = allowed.saturating_add(count);
    }

    /// Notes a message that the node does not use.
    pub fn allow_invalid_items(&mut self, message: &Message) {
        for (_, reason) in COUNT_UNUSED_ITEMS.allows(&message.invalid) {
            self.allow(reason, 1);
        }
    }

    /// Whether no counter had to grow in this step, and none did.
    pub fn are_untouched(&self, actual: &ByReason) -> bool {
        self.required.is_empty() && self.before == *actual
    }

    pub fn before(&self, reason: &str) -> usize {
        self.before.get(reason).copied().unwrap_or(0)
    }

    /// The values that a counter may have after this step.
    pub fn after(&self, reason: &str) -> RangeInclusive<usize> {
        let of = |counts: &ByReason| counts.get(reason).copied().unwrap_or(0);
        let least = self.before(reason) + of(&self.required);
        least..=least.saturating_add(of(&self.optional))
    }

    pub fn adopt(&mut self, actual: &ByReason) {
        self.before.clone_from(actual);
    }
}
