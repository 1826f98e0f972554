//! Whether a node has the store too early.
//!
//! A run *claims* the store with its first PONG without `loading`, or by getting ready. From then
//! on, it is a *holder*. A holder *offers* a loading run the keys that it has when the network first
//! connects the two. A claim is right in only two cases:
//!
//! - The run has all keys of one offer.
//! - The run may found the cluster by the rules of chapter 8, and no holder must have been found.
//!
//! So a run that lacks entries is excused only by these known limits:
//!
//! - Its peer lacked them too, because that peer was cut off, or is excused itself.
//! - It has neither seeds nor remembered members.
//! - It has founded the cluster while the holders could not reach it. They were cut off, or had no
//!   reason to probe it within six seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use conformance_runner::oracle::frame::text_of;

use crate::support::*;

/// How long a node looks for a holder before it may found the cluster.
const SEARCH: u64 = 6_000;

type Keys = BTreeSet<String>;

/// What a node was given at its start, and what it has met since.
#[derive(Debug, Default)]
pub struct Run {
    started: u64,
    /// When the node's previous run at this address ended.
    previous_end: Option<u64>,
    remembered: Vec<SocketAddr>,
    /// The addresses that its seeds advertise, which can include its own.
    pub seeds: Vec<SocketAddr>,
    seeds_changed: u64,
    claimed: Option<u64>,
    /// By the address and the start of each holder.
    offers: BTreeMap<(SocketAddr, u64), Keys>,
    /// The seeds of each run that was loading too while the network connected the two.
    fellows: BTreeMap<SocketAddr, Vec<SocketAddr>>,
}

#[derive(Default)]
pub struct Judge {
    pub runs: BTreeMap<SocketAddr, Run>,
    /// When an outage last began or ended.
    pub network_changed: u64,
    /// When the last run at each address ended.
    ends: BTreeMap<SocketAddr, u64>,
}

impl Judge {
    pub fn on_start(&mut self, now: u64, node: SocketAddr, remembered: Vec<SocketAddr>) {
        let previous_end = self.ends.get(&node).copied();
        self.runs.insert(node, Run { started: now, previous_end, remembered, ..Run::default() });
    }

    pub fn on_seeds(&mut self, now: u64, node: SocketAddr, seeds: Vec<SocketAddr>) {
        let run = self.runs.get_mut(&node).unwrap();
        run.seeds = seeds;
        run.seeds_changed = now;
    }

    pub fn on_end(&mut self, now: u64, node: SocketAddr) {
        self.runs.remove(&node);
        self.ends.insert(node, now);
    }

    /// The runs that have not claimed the store.
    pub fn loading(&self) -> Vec<SocketAddr> {
        let loading = self.runs.iter().filter(|(_, run)| run.claimed.is_none());
        loading.map(|(node, _)| *node).collect()
    }

    /// Lets a short time pass, and judges the claims in the order in which they were made.
    pub fn watch(&mut self, net: &mut Network, time: u64) {
        for peer in net.addresses() {
            self.introduce(net, peer, || keys(&net[peer]));
        }

        for sent in net.record(time) {
            if self.runs[&sent.from].claimed.is_none() && is_claim(&sent) {
                self.judge(net, sent.from);
            }
        }
        for node in self.loading() {
            if net[node].is_loaded() {
                self.judge(net, node);
            }
        }
    }

    /// Records that the loading runs can meet a peer, which offers these keys if it is a holder.
    fn introduce(&mut self, net: &Network, peer: SocketAddr, keys: impl Fn() -> Keys) {
        let Run { started, claimed, .. } = self.runs[&peer];
        let seeds = self.runs[&peer].seeds.clone();
        for node in self.loading() {
            if node == peer || !net.connects(node, peer) {
                continue;
            }

            let run = self.runs.get_mut(&node).unwrap();
            if claimed.is_some() {
                run.offers.entry((peer, started)).or_insert_with(&keys);
            } else {
                run.fellows.insert(peer, seeds.clone());
            }
        }
    }

