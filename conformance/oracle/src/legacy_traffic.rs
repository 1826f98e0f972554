//! Checks how a node treats messages of version 0 (chapter 9).

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde_json::Value;

use super::datagram::{Judged, beginning};
use super::{Decoded, Extensions, Message, decode, frame, legacy, sealed};
use crate::verdict::Violation;

/// The messages of other protocol versions that a node has received.
#[derive(Debug, Clone, Default)]
pub(super) struct LegacyTraffic {
    /// Whether the node accepts version 0 besides version 1.
    pub(super) is_accepted: bool,
    /// The PINGs of version 0 that the node has not answered, each after its source.
    pings: Vec<(SocketAddr, Value)>,
    /// The sources of invalid version 0 messages.
    invalid_sources: BTreeSet<SocketAddr>,
    /// The sources of messages that the node must reject because of their version.
    other_version_sources: BTreeSet<SocketAddr>,
}

impl LegacyTraffic {
    /// Decodes a received frame as the node must, with or without version 0.
    pub(super) fn decode(&self, frame: &[u8]) -> Decoded {
        if self.is_accepted { legacy::decode(frame) } else { decode(frame) }
    }

    /// Notes a PING of version 0 that the node must answer.
    pub(super) fn note_ping(&mut self, from: SocketAddr, ping: &Value) {
        self.pings.push((from, ping.clone()));
    }

    /// Notes the source of a datagram that the node must reject, if the reason concerns versions.
    pub(super) fn note_rejection(&mut self, from: SocketAddr, reason: &str) {
        if reason == "legacy.invalid" {
            self.invalid_sources.insert(from);
        } else if reason == "version.unsupported" {
            self.other_version_sources.insert(from);
        }
    }

    /// Forgets all unanswered PINGs, and returns the first with its source.
    pub(super) fn take_unanswered(&mut self) -> Option<(SocketAddr, Value)> {
        self.pings.drain(..).next()
    }

    /// Checks the answer to a PING of version 0. Returns `None` if the datagram is no such answer.
    pub(super) fn check_answer(
        &mut self,
        to: SocketAddr,
        datagram: &[u8],
        node_id: Option<&str>,
    ) -> Result<Option<Judged>, Violation> {
        let pings = self.pings.iter().enumerate().filter(|(_, (from, _))| *from == to);
        let results =
            pings.map(|(place, (_, ping))| (place, legacy::check_answer(datagram, ping, node_id)));
        // The node may answer the PINGs of one source in any order.
        let Some((place, result)) = results.min_by_key(|(_, result)| result.is_err()) else {
            return Ok(None);
        };

        // A message for a version 1 node at the same address can come before the answer.
        let (_, ping) = &self.pings[place];
        let id = &ping["data"]["pingId"];
        let decoded = decode(&sealed::readable(datagram));
        if decoded.message().is_some_and(|message| message["data"]["pingId"] != *id) {
            return Ok(None);
        }

        self.pings.remove(place);
        let message = result
            .map(Message::new)
            .map_err(|expected| Violation::proven("MGP1-LEG-005", expected, beginning(datagram)))?;
        let (frame, _) = frame::text_of(datagram).expect("it was decoded");
        Ok(Some(Judged { frame, message, extensions: Extensions::default(), advice: None }))
    }

    /// Checks that a datagram that answers no PING of version 0 is not in that version.
    pub(super) fn check_version(&self, to: SocketAddr, datagram: &[u8]) -> Result<(), Violation> {
        if self.is_accepted && legacy::is_version_0(&sealed::readable(datagram)) {
            let (rule, expected) = if self.invalid_sources.contains(&to) {
                ("MGP1-LEG-002", "no answer to an invalid version 0 message")
            } else {
                ("MGP1-LEG-006", "no version 0 message except one PONG for each PING")
            };
            return Err(Violation::proven(rule, expected, beginning(datagram)));
        }
        if self.other_version_sources.contains(&to) && legacy::is_version_0(datagram) {
            let expected =
                "no answer to version 0, because the node is not configured to accept it";
            return Err(Violation::proven("MGP1-ENV-003", expected, beginning(datagram)));
        }
        Ok(())
    }
}
