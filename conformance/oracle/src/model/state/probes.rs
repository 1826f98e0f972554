//! The probes that wait for an answer.

use std::collections::{BTreeMap, BTreeSet};

use super::me::Me;
use crate::model::duty::Duty;
use crate::model::freedoms::{CLOSE_PROBE, KEEP_PROBE, LATE_TICK, LIMIT_PROBES};
use crate::model::observation::Message;
use crate::model::time::Time;

/// The number of open probes for which the model assumes room, unless `maxMembers` is smaller. The
/// candidates of MGP1-LIV-015 alone can need this many. Chapter 5 lets a node limit its open
/// probes and names no minimum, so the test cases assume the same room.
const ROOM: usize = 32;

#[derive(Clone, Default)]
pub struct Probes {
    /// The unanswered probes by `pingId`.
    open: BTreeMap<String, Open>,
    /// Every `pingId` that the node has sent.
    used: BTreeSet<String>,
}

#[derive(Clone)]
struct Open {
    to: String,
    probe: Probe,
    /// Whether the node may have forgotten the probe, and may therefore reject its answer.
    may_be_closed: bool,
}

/// When the node sent a probe, by both of its clocks.
#[derive(Clone, Copy)]
pub struct Probe {
    pub sent: Time,
    pub wall: Time,
}

impl Probes {
    pub fn has_used(&self, ping_id: &str) -> bool {
        self.used.contains(ping_id)
    }

    /// The address of the open probe with this `pingId`.
    pub fn destination(&self, ping_id: &str) -> Option<&str> {
        self.open.get(ping_id).map(|open| open.to.as_str())
    }

    /// Notes a probe that the node sent. `is_member` tells whether an address is a live member.
    pub fn open(&mut self, me: &Me, ping_id: &str, to: &str, is_member: impl Fn(&str) -> bool) {
        let config = me.config();
        let earliest = me.now() - config.failure_timeout - config.tick();
        let count = self.open.values().filter(|open| open.probe.sent >= earliest).count();
        if LIMIT_PROBES.allows(count >= ROOM.min(config.max_members)) {
            for open in self.open.values_mut() {
                open.may_be_closed |= !is_member(&open.to);
            }
        }

        let probe = Probe { sent: me.now(), wall: me.wall() };
        let open = Open { to: to.to_owned(), probe, may_be_closed: false };
        self.open.insert(ping_id.to_owned(), open);
        self.used.insert(ping_id.to_owned());
    }

    /// Whether the node has to accept a PONG from this source (MGP1-LIV-004).
    pub fn acceptance(&self, me: &Me, pong: &Message, source: &str) -> Duty {
        let Some(open) = self.open.get(&pong.ping_id).filter(|open| open.to == source) else {
            return Duty::MustNot;
        };

        match open.probe.sent + me.config().failure_timeout - me.now() {
            left if left < -LATE_TICK.allows(me.config().tick()) => Duty::MustNot,
            left if left <= 0 || open.may_be_closed => Duty::May,
            _ => Duty::Must,
        }
    }

    /// Says what [`Self::acceptance`] knows about the probe that a PONG names.
    pub fn explain(&self, me: &Me, pong: &Message, source: &str) -> String {
        match self.open.get(&pong.ping_id) {
            Some(Open { to, .. }) if to != source => {
                format!("the probe with this `pingId` went to {to}, but the PONG is from {source}")
            }
            Some(open) => format!(
                "the probe with this `pingId` went to {} {} ms ago, and `failureTimeout` is {} ms",
                open.to,
                me.now() - open.probe.sent,
                me.config().failure_timeout
            ),
            None if self.has_used(&pong.ping_id) => {
                "an earlier PONG has already answered the probe with this `pingId`".to_owned()
            }
            None => "since its start, the node has sent no probe with this `pingId`".to_owned(),
        }
    }

    /// Notes a PONG that the node rejected as unsolicited.
    pub fn reject(&mut self, pong: &Message, source: &str) {
        if let Some(open) = self.open.get_mut(&pong.ping_id) {
            open.may_be_closed |= CLOSE_PROBE.allows(open.to != source);
        }
    }

    /// Notes a PONG that the node accepted. Returns its probe if the PONG is an answer.
    pub fn accept(&mut self, pong: &Message, source: &str) -> Option<Probe> {
        if pong.address == source {
            return self.open.remove(&pong.ping_id).map(|open| open.probe);
        }
        self.open.get_mut(&pong.ping_id)?.may_be_closed = KEEP_PROBE.allows(true);
        None
    }
}
