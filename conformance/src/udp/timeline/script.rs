//! Decides whether a peer can play a timeline, and adapts its addresses and times to one run.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::implementation::{NodeSettings, Timing};
use crate::spec::fixtures::{Expect, Kind, Timeline, WaitingTimeline, one_peer};
use crate::verdict::CaseError;

/// The node's address in every timeline.
pub(super) const NODE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9_000);
/// The time of the last step of the longest timeline that is worth the wait, in milliseconds.
const MAX_DURATION: u64 = 30_000;
/// The most addresses in a timeline, each of which needs a socket.
const MAX_ADDRESSES: usize = 80;
/// A number that is this close to a timeline's `wall` is a timestamp.
const TIMESTAMP_RANGE: u64 = 400_000_000_000;
/// A timestamp with such an offset from `wall` is meant to be compared with the node's `updated`.
/// Any other timestamp is meant to be compared with the node's clock at some step.
const NEAR_START: RangeInclusive<i64> = -60_000..=50;

/// The parameters that are not timers, each with its placeholder.
const LIMITS: [(&str, &str); 5] = [
    ("maxMembers", "max_members"),
    ("maxEntries", "max_entries"),
    ("maxTombstones", "max_tombstones"),
    ("rememberedRetention", "remembered_retention_ms"),
    ("tombstoneRetention", "tombstone_retention_ms"),
];

/// A timeline as it stands in its file.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Script(Value);

impl Kind for Script {
    const FOLDER: &'static str = Timeline::FOLDER;
}

impl Script {
    pub(super) fn parse(&self) -> Result<WaitingTimeline, CaseError> {
        WaitingTimeline::try_from(self.0.clone()).map_err(|why| CaseError::Invalid(why.to_string()))
    }

    fn steps(&self) -> impl Iterator<Item = &Value> {
        self.0["steps"].as_array().into_iter().flatten()
    }

    /// Returns how many milliseconds the timeline takes if no step waits.
    pub(crate) fn duration(&self) -> u64 {
        self.steps().filter_map(|step| step["at"].as_u64()).max().unwrap_or_default()
    }

    /// Returns the parameters that the timeline sets, as JSON.
    pub(super) fn config(&self) -> String {
        self.0.get("config").unwrap_or(&json!({})).to_string()
    }

