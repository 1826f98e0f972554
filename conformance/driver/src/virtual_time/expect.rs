//! Checks the expectations of a timeline step, and explains a mismatch in words.

use serde_json::{Map, Value, json};

use super::{Sighting, TimelineRunner, check_sent, flattened};
use crate::checks::{self, expect_no_mismatch, note_missing_field};
use crate::oracle::pattern::{self, short};
use crate::spec::fixtures::Expect;
use crate::verdict::CaseError;

impl TimelineRunner<'_> {
    /// Checks the expectations, and then forgets the datagrams and events so far.
    pub fn check(&mut self, expect: &Expect) -> Result<(), CaseError> {
        let state = self.ask("state", json!({}))?;
        self.check_state(expect, &state)?;
        self.check_counters(expect, &state)?;
        self.check_reads(expect)?;
        self.check_outcome(expect)?;
        self.check_unsent(expect)?;
        self.check_events(expect)?;
        self.check_sent(expect, &state)?;

        self.events.clear();
        self.sent.clear();
        Ok(())
    }

    fn check_reads(&mut self, expect: &Expect) -> Result<(), CaseError> {
        for (key, wanted) in &expect.reads {
            let entry = self.ask("get", json!({"key": key}))?;
            let subject = format!("the entry {key:?} that readers see");
            note_missing_field(self.holds(wanted, entry.get("entry"), &subject), &entry, "entry")?;
        }
        Ok(())
    }

    /// Checks how the node took the datagram or the write of this step.
    fn check_outcome(&self, expect: &Expect) -> Result<(), CaseError> {
        if let Some(wanted) = with_sorted_items(&expect.outcome) {
            let actual = with_sorted_items(&self.outcome);
            self.holds(&wanted, actual.as_ref(), "the outcome of the datagram")?;
        }
        if let Some(wanted) = &expect.refused {
            self.holds(wanted, self.refused.as_ref(), "the reason for refusing the write")?;
        }
        Ok(())
    }

    fn check_unsent(&self, expect: &Expect) -> Result<(), CaseError> {
        match expect.unsent {
            Some(true) => self
                .expect("the node to keep waiting for a member before it leaves")
                .that(self.has_unsent_entries(), "effects without `\"unsent\":true`"),
            Some(false) => self
                .expect("the node to be ready to leave")
                .that(!self.has_unsent_entries(), "effects with `\"unsent\":true`"),
            None => Ok(()),
        }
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

        let Some(wanted) = expect.synchronized else { return Ok(()) };
        let name =
            |is_synchronized| if is_synchronized { "synchronized" } else { "not synchronized" };
        let result = self
            .expect(format!("a node that is {}", name(wanted)))
            .that(wanted == (state["synchronized"] == true), format!("it is {}", name(!wanted)));
        note_missing_field(result, state, "synchronized")
    }

    fn check_counters(&self, expect: &Expect, state: &Value) -> Result<(), CaseError> {
        for (reason, wanted) in &expect.counters {
            let count = state["counters"].get(reason).cloned().unwrap_or(json!(0));
            let given = self.reason_counts.get(reason).copied().unwrap_or_default();
            let expected =
                format!("the counter {reason} to be {given}, as often as it gave this reason");
            checks::expect("MGP1-ERR-003", expected)
                .that(count.as_u64() >= Some(given), count.to_string())?;

            self.holds(wanted, Some(&count), &format!("the counter {reason}"))?;
        }
        Ok(())
    }

    /// Asserts that a value matches a pattern. `subject` names the value in the report.
    fn holds(
        &self,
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
                (format!("{subject}: {unmet}"), unmet.found(actual))
            } else {
                let expected = format!("{subject} to be {}", pattern::describe(wanted));
                (expected, present.map_or("there is none".to_owned(), short))
            }
        });

        let result = expect_no_mismatch(&self.requirement, mismatch);
        match (actual, unmet.and_then(|unmet| unmet.path.first())) {
            (Some(actual), Some(name)) if !belongs_to_other_verdict(actual, name) => {
                note_missing_field(result, actual, name)
            }
            _ => result,
        }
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
            let result = self
                .expect(format!("an event where {}", describe(wanted)))
                .some(found(wanted), actual);

            let near_miss =
                self.events.iter().find_map(|event| Some((event, sole_difference(wanted, event)?)));
            match near_miss {
                Some((event, name)) => note_missing_field(result, event, &name)?,
                None => result?,
            };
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

        let sighting =
            |datagram| Sighting { datagram, readings: vec![flattened(datagram)], is_certain: true };
        let sightings = Vec::from_iter(self.sent.iter().map(sighting));
        check_sent(&self.requirement, expect, &sightings, state)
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
fn with_sorted_items(outcome: &Option<Value>) -> Option<Value> {
    let mut outcome = outcome.clone()?;
    if let Some(Value::Array(items)) = outcome.get_mut("skipped") {
        items.sort_by_key(|item| (item["name"].to_string(), item["reason"].to_string()));
    }
    Some(outcome)
}
