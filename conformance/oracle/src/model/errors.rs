//! Chapter 10: which datagrams a node rejects, and what it counts.

use std::collections::{BTreeMap, BTreeSet};

use super::checks::{Checked, KEEPS_RUNNING};
use super::{Message, MessageType, Model, Response, Sent, State};
use crate::reasons::REASONS;

/// The node's counters after the previous step, by reason.
pub(super) type Counters = BTreeMap<String, usize>;

/// By how much the counters grow in this step.
#[derive(Clone, Default)]
pub(super) struct Counts {
    required: Counters,
    optional: Counters,
}

impl Counts {
    pub fn require(&mut self, reason: &str) {
        *self.required.entry(reason.to_owned()).or_default() += 1;
    }

    pub fn allow(&mut self, reason: &str, count: usize) {
        *self.optional.entry(reason.to_owned()).or_default() += count;
    }

    /// Freedom: a node may count the invalid items of a message that it does not use.
    pub fn allow_invalid_items(&mut self, message: &Message) {
        message.invalid.iter().for_each(|(_, reason)| self.allow(reason, 1));
    }
}

impl Model {
    /// Checks the node's verdict on a datagram. Returns an accepted message with its source address.
    pub(super) fn accept(
        &mut self,
        from: &str,
        datagram: &[u8],
        response: &Response,
    ) -> Checked<Option<(Message, String)>> {
        self.ledger.reach(KEEPS_RUNNING);
        let actual = response.outcome["reason"].as_str();
        let read = Message::read(datagram, &self.config.cluster);
        let source = read.as_ref().map_or(from, |it| self.source_of(it, from)).to_owned();
        let reason = match &read {
            Err(reason) => Some(*reason),
            Ok(message) if message.address == self.config.address => Some("sender.self"),
            Ok(message) if message.kind == MessageType::Pong => {
                let is_solicited = self.is_solicited(message, &source, actual.is_none());
                (!is_solicited).then_some("pong.unsolicited")
            }
            Ok(_) => None,
        };
        if let Some(either) = reason.or(actual) {
            let name = match either {
                "version.unsupported" => "ENV-003/rejects",
                "cluster.mismatch" => "ENV-004/rejects",
                "sender.self" => "ENV-006/rejects",
                "pong.unsolicited" if source != from && reason.is_none() => "NET-002/answer",
                "pong.unsolicited" => "LIV-004/rejects",
                _ => "ERR-001/reason",
            };
            let (wanted, verdict) = (reason.unwrap_or("none"), actual.unwrap_or("none"));
            require!(self, name => actual == reason,
                expected "the reason for rejection {wanted}", got "{verdict}");
        }
        let Some(reason) = reason else { return Ok(read.ok().map(|message| (message, source))) };
        self.step.is_rejected = true;
        self.step.counts.require(reason);
        read.iter().for_each(|message| self.step.counts.allow_invalid_items(message));
        Ok(None)
    }

    pub(super) fn check_silence_after_rejection(&self, sent: &[Sent]) -> Checked {
        if self.step.is_rejected && !self.timers.is_tick_due(self.now) {
            // Timers that have become due since the last tick can send probes and requests.
            let reply = sent
                .iter()
                .find(|it| matches!(it.message.kind, MessageType::Pong | MessageType::Response));
            let to = reply.map_or("", |reply| &reply.to);
            require!(self, "ERR-002/silent" => reply.is_none(),
                expected "no reply to a rejected datagram", got "a reply to {to}");
        }
        Ok(())
    }

    /// Checks the items that the node skipped. `entries` are those that it must skip because of its clock.
    pub(super) fn check_skipped(
        &mut self,
        message: &Message,
        entries: Vec<(String, String)>,
        response: &Response,
    ) -> Checked {
        let wanted: Vec<_> = message.invalid.iter().cloned().chain(entries).collect();
        wanted.iter().for_each(|(_, reason)| self.step.counts.require(reason));
        let wanted: BTreeSet<_> = wanted.iter().map(|(name, why)| (&**name, &**why)).collect();
        let items = response.outcome["skipped"].as_array().into_iter().flatten();
        let actual: BTreeSet<_> = items
            .filter_map(|item| Some((item["name"].as_str()?, item["reason"].as_str()?)))
            .filter(|(_, reason)| *reason != "entry.capacity")
            .collect();
        for item in wanted.union(&actual) {
            let name = match item.1 {
                "entry.future" => "STO-007/skips",
                "entry.expired" => "STO-010/skips",
                _ => "MSG-002/skips",
            };
            require!(self, name => wanted.contains(item) == actual.contains(item),
                expected "the skipped items {wanted:?}", got "{actual:?}");
        }
        Ok(())
    }

    /// Compares the counters of all reasons in chapter 10. A node may have further counters.
    pub(super) fn compare_counters(&mut self, state: &State) -> Checked {
        let counts = &self.step.counts;
        if state.counters == self.counters && counts.required.is_empty() {
            return Ok(());
        }
        for (reason, _) in REASONS {
            let of = |counters: &Counters| counters.get(reason).copied().unwrap_or(0);
            let (before, after) = (of(&self.counters), of(&state.counters));
            let least = before + of(&counts.required);
            if after == before && least == before {
                continue;
            }
            let name = match reason {
                "sender.unknown" => "LIV-006/counts",
                "entry.capacity" => "STO-012/counts",
                _ => "ERR-003/counts",
            };
            require!(self, name => (least..=least + of(&counts.optional)).contains(&after),
                expected "the counter {reason} to go from {before} to {least}", got "{after}");
        }
        self.counters.clone_from(&state.counters);
        Ok(())
    }
}
