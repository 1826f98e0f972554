//! Chapter 17: messages whose source address differs from the address in their envelope.

use super::checks::{Check, Checked, Finding, Name};
use super::{Input, Message, MessageType, Model, Received};

const DEFAULT_PACKET_SIZE: usize = 1_400;
const SAFE_PACKET_SIZE: usize = 1_232;

const PROVED: Name = "NET-002/proved";

/// Blames MGP1-NET-002 for a finding about a node that handled a proved message as `core` does.
pub(super) fn unproved(symptom: Finding) -> Finding {
    if symptom.check.requirement() == Check(PROVED).requirement() {
        return symptom;
    }
    let expected =
        format!("a proved message to count as sent from its address: {}", symptom.expected);
    Finding::new(PROVED, expected, symptom.actual)
}

impl Model {
    /// Returns the model of a node without this profile, if MGP1-NET-002 applies to the input.
    pub(super) fn without_networks(&self, input: &Input) -> Option<Self> {
        let Input::Datagram { from, bytes } = input else { return None };
        if !self.ledger.applies(Check(PROVED)) {
            return None;
        }
        let message = Message::read(bytes, &self.config.cluster).ok()?;
        (self.source_of(&message, from) != from).then(|| {
            self.ledger.reach(PROVED);
            let mut model = self.clone();
            model.config.implements.networks = false;
            model
        })
    }

    /// The address from which a message counts as sent (MGP1-NET-002).
    pub(super) fn source_of<'a>(&self, message: &'a Message, from: &'a str) -> &'a str {
        if !self.config.implements.networks || from == message.address {
            return from;
        }
        let is_proved = if message.kind == MessageType::Pong {
            self.probes.open.get(&message.ping_id).is_some_and(|probe| probe.to == message.address)
        } else {
            let run = self.live_member(&message.address).and_then(|member| member.run.as_ref());
            run.is_some() && run == message.extensions.run.as_ref()
        };
        if is_proved { &message.address } else { from }
    }

    /// Whether a verified sender's message shows that the sender is alive (MGP1-NET-004).
    pub(super) fn is_sign_of_life(&mut self, message: &Message, from: &str) -> bool {
        if from != message.address
            && message.kind != MessageType::Pong
            && let Some(member) = self.members.list.get_mut(&message.address)
        {
            member.was_relocated = true;
        }
        from == message.address
    }

    /// Checks where a PONG or a SYNC response goes.
    pub(super) fn check_reply_address(
        &self,
        received: &Received,
        reply: &Message,
        to: &str,
    ) -> Checked {
        let is_small =
            reply.kind == MessageType::Pong && !reply.has_heartbeats && reply.entries.is_empty();
        let wanted = if is_small { &received.from } else { &received.message.address };
        let name = match reply.kind {
            MessageType::Response => "SYN-002/address",
            _ if self.config.implements.networks && received.is_relocated() => "NET-003/address",
            _ => "LIV-001/address",
        };
        require!(self, name => to == wanted, expected "the reply to go to {wanted}", got "{to}");
        Ok(())
    }

    pub(super) fn check_for_networks(&mut self, message: &Message, size: usize) -> Checked {
        let (first, run) = (self.run.clone(), &message.extensions.run);
        require!(self, "NET-001/run" => run.is_some() && (first.is_none() || first == *run),
            expected "the same valid `run` in every message", got "{run:?} after {first:?}");
        self.run.clone_from(run);
        if self.config.max_packet_size == DEFAULT_PACKET_SIZE && message.length > SAFE_PACKET_SIZE {
            require!(self, "NET-005/size" => size <= SAFE_PACKET_SIZE,
                expected "at most {SAFE_PACKET_SIZE} bytes", got "{size} bytes");
        }
        Ok(())
    }

    /// The size up to which a message certainly fits.
    pub(super) fn packet_size(&self) -> usize {
        match self.config.max_packet_size {
            DEFAULT_PACKET_SIZE => SAFE_PACKET_SIZE,
            size => size,
        }
    }
}

impl Received {
    pub(super) fn is_relocated(&self) -> bool {
        self.from != self.message.address
    }
}
