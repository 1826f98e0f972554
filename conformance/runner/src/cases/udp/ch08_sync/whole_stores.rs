//! Chapter 8: how two stores become equal. The suite requests the whole store of a node, and
//! responds to its requests.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cases::seed::Seed;
use crate::cases::udp::shared::entries::send_until_stored;
use crate::cases::udp::shared::own_data::OwnDigits;
use crate::cases::udp::shared::sync::{ENTRIES, PeerStore, is_request, starts_exchange};
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::spec::message::wall_ms;
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

pub(crate) fn cases(seed: Seed) -> Vec<Case> {
    vec![loads_store(seed), responses(seed)]
}

/// Checks what chapter 8 demands of the response to a request for a prefix. Returns the keys of
/// `store` that the response has.
fn check_response(
    peer: &UdpPeer,
    store: &PeerStore,
    prefix: &str,
    digests: &Value,
    response: &ReceivedDatagram,
) -> Result<Vec<String>, CaseError> {
    let more = response.get("data/more").as_str().unwrap_or_default();
    let entries = response.get("data/localData");
    let request = format!("a SYNC request for {prefix:?} with the digests {digests}");
    let data = response.get("data").to_string();
    let (own_entries, own_digits) = (peer.own_activity().entries, OwnDigits::of(peer, prefix));
    let (own, received): (Vec<_>, Vec<_>) = entries
        .as_object()
        .into_iter()
        .flatten()
        .partition(|(key, _)| own_entries.contains_key(*key));
    // The digit that the node has chosen can be one that differs only in its own entries.
    let (mut has_complete_digit, mut fits) = (!own.is_empty(), false);
    for digit in store.differing_digits(prefix, digests) {
        let below = store.below(&format!("{prefix}{digit}"));
        // A single entry always fits into a datagram, but two entries may not.
        fits |= below.len() == 1 && !own_digits.cover(&digit);
        let is_complete = below.iter().all(|(key, entry)| entries[key] == *entry);
        has_complete_digit |= is_complete;
        let count = below.len();
        let expected = format!(
            "all {count} entries below \"{prefix}{digit}\", or {digit} in `more`, in the response \
             to {request}"
        );
        expect("MGP1-SYN-003", expected).that(is_complete || more.contains(&digit), &data)?;
    }
    let expected = format!("all entries below at least one digit in the response to {request}");
    expect("MGP1-SYN-004", expected).that(!fits || has_complete_digit, data)?;
    for &(key, held) in &received {
        let expected = format!("the entry {key:?} exactly as the node received it");
        expect("MGP1-JSN-014", expected).that(
            store.0.get(key).is_some_and(|sent| sent.entry.to_value() == *held),
            held.to_string(),
        )?;
    }
    Ok(received.into_iter().map(|(key, _)| key.clone()).collect())
}

/// Loads the whole store of a node, as chapter 8 describes it.
fn responses(seed: Seed) -> Case {
    let case = declare(
        "MGP1-SYN-003/responses",
        "leaves entries out of its SYNC responses, or sends datagrams that are too large",
    )
    .also(&["MGP1-SYN-002", "MGP1-SYN-004", "MGP1-FRM-002"]);
    case.over_udp(move |harness| {
        let node = harness.start_node(NodeSettings::default())?;
        let peer = harness.join_member("peer", &node)?;
        let store = PeerStore::random(seed);
        for (key, entry) in store.below("") {
            send_until_stored(&peer, &key, || peer.send_entries(json!({&key: entry})))?;
        }

        // Datagrams can be lost.
        let request = |prefix: &str, digests: &Value| {
            let seen = peer.received_count();
            (0..4).find_map(|_| {
                peer.wait_for_sync_response(
                    &peer.send_sync_request(prefix, digests),
                    seen,
                    harness.timeout() / 4,
                )
            })
        };
        let mut loaded = PeerStore::default();
        let mut prefixes = vec![String::new()];
        // Responses that pass the checks lead to the whole store.
        while let Some(prefix) = prefixes.pop() {
            let digests = Value::Object(loaded.digests(&prefix));
            let response = request(&prefix, &digests);
            let expected = format!("a response to a SYNC request for {prefix:?} with {digests}");
            let response =
                expect("MGP1-SYN-002", expected).some(response, "none for this prefix")?;
            let (before, more) = (loaded.0.len(), response.get("data/more").as_str());
            for key in check_response(&peer, &store, &prefix, &digests, &response)? {
                loaded.0.insert(key.clone(), store.0[&key].clone());
            }
            match more.unwrap_or_default() {
                "" => {}
                _ if loaded.0.len() > before => prefixes.push(prefix),
                more => prefixes.extend(more.chars().map(|digit| format!("{prefix}{digit}"))),
            }
        }
        // A response to an earlier request can be late.
        let names_none = harness.wait_until(|| {
            let response = request("", &Value::Object(store.digests("")));
            Ok(response.is_some_and(|received| {
                let more = received.get("data/more").as_str().unwrap_or_default();
                OwnDigits::of(&peer, "").cover(more)
            }))
        })?;
        let expected =
            "no digit in `more` in the response to a request with the digests of all entries";
        expect("MGP1-SYN-003", expected).that(names_none, "digits whose digests are equal")
    })
}

