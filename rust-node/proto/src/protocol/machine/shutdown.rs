//! A clean shutdown: end the registrations, hand off the last writes, and leave (MGP1-REC-002,
//! MGP1-REC-010, MGP1-LIV-019).

use core::time::Duration;

use super::Machine;
use super::tick::MAX_BURST;
use crate::prelude::*;
use crate::protocol::Now;
use crate::protocol::broadcast::Source;
use crate::protocol::handoff::Handoff;
use crate::protocol::late_writes::Delivery;
use crate::protocol::lifecycle::Shutdown;
use crate::protocol::time::Mono;
use crate::protocol::warnings::Warning;
use crate::wire::{Data, Type};

impl Machine {
    /// Deletes this node's registrations, except leased ones. This is the first step of a
    /// [clean shutdown](Self#example).
    pub fn end_registrations(&mut self, now: Now) {
        if self.has_left() {
            return;
        }
        self.step(now, |machine| {
            for key in machine.registrations.ending() {
                machine.retract_registration(&key);
            }
        });
    }

    /// Starts retransmitting this node's last writes until a peer acknowledges them. This is the
    /// second step of a [clean shutdown](Self#example). Keep running the node afterwards while it
    /// [has unsent entries](Self::has_unsent_entries), for at most five seconds.
    pub fn confirm_entries(&mut self, now: Now) {
        if self.has_left() {
            return;
        }
        self.step(now, |machine| {
            if matches!(machine.shutdown, Shutdown::Running) {
                let pause = machine.config.parameters.half_interval();
                let handoff = Handoff::new(pause, machine.now.mono, machine.broadcasts.len());
                machine.shutdown = Shutdown::HandingOff(handoff);
            }
            if let Shutdown::HandingOff(handoff) = &mut machine.shutdown {
                handoff.cover(&machine.pending_writes);
            }
        });
    }

    /// Call this before a write, to keep the write from prolonging a handoff. Returns whether the
    /// node will still wait for a peer to acknowledge the write.
    #[doc(hidden)]
    pub fn admit_write(&mut self, now: Now) -> bool {
        if let Shutdown::HandingOff(handoff) = &mut self.shutdown {
            handoff.late_writes.admit(Mono(now.mono), self.broadcasts.len());
        }
        self.delivery() == Delivery::Confirmed
    }

    pub(super) fn delivery(&self) -> Delivery {
        match &self.shutdown {
            Shutdown::HandingOff(handoff) => handoff.late_writes.delivery,
            _ => Delivery::Confirmed,
        }
    }

    /// How long the queued broadcasts take if each entry needs a datagram of its own. Zero if there
    /// is no member to send them to.
    #[doc(hidden)]
    pub fn broadcast_backlog(&self) -> Duration {
        if !self.members.has_staying_live_member() {
            return Duration::ZERO;
        }
        let bursts = (self.broadcasts.len() / MAX_BURST) as u64;
        Duration::from_millis(bursts.saturating_mul(self.config.parameters.broadcast_interval))
    }

    /// Returns whether leaving now could lose entries that waiting might still deliver. Peers that
    /// have announced their own departure are not waited for.
    pub fn has_unsent_entries(&self) -> bool {
        self.awaits_live_member() || self.awaits_handoff() || self.awaits_acceptance()
    }

    /// Whether a live member has yet to receive or acknowledge entries (MGP1-REC-002).
    fn awaits_live_member(&self) -> bool {
        let has_entries = !self.broadcasts.is_empty() || self.pending_writes.is_unacknowledged();
        has_entries && self.members.has_staying_live_member()
    }

    /// Whether the handoff needs more answers from members that may still return (MGP1-REC-010).
    fn awaits_handoff(&self) -> bool {
        self.shutdown.has_unfinished_handoff() && self.members.may_hear_from_any()
    }

    /// Whether a joining node has entries that peers may have ignored. Peers ignore its entries
    /// until they accept it, and its next two GOSSIPs repeat the recent ones.
    fn awaits_acceptance(&self) -> bool {
        let now = self.now.mono;
        let two_gossips = self.config.parameters.gossip_interval() * 2;
        let is_joining = self.config.has_seeds() && !self.join.is_accepted_for(two_gossips, now);
        let has_entries = !self.broadcasts.is_empty() || self.broadcasts.has_recent(now);
        is_joining && has_entries && !self.members.have_all_departed()
    }

    /// Whether leaving now deserves a warning. A handoff that only DEAD members could answer does
    /// not, if a peer has acknowledged the writes before.
    fn may_lose_writes(&self) -> bool {
        self.pending_writes.has_data_at_risk()
            || (self.has_unsent_entries() && self.members.has_staying_live_member())
    }

    /// Tells all live members that this node is leaving. This is the last step of a
    /// [clean shutdown](Self#example). The node sends nothing after these
    /// [effects](Self::take_effects).
    ///
    /// If the node holds writes that no peer has acknowledged, it raises a
    /// [warning](Self::take_warnings), even if it had no peer to wait for.
    pub fn leave(&mut self, now: Now) {
        if self.has_left() {
            return;
        }
        self.step(now, |machine| {
            if machine.may_lose_writes() {
                machine.warnings.raise(Warning::UnacknowledgedWrites, machine.now.mono);
            }
            let members = machine.members.live().to_vec();
            machine.send(&members, Type::Membership, Data::default());
            machine.shutdown.leave();
        });
    }

    /// Returns whether [`leave`](Self::leave) has been called.
    pub fn has_left(&self) -> bool {
        self.shutdown.has_left()
    }

    /// Records that a member has merged the entries of the GOSSIP that was `sent` then.
    pub(super) fn on_writes_acknowledged(&mut self, sent: Mono) {
        self.pending_writes.acknowledge(sent);
        if let Shutdown::HandingOff(handoff) = &mut self.shutdown {
            handoff.answered(sent);
        }
    }

    /// Records that a member's store equals ours, so no write is left to hand off.
    pub(super) fn on_stores_equal(&mut self) {
        self.pending_writes.clear();
        if let Some(handoff) = self.shutdown.handoff() {
            handoff.cover(&self.pending_writes);
        }
    }

    /// When a round is due, queues the pending writes that have not been replaced.
    pub(super) fn begin_handoff_round(&mut self) {
        let now = self.now.mono;
        if self.shutdown.handoff().is_some_and(|handoff| handoff.begin_round(now)) {
            let held = self.pending_writes.entries().filter(|entry| self.store.holds(entry));
            for entry in held.cloned().collect::<Vec<_>>() {
                self.spread(entry, Source::Gossip);
            }
        }
    }

    /// Once a round's broadcast has been sent, probes members to learn whether it arrived.
    pub(super) fn end_handoff_round(&mut self) {
        let now = self.now.mono;
        if self.broadcasts.is_empty()
            && self.shutdown.handoff().is_some_and(|handoff| handoff.end_round(now))
        {
            for member in self.members.broadcast_targets(&mut self.random) {
                self.probe(member);
            }
        }
    }
}
