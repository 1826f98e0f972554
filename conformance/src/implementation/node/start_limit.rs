//! Limits how many node processes start at the same time.

use std::sync::{Condvar, LazyLock, Mutex, PoisonError};

use crate::lock;

/// The limit is process-wide, because all implementations of a run share the CPUs.
pub(crate) static STARTS: LazyLock<StartLimit> = LazyLock::new(|| {
    StartLimit::for_cpus(std::thread::available_parallelism().map_or(1, usize::from))
});

/// A counting semaphore for starts.
pub(crate) struct StartLimit {
    free: Mutex<usize>,
    released: Condvar,
}

/// The permission to start one process. Dropping it lets the next process start.
pub(crate) struct StartPermit<'a>(&'a StartLimit);

impl StartLimit {
    /// A starting JVM takes a whole CPU, so half of the CPUs are left to the running nodes.
    fn for_cpus(cpus: usize) -> Self {
        Self { free: Mutex::new((cpus / 2).max(1)), released: Condvar::new() }
    }

    /// Waits until another process may start.
    pub(crate) fn acquire(&self) -> StartPermit<'_> {
        let free = self.released.wait_while(lock(&self.free), |free| *free == 0);
        *free.unwrap_or_else(PoisonError::into_inner) -= 1;
        StartPermit(self)
    }
}

impl Drop for StartPermit<'_> {
    fn drop(&mut self) {
        *lock(&self.0.free) += 1;
        self.0.released.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn one_process_starts_for_every_two_cpus_and_the_others_wait() {
        for (cpus, at_once) in [(1, 1), (3, 1), (8, 4)] {
            let (limit, together) = (StartLimit::for_cpus(cpus), Barrier::new(at_once));
            assert_eq!(*lock(&limit.free), at_once);
            let starting = AtomicUsize::new(0);
            let start = || {
                let _permit = limit.acquire();
                let others = starting.fetch_add(1, Ordering::SeqCst);
                together.wait();
                starting.fetch_sub(1, Ordering::SeqCst);
                others
            };
            std::thread::scope(|scope| {
                let threads = Vec::from_iter((0..8).map(|_| scope.spawn(start)));
                let most = threads.into_iter().map(|thread| thread.join().unwrap()).max();
                assert_eq!(most, Some(at_once - 1));
            });
        }
    }
}
