//! Recognizes SYNC requests, and computes the digests that a node must have.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use crate::oracle::store::{Entry, digest, path};
use crate::udp::{ReceivedDatagram, UdpPeer};
use crate::verdict::CaseError;

pub(crate) fn is_request(received: &ReceivedDatagram) -> bool {
    received.kind().is_sync_request()
}

pub(crate) fn starts_exchange(message: &ReceivedDatagram) -> bool {
    is_request(message) && message.get("data/prefix") == ""
}

/// Returns the text that the node has hashed for an entry that it holds, if that text is the
/// canonical form or a common mistake.
pub(crate) fn hashed_text(
    peer: &UdpPeer,
    key: &str,
    entry: &Entry,
) -> Result<Option<String>, CaseError> {
    // The other texts take long to compute, and a correct node does not need them.
    if try_digest(peer, key, &entry.digest(key), 0)? {
        return Ok(Some(entry.canonical(key)));
    }

    // The first of the likely texts is the canonical form.
    for (attempt, text) in entry.likely_texts(key).into_iter().enumerate().skip(1) {
        if try_digest(peer, key, &digest(&text), attempt)? {
            return Ok(Some(text));
        }
    }
    Ok(None)
}

/// Asks whether the node has this digest for an entry, in which case its SYNC response lacks the
/// entry. Each `attempt` uses another prefix length, so that the prefix identifies the response.
fn try_digest(peer: &UdpPeer, key: &str, digest: &str, attempt: usize) -> Result<bool, CaseError> {
    let path = path(key);
    // No other key shares the first 16 digits of this path.
    let (prefix, rest) = path.split_at(16 + attempt);
    let digests = json!({&rest[..1]: digest});
    let response = peer.fetch_sync_response(|| peer.send_sync_request(prefix, &digests))?;
    Ok(response.entry(key).is_none())
}

/// The store of a peer, as the specification describes it and without any index.
#[derive(Default)]
pub(crate) struct PeerStore {
    entries: BTreeMap<String, HashedEntry>,
}

impl PeerStore {
    pub(crate) fn entries(&self) -> &BTreeMap<String, HashedEntry> {
        &self.entries
    }

    pub(crate) fn insert(&mut self, key: &str, entry: Entry) {
        self.entries.insert(key.to_owned(), HashedEntry::new(key, entry));
    }

    pub(crate) fn remove(&mut self, key: &str) {
        self.entries.remove(key);
    }

    /// The `digests` of a request for a prefix.
    pub(crate) fn digests(&self, prefix: &str) -> Map<String, Value> {
        let mut digests = Map::new();
        for digit in "0123456789abcdef".chars() {
            let longer = format!("{prefix}{digit}");
            let below = self.entries().values().filter(|held| held.path.starts_with(&longer));
            if let Some(digest) = below.map(|held| held.digest).reduce(|all, one| all ^ one) {
                digests.insert(digit.to_string(), json!(format!("{digest:016x}")));
            }
        }
        digests
    }
}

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
