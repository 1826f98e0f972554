//! How a peer waits for the node to handle its inputs. [`order`](crate::udp::order) has the rules.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use super::UdpPeer;
use crate::lock;
use crate::spec::message;
use crate::udp::Timeout;
use crate::udp::order::{BARRIER_PREFIX, EFFECT_TIME, InputOrder, barrier_address};
use crate::verdict::CaseError;

/// The pause between two reads of a state that is not yet as expected.
const READ_INTERVAL: Duration = Duration::from_millis(5);

impl UdpPeer {
    /// Keeps this peer's datagrams in order with those of the other peers that share `order`.
    pub(in crate::udp) fn follow(&mut self, order: &Arc<InputOrder>) {
        self.order = Some(Arc::clone(order));
    }

    /// Waits until the node has handled all inputs of the case so far. Sending and reading do that
    /// by themselves, so a case needs it only before it reads a clock or looks at the inbox.
    pub(crate) fn wait_until_handled(&self) {
        const BARRIERS: u32 = 4;
        let Some(order) = &self.order else { return };
        if !order.take_inputs(self.node()) {
            return;
        }

        // If the node answers no barrier, the case's next read reports that.
        if (0..BARRIERS).any(|_| self.passes_barrier(self.timeout / 4 / BARRIERS)) {
            Timeout::after(order.handling_time).wait();
        }
    }

    /// Sends a barrier, and returns whether the node answers it in time.
    fn passes_barrier(&self, timeout: Duration) -> bool {
        let id = json!(format!("{BARRIER_PREFIX}{:016x}", rand::random::<u64>()));
        let ping = message::without(self.build_message("PING", json!({"pingId": id})), "run");
        let address = barrier_address(self.address()).to_string();
        self.shared.reply(&message::with(ping, "address", json!(address)));

        self.wait_on_inbox(timeout, |_| lock(&self.shared.barriers).contains(&id).then_some(()))
            .is_some()
    }

    pub(super) fn wait_for_turn(&self) {
        if self.order.as_ref().is_some_and(|order| !order.is_suspended()) {
            self.wait_until_handled();
        }
    }

    pub(super) fn note_input(&self) {
        if let Some(order) = &self.order {
            order.add_input(self.node());
        }
    }

    /// Repeats a read until its result is as wanted, or until the deadline for an effect. Returns
    /// the last result. The first read waits for the earlier inputs, so the wanted state may be the
    /// old one.
    pub(crate) fn poll_until<T>(
        &self,
        read: impl Fn() -> Result<T, CaseError>,
        is_wanted: impl Fn(&T) -> bool,
    ) -> Result<T, CaseError> {
        let timeout = Timeout::after(EFFECT_TIME.max(self.timeout / 4));
        loop {
            let result = read()?;
            if is_wanted(&result) || timeout.is_over() {
                return Ok(result);
            }
            std::thread::sleep(READ_INTERVAL);
        }
    }

    /// Works like [`Self::poll_until`] for a state that only the last input can have caused. That
    /// input need not settle if its effect is visible already, which saves time.
    pub(crate) fn poll_for_effect<T>(
        &self,
        read: impl Fn() -> Result<T, CaseError>,
        is_effect: impl Fn(&T) -> bool,
    ) -> Result<T, CaseError> {
        if let Some(order) = &self.order {
            let result = order.suspended(&read)?;
            if is_effect(&result) {
                order.confirm_only_input(self.node());
                return Ok(result);
            }
        }
        self.poll_until(read, is_effect)
    }
}
