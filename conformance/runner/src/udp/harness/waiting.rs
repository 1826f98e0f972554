//! How a case waits. Each wait for a time or a condition ends early once the attempt is blocked.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use super::{MAX_PAUSE, POLL_INTERVAL, UdpHarness};
use crate::spec::message::wall_ms;
use crate::udp::Timeout;
use crate::verdict::CaseError;

impl UdpHarness<'_> {
    /// Waits for something that a correct node does at once, for a quarter of the usual timeout.
    pub fn wait_briefly(&self, mut condition: impl FnMut() -> bool) -> bool {
        let timeout = Timeout::after(self.timeout() / 4);
        while !condition() {
            if timeout.is_over() || self.blocker().is_some() {
                return false;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        true
    }

    /// Checks a condition until it holds. Returns false after a timeout.
    pub fn wait_until(
        &self,
        condition: impl FnMut() -> Result<bool, CaseError>,
    ) -> Result<bool, CaseError> {
        self.wait_longer(Duration::ZERO, condition)
    }

    /// Waits like [`Self::wait_until`] for an event that a correct node delays by up to `delay`.
    pub fn wait_longer(
        &self,
        delay: Duration,
        mut condition: impl FnMut() -> Result<bool, CaseError>,
    ) -> Result<bool, CaseError> {
        let timeout = Timeout::after(delay + self.timeout());
        let mut waiting = self.journal().begin_loop();
        let mut is_first_round = true;
        while !timeout.is_over() {
            self.ensure_unblocked()?;
            if !std::mem::take(&mut is_first_round) {
                self.journal().end_round(&mut waiting);
            }
            if condition()? {
                return Ok(true);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(false)
    }

    /// Sleeps for this many milliseconds.
    pub(crate) fn sleep_ms(&self, millis: u64) {
        self.sleep_until(wall_ms() + millis);
    }

    /// Sleeps until the wall clock shows that many milliseconds.
    pub fn sleep_until(&self, wall: u64) {
        while wall_ms() < wall && self.blocker().is_none() {
            let pause = MAX_PAUSE.min(Duration::from_millis(wall.saturating_sub(wall_ms())));
            let due = Instant::now() + pause;
            std::thread::sleep(pause);
            self.log.note_delay(due.elapsed());
        }
    }

    /// Calls `action` once per `period` while `work` runs, however long `work` waits for the node.
    pub(crate) fn repeating<T>(
        &self,
        period: Duration,
        action: impl Fn() + Send,
        work: impl FnOnce() -> T,
    ) -> T {
        let (working, finished) = mpsc::channel::<()>();
        std::thread::scope(|scope| {
            scope.spawn(move || {
                let mut due = Instant::now();
                loop {
                    action();
                    self.log.note_delay(due.elapsed());
                    due = Instant::now() + period;
                    if finished.recv_timeout(period) != Err(mpsc::RecvTimeoutError::Timeout) {
                        return;
                    }
                }
            });

            let result = work();
            drop(working);
            result
        })
    }
}
