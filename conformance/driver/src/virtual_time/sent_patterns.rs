//! Checks the `sent` and `notSent` patterns of a timeline step, and explains a mismatch in words.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::SentDatagram;
use crate::checks::{self, Evidence};
use crate::oracle::pattern::{self, Condition};
use crate::spec::fixtures::Expect;
use crate::verdict::CaseError;

/// The fields of a datagram pattern that [`describe_datagram`] puts in front.
const HEADLINE: [&str; 2] = ["type", "to"];
/// The number of types and destinations that [`summary`] lists.
const MAX_SUMMARY_PARTS: usize = 8;
/// The number of times that [`tally`] lists.
const MAX_TIMES: usize = 12;

/// A datagram that the node sent. In real time, its step and its ages are not known exactly.
pub struct Sighting<'a> {
    /// The datagram.
    pub datagram: &'a SentDatagram,
    /// The [`flattened`] datagram, followed by the forms that it could have had with exact timing.
    pub readings: Vec<Value>,
    /// Whether the datagram belongs to this step, even with exact timing.
    pub is_certain: bool,
}

impl<'a> Sighting<'a> {
    /// Returns the sighting of a datagram in virtual time.
    pub(super) fn exact(datagram: &'a SentDatagram) -> Self {
        Self { datagram, readings: vec![flattened(datagram)], is_certain: true }
    }
}

/// Checks the patterns of a step. A pattern fails only if it fails however the doubts about the
/// datagrams are resolved. `state` is the node's state, or null if that is unknown.
pub fn check_sent(
    requirement: &str,
    expect: &Expect,
    sightings: &[Sighting<'_>],
    state: &Value,
) -> Result<(), CaseError> {
    for wanted in &expect.sent {
        check_wanted(requirement, wanted, sightings)?;
    }
    for unwanted in &expect.not_sent {
        check_unwanted(requirement, unwanted, sightings, state)?;
    }
    Ok(())
}

pub(super) fn check_wanted(
    requirement: &str,
    wanted: &Value,
    sightings: &[Sighting<'_>],
) -> Result<(), CaseError> {
    let conditions = datagram_conditions(wanted);
    let count = wanted.get("count").cloned().unwrap_or_else(|| json!({"$ge": 1}));
    let Matches { certain, possible } = Matches::find(&conditions, sightings);

    let is_right = |number: usize| pattern::matches(&count, Some(&json!(number)), "").is_ok();
    let is_met = (certain.len()..=possible).any(is_right);

    let expected = format!("{} {}", pattern::describe(&count), describe_datagram(&conditions));
    let expectation = checks::expect(requirement, expected);
    if is_met {
        return expectation.that(true, "");
    }
    if possible > 0 {
        return showing_all(expectation.that(false, tally(&certain, possible)), &certain);
    }

    let sent = Vec::from_iter(sightings.iter().map(|sighting| flattened(sighting.datagram)));
    match closest(&conditions, &sent) {
        Some((index, actual)) => expectation.showing(sightings[index].datagram).that(false, actual),
        None => expectation.that(false, summary(sightings)),
    }
}

/// Returns the last datagram that matches a `sent` pattern.
pub(super) fn last_match<'a>(wanted: &Value, sent: &'a [SentDatagram]) -> Option<&'a SentDatagram> {
    let conditions = datagram_conditions(wanted);
    sent.iter().rfind(|datagram| unmet(&conditions, &flattened(datagram)).is_empty())
}

/// Makes all matches the evidence of a violation, so that the player can say how many it omits.
fn showing_all(
    mut result: Result<(), CaseError>,
    matches: &[&SentDatagram],
) -> Result<(), CaseError> {
    if let Err(CaseError::Violated(violation)) = &mut result {
        violation.evidence = matches.iter().flat_map(Evidence::datagrams).collect();
    }
    result
}

