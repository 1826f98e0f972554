//! Ranges of times, pauses and deadlines.

use std::collections::BTreeMap;

use super::checks::{Checked, Name};
use super::{Input, Model, Response};

/// A time or a duration, in milliseconds.
pub type Time = i64;

/// A time before all others, from which a duration can still be subtracted.
pub(super) const NEVER: Time = Time::MIN / 4;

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

/// When the node was ticked, and whether it was paused.
#[derive(Clone)]
pub(super) struct Timers {
    wake: Time,
    last_tick: Time,
    /// The greatest length of a pause after which the node has had no tick yet; otherwise 0.
    pub pause: Time,
    /// When the last pause ended.
    pub resumed: Time,
    /// The earliest start and the end of each pause.
    pauses: Vec<(Time, Time)>,
}

impl Timers {
    pub fn new(now: Time) -> Self {
        Self { wake: now, last_tick: now, pause: 0, resumed: NEVER, pauses: Vec::new() }
    }

    pub fn is_paused(&self) -> bool {
        self.pause > 0
    }

    /// The longest time for which the node can have been paused since then.
    pub fn paused_since(&self, time: Time) -> Time {
        self.pauses.iter().map(|(start, end)| (end - time.max(*start)).max(0)).sum()
    }

    pub fn is_tick_due(&self, now: Time) -> bool {
        self.wake <= now
    }

    pub fn note(&mut self, now: Time, input: &Input, response: &Response) {
        self.wake = response.wake.unwrap_or(self.wake);
        if matches!(input, Input::Tick) {
            (self.last_tick, self.pause) = (now, 0);
        }
    }
}

/// Conditions that must not hold for too long, each with the time since which it has held.
#[derive(Clone, Default)]
pub(super) struct Deadlines {
    previous: BTreeMap<(Name, String), Time>,
    current: BTreeMap<(Name, String), Time>,
}

impl Deadlines {
    /// Makes the condition count as new in this step.
    pub fn restart(&mut self, name: Name, what: String) {
        self.previous.remove(&(name, what));
    }

    /// Forgets the conditions that did not hold in this step.
    pub fn end_step(&mut self) {
        self.previous = std::mem::take(&mut self.current);
    }
}

impl Model {
    /// Freedom: a node knows the length of a pause only to within a tick. It may notice the pause in
    /// its first call afterwards, or only in its tick.
    pub(super) fn notice_pause(&mut self) {
        let (lateness, tick) = (self.now - self.timers.wake, self.config.tick());
        if self.timers.is_paused() || lateness <= self.config.gossip_interval {
            return;
        }
        let pause = Span { min: lateness - tick, max: self.now - self.timers.last_tick + tick };
        (self.timers.pause, self.timers.resumed) = (pause.max, self.now);
        self.timers.pauses.push((self.now - pause.max, self.now));
        self.deadlines = Deadlines::default();
        self.forgive_pause(pause);
        self.extend_leases(pause.max);
    }

    /// Demands that the node does `what` within `limit` of the time since which every step has
    /// demanded it, or of `restarted` if that is later.
    pub(super) fn due(
        &mut self,
        name: Name,
        what: String,
        limit: Time,
        restarted: Time,
    ) -> Checked {
        let key = (name, what);
        let since = self.deadlines.previous.get(&key).copied().unwrap_or(self.now);
        let (what, waited) = (&key.1, self.now - since.max(restarted));
        require!(self, name => waited <= limit,
            expected "{what} within {limit} ms", got "none after {waited} ms");
        self.deadlines.current.insert(key, since);
        Ok(())
    }
}
