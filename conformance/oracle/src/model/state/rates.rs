//! When the node last probed each address and host, for the limits of chapter 7.

use std::collections::BTreeMap;

use super::me::Me;
use super::members::Members;
use crate::MessageKind;
use crate::model::freedoms::{CATCH_UP, DEAD_AS_STRANGER, PERIODIC_PROBE_COUNTS};
use crate::model::time::{NEVER, Time};

#[derive(Clone, Default)]
pub struct Rates {
    /// When the node sent its last GOSSIP with a `pingId`.
    last_gossip: Option<Time>,
    /// When it sent the last such GOSSIP that can only have been periodic.
    last_periodic: Option<Time>,
    /// The latest probes of each address.
    probed: BTreeMap<String, Vec<(Time, MessageKind)>>,
    /// The last probe of each host, excluding probes of seeds.
    host_probed: BTreeMap<String, Time>,
    /// The last such probe while the host had no listed member.
    stranger_probed: BTreeMap<String, Time>,
}

/// The probes of one address in the last half `gossipInterval`.
pub struct LatestProbes {
    pub count: usize,
    /// Whether one of them can have been the periodic GOSSIP.
    pub has_periodic: bool,
}

pub fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Whether MGP1-DIS-006 applies to the address, however the node counts DEAD members.
fn is_stranger(me: &Me, members: &Members, address: &str) -> bool {
    let mut listed = members.both().into_iter().flat_map(|list| list.keys());
    !me.config().is_seed(address) && !listed.any(|other| host(other) == host(address))
}

impl Rates {
    pub fn last_gossip(&self) -> Time {
        self.last_gossip.unwrap_or(NEVER)
    }

    pub fn last_periodic(&self) -> Time {
        self.last_periodic.unwrap_or(NEVER)
    }

    /// The time of the last probe that can keep the node from probing the address.
    pub fn last_limiting_probe(&self, me: &Me, members: &Members, address: &str) -> Time {
        let last = self.probed.get(address).and_then(|probes| probes.last());
        let own = PERIODIC_PROBE_COUNTS.allows(last.map_or(NEVER, |(time, _)| *time));

        let mut live = DEAD_AS_STRANGER.allows(members.live());
        let has_member =
            live.any(|(other, _)| host(other) == host(address) && members.was_live(other));
        if has_member || me.config().is_seed(address) {
            return own;
        }
        own.max(self.host_probed.get(host(address)).copied().unwrap_or(NEVER))
    }

    /// Whether a periodic GOSSIP at this time would not be too early.
    pub fn may_be_periodic(&self, me: &Me, time: Time) -> bool {
        let interval = me.config().gossip_interval;
        // The period may be 10 % shorter than `gossipInterval`.
        10 * (time - self.last_periodic() + 1).min(interval) >= 9 * interval
            || CATCH_UP.allows(time - me.resumed() < 2 * interval)
    }

    pub fn latest_probes(&self, me: &Me, address: &str) -> LatestProbes {
        let probes = self.probed.get(address).map_or(&[][..], Vec::as_slice);
        // A GOSSIP just before the last known periodic one cannot have been periodic too.
        let may_be_periodic = |(time, kind): &(Time, MessageKind)| {
            kind.is_gossip()
                && (Some(*time) == self.last_periodic || self.may_be_periodic(me, *time))
        };
        LatestProbes { count: probes.len(), has_periodic: probes.iter().any(may_be_periodic) }
    }

    /// The last probe of the address's host, if MGP1-DIS-006 applied to that probe and applies now.
    pub fn last_probe_of_stranger(
        &self,
        me: &Me,
        members: &Members,
        address: &str,
    ) -> Option<Time> {
        let last = *self.stranger_probed.get(host(address))?;
        is_stranger(me, members, address).then_some(last)
    }

    /// Notes a GOSSIP with a `pingId` that has no other reason than MGP1-DIS-001.
    pub fn note_periodic(&mut self, me: &Me) {
        self.last_periodic = Some(me.now());
    }

    pub fn note_probe_of_address(&mut self, me: &Me, to: &str, kind: MessageKind) {
        if kind.is_gossip() {
            self.last_gossip = Some(me.now());
        }
        let probes = self.probed.entry(to.to_owned()).or_default();
        probes.retain(|(time, _)| me.now() - time < me.config().half_interval());
        probes.push((me.now(), kind));
    }

    pub fn note_probe_of_host(&mut self, me: &Me, members: &Members, to: &str) {
        if !me.config().is_seed(to) {
            self.host_probed.insert(host(to).to_owned(), me.now());
        }
        if is_stranger(me, members, to) {
            self.stranger_probed.insert(host(to).to_owned(), me.now());
        }
    }
}
