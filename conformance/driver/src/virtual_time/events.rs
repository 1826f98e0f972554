//! Tells a wrong event of an adapter from a violation by its node.
//!
//! The events `member`, `restarted`, `synchronized` and `entry` repeat what the state shows. If such
//! an event is missing or unwanted, the node is to blame only if its state agrees with its events.
//! `idConflict` and `clockSkew` are the node's own reports, and the state has no trace of them.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use crate::adapter::AdapterError;
use crate::oracle::pattern::{self, short};

/// A node's events since the last expectation that held, and its states between those events.
pub(super) struct EventLog {
    events: Vec<Value>,
    /// When each of `events` was reported, in milliseconds.
    times: Vec<u64>,
    /// The first snapshot is from before all of `events`.
    snapshots: Vec<Snapshot>,
}

/// The parts of a state that the events describe.
struct Snapshot {
    /// The number of events before this snapshot.
    events: usize,
    members: Map<String, Value>,
    synchronized: Option<bool>,
}

impl Default for EventLog {
    fn default() -> Self {
        let start = Snapshot { events: 0, members: Map::new(), synchronized: Some(false) };
        Self { events: Vec::new(), times: Vec::new(), snapshots: vec![start] }
    }
}

impl EventLog {
    /// Whether the next call can undo the change that this event describes, so that only a state
    /// from before that call can confirm the event.
    pub(super) fn needs_snapshot(event: &Value) -> bool {
        event["event"] == "member" || event["event"] == "restarted"
    }

    pub(super) fn all(&self) -> &[Value] {
        &self.events
    }

    /// Returns the first event that matches a pattern, with its time.
    pub(super) fn find(&self, wanted: &Value) -> Option<(&Value, u64)> {
        let mut events = self.events.iter().zip(self.times.iter().copied());
        events.find(|(event, _)| pattern::matches(wanted, Some(event), "").is_ok())
    }

    pub(super) fn add_events(&mut self, events: &[Value], at_ms: u64) {
        self.events.extend_from_slice(events);
        self.times.resize(self.events.len(), at_ms);
    }

    pub(super) fn add_snapshot(&mut self, state: &Value) {
        self.snapshots.push(Snapshot {
            events: self.events.len(),
            members: state["members"].as_object().cloned().unwrap_or_default(),
            synchronized: state["synchronized"].as_bool(),
        });
    }

    /// Forgets everything before the latest snapshot.
    pub(super) fn clear(&mut self) {
        self.events.clear();
        self.times.clear();
        let latest = self.snapshots.pop().map(|latest| Snapshot { events: 0, ..latest });
        self.snapshots = Vec::from_iter(latest);
    }

    /// Returns the adapter's error if the adapter is to blame for the lack or the presence of an
    /// event that matches `pattern`.
    pub(super) fn mistake_about(&self, pattern: &Value) -> Option<AdapterError> {
        let kind = pattern["event"].as_str()?;
        let of_kind = |events: &[Value]| {
            Vec::from_iter(events.iter().filter(|event| event["event"] == kind).cloned())
        };

        let compare = match kind {
            "member" => compare_members,
            "restarted" => compare_restarts,
            "synchronized" => compare_synchronized,
            // No requirement depends on this event, and a step checks the entries before the events.
            "entry" => {
                let state = "the entries are as expected".to_owned();
                return Some(wrong_events(&of_kind(&self.events), state));
            }
            _ => return None,
        };

        let mut periods = self.snapshots.iter().zip(&self.snapshots[1..]);
        periods.find_map(|(before, after)| {
            let events = of_kind(&self.events[before.events..after.events]);
            compare(before, &events, after).map(|state| wrong_events(&events, state))
        })
    }
}

fn wrong_events(events: &[Value], state: String) -> AdapterError {
    let events = match events {
        [] => "no event".to_owned(),
        events => format!("the events {}", short(&json!(events))),
    };
    AdapterError::WrongEvents { events, state }
}

impl Snapshot {
    /// Returns a field of the member at this address, or null if there is no such member.
    fn member_field(&self, address: &str, name: &str) -> &Value {
        self.members.get(address).map_or(&Value::Null, |member| &member[name])
    }
}

/// Returns every address that the snapshots or the events name.
fn addresses<'a>(
    before: &'a Snapshot,
    events: &'a [Value],
    after: &'a Snapshot,
) -> BTreeSet<&'a str> {
    let listed = before.members.keys().chain(after.members.keys()).map(String::as_str);
    listed.chain(events.iter().filter_map(|event| event["address"].as_str())).collect()
}

/// Says what the state shows if the events do not lead from each member's old state to its new one.
fn compare_members(before: &Snapshot, events: &[Value], after: &Snapshot) -> Option<String> {
    addresses(before, events, after).into_iter().find_map(|address| {
        let [old, new] = [before, after].map(|snapshot| snapshot.member_field(address, "state"));
        let mut changes = events.iter().filter(|event| event["address"] == address);
        let reported = changes.try_fold(old, |current, change| {
            (change["from"] == *current && change["to"] != *current).then_some(&change["to"])
        });
        (reported != Some(new)).then(|| format!("the member {address} was {old} and is {new}"))
    })
}

/// Says what the state shows unless exactly the members with a new `updated` have an event.
fn compare_restarts(before: &Snapshot, events: &[Value], after: &Snapshot) -> Option<String> {
    addresses(before, events, after).into_iter().find_map(|address| {
        let [old, new] = [before, after].map(|snapshot| snapshot.member_field(address, "updated"));
        let has_restarted = !old.is_null() && !new.is_null() && old != new;
        let is_reported = events.iter().any(|event| event["address"] == address);
        (is_reported != has_restarted)
            .then(|| format!("the `updated` of {address} was {old} and is {new}"))
    })
}

/// Says what the state shows unless there is one event exactly when `synchronized` becomes true.
fn compare_synchronized(before: &Snapshot, events: &[Value], after: &Snapshot) -> Option<String> {
    let (old, new) = before.synchronized.zip(after.synchronized)?;
    (events.len() != usize::from(new && !old))
        .then(|| format!("`synchronized` was {old} and is {new}"))
}
