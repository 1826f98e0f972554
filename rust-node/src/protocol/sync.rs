//! Anti-entropy: finding the entries that another node holds and this one lacks (chapter 8).

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use super::Parameters;
use super::store::Store;
use crate::wire::{Data, Digests, Entry, TooLarge};

/// Requests that are open at a time.
const MAX_OPEN: usize = 16;
/// Entries below one digit that are tried in a response. Each takes at least 47 of the 16,384 bytes
/// of a text.
const MAX_ENTRIES: usize = 348;

/// An exchange may take that many `syncInterval`, whatever its partner responds.
const MAX_INTERVALS: u64 = 10;
/// Members that wait for an exchange. Those from one side of a partition have the same entries.
const MAX_PREFERRED: usize = 4;

/// An exchange with one other node.
#[derive(Debug)]
struct Exchange {
    partner: SocketAddr,
    /// Prefixes to request, the last one first.
    waiting: Vec<String>,
    /// Prefixes without a response, and when each was requested.
    open: Vec<(String, u64)>,
    /// Whether it brought new entries.
    found_new: bool,
    started: u64,
    /// When the partner last responded.
    responded: u64,
}

/// The requesting side of SYNC. The responding side keeps no state.
#[derive(Debug)]
pub(super) struct Sync {
    exchange: Option<Exchange>,
    p: Parameters,
    /// When the next exchange starts.
    due: u64,
    /// The last partner, if the exchange with it was given up.
    silent: Option<SocketAddr>,
    /// The next partners: perhaps nobody else has their entries (MGP1-REC-001).
    preferred: VecDeque<SocketAddr>,
    /// When a request last showed that its sender has other entries.
    differed: Option<u64>,
}

