//! The members that chapter 16 prefers as the partners of the next exchanges.

use std::collections::BTreeMap;

use super::me::Me;
use super::members::{Member, Members};
use crate::model::duty::Duty;
use crate::model::finding::Name;
use crate::model::freedoms::{LATE_STATE, NEEDLESS_PREFERENCE, SHORT_QUEUE, TIMERS_FIRST};
use crate::model::observation::Status;
use crate::model::time::{NEVER, Span, Time};

/// The number of preferred partners that a node has to queue.
const QUEUE_LENGTH: usize = 4;

/// The check that demands an exchange with the new member that has been running longest.
pub const OLDEST: Name = "REC-014/oldest";

/// The reasons for an early exchange (PREFER) that arose in the current step. Each hypothesis about
/// the node's exchanges applies them to its own queue of partners.
#[derive(Clone, Default)]
pub struct Triggers {
    current: Vec<Trigger>,
    /// When differing digests last caused an exchange.
    differed: Option<Span>,
}

/// A reason for an early exchange with a member. Without a check, the exchange is optional.
#[derive(Clone)]
pub struct Trigger {
    pub address: String,
    pub check: Option<Name>,
}

impl Triggers {
    pub fn current(&self) -> &[Trigger] {
        &self.current
    }

    pub fn begin_step(&mut self) {
        self.current.clear();
    }

    /// Notes an answer that makes `new` the member at this address. The list must not have it yet.
    pub fn note_answer(&mut self, me: &Me, members: &Members, address: &str, new: &Member) {
        let (duty, check) = match members.get(address) {
            None => (members.is_oldest(me, new), OLDEST),
            // The node may have removed the member just now, which makes it a new member.
            Some(old) if TIMERS_FIRST.allows(old.may_be_removed(me)) => (Duty::May, OLDEST),
            Some(old) if old.status == Status::Dead => (Duty::Must, "REC-001/returned"),
            Some(old) if old.status == Status::Suspect => (Duty::Must, "REC-009/returned"),
            Some(old) if LATE_STATE.allows(old.may_be_suspect(me)) => {
                (Duty::May, "REC-009/returned")
            }
            Some(_) => return,
        };
        self.prefer(address, duty, check);
    }

    /// Notes a request whose digests may differ from the node's own. `is_certain` says that they
    /// do, and that the node is synchronized.
    pub fn note_differing_digests(&mut self, me: &Me, address: &str, is_certain: bool) {
        let now = me.now();
        let interval = me.config().sync_interval;
        let last = self.differed.unwrap_or(Span::at(NEVER));
        if now - last.min < interval {
            return;
        }

        let is_certain = is_certain && now - last.max > interval;
        self.differed = Some(Span { min: if is_certain { now } else { last.min }, max: now });
        let duty = if is_certain { Duty::Must } else { Duty::May };
        self.prefer(address, duty, "REC-001/digests");
    }

    fn prefer(&mut self, address: &str, duty: Duty, check: Name) {
        if duty != Duty::MustNot {
            let check = (duty == Duty::Must).then_some(check);
            self.current.push(Trigger { address: address.to_owned(), check });
        }
    }
}

/// The members that the node may prefer as partners. Those that it should prefer have the check
/// that says so, and the time of the trigger.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Preferences(BTreeMap<String, Option<(Name, Time)>>);

impl Preferences {
    pub fn may_include(&self, address: &str) -> bool {
        self.0.contains_key(address)
    }

    /// The members with which the node should start an exchange, each with its check and since
    /// when.
    pub fn demands(&self) -> impl Iterator<Item = (&String, Name, Time)> {
        self.0.iter().filter_map(|(address, demand)| {
            let (check, since) = (*demand)?;
            Some((address, check, since))
        })
    }

    /// Queues a member. The `check` demands the exchange only if the queue certainly has room.
    pub fn add(&mut self, me: &Me, address: &str, check: Option<Name>) {
        let has_room = SHORT_QUEUE.allows(self.0.len() < QUEUE_LENGTH);
        let demand = self.0.entry(address.to_owned()).or_default();
        if demand.is_none() && has_room {
            *demand = check.map(|check| (check, me.now()));
        }
    }

    /// Makes the exchanges that match optional.
    pub fn waive(&mut self, matches: impl Fn(&str, Name) -> bool) {
        for (address, demand) in &mut self.0 {
            demand.take_if(|(check, _)| NEEDLESS_PREFERENCE.allows(matches(address, check)));
        }
    }
}
