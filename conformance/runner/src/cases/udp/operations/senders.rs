//! The peers that deliver generated operations to a node.

use serde_json::{Value, json};

use super::generator::{AGENT, Carrier, Operation, SENDER};
use crate::cases::udp::vectors::HOUR;
use crate::checks::expect;
use crate::oracle::{REVERSED, frame};
use crate::spec::message::with;
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::{CaseError, LoggedDatagram};

/// The lease that the agent announces.
pub(super) const LEASE: u64 = HOUR;

/// Returns the message as it was sent this many milliseconds ago, or at its sender's start.
fn delayed(message: Value, ms: u64) -> Value {
    let [now, start] = ["timestamp", "updated"].map(|name| message[name].as_u64().unwrap_or(0));
    let uptime = now.saturating_sub(start);
    with(message, "timestamp", json!(now - ms.min(uptime)))
}

pub(super) struct Senders {
    /// A member that also reads the store.
    pub(super) member: UdpPeer,
    /// A member with a lease. It sends no entries, so every broadcast must reach it.
    pub(super) agent: UdpPeer,
    /// Answers a probe only to deliver entries in that answer.
    pub(super) answerer: UdpPeer,
    pub(super) stranger: UdpPeer,
}

impl Senders {
    pub(super) fn join(harness: &UdpHarness<'_>, node: &Node) -> Result<Self, CaseError> {
        let (member, agent) =
            (harness.peer(SENDER, node.address)?, harness.peer(AGENT, node.address)?);
        agent.change(|behaviour| behaviour.lease = json!(LEASE));
        for peer in [&member, &agent] {
            peer.change(|behaviour| behaviour.sync = Some(json!({})));
            harness.join(peer)?;
        }
        let answerer = harness.member("answerer", node)?;
        answerer.stop_answering();
        Ok(Self { member, agent, answerer, stranger: harness.silent_peer(SENDER, node.address)? })
    }

    /// Sends the entries of an operation, and returns that datagram.
    pub(super) fn deliver(
        &self,
        harness: &UdpHarness<'_>,
        operation: &Operation,
    ) -> Result<Option<LoggedDatagram>, CaseError> {
        let ping_id = format!("{:016x}", rand::random::<u64>());
        let of_member = |kind: &str, data: Value| (&self.member, self.member.message(kind, data));
        let (sender, message) = match operation.carrier {
            Carrier::Broadcast => of_member("GOSSIP", json!({})),
            Carrier::Probe => of_member("GOSSIP", json!({"pingId": ping_id})),
            Carrier::Ping => of_member("PING", json!({"pingId": ping_id})),
            Carrier::SyncResponse => of_member("SYNC", json!({"prefix": ""})),
            // No key lies below this prefix, and no check waits for its response.
            Carrier::SyncRequest => {
                of_member("SYNC", json!({"prefix": "0".repeat(15), "digests": {}}))
            }
            Carrier::Stranger => (&self.stranger, self.stranger.message("GOSSIP", json!({}))),
            Carrier::Impostor => (&self.stranger, self.member.message("GOSSIP", json!({}))),
            Carrier::Restarted => {
                self.answerer.change(|behaviour| behaviour.updated += 1);
                (&self.answerer, self.answerer.message("GOSSIP", json!({})))
            }
            Carrier::Answer => {
                let data = json!({"pingId": self.provoke_probe(harness)?.get("data/pingId")});
                (&self.answerer, self.answerer.message("PONG", data))
            }
        };
        let message = with(
            delayed(message, operation.delay),
            "data/localData",
            Value::Object(operation.entries.clone()),
        );
        if operation.is_scrambled {
            sender.send_bytes(&frame::deflate(REVERSED.text(&message).as_bytes(), 6));
        } else {
            sender.send_bytes(message.to_string().as_bytes());
        }
        Ok(sender.last_sent())
    }

    /// Restarts the answerer, so that the node probes it (MGP1-LIV-005). Returns that probe.
    fn provoke_probe(&self, harness: &UdpHarness<'_>) -> Result<ReceivedDatagram, CaseError> {
        self.answerer.change(|behaviour| behaviour.updated += 1);
        let mark = self.answerer.mark();
        // The node may have to wait before it probes the same address again (MGP1-DIS-005).
        let probe = (0..40).find_map(|_| {
            self.answerer.send("GOSSIP", json!({}));
            self.answerer.wait_within(mark, harness.timeout() / 40, ReceivedDatagram::is_probe)
        });
        expect("MGP1-LIV-005", "a probe to a member with a new `updated`").some(probe, "none")
    }
}