impl Sync {
    pub(super) fn new(p: &Parameters) -> Self {
        Self {
            exchange: None,
            p: p.clone(),
            due: 0,
            silent: None,
            preferred: VecDeque::new(),
            differed: None,
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.exchange.is_some()
    }

    /// A member may have more entries: one of the next exchanges is with it.
    pub(super) fn prefer(&mut self, member: SocketAddr, now: u64) {
        if self.preferred.len() < MAX_PREFERRED && !self.preferred.contains(&member) {
            self.preferred.push_back(member);
        }
        self.due = self.due.min(now + self.p.half());
    }

    /// The sender of a request has other entries.
    pub(super) fn differs(&mut self, member: SocketAddr, now: u64) {
        if self.differed.is_none_or(|at| now - at >= self.p.sync_interval) {
            self.differed = Some(now);
            self.prefer(member, now);
        }
    }

    /// The next exchange is with another member, if there is one.
    pub(super) fn avoid(&mut self, member: SocketAddr) {
        self.silent = Some(member);
    }

    /// Compares the store again, from the beginning.
    pub(super) fn restart(&mut self, now: u64) {
        self.exchange = None;
        self.due = now;
    }

    /// Starts an exchange with one of these members, if possible not the last silent one.
    fn start(&mut self, mut members: Vec<SocketAddr>, random: Option<&mut StdRng>, now: u64) {
        if members.len() > 1 {
            members.retain(|member| Some(*member) != self.silent);
        }
        let is_awaited = random.is_some() && self.preferred.len() > 1;
        let partner = match random {
            Some(random) => {
                let preferred = self.preferred.pop_front();
                let preferred = members.iter().find(|member| Some(**member) == preferred);
                preferred.or_else(|| members.choose(random))
            }
            None => members.first(),
        };
        let Some(partner) = partner else {
            return;
        };
        self.silent = None;
        self.due = now + if is_awaited { self.p.half() } else { self.p.sync_interval };
        self.exchange = Some(Exchange {
            partner: *partner,
            waiting: vec![String::new()],
            open: Vec::new(),
            found_new: false,
            started: now,
            responded: now,
        });
    }

    /// Takes a response with `new` new entries. Returns whether the exchange is complete.
    pub(super) fn receive(
        &mut self,
        partner: SocketAddr,
        prefix: &str,
        more: &str,
        new: usize,
        now: u64,
    ) -> bool {
        let Some(exchange) = self.exchange.as_mut().filter(|exchange| exchange.partner == partner)
        else {
            return false;
        };
        let Some(at) = exchange.open.iter().position(|(open, _)| open == prefix) else {
            return false;
        };
        exchange.open.swap_remove(at);
        exchange.responded = now;
        exchange.found_new |= new > 0;
        if new > 0 && !more.is_empty() {
            exchange.waiting.push(prefix.to_owned());
        } else {
            let digits = "0123456789abcdef".chars().filter(|digit| more.contains(*digit));
            let longer = digits.map(|digit| format!("{prefix}{digit}"));
            exchange.waiting.extend(longer.filter(|prefix| prefix.len() < 64));
        }
        if !exchange.waiting.is_empty() || !exchange.open.is_empty() {
            return false;
        }
        // MGP1-SYN-008
        if exchange.found_new {
            self.due = self.due.min(now + self.p.gossip_interval);
        }
        self.exchange = None;
        true
    }

    /// The prefixes to request now, each with the partner: new ones, and those without a response for
    /// half a `gossipInterval`. Starts an exchange with one of the `members` when one is due.
    pub(super) fn requests(
        &mut self,
        now: u64,
        members: impl FnOnce() -> Vec<SocketAddr>,
        random: Option<&mut StdRng>,
    ) -> Vec<(SocketAddr, String)> {
        // MGP1-SYN-006
        let is_over = |exchange: &mut Exchange| {
            now - exchange.responded >= self.p.suspect_timeout
                || now - exchange.started >= MAX_INTERVALS.saturating_mul(self.p.sync_interval)
        };
        if let Some(exchange) = self.exchange.take_if(is_over) {
            self.silent = Some(exchange.partner);
            self.due = now;
        }
        if self.exchange.is_none() && now >= self.due {
            self.start(members(), random, now);
        }
        let Some(exchange) = &mut self.exchange else {
            return Vec::new();
        };
        let mut requests = Vec::new();
        let repeated = |(_, sent): &&mut (String, u64)| now - *sent >= self.p.half();
        for (prefix, sent) in exchange.open.iter_mut().filter(repeated) {
            *sent = now;
            requests.push((exchange.partner, prefix.clone()));
        }
        while exchange.open.len() < MAX_OPEN
            && let Some(prefix) = exchange.waiting.pop()
        {
            requests.push((exchange.partner, prefix.clone()));
            exchange.open.push((prefix, now));
        }
        requests
    }
}

/// The response to a request: the differences below as many digits as fit, the other digits in
/// `more` (MGP1-SYN-003, MGP1-SYN-004).
pub(super) fn response(
    store: &Store,
    prefix: &str,
    theirs: &Digests,
    encode: impl Fn(Data) -> Result<Vec<u8>, TooLarge>,
) -> Option<Vec<u8>> {
    let mut more = Vec::new();
    let mut groups: Vec<(usize, char, Vec<Arc<Entry>>)> = Vec::new();
    for (digit, (ours, theirs)) in
        "0123456789abcdef".chars().zip(store.digests(prefix).iter().zip(theirs))
    {
        if ours.is_none() || ours == theirs {
            continue;
        }
        match store.entries_below(&format!("{prefix}{digit}"), MAX_ENTRIES) {
            Some(entries) => {
                let size = entries.iter().map(|entry| entry.canonical().len()).sum();
                groups.push((size, digit, entries));
            }
            None => more.push(digit),
        }
    }
    groups.sort_unstable_by_key(|(size, ..)| *size);
    let mut take = groups.len();
    loop {
        let left = groups[take..].iter().map(|(_, digit, _)| *digit);
        let mut digits: Vec<_> = more.iter().copied().chain(left).collect();
        digits.sort_unstable();
        let entries = groups[..take].iter().flat_map(|(.., entries)| entries.iter().cloned());
        let data = Data {
            prefix: Some(prefix.to_owned()),
            local_data: Some(entries.collect()),
            more: Some(digits.into_iter().collect()),
            ..Data::default()
        };
        match encode(data) {
            Ok(datagram) => return Some(datagram),
            Err(_) if take == 0 => return None,
            Err(_) if take == 1 => {
                // A larger group may still fit, if it compresses better.
                more.push(groups.remove(0).1);
                take = groups.len().min(1);
            }
            Err(TooLarge { bytes, limit }) => {
                // As many as fit if all compress alike, but fewer than before.
                let total: usize = groups[..take].iter().map(|(size, ..)| size).sum();
                let mut room = total * limit / bytes;
                let fits = |(size, ..): &&(usize, char, Vec<Arc<Entry>>)| {
                    let fits = *size <= room;
                    room = room.saturating_sub(*size);
                    fits
                };
                take = groups[..take - 1].iter().take_while(fits).count().max(1);
            }
        }
    }
}
