//! Checks the expectations of a timeline step, and explains a mismatch in words.

use serde_json::{Map, Value, json};

use super::sent_patterns::{check_unwanted, check_wanted};
use super::{Claim, Miss, Playback, Sighting, TimelineRunner};
use crate::checks::{self, expect_no_mismatch, note_missing_field};
use crate::oracle::pattern::{self, short};
use crate::oracle::reasons::requirement_of;
use crate::spec::fixtures::Expect;
use crate::spec::requirements::RequirementId;
use crate::verdict::CaseError;

/// The most members or keys that a wrong count lists. More would fill several lines.
const MAX_NAMED: usize = 12;

impl TimelineRunner<'_> {
    /// Checks the expectations, and then forgets the datagrams and events so far.
    pub fn check(&mut self, expect: &Expect) -> Result<(), CaseError> {
        let state = self.ask("state", json!({}))?;
        self.events.add_snapshot(&state);
        let claims = Claim::all(expect);
        let sent = std::mem::take(&mut self.sent);
        let has_patterns = !expect.sent.is_empty() || !expect.not_sent.is_empty();
        let sightings =
            if has_patterns { sent.iter().map(Sighting::exact).collect() } else { Vec::new() };

        let mut held = 0;
        let mut result = claims.iter().try_for_each(|claim| {
            let mut result = self.check_claim(*claim, &state, &sightings);
            if let Err(CaseError::Violated(violation)) = &mut result {
                violation.topic = claim.topic();
            }
            result?;
            held += 1;
            Ok(())
        });
        self.note_claims(held, &mut result);
        self.wrong_events = match claims.get(held) {
            Some(Claim::Event(pattern) | Claim::NoEvent(pattern)) => {
                self.events.mistake_about(pattern)
            }
            _ => None,
        };

        match result {
            Ok(()) => {
                self.events.clear();
                self.checked.extend(sent);
            }
            // The step may still wait for its expectations.
            Err(_) => self.sent = sent,
        }
        result
    }

    /// Notes that the first `held` claims of the current step hold, and that the next one does not.
    fn note_claims(&mut self, held: usize, result: &mut Result<(), CaseError>) {
        let at_ms = self.now().mono;
        let Playback { steps, misses, .. } = &mut self.playback;
        let Some(step) = steps.len().checked_sub(1) else { return };
        steps[step].held = (0..held).collect();

        misses.clear();
        match result {
            Ok(()) => steps[step].checked_ms = Some(at_ms),
            Err(CaseError::Violated(violation)) => {
                self.playback.note_miss(Miss { step, claim: held, at_ms }, violation);
            }
            Err(_) => {}
        }
    }

    fn check_claim(
        &mut self,
        claim: Claim<'_>,
        state: &Value,
        sightings: &[Sighting<'_>],
    ) -> Result<(), CaseError> {
        match claim {
            Claim::Outcome(wanted) => self.check_outcome(wanted),
            Claim::Member(address, wanted) => self.holds(
                claim,
                wanted,
                state["members"].get(address),
                &format!("the member {address}"),
            ),
            Claim::Entry(key, wanted) => self.holds(
                claim,
                wanted,
                state["entries"].get(key),
                &format!("the stored entry {key}", key = json!(key)),
            ),
            Claim::Count(table, wanted) => self.check_count(table, wanted, state),
            Claim::Synchronized(wanted) => self.check_synchronized(wanted, state),
            Claim::Counter(reason, wanted) => self.check_counter(reason, wanted, state),
            Claim::Read(key, wanted) => {
                let entry = self.ask("get", json!({"key": key}))?;
                let subject = format!("the entry {key} that readers see", key = json!(key));
                note_missing_field(
                    self.holds(claim, wanted, entry.get("entry"), &subject),
                    &entry,
                    "entry",
                )
            }
            Claim::Refused(wanted) => self.holds(
                claim,
                wanted,
                self.refused.as_ref(),
                "the reason for refusing the write",
            ),
            Claim::Unsent(true) => self
                .expect("the node to keep waiting for a member before it leaves")
                .that(self.has_unsent_entries(), "effects without `\"unsent\":true`"),
            Claim::Unsent(false) => self
                .expect("the node to be ready to leave")
                .that(!self.has_unsent_entries(), "effects with `\"unsent\":true`"),
            Claim::Event(wanted) => self.check_event(wanted),
            Claim::NoEvent(unwanted) => self
                .expect(format!("no event where {}", describe_event(unwanted)))
                .none(self.events.find(unwanted), |(event, at_ms)| {
                    format!("{}, reported at {at_ms} ms", short(event))
                }),
            Claim::Sent(wanted) => check_wanted(&self.requirement, wanted, sightings),
            Claim::NotSent(unwanted) => {
                check_unwanted(&self.requirement, unwanted, sightings, state)
            }
        }
    }

    /// Checks how the node took the datagram of this step.
    fn check_outcome(&self, wanted: &Value) -> Result<(), CaseError> {
        let wanted = with_sorted_items(wanted);
        let actual = self.outcome.as_ref().map(with_sorted_items);
        let mut result = self.holds(
            Claim::Outcome(&wanted),
            &wanted,
            actual.as_ref(),
            "the outcome of the datagram",
        );

        if let (Err(CaseError::Violated(violation)), Some(actual)) = (&mut result, &actual) {
            violation.requirement =
                RequirementId::new(rule_for_outcome(&self.requirement, &wanted, actual));
        }
        result
    }

    fn check_count(&self, table: &str, wanted: &Value, state: &Value) -> Result<(), CaseError> {
        let names = Vec::from_iter(state[table].as_object().into_iter().flat_map(Map::keys));
        let subject = match table {
            "members" => "the number of members",
            _ => "the number of entries and tombstones",
        };

        let size = json!(names.len());
        let result = self.holds(Claim::Count(table, wanted), wanted, Some(&size), subject);
        if !(1..=MAX_NAMED).contains(&names.len()) {
            return result;
        }
        result.map_err(|error| error.map_actual(|size| format!("{size}: {}", json!(names))))
    }

    fn check_synchronized(&self, wanted: bool, state: &Value) -> Result<(), CaseError> {
        let name =
            |is_synchronized| if is_synchronized { "synchronized" } else { "not synchronized" };
        let result = self
            .expect(format!("a node that is {}", name(wanted)))
            .that(wanted == (state["synchronized"] == true), format!("it is {}", name(!wanted)));
        note_missing_field(result, state, "synchronized")
    }

    fn check_counter(&self, reason: &str, wanted: &Value, state: &Value) -> Result<(), CaseError> {
        let count = state["counters"].get(reason).cloned().unwrap_or(json!(0));
        let given = self.reason_counts.get(reason).copied().unwrap_or_default();
        let expected = format!(
            "the counter {reason} to be at least {given}, as often as the node gave this reason"
        );
        checks::expect("MGP1-ERR-003", expected)
            .that(count.as_u64() >= Some(given), count.to_string())?;

        self.holds(
            Claim::Counter(reason, wanted),
            wanted,
            Some(&count),
            &format!("the counter {reason}"),
        )
    }

    /// Asserts that a value matches a pattern. `subject` names the value in the report.
    fn holds(
        &self,
        claim: Claim<'_>,
        wanted: &Value,
        actual: Option<&Value>,
        subject: &str,
    ) -> Result<(), CaseError> {
        let conditions = pattern::conditions(wanted);
        let unmet = conditions.iter().find(|condition| !condition.holds(actual));
        let present = actual.filter(|actual| !actual.is_null());
        let mismatch = unmet.map(|unmet| {
            if present.is_some() && !unmet.path.is_empty() {
                // Name only the field that differs.
                (format!("{subject}: {unmet}"), unmet.found(actual) + &tombstone_hint(actual))
            } else {
                let expected = format!("{subject} to be {}", pattern::describe(wanted));
                (expected, present.map_or("there is none".to_owned(), short))
            }
        });

        let mut result = expect_no_mismatch(&self.requirement, mismatch);
        if let Err(CaseError::Violated(violation)) = &mut result {
            violation.difference = claim.difference(actual);
        }
        match (actual, unmet.and_then(|unmet| unmet.path.first())) {
            (Some(actual), Some(name)) if !belongs_to_other_verdict(actual, name) => {
                note_missing_field(result, actual, name)
            }
            _ => result,
        }
    }

    fn check_event(&self, wanted: &Value) -> Result<(), CaseError> {
        let is_alike = |event: &&Value| event["event"] == wanted["event"];
        let alike = Vec::from_iter(self.events.all().iter().filter(is_alike));
        let actual = match (&alike[..], self.events.all()) {
            (_, []) => "no events".to_owned(),
            ([], events) => format!("only the events {}", short(&json!(events))),
            (alike, _) => format!("of that kind, only the events {}", short(&json!(alike))),
        };
        let result = self
            .expect(format!("an event where {}", describe_event(wanted)))
            .that(self.events.find(wanted).is_some(), actual);

        let near_miss = self
            .events
            .all()
            .iter()
            .find_map(|event| Some((event, sole_difference(wanted, event)?)));
        match near_miss {
            Some((event, name)) => note_missing_field(result, event, &name),
            None => result,
        }
    }
}

