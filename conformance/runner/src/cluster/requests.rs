//! What a test case asks of one node: writes, reads and datagrams from outside the cluster.

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::{Cluster, DatagramInFlight};
use crate::verdict::CaseError;

impl Cluster<'_> {
    /// Writes a key at a node.
    ///
    /// # Errors
    /// [`CaseError`], also if the node refuses the write.
    pub fn set(
        &mut self,
        node: usize,
        key: &str,
        value: impl Into<Value>,
    ) -> Result<(), CaseError> {
        self.expect_accepted(node, "set", json!({"key": key, "value": value.into()}))
    }

    /// Registers a key at a node.
    pub fn register(
        &mut self,
        node: usize,
        key: &str,
        value: impl Into<Value>,
    ) -> Result<(), CaseError> {
        let body = json!({"key": key, "value": value.into(), "registered": true});
        self.expect_accepted(node, "set", body)
    }

    /// Deletes a key at a node.
    pub fn delete(&mut self, node: usize, key: &str) -> Result<(), CaseError> {
        self.expect_accepted(node, "delete", json!({"key": key}))
    }

    /// Works like [`Self::command`], but a refusal violates MGP1-STO-005.
    fn expect_accepted(&mut self, node: usize, op: &str, body: Value) -> Result<(), CaseError> {
        match self.command(node, op, body.clone())? {
            None => Ok(()),
            Some(reason) => {
                let actual = format!("{}: {op} {body} refused: {reason}", self.nodes[node].id);
                Err(CaseError::violated("MGP1-STO-005", "the write is accepted", actual))
            }
        }
    }

    /// Writes, deletes or leaves, as [`AdapterNode::command`]. Returns the reason of a refusal.
    ///
    /// [`AdapterNode::command`]: crate::virtual_time::AdapterNode::command
    pub fn command(
        &mut self,
        node: usize,
        op: &str,
        body: Value,
    ) -> Result<Option<String>, CaseError> {
        if body["key"].is_string() {
            self.log_write(node, &body);
        }
        self.call(node, |machine, adapter, now| machine.command(adapter, now, op, body))
    }

    /// The entry that a reader of that node sees, or null.
    pub fn get(&mut self, node: usize, key: &str) -> Result<Value, CaseError> {
        Ok(self.ask(node, "get", json!({"key": key}))?["entry"].take())
    }

    /// The state of a running node.
    pub fn state(&mut self, node: usize) -> Result<Value, CaseError> {
        self.ask(node, "state", json!({}))
    }

    pub(super) fn ask(&mut self, number: usize, op: &str, body: Value) -> Result<Value, CaseError> {
        let now = self.clocks(number);
        let node = &self.nodes[number];
        let machine = node
            .machine
            .as_ref()
            .ok_or_else(|| CaseError::Invalid(format!("{} is down", node.id)))?;
        Ok(machine.ask(self.adapter, now, op, body)?)
    }

    /// Delivers a datagram from outside the cluster, from any source address.
    pub fn deliver(&mut self, from: SocketAddr, to: usize, bytes: &[u8]) -> Result<(), CaseError> {
        self.log_input(from, to, bytes);
        self.arrive(from, to, DatagramInFlight::Foreign(bytes.to_vec()))
    }

    /// Delivers a datagram to a running node. Describes the node's reaction, unless the node only
    /// rejects the datagram.
    pub(crate) fn reaction_to(
        &mut self,
        from: SocketAddr,
        to: usize,
        bytes: &[u8],
    ) -> Result<Option<String>, CaseError> {
        self.log_input(from, to, bytes);
        let mut reaction = None;
        self.call(to, |machine, adapter, now| {
            let effects = machine.datagram(adapter, now, from, bytes)?;
            let outcome = json!(effects.outcome);
            let sent = effects.sent.len();
            let events = json!(effects.events);
            // Other events only repeat the state, which the caller has to check.
            let is_report =
                |event: &Value| event["event"] == "idConflict" || event["event"] == "clockSkew";
            let has_reported = effects.events.iter().any(is_report);
            if outcome["verdict"] == "accepted" || sent > 0 || has_reported {
                reaction = Some(format!(
                    "the outcome {outcome}, {sent} datagrams, and the events {events}"
                ));
            }
            Ok(effects)
        })?;
        Ok(reaction)
    }
}
