//! The entries that belong in the file. This module does no I/O.
//!
//! The agent's catalog decides which instances are served. The view adds only what depends on the
//! file's history, which no agent knows: it keeps services that a restarted agent has not heard
//! from yet, and it never empties the file because of an unreachable host. Applying a change does
//! not touch the other entries.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::time::Instant;

use super::item::Item;
use super::stand_ins::{Kind, StandIns};
use crate::agent::services::{Instance, InstanceState};

/// The time that services get to register again with an agent that has just started.
pub(super) const RENEWAL: Duration = Duration::from_secs(10);

/// Whether the view may be written to the file.
#[derive(Debug, Default, Clone, Copy, PartialEq)]
enum Freshness {
    /// No agent has sent its entries yet.
    #[default]
    Empty,
    /// The file is from a previous run, and may list services that have yet to register again.
    Deferred,
    Current,
}

#[derive(Debug, Default)]
pub(super) struct View {
    freshness: Freshness,
    items: BTreeMap<String, Arc<Item>>,
    /// Keys in `items` that the agent did not have when the connection was reestablished.
    unconfirmed: BTreeSet<String>,
    stand_ins: StandIns,
}

impl View {
    /// The items to render, or `None` while the file must stay as it is.
    pub(super) fn items(&self) -> Option<Vec<Arc<Item>>> {
        if !self.is_current() {
            return None;
        }

        let mut items = self.stand_ins.beside(&self.items);
        items.extend(&self.items);
        Some(items.into_values().cloned().collect())
    }

    fn has_service(&self) -> bool {
        Kind::of(self.items.values()) == Kind::Service
    }

    pub(super) fn is_current(&self) -> bool {
        self.freshness == Freshness::Current
    }

    /// Replaces all entries.
    pub(super) fn replace(&mut self, entries: BTreeMap<String, Value>) {
        let item = |(key, value): (String, Value)| (key.clone(), Item::new(key, value));
        self.items = entries.into_iter().map(item).collect();

        if self.has_service() {
            self.stand_ins.supersede(Kind::Service);
        }
        if self.freshness == Freshness::Empty {
            self.freshness = Freshness::Current;
        }
    }

    /// Replaces all entries, but holds the file back until [`settle`](Self::settle).
    pub(super) fn replace_deferred(&mut self, entries: BTreeMap<String, Value>) {
        self.freshness = Freshness::Deferred;
        self.replace(entries);
    }

    /// Replaces all entries, but keeps the missing ones until [`settle`](Self::settle).
    pub(super) fn merge(&mut self, entries: BTreeMap<String, Value>) {
        let mut missing = mem::take(&mut self.items);
        missing.retain(|key, _| !entries.contains_key(key));

        self.replace(entries);
        self.unconfirmed = missing.keys().cloned().collect();
        self.items.append(&mut missing);
    }

    /// Whether the file has keys that the agent does not serve, and that [`review`](Self::review)
    /// could change.
    pub(super) fn has_doubts(&self) -> bool {
        !self.unconfirmed.is_empty() || (!self.stand_ins.is_empty() && !self.has_service())
    }

    /// Compares the keys that the agent does not serve with its catalog. No event tells that an
    /// instance was hidden before the connection was made, or was deleted while it was hidden.
    /// Returns whether the view has changed.
    pub(super) fn review(&mut self, catalog: &[Instance], now: Instant) -> bool {
        let mut has_changed = false;
        for Instance { key, state, age, .. } in catalog {
            let is_unreachable = state == InstanceState::Unreachable.name();
            // After its agent has returned, a running service is failing until it renews.
            let may_return = state == InstanceState::Failing.name() && *age < RENEWAL.as_secs();

            if is_unreachable {
                let was_unconfirmed = self.unconfirmed.remove(key);
                if was_unconfirmed {
                    self.hide(key, now);
                    has_changed = true;
                }
            } else if !may_return && state != InstanceState::Passing.name() {
                has_changed |= self.stand_ins.remove(key);
            }
        }
        has_changed
    }

    /// Stops waiting for services to register again.
    pub(super) fn settle(&mut self) {
        for key in mem::take(&mut self.unconfirmed) {
            self.items.remove(&key);
        }
        self.freshness = Freshness::Current;
    }

    pub(super) fn set(&mut self, key: String, value: Value) {
        self.unconfirmed.remove(&key);
        let item = Item::new(key.clone(), value);

        self.stand_ins.remove(&key);
        let old_and_new = self.items.get(&key).into_iter().chain([&item]);
        self.stand_ins.supersede(Kind::of(old_and_new));
        self.items.insert(key, item);
    }

