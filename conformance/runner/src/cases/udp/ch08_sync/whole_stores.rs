//! A peer loads the whole store of a node, and a node loads the whole store of a peer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Map, Value, json};

use crate::cases::seed::Seed;
use crate::cases::udp::shared::entries::send_until_stored;
use crate::cases::udp::shared::own_data::OwnDigits;
use crate::cases::udp::shared::sync::{PeerStore, is_request, starts_exchange};
use crate::cases::{Case, declare, noise};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::store::Entry;
use crate::spec::message::{entry, tombstone, wall_ms};
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;
use crate::verdict::MessageKind;

/// Enough entries for several below each first digit, and for two datagrams below some digits.
const ENTRIES: usize = 80;
/// A peer's response has the entries below one digit only if they are at most so many, so that the
/// node has to descend into the other digits.
const MAX_ENTRIES_IN_RESPONSE: usize = 2;
/// How many `syncInterval`s the node gets to load the store, besides the usual timeout. A correct
/// node may wait for one after it has given up its first exchange, and then repeats each lost
/// request. A node that never gives up, or never repeats a request, misses any deadline.
const INTERVALS_TO_LOAD: u64 = 5;
/// How many further requests for the empty prefix show that exchanges continue. The next exchange
/// starts early because of the new entries (MGP1-SYN-008), so only the second shows `syncInterval`.
const FURTHER_EXCHANGES: usize = 2;
/// How many `syncInterval`s the node gets for those exchanges, besides the usual timeout. Every
/// second exchange can go to the member that never responds, so a correct node can need four.
const INTERVALS_TO_CONTINUE: u64 = 9;

/// What [`PeerStore::random`] returns, for the descriptions of the cases.
const STORE: &str = "every tenth is a tombstone, and the others have 105 to 495 random characters";

pub(crate) fn cases(seed: Seed) -> Vec<Case> {
    vec![loads_store(seed), responses(seed)]
}

fn responses(seed: Seed) -> Case {
    let case = declare(
        "MGP1-SYN-003/responses",
        "leaves entries out of its SYNC responses, or sends datagrams that are too large",
    )
    .also(&["MGP1-SYN-002", "MGP1-SYN-004", "MGP1-FRM-002"])
    .describe(format!(
        "A member sends the node {ENTRIES} entries, of which {STORE}. The member then loads them \
         back with the SYNC exchange of chapter 8, starting with an empty store, and no response \
         may exceed `maxPacketSize`. For each digit whose digest differs, a response must have \
         all entries below that digit unchanged, or name the digit in `more`. If one of these \
         digits has only one entry, the response must have all entries below at least one digit. \
         Finally the member sends a request with the digests of all entries, and the response \
         must name no digit in `more`."
    ));
    case.over_udp(move |harness| {
        let node = harness.start_node(NodeSettings::default())?;
        let peer = harness.join_member("peer", &node)?;
        let store = PeerStore::random(seed);
        for (key, entry) in store.below("") {
            send_until_stored(&peer, &key, || peer.send_entries(json!({&key: entry})))?;
        }

        check_store_can_be_loaded(harness, &peer, &store)?;
        check_equal_digests_name_no_digit(harness, &peer, &store)
    })
}

/// Runs an exchange that starts with an empty store, and checks each response. Responses that pass
/// the checks lead to the whole store.
fn check_store_can_be_loaded(
    harness: &UdpHarness<'_>,
    peer: &UdpPeer,
    store: &PeerStore,
) -> Result<(), CaseError> {
    let mut loaded = PeerStore::default();
    let mut prefixes = vec![String::new()];
    while let Some(prefix) = prefixes.pop() {
        let digests = Value::Object(loaded.digests(&prefix));
        let reply = fetch_response(harness, peer, &prefix, &digests);
        let expected = format!("a response to a SYNC request for {prefix:?} with {digests}");
        let response = expect("MGP1-SYN-002", expected)
            .some_or(reply, peer.lacks(MessageKind::SyncResponse))?;

        let count_before = loaded.entries().len();
        for key in check_response(peer, store, &prefix, &digests, &response)? {
            loaded.insert(&key, store.entries()[&key].entry.clone());
        }

        // After a new entry, request the same prefix again. Otherwise descend (MGP1-SYN-005).
        let more = more_of(&response);
        let has_new_entries = loaded.entries().len() > count_before;
        if !more.is_empty() && has_new_entries {
            prefixes.push(prefix);
        } else {
            prefixes.extend(more.chars().map(|digit| format!("{prefix}{digit}")));
        }
    }
    Ok(())
}

