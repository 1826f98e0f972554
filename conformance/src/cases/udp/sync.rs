//! Chapter 8: how two stores become equal. The suite requests the whole store of a node, and
//! responds to its requests.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::RngExt;
use serde_json::{Map, Value, json};

use super::{Case, fail};
use crate::implementation::NodeSettings;
use crate::oracle::store::{Entry, path};
use crate::spec::message::{entry, tombstone, wall_ms};
use crate::udp::{Peer, Received, UdpHarness};
use crate::verdict::CaseError;

/// Entries in the stores: several below each first digit, and two datagrams for some.
const ENTRIES: usize = 80;

pub(super) fn cases() -> Vec<Case> {
    vec![
        Case::udp(
            "MGP1-SYN-005/loads-store",
            &["MGP1-SYN-001", "MGP1-SYN-006"],
            "loads only a part of a store, or waits for ever for a member that does not respond",
            loads_store,
        ),
        Case::udp(
            "MGP1-SYN-003/responses",
            &["MGP1-SYN-002", "MGP1-SYN-004", "MGP1-FRM-002"],
            "leaves entries out of its SYNC responses, or sends datagrams that are too large",
            responses,
        ),
    ]
}

/// A store as the specification describes it, without any index.
struct Store(BTreeMap<String, Held>);

/// An entry, with what would take long to compute for each request.
#[derive(Clone)]
struct Held {
    entry: Entry,
    path: String,
    /// Its digest as a number.
    digest: u64,
}

impl Store {
    /// Tombstones, and entries of different sizes with values that hardly compress.
    fn random() -> Self {
        let entries = (0..ENTRIES).map(|index| {
            let text = (b'#'..=b'~').filter(|byte| *byte != b'\\').collect::<Vec<_>>();
            let random = || char::from(text[rand::rng().random_range(0..text.len())]);
            let value: String = (0..100 + index * 5).map(|_| random()).collect();
            let key = format!("key-{index}");
            let sent = match index % 10 {
                0 => tombstone(wall_ms(), "p"),
                _ => entry(json!(value), wall_ms(), "p"),
            };
            let entry = Entry::check(&key, &sent).expect("a valid entry");
            let digest = u64::from_str_radix(&entry.digest(&key), 16).expect("16 hex digits");
            (key.clone(), Held { entry, path: path(&key), digest })
        });
        Self(entries.collect())
    }

    fn below(&self, prefix: &str) -> Map<String, Value> {
        let below = self.0.iter().filter(|(_, held)| held.path.starts_with(prefix));
        below.map(|(key, held)| (key.clone(), held.entry.to_value())).collect()
    }

    /// The `digests` of a request for a prefix.
    fn digests(&self, prefix: &str) -> Map<String, Value> {
        let digest = |digit: char| {
            let longer = format!("{prefix}{digit}");
            let below = self.0.values().filter(|held| held.path.starts_with(&longer));
            let digest = below.map(|held| held.digest).reduce(|all, one| all ^ one)?;
            Some((digit.to_string(), json!(format!("{digest:016x}"))))
        };
        "0123456789abcdef".chars().filter_map(digest).collect()
    }

    /// The digits below which this store has entries and the digests of another one differ.
    fn differing_digits(&self, prefix: &str, digests: &Value) -> Vec<String> {
        let own = self.digests(prefix).into_iter();
        own.filter(|(digit, own)| digests[digit] != *own).map(|(digit, _)| digit).collect()
    }

    /// The response to a request: the entries below one digit if they are few, the others in
    /// `more`.
    fn response(&self, request: &Received) -> Value {
        let prefix = request.get("data/prefix").as_str().unwrap_or_default();
        let mut more = self.differing_digits(prefix, request.get("data/digests"));
        let is_small = |digit: &String| self.below(&format!("{prefix}{digit}")).len() <= 2;
        let digit = more.iter().position(is_small).map(|place| more.remove(place));
        let entries = digit.map_or(Map::new(), |digit| self.below(&format!("{prefix}{digit}")));
        json!({"prefix": prefix, "localData": entries, "more": more.concat()})
    }
}