/// Says how many datagrams have matched, and when they were sent.
fn tally(certain: &[&SentDatagram], possible: usize) -> String {
    const DOUBT: &str = "that may or may not count, given the tolerance for delays";
    if certain.is_empty() {
        return format!("only {possible} {DOUBT}");
    }

    let times = Vec::from_iter(certain.iter().take(MAX_TIMES).map(|sent| sent.at.to_string()));
    let later = if certain.len() > MAX_TIMES { " and later" } else { "" };
    let text = format!("{} of them, sent at {} ms{later}", certain.len(), times.join(", "));
    match possible - certain.len() {
        0 => text,
        doubtful => format!("{text}, and {doubtful} more {DOUBT}"),
    }
}

pub(super) fn check_unwanted(
    requirement: &str,
    unwanted: &Value,
    sightings: &[Sighting<'_>],
    state: &Value,
) -> Result<(), CaseError> {
    let conditions = datagram_conditions(unwanted);
    let found = Matches::find(&conditions, sightings).certain;

    let details: Vec<&Condition> = details(&conditions).collect();
    let first = found.first().map(|sent| flattened(sent));
    let result = checks::expect(requirement, format!("no {}", describe_datagram(&conditions)))
        .none(first, |sent| describe_sent(&sent, &details) + &hint(&sent, state));
    showing_all(result, &found)
}

/// The datagrams that match a pattern.
struct Matches<'a> {
    /// Those that belong to the step, and match in every reading.
    certain: Vec<&'a SentDatagram>,
    /// The number of those that match in any reading.
    possible: usize,
}

impl<'a> Matches<'a> {
    fn find(conditions: &[Condition], sightings: &[Sighting<'a>]) -> Self {
        let is_match =
            |reading: &Value| conditions.iter().all(|condition| condition.holds(Some(reading)));

        let mut matches = Self { certain: Vec::new(), possible: 0 };
        for sighting in sightings.iter().filter(|sighting| sighting.readings.iter().any(is_match)) {
            matches.possible += 1;
            if sighting.is_certain && sighting.readings.iter().all(is_match) {
                matches.certain.push(sighting.datagram);
            }
        }
        matches
    }
}

/// The fields of a message beside those of its datagram, so that paths read as in the message.
pub fn flattened(sent: &SentDatagram) -> Value {
    let mut fields = sent.extensions.added_to(&sent.message);
    // A PONG with an empty `localData` has no entries, just like a PONG without the field.
    if sent.message["type"] == "PONG" && sent.message["data"]["localData"] == json!({}) {
        fields["data"].as_object_mut().and_then(|data| data.remove("localData"));
    }

    fields["to"] = json!(sent.to.to_string());
    fields["frame"] = json!(sent.frame.name());
    fields["bytes"] = json!(sent.bytes.len());
    fields["at"] = json!(sent.at);
    fields
}

/// The conditions of a `sent` or `notSent` pattern, for a [`flattened`] datagram.
fn datagram_conditions(wanted: &Value) -> Vec<Condition> {
    let mut fields = wanted.as_object().cloned().unwrap_or_default();
    fields.remove("count");
    if let Some(Value::Object(message)) = fields.remove("message") {
        fields.extend(message);
    }
    pattern::conditions(&Value::Object(fields))
}

fn unmet<'a>(conditions: &'a [Condition], sent: &Value) -> Vec<&'a Condition> {
    conditions.iter().filter(|condition| !condition.holds(Some(sent))).collect()
}

fn is_headline(condition: &Condition) -> bool {
    matches!(condition.path.as_slice(), [name] if HEADLINE.contains(&name.as_str()))
}

fn details(conditions: &[Condition]) -> impl Iterator<Item = &Condition> {
    conditions.iter().filter(|condition| !is_headline(condition))
}

/// For example: `PONG to 127.0.0.1:9001 where data.pingId is "q"`.
fn describe_datagram(conditions: &[Condition]) -> String {
    let [kind, to] = HEADLINE
        .map(|name| conditions.iter().find(|condition| condition.path == [name])?.pattern.as_str());

    let mut text = kind.unwrap_or("datagram").to_owned();
    if let Some(to) = to {
        text += &format!(" to {to}");
    }
    let details: Vec<Condition> = details(conditions).cloned().collect();
    if !details.is_empty() {
        text += &format!(" where {}", pattern::list(&details));
    }
    text
}

