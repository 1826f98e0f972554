//! An instance of a service, as operators see it.

use serde::{Deserialize, Serialize};

use super::address::MAX_LABEL;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum InstanceState {
    Passing,
    /// The instance has lost its key although nobody stopped it.
    Failing,
    /// A value without an address has replaced the instance.
    Maintenance,
    Deregistered,
    /// The instance's health is unknown, because this agent has lost the instance's host.
    Unreachable,
}

impl InstanceState {
    pub(crate) const ALL: [Self; 5] =
        [Self::Passing, Self::Failing, Self::Maintenance, Self::Deregistered, Self::Unreachable];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Failing => "failing",
            Self::Maintenance => "maintenance",
            Self::Deregistered => "deregistered",
            Self::Unreachable => "unreachable",
        }
    }
}

/// An element of `GET /services`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Instance {
    pub(crate) key: String,
    pub(crate) service: String,
    pub(crate) instance: String,
    pub(crate) address: Option<String>,
    /// A string, because a client may meet an agent that has more states.
    pub(crate) state: String,
    pub(crate) served: bool,
    pub(crate) host: String,
    /// When the state last changed, in Unix seconds.
    pub(crate) since: u64,
    /// The seconds since then, by the agent's clock.
    pub(crate) age: u64,
    pub(crate) detail: String,
}

impl Instance {
    /// The state and its reason as a sentence, for logs and errors.
    pub(crate) fn summary(&self) -> String {
        let Self { key, host, state, detail, .. } = self;
        let state =
            if state == InstanceState::Maintenance.name() { "in maintenance" } else { state };
        let separator = if detail.is_empty() { "" } else { ": " };
        format!("{} on {host} is {state}{separator}{detail}", key.escape_debug())
    }
}

/// The response to `DELETE /hosts/ID`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Retirement {
    /// The number of instances that the host has, unless it was retired before.
    pub(crate) instances: usize,
    /// The host is still a live member, so its instances stay until it is lost.
    pub(crate) live: bool,
    /// No member or instance has this id.
    #[serde(default)]
    pub(crate) unknown: bool,
    /// The id of a host that resembles the unknown host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) similar: Option<String>,
}

/// Whether a value marks its key as being in maintenance, whatever the key held before.
pub(crate) fn is_maintenance(value: &serde_json::Value) -> bool {
    value == "maintenance"
}

/// Splits a key into the names of the service and of the instance.
pub(super) fn names(key: &str) -> (&str, &str) {
    key.rsplit_once('/').unwrap_or((key, ""))
}

/// Says which part of a key no DNS query can name, if there is one.
pub(crate) fn dns_problem(key: &str) -> Option<String> {
    let is_label = |label: &str| {
        let is_allowed = |c: char| matches!(c, 'a'..='z' | '0'..='9' | '-' | '_');
        (1..=MAX_LABEL).contains(&label.len())
            && label.chars().all(is_allowed)
            && !label.starts_with('_')
    };
    let label = key.split('/').find(|label| !is_label(label))?;

    let is_listed = key.contains('/') && names(key).0.split('/').all(is_label);
    let effect =
        if is_listed { "this instance has no name of its own" } else { "no query finds it" };
    Some(format!("{label:?} cannot be part of a DNS name, so {effect}; use a-z, 0-9 and -"))
}

/// A rounded time such as `40 s` or `2 min`.
pub(crate) fn duration_text(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        _ => format!("{} h", seconds / 3_600),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_dns_cannot_name_is_explained() {
        assert_eq!(dns_problem("api/v2/host-0"), None);
        for key in ["Api/a", "my.api/a", "_api/a", "api//a", "API"] {
            assert!(dns_problem(key).unwrap().contains("no query finds it"), "{key}");
        }
        assert!(dns_problem("api/10.0.0.1").unwrap().contains("no name of its own"));
    }
}
