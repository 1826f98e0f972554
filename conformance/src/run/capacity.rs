//! Keeps the attempts over UDP within the machine's limits, which all runs of a process share.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Instant;

use crate::implementation::shortage::{self, Shortage};
use crate::lock;

/// How often work that meets a shortage is tried. The last try runs alone.
const TRIES: usize = 4;

static USAGE: Mutex<Usage> = Mutex::new(Usage::NONE);
static RELEASED: Condvar = Condvar::new();

struct Usage {
    running: usize,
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
    const NONE: Self = Self { running: 0, peak: 0, limit: usize::MAX, unaffected: 0, loners: 0 };

    /// Halves the limit after a shortage, and raises it slowly again, because cases differ in size.
    fn adapt(&mut self, shortage: Option<Shortage>) {
        match shortage {
            // Attempts beyond the limit have met a shortage that has lowered the limit already.
            Some(Shortage::Files | Shortage::Threads) if self.running <= self.limit => {
                (self.limit, self.unaffected) = (self.running.div_ceil(2), 0);
            }
            Some(_) => {}
            None if self.unaffected < self.limit => self.unaffected += 1,
            None => (self.limit, self.unaffected) = (self.limit + 1, 0),
        }
    }
}

/// The permission to run one attempt.
pub(super) struct Seat {
    began: Instant,
    is_alone: bool,
}

impl Seat {
    /// Waits until the machine has room for an attempt that has met this many shortages before.
    pub(super) fn take(shortages: usize) -> Self {
        let is_alone = shortages + 1 >= TRIES;
        let mut usage = lock(&USAGE);
        usage.loners += usize::from(is_alone);
        let is_full = |usage: &mut Usage| {
            usage.running > 0
                && (usage.loners > 0 || usage.running >= usage.limit || shortage::is_memory_low())
        };
        let mut usage = RELEASED.wait_while(usage, is_full).unwrap_or_else(PoisonError::into_inner);
        usage.running += 1;
        if usage.running > usage.peak {
            usage.peak = usage.running;
            usage.adapt(shortage::check_threads());
        }
        Self { began: Instant::now(), is_alone }
    }

    /// Ends an attempt, and says whether its result counts.
    pub(super) fn leave(self, has_succeeded: bool) -> Standing {
        let shortage = Shortage::since(self.began).filter(|_| !has_succeeded);
        lock(&USAGE).adapt(shortage);
        match shortage {
            None => Standing::Counts,
            Some(shortage) if self.is_alone => Standing::Impossible(shortage),
            Some(_) => Standing::Repeat,
        }
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut usage = lock(&USAGE);
        usage.running -= 1;
        usage.loners -= usize::from(self.is_alone);
        RELEASED.notify_all();
    }
}

/// What to do with the result of an attempt.
pub(super) enum Standing {
    Counts,
    /// A shortage may have spoiled the attempt.
    Repeat,
    /// The attempt has met a shortage although it ran alone.
    Impossible(Shortage),
}

/// Repeats `work` until no shortage can have spoiled it. Also returns a shortage that has persisted.
pub(super) fn within_capacity<T>(
    mut work: impl FnMut() -> T,
    has_succeeded: impl Fn(&T) -> bool,
) -> (T, Option<Shortage>) {
    let mut shortages = 0;
    loop {
        let (seat, result) = (Seat::take(shortages), work());
        match seat.leave(has_succeeded(&result)) {
            Standing::Counts => return (result, None),
            Standing::Impossible(shortage) => return (result, Some(shortage)),
            Standing::Repeat => shortages += 1,
        }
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
