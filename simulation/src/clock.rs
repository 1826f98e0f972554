//! The clock of a simulation, which jumps from one event to the next.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use crate::time::Micros;

/// True time at the start of a simulation, in milliseconds since 1970.
pub const EPOCH: u64 = 1_767_225_600_000;

/// The present time, and the events that are due later. Events of the same time happen in the order
/// in which they were scheduled.
#[derive(Debug, Clone)]
pub struct Clock<E> {
    now: Micros,
    events: BinaryHeap<Reverse<Scheduled<E>>>,
    sequence: u64,
}

#[derive(Debug, Clone)]
struct Scheduled<E> {
    at: Micros,
    sequence: u64,
    event: E,
}

impl<E> Default for Clock<E> {
    fn default() -> Self {
        Clock { now: Micros::ZERO, events: BinaryHeap::new(), sequence: 0 }
    }
}

impl<E> Clock<E> {
    /// The time since the start.
    pub fn now(&self) -> Micros {
        self.now
    }

    /// Reads a wall clock that is `ahead` milliseconds ahead of true time.
    pub fn wall(&self, ahead: i64) -> u64 {
        (EPOCH + self.now.as_millis()).saturating_add_signed(ahead)
    }

    /// Adds an event. An event whose time has passed is due now.
    pub fn schedule(&mut self, at: Micros, event: E) {
        let at = at.max(self.now);
        self.events.push(Reverse(Scheduled { at, sequence: self.sequence, event }));
        self.sequence += 1;
    }

    /// Advances to the next event and returns it, or advances to `end` if no event is due by then.
    pub fn advance(&mut self, end: Micros) -> Option<E> {
        let Some(next) = self.events.peek_mut().filter(|next| next.0.at <= end) else {
            self.now = end;
            return None;
        };

        let Reverse(next) = PeekMut::pop(next);
        self.now = next.at;
        Some(next.event)
    }
}

impl<E> Ord for Scheduled<E> {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.at, self.sequence).cmp(&(other.at, other.sequence))
    }
}

impl<E> PartialOrd for Scheduled<E> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> PartialEq for Scheduled<E> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl<E> Eq for Scheduled<E> {}
