//! Keeps the attempts over UDP within the machine's limits, which all runs of a process share.

use std::sync::{Condvar, Mutex, Once, PoisonError};
use std::time::Instant;

use crate::implementation::memory;
use crate::implementation::shortage::{self, Shortage};
use crate::lock;
use crate::warnings::warn;

/// If memory holds a run below this many attempts at once, the user is told.
const FEW_ATTEMPTS: usize = 8;

static MEMORY_WARNING: Once = Once::new();
static USAGE: Mutex<Usage> = Mutex::new(Usage::NONE);
static RELEASED: Condvar = Condvar::new();

/// What the attempts of this process use at the moment.
struct Usage {
    /// The number of attempts that hold a reservation.
    running: usize,
    /// How many nodes the running attempts may still start. They stay reserved after their start,
    /// because a node grows, and because some cases start a second node.
    reserved: usize,
    /// The most attempts that have run at once.
    peak: usize,
    /// How many attempts may run at once.
    limit: usize,
    /// How many attempts have ended without a shortage since `limit` changed.
    unaffected: usize,
    /// How many attempts run alone, or wait to.
    loners: usize,
}

impl Usage {
    const NONE: Self =
        Self { running: 0, reserved: 0, peak: 0, limit: usize::MAX, unaffected: 0, loners: 0 };

    /// Halves the limit after a shortage, and raises it slowly again, because cases differ in size.
    fn adapt(&mut self, shortage: Option<Shortage>) {
        match shortage {
            // While more attempts run than the limit allows, the limit has just been lowered for
            // the same shortage.
            Some(Shortage::Files | Shortage::Threads | Shortage::Memory(_))
                if self.running <= self.limit =>
            {
                self.limit = self.running.div_ceil(2);
                self.unaffected = 0;
            }
            Some(_) => {}
            None if self.unaffected < self.limit => self.unaffected += 1,
            None => {
                self.limit += 1;
                self.unaffected = 0;
            }
        }
    }

    fn has_memory_for(&self, nodes: usize) -> bool {
        let has_room = memory::has_room_for(self.reserved + nodes);
        if !has_room && self.running < FEW_ATTEMPTS {
            MEMORY_WARNING.call_once(|| {
                warn(&format!(
                    "few cases can run at once, because {} and a node takes about {}; for a faster \
                     run, free memory or raise the limit",
                    memory::describe_limit(),
                    memory::mebibytes(memory::node_size())
                ));
            });
        }
        has_room
    }
}

/// Returns whether so little memory is left that idle nodes should make room.
pub(in crate::run) fn is_memory_tight() -> bool {
    !memory::has_room_for(FEW_ATTEMPTS)
}

/// The share of the machine's capacity that one attempt holds.
pub(in crate::run) struct Reservation {
    began: Instant,
    nodes: usize,
    is_alone: bool,
}

impl Reservation {
    /// Waits until the machine has room for an attempt with this many nodes. An attempt that
    /// `is_alone` waits until no other attempt runs, and no other attempt joins it.
    pub(in crate::run) fn acquire(nodes: usize, is_alone: bool) -> Self {
        let mut usage = lock(&USAGE);
        if is_alone {
            usage.loners += 1;
        }

        let is_full = |usage: &mut Usage| {
            usage.running > 0
                && (usage.loners > 0
                    || usage.running >= usage.limit
                    || !usage.has_memory_for(nodes))
        };
        let mut usage = RELEASED.wait_while(usage, is_full).unwrap_or_else(PoisonError::into_inner);

        usage.running += 1;
        usage.reserved += nodes;
        if usage.running > usage.peak {
            usage.peak = usage.running;
            usage.adapt(shortage::check_threads());
        }
        Self { began: Instant::now(), nodes, is_alone }
    }

    /// Ends an attempt, and returns the shortage that may have kept it from succeeding.
    pub(in crate::run) fn release(self, has_succeeded: bool) -> Option<Shortage> {
        let shortage = if has_succeeded { None } else { Shortage::since(self.began) };
        lock(&USAGE).adapt(shortage);
        shortage
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut usage = lock(&USAGE);
        usage.running -= 1;
        usage.reserved -= self.nodes;
        if self.is_alone {
            usage.loners -= 1;
        }
        RELEASED.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_shortage_halves_the_limit_once_however_many_attempts_meet_it() {
        let mut usage = Usage { running: 40, ..Usage::NONE };
        while usage.running > 20 {
            usage.adapt(Some(Shortage::Files));
            usage.running -= 1;
        }
        assert_eq!(usage.limit, 20);

        (0..=20).for_each(|_| usage.adapt(None));
        assert_eq!(usage.limit, 21);
    }
}
