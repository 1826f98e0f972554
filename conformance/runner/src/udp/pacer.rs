//! Deadlines that count only the time for which a node is responsive.

use std::time::{Duration, Instant};

use serde_json::json;

use super::{ReceivedDatagram, Timeout, UdpPeer};
use crate::verdict::CaseError;

/// Measures how long a node has been running by sending it a PING four times per `gossipInterval`.
///
/// A node that gets no CPU time answers late, and most of that delay does not count. So a busy
/// machine makes a deadline longer instead of making the node miss it.
pub struct Pacer {
    peer: UdpPeer,
    /// The pause between two PINGs.
    step: Duration,
    timeout: Duration,
}

impl Pacer {
    pub(super) fn new(peer: UdpPeer, gossip_interval: u64, timeout: Duration) -> Self {
        Self { peer, step: Duration::from_millis(gossip_interval / 4), timeout }
    }

    /// Returns whether `condition` holds before the node has run for `millis` milliseconds.
    ///
    /// # Errors
    /// MGP1-LIV-001 if the node stops answering while the condition does not hold.
    pub fn wait_until(
        &self,
        millis: u64,
        mut condition: impl FnMut() -> bool,
    ) -> Result<bool, CaseError> {
        let mut left = Duration::from_millis(millis);
        let mut silence = Timeout::after(2 * self.timeout);

        while !condition() {
            if left.is_zero() {
                return Ok(false);
            }

            let began = Instant::now();
            let seen = self.peer.received_count();
            self.peer.send_probe("PING", json!({}));

            let is_answer = |received: &ReceivedDatagram| received.kind().is_pong();
            if self.peer.wait_within(seen, 4 * self.step, is_answer).is_some() {
                std::thread::sleep(self.step);
                // A late answer counts as little more than a prompt one.
                left = left.saturating_sub(began.elapsed().min(self.step * 3 / 2));
                silence = Timeout::after(2 * self.timeout);
            } else if silence.is_over() || self.peer.is_blocked() {
                let actual = format!("none for {} ms", 2 * self.timeout.as_millis());
                return Err(CaseError::violated("MGP1-LIV-001", "an answer to each PING", actual));
            }
        }
        Ok(true)
    }

    /// Lets the node run for `millis` milliseconds.
    ///
    /// # Errors
    /// As for [`Pacer::wait_until`].
    pub fn wait(&self, millis: u64) -> Result<(), CaseError> {
        self.wait_until(millis, || false).map(drop)
    }

    /// Lets the node read the datagrams that were sent so far, and do what it may leave to its next
    /// tick (chapter 1).
    pub(crate) fn wait_for_tick(&self) -> Result<(), CaseError> {
        let two_steps = (2 * self.step).as_millis();
        self.wait(u64::try_from(two_steps).unwrap_or(u64::MAX))
    }
}