fn loads_store(seed: Seed) -> Case {
    let case = declare(
        "MGP1-SYN-005/loads-store",
        "loads only a part of a store, or waits forever for a member that does not respond",
    )
    .also(&["MGP1-SYN-001", "MGP1-SYN-006"]);
    case.over_udp(move |harness| {
        let mut partners = Partners::start(harness, PeerStore::random(seed))?;
        harness.in_any_order(|| {
            partners.check_store_is_loaded(harness)?;
            partners.check_lost_request_is_repeated()?;
            partners.check_exchanges_continue(harness)
        })
    })
}

/// A new node and its two seeds, which are unreliable sync peers.
struct Partners {
    node: Arc<Node>,
    /// Never responds to SYNC.
    mute: UdpPeer,
    /// Has `store`, but loses the first request for each prefix.
    lossy: UdpPeer,
    store: PeerStore,
    /// How many datagrams `lossy` has handled, and the prefixes whose first request it has lost.
    handled: usize,
    lost: BTreeSet<String>,
}

impl Partners {
    fn start(harness: &UdpHarness<'_>, store: PeerStore) -> Result<Self, CaseError> {
        let listen = harness.free_address()?;
        let (mute, lossy) = (harness.peer("mute", listen)?, harness.silent_peer("lossy", listen)?);
        let seeds = vec![mute.address(), lossy.address()];
        let node = harness.start_node(NodeSettings { listen, seeds, ..NodeSettings::default() })?;
        // The first exchange is with `mute`, so that the node has to give up an exchange.
        let is_asked = || Ok(mute.all_received().iter().any(is_request));
        harness.wait_longer(Duration::from_millis(node.timing.sync_interval), is_asked)?;
        lossy.start_answering();
        harness.join(&lossy)?;
        Ok(Self { node, mute, lossy, store, handled: 0, lost: BTreeSet::new() })
    }

    fn respond(&mut self) {
        for request in self.lossy.received_since(self.handled) {
            self.handled += 1;
            if is_request(&request) && !self.lost.insert(request.get("data/prefix").to_string()) {
                self.lossy.send("SYNC", self.store.response(&request));
            }
        }
    }

    fn check_store_is_loaded(&mut self, harness: &UdpHarness<'_>) -> Result<(), CaseError> {
        let keys: Vec<String> = self.store.0.keys().cloned().collect();
        let mut held = 0;
        let is_loaded = harness.wait_longer(
            Duration::from_millis(5 * self.node.timing.sync_interval),
            || {
                self.respond();
                while held < keys.len() && self.lossy.fetch_entry(&keys[held])?.is_some() {
                    held += 1;
                }
                Ok(held == keys.len())
            },
        )?;
        let has_asked_lossy = !self.lost.is_empty();
        let has_asked_mute = self.mute.all_received().iter().any(is_request);
        let expected = format!("a node that loads all {ENTRIES} entries of a member by SYNC");
        expect("MGP1-SYN-001", &expected)
            .that(has_asked_lossy || has_asked_mute, "no SYNC request")?;
        expect("MGP1-SYN-006", &expected)
            .showing(&self.mute)
            .that(has_asked_lossy, "requests only to a member that never responds")?;
        let actual = format!("{held} entries, and requests for the prefixes {:?}", self.lost);
        expect("MGP1-SYN-005", expected).that(is_loaded, actual)
    }

    fn check_lost_request_is_repeated(&self) -> Result<(), CaseError> {
        let requests = first_requests(&self.lossy, 0);
        let expected = "an exchange that begins with a request for the empty prefix";
        let [lost, repeated] = expect("MGP1-SYN-001", expected)
            .some(requests.first_chunk(), "requests for longer prefixes only")?;
        let (delay, half) = (
            repeated.sent_at().saturating_sub(lost.sent_at()),
            self.node.timing.gossip_interval / 2,
        );
        expect(
            "MGP1-SYN-005",
            format!("a request without a response to be repeated after {half} ms"),
        )
        .showing(lost)
        .showing(repeated)
        .that(delay <= self.node.timing.suspect_timeout - half, format!("after {delay} ms"))
    }

    fn check_exchanges_continue(&mut self, harness: &UdpHarness<'_>) -> Result<(), CaseError> {
        let (now, interval) = (wall_ms(), self.node.timing.sync_interval);
        // The next exchange starts early because of the new entries (MGP1-SYN-008), so only the
        // exchange after it shows `syncInterval`.
        let continues = harness.wait_longer(Duration::from_millis(9 * interval), || {
            self.respond();
            Ok(first_requests(&self.lossy, now).len() >= 2)
        })?;
        let is_stuck_with_mute = !continues && !first_requests(&self.mute, now).is_empty();
        let expected = format!(
            "a SYNC exchange every {interval} ms (syncInterval), even after one without a response"
        );
        let actual = "none with the member that responds";
        expect("MGP1-SYN-006", &expected).showing(&self.mute).that(!is_stuck_with_mute, actual)?;
        expect("MGP1-SYN-001", expected).showing(&self.lossy).that(continues, actual)
    }
}

/// Returns the requests for the empty prefix that the node sent to a peer after this time.
fn first_requests(peer: &UdpPeer, after: u64) -> Vec<ReceivedDatagram> {
    let received = peer.all_received().into_iter();
    received.filter(|request| starts_exchange(request) && request.sent_at() > after).collect()
}