fn check_equal_digests_name_no_digit(
    harness: &UdpHarness<'_>,
    peer: &UdpPeer,
    store: &PeerStore,
) -> Result<(), CaseError> {
    let mut last = None;
    // A response to an earlier request can be late.
    let names_no_digit = harness.wait_until(|| {
        let Some(response) = fetch_response(harness, peer, "", &Value::Object(store.digests("")))
        else {
            return Ok(false);
        };
        Ok(OwnDigits::of(peer, "").cover(more_of(last.insert(response))))
    })?;

    let expected =
        "no digit in `more` in the response to a request with the digests of all entries";
    let last = expect("MGP1-SYN-002", "a response to a SYNC request for the empty prefix")
        .some_or(last, peer.lacks(MessageKind::SyncResponse))?;
    expect("MGP1-SYN-003", expected)
        .showing(&last)
        .that(names_no_digit, format!("the `more` {:?}", more_of(&last)))
}

/// Sends a SYNC request until it gets a response, or until the usual timeout.
fn fetch_response(
    harness: &UdpHarness<'_>,
    peer: &UdpPeer,
    prefix: &str,
    digests: &Value,
) -> Option<ReceivedDatagram> {
    /// Datagrams can be lost.
    const ATTEMPTS: u32 = 4;

    let seen = peer.received_count();
    (0..ATTEMPTS).find_map(|_| {
        peer.send_sync_request(prefix, digests);
        peer.wait_for_sync_response(prefix, seen, harness.timeout() / ATTEMPTS)
    })
}

