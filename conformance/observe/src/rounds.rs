//! Tells the GOSSIP that a node sends in each round (MGP1-DIS-001) from its other probes.

use std::collections::HashSet;
use std::net::SocketAddr;

use super::addresses::named_in;
use super::capture::CapturedDatagram;
use crate::oracle::{Message, MessageKind, frame, json};

/// Finds rounds in the messages of a capture, which it must get in their order.
#[derive(Debug, Default)]
pub(super) struct RoundFinder {
    /// The nodes whose last answer had the field `loading`. They may probe their seeds much more
    /// often than once per round (chapter 8), so none of their probes counts as a round.
    loading: HashSet<SocketAddr>,
}

impl RoundFinder {
    /// Notes a message, and returns whether it is a round.
    pub(super) fn add(&mut self, datagram: &CapturedDatagram, message: &Message) -> bool {
        let node = named_in(message, datagram);
        if message.kind.is_pong() {
            if has_loading(&datagram.payload) {
                self.loading.insert(node);
            } else {
                self.loading.remove(&node);
            }
        }
        message.kind == MessageKind::GossipProbe && !self.loading.contains(&node)
    }
}

/// The field is not part of the meaning of a message, so only the datagram has it.
fn has_loading(payload: &[u8]) -> bool {
    let message = frame::text_of(payload).and_then(|(_, text)| json::parse(&text));
    message.is_ok_and(|message| message["loading"].is_string())
}
