//! Checks anti-entropy: a response must be complete, and the requester must follow it up.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Map, Value};

use super::rule::{DueDatagrams, Rules};
use super::{NodeHistory, ObservedMessage};
use crate::ObservedViolation;
use crate::oracle::store::{Entry, path};

/// The requests and responses of a node.
#[derive(Debug, Default)]
pub(super) struct SyncHistory {
    /// The digests in the node's requests for the empty prefix, each with its capture time.
    digests: Vec<(Duration, Map<String, Value>)>,
    /// Whether the node has restarted since the last of those requests.
    has_restarted: bool,
    /// The `data` of the node's responses for the empty prefix since its last request, each with
    /// the finding to report if entries are missing.
    pub responses: Vec<(Value, ObservedViolation)>,
    /// The prefixes that responses to this node have named in `more`.
    named: HashSet<String>,
    /// The requests that must follow these responses.
    pub expected: DueDatagrams,
}

impl SyncHistory {
    pub(super) fn on_new_updated(&mut self) {
        self.has_restarted = true;
        self.responses.clear();
        self.expected.0.clear();
    }

    pub(super) fn on_request(&mut self, message: &ObservedMessage<'_>, rules: &mut Rules) {
        let rule = rules.entry("follows responses").or_default();
        self.expected.count_sent(message.datagram.to, Duration::ZERO, rule);
        if message.prefix.is_empty() {
            return;
        }

        let was_named = self.named.contains(message.prefix);
        rules.entry("first request").or_default().count(was_named, || {
            let expected = "a request for the empty prefix, then those that a response names";
            let actual = format!("one for {:?}", message.prefix);
            message.failure("MGP1-SYN-001", expected, actual)
        });
    }

    pub(super) fn on_received(&mut self, message: &ObservedMessage<'_>, has_new: bool) {
        let prefix = message.prefix;
        let more = message.more;
        let from = message.datagram.from;
        self.named.extend(more.chars().map(|digit| format!("{prefix}{digit}")));
        // A node that gives up an exchange ignores all its responses, which must count only once.
        let is_pending = self.expected.0.iter().any(|finding| finding.to == from);
        // New entries can make the next request unnecessary.
        if !more.is_empty() && !has_new && !is_pending {
            let expected = format!("a request to {from} for a prefix in {prefix:?} + {more:?}");
            let finding = message.failure("MGP1-SYN-005", expected, "none");
            self.expected.add(ObservedViolation { to: from, ..finding });
        }
    }

    /// Returns the digests of the last request before `time` and of the first request after it.
    fn digests_around(&self, time: Duration) -> Option<&[(Duration, Map<String, Value>)]> {
        let place = self.digests.partition_point(|(at, _)| *at <= time);
        self.digests.get(place.checked_sub(1)?..=place)
    }
}

/// Checks that a node's responses since its previous request for the empty prefix were complete. If
/// one of the node's digests is unchanged since that request, the node held the same entries
/// throughout. If the requester had a different digest both before and after, the response had to
/// include those entries.
pub(super) fn check_responses(
    nodes: &mut BTreeMap<SocketAddr, NodeHistory>,
    message: &ObservedMessage<'_>,
    current: &Map<String, Value>,
) {
    let node = &mut nodes.entry(message.datagram.from).or_default().sync;
    let responses = std::mem::take(&mut node.responses);
    let has_restarted = std::mem::take(&mut node.has_restarted);
    let before = node.digests.last().map(|(_, digests)| digests.clone());
    node.digests.push((message.datagram.at, current.clone()));

    let Some(before) = before else { return };
    if has_restarted {
        return;
    }

    for (data, mut finding) in responses {
        let requester = nodes.get(&finding.to);
        let theirs = requester.and_then(|node| node.sync.digests_around(finding.at));
        let Some(theirs) = theirs else { continue };
        let is_due = |(digit, digest): &(&String, &Value)| {
            let differs = |other: &Map<String, Value>| other.get(*digit) != Some(*digest);
            !differs(current) && theirs.iter().all(|(_, other)| differs(other))
        };
        let due: Vec<(&String, &Value)> = before.iter().filter(is_due).collect();
        if due.is_empty() {
            continue;
        }

        let digit = first_missing(&data, due);
        let rules = &mut nodes.entry(message.datagram.from).or_default().rules;
        rules.entry("responses").or_default().count(digit.is_none(), || {
            let digit = digit.unwrap_or_default();
            finding.violation.expected =
                format!("all its entries below {digit:?}, or {digit:?} in `more`");
            finding
        });
    }
}

/// Returns the first of the `due` digits that a response neither names in `more`, nor answers with
/// entries that add up to the digit's digest.
fn first_missing(response: &Value, due: Vec<(&String, &Value)>) -> Option<String> {
    let mut sums: HashMap<String, u64> = HashMap::new();
    for (key, value) in response["localData"].as_object().into_iter().flatten() {
        if let Ok(entry) = Entry::check(key, value) {
            let digest = u64::from_str_radix(&entry.digest(key), 16).unwrap_or_default();
            *sums.entry(path(key)[..1].to_owned()).or_default() ^= digest;
        }
    }

    let more = response["more"].as_str().unwrap_or_default();
    let missing = due.into_iter().find(|(digit, digest)| {
        let sum = sums.get(*digit).map(|sum| format!("{sum:016x}"));
        !more.contains(digit.as_str()) && sum.as_deref() != digest.as_str()
    });
    missing.map(|(digit, _)| digit.clone())
}
