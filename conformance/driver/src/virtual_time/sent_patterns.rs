//! Checks the `sent` and `notSent` patterns of a timeline step, and explains a mismatch in words.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde_json::{Value, json};

use super::SentDatagram;
use crate::checks::{self, Evidence};
use crate::oracle::pattern::{self, Condition};
use crate::spec::fixtures::Expect;
use crate::verdict::{CaseError, Difference, MessageKind, Violation};

/// The fields of a datagram pattern that [`describe_datagram`] puts in front.
const HEADLINE: [&str; 2] = ["type", "to"];
/// The most pairs of a kind and a destination that [`count_messages`] lists one by one.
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
    let kind = kind_of(&conditions);
    checks::expect(requirement, expected).that_or(is_met, |violation| {
        // A count that allows fewer datagrams than the node sent has been exceeded.
        let exceeded = (0..certain.len()).rfind(|number| is_right(*number));
        let difference = if exceeded.is_some() { Difference::TooMany } else { Difference::TooFew };
        violation.difference = Some(difference(kind.plural()));

        if possible == 0 {
            return explain_absence(&conditions, sightings, violation);
        }
        violation.actual = tally(&certain, possible);
        violation.evidence = certain.datagrams();
        if let Some(limit) = exceeded {
            // The first datagram over the limit decides, and the previous one shows the interval.
            violation.deciding = violation.evidence.get(limit).cloned();
            violation.evidence.rotate_left(limit.saturating_sub(1));
        }
    })
}

/// Shows the datagram that comes closest to a pattern, or says what else the node sent.
fn explain_absence(
    conditions: &[Condition],
    sightings: &[Sighting<'_>],
    violation: &mut Violation,
) {
    if let Some(actual) = other_destinations(conditions, sightings) {
        violation.actual = actual;
        return;
    }

    // The last of equally close datagrams is shown, and it should belong to the period.
    let mut candidates = Vec::from_iter(sightings);
    candidates.sort_by_key(|sighting| sighting.is_certain);
    let sent = Vec::from_iter(candidates.iter().map(|sighting| flattened(sighting.datagram)));
    let Some((index, actual)) = closest(conditions, &sent) else {
        violation.actual = summary(sightings);
        return;
    };

    let Sighting { datagram, is_certain, .. } = candidates[index];
    let doubt = if *is_certain { "" } else { "; the tolerance for delays lets it count" };
    violation.actual = actual + doubt;
    violation.evidence = datagram.datagrams();
    violation.deciding = violation.evidence.first().cloned();
    let unmet = unmet(conditions, &sent[index]);
    violation.difference = unmet.first().and_then(|unmet| difference(unmet, &sent[index]));
}

/// Says where the node has broadcast what a pattern wants, if only the destination is wrong. Its
/// other broadcasts to the wanted destination then explain nothing.
fn other_destinations(conditions: &[Condition], sightings: &[Sighting<'_>]) -> Option<String> {
    if kind_of(conditions) != MessageKind::Broadcast {
        return None;
    }

    let is_elsewhere = |sent: &&SentDatagram| matches!(unmet(conditions, &flattened(sent))[..], [only] if only.path == ["to"]);
    let elsewhere = sightings.iter().map(|sighting| sighting.datagram).filter(is_elsewhere);
    let destinations = BTreeSet::from_iter(elsewhere.map(|sent| sent.to));
    let list = Vec::from_iter(destinations.iter().map(ToString::to_string)).join(", ");
    (!destinations.is_empty()).then(|| format!("none; such GOSSIPs went only to {list}"))
}

/// Returns how a sent datagram misses a condition, without the key or address in the condition's path.
fn difference(unmet: &Condition, sent: &Value) -> Option<Difference> {
    let path = Vec::from_iter(unmet.path.iter().map(String::as_str));
    let (of, item, field) = match path[..] {
        ["data", "localData", _, ..] => ("a sent entry", 3, &path[3..]),
        ["data", "heartbeats", _, ..] => ("a sent heartbeat", 3, &path[3..]),
        ["data", "digests", _, ..] => ("a sent digest", 3, &path[3..]),
        ["leases", _, ..] => ("a sent item of `leases`", 2, &path[2..]),
        _ => ("a sent message", 0, &path[..]),
    };

    let item = path[..item].iter().try_fold(sent, |place, name| place.get(name));
    let field = if item.is_some() { field.join(".") } else { String::new() };
    Difference::of_field(of, &field, &unmet.pattern, unmet.field(Some(sent)))
}

/// Returns the narrowest kind of message that these conditions demand.
fn kind_of(conditions: &[Condition]) -> MessageKind {
    let has = |field: &str| {
        let mut about = conditions.iter();
        let condition = about.find(|it| it.path.iter().take(2).eq(["data", field]))?;
        Some(condition.path.len() > 2 || !condition.pattern.is_null())
    };
    let kind = conditions.iter().find(|condition| condition.path == ["type"]);
    // Only a response has entries or `more`.
    let is_response = has("localData") == Some(true) || has("more") == Some(true);
    let has_digests = has("digests").or(is_response.then_some(false));
    MessageKind::with(kind.and_then(|kind| kind.pattern.as_str()), has("pingId"), has_digests)
}

/// Returns the last datagram that matches a `sent` pattern.
pub(super) fn last_match<'a>(wanted: &Value, sent: &'a [SentDatagram]) -> Option<&'a SentDatagram> {
    let conditions = datagram_conditions(wanted);
    sent.iter().rfind(|datagram| unmet(&conditions, &flattened(datagram)).is_empty())
}

