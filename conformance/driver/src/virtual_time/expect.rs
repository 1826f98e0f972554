//! Checks the expectations of a timeline step, and explains a mismatch in words.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::{SentDatagram, TimelineRunner};
use crate::checks::{self, expect_no_mismatch};
use crate::oracle::pattern::{self, Condition, short};
use crate::spec::fixtures::Expect;
use crate::verdict::CaseError;

/// The fields of a datagram pattern that [`describe_datagram`] puts in front.
const HEADLINE: [&str; 2] = ["type", "to"];

impl TimelineRunner<'_> {
    /// Checks the expectations, and then forgets the datagrams and events so far.
    pub fn check(&mut self, expect: &Expect) -> Result<(), CaseError> {
        let state = self.ask("state", json!({}))?;
        self.check_state(expect, &state)?;
        self.check_counters(expect, &state)?;
        for (key, wanted) in &expect.reads {
            let entry = self.ask("get", json!({"key": key}))?;
            self.holds(wanted, entry.get("entry"), &format!("the entry {key:?} that readers see"))?;
        }
        let [wanted_outcome, outcome] = [&expect.outcome, &self.outcome].map(in_order);
        for (subject, wanted, actual) in [
            ("the outcome of the datagram", &wanted_outcome, &outcome),
            ("the reason for refusing the write", &expect.refused, &self.refused),
        ] {
            if let Some(wanted) = wanted {
                self.holds(wanted, actual.as_ref(), subject)?;
            }
        }
        match expect.unsent {
            Some(true) => self
                .expect("the node to keep waiting for a member before it leaves")
                .that(self.has_unsent_entries(), "effects without `\"unsent\":true`")?,
            Some(false) => self
                .expect("the node to be ready to leave")
                .that(!self.has_unsent_entries(), "effects with `\"unsent\":true`")?,
            None => {}
        }
        self.check_events(expect)?;
        self.check_sent(expect, &state)?;
        self.events.clear();
        self.sent.clear();
        Ok(())
    }

    fn check_state(&self, expect: &Expect, state: &Value) -> Result<(), CaseError> {
        for (address, wanted) in &expect.members {
            self.holds(wanted, state["members"].get(address), &format!("the member {address}"))?;
        }
        for (key, wanted) in &expect.entries {
            self.holds(wanted, state["entries"].get(key), &format!("the stored entry {key:?}"))?;
        }
        for (table, wanted) in &expect.counts {
            let size = json!(state[table].as_object().map_or(0, Map::len));
            self.holds(wanted, Some(&size), &format!("the number of {table}"))?;
        }
        let name = |is_it: bool| if is_it { "synchronized" } else { "not synchronized" };
        let Some(wanted) = expect.synchronized else { return Ok(()) };
        self.expect(format!("a node that is {}", name(wanted)))
            .that(wanted == (state["synchronized"] == true), format!("it is {}", name(!wanted)))
    }

    fn check_counters(&self, expect: &Expect, state: &Value) -> Result<(), CaseError> {
        for (reason, wanted) in &expect.counters {
            let count = state["counters"].get(reason).cloned().unwrap_or(json!(0));
            let given = self.reasons.get(reason).copied().unwrap_or_default();
            let expected =
                format!("the counter {reason} to be {given}, as often as it gave this reason");
            checks::expect("MGP1-ERR-003", expected)
                .that(count.as_u64() >= Some(given), count.to_string())?;
            self.holds(wanted, Some(&count), &format!("the counter {reason}"))?;
        }
        Ok(())
    }

    fn holds(
        &self,
        wanted: &Value,
        actual: Option<&Value>,
        subject: &str,
    ) -> Result<(), CaseError> {
        let conditions = pattern::conditions(wanted);
        let unmet = conditions.iter().find(|condition| !condition.holds(actual));
        let mismatch = unmet.map(|unmet| match actual.filter(|actual| !actual.is_null()) {
            Some(_) if !unmet.path.is_empty() => {
                (format!("{subject}: {unmet}"), unmet.found(actual))
            }
            actual => (
                format!("{subject} to be {}", pattern::describe(wanted)),
                actual.map_or("there is none".to_owned(), short),
            ),
        });
        expect_no_mismatch(&self.requirement, mismatch)
    }

    fn check_events(&self, expect: &Expect) -> Result<(), CaseError> {
        let found = |wanted: &Value| {
            self.events.iter().find(|event| pattern::matches(wanted, Some(event), "").is_ok())
        };
        let describe = |wanted: &Value| pattern::list(&pattern::conditions(wanted));
        for wanted in &expect.events {
            let actual = match self.events.as_slice() {
                [] => "no events".to_owned(),
                events => format!("only the events {}", short(&json!(events))),
            };
            self.expect(format!("an event where {}", describe(wanted)))
                .some(found(wanted), actual)?;
        }
        for unwanted in &expect.not_events {
            self.expect(format!("no event where {}", describe(unwanted)))
                .none(found(unwanted), short)?;
        }
        Ok(())
    }

    fn check_sent(&self, expect: &Expect, state: &Value) -> Result<(), CaseError> {
        if expect.sent.is_empty() && expect.not_sent.is_empty() {
            return Ok(());
        }
        let fields: Vec<Value> = self.sent.iter().map(flattened).collect();
        let matching = |conditions: &[Condition]| -> (Vec<&SentDatagram>, Vec<&Value>) {
            self.sent.iter().zip(&fields).filter(|(_, it)| unmet(conditions, it).is_empty()).unzip()
        };
        for wanted in &expect.sent {
            let conditions = datagram_conditions(wanted);
            let count = wanted.get("count").cloned().unwrap_or_else(|| json!({"$ge": 1}));
            let (found, _) = matching(&conditions);
            let wrong_count = pattern::matches(&count, Some(&json!(found.len())), "").err();
            let expected =
                format!("{} {}", pattern::describe(&count), describe_datagram(&conditions));
            self.expect(expected).showing(&found).none(wrong_count, |_| match found.len() {
                0 => closest(&conditions, &fields).unwrap_or_else(|| summary(&self.sent)),
                count => format!("{count} of them"),
            })?;
        }
        for unwanted in &expect.not_sent {
            let conditions = datagram_conditions(unwanted);
            let (found, fields) = matching(&conditions);
            let details: Vec<&Condition> = details(&conditions).collect();
            self.expect(format!("no {}", describe_datagram(&conditions)))
                .showing(&found)
                .none(fields.first(), |sent| describe_sent(sent, &details) + &hint(sent, state))?;
        }
        Ok(())
    }
}

