//! Assertions about one vector, whose reports name the vector and show its datagrams.

use serde_json::{Value, json};

use crate::checks::{Expectation, expect};
use crate::oracle::json_equal;
use crate::spec::fixtures::{Decode, Vector};
use crate::udp::UdpPeer;
use crate::verdict::MessageKind;
use crate::verdict::{CaseError, LoggedDatagram};

/// A vector that was sent to the node.
pub(super) struct SentVector<'t, D> {
    pub(super) vector: &'t Vector<D>,
    pub(super) datagrams: Vec<LoggedDatagram>,
}

impl<'t, D> SentVector<'t, D> {
    /// Pairs a vector with the datagram that `peer` has just sent for it.
    pub(super) fn last_from(peer: &UdpPeer, vector: &'t Vector<D>) -> Self {
        let sent = Self { vector, datagrams: Vec::from_iter(peer.last_sent()) };
        peer.note_vector(sent.description());
        sent
    }

    fn description(&self) -> String {
        format!("vector {}, which detects a node that {}", self.vector.id, self.vector.fault)
    }

    /// Begins an assertion about the requirement of the vector.
    pub(super) fn expect(&self, expected: &str) -> Expectation<'_> {
        let expected = format!("{expected} ({})", self.description());
        expect(&self.vector.requirements[0], expected).showing(&self.datagrams)
    }

    pub(super) fn check_entry(
        &self,
        key: &str,
        held: Option<Value>,
        wanted: Option<Value>,
    ) -> Result<(), CaseError> {
        let held = json!(held);
        let wanted = json!(wanted);
        self.expect(&format!("for the key {key} the entry {wanted}", key = json!(key)))
            .that(json_equal(&held, &wanted), held.to_string())
    }

    pub(super) fn check_node_answers(&self, peer: &UdpPeer, kind: &str) -> Result<(), CaseError> {
        self.expect("a node that answers the next probe after this datagram")
            .that_or(peer.probe_and_wait(kind, json!({})).is_ok(), peer.lacks(MessageKind::Pong))
    }
}

impl SentVector<'_, Decode> {
    /// A decoder accepts every cluster, but the node accepts only its own.
    pub(super) fn is_accepted(&self) -> bool {
        self.vector.data.expect["message"]["cluster"] == ""
    }

    /// Checks that an effect is seen if and only if the vector is valid.
    pub(super) fn check_effect(&self, effect: &str, is_seen: bool) -> Result<(), CaseError> {
        let is_asked = true;
        self.check_reply(effect, is_asked, is_seen)
    }

    /// Checks that an effect is seen if and only if the vector is valid and asks for the effect.
    pub(super) fn check_reply(
        &self,
        effect: &str,
        is_asked: bool,
        is_seen: bool,
    ) -> Result<(), CaseError> {
        let is_accepted = self.is_accepted();
        let reason = self.vector.data.expect["reason"].as_str().unwrap_or("cluster.mismatch");
        let expected = if !is_accepted {
            format!("no {effect}, because the datagram is rejected with {reason}")
        } else if is_asked {
            format!("a {effect}, because the datagram is valid")
        } else {
            format!("no {effect}, because the datagram does not ask for one")
        };
        let actual = format!("{} {effect}", if is_seen { "a" } else { "no" });
        self.expect(&expected).that(is_seen == (is_accepted && is_asked), actual)
    }
}