/// Says that an entry is a tombstone, which one of its other fields does not show.
fn tombstone_hint(entry: Option<&Value>) -> String {
    let tombstone = entry.filter(|entry| entry["deleted"] == true);
    tombstone.map_or_default(|it| format!(", in a tombstone dated {}", it["timestamp"]))
}

fn describe_event(wanted: &Value) -> String {
    pattern::list(&pattern::conditions(wanted))
}

/// Returns the requirement that a wrong outcome violates, in a step that tests `rule`.
fn rule_for_outcome<'a>(rule: &'a str, wanted: &Value, actual: &Value) -> &'a str {
    let Some(gives_reason) = wanted["reason"].as_str().and_then(requirement_of) else {
        return rule;
    };
    match actual["verdict"].as_str() {
        _ if gives_reason == rule => rule,
        // The node has rejected the datagram, as `rule` demands, so only its reason is wrong.
        Some("rejected") if actual["reason"].is_string() => "MGP1-ERR-001",
        // That rule is only about the datagrams that a node rejects.
        Some("accepted") if rule == "MGP1-ERR-002" => gives_reason,
        _ => rule,
    }
}

/// Whether an outcome rightly lacks this field, so that the node's verdict is what differs.
fn belongs_to_other_verdict(outcome: &Value, name: &str) -> bool {
    matches!(
        (outcome["verdict"].as_str(), name),
        (Some("accepted"), "reason") | (Some("rejected"), "skipped")
    )
}

