//! Checks the conversation of one node: what it sends must fit what it received.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;

use serde_json::Value;

use super::datagram::{Judged, Sender, check_datagram};
use super::store::path;
use super::{Extensions, Key, decode, frame, legacy};
use crate::verdict::Violation;

/// The shortest `pingId` with 64 random bits. Its alphabet has 66 characters.
const MIN_PING_ID: usize = 11;
/// So many `pingId`s show how much of them is random.
const PING_IDS: usize = 48;
/// The bits that vary in so many of them are fewer than 64, because some characters are missing.
const MIN_VARYING_BITS: f64 = 40.0;

/// The conversation of one node. Times are monotonic, in milliseconds.
#[derive(Debug, Clone, Default)]
pub struct TrafficChecker {
    sender: Sender,
    seeds: BTreeSet<SocketAddr>,
    gossip_interval: u64,
    legacy: bool,
    has_left: bool,
    /// Whether it knows every datagram since the start of the node. Otherwise it reports only what
    /// no unknown datagram can explain.
    is_complete: bool,
    /// Probes that the node received and has not answered.
    unanswered: Vec<(SocketAddr, Value)>,
    /// Source and `pingId` of messages that it must reject, and the requirement that demands it.
    rejected: BTreeMap<(SocketAddr, String), &'static str>,
    /// The `pingId`s of probes that had a `run` and came from another source than their `address`,
    /// each with that source and with that `address`.
    through_nat: BTreeSet<(String, String)>,
    /// Its own probes, by `pingId`.
    probes: BTreeMap<String, SocketAddr>,
    /// The times of its probes to each address, and whether they were PINGs.
    times: BTreeMap<SocketAddr, Vec<(u64, bool)>>,
    /// Addresses that answered a probe. Only these can be members.
    answered: BTreeSet<SocketAddr>,
    /// Its `broadcastInterval`, if that is checked, and when its last broadcast began.
    broadcast_interval: Option<u64>,
    last_broadcast: u64,
    /// When it received each entry first, by key and `timestamp`.
    arrivals: BTreeMap<(String, Option<u64>), u64>,
    /// The prefixes that SYNC responses named, and who sent them.
    named: BTreeSet<(SocketAddr, String)>,
}

impl TrafficChecker {
    /// The conversation of a node that starts now.
    pub fn new(
        sender: Sender,
        seeds: impl IntoIterator<Item = SocketAddr>,
        gossip_interval: u64,
        legacy: bool,
    ) -> Self {
        let seeds = seeds.into_iter().collect();
        Self { sender, seeds, gossip_interval, legacy, is_complete: true, ..Self::default() }
    }

    /// Also checks that interval between its broadcasts (MGP1-DIS-004).
    #[must_use]
    pub fn with_broadcast_interval(self, interval: u64) -> Self {
        Self { broadcast_interval: Some(interval), ..self }
    }

    /// A part of the conversation of a running node, in which datagrams can be missing.
    pub fn of_part(sender: Sender, gossip_interval: u64) -> Self {
        Self { is_complete: false, ..Self::new(sender, [], gossip_interval, false) }
    }

    /// Notes that the node leaves. It may still send leave messages.
    pub fn leaves(&mut self) {
        self.has_left = true;
    }

    /// The key that the node seals with.
    pub fn key(&self) -> Option<Key> {
        self.sender.keyring.as_ref().map(|keyring| keyring.keys[0].clone())
    }

    /// Replaces the keys of the node.
    pub fn set_keys(&mut self, keys: Vec<Key>) {
        if let Some(keyring) = &mut self.sender.keyring {
            keyring.keys = keys;
        }
    }

    /// Replaces the keys of the node. It can seal with each of them.
    pub fn allow_keys(&mut self, keys: Vec<Key>) {
        self.sender.seals_with_any_key = true;
        self.set_keys(keys);
    }

    /// Notes a datagram that the node received when its wall clock showed `wall`.
    pub fn received(&mut self, from: SocketAddr, datagram: &[u8], wall: u64) {
        let frame = match &self.sender.keyring {
            Some(keyring) => keyring.open(datagram, wall),
            None => Ok(Cow::Borrowed(datagram)),
        };
        let Ok(frame) = frame else { return };
        let decoded = if self.legacy { legacy::decode(&frame) } else { decode(&frame) };
        if let Some(message) = decoded.message() {
            for entry in entries(message).filter(|_| self.broadcast_interval.is_some()) {
                self.arrivals.entry(entry).or_insert(wall);
            }
            if let Some(id) = message["data"]["pingId"].as_str()
                && message["address"] != from.to_string()
                && Extensions::of_datagram(&frame).run.is_some()
            {
                let address = message["address"].as_str().unwrap_or_default().to_owned();
                self.through_nat.extend([from.to_string(), address].map(|at| (id.to_owned(), at)));
            }
            self.received_message(from, message);
        }
    }

