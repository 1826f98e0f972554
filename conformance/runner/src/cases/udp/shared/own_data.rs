//! Lets cases allow for the keys and the metadata that a node program has of its own accord.
//!
//! A node broadcasts each write, and all its members are peers of the suite, so the traffic checker
//! knows the node's own keys.
//!
//! Those keys and their tombstones take places in a full store. If the node keeps writing or
//! deleting keys, the cases about a full store can therefore be skipped, which leaves their profile
//! `partial`.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};

use crate::implementation::NodeSettings;
use crate::oracle::canonical;
use crate::oracle::store::path;
use crate::udp::{Node, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

/// The digits after a prefix below which the node has keys of its own. The node can write those
/// keys again at any time, so a case cannot predict the digests of these digits.
pub(crate) struct OwnDigits {
    prefix: String,
    digits: BTreeSet<char>,
}

impl OwnDigits {
    pub(crate) fn of(peer: &UdpPeer, prefix: &str) -> Self {
        let keys = peer.own_activity().entries.into_keys();
        let digits = keys.filter_map(|key| digit_after(prefix, &key)).collect();
        Self { prefix: prefix.to_owned(), digits }
    }

    /// Returns whether a key lies below one of these digits.
    pub(crate) fn cover_key(&self, key: &str) -> bool {
        digit_after(&self.prefix, key).is_some_and(|digit| self.digits.contains(&digit))
    }

    /// Returns whether a string, such as the `more` of a response, has only these digits.
    pub(crate) fn cover(&self, digits: &str) -> bool {
        digits.chars().all(|digit| self.digits.contains(&digit))
    }

    /// Returns whether two values of `digests` are equal for all other digits.
    pub(crate) fn agree_elsewhere(&self, actual: &Value, wanted: &Value) -> bool {
        let (Some(actual), Some(wanted)) = (actual.as_object(), wanted.as_object()) else {
            return false;
        };
        let mut digits = actual.keys().chain(wanted.keys());
        digits.all(|digit| self.cover(digit) || actual.get(digit) == wanted.get(digit))
    }
}

fn digit_after(prefix: &str, key: &str) -> Option<char> {
    path(key).strip_prefix(prefix)?.chars().next()
}

/// Passes on the result of a check that counts tombstones, or skips the case if the node has
/// deleted a key of its own.
pub(crate) fn unless_own_tombstones(
    peer: &UdpPeer,
    result: Result<(), CaseError>,
) -> Result<(), CaseError> {
    let own = peer.own_activity().entries;
    let Some((key, _)) = own.iter().find(|(_, entry)| entry.deleted) else { return result };

    let advice = format!("for a real result, turn off its deletions of {key:?}");
    let excuse = format!(
        "the case failed, possibly only because the node deletes keys of its own; {advice}"
    );
    Err(match result {
        Ok(()) => CaseError::Skipped(format!(
            "the case counts tombstones, but the node deletes keys of its own; {advice}"
        )),
        Err(CaseError::Violated(failure)) => CaseError::skipped_despite(&failure, &excuse),
        Err(error) => error,
    })
}

/// Starts a node with the largest metadata. `text` returns a string of the given size in bytes.
pub(crate) fn start_with_largest_metadata(
    harness: &UdpHarness<'_>,
    settings: &NodeSettings,
    mut text: impl FnMut(usize) -> String,
) -> Result<Arc<Node>, CaseError> {
    const MAX_METADATA_SIZE: usize = 512;
    const ROOM: usize = MAX_METADATA_SIZE - r#"{"m":""}"#.len();

    let mut with_text = |size| NodeSettings {
        metadata: vec![("m".to_owned(), json!(text(size)))],
        ..settings.clone()
    };
    if let Some(node) = harness.start_unless_refused(with_text(ROOM))? {
        return Ok(node);
    }

    // The refusal was right if the program adds fields of its own, so leave room for those fields.
    let node = harness.start_node(with_text(0))?;
    let answer = harness.silent_peer("stranger", node.address)?.ping_and_wait()?;
    let used = canonical(answer.get("data/metadata")).len();
    harness.start_node(with_text(ROOM.min(MAX_METADATA_SIZE - used)))
}
