//! What the node has to do soon, and since when.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::model::finding::Name;
use crate::model::time::{NEVER, Time};

/// Something that the node has yet to do. Its deadline runs for as long as every step lists it.
pub struct Due {
    /// The check that fails if the node is late.
    pub check: Name,
    /// Describes the duty, and identifies it from one step to the next.
    pub what: String,
    /// For how long the node may leave the duty undone.
    pub limit: Time,
    /// The limit counts from this time at the earliest.
    pub not_before: Time,
    /// Whether the deadline starts again in this step.
    pub restarts: bool,
    /// What makes the duty due, and where its limit comes from.
    pub why: Option<Cow<'static, str>>,
}

impl Due {
    pub fn within(check: Name, what: impl Into<String>, limit: Time) -> Self {
        Self { check, what: what.into(), limit, not_before: NEVER, restarts: false, why: None }
    }

    pub fn because(self, why: impl Into<Cow<'static, str>>) -> Self {
        Self { why: Some(why.into()), ..self }
    }

    pub fn after(self, not_before: Time) -> Self {
        Self { not_before, ..self }
    }
}

/// Since when each duty of the previous step has been due.
#[derive(Clone, Default)]
pub struct Deadlines(BTreeMap<(Name, String), Time>);

impl Deadlines {
    fn since(&self, due: &Due, now: Time) -> Time {
        if due.restarts {
            return now;
        }
        self.0.get(&(due.check, due.what.clone())).copied().unwrap_or(now)
    }

    /// For how long the node has left this duty undone.
    pub fn waited(&self, due: &Due, now: Time) -> Time {
        now - self.since(due, now).max(due.not_before)
    }

    /// Keeps these duties, and forgets all others. If a rate limit holds a duty back now, the wait
    /// so far is not counted against the node, even if a later step lifts the limit.
    pub fn keep(&mut self, duties: Vec<Due>, now: Time) {
        let with_time = |due: Due| {
            let since = self.since(&due, now).max(due.not_before.min(now));
            ((due.check, due.what), since)
        };
        self.0 = duties.into_iter().map(with_time).collect();
    }
}
