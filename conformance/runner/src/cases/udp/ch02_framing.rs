//! Chapter 2: compression.

use serde_json::{Value, json};

use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::{self, Sender};
use crate::spec::message::{entry, wall_ms};
use crate::udp::{UdpHarness, UdpPeer};
use crate::verdict::CaseError;
use crate::verdict::MessageKind;

/// The value of the entry "long" repeats this text, so that it compresses well.
const PHRASE: &str = "a text that repeats ";
/// The value alone is twice the default `compressionThreshold`.
const REPEATS: usize = 20;
/// The text of one GOSSIP with these entries is below 16,384 bytes, and that of two is above.
const ENTRIES_PER_GOSSIP: usize = 20;

pub(crate) fn compresses() -> Case {
    let case = declare(
        "MGP1-FRM-003/compresses",
        "never compresses a long message, or compresses one that is too long",
    )
    .also(&["MGP1-FRM-002"])
    .running_last()
    .describe(format!(
        "A member sends the entry \"long\", whose value is {REPEATS} times \"{PHRASE}\", and \
         requests it by SYNC. The first message in which the node sends that entry should be \
         compressed. The member then sends two GOSSIPs with {ENTRIES_PER_GOSSIP} entries each, \
         whose values are about 500 times \"x\", and probes the node with GOSSIPs. These recent \
         entries would fit into one compressed datagram, but the node must not send a text of \
         more than 16,384 bytes."
    ));
    case.over_udp(|harness| {
        // Long entries leave less room for heartbeats, so this is not the node of most cases.
        let node = harness.shared_node_with("vectors", NodeSettings::default())?;
        let peer = harness.join_member("compresses", &node)?;
        if peer.has_keys() {
            let why = "nodes with keys do not compress entries (MGP1-SEA-002)";
            return Err(CaseError::Skipped(why.to_owned()));
        }

        let value = Value::from(PHRASE.repeat(REPEATS));
        peer.send_entries(json!({"long": entry(value, wall_ms(), "compresses")}));
        peer.poll_for_effect(|| peer.fetch_entry("long"), Option::is_some)?;
        let response = peer.wait_for(|message| message.entry("long").is_some());
        let response = expect("MGP1-SYN-003", "the entry in the response to a SYNC request")
            .some_or(response, peer.lacks(MessageKind::SyncResponse))?;

        offer_too_much_text(harness, &peer)?;

        let advice = oracle::check_datagram(&response.bytes, &Sender::default(), None)?.advice;
        let (expected, actual) = advice.map(|advice| (advice.expected, advice.actual)).unzip();
        expect("MGP1-FRM-003", expected.unwrap_or_default())
            .showing(&response)
            .none(actual, |actual| actual)
    })
}

/// Sends 40 entries that would fit into one compressed datagram, although their text exceeds 16,384
/// bytes, and asks for them. The traffic checker reports a node that sends them together.
fn offer_too_much_text(harness: &UdpHarness<'_>, peer: &UdpPeer) -> Result<(), CaseError> {
    for half in 0..2 {
        let long_entry =
            |index: usize| entry(json!("x".repeat(500 + index)), wall_ms(), "compresses");
        let entries = (0..ENTRIES_PER_GOSSIP)
            .map(|index| (format!("long-{half}-{index}"), long_entry(index)));
        harness.in_any_order(|| peer.send_entries(entries.collect()));
    }

    // The entries may no longer be recent once they have settled.
    harness.in_any_order(|| peer.probe_and_wait("GOSSIP", json!({})))?;
    peer.probe_and_wait("GOSSIP", json!({}))?;
    Ok(())
}