    /// Notes a decoded datagram that the node received.
    pub fn received_message(&mut self, from: SocketAddr, message: &Value) {
        let ping_id = message["data"]["pingId"].as_str();
        let rejected_by = if message["protocolVersion"] == 0 {
            self.answered.insert(from);
            None
        } else if message["cluster"] != *self.sender.cluster {
            Some("MGP1-ENV-004")
        } else {
            (self.sender.address.as_deref() == message["address"].as_str())
                .then_some("MGP1-ENV-006")
        };
        if let Some(requirement) = rejected_by {
            self.rejected.extend(ping_id.map(|id| ((from, id.to_owned()), requirement)));
            return;
        }
        match (message["type"].as_str(), ping_id) {
            // The `pingId` proves the address, whatever the source is (MGP1-NET-002).
            (Some("PONG"), Some(id)) => {
                let probed = self.probes.get(id).filter(|to| message["address"] == to.to_string());
                self.answered.extend(probed);
            }
            (Some("SYNC"), _) => {
                let data = &message["data"];
                let prefix = data["prefix"].as_str().unwrap_or_default();
                let more = data["more"].as_str().unwrap_or_default().chars();
                let sender = message["address"].as_str().and_then(|text| text.parse().ok());
                let sender = sender.unwrap_or(from);
                self.named.extend(more.map(|digit| (sender, format!("{prefix}{digit}"))));
            }
            (Some("PING" | "GOSSIP"), Some(_)) if !self.has_left => {
                self.unanswered.push((from, message.clone()))
            }
            _ => {}
        }
    }

    /// Checks a datagram that the node sent.
    ///
    /// # Errors
    /// The first MUST that it breaks.
    pub fn sent(
        &mut self,
        to: SocketAddr,
        datagram: &[u8],
        at: u64,
        wall: Option<RangeInclusive<u64>>,
    ) -> Result<Judged, Violation> {
        if let Some(judged) = self.legacy_answer(to, datagram)? {
            return Ok(judged);
        }
        let judged = check_datagram(datagram, &self.sender, wall)?;
        // Its first message shows when it started.
        if self.sender.updated.is_none() {
            self.sender.updated = judged.message["updated"].as_u64();
        }
        let (kind, data) =
            (judged.message["type"].as_str().unwrap_or_default(), &judged.message["data"]);
        if !self.is_complete && kind == "PONG" && self.sender.metadata.is_none() {
            self.sender.metadata = Some(data["metadata"].clone());
        }
        if self.has_left && kind != "MEMBERSHIP" {
            return Err(Violation::new(
                "MGP1-LIV-019",
                "nothing after the leave messages",
                format!("a {kind} to {to}"),
            ));
        }
        if !matches!(kind, "PING" | "PONG") && self.is_complete && !self.answered.contains(&to) {
            let expected = format!("only PING and PONG to {to}, which never answered a probe");
            return Err(Violation::new("MGP1-DIS-007", expected, format!("a {kind}")));
        }
        let prefix = data["prefix"].as_str().unwrap_or_default();
        let mut keys = data["localData"].as_object().into_iter().flat_map(|entries| entries.keys());
        if let Some(key) = keys.find(|key| !prefix.is_empty() && !path(key).starts_with(prefix)) {
            let expected = format!("entries below {prefix:?}");
            return Err(Violation::new("MGP1-SYN-003", expected, format!("the key {key:?}")));
        }
        let is_request = kind == "SYNC" && !data["digests"].is_null();
        if is_request
            && self.is_complete
            && !prefix.is_empty()
            && !self.named.contains(&(to, prefix.to_owned()))
        {
            let expected = "requests for the empty prefix, and for those that `more` named";
            return Err(Violation::new("MGP1-SYN-001", expected, format!("one for {prefix:?}")));
        }
        if kind == "GOSSIP" && data["pingId"].is_null() && self.sender.keyring.is_none() {
            self.check_broadcast(at, &judged.message)?;
        }
        match (kind, data["pingId"].as_str()) {
            ("PONG", Some(id)) => self.check_answer(to, id, data)?,
            (_, Some(id)) => self.check_probe(to, id, kind == "PING", at)?,
            _ => {}
        }
        Ok(judged)
    }

