//! The addresses of removed members, which a node still probes (MGP1-LIV-016, MGP1-LIV-017).

use alloc::collections::BTreeMap;
use core::net::SocketAddr;

use super::Member;
use crate::protocol::parameters::{Parameters, count};
use crate::protocol::time::{Millis, Mono};

/// What is left of a removed member.
#[derive(Debug, Clone, Copy)]
struct Removed {
    since: Mono,
    has_left: bool,
    /// How long it had been running at its removal. Unknown for a member of a previous run.
    uptime: Option<Millis>,
}

#[derive(Debug)]
pub(super) struct Remembered {
    removed: BTreeMap<SocketAddr, Removed>,
    limit: usize,
    retention: Millis,
}

impl Remembered {
    pub(super) fn new(parameters: &Parameters) -> Self {
        Self {
            removed: BTreeMap::new(),
            limit: count(parameters.max_members),
            retention: parameters.remembered_retention(),
        }
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = &SocketAddr> {
        self.removed.keys()
    }

    /// Remembers a member that is being removed. A full list forgets its oldest address.
    pub(super) fn add(&mut self, address: SocketAddr, member: &Member, now: Mono) {
        if self.removed.len() >= self.limit
            && let Some((&oldest, _)) = self.removed.iter().min_by_key(|(_, member)| member.since)
        {
            self.removed.remove(&oldest);
        }

        let uptime = Some(member.age(now));
        self.removed.insert(address, Removed { since: now, has_left: member.has_left(), uptime });
    }

    /// Remembers the members of a previous run as if they had just been removed.
    pub(super) fn restore(&mut self, addresses: &[SocketAddr], now: Mono) {
        let member = Removed { since: now, has_left: false, uptime: None };
        self.removed.extend(addresses.iter().take(self.limit).map(|address| (*address, member)));
    }

    pub(super) fn forget(&mut self, address: SocketAddr) {
        self.removed.remove(&address);
    }

    pub(super) fn expire(&mut self, now: Mono) {
        self.removed.retain(|_, member| now.since(member.since) < self.retention);
    }

    /// Whether any of these members was removed without having left.
    pub(super) fn may_be_running(&self) -> bool {
        self.removed.values().any(|member| !member.has_left)
    }

    /// How long the members that have not left would have been running by now, where that is known.
    pub(super) fn ages(&self, now: Mono) -> impl Iterator<Item = Millis> {
        let staying = self.removed.values().filter(|member| !member.has_left);
        staying.filter_map(move |member| Some(member.uptime? + now.since(member.since)))
    }
}
