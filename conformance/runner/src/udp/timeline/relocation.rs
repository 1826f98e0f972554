//! Moves a timeline to the addresses and the time of one attempt.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;

use serde_json::{Value, json};

use super::script::{NODE, UdpTimeline, raw_datagram};
use crate::spec::fixtures::one_peer;
use crate::verdict::CaseError;

/// The most addresses in a timeline, each of which needs a socket.
const MAX_ADDRESSES: usize = 80;
/// A timestamp with such an offset from `wall` is meant to be compared with the node's `updated`.
/// Any other timestamp is meant to be compared with the node's clock at some step.
const NEAR_START: RangeInclusive<i64> = -60_000..=50;

impl UdpTimeline {
    /// Returns every address that the timeline names, including the node's.
    pub(super) fn addresses(&self) -> BTreeSet<SocketAddr> {
        let mut addresses = BTreeSet::from([NODE]);
        addresses.extend(self.timeline.peers.iter().map(|peer| peer.address));

        let mut add = |text: &str| addresses.extend(address_in(text));
        visit_texts(&self.source, &mut add);
        for datagram in self.steps().filter_map(raw_datagram) {
            String::from_utf8_lossy(&datagram).split('"').for_each(&mut add);
        }
        addresses
    }

    /// Returns the loopback host that stands for each host of the timeline, or `None` if the
    /// addresses cannot all be moved.
    pub(super) fn hosts(&self) -> Option<BTreeMap<IpAddr, IpAddr>> {
        let addresses = self.addresses();
        if addresses.len() > MAX_ADDRESSES {
            return None;
        }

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

            let [first, _, third, fourth] = host.octets();
            let moved =
                if host.is_loopback() { host } else { Ipv4Addr::new(127, first, third, fourth) };
            hosts.insert(address.ip(), IpAddr::V4(moved));
        }

        let are_distinct = BTreeSet::from_iter(hosts.values()).len() == hosts.len();
        are_distinct.then_some(hosts)
    }

    /// Returns the timeline with other addresses.
    pub(super) fn at_addresses(
        &self,
        moved: &BTreeMap<SocketAddr, SocketAddr>,
    ) -> Result<Self, CaseError> {
        let mut script = self.source.clone();
        if script.get("peers").is_none() {
            let peers =
                one_peer().into_iter().map(|peer| json!({"id": peer.id, "address": peer.address}));
            script["peers"] = peers.collect();
        }

        let text = |text: &str| {
            address_in(text).and_then(|address| moved.get(&address)).map(ToString::to_string)
        };
        self.with_source(rewrite(&script, &text, &|_| None))
    }

    /// Returns the timeline for a node that started at `updated`, and whose first step is at `origin`.
    pub(super) fn at_time(&self, updated: u64, origin: u64) -> Result<Self, CaseError> {
        let wall = self.timeline.wall;
        let number = |time: u64| {
            let offset = time
                .checked_signed_diff(wall)
                .filter(|offset| self.notes.timestamps.contains(offset))?;
            let start = if NEAR_START.contains(&offset) { updated } else { origin };
            Some(start.saturating_add_signed(offset))
        };
        self.with_source(rewrite(&self.source, &|_| None, &number))
    }

    fn with_source(&self, source: Value) -> Result<Self, CaseError> {
        let moved = Self::try_from(source).map_err(|why| CaseError::Invalid(why.to_string()))?;
        Ok(Self { notes: self.notes.clone(), ..moved })
    }
}

/// Parses an address in its only valid form. Any other spelling must stay as it is.
fn address_in(text: &str) -> Option<SocketAddr> {
    text.parse().ok().filter(|address: &SocketAddr| address.to_string() == text)
}

/// Calls `visit` with each string and each name in a value.
fn visit_texts(value: &Value, visit: &mut dyn FnMut(&str)) {
    match value {
        Value::String(text) => visit(text),
        Value::Array(items) => items.iter().for_each(|item| visit_texts(item, visit)),
        Value::Object(fields) => {
            for (name, field) in fields {
                visit(name);
                visit_texts(field, visit);
            }
        }
        _ => {}
    }
}

/// Returns the replacement for a string, or `None` to keep the string.
type NewText<'a> = &'a dyn Fn(&str) -> Option<String>;
/// Returns the replacement for an integer, or `None` to keep the integer.
type NewNumber<'a> = &'a dyn Fn(u64) -> Option<u64>;

/// Replaces strings, names and integers, including those inside a `datagram`.
fn rewrite(value: &Value, text: NewText<'_>, number: NewNumber<'_>) -> Value {
    let field = |(name, field): (&String, &Value)| {
        let datagram = match field.as_str() {
            Some(digits) if name == "datagram" => hex::decode(digits).ok(),
            _ => None,
        };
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

/// Replaces the text between quotes, and each run of digits. A raw datagram is invalid JSON on
/// purpose, so it cannot be parsed and written again.
fn rewrite_datagram(datagram: &[u8], text: NewText<'_>, number: NewNumber<'_>) -> Vec<u8> {
    let replaced = |part: &[u8], new: &dyn Fn(&str) -> Option<String>| {
        str::from_utf8(part).ok().and_then(new).map_or_else(|| part.to_vec(), String::into_bytes)
    };

    let parts = datagram.split(|byte| *byte == b'"').map(|part| replaced(part, text));
    let datagram = Vec::from_iter(parts).join(&b'"');

    let runs = datagram.chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit());
    let new_number = |digits: &str| Some(number(digits.parse().ok()?)?.to_string());
    runs.flat_map(|run| replaced(run, &new_number)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_datagram_gets_the_addresses_of_the_run_and_only_marked_numbers_move_in_time() {
        let text = r#"{"address":"127.0.0.1:9001","timestamp":1760000001000,"n":1760000002000,"#;
        let receive = json!({"from": "127.0.0.1:9001", "datagram": hex::encode(text)});
        let json = json!({"wall": 1_760_000_000_000_u64, "steps": [{"at": 0, "receive": receive}]});
        let mut script = UdpTimeline::try_from(json).unwrap();
        script.notes.timestamps = vec![1_000];

        let moved = [(one_peer()[0].address, "127.0.0.1:21000".parse().unwrap())].into();
        let script = script.at_addresses(&moved).unwrap();
        let script = script.at_time(1_800_000_000_000, 1_800_000_000_007).unwrap();
        assert_eq!(
            raw_datagram(&script.timeline.steps[0]).unwrap(),
            br#"{"address":"127.0.0.1:21000","timestamp":1800000001007,"n":1760000002000,"#
        );
    }
}
