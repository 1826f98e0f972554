//! Chooses which test case reports a violation in the traffic. A node that violates a requirement
//! in every datagram would otherwise fail every case.

use std::collections::BTreeMap;
use std::sync::Mutex;

use super::DatagramLog;
use crate::lock;
use crate::oracle::{self, sealed};
use crate::spec::requirements::RequirementId;
use crate::verdict::{Basis, Direction, LoggedDatagram, Violation};

/// How often the datagrams of a case must violate a rate limit. A busy machine delays single
/// datagrams, whereas a node that ignores a limit violates it repeatedly.
const MIN_RATE_VIOLATIONS: usize = 5;

/// The case that reports each violated requirement.
#[derive(Default)]
pub(crate) struct Reporters(Mutex<BTreeMap<RequirementId, String>>);

impl Reporters {
    /// Returns the first of a case's violations that no other case reports. A proven violation takes
    /// precedence, and the case must then report or [release](Self::release) it.
    pub(super) fn assign(&self, case: &str, violations: &[Violation]) -> Option<Violation> {
        let mut reporters = lock(&self.0);
        let count = |id| violations.iter().filter(|other| other.requirement == id).count();
        let is_free = |violation: &&Violation| {
            reporters.get(&violation.requirement).is_none_or(|reporter| reporter == case)
        };
        let is_frequent_enough = |violation: &&Violation| {
            violation.basis != Basis::Rate || count(violation.requirement) >= MIN_RATE_VIOLATIONS
        };

        let chosen = violations
            .iter()
            .filter(is_free)
            .filter(is_frequent_enough)
            // A datagram that is wrong in itself can be the cause of a wrong history.
            .min_by_key(|violation| (!violation.is_certain(), violation.history_check.is_some()))?;
        if chosen.is_certain() {
            reporters.insert(chosen.requirement, case.to_owned());
        }
        Some(chosen.clone())
    }

    /// Notes that a case has ended with a violation in its traffic.
    pub(crate) fn confirm(&self, requirement: RequirementId, case: &str) {
        lock(&self.0).entry(requirement).or_insert_with(|| case.to_owned());
    }

    /// Lets other cases report a requirement again, because this case shows another failure.
    pub(crate) fn release(&self, requirement: RequirementId, case: &str) {
        lock(&self.0).retain(|id, reporter| *id != requirement || reporter != case);
    }
}

/// Returns the violation in an invalid reply to a probe or a SYNC request, unless the request has a
/// valid reply too. The case that waited for the reply reports it, even if another case does too.
pub(super) fn invalid_reply_to(request: &LoggedDatagram, log: &DatagramLog) -> Option<Violation> {
    let id = reply_id(&request.bytes).filter(|id| !id.is_null())?;
    let may_be_reply = |datagram: &LoggedDatagram| {
        (datagram.direction, datagram.peer) == (Direction::Sent, request.peer)
            && datagram.at_ms >= request.at_ms
            && reply_id(&datagram.bytes).is_none_or(|other| other == id)
    };
    let is_valid = |datagram: &LoggedDatagram| {
        oracle::decode(&sealed::readable(&datagram.bytes)).message().is_some()
    };

    if log.datagrams().iter().any(|datagram| may_be_reply(datagram) && is_valid(datagram)) {
        return None;
    }

    let is_about_invalid_reply = |violation: &Violation| {
        let first_datagram = violation.evidence.first();
        first_datagram.is_some_and(|datagram| may_be_reply(datagram) && !is_valid(datagram))
    };
    log.violations().into_iter().find(is_about_invalid_reply)
}

/// Returns the field that a reply shares with its request, unless the datagram is not even JSON.
fn reply_id(datagram: &[u8]) -> Option<serde_json::Value> {
    let (_, text) = oracle::frame::text_of(&sealed::readable(datagram)).ok()?;
    let message: serde_json::Value = serde_json::from_slice(&text).ok()?;
    let field = if message["type"] == "SYNC" { "prefix" } else { "pingId" };
    Some(message["data"][field].clone())
}
