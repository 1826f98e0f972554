//! The digests of entries. A node that does not hash the canonical form (chapter 6) never has the
//! same digests as its peers, although all its datagrams are valid.

use std::time::Duration;

use serde_json::{Value, json};

use crate::cases::udp::shared::entries::send_until_stored;
use crate::cases::udp::shared::own_data::OwnDigits;
use crate::cases::udp::shared::sync::{hashed_text, is_request};
use crate::cases::{Case, Level, OVER_UDP, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::notation::values;
use crate::oracle::REVERSED;
use crate::oracle::store::DIGEST_RULE;
use crate::oracle::store::{Entry, digest, path};
use crate::spec::fixtures::{self, Digest, Vector};
use crate::spec::message::{entry, wall_ms, with};
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;
use crate::verdict::MessageKind;
use crate::verdict::Topic;

/// Further entries of a vector only test how digests are combined.
const ENTRIES_PER_VECTOR: usize = 2;
/// So many keys are tried to find one below a digit that the node's own keys leave free.
const KEYS_TO_TRY: usize = 200;
/// So many values are tried to find a digest that begins with `00`, as one in 256 does.
const VALUES_TO_TRY: i32 = 10_000;

pub(crate) fn cases() -> Vec<Case> {
    let fault =
        "hashes some entries in a form that is not canonical, so equal stores seem to differ";
    vec![canonical_form("MGP1-SYN-003/canonical-form", fault, None)]
}

/// Returns a case for each vector that has entries.
pub(crate) fn single_vectors() -> impl Iterator<Item = Case> {
    let vectors = fixtures::all::<Digest>().into_iter().enumerate();
    let with_entries = vectors.filter(|(_, vector)| !vector.data.local_data.is_empty());
    with_entries.map(|(index, vector)| {
        canonical_form(&format!("{}{OVER_UDP}", vector.id), &vector.fault, Some((index, &vector)))
    })
}

/// Declares a case for all digest vectors, or `only` for one vector, which has that index.
#[track_caller]
fn canonical_form(id: &str, fault: &str, only: Option<(usize, &Vector<Digest>)>) -> Case {
    let vectors = match only {
        None => "each vector in fixtures/v1/digest".to_owned(),
        Some(_) => format!(
            "the vector {} (and of other digest vectors, until the node has shown that it \
             compares digests)",
            id.trim_end_matches(OVER_UDP)
        ),
    };
    let entries = only.map_or_default(|(_, vector)| describe_entries(vector));
    let only = only.map(|(index, _)| index);

    let case = declare(id, fault).at_level(Level::Entries).describe(format!(
        "A member sends up to {ENTRIES_PER_VECTOR} entries of {vectors}, each with a suffix on \
         its key, the current time as its `timestamp`, and its fields in reverse order. For each \
         entry, the member then sends a SYNC request for the first 16 digits of the key's path, \
         with the digest of the entry's canonical form. The node must have the same digest, and \
         so leave the entry out of its response. If the response has the entry, the member tries \
         the digests of common mistakes to find out what the node has hashed.{entries}"
    ));
    case.over_udp(move |harness| {
        let peer = harness.join_member("digests", &*harness.shared_node()?)?;
        let mut reader = DigestReader { harness, peer, compares_digests: false };

        for (index, vector) in fixtures::all::<Digest>().iter().enumerate() {
            // An earlier vector must first show that the node compares digests at all.
            let is_selected = only.is_none_or(|only| only == index);
            if reader.compares_digests && !is_selected {
                continue;
            }

            for (key, sent) in vector.data.local_data.iter().take(ENTRIES_PER_VECTOR) {
                reader.check_entry(vector, &format!("{key}-digest-{index}"), sent)?;
            }
        }
        Ok(())
    })
}

/// Returns a sentence with the entries of a vector that its case sends.
fn describe_entries(vector: &Vector<Digest>) -> String {
    let sent = vector.data.local_data.clone().into_iter().take(ENTRIES_PER_VECTOR);
    let entries = values::json(&Value::Object(sent.collect()), None);
    format!(" The vector is in {}, and the entries taken from it are {entries}", vector.file)
}

/// A member that finds out which digests the node has.
struct DigestReader<'a> {
    harness: &'a UdpHarness<'a>,
    peer: UdpPeer,
    /// Whether the node has left an entry out of a response because the digests were equal.
    compares_digests: bool,
}

