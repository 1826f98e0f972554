//! Describes instances and their states for operators.

use super::lifecycle::Phase;
use super::{Catalog, Host, REMEMBER, Record, Verdict, with_prefix};
use crate::agent::services::instance::names;
use crate::agent::services::{Address, Cause, CheckStatus, Instance, InstanceState, duration_text};

impl Catalog {
    /// The instances whose keys start with `prefix`, ordered by key.
    pub(in crate::agent::services) fn instances(&self, prefix: &str, now: u64) -> Vec<Instance> {
        // The store has the instances of a retired host for a day, so `forget` cannot drop them.
        let is_old = |record: &Record| {
            record.is_in(InstanceState::Deregistered) && record.since + REMEMBER <= now
        };
        let listed = with_prefix(&self.records, prefix).filter(|(_, record)| !is_old(record));
        listed.filter_map(|(key, _)| self.instance(key, now)).collect()
    }

    /// Returns `None` if the instance is unknown, or has not been evaluated yet.
    pub(in crate::agent::services) fn instance(&self, key: &str, now: u64) -> Option<Instance> {
        let record = self.records.get(key)?;
        let verdict = record.verdict?;
        let (service, instance) = names(key);

        Some(Instance {
            key: key.to_owned(),
            service: service.to_owned(),
            instance: instance.to_owned(),
            address: record.about.address.as_ref().map(Address::to_string),
            state: verdict.state.name().to_owned(),
            served: verdict.is_served && record.about.address.is_some(),
            host: record.about.entry.source_node.clone(),
            since: record.since,
            age: now.saturating_sub(record.since),
            detail: self.detail(key, record, verdict, now),
        })
    }

    /// Says why an instance is in its state, and why it is served although it is not passing.
    fn detail(&self, key: &str, record: &Record, verdict: Verdict, now: u64) -> String {
        let reason = match (record.phase, &record.marker, self.host(record)) {
            (Phase::Passing, ..) => {
                let problem = record.about.address.as_ref().and_then(Address::problem);
                return problem.unwrap_or_default();
            }
            (Phase::Maintenance, Some(marker), _) => {
                format!("{} set the key to {:.80}", marker.source_node, marker.value.as_str())
            }
            (Phase::Stopped, ..) if record.predates(&self.replaced) => {
                "its host was retired".to_owned()
            }
            (Phase::Stopped, ..) => "the key was deleted".to_owned(),
            (.., Host::Live) => self.explain_failure(key, record),
            (.., Host::OneWay) => "its agent sends gossip but receives none".to_owned(),
            (.., Host::Retired) => "its host was retired".to_owned(),
            (.., Host::Left) => "its agent left the cluster".to_owned(),
            (.., Host::Dead { last_heard }) => {
                let silence = duration_text(now.saturating_sub(last_heard));
                format!("its agent is DEAD, last heard from {silence} ago")
            }
            (.., Host::Unknown) => {
                "its agent is down, or has no direct link to this agent".to_owned()
            }
        };

        match record.phase {
            _ if !verdict.is_served => reason,
            Phase::Leased => reason + "; served until its lease expires",
            _ => reason + "; served because most peers were lost at once",
        }
    }

    /// Says why an instance has no key although its host is live.
    fn explain_failure(&self, key: &str, record: &Record) -> String {
        if let Some(status) = self.statuses.get(key).and_then(|entry| CheckStatus::of(entry)) {
            return status.failure;
        }

        let restart = "its agent restarted, and it has not registered again";
        record.about.cause.map_or(restart, Cause::explanation).to_owned()
    }
}
