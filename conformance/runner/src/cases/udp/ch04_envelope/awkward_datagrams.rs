//! Sends the [grid](crate::cases::grid) of awkward values to a node's process.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::cases::grid::{Author, Cell};
use crate::cases::udp::shared::entries::expected_entry;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::notation::values;
use crate::oracle::json_equal;
use crate::spec::message::wall_ms;
use crate::trace::{Brief, Mark, Step, StepKind};
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::{CaseError, LoggedDatagram, MessageKind};

/// How many cells are sent before the node has to answer. This paces the suite, and decides no
/// check.
const BATCH: usize = 8;
/// How often a cell is sent again if its reply is missing, because datagrams can be lost.
const REPEATS: usize = 3;

/// A cell of the grid, and its datagram in the log.
struct SentCell<'a> {
    cell: &'a Cell,
    datagram: Option<LoggedDatagram>,
}

impl SentCell<'_> {
    /// Leaves the other cells out of the short report of a violation. They are hundreds, and would
    /// crowd out this one.
    fn single_out(&self, harness: &UdpHarness<'_>, error: CaseError) -> CaseError {
        let CaseError::Violated(mut violation) = error else { return error };
        let Some(LoggedDatagram { at_ms, bytes, .. }) = &self.datagram else {
            return CaseError::Violated(violation);
        };

        harness.journal().explain(&mut violation);
        let steps = &mut violation.trace.steps;
        for step in steps.iter_mut().filter(|step| step.kind != StepKind::Setup) {
            if !step.is(Mark::Failed) {
                step.brief = Brief::Omitted;
            }
        }

        let text = format!(
            "among many other datagrams, the member {} sends {}",
            Author::ID,
            values::datagram(bytes, None, None)
        );
        let is_later = |step: &Step| step.is(Mark::Failed) || step.ms() > Some(*at_ms);
        let place = steps.iter().position(is_later).unwrap_or(steps.len());
        steps.insert(place, Step::action(text).at_ms(*at_ms));
        CaseError::Violated(violation)
    }
}

/// A request for the entry that a cell has tried to write.
struct EntryRequest<'a> {
    sent: &'a SentCell<'a>,
    key: &'a str,
    /// The entry that the node must hold, or null.
    wanted: Value,
    prefix: String,
}

pub(crate) fn cases() -> Vec<Case> {
    let fault = "crashes on an unusual type or value in some field, or misjudges it";
    let case = declare("MGP1-ENV-005/awkward-datagrams", fault).describe(
        "A member sends PINGs, GOSSIPs, PONGs and SYNC messages, each of which is valid except \
         that one field or map key has an unusual value. The values include every JSON type, \
         integers at the edges of common integer types, strings at the length limits, and \
         addresses with malformed ports. The node must reply to each probe and SYNC request that \
         is still valid, and to no message that it has to reject. The member then requests the key \
         of each GOSSIP's entry by SYNC, and the node must hold exactly the entries that chapter 6 \
         lets it store. The node has a `suspectTimeout` of 35 and a `failureTimeout` of 60 \
         `gossipInterval`s if the command takes them.",
    );
    vec![case.over_udp(|harness| {
        let node = harness.start_node(NodeSettings::patient())?;
        let peer = harness.join_member(Author::ID, &node)?;
        let author =
            Author { address: peer.address(), updated: peer.behaviour().updated, now: wall_ms() };
        let cells = author.cells();

        let mut sent = Vec::new();
        for batch in cells.chunks(BATCH) {
            sent.extend(harness.in_any_order(|| send_and_check_replies(harness, &peer, batch))?);
        }
        peer.wait_until_handled();

        check_rejected_cells_got_no_reply(harness, &peer, &sent)?;
        for batch in sent.chunks(BATCH) {
            check_entries(harness, &peer, batch)?;
        }
        Ok(())
    })]
}