fn more_of(response: &ReceivedDatagram) -> &str {
    response.get("data/more").as_str().unwrap_or_default()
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
    let more = more_of(response);
    let entries = response.get("data/localData");
    let request = format!("a SYNC request for {prefix:?} with the digests {digests}");
    let data = response.get("data").to_string();

    let own_entries = peer.own_activity().entries;
    let own_digits = OwnDigits::of(peer, prefix);
    let items = entries.as_object().into_iter().flatten();
    let (own, received) = items.partition::<Vec<_>, _>(|(key, _)| own_entries.contains_key(*key));

    // The digit that the node has chosen can be one that differs only in its own entries.
    let mut has_complete_digit = !own.is_empty();
    let mut any_digit_fits = false;
    for digit in store.differing_digits(prefix, digests) {
        let below = store.below(&format!("{prefix}{digit}"));
        // A single entry always fits into a datagram, but two entries may not.
        any_digit_fits |= below.len() == 1 && !own_digits.cover(&digit);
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
    expect("MGP1-SYN-004", expected)
        .observed_if(has_complete_digit)
        .that(!any_digit_fits || has_complete_digit, data)?;

    for &(key, held) in &received {
        let expected = format!("the entry {key:?} exactly as the node received it");
        let is_intact = store.entries().get(key).is_some_and(|sent| sent.entry.to_value() == *held);
        expect("MGP1-JSN-014", expected).that(is_intact, held.to_string())?;
    }
    Ok(received.into_iter().map(|(key, _)| key.clone()).collect())
}

fn loads_store(seed: Seed) -> Case {
    let case = declare(
        "MGP1-SYN-005/loads-store",
        "loads only a part of a store, or waits forever for a member that does not respond",
    )
    .also(&["MGP1-SYN-001", "MGP1-SYN-006"])
    .describe(format!(
        "The node has two seeds: \"mute\" answers probes but never responds to SYNC, and \
         \"lossy\" starts to answer once \"mute\" has got a SYNC request. The seed \"lossy\" \
         holds {ENTRIES} entries, of which {STORE}. It ignores the first request for each prefix, \
         and otherwise responds with the entries below one differing digit that has at most \
         {MAX_ENTRIES_IN_RESPONSE}, if there is such a digit, and names the other differing \
         digits in `more`. The node must give up its exchange with \"mute\", repeat the ignored \
         requests, and load all the entries. After that, it must send \"lossy\" at least \
         {FURTHER_EXCHANGES} more requests for the empty prefix."
    ));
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
    /// How many datagrams `lossy` has handled.
    handled: usize,
    /// The prefixes whose first request `lossy` has lost.
    lost: BTreeSet<String>,
}

impl Partners {
    fn start(harness: &UdpHarness<'_>, store: PeerStore) -> Result<Self, CaseError> {
        let listen = harness.free_address()?;
        let mute = harness.peer("mute", listen)?;
        let lossy = harness.silent_peer("lossy", listen)?;
        let seeds = vec![mute.address(), lossy.address()];
        let node = harness.start_node(NodeSettings { listen, seeds, ..NodeSettings::default() })?;

        // The first exchange is with `mute`, so that the node has to give up an exchange.
        let is_asked = || Ok(mute.all_received().iter().any(is_request));
        harness.wait_longer(Duration::from_millis(node.timing.sync_interval), is_asked)?;

        lossy.start_answering();
        harness.join(&lossy)?;
        Ok(Self { node, mute, lossy, store, handled: 0, lost: BTreeSet::new() })
    }

    /// Lets `lossy` respond to its new requests, except the first one for each prefix.
    fn respond(&mut self) {
        for request in self.lossy.received_since(self.handled) {
            self.handled += 1;
            if !is_request(&request) {
                continue;
            }

            let prefix = request.get("data/prefix").to_string();
            let is_first_request = self.lost.insert(prefix);
            if !is_first_request {
                self.lossy.send("SYNC", self.store.response(&request));
            }
        }
    }

    fn check_store_is_loaded(&mut self, harness: &UdpHarness<'_>) -> Result<(), CaseError> {
        let keys: Vec<String> = self.store.entries().keys().cloned().collect();
        let mut held = 0;
        let delay = Duration::from_millis(INTERVALS_TO_LOAD * self.node.timing.sync_interval);
        let is_loaded = harness.wait_longer(delay, || {
            self.respond();
            while held < keys.len() && self.lossy.fetch_entry(&keys[held])?.is_some() {
                held += 1;
            }
            Ok(held == keys.len())
        })?;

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
        let expected = "a request for the empty prefix, and its repetition after it was ignored";
        let [lost, repeated] = expect("MGP1-SYN-001", expected)
            .some(requests.first_chunk(), format!("{} for the empty prefix", requests.len()))?;

        let delay = repeated.sent_at().saturating_sub(lost.sent_at());
        let half = self.node.timing.gossip_interval / 2;
        let expected = format!("a request without a response to be repeated after {half} ms");
        // A correct node is at most a tick late. A node that never repeats a request sends the next
        // one only in another exchange, after it has given up at `suspectTimeout`.
        let max_delay = self.node.timing.suspect_timeout - half;
        expect("MGP1-SYN-005", expected)
            .showing(lost)
            .showing(repeated)
            .that(delay <= max_delay, format!("after {delay} ms"))
    }

    fn check_exchanges_continue(&mut self, harness: &UdpHarness<'_>) -> Result<(), CaseError> {
        let now = wall_ms();
        let interval = self.node.timing.sync_interval;
        let delay = Duration::from_millis(INTERVALS_TO_CONTINUE * interval);
        let continues = harness.wait_longer(delay, || {
            self.respond();
            Ok(first_requests(&self.lossy, now).len() >= FURTHER_EXCHANGES)
        })?;

        let is_stuck_with_mute = !continues && !first_requests(&self.mute, now).is_empty();
        let expected = format!(
            "a SYNC exchange every {interval} ms (syncInterval), even after one without a response"
        );
        let actual = format!(
            "fewer than {FURTHER_EXCHANGES} further exchanges with the member that responds"
        );
        expect("MGP1-SYN-006", &expected).showing(&self.mute).that(!is_stuck_with_mute, &actual)?;
        expect("MGP1-SYN-001", expected).showing(&self.lossy).that(continues, actual)
    }
}

/// Returns the requests for the empty prefix that the node sent to a peer after this time.
fn first_requests(peer: &UdpPeer, after: u64) -> Vec<ReceivedDatagram> {
    let received = peer.all_received().into_iter();
    received.filter(|request| starts_exchange(request) && request.sent_at() > after).collect()
}

impl PeerStore {
    /// Tombstones, and entries of different sizes with values that hardly compress.
    fn random(seed: Seed) -> Self {
        let mut random = seed.rng("peer store");
        let mut store = Self::default();
        for index in 0..ENTRIES {
            let value = json!(noise(&mut random, 100 + index * 5));
            let key = format!("key-{index}");
            let now = wall_ms();
            let sent = if index % 10 == 0 { tombstone(now, "p") } else { entry(value, now, "p") };
            store.insert(&key, Entry::check(&key, &sent).expect("a valid entry"));
        }
        store
    }

    fn below(&self, prefix: &str) -> Map<String, Value> {
        let below = self.entries().iter().filter(|(_, held)| held.path.starts_with(prefix));
        below.map(|(key, held)| (key.clone(), held.entry.to_value())).collect()
    }

    /// The digits below which this store has entries, and for which `digests` differs.
    fn differing_digits(&self, prefix: &str, digests: &Value) -> Vec<String> {
        let mut own = self.digests(prefix);
        own.retain(|digit, digest| digests[digit] != *digest);
        own.into_iter().map(|(digit, _)| digit).collect()
    }

    /// Returns the entries below one digit if they are few, and names the other digits in `more`.
    fn response(&self, request: &ReceivedDatagram) -> Value {
        let prefix = request.get("data/prefix").as_str().unwrap_or_default();
        let mut more = self.differing_digits(prefix, request.get("data/digests"));
        let is_small = |digit: &String| {
            self.below(&format!("{prefix}{digit}")).len() <= MAX_ENTRIES_IN_RESPONSE
        };
        let mut entries = Map::new();
        if let Some(place) = more.iter().position(is_small) {
            let digit = more.remove(place);
            entries = self.below(&format!("{prefix}{digit}"));
        }
        json!({"prefix": prefix, "localData": entries, "more": more.concat()})
    }
}
