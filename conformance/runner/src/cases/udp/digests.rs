//! Chapter 6: the canonical form of entries. A node that hashes another text never agrees with the
//! others, although every datagram of it is valid.

use serde_json::{Value, json};

use super::sync::send_until_stored;
use super::{Case, Level, OVER_UDP, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::REVERSED;
use crate::oracle::store::{Entry, digest, path};
use crate::spec::fixtures::{Digest, load};
use crate::spec::message::{wall_ms, with};
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

pub(super) fn cases() -> Vec<Case> {
    let fault =
        "hashes entries in a form that is not canonical, so that equal stores seem to differ";
    vec![canonical_form("MGP1-SYN-003/canonical-form", fault, None)]
}

/// Returns a case for each vector that has entries.
pub(super) fn single_vectors() -> impl Iterator<Item = Case> {
    let vectors =
        load::<Digest>().0.into_iter().enumerate().filter(|(_, it)| !it.data.local_data.is_empty());
    vectors
        .map(|(index, it)| canonical_form(&format!("{}{OVER_UDP}", it.id), &it.fault, Some(index)))
}

/// Sends the entries of the golden vectors, or `only` of one, and compares the node's digest of
/// each.
fn canonical_form(id: &str, fault: &str, only: Option<usize>) -> Case {
    declare(id, fault).at_level(Level::Entries).over_udp(move |harness| {
        let peer = harness.join_member("digests", &*harness.shared_node()?)?;
        let mut has_digests = false;
        for (index, vector) in load::<Digest>().0.iter().enumerate() {
            // An earlier vector must first show that the node compares digests at all.
            if has_digests && only.is_some_and(|only| only != index) {
                continue;
            }
            // Vectors with more entries only test how digests are combined, so two entries are enough.
            for (key, sent) in vector.data.local_data.iter().take(2) {
                let key = format!("{key}-digest-{index}");
                let sent = with(sent.clone(), "timestamp", json!(wall_ms()));
                let Ok(entry) = Entry::check(&key, &sent) else { continue };
                send_until_stored(&peer, &key, || send_reversed(&peer, &key, &sent))?;
                let (canonical, hashed) =
                    (entry.canonical(&key), hashed_text(&peer, &key, &entry)?);
                let actual = match &hashed {
                    Some(text) if *text == canonical => None,
                    Some(text) => Some(format!("{}, because the node hashed {text}", digest(text))),
                    // A node may return all entries, whatever the digests in the request.
                    None if !has_digests => None,
                    None => Some(
                        shown_digest(harness, &key, &sent).unwrap_or("another digest".to_owned()),
                    ),
                };
                has_digests |= hashed.is_some();
                let (id, fault, digest) = (&vector.id, &vector.fault, digest(&canonical));
                let expected = format!(
                    "the digest {digest} of the canonical form {canonical} (vector {id}: a node \
                     that {fault})"
                );
                expect("MGP1-SYN-003", expected).none(actual, |actual| actual)?;
            }
        }
        Ok(())
    })
}

/// Sends an entry whose fields are not in the canonical order.
fn send_reversed(peer: &UdpPeer, key: &str, entry: &Value) {
    let message = peer.build_message("GOSSIP", json!({"localData": {key: entry}}));
    peer.send_bytes(REVERSED.text(&message).as_bytes());
}

/// Returns the text that the node has hashed for an entry that it holds, if that text is the
/// canonical form or a common mistake.
pub(super) fn hashed_text(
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

/// The digest in the SYNC requests of a node that holds only this entry, if it sends any.
fn shown_digest(harness: &UdpHarness<'_>, key: &str, entry: &Value) -> Option<String> {
    let node = harness.start_node(NodeSettings::default()).ok()?;
    let peer = harness.join_member("digests", &node).ok()?;
    if !peer.own_activity().entries.is_empty() {
        return None;
    }
    send_reversed(&peer, key, entry);
    let shown = |received: &ReceivedDatagram| {
        Some(received.get("data/digests").as_object()?.values().next()?.clone())
    };
    peer.wait_for(|message| shown(message).is_some())
        .and_then(|request| shown(&request)?.as_str().map(str::to_owned))
}
