//! Reads a node's getters and watchers, and checks that they agree with each other.

use std::collections::BTreeMap;

use conformance_runner::oracle::json_equal;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::application::Language;
use super::failure::{Failure, Rule};

/// Everything that one node shows to its application.
#[derive(Debug, Serialize, Deserialize)]
pub struct Reading {
    pub entries: BTreeMap<String, Entry>,
    /// By node id.
    pub members: BTreeMap<String, Member>,
    /// From the node's statistics.
    pub entry_count: Option<usize>,
    pub alive_count: Option<usize>,
    /// The other ways to learn the values of `entries`.
    pub key_views: Vec<View>,
    /// The other ways to learn the states of `members`.
    pub member_views: Vec<View>,
    pub is_ready: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Entry {
    pub value: Value,
    pub writer: String,
    pub timestamp: u64,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        json_equal(&json!(self), &json!(other))
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Member {
    pub state: Value,
    pub metadata: Value,
}

/// What one getter or one watcher shows.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct View {
    pub name: String,
    pub prefix: String,
    /// A getter's result, or what the application read right after it had subscribed.
    pub values: Map<String, Value>,
    /// A watcher's changes. A getter has `None`.
    pub changes: Option<Vec<Change>>,
    /// Whether the getter cannot tell a JSON `null` from a missing key.
    pub hides_null: bool,
    /// Whether the watcher does not always report the previous value.
    pub lacks_before: bool,
}

/// One event of a watcher. `before` and `after` are null where there is no value.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Change {
    pub key: String,
    pub before: Value,
    pub after: Value,
    pub deleted: bool,
}

/// Whether a view may show keys or members that its node lacks.
#[derive(Clone, Copy, PartialEq)]
enum Extras {
    Allowed,
    Forbidden,
}

impl Reading {
    pub fn values(&self) -> Map<String, Value> {
        self.entries.iter().map(|(key, entry)| (key.clone(), entry.value.clone())).collect()
    }

    pub fn alive(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.members.iter().filter(|(_, member)| member.state == "ALIVE")
    }

    pub fn check_getters(&self, node: Language) -> Result<(), Failure> {
        let counts = [
            ("entries", self.entry_count, self.entries.len()),
            ("ALIVE members", self.alive_count, self.alive().count()),
        ];
        for (subject, counted, listed) in counts {
            Rule::Getters.require(counted.is_none_or(|counted| counted == listed), || {
                format!("{node:?} lists {listed} {subject}, but its statistics have {counted:?}")
            })?;
        }

        self.check_views(node, Rule::Getters, Extras::Forbidden, |view| view.changes.is_none())
    }

    pub fn check_watchers(&self, node: Language) -> Result<(), Failure> {
        self.check_views(node, Rule::Watchers, Extras::Forbidden, |view| view.changes.is_some())
    }

    /// A restarted node reports a member or registration as removed only once it has had the time
    /// to return.
    pub fn check_rejoining_watchers(&self, node: Language) -> Result<(), Failure> {
        self.check_views(node, Rule::Watchers, Extras::Allowed, |view| view.changes.is_some())
    }

    fn check_views(
        &self,
        node: Language,
        rule: Rule,
        extras: Extras,
        is_selected: fn(&&View) -> bool,
    ) -> Result<(), Failure> {
        let states = self.members.iter().map(|(id, member)| (id.clone(), member.state.clone()));
        let subjects = [(&self.key_views, self.values()), (&self.member_views, states.collect())];

        for (views, all) in subjects {
            for view in views.iter().filter(is_selected) {
                view.check(&all, extras).map_err(|problem| {
                    rule.violated(format!("{node:?}'s {}({:?}) {problem}", view.name, view.prefix))
                })?;
            }
        }
        Ok(())
    }
}

impl View {
    pub fn getter(
        name: &str,
        prefix: &str,
        values: impl IntoIterator<Item = (String, Value)>,
    ) -> Self {
        let values = values.into_iter().collect();
        Self { name: name.to_owned(), prefix: prefix.to_owned(), values, ..Self::default() }
    }

    /// Checks that the view shows its part of `all` values.
    fn check(&self, all: &Map<String, Value>, extras: Extras) -> Result<(), String> {
        let mut expected = all.clone();
        expected.retain(|key, _| key.starts_with(&self.prefix));
        expected.retain(|_, value| !(self.hides_null && value.is_null()));

        let mut shown = self.replay()?;
        if extras == Extras::Allowed {
            shown.retain(|key, _| expected.contains_key(key));
        }

        let shown = Value::from(shown);
        let expected = Value::from(expected);
        if json_equal(&shown, &expected) {
            return Ok(());
        }
        Err(format!("shows {shown}, but the node has {expected}"))
    }

    /// Applies the changes to the first read. Each change must continue its key's previous change.
    fn replay(&self) -> Result<Map<String, Value>, String> {
        let mut mirror = self.values.clone();
        let mut latest = BTreeMap::new();
        for change in self.changes.iter().flatten() {
            if let Some(previous) = latest.insert(&change.key, &change.after)
                && !self.lacks_before
                && !json_equal(previous, &change.before)
            {
                return Err(format!("reports {}, but last reported {previous}", json!(change)));
            }
            if change.deleted {
                mirror.remove(&change.key);
            } else {
                mirror.insert(change.key.clone(), change.after.clone());
            }
        }
        Ok(mirror)
    }
}
