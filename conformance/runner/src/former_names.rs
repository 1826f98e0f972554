//! The names that methods of the harness had in earlier releases.

use std::time::Duration;

use serde_json::Value;
use simulation::time::Micros;

use crate::cases::Declaration;
use crate::cluster::Cluster;
use crate::udp::{Behaviour, Node, Pacer, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

#[doc(hidden)]
impl UdpPeer {
    pub fn send_bytes(&self, bytes: &[u8]) {
        self.send_frame(bytes)
    }

    pub fn send_unsealed(&self, bytes: &[u8]) {
        self.send_raw(bytes)
    }

    pub fn mark(&self) -> usize {
        self.received_count()
    }

    pub fn probe(&self, kind: &str, data: Value) -> Result<ReceivedDatagram, CaseError> {
        self.probe_and_wait(kind, data)
    }

    pub fn answer(&self, id: &str) -> Result<ReceivedDatagram, CaseError> {
        self.wait_for_answer(id)
    }

    pub fn ask(&self, request: impl Fn() -> String) -> Result<ReceivedDatagram, CaseError> {
        self.fetch_sync_response(request)
    }

    pub fn response(
        &self,
        prefix: &str,
        seen: usize,
        timeout: Duration,
    ) -> Option<ReceivedDatagram> {
        self.wait_for_sync_response(prefix, seen, timeout)
    }

    pub fn request_entry(&self, key: &str) -> String {
        self.send_entry_request(key)
    }

    pub fn read(&self, key: &str) -> Result<Option<Value>, CaseError> {
        self.fetch_entry(key)
    }

    pub fn entry(&self, key: &str, prefix: &str, seen: usize) -> Result<Option<Value>, CaseError> {
        self.wait_for_entry(key, prefix, seen)
    }

    pub fn change(&self, change: impl FnOnce(&mut Behaviour)) {
        self.configure(change)
    }

    pub fn heartbeats(&self) -> Result<ReceivedDatagram, CaseError> {
        self.fetch_heartbeats()
    }

    pub fn is_member(&self) -> Result<bool, CaseError> {
        self.ask_if_member()
    }

    pub fn sees_alive(&self, other: &Self) -> Result<bool, CaseError> {
        self.ask_if_alive(other)
    }

    pub fn has_entry(&self, message: &ReceivedDatagram, key: &str) -> bool {
        self.wait_for_entry_with(message, key)
    }

    pub fn message(&self, kind: &str, data: Value) -> Value {
        self.build_message(kind, data)
    }
}

#[doc(hidden)]
impl ReceivedDatagram {
    pub fn sent(&self) -> u64 {
        self.sent_at()
    }
}

#[doc(hidden)]
impl UdpHarness<'_> {
    pub fn member(&self, id: &str, node: &Node) -> Result<UdpPeer, CaseError> {
        self.join_member(id, node)
    }

    pub fn members(&self, ids: &[&str], node: &Node) -> Result<Vec<UdpPeer>, CaseError> {
        self.join_members(ids, node)
    }
}

#[doc(hidden)]
impl Pacer {
    pub fn within(&self, millis: u64, condition: impl FnMut() -> bool) -> Result<bool, CaseError> {
        self.wait_until(millis, condition)
    }
}

#[doc(hidden)]
impl Cluster<'_> {
    pub fn must(
        &self,
        holds: bool,
        requirement: &str,
        expected: &str,
        actual: &str,
    ) -> Result<(), CaseError> {
        self.expect_that(holds, requirement, expected, actual)
    }

    pub fn gather(&mut self, when: &str) -> Result<(), CaseError> {
        self.expect_all_alive(when)
    }

    pub fn agree(&mut self, requirement: &str, key: &str, value: Value) -> Result<(), CaseError> {
        self.expect_convergence(requirement, key, value)
    }

    pub fn agree_within(
        &mut self,
        within: Micros,
        requirement: &str,
        key: &str,
        value: Value,
    ) -> Result<(), CaseError> {
        self.expect_convergence_within(within, requirement, key, value)
    }

    pub fn until(
        &mut self,
        limit: Micros,
        goal: impl FnMut(&mut Self) -> Result<bool, CaseError>,
    ) -> Result<Option<Micros>, CaseError> {
        self.run_until(limit, goal)
    }

    pub fn run(&mut self, time: Micros) -> Result<(), CaseError> {
        self.run_for(time)
    }
}

#[doc(hidden)]
impl Declaration {
    pub fn optional(self) -> Self {
        self.may_skip_or_warn()
    }

    pub fn conditional(self) -> Self {
        self.may_skip()
    }
}
