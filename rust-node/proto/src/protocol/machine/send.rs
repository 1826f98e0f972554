//! PROBE of chapter 1, and the other ways in which messages and entries leave this node.

use alloc::sync::Arc;
use core::net::SocketAddr;

use super::Machine;
use crate::prelude::*;
use crate::protocol::broadcast::Source;
use crate::protocol::outbox::LeaseFields;
use crate::protocol::probes::Host;
use crate::wire::{Data, Entry, Type};

impl Machine {
    /// Probes an address, unless the node there uses version 0 (MGP1-LEG-006). Returns whether a
    /// probe was sent.
    pub(super) fn probe(&mut self, address: SocketAddr) -> bool {
        if self.members.is_legacy(address) {
            return false;
        }
        self.probe_v1(address)
    }

    /// Probes an address that is known to use version 1, within the rate limits of chapter 7.
    pub(super) fn probe_v1(&mut self, address: SocketAddr) -> bool {
        if address == self.config.address {
            return false;
        }

        let is_known = self.members.has_host(address.ip()) || self.config.seeds.contains(&address);
        let host = if is_known { Host::Trusted } else { Host::Unknown };

        let allowed = self.probes.admit(address, host, self.now.mono);
        if allowed {
            self.send_probe(address);
        }
        allowed
    }

    /// Sends a probe without checking the rate limits: a GOSSIP to a live member, and a PING to
    /// any other address.
    pub(super) fn send_probe(&mut self, address: SocketAddr) {
        let ping_id = self.probes.start(address, self.now, &mut self.random);
        let mut data = Data { ping_id: Some(ping_id), ..Data::default() };
        let mut kind = Type::Ping;
        if self.members.is_live(address) {
            kind = Type::Gossip;
            self.one_way_links.probed(address, self.now.mono);
            data.heartbeats = Some(self.members.heartbeats(self.now.mono, None));
            data.local_data = self.broadcasts.recent(&self.store, self.now.wall);
        }
        self.send(&[address], kind, data);
    }

    /// Probes a live member with these entries instead of the recent ones, so that its answer
    /// confirms them. With keys, they take the place of the heartbeats (MGP1-SEA-002).
    pub(super) fn probe_with(&mut self, member: SocketAddr, entries: &[Arc<Entry>]) {
        let now = self.now.mono;
        if entries.is_empty() {
            self.probe(member);
            return;
        }
        if !self.probes.admit(member, Host::Trusted, now) {
            return;
        }

        let ping_id = self.probes.start(member, self.now, &mut self.random);
        let data = Data {
            ping_id: Some(ping_id.clone()),
            heartbeats: self.keyring().is_none().then(|| self.members.heartbeats(now, None)),
            local_data: Some(entries.to_vec()),
            ..Data::default()
        };
        let carried = self.send(&[member], Type::Gossip, data);
        self.witnesses.probed(ping_id, carried);
    }

    /// Probes the candidates whose turn it is (MGP1-LIV-015).
    pub(super) fn probe_candidates(&mut self) {
        for address in self.candidates.take_due() {
            let sent = self.probe(address);
            if sent {
                self.candidates.probed(address, self.now.mono);
            } else {
                self.candidates.requeue(address);
            }
        }
    }

    /// The receivers of a broadcast. During the handoff, one of them can confirm this node's writes.
    pub(super) fn broadcast_targets(&mut self) -> Vec<SocketAddr> {
        let needs_senior = self.has_handoff() && !self.store.unconfirmed.is_empty();
        let seniors = if needs_senior { self.live_seniors() } else { Vec::new() };
        self.members.broadcast_targets_with_one_of(&seniors, &mut self.random)
    }

    /// Makes a new entry recent, and queues it for broadcast unless it came by SYNC.
    pub(super) fn spread(&mut self, entry: Arc<Entry>, source: Source) {
        self.broadcasts.add_recent(Arc::clone(&entry), source, self.now.mono);
        match source {
            Source::Gossip if self.members.live().is_empty() => {
                self.broadcasts.add_while_alone(entry, &self.store, self.now.wall);
            }
            Source::Gossip => self.broadcasts.add(entry),
            Source::Sync => {}
        }
    }

    /// Sends a message to each address. Returns the entries that fit.
    pub(super) fn send(&mut self, to: &[SocketAddr], kind: Type, data: Data) -> Vec<Arc<Entry>> {
        // A broadcast needs no `leases`, because its writers were alive a moment ago.
        let entries = match &data.local_data {
            Some(entries) if data.ping_id.is_some() => entries.as_slice(),
            _ => &[],
        };
        let leases = self.lease_fields(entries);
        self.outbox.send(&self.config, self.now.wall, to, kind, data, leases)
    }

    /// The lease fields for a message with these entries (MGP1-LEA-004).
    pub(super) fn lease_fields(&self, entries: &[Arc<Entry>]) -> LeaseFields {
        let registrations = entries.iter().filter(|entry| entry.registered);
        let ids = registrations.map(|entry| entry.source_node.as_str()).collect();
        LeaseFields {
            own: self.leases.advertised(),
            writers: self.leases.describe(&ids, self.is_synchronized(), self.now.mono),
        }
    }
}