impl DigestReader<'_> {
    /// Sends an entry of the vector with a new timestamp, and checks the node's digest of it.
    fn check_entry(
        &mut self,
        vector: &Vector<Digest>,
        key: &str,
        sent: &Value,
    ) -> Result<(), CaseError> {
        let peer = &self.peer;
        let sent = with(sent.clone(), "timestamp", json!(wall_ms()));
        let Ok(entry) = Entry::check(key, &sent) else { return Ok(()) };
        send_until_stored(peer, key, || send_reversed(peer, key, &sent))?;

        let canonical = entry.canonical(key);
        let hashed = hashed_text(peer, key, &entry)?;
        let wrong_digest = match &hashed {
            Some(text) if *text == canonical => None,
            Some(text) => Some(format!("{}, because the node hashed {text}", digest(text))),
            // A node that ignores the digests in a request does not show what it hashes.
            // Other cases report its extra entries.
            None if !self.compares_digests => None,
            None => observe_digest(self.harness, key, &sent).or_else(|| {
                Some("a response that has the entry, as if the digests differed".into())
            }),
        };
        self.compares_digests |= hashed.is_some();

        let Vector { id, fault, .. } = vector;
        let digest = digest(&canonical);
        let expected = format!(
            "the digest {digest} of the canonical form {canonical} (vector {id}, which detects \
             a node that {fault})"
        );
        expect("MGP1-SYN-003", expected)
            .because(DIGEST_RULE)
            .about(Topic::Key(key.to_owned()))
            .none(wrong_digest, |actual| actual)
    }
}

/// Sends an entry whose fields are not in the canonical order.
fn send_reversed(peer: &UdpPeer, key: &str, entry: &Value) {
    let message = peer.build_message("GOSSIP", json!({"localData": {key: entry}}));
    peer.send_frame(REVERSED.text(&message).as_bytes());
}

/// Starts a node, gives it only this entry, and waits for a SYNC request that shows its digest.
fn observe_digest(harness: &UdpHarness<'_>, key: &str, entry: &Value) -> Option<String> {
    let node = harness.start_node(NodeSettings::default()).ok()?;
    let peer = harness.join_member("digests", &node).ok()?;
    if !peer.own_activity().entries.is_empty() {
        return None;
    }

    send_reversed(&peer, key, entry);
    let first_digest = |received: &ReceivedDatagram| {
        Some(received.get("data/digests").as_object()?.values().next()?.clone())
    };
    let request = peer.wait_for(|message| first_digest(message).is_some())?;
    first_digest(&request)?.as_str().map(str::to_owned)
}

pub(crate) fn digests_in_requests() -> Case {
    let case = declare(
        "MGP1-SYN-001/digests-in-requests",
        "sends digests without their leading zeros, or keeps replaced entries in them",
    )
    .describe(
        "The node has a `syncInterval` of two `gossipInterval`s, and a `suspectTimeout` of 35 \
         and a `failureTimeout` of 60 `gossipInterval`s, as far as its command takes them. Its \
         only member sends an empty response to each \
         SYNC request. The member sends an entry, and then a newer entry for the same key whose \
         digest begins with `00`. The node's SYNC requests must then have exactly that digest, \
         with all 16 digits, for the first digit of the key's path. They must have no other \
         digest, except for digits below which the node has written keys of its own.",
    );
    case.over_udp(|harness| {
        let node = harness
            .start_node(NodeSettings { sync_intervals: Some(2), ..NodeSettings::patient() })?;
        let member = harness.join_member("member", &node)?;
        member.start_responding_to_sync();

        let own = OwnDigits::of(&member, "");
        let mut keys = (0..KEYS_TO_TRY).map(|number| format!("key-{number}"));
        let Some(key) = &keys.find(|key| !own.cover_key(key)) else {
            let reason = "the node writes keys of its own below all 16 digits";
            return Err(CaseError::Skipped(reason.to_owned()));
        };

        let now = wall_ms();
        let digest =
            |sent: &Value| Entry::check(key, sent).map_or_default(|entry| entry.digest(key));
        let mut values = (0..VALUES_TO_TRY).map(|value| entry(json!(value), now, "member"));
        let newer = values.find(|sent| digest(sent).starts_with("00")).unwrap_or_default();
        let older = entry(json!(0), now - 1, "w");

        send_until_stored(&member, key, || member.send_entries(json!({key: older})))?;
        let is_replaced = harness.wait_until(|| {
            member.send_entries(json!({key: newer}));
            Ok(member.fetch_entry(key)?.is_some_and(|held| held["timestamp"] == now))
        })?;
        expect("MGP1-STO-006", "the entry with the greater timestamp")
            .that(is_replaced, "SYNC responses without that entry")?;

        let first_digit = &path(key)[..1];
        let wanted = json!({first_digit: digest(&newer)});
        let is_right =
            |digests: &Value| OwnDigits::of(&member, "").agree_elsewhere(digests, &wanted);
        let timeout = Duration::from_millis(node.timing.sync_interval) + harness.timeout();
        // A repeated request may still have the digests of its first copy (chapter 8).
        let next_request = || Ok(member.wait_within(member.received_count(), timeout, is_request));
        let has_right_digests = |request: &Option<ReceivedDatagram>| {
            request.as_ref().is_some_and(|request| is_right(request.get("data/digests")))
        };
        let request = member.poll_until(next_request, has_right_digests)?;

        let expected = format!("a request with the digests {wanted}");
        let request = expect("MGP1-SYN-001", &expected)
            .some_or(request, member.lacks(MessageKind::SyncRequest))?;
        let digests = request.get("data/digests");
        expect("MGP1-SYN-001", expected)
            .because(DIGEST_RULE)
            .showing(&request)
            .that(is_right(digests), digests.to_string())
    })
}
