//! Puts the [patterns](crate::oracle::pattern) of a vector into words. Timestamps are relative
//! to T.

use serde_json::Value;

use super::Narrator;
use crate::notation::values;
use crate::oracle::pattern::{self, Condition};

const COMPARISONS: [(&str, &str); 4] =
    [("$gt", "more than"), ("$ge", "at least"), ("$lt", "less than"), ("$le", "at most")];
/// The fewest fields of one object that share a clause if they have the same condition.
const MIN_ALIKE: usize = 3;

impl Narrator<'_> {
    /// Says which values match a pattern, such as `at least T+5` or `absent`.
    pub(super) fn matching(&self, wanted: &Value) -> String {
        let Value::Object(fields) = wanted else {
            return match wanted {
                Value::Null => "absent".to_owned(),
                Value::Array(items) if pattern::has_operator(wanted) => {
                    let items = items.iter().map(|item| self.matching(item));
                    format!("[{}]", Vec::from_iter(items).join(", "))
                }
                scalar => self.json(scalar),
            };
        };

        match fields.iter().next() {
            None => "present".to_owned(),
            Some((name, _)) if name == "$any" => "present".to_owned(),
            Some((name, bound)) if name.starts_with('$') => {
                let comparison = COMPARISONS.iter().find(|(operator, _)| operator == name);
                let words = match comparison {
                    Some((_, words)) if fields.len() == 1 => *words,
                    _ => values::UNKNOWN,
                };
                format!("{words} {}", self.json(bound))
            }
            Some(_) => format!("an object where {}", self.clauses(&pattern::conditions(wanted))),
        }
    }

    /// Joins conditions, as in `data.prefix is "" and data.more is absent`.
    pub(super) fn clauses(&self, conditions: &[Condition]) -> String {
        let parent = |condition: &Condition| {
            path(condition.path.split_last().map_or(&[], |(_, parent)| parent))
        };
        let are_alike = |one: &Condition, next: &Condition| {
            one.pattern == next.pattern && parent(one) == parent(next)
        };

        let mut clauses = Vec::new();
        for alike in conditions.chunk_by(are_alike) {
            let parent = parent(&alike[0]);
            if alike.len() < MIN_ALIKE || parent.is_empty() {
                let clause = |it: &Condition| format!("{} is {}", path(&it.path), self.demand(it));
                clauses.extend(alike.iter().map(clause));
                continue;
            }

            let names = alike.iter().filter_map(|condition| condition.path.last());
            let names = Vec::from_iter(names.map(|name| values::string(name))).join(", ");
            clauses.push(format!("each of {names} in {parent} is {}", self.demand(&alike[0])));
        }
        clauses.join(" and ")
    }

    /// Completes the sentence "The entry …", or "The member …".
    pub(super) fn predicate(&self, wanted: &Value) -> String {
        let conditions = pattern::conditions(wanted);
        if conditions.iter().any(|condition| condition.path.is_empty()) {
            return format!("is {}", self.matching(wanted));
        }

        let field = |it: &Condition| {
            let is_exact = !it.pattern.is_null() && !it.pattern.is_object();
            format!("{} {}{}", path(&it.path), if is_exact { "= " } else { "" }, self.demand(it))
        };
        format!("has {}", Vec::from_iter(conditions.iter().map(field)).join(", "))
    }

    /// Says what a condition demands of its field.
    fn demand(&self, condition: &Condition) -> String {
        let Condition { path, pattern } = condition;
        // In the value of an entry, and as a state in an event, null does not mean absent.
        let is_in_value = condition.is_in_value();
        let has_null =
            is_in_value || path.last().is_some_and(|name| name == "from" || name == "to");
        match pattern {
            Value::Null if has_null => "null".to_owned(),
            Value::Number(_) if is_in_value => pattern.to_string(),
            _ => self.matching(pattern),
        }
    }
}

/// Returns a path such as `data.heartbeats["127.0.0.1:9001"]`.
fn path(names: &[String]) -> String {
    let mut path = String::new();
    for name in names {
        let is_word = name.starts_with(|letter: char| letter.is_ascii_alphabetic())
            && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_');
        if !is_word || path.ends_with("localData") {
            path += &format!("[{}]", values::string(name));
        } else if path.is_empty() {
            path += name;
        } else {
            path += &format!(".{name}");
        }
    }
    path
}
