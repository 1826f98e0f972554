//! Limits how many node processes start at the same time.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Condvar, LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::lock;

/// The limit is process-wide, because all implementations of a run share the CPUs.
pub(crate) static STARTS: LazyLock<Permits> = LazyLock::new(|| {
    // A starting JVM takes a whole CPU, so half of the CPUs are left to the running nodes.
    Permits::new(std::thread::available_parallelism().map_or(1, usize::from) / 2)
});

/// How often an overdue start looks whether it may give up its permit now.
const OVERDUE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A counting semaphore whose permits can rest between two uses.
pub(crate) struct Permits {
    /// The time from which each free permit may be used.
    free: Mutex<Vec<Instant>>,
    released: Condvar,
    /// One lock for each permit. An overdue start holds one of them instead of its permit.
    overdue_places: Vec<Mutex<()>>,
}

/// Dropping a permit lets the next thread go on.
pub(crate) struct Permit<'a> {
    permits: &'a Permits,
    /// How long the permit rests after it is dropped.
    pause: Duration,
}

impl Permit<'_> {
    /// Sets how long the permit rests after it is dropped, and returns the previous setting.
    pub(crate) fn set_pause(&mut self, pause: Duration) -> Duration {
        std::mem::replace(&mut self.pause, pause)
    }

    /// Holds the permit while `start` runs, but no longer than `limit`, so that a hung start does
    /// not block all other starts. The permit rests only after a start that succeeds in time.
    ///
    /// For each permit, only one start goes on without it. Starts that are merely slow would
    /// otherwise pile up, and take so much CPU time from each other that none succeeds.
    pub(crate) fn hold_during<T, E>(
        self,
        limit: Option<Duration>,
        start: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let places = &self.permits.overdue_places;
        let held = Mutex::new(Some(self));
        let release = || {
            if let Some(mut permit) = lock(&held).take() {
                permit.set_pause(Duration::ZERO);
            }
        };

        std::thread::scope(|scope| {
            // Dropping the sender wakes the timer thread.
            let (_starting, finished) = mpsc::channel::<()>();
            if let Some(limit) = limit {
                // If the system has no thread left, the start keeps its permit.
                let _ = std::thread::Builder::new().spawn_scoped(scope, move || {
                    let mut wait = limit;
                    while finished.recv_timeout(wait) == Err(RecvTimeoutError::Timeout) {
                        if let Some(_place) = places.iter().find_map(|place| place.try_lock().ok())
                        {
                            release();
                            // Keep the place until the start has ended.
                            let _ = finished.recv();
                        }
                        wait = OVERDUE_POLL_INTERVAL;
                    }
                });
            }
            start().inspect_err(|_| release())
        })
    }
}

impl Permits {
    /// Creates that many permits, but at least one.
    pub(crate) fn new(count: usize) -> Self {
        let count = count.max(1);
        Self {
            free: Mutex::new(vec![Instant::now(); count]),
            released: Condvar::new(),
            overdue_places: (0..count).map(|_| Mutex::default()).collect(),
        }
    }

    /// Waits for a permit.
    pub(crate) fn acquire(&self) -> Permit<'_> {
        let free = self.released.wait_while(lock(&self.free), |free| free.is_empty());
        let usable_from = free.unwrap_or_else(PoisonError::into_inner).remove(0);
        std::thread::sleep(usable_from.saturating_duration_since(Instant::now()));
        Permit { permits: self, pause: Duration::ZERO }
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        lock(&self.permits.free).push(Instant::now() + self.pause);
        self.permits.released.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn only_as_many_threads_go_on_as_there_are_permits() {
        for (count, at_once) in [(0, 1), (1, 1), (4, 4)] {
            let permits = Permits::new(count);
            let together = Barrier::new(at_once);
            let starting = AtomicUsize::new(0);
            let start = || {
                let _permit = permits.acquire();
                let others = starting.fetch_add(1, Ordering::SeqCst);
                together.wait();
                starting.fetch_sub(1, Ordering::SeqCst);
                others
            };

            std::thread::scope(|scope| {
                let threads = Vec::from_fn(8, |_| scope.spawn(start));
                let most = threads.into_iter().map(|thread| thread.join().unwrap()).max();
                assert_eq!(most, Some(at_once - 1));
            });
        }
    }

    const DEADLINE: Duration = Duration::from_secs(30);

    /// Waits for up to `time` for a free permit, and returns how many are free.
    fn free_within(permits: &Permits, time: Duration) -> usize {
        let free = lock(&permits.free);
        let waited = permits.released.wait_timeout_while(free, time, |free| free.is_empty());
        waited.unwrap().0.len()
    }

    #[test]
    fn a_start_holds_its_permit_only_until_it_is_overdue() {
        let permits = Permits::new(1);
        let free_within = |time| Ok::<_, ()>(free_within(&permits, time));

        for limit in [None, Some(DEADLINE)] {
            assert_eq!(permits.acquire().hold_during(limit, || free_within(Duration::ZERO)), Ok(0));
        }

        let overdue = permits.acquire().hold_during(Some(Duration::ZERO), || free_within(DEADLINE));
        assert_eq!(overdue, Ok(1));
        assert_eq!(lock(&permits.free).len(), 1, "the permit returns only once");
    }

    #[test]
    fn a_second_overdue_start_keeps_its_permit_until_the_first_has_ended() {
        let permits = &Permits::new(1);
        let overdue_at_once = Some(Duration::ZERO);

        std::thread::scope(|scope| {
            let (end_first, first_may_end) = mpsc::channel::<()>();
            let first = permits.acquire();
            scope.spawn(move || first.hold_during(overdue_at_once, || first_may_end.recv()));

            let second = permits.acquire().hold_during(overdue_at_once, || {
                assert_eq!(free_within(permits, 3 * OVERDUE_POLL_INTERVAL), 0);
                drop(end_first);
                Ok::<_, ()>(free_within(permits, DEADLINE))
            });
            assert_eq!(second, Ok(1));
        });
    }
}