/// Sends an entry until the node holds it: datagrams can be lost.
pub(super) fn hold(
    harness: &UdpHarness<'_>,
    peer: &Peer,
    key: &str,
    send: impl Fn(),
) -> Result<(), CaseError> {
    let is_held = || {
        send();
        Ok(peer.read(key)?.is_some())
    };
    if harness.wait_until(is_held)? {
        return Ok(());
    }
    fail("MGP1-STO-006", format!("the entry {key:?} that a member sent"), "no entry")
}

pub(super) fn is_request(received: &Received) -> bool {
    received.kind() == "SYNC" && !received.get("data/digests").is_null()
}

/// Checks what chapter 8 demands of the response to a request for a prefix. Returns the entries.
fn check_response(
    store: &Store,
    prefix: &str,
    digests: &Value,
    response: &Received,
) -> Result<Vec<String>, CaseError> {
    let more = response.get("data/more").as_str().unwrap_or_default();
    let entries = response.get("data/localData");
    let request = format!("a SYNC request for {prefix:?} with the digests {digests}");
    let (mut has_complete_digit, mut fits) = (false, false);
    for digit in store.differing_digits(prefix, digests) {
        let below = store.below(&format!("{prefix}{digit}"));
        // Two entries may be too large for a datagram, one never is.
        fits |= below.len() == 1;
        if below.iter().all(|(key, entry)| entries[key] == *entry) {
            has_complete_digit = true;
        } else if !more.contains(&digit) {
            let count = below.len();
            let expected = format!(
                "all {count} entries below \"{prefix}{digit}\", or {digit} in `more`, in the \
                 response to {request}"
            );
            return fail("MGP1-SYN-003", expected, response.get("data").to_string());
        }
    }
    if fits && !has_complete_digit {
        let expected = format!("all entries below at least one digit in the response to {request}");
        return fail("MGP1-SYN-004", expected, response.get("data").to_string());
    }
    for (key, held) in entries.as_object().into_iter().flatten() {
        if store.0.get(key).is_none_or(|sent| sent.entry.to_value() != *held) {
            let expected = format!("the entry {key:?} exactly as the node received it");
            return fail("MGP1-JSN-014", expected, held.to_string());
        }
    }
    Ok(entries.as_object().into_iter().flat_map(Map::keys).cloned().collect())
}

/// Loads the whole store of a node, as chapter 8 describes it.
fn responses(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let node = harness.start_node(NodeSettings::default())?;
    let peer = harness.member("peer", &node)?;
    let store = Store::random();
    for (key, entry) in store.below("") {
        hold(harness, &peer, &key, || peer.send_entries(json!({&key: entry})))?;
    }

    // Datagrams can be lost.
    let request = |prefix: &str, digests: &Value| {
        let mark = peer.mark();
        (0..4).find_map(|_| {
            peer.send("SYNC", json!({"prefix": prefix, "digests": digests}));
            peer.response(prefix, mark, harness.timeout() / 4)
        })
    };
    let mut loaded = Store(BTreeMap::new());
    let mut prefixes = vec![String::new()];
    // Responses that pass the checks lead to the whole store.
    while let Some(prefix) = prefixes.pop() {
        let digests = Value::Object(loaded.digests(&prefix));
        let Some(response) = request(&prefix, &digests) else {
            let expected = format!("a response to a SYNC request for {prefix:?} with {digests}");
            return fail("MGP1-SYN-002", expected, "none for this prefix");
        };
        let (before, more) = (loaded.0.len(), response.get("data/more").as_str());
        for key in check_response(&store, &prefix, &digests, &response)? {
            loaded.0.insert(key.clone(), store.0[&key].clone());
        }
        match more.unwrap_or_default() {
            "" => {}
            _ if loaded.0.len() > before => prefixes.push(prefix),
            more => prefixes.extend(more.chars().map(|digit| format!("{prefix}{digit}"))),
        }
    }
    // A response to an earlier request can be late.
    let names_none = || {
        let response = request("", &Value::Object(store.digests("")));
        Ok(response
            .is_some_and(|received| received.get("data/more").as_str().is_none_or(str::is_empty)))
    };
    if harness.wait_until(names_none)? {
        return Ok(());
    }
    let expected =
        "no digit in `more` in the response to a request with the digests of all entries";
    fail("MGP1-SYN-003", expected, "digits whose digests are equal")
}