/// Sorts the skipped items of an outcome, which an adapter may list in any order.
fn in_order(outcome: &Option<Value>) -> Option<Value> {
    let mut outcome = outcome.clone()?;
    if let Some(Value::Array(items)) = outcome.get_mut("skipped") {
        items.sort_by_key(|item| (item["name"].to_string(), item["reason"].to_string()));
    }
    Some(outcome)
}

/// The fields of a message beside those of its datagram, so that paths read as in the message.
fn flattened(sent: &SentDatagram) -> Value {
    let mut fields = sent.extensions.added_to(&sent.message);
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
    let values: Vec<String> = conditions.iter().map(|it| it.found(Some(sent))).collect();
    if values.is_empty() { text } else { format!("{text}, where {}", values.join(" and ")) }
}

/// Names the cause if an unwanted datagram is a PING to a live member (MGP1-LIV-012).
fn hint(sent: &Value, state: &Value) -> String {
    let member = &state["members"][sent["to"].as_str().unwrap_or_default()];
    match (sent["type"].as_str(), member["state"].as_str()) {
        (Some("PING"), Some(state @ ("ALIVE" | "SUSPECT"))) => {
            format!("; that member is {state}, so its probes must be GOSSIPs with a `pingId`")
        }
        _ => String::new(),
    }
}

/// The datagram of the right type and destination that differs least from a pattern.
fn closest(conditions: &[Condition], sent: &[Value]) -> Option<String> {
    let candidates = sent.iter().rev().map(|sent| (sent, unmet(conditions, sent)));
    let candidates = candidates.filter(|(_, unmet)| !unmet.iter().any(|it| is_headline(it)));
    let (sent, unmet) = candidates.min_by_key(|(_, unmet)| unmet.len())?;
    Some(format!("none; the closest was {}", describe_sent(sent, &unmet)))
}

/// The datagrams since the last `expect`, counted by type and destination.
fn summary(sent: &[SentDatagram]) -> String {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for sent in sent {
        let kind = sent.message["type"].as_str().unwrap_or_default();
        *counts.entry(format!("{kind} to {}", sent.to)).or_default() += 1;
    }
    let parts: Vec<String> =
        counts.into_iter().take(8).map(|(what, count)| format!("{count} {what}")).collect();
    match parts.as_slice() {
        [] => "none; the node sent nothing".to_owned(),
        parts => format!("none; the node sent {}", parts.join(", ")),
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
            "PONG to a:1 where data.heartbeats.b:2 is at least 20 and data.pingId is present"
        );
        let data = json!({"pingId": "q", "heartbeats": {"b:2": 3}});
        let sent = ["PONG", "GOSSIP"]
            .map(|kind| json!({"type": kind, "to": "a:1", "at": 7, "data": data}));
        assert_eq!(
            closest(&conditions, &sent).unwrap(),
            "none; the closest was a PONG to a:1, sent at 7 ms, where data.heartbeats.b:2 is 3"
        );
    }
}