    pub(super) fn delete(&mut self, key: &str) {
        self.stand_ins.remove(key);
        let removed = self.items.remove(key);
        self.stand_ins.supersede(Kind::of(&removed));
    }

    /// Removes a registration whose node is unreachable. Its service may still be running.
    pub(super) fn hide(&mut self, key: &str, now: Instant) {
        if let Some(item) = self.items.remove(key) {
            self.stand_ins.add(item, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::stand_ins::TOGETHER;
    use super::*;

    /// An entry without an address for each letter.
    fn entries(keys: &str) -> BTreeMap<String, Value> {
        keys.chars().map(|key| (key.to_string(), Value::Null)).collect()
    }

    /// The keys that the file would list, joined into one string.
    fn keys(view: &View) -> Option<String> {
        Some(view.items()?.iter().map(|item| item.key.as_str()).collect())
    }

    #[test]
    fn missing_services_stay_until_they_have_had_time_to_register_again() {
        let mut view = View::default();
        view.replace(entries("abc"));
        view.merge(entries("cd"));
        assert_eq!(keys(&view).unwrap(), "abcd");

        view.set("a".into(), Value::Null);
        view.settle();
        assert_eq!(keys(&view).unwrap(), "acd");
    }

    #[test]
    fn the_file_of_a_previous_run_is_kept_until_the_view_settles() {
        let mut view = View::default();
        view.replace_deferred(entries("a"));
        view.replace(entries("b"));
        assert_eq!(keys(&view), None);

        view.settle();
        assert_eq!(keys(&view).unwrap(), "b");
    }

    /// An instance for each key and state. Each has been in its state for `age` seconds.
    fn catalog(age: u64, states: &[(&str, &str)]) -> Vec<Instance> {
        let instance = |(key, state): &(&str, &str)| {
            serde_json::from_value(serde_json::json!({
                "key": key, "state": state, "service": "", "instance": "", "served": false,
                "host": "", "since": 0, "age": age, "detail": "",
            }))
        };
        states.iter().map(instance).collect::<Result<_, _>>().unwrap()
    }

    #[test]
    fn a_restarted_agent_empties_the_list_only_once_no_instance_is_unreachable() {
        let mut view = View::default();
        let now = Instant::now();
        view.replace(entries("abcd"));
        view.merge(entries(""));

        view.review(
            &catalog(0, &[("a", "unreachable"), ("b", "unreachable"), ("c", "deregistered")]),
            now,
        );
        view.settle();
        assert_eq!(keys(&view).unwrap(), "ab");

        view.review(&catalog(9, &[("a", "deregistered"), ("b", "failing")]), now);
        assert_eq!(keys(&view).unwrap(), "b");

        view.review(&catalog(10, &[("b", "failing")]), now);
        assert_eq!(keys(&view).unwrap(), "");
        assert!(!view.has_doubts());
    }

    #[test]
    fn a_key_in_maintenance_does_not_replace_the_last_service() {
        let mut view = View::default();
        view.replace(entries(""));
        view.set("a".into(), "a:1".into());
        view.hide("a", Instant::now());
        view.set("m".into(), "maintenance".into());
        assert_eq!(keys(&view).unwrap(), "am");

        view.set("b".into(), "b:1".into());
        assert_eq!(keys(&view).unwrap(), "bm");
    }

    #[test]
    fn hiding_a_key_without_an_address_neither_replaces_nor_prolongs_the_last_service() {
        for (hidden_later, listed) in [("m", "am"), ("mb", "bm")] {
            let mut view = View::default();
            let now = Instant::now();
            view.replace(entries("m"));
            view.set("a".into(), "a:1".into());
            if hidden_later.contains('b') {
                view.set("b".into(), "b:1".into());
            }

            view.hide("a", now);
            for key in hidden_later.chars() {
                view.hide(&key.to_string(), now + 5 * TOGETHER);
            }
            assert_eq!(keys(&view).unwrap(), listed);
        }
    }

    #[test]
    fn only_the_services_that_were_hidden_last_stand_in_for_an_empty_list() {
        let mut view = View::default();
        let now = Instant::now();
        view.replace(entries("abc"));
        view.hide("a", now);
        assert_eq!(keys(&view).unwrap(), "bc");

        view.hide("b", now + 5 * TOGETHER);
        view.hide("c", now + 5 * TOGETHER);
        assert_eq!(keys(&view).unwrap(), "bc");

        view.set("d".into(), Value::Null);
        view.delete("d");
        assert_eq!(keys(&view).unwrap(), "");
    }
}
