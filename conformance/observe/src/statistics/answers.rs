//! Requests and their answers: PONGs to probes, and SYNC responses.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::ObservedMessage;
use super::rule::Rule;
use crate::ObservedViolation;
use crate::verdict::{MessageKind, Violation};

/// An answer is matched against this many of the latest requests.
const MAX_CANDIDATES: usize = 100;

/// Added to the denominator of a measured rate, so that a small sample gives a low estimate.
const CAUTION: u64 = 3;

/// How often one node followed a rule about its answers.
pub(super) struct AnswerRecord {
    pub node: SocketAddr,
    pub rule: Rule,
    /// The success rate that a correct node would have in this capture.
    pub expected_rate: f64,
}

/// Where a datagram is in the capture.
#[derive(Debug, Clone, Copy)]
pub(super) struct Place {
    number: u64,
    at: Duration,
}

impl Place {
    fn of(message: &ObservedMessage<'_>) -> Self {
        Self { number: message.datagram.number, at: message.datagram.at }
    }
}

fn finding(place: Place, to: SocketAddr, violation: Violation) -> ObservedViolation {
    let Place { number, at } = place;
    ObservedViolation { node: String::new(), count: 1, number, at, to, violation }
}

/// A request from one node to another, with its answers.
#[derive(Debug)]
pub(super) struct Asked {
    /// The kind of the request.
    pub kind: MessageKind,
    /// The `pingId` of a probe, or the `prefix` of a SYNC request.
    id: String,
    pub answers: Vec<Place>,
    /// Whether the answer has heartbeats, which shows that the receiver had verified the sender.
    pub is_verified: bool,
    sent: Place,
}

impl Asked {
    /// Returns the finding to report if `node` ignores such requests.
    fn unanswered(&self, from: SocketAddr, node: SocketAddr) -> ObservedViolation {
        let kind = self.kind;
        let (requirement, expected) = match kind {
            MessageKind::SyncRequest => ("MGP1-SYN-002", "one response for the same prefix"),
            _ => ("MGP1-LIV-001", "a PONG for each GOSSIP with a pingId"),
        };
        let actual = format!("no answer to this {kind} from {from}, but to others");
        finding(self.sent, node, Violation::new(requirement, expected, actual))
    }
}

/// How often a node answered requests of one type, and requests of the other types.
#[derive(Default)]
struct Silence {
    rule: Rule,
    other_requests: u64,
    other_answered: u64,
}

/// The requests in a capture, each with its answers.
#[derive(Debug, Default)]
pub(super) struct Requests {
    /// The requests for each sender and receiver.
    sent: BTreeMap<(SocketAddr, SocketAddr), Vec<Asked>>,
    /// The number of PONGs in the capture.
    pongs: u64,
    /// The number of PONGs whose probe is in the capture too.
    matched_pongs: u64,
}

impl Requests {
    pub(super) fn add(&mut self, message: &ObservedMessage<'_>) {
        let id = match message.ping_id {
            Some(ping_id) if message.kind.is_probe() => ping_id,
            _ if message.kind.is_sync_request() => message.prefix,
            _ => return,
        };
        self.sent.entry((message.datagram.from, message.datagram.to)).or_default().push(Asked {
            kind: message.kind,
            id: id.to_owned(),
            answers: Vec::new(),
            is_verified: false,
            sent: Place::of(message),
        });
    }

    /// Finds the request that a message answers.
    pub(super) fn answer(&mut self, message: &ObservedMessage<'_>) -> Option<&Asked> {
        let is_sync = message.kind.is_sync_response();
        let id = if is_sync { message.prefix } else { message.ping_id? };
        if !is_sync && !message.kind.is_pong() {
            return None;
        }

        let requests = self.sent.entry((message.datagram.to, message.datagram.from)).or_default();
        let recent = requests.iter_mut().rev().take(MAX_CANDIDATES);
        // A node sends identical SYNC requests, so a response can belong to any unanswered one.
        let request = recent
            .filter(|request| request.id == id && request.kind.is_sync() == is_sync)
            .find(|request| !is_sync || request.answers.is_empty());
        if !is_sync {
            self.pongs += 1;
            self.matched_pongs += u64::from(request.is_some());
        }

        let request = request?;
        request.answers.push(Place::of(message));
        request.is_verified = message.heartbeats.is_some();
        Some(request)
    }

    /// Returns a lower bound for the fraction of all datagrams that the capture has.
    pub(super) fn captured_share(&self) -> f64 {
        self.matched_pongs as f64 / (self.pongs + CAUTION) as f64
    }

    /// Returns, for each node, how often it answered a probe exactly once, and the rate to expect
    /// of a correct node. That rate is below 1, because the network can duplicate a probe and each
    /// copy gets an answer.
    pub(super) fn repetitions(&self) -> impl Iterator<Item = AnswerRecord> {
        let mut rules: BTreeMap<SocketAddr, Rule> = BTreeMap::new();
        for ((from, node), requests) in &self.sent {
            let rule = rules.entry(*node).or_default();
            for request in requests.iter().filter(|request| !request.kind.is_sync()) {
                let [_, repeated @ ..] = &request.answers[..] else { continue };
                rule.count(repeated.is_empty(), || {
                    let actual = format!("another PONG with the pingId {:?} to {from}", request.id);
                    let violation =
                        Violation::new("MGP1-LIV-001", "one PONG for each probe", actual);
                    finding(repeated[0], *from, violation)
                });
            }
        }
        rules.into_iter().map(|(node, rule)| AnswerRecord {
            node,
            rule,
            expected_rate: self.captured_share(),
        })
    }

    /// Returns, for each node, how often it answered requests of one type, and the rate at which it
    /// answered other types. A request counts only if its sender got other answers from the node
    /// just before and after it, so that an outage does not count.
    pub(super) fn silences(&self, kind: MessageKind) -> Vec<AnswerRecord> {
        let mut by_node: BTreeMap<SocketAddr, Silence> = BTreeMap::new();
        for ((from, node), requests) in &self.sent {
            let silence = by_node.entry(*node).or_default();
            let mut was_answered = false;
            // The requests of this type since the last answered request of another type.
            let mut between: Vec<&Asked> = Vec::new();

            for request in requests {
                if request.kind == kind {
                    if was_answered {
                        between.push(request);
                    }
                    continue;
                }

                let is_answered = !request.answers.is_empty();
                silence.other_requests += 1;
                silence.other_answered += u64::from(is_answered);
                // Only a verified sender gets a response.
                was_answered = is_answered && (!kind.is_sync() || request.is_verified);
                if was_answered {
                    for request in &between {
                        let failure = || request.unanswered(*from, *node);
                        silence.rule.count(!request.answers.is_empty(), failure);
                    }
                }
                between.clear();
            }
        }

        let with_rate = |(node, silence): (SocketAddr, Silence)| {
            let rate = silence.other_answered as f64 / (silence.other_requests + CAUTION) as f64;
            AnswerRecord { node, rule: silence.rule, expected_rate: rate }
        };
        by_node.into_iter().map(with_rate).collect()
    }
}
