//! Checks how often a node probes each address and each host (MGP1-DIS-005 and MGP1-DIS-006).

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;

use crate::verdict::{MessageKind, Violation};

/// For how many `gossipInterval`s a probe is kept.
const KEPT_INTERVALS: u64 = 4;
/// The most probes of one address in that time: one for each half interval, and five periodic
/// GOSSIPs, because MGP1-DIS-001 allows one per interval.
const MAX_KEPT_PROBES: usize = 8 + 5;

#[derive(Debug, Clone, Copy)]
struct Probe {
    at: u64,
    is_ping: bool,
}

/// The latest probes of one node. Times are monotonic, in milliseconds.
#[derive(Debug, Clone, Default)]
pub(super) struct ProbeTimes {
    gossip_interval: u64,
    probes: BTreeMap<SocketAddr, Vec<Probe>>,
}

impl ProbeTimes {
    pub(super) fn new(gossip_interval: u64) -> Self {
        Self { gossip_interval, probes: BTreeMap::new() }
    }

    /// Notes a probe of this type, and checks the rate of probes to its address.
    pub(super) fn add(
        &mut self,
        to: SocketAddr,
        kind: MessageKind,
        at: u64,
    ) -> Result<(), Violation> {
        let kept_for = KEPT_INTERVALS * self.gossip_interval;
        let probes = self.probes.entry(to).or_default();
        probes.retain(|probe| at.abs_diff(probe.at) < kept_for);
        probes.push(Probe { at, is_ping: kind.is_ping() });

        // Half an interval has room for one probe and the periodic GOSSIP.
        let half = self.gossip_interval / 2;
        let is_burst = self.within(to, at, half).filter(|probe| probe.is_ping).count() > 1
            || self.within(to, at, half).count() > 2;
        if is_burst || self.within(to, at, kept_for).count() > MAX_KEPT_PROBES {
            let expected = format!("one probe to {to} per {half} ms");
            let window = if is_burst { half } else { kept_for };
            let mut others = Vec::from_iter(self.within(to, at, window).map(|probe| probe.at));
            // The last one is this probe itself.
            others.pop();
            let distance = |other: &u64| {
                let side = if *other > at { "later" } else { "earlier" };
                format!("{} ms {side}", other.abs_diff(at))
            };
            let noun = if others.len() == 1 { "another probe" } else { "other probes" };
            let others = Vec::from_iter(others.iter().map(distance)).join(", ");
            let actual = format!("a {kind}, and {noun} {others}");
            return Err(Violation::of_rate("MGP1-DIS-005", expected, actual));
        }
        Ok(())
    }

    /// Checks a probe of a host without a member against the probes of that host's other ports.
    pub(super) fn check_host(
        &self,
        to: SocketAddr,
        at: u64,
        seeds: &BTreeSet<SocketAddr>,
    ) -> Result<(), Violation> {
        let half = self.gossip_interval / 2;
        for (&other, _) in self.probes.range(ports_of_host(to)) {
            if other == to || seeds.contains(&other) {
                continue;
            }
            if self.within(other, at, half).next().is_some() {
                let host = to.ip();
                let expected =
                    format!("one probe per {half} ms to host {host}, which has no member");
                let actual = format!("probes to {other} and {to}");
                return Err(Violation::of_rate("MGP1-DIS-006", expected, actual));
            }
        }
        Ok(())
    }

    /// The probes of an address that are less than `window` before or after `at`.
    fn within(&self, to: SocketAddr, at: u64, window: u64) -> impl Iterator<Item = &Probe> {
        let probes = self.probes.get(&to).into_iter().flatten();
        probes.filter(move |probe| at.abs_diff(probe.at) < window)
    }
}

/// All addresses that have the same host as this one.
pub(super) fn ports_of_host(address: SocketAddr) -> RangeInclusive<SocketAddr> {
    SocketAddr::new(address.ip(), 0)..=SocketAddr::new(address.ip(), u16::MAX)
}
