//! Sends the [grid](crate::cases::grid) of awkward values to a node's process.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::cases::grid::{Author, Cell};
use crate::cases::udp::shared::entries::expected_entry;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::json_equal;
use crate::spec::message::wall_ms;
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::{CaseError, LoggedDatagram};

/// How many cells are sent before the node has to answer.
const BATCH: usize = 8;
/// How often a cell is sent again if its reply is missing, because datagrams can be lost.
const REPEATS: usize = 3;

pub(crate) fn cases() -> Vec<Case> {
    let fault = "crashes on an unusual type or value in some field, or misjudges it";
    vec![declare("MGP1-ENV-005/awkward-datagrams", fault).over_udp(|harness| {
        let peer =
            harness.join_member(Author::ID, &*harness.start_node(NodeSettings::patient())?)?;
        let author =
            Author { address: peer.address(), updated: peer.behaviour().updated, now: wall_ms() };
        let (cells, mut sent) = (author.cells(), Vec::new());
        for batch in cells.chunks(BATCH) {
            sent.extend(harness.in_any_order(|| send(harness, &peer, batch))?);
        }
        peer.wait_until_handled();
        let received = peer.all_received();
        let replies = BTreeSet::from_iter(received.iter().filter_map(reply_id));
        for (cell, datagram) in cells.iter().zip(&sent) {
            if accepted(cell).is_none() {
                let is_answered = request_id(&cell.message).is_some_and(|id| replies.contains(&id));
                let requirement = if cell.meaning.message().is_some() {
                    "MGP1-ENV-004"
                } else {
                    cell.requirement()
                };
                expect(requirement, format!("no reply to {}", cell.description))
                    .showing(datagram)
                    .that(!is_answered, "a reply")?;
            }
        }
        let pairs = Vec::from_iter(cells.iter().zip(&sent));
        pairs.chunks(BATCH).try_for_each(|batch| check_entries(&peer, batch))
    })]
}

/// Returns the meaning of a cell that a node without a cluster name accepts.
fn accepted(cell: &Cell) -> Option<&Value> {
    cell.meaning.message().filter(|it| it["cluster"] == "")
}

/// Returns the name and the value of the field that a reply repeats.
fn request_id(message: &Value) -> Option<(&'static str, &str)> {
    let is_request = !message["data"]["digests"].is_null();
    let field = if is_request { "prefix" } else { "pingId" };
    Some((field, message["data"][field].as_str().filter(|_| message["type"] != "PONG")?))
}

fn reply_id(reply: &ReceivedDatagram) -> Option<(&'static str, &str)> {
    let field = match reply.kind() {
        "PONG" => "pingId",
        "SYNC" if reply.get("data/digests").is_null() => "prefix",
        _ => return None,
    };
    Some((field, reply.get("data")[field].as_str()?))
}

/// Sends a batch, and waits for the replies that it must get.
fn send(
    harness: &UdpHarness<'_>,
    peer: &UdpPeer,
    batch: &[Cell],
) -> Result<Vec<Option<LoggedDatagram>>, CaseError> {
    let seen = peer.received_count();
    let sent = Vec::from_iter(
        batch.iter().map(|cell| (peer.send_bytes(&cell.datagram), peer.last_sent()).1),
    );
    peer.ping_and_wait()?;
    for (cell, datagram) in batch.iter().zip(&sent) {
        let Some(id) = accepted(cell).and_then(request_id) else { continue };
        let is_answered = || {
            peer.wait_within(seen, harness.timeout() / 4, |it| reply_id(it) == Some(id)).is_some()
        };
        let repeat = |_| {
            peer.send_bytes(&cell.datagram);
            is_answered()
        };
        expect(cell.requirement(), format!("a reply to {}", cell.description))
            .showing(datagram)
            .that(is_answered() || (0..REPEATS).any(repeat), "none")?;
    }
    Ok(sent)
}

/// Checks that the node holds exactly the valid entries of these cells.
fn check_entries(
    peer: &UdpPeer,
    batch: &[(&Cell, &Option<LoggedDatagram>)],
) -> Result<(), CaseError> {
    let (seen, mut reads) = (peer.received_count(), Vec::new());
    for (cell, datagram) in batch.iter().filter(|(cell, _)| cell.message["type"] == "GOSSIP") {
        // An awkward value in place of `localData` can have a key that another cell writes.
        let entries = cell.message["data"]["localData"].as_object().into_iter().flatten();
        for (key, entry) in entries.filter(|(_, entry)| entry.is_object()) {
            let wanted = accepted(cell).and_then(|_| expected_entry(key, None, entry));
            reads.push((cell, datagram, key, json!(wanted), peer.send_entry_request(key)));
        }
    }
    reads.into_iter().try_for_each(|(cell, datagram, key, wanted, prefix)| {
        let is_wanted = |held: &Option<Value>| json_equal(&json!(held), &wanted);
        let held = match peer.wait_for_entry(key, &prefix, seen) {
            Ok(held) if is_wanted(&held) => held,
            _ => peer.poll_until(|| peer.fetch_entry(key), is_wanted)?,
        };
        // Only a node, and not a decoder, can tell that a valid entry is too far in the future.
        let is_future = wanted.is_null()
            && accepted(cell).is_some_and(|it| it["data"]["localData"].get(key).is_some());
        let requirement = if is_future { "MGP1-STO-007" } else { cell.requirement() };
        expect(requirement, format!("{wanted} for the key {key:?} after {}", cell.description))
            .showing(*datagram)
            .that(is_wanted(&held), json!(held).to_string())
    })
}