fn loads_store(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let listen = harness.free_address()?;
    // One never responds to SYNC. The other loses the first request for each prefix.
    let (mute, lossy) = (harness.peer("mute", listen)?, harness.peer("lossy", listen)?);
    lossy.stop_answering();
    let seeds = vec![mute.address(), lossy.address()];
    let node = harness.start_node(NodeSettings { listen, seeds, ..NodeSettings::default() })?;
    let interval = node.timing.sync_interval;
    // Its first exchange is with the mute one, so that it has to give one up.
    let is_asked = || Ok(mute.received_since(0).iter().any(is_request));
    harness.wait_longer(Duration::from_millis(interval), is_asked)?;
    lossy.change(|behaviour| behaviour.answers = true);
    // The node ignores requests of a sender that is not a member yet.
    harness.join(&lossy)?;
    let store = Store::random();
    let keys: Vec<&String> = store.0.keys().collect();
    let (mut read, mut lost, mut held) = (0, BTreeSet::new(), 0);
    let mut respond = || {
        for request in lossy.received_since(read) {
            read += 1;
            if is_request(&request) && !lost.insert(request.get("data/prefix").to_string()) {
                lossy.send("SYNC", store.response(&request));
            }
        }
    };
    let is_loaded = harness.wait_longer(Duration::from_millis(5 * interval), || {
        respond();
        while held < keys.len() && lossy.read(keys[held])?.is_some() {
            held += 1;
        }
        Ok(held == keys.len())
    })?;
    if !is_loaded {
        let (requirement, actual) = if !lost.is_empty() {
            ("MGP1-SYN-005", format!("{held} entries, and requests for the prefixes {lost:?}"))
        } else if mute.received_since(0).iter().any(is_request) {
            ("MGP1-SYN-006", "requests only to a member that never responds".to_owned())
        } else {
            ("MGP1-SYN-001", "no SYNC request".to_owned())
        };
        let expected = format!("a node that loads all {ENTRIES} entries of a member by SYNC");
        return fail(requirement, expected, actual);
    }
    let first_requests = |peer: &Peer| -> Vec<u64> {
        let all = peer.received_since(0).into_iter();
        all.filter(|received| is_request(received) && received.get("data/prefix") == "")
            .map(|received| received.sent())
            .collect()
    };
    let [lost, repeated, ..] = first_requests(&lossy)[..] else {
        let expected = "an exchange that begins with a request for the empty prefix";
        return fail("MGP1-SYN-001", expected, "requests for longer prefixes only");
    };
    let limit = node.timing.suspect_timeout - node.timing.gossip_interval / 2;
    if repeated - lost > limit {
        let half = node.timing.gossip_interval / 2;
        let expected = format!("a request without a response to be repeated after {half} ms");
        return fail("MGP1-SYN-005", expected, format!("after {} ms", repeated - lost));
    }
    let now = wall_ms();
    // The next one follows new entries or silence, and only the one after it shows `syncInterval`.
    let goes_on = || {
        respond();
        Ok(first_requests(&lossy).iter().filter(|sent| **sent > now).count() >= 2)
    };
    if !harness.wait_longer(Duration::from_millis(9 * interval), goes_on)? {
        let is_mute_tried = first_requests(&mute).iter().any(|sent| *sent > now);
        let requirement = if is_mute_tried { "MGP1-SYN-006" } else { "MGP1-SYN-001" };
        let expected = format!(
            "a SYNC exchange every {interval} ms (syncInterval), also after one without a response"
        );
        return fail(requirement, expected, "none with the member that responds");
    }
    Ok(())
}