/// Returns the only field in which an event differs from the wanted event.
fn sole_difference(wanted: &Value, event: &Value) -> Option<String> {
    let mut unmet = pattern::conditions(wanted);
    unmet.retain(|condition| !condition.holds(Some(event)));
    match &unmet[..] {
        [only] => only.path.first().cloned(),
        _ => None,
    }
}

/// Sorts the skipped items of an outcome, which an adapter may list in any order.
fn with_sorted_items(outcome: &Value) -> Value {
    let mut outcome = outcome.clone();
    if let Some(Value::Array(items)) = outcome.get_mut("skipped") {
        items.sort_by_key(|item| (item["name"].to_string(), item["reason"].to_string()));
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_outcome_is_blamed_on_the_rule_that_it_violates() {
        let wanted = json!({"verdict": "rejected", "reason": "envelope.updated"});
        let other_reason = json!({"verdict": "rejected", "reason": "envelope.timestamp"});
        let accepted = json!({"verdict": "accepted", "skipped": []});

        assert_eq!(rule_for_outcome("MGP1-ERR-002", &wanted, &other_reason), "MGP1-ERR-001");
        assert_eq!(rule_for_outcome("MGP1-ERR-002", &wanted, &accepted), "MGP1-ENV-005");
        assert_eq!(rule_for_outcome("MGP1-ENV-005", &wanted, &other_reason), "MGP1-ENV-005");
    }
}