    fn judge(&mut self, net: &Network, node: SocketAddr) {
        let held = keys(&net[node]);
        let offers = self.runs[&node].offers.values();
        let inherited = offers.filter(|offer| offer.is_subset(&held)).max_by_key(|it| it.len());
        let inherited = inherited.cloned();

        let how = if inherited.is_some() { "inherits" } else { "founds" };
        println!("{:7} {node} {how} a store of {} keys", net.now(), held.len());
        if inherited.is_none() {
            assert!(self.may_found(net, node), "{node} is ready too early: it may not found");
            let missed = self.missed_holder(net, node);
            assert_eq!(missed, None, "{node} is ready too early: it has missed a holder");
        }

        // Its other keys may have arrived after a peer's exchange with it in the same short time.
        self.runs.get_mut(&node).unwrap().claimed = Some(net.now());
        self.introduce(net, node, || inherited.clone().unwrap_or_default());
    }

    fn may_found(&self, net: &Network, node: SocketAddr) -> bool {
        let run = &self.runs[&node];
        let has_searched = net.now() >= run.started + SEARCH;
        let others = Vec::from_iter(run.seeds.iter().copied().filter(|seed| *seed != node));
        let is_last_seed = match others[..] {
            [] => return has_searched || run.remembered.is_empty(),
            [other] => !self.was_in_reach(net, node, other) && run.is_awaited_elsewhere(node),
            _ => false,
        };
        has_searched && (is_last_seed || run.is_in_circle(node))
    }

    /// A holder that the node or its peer has probed for a whole search.
    fn missed_holder(&self, net: &Network, node: SocketAddr) -> Option<SocketAddr> {
        let run = &self.runs[&node];
        let since = net.now().checked_sub(SEARCH).filter(|since| run.started <= *since)?;
        let names =
            |run: &Run, seed: &SocketAddr| run.seeds.contains(seed) && run.seeds_changed <= since;

        self.runs.iter().find_map(|(peer, holder)| {
            let claimed = holder.claimed.filter(|claimed| *claimed <= since)?;
            // For a minute after a seed's death, a node probes it twice during a search.
            let saw_recent_death =
                run.previous_end.is_some_and(|end| claimed < end && net.now() < end + MINUTE);
            let is_probed = names(holder, &node) && saw_recent_death;
            let is_missed = self.was_in_reach(net, node, *peer) && (names(run, peer) || is_probed);
            is_missed.then_some(*peer)
        })
    }

    /// Whether a peer has been running and connected to the node for a whole search.
    fn was_in_reach(&self, net: &Network, node: SocketAddr, peer: SocketAddr) -> bool {
        let since = self.runs.get(&peer).map(|run| run.started.max(self.network_changed));
        net.connects(node, peer) && since.is_some_and(|since| since + SEARCH <= net.now())
    }
}

impl Run {
    /// Whether the seeds of the loading runs lead from this run back to it.
    fn is_in_circle(&self, own: SocketAddr) -> bool {
        let mut unvisited = self.fellows.clone();
        let mut ahead = self.seeds.clone();
        while let Some(step) = ahead.pop() {
            let next = unvisited.remove(&step).unwrap_or_default();
            if next.contains(&own) {
                return true;
            }
            ahead.extend(next);
        }
        false
    }

    /// Whether a member that counts for the survivor of two seeds has waited for this run.
    fn is_awaited_elsewhere(&self, own: SocketAddr) -> bool {
        self.fellows.iter().any(|(fellow, seeds)| {
            let counts = self.seeds.contains(&own) || self.remembered.contains(fellow);
            counts && fellow.ip() != own.ip() && seeds.contains(&own)
        })
    }
}

fn keys(node: &Node) -> Keys {
    node.contents().entries.keys().cloned().collect()
}

fn is_claim(sent: &Datagram) -> bool {
    let (_, text) = text_of(&sent.bytes).unwrap();
    let message: Value = serde_json::from_slice(&text).unwrap();
    message["type"] == "PONG" && message.get("loading").is_none()
}
