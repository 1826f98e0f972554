//! Reads and writes the state of one node from the outside, using only the protocol.
//!
//! An observer is a scripted peer that is a member of exactly one node. It sends no heartbeats and
//! answers no SYNC requests, so it cannot carry information from one node to another.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Map, Value, json};

use super::relay::{Relay, Role};
use crate::oracle::sealed;
use crate::oracle::store::Entry;
use crate::udp::{DatagramLog, LOCALHOST, ReceivedDatagram, UdpPeer};

/// The most datagrams that an observer sends before it waits, so that no socket buffer overflows.
const WINDOW: usize = 16;
/// The most bytes of entries in one datagram, which leaves room for the envelope and encryption.
const BATCH_BYTES: usize = 1_000;
/// A node whose SYNC responses always name more prefixes is given up after this many requests.
const MAX_REQUESTS: usize = 4_096;

/// The entries of a node by key, including tombstones.
pub type StoreContents = BTreeMap<String, Entry>;

/// Why the state of a node could not be read. The text follows the node's id in a sentence.
pub type Unreadable = &'static str;

/// The observer of one node.
pub struct Observer {
    peer: UdpPeer,
    timeout: Duration,
    /// The observer's node id, which is the writer of the entries that it sends.
    pub id: String,
    /// The address at which the node knows the observer.
    pub address: SocketAddr,
}

impl Observer {
    /// Attaches an observer to node `number`, which it reaches at the relay's address `node`.
    pub fn attach(
        relay: &Relay,
        number: usize,
        node: SocketAddr,
        timeout: Duration,
    ) -> io::Result<Self> {
        let id = format!("observer-{}", number + 1);
        let log = DatagramLog::new(Arc::default());
        let peer = UdpPeer::bind(&id, (LOCALHOST, 0).into(), node, timeout, log)?;
        let address = relay.add(Role::Observer(number), peer.address())?;
        peer.configure(|behavior| {
            behavior.address = address;
            // An answer with heartbeats would stop the node from probing its seeds (MGP1-LIV-014).
            behavior.heartbeats = Value::Null;
        });
        Ok(Self { peer, timeout, id, address })
    }

    /// Encrypts all further datagrams with the suite's test key of this number.
    pub fn use_key(&self, key: u8) {
        self.peer.configure(|behavior| behavior.key = Some(key));
    }

    /// Returns the node's answer to a probe, provided that it treats the observer as a member.
    fn probe(&self) -> Result<ReceivedDatagram, Unreadable> {
        let answer = self.peer.fetch_heartbeats().map_err(|_| "does not answer probes")?;
        if answer.get("data/heartbeats").is_null() {
            return Err("answers without heartbeats, so it does not accept new members");
        }
        Ok(answer)
    }

    /// Returns the addresses of the members that the node lists as ALIVE.
    pub fn members(&self) -> Result<BTreeSet<SocketAddr>, Unreadable> {
        let answer = self.probe()?;
        let heartbeats = answer.get("data/heartbeats").as_object().into_iter().flatten();
        Ok(heartbeats.filter_map(|(address, _)| address.parse().ok()).collect())
    }

    /// Whether the node encrypts its answers with the suite's test key of this number.
    pub fn is_answered_with_key(&self, key: u8) -> Result<bool, Unreadable> {
        let bytes = self.probe()?.bytes;
        // The id of the key follows the first byte of an encrypted datagram.
        Ok(sealed::is_sealed(&bytes) && bytes[1..5] == sealed::own_key(key).id())
    }

    /// Reads the whole store. The requests carry no digests, so the result is right even if the
    /// node computes digests incorrectly.
    pub fn store(&self) -> Result<StoreContents, Unreadable> {
        self.probe()?;

        let mut store = StoreContents::new();
        let mut prefixes = vec![String::new()];
        let mut requests = 0;
        while !prefixes.is_empty() {
            let batch = prefixes.split_off(prefixes.len().saturating_sub(WINDOW));
            requests += batch.len();
            if requests > MAX_REQUESTS {
                return Err("keeps naming more prefixes in its SYNC responses");
            }

            // Send all requests of the batch at once, and retry only those that get no response.
            let mark = self.peer.received_count();
            for prefix in &batch {
                self.request(prefix, &json!({}));
            }
            for prefix in &batch {
                let response = match self.peer.wait_for_sync_response(prefix, mark, self.timeout) {
                    Some(response) => response,
                    None => self.sync(prefix, &json!({}))?,
                };

                let entries = response.get("data/localData").as_object().into_iter().flatten();
                store.extend(
                    entries.filter_map(|(key, entry)| Some((key.clone(), Entry::read(entry)?))),
                );
                let more = response.get("data/more").as_str().unwrap_or_default();
                prefixes.extend(more.chars().map(|digit| format!("{prefix}{digit}")));
            }
        }
        Ok(store)
    }

    /// Sends a SYNC request, with retries, and returns the response.
    pub fn sync(&self, prefix: &str, digests: &Value) -> Result<ReceivedDatagram, Unreadable> {
        let request = || {
            self.request(prefix, digests);
            prefix.to_owned()
        };
        self.peer.fetch_sync_response(request).map_err(|_| "does not respond to SYNC requests")
    }

    fn request(&self, prefix: &str, digests: &Value) {
        self.peer.send_sync_request(prefix, digests);
    }

    /// Sends entries to the node, which is expected to store and broadcast them.
    pub fn send<'a>(&self, entries: impl IntoIterator<Item = (&'a String, &'a Entry)>) {
        for (index, batch) in batches(entries).into_iter().enumerate() {
            // The answer shows that the node has worked through the earlier datagrams.
            if index > 0 && index % WINDOW == 0 && self.probe().is_err() {
                return;
            }
            self.peer.send_entries(Value::Object(batch));
        }
    }
}

/// Packs entries into the `localData` of as many datagrams as they need.
fn batches<'a>(
    entries: impl IntoIterator<Item = (&'a String, &'a Entry)>,
) -> Vec<Map<String, Value>> {
    let mut batches: Vec<Map<String, Value>> = Vec::new();
    let mut room = 0;
    for (key, entry) in entries {
        let entry = entry.to_value();
        let size = json!({key: entry}).to_string().len();
        if size > room {
            batches.push(Map::new());
            room = BATCH_BYTES;
        }
        room = room.saturating_sub(size);
        if let Some(batch) = batches.last_mut() {
            batch.insert(key.clone(), entry);
        }
    }
    batches
}
