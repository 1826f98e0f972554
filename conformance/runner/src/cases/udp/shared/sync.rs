//! Recognizes SYNC requests, and computes the digests that a node must have.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use crate::cases::noise;
use crate::cases::seed::Seed;
use crate::oracle::store::{Entry, digest, path};
use crate::spec::message::{entry, tombstone, wall_ms};
use crate::udp::{ReceivedDatagram, UdpPeer};
use crate::verdict::CaseError;

/// Returns the text that the node has hashed for an entry that it holds, if that text is the
/// canonical form or a common mistake.
pub(crate) fn hashed_text(
    peer: &UdpPeer,
    key: &str,
    entry: &Entry,
) -> Result<Option<String>, CaseError> {
    // The other texts take long to compute, and a correct node does not need them.
    if has_digest(peer, key, &entry.digest(key), 0)? {
        return Ok(Some(entry.canonical(key)));
    }
    for (attempt, text) in entry.likely_texts(key).into_iter().enumerate().skip(1) {
        if has_digest(peer, key, &digest(&text), attempt)? {
            return Ok(Some(text));
        }
    }
    Ok(None)
}

/// Returns whether the node has this digest for an entry, in which case its SYNC response lacks the
/// entry. Each `attempt` uses another prefix length, so that the prefix identifies the response.
fn has_digest(peer: &UdpPeer, key: &str, digest: &str, attempt: usize) -> Result<bool, CaseError> {
    let path = path(key);
    let (prefix, rest) = path.split_at(16 + attempt);
    let response =
        peer.fetch_sync_response(|| peer.send_sync_request(prefix, &json!({&rest[..1]: digest})))?;
    Ok(response.entry(key).is_none())
}

/// Entries in the stores: several below each first digit, and two datagrams for some.
pub(crate) const ENTRIES: usize = 80;

/// The store of a peer, as the specification describes it and without any index.
#[derive(Default)]
pub(crate) struct PeerStore(pub(crate) BTreeMap<String, HashedEntry>);

/// An entry with its path and digest, which are too slow to compute for each request.
#[derive(Clone)]
pub(crate) struct HashedEntry {
    pub(crate) entry: Entry,
    pub(crate) path: String,
    /// Its digest as a number.
    digest: u64,
}

impl HashedEntry {
    pub(crate) fn new(key: &str, entry: Entry) -> Self {
        let digest = u64::from_str_radix(&entry.digest(key), 16).expect("16 hex digits");
        Self { entry, path: path(key), digest }
    }
}

impl PeerStore {
    /// Tombstones, and entries of different sizes with values that hardly compress.
    pub(crate) fn random(seed: Seed) -> Self {
        let mut random = seed.rng("peer store");
        let entries = (0..ENTRIES).map(|index| {
            let value = noise(&mut random, 100 + index * 5);
            let key = format!("key-{index}");
            let sent = match index % 10 {
                0 => tombstone(wall_ms(), "p"),
                _ => entry(json!(value), wall_ms(), "p"),
            };
            let entry = Entry::check(&key, &sent).expect("a valid entry");
            (key.clone(), HashedEntry::new(&key, entry))
        });
        Self(entries.collect())
    }

    pub(crate) fn below(&self, prefix: &str) -> Map<String, Value> {
        let below = self.0.iter().filter(|(_, held)| held.path.starts_with(prefix));
        below.map(|(key, held)| (key.clone(), held.entry.to_value())).collect()
    }

    /// The `digests` of a request for a prefix.
    pub(crate) fn digests(&self, prefix: &str) -> Map<String, Value> {
        let digest = |digit: char| {
            let longer = format!("{prefix}{digit}");
            let below = self.0.values().filter(|held| held.path.starts_with(&longer));
            let digest = below.map(|held| held.digest).reduce(|all, one| all ^ one)?;
            Some((digit.to_string(), json!(format!("{digest:016x}"))))
        };
        "0123456789abcdef".chars().filter_map(digest).collect()
    }

    /// The digits below which this store has entries and the digests of another one differ.
    pub(crate) fn differing_digits(&self, prefix: &str, digests: &Value) -> Vec<String> {
        let own = self.digests(prefix).into_iter();
        own.filter(|(digit, own)| digests[digit] != *own).map(|(digit, _)| digit).collect()
    }

    /// The response to a request: the entries below one digit if they are few, the others in
    /// `more`.
    pub(crate) fn response(&self, request: &ReceivedDatagram) -> Value {
        let prefix = request.get("data/prefix").as_str().unwrap_or_default();
        let mut more = self.differing_digits(prefix, request.get("data/digests"));
        let is_small = |digit: &String| self.below(&format!("{prefix}{digit}")).len() <= 2;
        let digit = more.iter().position(is_small).map(|place| more.remove(place));
        let entries = digit.map_or(Map::new(), |digit| self.below(&format!("{prefix}{digit}")));
        json!({"prefix": prefix, "localData": entries, "more": more.concat()})
    }
}

pub(crate) fn is_request(received: &ReceivedDatagram) -> bool {
    received.kind() == "SYNC" && !received.get("data/digests").is_null()
}

pub(crate) fn starts_exchange(message: &ReceivedDatagram) -> bool {
    is_request(message) && message.get("data/prefix") == ""
}
