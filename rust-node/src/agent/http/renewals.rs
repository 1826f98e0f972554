//! Registrations with a `ttl`. The client must repeat its request within that time, or the node
//! deletes the key.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::agent::services::Directory;

/// Time between two searches for keys that were not renewed.
const INTERVAL: Duration = Duration::from_millis(500);

/// The time at which each key expires.
#[derive(Debug, Default)]
pub(super) struct Renewals(Mutex<HashMap<String, Instant>>);

impl Renewals {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets when a key expires, or with `None` that it never does. Returns the previous expiry.
    pub(super) fn set(&self, key: &str, end: Option<Instant>) -> Option<Instant> {
        match end {
            Some(end) => self.lock().insert(key.to_owned(), end),
            None => self.lock().remove(key),
        }
    }

    pub(super) fn get(&self, key: &str) -> Option<Instant> {
        self.lock().get(key).copied()
    }

    /// Like [`set`](Self::set), unless the key was renewed since [`get`](Self::get) returned `old`.
    /// All requests share one thread, so none can come between the two steps.
    pub(super) fn replace(&self, key: &str, old: Option<Instant>, new: Option<Instant>) {
        if self.get(key) == old {
            self.set(key, new);
        }
    }

    /// Whether no client is expected to repeat a request.
    pub(super) fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    /// Deletes the registrations that were not renewed in time.
    pub(super) async fn expire(&self, directory: &Directory, own_id: &str) {
        loop {
            let wake = Instant::now() + INTERVAL;
            sleep(INTERVAL).await;

            // A frozen agent could not receive renewals, and may not know yet that a key has moved
            // to a fallback agent. So the time for which it was frozen does not count.
            let pause = wake.elapsed();
            if pause > INTERVAL {
                for end in self.lock().values_mut() {
                    *end += pause;
                }
            }

            for key in self.due() {
                // The key may have been renewed meanwhile. A later renewal finds the key deleted.
                if self.take(&key) {
                    // Somebody else may have deleted or replaced the entry.
                    let _ = directory.expire(key, own_id.to_owned()).await;
                }
            }
        }
    }

    fn due(&self) -> Vec<String> {
        let now = Instant::now();
        self.lock().iter().filter(|(_, end)| **end <= now).map(|(key, _)| key.clone()).collect()
    }

    /// Forgets a key if it is still due.
    fn take(&self, key: &str) -> bool {
        let mut ends = self.lock();
        let is_due = ends.get(key).is_some_and(|end| *end <= Instant::now());
        if is_due {
            ends.remove(key);
        }
        is_due
    }
}