/// Sends a batch, and waits for the replies that it must get.
fn send_and_check_replies<'a>(
    harness: &UdpHarness<'_>,
    peer: &UdpPeer,
    batch: &'a [Cell],
) -> Result<Vec<SentCell<'a>>, CaseError> {
    let seen = peer.received_count();
    let mut sent = Vec::new();
    for cell in batch {
        peer.send_frame(&cell.datagram);
        sent.push(SentCell { cell, datagram: peer.last_sent() });
    }
    peer.ping_and_wait()?;

    // A cell is sent again after this time, so all its attempts together get the usual timeout.
    let attempt_timeout = harness.timeout() / 4;
    for sent @ SentCell { cell, datagram } in &sent {
        let Some(id) = accepted(cell).and_then(request_id) else { continue };
        let is_reply = |received: &ReceivedDatagram| reply_id(received) == Some(id);
        let wait_for_reply = || peer.wait_within(seen, attempt_timeout, is_reply).is_some();
        let resend_and_wait = |_attempt| {
            peer.send_frame(&cell.datagram);
            wait_for_reply()
        };
        let has_reply = wait_for_reply() || (0..REPEATS).any(resend_and_wait);

        let is_sync = cell.message["type"] == "SYNC";
        let reply = if is_sync { MessageKind::SyncResponse } else { MessageKind::Pong };
        expect(cell.requirement(), format!("a reply to {}", cell.description))
            .showing(datagram)
            .that_or(has_reply, peer.lacks(reply))
            .map_err(|error| sent.single_out(harness, error))?;
    }
    Ok(sent)
}

fn check_rejected_cells_got_no_reply(
    harness: &UdpHarness<'_>,
    peer: &UdpPeer,
    sent: &[SentCell],
) -> Result<(), CaseError> {
    let received = peer.all_received();
    let replies = BTreeMap::from_iter(received.iter().filter_map(|it| Some((reply_id(it)?, it))));

    for sent in sent.iter().filter(|sent| accepted(sent.cell).is_none()) {
        let SentCell { cell, datagram } = sent;
        let reply = request_id(&cell.message).and_then(|id| replies.get(&id));
        let is_of_other_cluster = cell.meaning.message().is_some();
        let requirement = if is_of_other_cluster { "MGP1-ENV-004" } else { cell.requirement() };
        expect(requirement, format!("no reply to {}", cell.description))
            .showing(&reply)
            .showing(datagram)
            .that(reply.is_none(), "a reply")
            .map_err(|error| sent.single_out(harness, error))?;
    }
    Ok(())
}

/// Checks that the node holds exactly the valid entries of these cells.
fn check_entries(
    harness: &UdpHarness<'_>,
    peer: &UdpPeer,
    batch: &[SentCell],
) -> Result<(), CaseError> {
    let seen = peer.received_count();
    let mut requests = Vec::new();
    for sent in batch.iter().filter(|sent| sent.cell.message["type"] == "GOSSIP") {
        let cell = sent.cell;
        // An awkward value in place of `localData` can have a key that another cell writes.
        let entries = cell.message["data"]["localData"].as_object().into_iter().flatten();
        for (key, entry) in entries.filter(|(_, entry)| entry.is_object()) {
            let wanted = accepted(cell).and_then(|_| expected_entry(key, None, entry));
            let prefix = peer.send_entry_request(key);
            requests.push(EntryRequest { sent, key, wanted: json!(wanted), prefix });
        }
    }

    for EntryRequest { sent, key, wanted, prefix } in requests {
        let SentCell { cell, datagram } = sent;
        let is_wanted = |held: &Option<Value>| json_equal(&json!(held), &wanted);
        let held = match peer.wait_for_entry(key, &prefix, seen) {
            Ok(held) if is_wanted(&held) => held,
            _ => peer.poll_until(|| peer.fetch_entry(key), is_wanted)?,
        };

        // Only a node, and not a decoder, can tell that a valid entry is too far in the future.
        let is_decoded =
            accepted(cell).is_some_and(|message| message["data"]["localData"].get(key).is_some());
        let is_future = wanted.is_null() && is_decoded;
        let requirement = if is_future { "MGP1-STO-007" } else { cell.requirement() };
        expect(requirement, format!("{wanted} for the key {key:?} after {}", cell.description))
            .showing(datagram)
            .that(is_wanted(&held), json!(held).to_string())
            .map_err(|error| sent.single_out(harness, error))?;
    }
    Ok(())
}

/// Returns the meaning of a cell that a node without a cluster name accepts.
fn accepted(cell: &Cell) -> Option<&Value> {
    Some(cell.meaning.json()).filter(|message| message["cluster"] == "")
}

/// Returns the name and the value of the field that a reply repeats.
fn request_id(message: &Value) -> Option<(&'static str, &str)> {
    if message["type"] == "PONG" {
        return None;
    }
    let is_request = !message["data"]["digests"].is_null();
    let field = if is_request { "prefix" } else { "pingId" };
    Some((field, message["data"][field].as_str()?))
}

fn reply_id(reply: &ReceivedDatagram) -> Option<(&'static str, &str)> {
    let field = match reply.kind() {
        MessageKind::Pong => "pingId",
        MessageKind::SyncResponse => "prefix",
        _ => return None,
    };
    Some((field, reply.get("data")[field].as_str()?))
}
