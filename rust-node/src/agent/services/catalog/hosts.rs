//! Follows the hosts on which instances depend, and says what retiring a host affects.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::lifecycle::Phase;
use super::{Catalog, Host, MemberHost, Outdated, Record};
use crate::agent::services::partition::{Outage, Peer};
use crate::agent::services::{Address, InstanceState, Retirement, similar_host};
use mumbai_gossip::State;

impl Catalog {
    /// Applies the member list and the current outage.
    pub(in crate::agent::services) fn set_peers(
        &mut self,
        peers: &[Peer],
        outage: Option<&Outage>,
        now: u64,
    ) {
        self.starts.clear();
        for peer in peers {
            let started = self.starts.entry(peer.id.clone()).or_default();
            *started = peer.started.max(*started);
        }

        let hosts = self.updated_hosts(peers, now);
        let lost = outage.iter().flat_map(|outage| outage.peers.keys().cloned()).collect();
        let old_hosts = mem::replace(&mut self.hosts, hosts);
        let old_lost = mem::replace(&mut self.lost, lost);

        let ids = old_hosts.keys().chain(self.hosts.keys());
        let mut changed = &old_lost ^ &self.lost;
        changed.extend(ids.filter(|id| old_hosts.get(*id) != self.hosts.get(*id)).cloned());
        self.reconsider(&changed);
    }

    /// The state of each host. A host that is listed at several addresses gets its best state.
    fn updated_hosts(&self, peers: &[Peer], now: u64) -> BTreeMap<String, Host> {
        let mut hosts = BTreeMap::new();
        for peer in peers {
            let host = match (peer.state, self.hosts.get(&peer.id)) {
                (State::Dead, _) if peer.has_departed => Host::Left,
                (State::Dead, Some(dead @ Host::Dead { .. })) => *dead,
                (State::Dead, _) => {
                    Host::Dead { last_heard: now.saturating_sub(peer.silence.as_secs()) }
                }
                _ if peer.is_one_way => Host::OneWay,
                _ => Host::Live,
            };
            let best = hosts.entry(peer.id.clone()).or_insert(host);
            *best = host.min(*best);
        }

        // The member list forgets a host after a minute, but its instances still need explaining.
        for (id, host) in &self.hosts {
            if !hosts.contains_key(id) && !host.is_member() {
                hosts.insert(id.clone(), *host);
            }
        }
        hosts
    }

    /// Replaces the retired hosts. Call [`set_peers`](Self::set_peers) first.
    pub(in crate::agent::services) fn set_retired(&mut self, retired: BTreeSet<String>) {
        // The note of a retirement expires after a day, but that does not bring the host back.
        for id in self.retired.difference(&retired) {
            if !self.is_live(id) {
                self.hosts.insert(id.clone(), Host::Retired);
            }
        }

        let before = mem::replace(&mut self.retired, retired);
        self.reconsider(&(&before ^ &self.retired));
    }

    pub(in crate::agent::services) fn set_replaced(&mut self, replaced: &BTreeMap<String, u64>) {
        if self.replaced != *replaced {
            self.replaced = replaced.clone();
            self.outdated = Outdated::All;
        }
    }

    /// Makes the next evaluation take another look at the instances of these hosts.
    fn reconsider(&mut self, hosts: &BTreeSet<String>) {
        if hosts.is_empty() {
            return;
        }

        for (key, record) in &self.records {
            let host = &record.about.entry.source_node;
            if hosts.contains(host) {
                self.outdated.add(key);
                if self.lost.contains(host) && record.phase.is_missing() {
                    self.questions.insert(key.clone());
                }
            }
        }
    }

    /// What retiring a host affects.
    pub(in crate::agent::services) fn retirement(
        &self,
        id: &str,
        members: &[MemberHost],
    ) -> Retirement {
        let is_affected = |record: &&Record| {
            record.host_id().is_some_and(|host| host == id)
                && !record.is_in(InstanceState::Deregistered)
                && !record.is_in(InstanceState::Maintenance)
        };
        let instances = self.records.values().filter(is_affected).count();

        let hosts = self.known_hosts(members);
        let unknown = hosts.iter().all(|(known, _)| *known != id);
        let similar = if unknown { similar_host::find(id, &hosts) } else { None };

        Retirement {
            instances,
            live: self.is_live(id),
            unknown,
            similar: similar.map(str::to_owned),
        }
    }

    /// Each host with each of its addresses. Lost hosts come first, as the likelier ones to retire.
    fn known_hosts<'a>(&'a self, members: &'a [MemberHost]) -> Vec<(&'a str, Option<&'a str>)> {
        let members = members.iter().map(|host| (host.id.as_str(), Some(host.ip.as_str())));
        let writers = self.records.values().filter_map(|record| {
            Some((record.host_id()?.as_str(), record.about.address.as_ref().map(Address::host)))
        });
        let others = self.hosts.keys().chain(&self.lost).map(|id| (id.as_str(), None));

        let mut hosts: Vec<_> = members.chain(writers).chain(others).collect();
        hosts.sort_by_cached_key(|(id, _)| self.is_live(id));
        hosts
    }

    /// The hosts of the outage whose instances were deleted, once the outage has no instance left.
    /// Retiring them earlier could end the partition, and drop the instances that remain.
    pub(in crate::agent::services) fn emptied_hosts(&self) -> BTreeSet<String> {
        if self.lost.is_empty() {
            return BTreeSet::new();
        }

        let is_lost = |id: &String| self.lost.contains(id) && !self.is_live(id);
        let on_lost_hosts =
            || self.records.values().filter(|record| record.host_id().is_some_and(is_lost));
        if on_lost_hosts().any(|record| record.is_in(InstanceState::Unreachable)) {
            return BTreeSet::new();
        }

        let deleted = on_lost_hosts().filter(|record| record.phase == Phase::Stopped);
        deleted.filter_map(Record::host_id).cloned().collect()
    }
}
