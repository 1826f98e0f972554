//! Keeps an adapter's wrong events from being blamed on its nodes.
//!
//! A cluster knows the members and the initial sync of each node only from its events, because the
//! state is too large to read after every call. A failed check therefore counts against a node only
//! if the states agree with the events.

use std::collections::BTreeSet;

use serde_json::Value;

use super::Cluster;
use crate::implementation::AdapterError;
use crate::journal::unlisted;
use crate::verdict::CaseError;

/// How often a node's state is read to confirm its events before any check has failed. A mistake in
/// an adapter repeats itself, so it shows in the first few events.
const SPOT_CHECKS: usize = 4;

/// Whether a check can fail because of this event, even if a later event undoes it.
pub(super) fn is_incriminating(event: &Value) -> bool {
    event["to"] == "SUSPECT" || event["to"] == "DEAD" || event["event"] == "synchronized"
}

impl Cluster<'_> {
    /// Compares a node's events with its state, and keeps a difference for [`Self::check_events`].
    pub(super) fn spot_check_events(&mut self, node: usize) -> Result<(), CaseError> {
        if self.wrong_events.is_none() && self.nodes[node].spot_checks < SPOT_CHECKS {
            self.nodes[node].spot_checks += 1;
            self.wrong_events = self.compare_events(node)?;
        }
        Ok(())
    }

    /// Returns an error of the adapter if its events contradict, or have contradicted, its state.
    pub(super) fn check_events(&mut self) -> Result<(), CaseError> {
        for node in self.running() {
            if self.wrong_events.is_none() {
                self.wrong_events = self.compare_events(node)?;
            }
        }
        self.wrong_events.clone().map_or(Ok(()), |error| Err(error.into()))
    }

    fn compare_events(&mut self, number: usize) -> Result<Option<AdapterError>, CaseError> {
        let state = unlisted(|| self.state(number))?;
        let node = &self.nodes[number];
        let difference = |subject: &str, reported: Value, actual: &Value| {
            (reported != *actual).then(|| AdapterError::WrongEvents {
                events: format!("events by which {subject} of {} is {reported}", node.id),
                state: format!("it is {actual} at {} ms", self.clock.now().as_millis()),
            })
        };

        let listed = state["members"].as_object().into_iter().flatten();
        let listed = listed.filter_map(|(address, _)| address.parse().ok());
        let addresses = BTreeSet::from_iter(node.members.keys().copied().chain(listed));
        let of_members = addresses.iter().find_map(|address| {
            let actual = &state["members"][address.to_string()]["state"];
            difference(
                &format!("the member {address}"),
                node.members.get(address).cloned().into(),
                actual,
            )
        });

        let synchronized = state.get("synchronized").filter(|field| field.is_boolean());
        let of_sync = synchronized
            .and_then(|actual| difference("`synchronized`", node.is_synchronized.into(), actual));
        Ok(of_members.or(of_sync))
    }
}
