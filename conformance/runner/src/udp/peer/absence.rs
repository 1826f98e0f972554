//! What a report says about a message that a peer has waited for in vain.
//!
//! "None" alone would hide a message with a wrong field, type or destination, and those need other
//! fixes than silence does.

use super::{ReceivedDatagram, UdpPeer};
use crate::checks::Evidence;
use crate::lock;
use crate::oracle::pattern::short;
use crate::oracle::{self, sealed};
use crate::verdict::{Difference, Direction, MessageKind, Topic, Violation};
use crate::virtual_time::count_messages;

/// A peer's latest wait, if it has timed out.
#[derive(Clone, Copy)]
pub(super) struct VainWait {
    /// The number of datagrams that the wait has ignored.
    pub(super) seen: usize,
    /// The number of datagrams that had arrived when it ended.
    pub(super) until: usize,
    /// When it began, in milliseconds since the case began.
    pub(super) began_ms: u64,
}

impl UdpPeer {
    /// Returns the explanation for `Expectation::some_or` if this peer lacks a message of that kind.
    pub(crate) fn lacks(&self, kind: MessageKind) -> impl FnOnce(&mut Violation) {
        move |violation| {
            violation.topic = Some(Topic::Peer(self.address()));
            violation.difference = Some(Difference::TooFew(kind.plural()));
            if violation.evidence.is_empty() {
                violation.evidence.extend(self.last_sent());
            }

            let vain_wait = *lock(&self.vain_wait);
            let mut unfit = vain_wait.map_or_default(|wait| self.passed_over(wait, kind));
            let count = kind.counted(unfit.len());
            if let Some(last) = unfit.pop() {
                violation.actual = format!("none that fits among {count}{}", particulars(&last));
                violation.difference = None;
                violation.deciding = last.datagrams().pop();
                violation.evidence.extend(last.datagrams());
                return;
            }

            let last_input = self.last_sent().map(|input| input.at_ms);
            let since = vain_wait.map(|wait| wait.began_ms).into_iter().chain(last_input).min();
            violation.actual = format!("none; {}", self.traffic_since(since.unwrap_or_default()));
        }
    }

    /// Says what the node has sent to all peers of the case from that time on.
    fn traffic_since(&self, since_ms: u64) -> String {
        let mut sent = self.shared.log.datagrams();
        sent.retain(|logged| logged.direction == Direction::Sent && logged.at_ms >= since_ms);
        let kinds = sent.iter().filter_map(|logged| {
            let decoded = oracle::decode(&sealed::readable(&logged.bytes));
            Some((decoded.kind(), logged.peer?))
        });
        format!("from {since_ms} ms on, the peers got {}", count_messages(kinds))
    }

    /// Returns the messages of that kind which a wait has seen, but not accepted.
    fn passed_over(&self, wait: VainWait, kind: MessageKind) -> Vec<ReceivedDatagram> {
        // An earlier reply belongs to an earlier request.
        let earliest =
            self.last_sent().filter(|_| kind.is_reply()).map_or(0, |request| request.at_ms);

        let inbox = lock(&self.shared.inbox);
        let is_of_kind = |received: &&ReceivedDatagram| {
            received.at_ms >= earliest && kind.covers(received.kind())
        };
        inbox.iter().take(wait.until).skip(wait.seen).filter(is_of_kind).cloned().collect()
    }
}

/// Names the field by which a case recognizes a message of this type.
fn particulars(message: &ReceivedDatagram) -> String {
    let (name, value) = match message.kind() {
        kind if kind.is_sync() => ("prefix", message.get("data/prefix").clone()),
        kind if kind.is_pong() => ("pingId", message.get("data/pingId").clone()),
        kind if kind.is_gossip() => {
            let entries = message.get("data/localData").as_object();
            ("keys", entries.into_iter().flat_map(|entries| entries.keys().cloned()).collect())
        }
        _ => return String::new(),
    };
    format!("; the last {} has the {name} {}", message.kind(), short(&value))
}