    /// Checks that all probes are answered. Call it after the node has handled a datagram.
    ///
    /// # Errors
    /// The first probe without an answer.
    pub fn settled(&mut self) -> Result<(), Violation> {
        match std::mem::take(&mut self.unanswered).first() {
            None => Ok(()),
            Some((from, probe)) => {
                let rule =
                    if probe["protocolVersion"] == 0 { "MGP1-LEG-005" } else { "MGP1-LIV-001" };
                let expected =
                    format!("a PONG with the pingId {} to {from}", probe["data"]["pingId"]);
                Err(Violation::new(rule, expected, "none"))
            }
        }
    }

    /// MGP1-LIV-001 and MGP1-LIV-002.
    fn check_answer(&mut self, to: SocketAddr, id: &str, data: &Value) -> Result<(), Violation> {
        // Behind NAT, a member gets a long answer at its own address (MGP1-NET-003).
        let is_long = !data["heartbeats"].is_null() || !data["localData"].is_null();
        let answers = |(from, probe): &(SocketAddr, Value)| {
            let is_home = || is_long && probe["address"] == to.to_string();
            probe["data"]["pingId"] == id && (*from == to || is_home())
        };
        let is_through_nat = self.through_nat.contains(&(id.to_owned(), to.to_string()));
        // Probes with the same `pingId` can be answered in any order.
        let fits = |it: &(SocketAddr, Value)| answers(it) && (it.1["type"] == "GOSSIP") == is_long;
        let place = self.unanswered.iter().position(fits);
        let Some(place) = place.or_else(|| self.unanswered.iter().position(answers)) else {
            let (requirement, expected) = match self.rejected.get(&(to, id.to_owned())) {
                Some(requirement) => (*requirement, "no answer to a message that must be rejected"),
                // A capture can lack the probe, or the second copy of a duplicated probe.
                None if !self.is_complete => return Ok(()),
                None if is_through_nat => {
                    ("MGP1-NET-003", "one PONG without heartbeats, to the source of the probe")
                }
                None => ("MGP1-LIV-001", "one PONG for each probe, to its source"),
            };
            let actual = format!("a PONG with the pingId {id:?} to {to}");
            return Err(Violation::new(requirement, expected, actual));
        };
        let (_, probe) = self.unanswered.remove(place);
        // A capture can show the destination after NAT has translated it.
        let is_through_nat = self.is_complete && is_through_nat;
        if is_long && is_through_nat && probe["address"] != to.to_string() {
            let expected = "a PONG with heartbeats or entries to go to the member's address";
            return Err(Violation::new("MGP1-NET-003", expected, format!("it went to {to}")));
        }
        let is_member = self.answered.contains(&to) || !self.is_complete;
        let is_full = probe["type"] == "GOSSIP" && is_member;
        for name in ["heartbeats", "localData"] {
            if !is_full && !data[name].is_null() {
                let expected =
                    format!("no {name} in the answer to a PING or to a host that is not a member");
                return Err(Violation::new("MGP1-LIV-002", expected, data[name].to_string()));
            }
        }
        for (address, age) in data["heartbeats"].as_object().into_iter().flatten() {
            let known_age = probe["data"]["heartbeats"].get(address).and_then(Value::as_u64);
            if let Some(known_age) = known_age
                && Some(known_age) <= age.as_u64()
            {
                let expected = "only heartbeats that the probe lacks or has older, that is, with a \
                    greater number, whatever its time in transit";
                return Err(Violation::new(
                    "MGP1-LIV-002",
                    expected,
                    format!("{address}: {age}; the probe had {known_age}"),
                ));
            }
        }
        Ok(())
    }

    /// MGP1-DIS-004. One broadcast can take several datagrams and some time. Only an entry that
    /// arrived after its first datagram shows that the next one has begun.
    fn check_broadcast(&mut self, at: u64, message: &Value) -> Result<(), Violation> {
        let Some(interval) = self.broadcast_interval else { return Ok(()) };
        let newest = entries(message).filter_map(|entry| self.arrivals.get(&entry)).max();
        // A node can read its clock just before an entry arrives.
        if newest.is_none_or(|arrival| at.min(*arrival) <= self.last_broadcast) {
            self.last_broadcast = self.last_broadcast.min(at);
            return Ok(());
        }
        let pause = at.saturating_sub(std::mem::replace(&mut self.last_broadcast, at));
        // The clocks of a node can differ by a millisecond.
        if pause + 1 >= interval {
            return Ok(());
        }
        let expected = format!("{interval} ms between two broadcasts");
        Err(Violation::new("MGP1-DIS-004", expected, format!("{pause} ms")))
    }

