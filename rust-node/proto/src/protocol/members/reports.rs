//! Reports the problems that a member's answer reveals: an id conflict, and clock skew (chapter 5).

use alloc::collections::BTreeMap;
use core::net::SocketAddr;

use super::{Members, Throttle};
use crate::prelude::*;
use crate::protocol::Event;
use crate::protocol::time::{Clocks, Millis, Mono, Wall};
use crate::wire::Message;

/// The minimum time between two reports of one problem at one address.
const REPORT_INTERVAL: Millis = Millis::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Problem {
    IdConflict,
    ClockSkew,
}

/// The recent reports. They are kept apart from the members, which can be removed sooner.
#[derive(Debug, Default)]
pub(super) struct Reports(BTreeMap<(SocketAddr, Problem), Throttle>);

impl Reports {
    /// Records a report and returns true, unless the same report was made recently.
    fn admit(&mut self, address: SocketAddr, problem: Problem, now: Mono) -> bool {
        self.0.entry((address, problem)).or_default().admit(REPORT_INTERVAL, now)
    }

    /// Forgets the reports that are too old to suppress another.
    pub(super) fn expire(&mut self, now: Mono) {
        self.0.retain(|_, throttle| !throttle.is_due(REPORT_INTERVAL, now));
    }
}

impl Members {
    /// Checks the answer to a probe that was `sent` then.
    pub(super) fn report_problems(
        &mut self,
        answer: &Message,
        sent: Clocks,
        now: Clocks,
        events: &mut Vec<Event>,
    ) {
        let address = answer.address;

        // Another node uses this node's id (MGP1-LIV-021).
        if answer.sender_id == self.id {
            let is_admitted = self.reports.admit(address, Problem::IdConflict, now.mono);
            if is_admitted {
                events.push(Event::IdConflict { address });
            }
        }

        // Without clock skew, the answer was written between the probe and now (MGP1-LIV-023).
        let timestamp = Wall(answer.timestamp);
        let plausible = timestamp.clamp(sent.wall.min(now.wall), sent.wall.max(now.wall));
        let difference = timestamp.signed_difference(plausible);
        if difference.unsigned_abs() > self.parameters.clock_warning {
            let is_admitted = self.reports.admit(address, Problem::ClockSkew, now.mono);
            if is_admitted {
                events.push(Event::ClockSkew { id: answer.sender_id.clone(), address, difference });
            }
        }
    }
}