/// Says how many datagrams have matched, and when they were sent.
fn tally(certain: &[&SentDatagram], possible: usize) -> String {
    const DOUBT: &str = "that may or may not count, given the tolerance for delays";
    if certain.is_empty() {
        return format!("only {possible} {DOUBT}");
    }

    let moments = Vec::from_iter(certain.chunk_by(|one, next| one.at == next.at));
    let moment = |sent: &&[&SentDatagram]| match sent.len() {
        count @ 2.. if moments.len() > 1 => format!("{} ({count} times)", sent[0].at),
        _ => sent[0].at.to_string(),
    };
    let times = Vec::from_iter(moments.iter().take(MAX_TIMES).map(moment));
    let later = if moments.len() > MAX_TIMES { " and later" } else { "" };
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

    let expected = format!("no {}", describe_datagram(&conditions));
    checks::expect(requirement, expected).that_or(found.is_empty(), |violation| {
        let first = flattened(found[0]);
        let details = Vec::from_iter(details(&conditions));
        violation.actual = describe_sent(&first, &details) + &hint(&first, state);
        if found.len() > 1 {
            violation.actual += &format!("; {} datagrams match", found.len());
        }
        violation.difference = Some(Difference::TooMany(kind_of(&conditions).plural()));
        // The player shortens the evidence, and says how many datagrams it omits.
        violation.evidence = found.datagrams();
        violation.deciding = violation.evidence.first().cloned();
    })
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
    if sent.kind().is_pong() && sent.message["data"]["localData"] == json!({}) {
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
    let values = pattern::list_found(conditions, Some(sent));
    if values.is_empty() { text } else { format!("{text}, where {values}") }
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

/// The index and the description of the datagram of the right kind and destination that differs
/// least from a pattern.
fn closest(conditions: &[Condition], sent: &[Value]) -> Option<(usize, String)> {
    let candidates = sent.iter().map(|sent| unmet(conditions, sent)).enumerate().rev();
    let candidates = candidates.filter(|(_, unmet)| !unmet.iter().copied().any(is_headline));
    let kind = kind_of(conditions);
    let candidates =
        candidates.filter(|(index, _)| kind.covers(MessageKind::of_json(&sent[*index])));
    let (index, unmet) = candidates.min_by_key(|(_, unmet)| unmet.len())?;
    let similar = describe_sent(&sent[index], &unmet);
    Some((index, format!("none with those values; the most similar was {similar}")))
}

/// Counts messages by kind and destination, as in `2 PINGs to 127.0.0.1:9001`, or says `nothing`.
/// A long list has one part for each kind, so that no kind is missing.
pub fn count_messages(sent: impl IntoIterator<Item = (MessageKind, SocketAddr)>) -> String {
    let mut counts: BTreeMap<MessageKind, BTreeMap<SocketAddr, usize>> = BTreeMap::new();
    for (kind, to) in sent {
        *counts.entry(kind).or_default().entry(to).or_default() += 1;
    }

    let is_long = counts.values().map(BTreeMap::len).sum::<usize>() > MAX_SUMMARY_PARTS;
    let mut parts = Vec::new();
    for (kind, destinations) in counts {
        if is_long && destinations.len() > 1 {
            let messages = kind.counted(destinations.values().sum());
            parts.push(format!("{messages} to {} addresses", destinations.len()));
        } else {
            let part = |(to, count)| format!("{} to {to}", kind.counted(count));
            parts.extend(destinations.into_iter().map(part));
        }
    }
    if parts.is_empty() { "nothing".to_owned() } else { parts.join(", ") }
}

/// Returns the explanation for `Expectation::some_or` if none of these datagrams is the wanted one.
pub fn sent_instead(sent: &[SentDatagram]) -> impl FnOnce(&mut Violation) {
    move |violation| {
        let kinds = count_messages(sent.iter().map(|sent| (sent.kind(), sent.to)));
        violation.actual = match sent.first() {
            Some(first) => format!("none; from {} ms on, the node sent {kinds}", first.at),
            None => "none, and no other datagram either".to_owned(),
        };
    }
}

/// Says what the node has sent since the last `expect`.
fn summary(sightings: &[Sighting<'_>]) -> String {
    let sent = sightings.iter().map(|sighting| sighting.datagram);
    let sent = count_messages(sent.map(|sent| (sent.kind(), sent.to)));
    // In real time, a datagram just outside the period gets the benefit of the doubt.
    let is_exact = sightings.iter().all(|sighting| sighting.is_certain);
    let when = if is_exact { "in" } else { "in or close to" };
    format!("none; {when} that period, the node sent {sent}")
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

    #[test]
    fn a_count_of_many_messages_has_every_kind() {
        let to = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let pings = (1..=12).map(|port| (MessageKind::Ping, to(port)));
        let text = count_messages(pings.chain([(MessageKind::Membership, to(1))]));
        assert_eq!(text, "12 PINGs to 12 addresses, 1 MEMBERSHIP message to 127.0.0.1:1");
    }

    #[test]
    fn a_missing_entry_is_named_once_for_all_its_fields() {
        let entries = json!({"a": {"timestamp": 1, "value": 2}});
        let conditions = datagram_conditions(&json!({"message": {"data": {"localData": entries}}}));
        let sent = json!({"type": "GOSSIP", "to": "a:1", "at": 7, "data": {"localData": {}}});
        assert_eq!(
            describe_sent(&sent, &unmet(&conditions, &sent)),
            "a GOSSIP to a:1, sent at 7 ms, where data.localData.a is absent"
        );
    }

    #[test]
    fn many_fields_of_one_object_share_a_clause_if_the_same_is_said_about_each() {
        let digests = json!({"0": null, "1": null, "2": "x", "3": null});
        let conditions = datagram_conditions(&json!({"message": {"data": {"digests": digests}}}));
        assert_eq!(
            describe_datagram(&conditions),
            r#"datagram where each of "0", "1", "3" in data.digests is absent and data.digests.2 is "x""#
        );
    }

    #[test]
    fn a_broadcast_never_stands_in_for_a_probe() {
        let entries = json!({"a": {"$any": true}, "b": {"$any": true}});
        let wanted = json!({"message": {"type": "GOSSIP", "data": {"pingId": {"$any": true}, "localData": entries}}});
        let conditions = datagram_conditions(&wanted);
        let broadcast = json!({"type": "GOSSIP", "data": {"localData": {"a": 1, "b": 1}}});
        let probe = json!({"type": "GOSSIP", "data": {"pingId": "q"}});

        assert_eq!(closest(&conditions, &[broadcast.clone(), probe.clone()]).unwrap().0, 1);
        assert_eq!(closest(&conditions, &[broadcast]), None);
        let difference = difference(unmet(&conditions, &probe)[0], &probe).unwrap();
        assert_eq!(difference.to_string(), "a sent entry is missing");
    }
}