    /// MGP1-ENV-007, MGP1-DIS-005 and MGP1-DIS-006.
    fn check_probe(
        &mut self,
        to: SocketAddr,
        id: &str,
        is_ping: bool,
        at: u64,
    ) -> Result<(), Violation> {
        if id.len() < MIN_PING_ID || self.probes.insert(id.to_owned(), to).is_some() {
            let expected = "a new pingId with 64 random bits in each probe";
            return Err(Violation::new("MGP1-ENV-007", expected, format!("{id:?}")));
        }
        if self.probes.len() == PING_IDS {
            let bits = varying_bits(&self.probes.keys().map(String::as_str).collect::<Vec<_>>());
            if bits < MIN_VARYING_BITS {
                let actual = format!("{bits:.0} bits that vary in {PING_IDS} probes, as in {id:?}");
                return Err(Violation::new("MGP1-ENV-007", "pingIds with 64 random bits", actual));
            }
        }
        let interval = self.gossip_interval;
        let times = self.times.entry(to).or_default();
        times.retain(|(then, _)| at.abs_diff(*then) < 4 * interval);
        times.push((at, is_ping));
        let counted = |to: &SocketAddr, window: u64, pings_only: bool| {
            let times = self.times.get(to).into_iter().flatten();
            times
                .filter(|(then, ping)| at.abs_diff(*then) < window && (*ping || !pings_only))
                .count()
        };
        // MGP1-DIS-001 allows one GOSSIP per interval, so at most five in four intervals.
        let is_flood = counted(&to, interval / 2, true) > 1
            || counted(&to, interval / 2, false) > 2
            || counted(&to, 4 * interval, false) > 8 + 5;
        if is_flood {
            let expected = format!("one probe to {to} per {} ms", interval / 2);
            return Err(Violation::new("MGP1-DIS-005", expected, "more probes"));
        }
        let host = SocketAddr::new(to.ip(), 0)..=SocketAddr::new(to.ip(), u16::MAX);
        let has_no_member = || self.answered.range(host.clone()).next().is_none();
        if self.is_complete && is_ping && !self.seeds.contains(&to) && has_no_member() {
            let others = self.times.range(host.clone()).map(|(other, _)| other);
            let others = others.filter(|other| **other != to && !self.seeds.contains(other));
            if let Some(other) =
                others.into_iter().find(|other| counted(other, interval / 2, false) > 0)
            {
                let expected = format!(
                    "one probe per {} ms to host {}, which has no member",
                    interval / 2,
                    to.ip()
                );
                return Err(Violation::new(
                    "MGP1-DIS-006",
                    expected,
                    format!("probes to {other} and {to}"),
                ));
            }
        }
        Ok(())
    }

    /// Checks the answer to a PING of version 0, if the datagram goes to such a node.
    fn legacy_answer(
        &mut self,
        to: SocketAddr,
        datagram: &[u8],
    ) -> Result<Option<Judged>, Violation> {
        let is_legacy_probe =
            |(from, probe): &(SocketAddr, Value)| *from == to && probe["protocolVersion"] == 0;
        let Some(place) = self.unanswered.iter().position(is_legacy_probe) else {
            return Ok(None);
        };
        let (_, probe) = self.unanswered.remove(place);
        let message = legacy::check_answer(datagram, &probe, self.sender.id.as_deref()).map_err(
            |expected| {
                Violation::new("MGP1-LEG-005", expected, super::datagram::beginning(datagram))
            },
        )?;
        let frame = frame::text_of(datagram).expect("it was decoded").0;
        Ok(Some(Judged { frame, message, extensions: Extensions::default(), advice: None }))
    }
}

/// The entries of a message, by key and `timestamp`.
fn entries(message: &Value) -> impl Iterator<Item = (String, Option<u64>)> {
    let entries = message["data"]["localData"].as_object().into_iter().flatten();
    entries.map(|(key, entry)| (key.clone(), entry["timestamp"].as_u64()))
}

/// How much information texts can carry, judging by the characters that occur at each place.
pub fn varying_bits(texts: &[&str]) -> f64 {
    let length = texts.iter().map(|text| text.len()).max().unwrap_or(0);
    let at = |place: usize| texts.iter().map(|text| text.as_bytes().get(place)).collect();
    (0..length).map(at).map(|seen: BTreeSet<_>| (seen.len() as f64).log2()).sum()
}
