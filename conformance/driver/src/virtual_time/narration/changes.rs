//! Says when the state that a failed claim is about has changed. A check sees only the result.

use serde_json::Value;

use super::Narrator;
use super::rows::Row;
use crate::oracle::pattern::short;
use crate::trace::{Moment, Step, StepKind};
use crate::verdict::Topic;
use crate::virtual_time::{Change, Claim};

/// Three changes lead from a live member to its removal.
const MAX_CHANGES: usize = 3;

/// Returns the last changes that can explain why a claim has failed.
pub(in crate::virtual_time) fn behind<'a>(
    claim: Claim<'_>,
    changes: &'a [Change],
) -> Vec<&'a Change> {
    let mut relevant = Vec::from_iter(changes.iter().filter(|change| explains(change, claim)));
    let last = relevant.split_off(relevant.len().saturating_sub(MAX_CHANGES));
    // The changes of only some members would suggest that the other members did not change.
    let is_shown = |change: &&Change| {
        last.iter().any(|shown| shown.event["address"] == change.event["address"])
    };
    if relevant.iter().all(is_shown) { last } else { Vec::new() }
}

fn explains(Change { event, steps, .. }: &Change, claim: Claim<'_>) -> bool {
    if event["event"] == "synchronized" {
        return matches!(claim, Claim::Synchronized(_));
    }
    // The setup says that the seeds answer, so they join at the start.
    if *steps == 0 && event["from"].is_null() {
        return false;
    }

    match (claim, claim.topic()) {
        (_, Some(Topic::Peer(peer))) => event["address"] == peer.to_string(),
        (Claim::Count(table, _), _) => table == "members",
        // Readers see a registration only while its writer lives.
        (Claim::Read(..), _) => true,
        _ => false,
    }
}

/// Describes a change. `name` gives the name of a member's address.
pub(in crate::virtual_time) fn describe(change: &Change, name: impl Fn(&str) -> String) -> String {
    let event = &change.event;
    let text = |value: &Value| value.as_str().map_or_else(|| short(value), str::to_owned);
    let member = name(&text(&event["address"]));
    let news = match &event["to"] {
        _ if event["event"] == "synchronized" => "it is synchronized".to_owned(),
        Value::Null => format!("it has removed the member {member}"),
        state => format!("{member} is now {}", text(state)),
    };
    format!("the node reports that {news}")
}

impl Narrator<'_> {
    pub(super) fn change(&self, change: &Change) -> Row {
        let sentence = describe(change, |address| self.name(address));
        Row::new(Some(Moment::at(change.at_ms)), Step::new(StepKind::Event, sentence))
    }
}