/// A sent datagram, with its values for these conditions.
fn describe_sent(sent: &Value, conditions: &[&Condition]) -> String {
    let [kind, to] = HEADLINE.map(|name| sent[name].as_str().unwrap_or("datagram"));
    let text = format!("a {kind} to {to}, sent at {} ms", sent["at"]);
    let values: Vec<String> =
        conditions.iter().map(|condition| condition.found(Some(sent))).collect();
    if values.is_empty() { text } else { format!("{text}, where {}", values.join(" and ")) }
}

/// Adds the member's state if an unwanted datagram is a PING to a live member (MGP1-LIV-012).
fn hint(sent: &Value, state: &Value) -> String {
    let member = &state["members"][sent["to"].as_str().unwrap_or_default()];
    match (sent["type"].as_str(), member["state"].as_str()) {
        (Some("PING"), Some(state @ ("ALIVE" | "SUSPECT"))) => {
            format!("; that member is now {state}, and live members get GOSSIPs as their probes")
        }
        _ => String::new(),
    }
}

/// The index and the description of the datagram of the right type and destination that differs
/// least from a pattern.
fn closest(conditions: &[Condition], sent: &[Value]) -> Option<(usize, String)> {
    let candidates = sent.iter().map(|sent| unmet(conditions, sent)).enumerate().rev();
    let candidates = candidates.filter(|(_, unmet)| !unmet.iter().copied().any(is_headline));
    let (index, unmet) = candidates.min_by_key(|(_, unmet)| unmet.len())?;
    let similar = describe_sent(&sent[index], &unmet);
    Some((index, format!("none with those values; the most similar was {similar}")))
}

/// The datagrams since the last `expect`, counted by type and destination.
fn summary(sightings: &[Sighting<'_>]) -> String {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for Sighting { datagram: sent, .. } in sightings {
        let kind = sent.message["type"].as_str().unwrap_or("datagram");
        *counts.entry(format!("{kind} to {}", sent.to)).or_default() += 1;
    }

    let listed = counts.iter().take(MAX_SUMMARY_PARTS);
    let mut parts = Vec::from_iter(listed.map(|(what, count)| format!("{count} {what}")));
    let unlisted: usize = counts.values().skip(MAX_SUMMARY_PARTS).sum();
    if unlisted > 0 {
        parts.push(format!("and {unlisted} more"));
    }
    // In real time, a datagram just outside the period gets the benefit of the doubt.
    let is_exact = sightings.iter().all(|sighting| sighting.is_certain);
    let when = if is_exact { "in" } else { "in or close to" };
    match parts.as_slice() {
        [] => "none; in that period, the node sent nothing".to_owned(),
        parts => format!("none; {when} that period, the node sent {}", parts.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_datagram_is_explained_by_the_value_in_the_closest_one() {
        let wanted = json!({"to": "a:1", "count": 1, "message": {
            "type": "PONG", "data": {"pingId": {"$any": true}, "heartbeats": {"b:2": {"$ge": 20}}},
        }});
        let conditions = datagram_conditions(&wanted);
        assert_eq!(
            describe_datagram(&conditions),
            r#"PONG to a:1 where data.heartbeats["b:2"] is at least 20 and data.pingId is present"#
        );

        let data = json!({"pingId": "q", "heartbeats": {"b:2": 3}});
        let sent = ["PONG", "GOSSIP"]
            .map(|kind| json!({"type": kind, "to": "a:1", "at": 7, "data": data}));
        assert_eq!(
            closest(&conditions, &sent).unwrap().1,
            "none with those values; the most similar was a PONG to a:1, sent at 7 ms, where \
             data.heartbeats[\"b:2\"] is 3"
        );
    }
}
