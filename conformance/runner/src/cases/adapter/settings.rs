//! Invalid metadata, and the settings of a node with keys at their limits.
//!
//! The boundary sequences try the valid settings. Only a node program gets the other invalid ones,
//! because a program may check them in its command line, which its adapter bypasses.

use serde_json::{Value, json};

use super::codec::reads_keys;
use crate::cases::{Case, Needs, declare};
use crate::checks::expect;
use crate::implementation::Adapter;
use crate::oracle::{self, Keyring, Sender, sealed};
use crate::spec::fixtures::one_peer;
use crate::spec::limits::{VALUE_DEPTH, WINDOWS_PER_RETENTION};
use crate::spec::message::envelope;
use crate::spec::{awkward, settings};
use crate::verdict::CaseError;
use crate::virtual_time::{AdapterNode, Now, SentDatagram, WALL};

pub(super) fn cases() -> Vec<Case> {
    let metadata = declare(
        "MGP1-JSN-009/invalid-metadata",
        "starts with metadata that is one level too deep, and sends answers that its peers reject",
    );
    let key_files = declare(
        "MGP1-SEA-011/key-files-at-limits",
        "refuses a valid key file or accepts an invalid one, because of a count or a length",
    )
    .also(&["MGP1-SEA-012"]);
    let window = declare(
        "MGP1-SEA-008/longest-window",
        "shortens a `sealWindow` that is a third of `tombstoneRetention`",
    );
    vec![
        window.conditional().through_adapter(Needs::Core, longest_window),
        metadata.through_adapter(Needs::Core, invalid_metadata),
        key_files.through_adapter(Needs::Codec, |adapter| {
            settings::key_files().iter().try_for_each(|text| {
                let is_valid = Keyring::read(text).is_some();
                reads_keys(if is_valid { "MGP1-SEA-011" } else { "MGP1-SEA-012" }, text, adapter)
            })
        }),
    ]
}

/// No requirement obliges a node to accept these settings, but a node that does must follow them.
fn longest_window(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    const LONGEST: u64 = 2_000;
    let retention = WINDOWS_PER_RETENTION.most.unsigned_abs() * LONGEST;
    let (peer, now) = (one_peer()[0].address, Now { wall: WALL, mono: 0 });
    for window in [LONGEST - 1, LONGEST] {
        let config = json!({
            "nodeId": "iut", "host": "127.0.0.1", "port": 9_000, "randomSeed": 1,
            "keys": sealed::key_line(0), "sealWindow": window,
            "tombstoneRetention": retention,
        });
        let (mut node, _) = AdapterNode::create_unchecked(adapter, &config, now)?;
        for (age, wanted) in [(window + 1, "rejected"), (window, "accepted")] {
            let sent = WALL - age;
            let ping = envelope("PING", "p1", peer, sent, sent, json!({"pingId": "a"})).to_string();
            let datagram = sealed::own_key(0).seal(ping.as_bytes(), sent);
            let effects = node.datagram(adapter, now, peer, &datagram)?;
            let (outcome, count) = (effects.outcome.unwrap_or_default(), effects.sent.len());
            let holds = outcome["verdict"] == wanted && (count > 0 || wanted == "rejected");
            let expected =
                format!("a PING that is {age} ms old to be {wanted} if `sealWindow` is {window}");
            expect("MGP1-SEA-008", expected)
                .that(holds, format!("{outcome}, and {count} datagrams"))?;
        }
        node.destroy(adapter)?;
    }
    Ok(())
}

/// MGP1-MSG-004 obliges a node to refuse only large metadata. With deep metadata, it may refuse to
/// start or answer with any valid metadata.
fn invalid_metadata(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    const RULE: &str = "MGP1-JSN-009";
    // A refusal says something only if the node starts with valid metadata.
    let sent = answer_with(adapter, json!({"m": []}))?;
    expect(RULE, "an answer to a PING").that(!sent.is_empty(), "none")?;
    let is_deep = |it: &Value| awkward::depth(it) > VALUE_DEPTH.size();
    for metadata in awkward::metadata().into_iter().filter(is_deep) {
        let sent = match answer_with(adapter, metadata) {
            Err(CaseError::Adapter(error)) if error.is_refused_config() => continue,
            sent => sent?,
        };
        for datagram in sent {
            oracle::check_datagram(&datagram.bytes, &Sender::default(), None)?;
        }
    }
    Ok(())
}

/// Starts a node with this metadata, and returns what it sends when it gets a PING.
fn answer_with(adapter: &mut dyn Adapter, metadata: Value) -> Result<Vec<SentDatagram>, CaseError> {
    let config = json!({
        "nodeId": "iut", "host": "127.0.0.1", "port": 9_000, "randomSeed": 1, "metadata": metadata,
    });
    let (peer, now) = (one_peer()[0].address, Now { wall: WALL, mono: 0 });
    let ping = envelope("PING", "p1", peer, WALL, WALL, json!({"pingId": "a"})).to_string();
    let (mut node, _) = AdapterNode::create_unchecked(adapter, &config, now)?;
    let effects = node.datagram(adapter, now, peer, ping.as_bytes())?;
    node.destroy(adapter)?;
    Ok(effects.sent)
}
