//! The peers that deliver generated operations to a node.

use serde_json::{Value, json};

use super::generator::{AGENT, Carrier, Operation, SENDER};
use crate::cases::udp::shared::timing::HOUR;
use crate::checks::expect;
use crate::oracle::{REVERSED, frame};
use crate::spec::message::with;
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::MessageKind;
use crate::verdict::{CaseError, LoggedDatagram};

/// The lease that the agent announces.
pub(super) const LEASE: u64 = HOUR;

pub(super) struct Senders {
    /// A member that also reads the store.
    pub(super) member: UdpPeer,
    /// A member with a lease. It sends no entries, so every broadcast must reach it.
    pub(super) agent: UdpPeer,
    /// Answers a probe only to deliver entries in that answer.
    pub(super) answerer: UdpPeer,
    /// Has the id of `member`, but never joins.
    pub(super) stranger: UdpPeer,
}

impl Senders {
    pub(super) fn join(harness: &UdpHarness<'_>, node: &Node) -> Result<Self, CaseError> {
        let member = harness.peer(SENDER, node.address)?;
        let agent = harness.peer(AGENT, node.address)?;
        agent.configure(|behaviour| behaviour.lease = json!(LEASE));
        for peer in [&member, &agent] {
            peer.start_responding_to_sync();
            harness.join(peer)?;
        }

        let answerer = harness.join_member("answerer", node)?;
        answerer.stop_answering();

        let stranger = harness.silent_peer(SENDER, node.address)?;
        Ok(Self { member, agent, answerer, stranger })
    }

    /// Sends the entries of an operation, and returns that datagram.
    pub(super) fn deliver(
        &self,
        harness: &UdpHarness<'_>,
        operation: &Operation,
    ) -> Result<Option<LoggedDatagram>, CaseError> {
        let ping_id = format!("{:016x}", rand::random::<u64>());
        let of_member =
            |kind: &str, data: Value| (&self.member, self.member.build_message(kind, data));
        let (sender, message) = match operation.carrier {
            Carrier::Broadcast => of_member("GOSSIP", json!({})),
            Carrier::Probe => of_member("GOSSIP", json!({"pingId": ping_id})),
            Carrier::Ping => of_member("PING", json!({"pingId": ping_id})),
            Carrier::SyncResponse => of_member("SYNC", json!({"prefix": ""})),
            // No key lies below this prefix, and no check waits for its response.
            Carrier::SyncRequest => {
                of_member("SYNC", json!({"prefix": "0".repeat(15), "digests": {}}))
            }
            Carrier::Stranger => (&self.stranger, self.stranger.build_message("GOSSIP", json!({}))),
            Carrier::Impostor => (&self.stranger, self.member.build_message("GOSSIP", json!({}))),
            Carrier::Restarted => {
                self.answerer.configure(|behaviour| behaviour.updated += 1);
                (&self.answerer, self.answerer.build_message("GOSSIP", json!({})))
            }
            Carrier::Answer => {
                let data = json!({"pingId": self.provoke_probe(harness)?.get("data/pingId")});
                (&self.answerer, self.answerer.build_message("PONG", data))
            }
        };

        let entries = Value::Object(operation.entries.clone());
        let message = with(delayed(message, operation.delay), "data/localData", entries);
        if operation.is_scrambled {
            sender.send_frame(&frame::deflate(REVERSED.text(&message).as_bytes(), 6));
        } else {
            sender.send_message(&message);
        }
        Ok(sender.last_sent())
    }

    /// Restarts the answerer, so that the node probes it (MGP1-LIV-005). Returns that probe.
    fn provoke_probe(&self, harness: &UdpHarness<'_>) -> Result<ReceivedDatagram, CaseError> {
        // The node may have to wait before it probes the same address again (MGP1-DIS-005).
        const ATTEMPTS: u32 = 40;

        self.answerer.configure(|behaviour| behaviour.updated += 1);
        let seen = self.answerer.received_count();
        let timeout = harness.timeout() / ATTEMPTS;
        let probe = (0..ATTEMPTS).find_map(|_| {
            self.answerer.send("GOSSIP", json!({}));
            self.answerer.wait_within(seen, timeout, ReceivedDatagram::is_probe)
        });
        expect("MGP1-LIV-005", "a probe to a member with a new `updated`")
            .some_or(probe, self.answerer.lacks(MessageKind::Any))
    }
}

/// Returns the message as it was sent this many milliseconds ago, or at its sender's start.
fn delayed(message: Value, ms: u64) -> Value {
    let [now, start] = ["timestamp", "updated"].map(|name| message[name].as_u64().unwrap_or(0));
    let uptime = now.saturating_sub(start);
    with(message, "timestamp", json!(now - ms.min(uptime)))
}
