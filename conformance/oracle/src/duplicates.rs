//! Distinguishes datagrams that the network has duplicated from those that a node has sent twice.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use crate::Message;

/// A network can duplicate this many datagrams even in the shortest conversation.
const MIN_ALLOWANCE: usize = 2;

/// The probes and answers of a node whose network may duplicate datagrams in both directions.
#[derive(Debug, Clone, Default)]
pub(super) struct Duplicates {
    probes: BTreeSet<SentProbe>,
    /// The destination and `pingId` of each answer. A duplicated probe gets two different answers.
    answers: BTreeSet<(SocketAddr, String)>,
    surplus_answers: usize,
}

/// The fields in which a probe and its copies are equal.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct SentProbe {
    to: SocketAddr,
    ping_id: String,
    timestamp: Option<u64>,
}

impl Duplicates {
    /// Notes a message of the node, and returns whether it is a copy of an earlier probe.
    pub(super) fn is_copy_of_probe(&mut self, to: SocketAddr, message: &Message) -> bool {
        let Some(id) = message["data"]["pingId"].as_str() else { return false };
        if message.kind.is_pong() {
            return false;
        }

        let timestamp = message["timestamp"].as_u64();
        let is_new = self.probes.insert(SentProbe { to, ping_id: id.to_owned(), timestamp });
        !is_new
    }

    pub(super) fn note_answer(&mut self, to: SocketAddr, id: &str) {
        self.answers.insert((to, id.to_owned()));
    }

    /// Notes an answer for which no probe is left, and returns whether the network can explain it.
    /// If most answers come twice, the node is the more likely cause.
    pub(super) fn explains_answer(&mut self, to: SocketAddr, id: &str) -> bool {
        if !self.answers.contains(&(to, id.to_owned())) {
            return false;
        }
        self.surplus_answers += 1;
        self.surplus_answers <= MIN_ALLOWANCE.max(self.answers.len() / 2)
    }
}