    /// Returns why a peer cannot play the timeline, if it cannot.
    pub(crate) fn obstacle(&self) -> Option<&'static str> {
        let uses =
            |names: &[&str]| self.steps().any(|it| names.iter().any(|name| it.get(name).is_some()));
        let expectations =
            || self.steps().filter_map(|step| Expect::deserialize(step.get("expect")?).ok());
        let is_opaque = |datagram: Vec<u8>| datagram.len() > 16 && datagram[0] != b'{';
        if uses(&["stepWall"]) {
            Some("it steps the node's clock")
        } else if uses(&["set", "delete"]) {
            Some("it writes locally")
        } else if uses(&["stop", "leave", "paused"]) {
            Some("it stops or pauses the node")
        } else if self.duration() > MAX_DURATION {
            Some("it takes too long")
        } else if !expectations().any(|expect| is_visible(&expect)) {
            Some("it expects nothing that a peer can see")
        } else if self.settings(NODE).is_none() {
            Some("it sets a parameter that has no placeholder")
        } else if self.hosts().is_none() || self.steps().filter_map(raw_datagram).any(is_opaque) {
            Some("its addresses cannot be moved to the loopback interface")
        } else {
            None
        }
    }

    /// Returns whether a step sends entries in a SYNC response.
    pub(crate) fn has_sync_response(&self) -> bool {
        self.steps().map(|step| &step["receive"]["message"]).any(|message| {
            let data = &message["data"];
            message["type"] == "SYNC" && data["digests"].is_null() && !data["localData"].is_null()
        })
    }

    /// Returns whether an entry from the time of the node's start can expire during the timeline.
    pub(super) fn has_short_retention(&self) -> bool {
        self.0["config"].get("tombstoneRetention").is_some()
    }

    /// Returns every address that the timeline names, including the node's.
    pub(super) fn addresses(&self) -> BTreeSet<SocketAddr> {
        let mut addresses = BTreeSet::from([NODE]);
        addresses.extend(
            one_peer().iter().map(|peer| peer.address).filter(|_| self.0.get("peers").is_none()),
        );
        let mut add = |text: &str| addresses.extend(address_in(text));
        visit_texts(&self.0, &mut add);
        for datagram in self.steps().filter_map(raw_datagram) {
            String::from_utf8_lossy(&datagram).split('"').for_each(&mut add);
        }
        addresses
    }

    /// Returns the loopback host that stands for each host of the timeline.
    pub(super) fn hosts(&self) -> Option<BTreeMap<IpAddr, IpAddr>> {
        let addresses = Some(self.addresses()).filter(|all| all.len() <= MAX_ADDRESSES)?;
        let mut hosts = BTreeMap::new();
        for address in addresses {
            let IpAddr::V4(host) = address.ip() else { return None };
            if host.is_unspecified()
                || host.is_multicast()
                || host.is_broadcast()
                || address.port() == 0
            {
                return None;
            }
            let [a, _, c, d] = host.octets();
            let moved = if host.is_loopback() { host } else { Ipv4Addr::new(127, a, c, d) };
            hosts.insert(address.ip(), IpAddr::V4(moved));
        }
        Some(hosts).filter(|all| BTreeSet::from_iter(all.values()).len() == all.len())
    }

    /// Returns the settings of a node at this address, unless no command could express them.
    pub(super) fn settings(&self, listen: SocketAddr) -> Option<NodeSettings> {
        let peers = self.0["peers"].as_array().into_iter().flatten();
        let seeds = peers.filter_map(|peer| address_in(peer["address"].as_str()?)).collect();
        let mut settings = NodeSettings { listen, seeds, ..NodeSettings::default() };
        let mut timing = Timing::scaled(1_000);
        for (name, value) in self.0["config"].as_object().into_iter().flatten() {
            match name.as_str() {
                "gossipInterval" => timing.gossip_interval = value.as_u64()?,
                "suspectTimeout" => timing.suspect_timeout = value.as_u64()?,
                "failureTimeout" => timing.failure_timeout = value.as_u64()?,
                "verifyTimeout" => timing.verify_timeout = value.as_u64()?,
                "reconnectInterval" => timing.reconnect_interval = value.as_u64()?,
                "deadRetention" => timing.dead_retention = value.as_u64()?,
                "syncInterval" => timing.sync_interval = value.as_u64()?,
                "lease" => settings.lease_ms = Some(value.as_u64()?),
                "nodeId" => settings.id = value.as_str()?.to_owned(),
                "cluster" => settings.cluster = value.as_str()?.to_owned(),
                "seeds" => settings.seeds = Vec::deserialize(value).ok()?,
                "metadata" => settings.metadata = value.as_object()?.clone().into_iter().collect(),
                _ => {
                    let (_, placeholder) = LIMITS.iter().find(|(it, _)| it == name)?;
                    settings.limits.push((placeholder, value.as_u64()?));
                }
            }
        }
        Some(NodeSettings { exact_timing: Some(timing), ..settings })
    }

    /// Returns the timeline with other addresses.
    pub(super) fn at_addresses(&self, moved: &BTreeMap<SocketAddr, SocketAddr>) -> Self {
        let mut script = self.0.clone();
        if script.get("peers").is_none() {
            let peers =
                one_peer().into_iter().map(|it| json!({"id": it.id, "address": it.address}));
            script["peers"] = peers.collect();
        }
        let text =
            |text: &str| address_in(text).and_then(|it| moved.get(&it)).map(ToString::to_string);
        Self(rewrite(&script, &text, &|_| None))
    }

    /// Returns the timeline for a node that started at `updated`, and whose first step is at `origin`.
    pub(super) fn at_time(&self, updated: u64, origin: u64) -> Self {
        // Other timestamps would give other digests, and an ordinary entry can have any age.
        let (mut has_digest, mut has_deadline) = (false, false);
        visit_texts(&self.0, &mut |text| {
            has_digest |= text.len() == 16 && hex::decode(text).is_ok();
            has_deadline |= ["deleted", "registered", "updated"].contains(&text);
        });
        if has_digest && !has_deadline {
            return self.clone();
        }
        let wall = self.0["wall"].as_u64().unwrap_or_default();
        let number = |time: u64| {
            let start = if NEAR_START.contains(&time.checked_signed_diff(wall)?) {
                updated
            } else {
                origin
            };
            (time.abs_diff(wall) < TIMESTAMP_RANGE).then(|| (time + start).saturating_sub(wall))
        };
        Self(rewrite(&self.0, &|_| None, &number))
    }
}

