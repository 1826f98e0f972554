//! The reports about id conflicts (MGP1-LIV-021) and clock skew (MGP1-LIV-023).

use std::collections::BTreeMap;

use super::me::Me;
use super::probes::Probe;
use crate::model::duty::Duty;
use crate::model::finding::Name;
use crate::model::freedoms::{ANSWER_WITHOUT_ROOM, LATE_REPORT, TIME_OF_ANSWER};
use crate::model::observation::Message;
use crate::model::time::{NEVER, Span, Time};

/// A kind of report.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Report {
    /// The name of its event in the adapter protocol.
    pub event: &'static str,
    /// The check that fails if the node omits the report.
    pub reports: Name,
    /// The check that fails if the node repeats the report too soon.
    pub repeats: Name,
}

pub const ID_CONFLICT: Report =
    Report { event: "idConflict", reports: "LIV-021/reports", repeats: "LIV-021/repeats" };
pub const CLOCK_SKEW: Report =
    Report { event: "clockSkew", reports: "LIV-023/reports", repeats: "LIV-023/repeats" };

#[derive(Clone, Default)]
pub struct Reports {
    /// When the node last decided to make each kind of report about an address. A node that reports
    /// in its next tick can count the minute until the next report from the answer.
    made: BTreeMap<(Report, String), Time>,
    causes: Vec<Cause>,
}

/// An answer about which the node may still make a report.
#[derive(Clone)]
struct Cause {
    report: Report,
    address: String,
    at: Time,
    /// Whether the node has to make the report, and has never made one about this address.
    is_owed: bool,
    /// The clock difference, unless the node's clock was stepped since the probe.
    difference: Option<Span>,
}

impl Reports {
    /// Notes the reports that an answer calls for.
    pub fn note_answer(&mut self, me: &Me, answer: &Message, probe: Probe, is_listed: bool) {
        let duty = |applies: bool| match (applies, is_listed) {
            (false, _) => Duty::MustNot,
            (true, false) => ANSWER_WITHOUT_ROOM.allows(Duty::May),
            (true, true) => Duty::Must,
        };

        // The member read its clock at some time between the probe and now.
        let difference =
            Span { min: answer.timestamp - me.wall(), max: answer.timestamp - probe.wall };
        let warning = me.config().clock_warning;
        let is_skewed = difference.min > warning || difference.max < -warning;
        let is_steady = me.wall() - probe.wall == me.now() - probe.sent;
        let conflict = duty(answer.id == me.config().id);
        let skew = if is_steady { duty(is_skewed) } else { TIME_OF_ANSWER.allows(Duty::May) };

        for (report, duty) in [(ID_CONFLICT, conflict), (CLOCK_SKEW, skew)] {
            if duty != Duty::MustNot {
                self.causes.push(Cause {
                    report,
                    address: answer.address.clone(),
                    at: me.now(),
                    is_owed: duty == Duty::Must && self.last(report, &answer.address) == NEVER,
                    difference: is_steady.then_some(difference),
                });
            }
        }
    }

    /// Forgets the answers about which the node can no longer make a report.
    pub fn expire(&mut self, me: &Me) {
        self.causes
            .retain(|cause| cause.is_owed || LATE_REPORT.allows(me.is_since_last_tick(cause.at)));
    }

    /// One item for each answer that justifies the report: its clock difference, if that is known.
    pub fn differences(&self, report: Report, address: &str) -> Vec<Option<Span>> {
        let causes =
            self.causes.iter().filter(|cause| cause.report == report && cause.address == address);
        causes.map(|cause| cause.difference).collect()
    }

    /// When the node last decided to make the report.
    pub fn last(&self, report: Report, address: &str) -> Time {
        self.made.get(&(report, address.to_owned())).copied().unwrap_or(NEVER)
    }

    pub fn owed(&self) -> impl Iterator<Item = (Report, &String)> {
        self.causes.iter().filter(|cause| cause.is_owed).map(|cause| (cause.report, &cause.address))
    }

    pub fn note_report(&mut self, me: &Me, report: Report, address: &str) {
        let is_cause = |cause: &&mut Cause| cause.report == report && cause.address == address;
        let mut decided = me.now();
        for cause in self.causes.iter_mut().filter(is_cause) {
            cause.is_owed = false;
            decided = decided.min(LATE_REPORT.allows(cause.at));
        }
        self.made.insert((report, address.to_owned()), decided);
    }
}