/// Returns whether a peer can check any part of an expectation.
pub(super) fn is_visible(expect: &Expect) -> bool {
    let state = [&expect.members, &expect.entries, &expect.counts, &expect.reads];
    state.iter().any(|it| !it.is_empty()) || !expect.sent.is_empty() || !expect.not_sent.is_empty()
}

/// Parses an address in its only valid form. Any other spelling must stay as it is.
fn address_in(text: &str) -> Option<SocketAddr> {
    text.parse().ok().filter(|address: &SocketAddr| address.to_string() == text)
}

fn raw_datagram(step: &Value) -> Option<Vec<u8>> {
    hex::decode(step["receive"]["datagram"].as_str()?).ok()
}

/// Calls `visit` with each string and each name in a value.
fn visit_texts(value: &Value, visit: &mut dyn FnMut(&str)) {
    match value {
        Value::String(text) => visit(text),
        Value::Array(items) => items.iter().for_each(|item| visit_texts(item, visit)),
        Value::Object(fields) => fields.iter().for_each(|(name, field)| {
            visit(name);
            visit_texts(field, visit);
        }),
        _ => {}
    }
}

type NewText<'a> = &'a dyn Fn(&str) -> Option<String>;
type NewNumber<'a> = &'a dyn Fn(u64) -> Option<u64>;

/// Replaces strings, names and integers, including those inside a `datagram`.
fn rewrite(value: &Value, text: NewText<'_>, number: NewNumber<'_>) -> Value {
    let field = |(name, field): (&String, &Value)| {
        let datagram =
            field.as_str().filter(|_| name == "datagram").and_then(|it| hex::decode(it).ok());
        let field = match datagram {
            Some(datagram) => json!(hex::encode(rewrite_datagram(&datagram, text, number))),
            None => rewrite(field, text, number),
        };
        (text(name).unwrap_or_else(|| name.clone()), field)
    };
    match value {
        Value::Array(items) => items.iter().map(|item| rewrite(item, text, number)).collect(),
        Value::Object(fields) => fields.iter().map(field).collect(),
        Value::String(old) => text(old).map_or_else(|| value.clone(), Value::from),
        _ => value.as_u64().and_then(number).map_or_else(|| value.clone(), Value::from),
    }
}

/// Such a datagram is invalid JSON on purpose, so it cannot be parsed and written again.
fn rewrite_datagram(datagram: &[u8], text: NewText<'_>, number: NewNumber<'_>) -> Vec<u8> {
    let replaced = |part: &[u8], new: &dyn Fn(&str) -> Option<String>| {
        str::from_utf8(part).ok().and_then(new).map_or_else(|| part.to_vec(), String::into_bytes)
    };
    let parts = datagram.split(|byte| *byte == b'"').map(|part| replaced(part, text));
    let datagram = Vec::from_iter(parts).join(&b'"');
    let runs = datagram.chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit());
    runs.flat_map(|run| replaced(run, &|it| Some(number(it.parse().ok()?)?.to_string()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_datagram_gets_the_addresses_and_the_clock_of_the_run() {
        let text = r#"{"address":"127.0.0.1:9001","timestamp":1760000001000,"n":9001,"#;
        let receive = json!({"from": "127.0.0.1:9001", "datagram": hex::encode(text)});
        let script = Script(
            json!({"wall": 1_760_000_000_000_u64, "steps": [{"at": 0, "receive": receive}]}),
        );
        let moved = [(one_peer()[0].address, "127.0.0.1:21000".parse().unwrap())].into();
        let script = script.at_addresses(&moved).at_time(1_800_000_000_000, 1_800_000_000_007);
        assert_eq!(
            raw_datagram(&script.0["steps"][0]).unwrap(),
            br#"{"address":"127.0.0.1:21000","timestamp":1800000001007,"n":9001,"#
        );
    }
}
