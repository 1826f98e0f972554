//! The scripted peers of a timeline, and the messages that they send.
//!
//! The peers have no clock of their own, so they work in virtual time and with a node's process.

use std::net::SocketAddr;

use serde_json::{Map, Value, json};

use super::{SentDatagram, config};
use crate::spec::fixtures::{PeerSpec, TimelineStep};
use crate::spec::message;
use crate::verdict::CaseError;

/// The peers of one timeline.
pub struct TimelinePeers {
    peers: Vec<PeerSpec>,
    /// The `updated` of a peer that has none of its own.
    created: u64,
    /// The destination and the `pingId` of each probe of the node so far.
    probes: Vec<(SocketAddr, Value)>,
}

impl TimelinePeers {
    /// Creates the peers of a node that started when its wall clock showed `created`.
    pub fn new(peers: &[PeerSpec], created: u64) -> Self {
        Self { peers: peers.to_vec(), created, probes: Vec::new() }
    }

    /// Returns the peers as they are now.
    pub(super) fn all(&self) -> &[PeerSpec] {
        &self.peers
    }

    /// Returns the peer with this address.
    pub fn get(&self, address: SocketAddr) -> Option<&PeerSpec> {
        self.peers.iter().find(|peer| peer.address == address)
    }

    /// Returns the destination of each probe of the node so far.
    pub fn probed(&self) -> impl Iterator<Item = SocketAddr> {
        self.probes.iter().map(|(to, _)| *to)
    }

    /// Applies the fields `silence`, `speak` and `change` of a step.
    pub fn change(&mut self, step: &TimelineStep) -> Result<(), CaseError> {
        for (ids, answers) in [(&step.silence, false), (&step.speak, true)] {
            for id in ids {
                let peer = self.peers.iter_mut().find(|peer| peer.id == *id);
                let peer = peer.ok_or_else(|| CaseError::Invalid(format!("no peer {id}")))?;
                peer.answers = answers;
            }
        }

        for (address, fields) in &step.change {
            self.change_peer(*address, fields)?;
        }
        Ok(())
    }

    fn change_peer(
        &mut self,
        address: SocketAddr,
        fields: &Map<String, Value>,
    ) -> Result<(), CaseError> {
        let peer = self.peers.iter_mut().find(|peer| peer.address == address);
        let peer = peer.ok_or_else(|| CaseError::Invalid(format!("no peer at {address}")))?;

        let mut changed = config(json!(peer));
        changed.extend(fields.clone());
        *peer = serde_json::from_value(Value::Object(changed))
            .map_err(|error| CaseError::Invalid(error.to_string()))?;
        Ok(())
    }

    /// Notes a datagram of the node. If it is a probe or a SYNC request that a peer replies to,
    /// returns the source address and the message of the reply. `wall` is the node's wall clock.
    pub fn receive(&mut self, sent: &SentDatagram, wall: u64) -> Option<(SocketAddr, Value)> {
        if sent.is_probe() {
            self.probes.push((sent.to, sent.message["data"]["pingId"].clone()));
        }

        let peer = self.get(sent.to).filter(|peer| peer.answers)?;
        let (kind, data) = reply_of(peer, sent)?;

        let updated = peer.updated.unwrap_or(self.created);
        let clock = wall.saturating_add_signed(peer.clock);
        let reply = message::envelope(kind, &peer.id, peer.address, updated, clock, data);
        let reply = message::with_extensions(reply, &peer.run, &peer.lease);
        Some((peer.source.unwrap_or(peer.address), reply))
    }

    /// Adds the missing fields to the message of a `receive`.
    ///
    /// # Errors
    /// A violation of `requirement` if the message answers a probe that the node has not sent.
    pub fn fill_in(
        &self,
        message: &Value,
        from: SocketAddr,
        wall: u64,
        requirement: &str,
    ) -> Result<Value, CaseError> {
        let peer = self.get(from);
        let id = peer.map_or("other", |peer| peer.id.as_str());
        let updated = peer.and_then(|peer| peer.updated).unwrap_or(self.created);
        let clock = wall.saturating_add_signed(peer.map_or(0, |peer| peer.clock));

        let mut whole = message::envelope("", id, from, updated, clock, json!({}));
        for (name, value) in message.as_object().into_iter().flatten() {
            whole[name] = self.resolve(value, requirement)?;
        }
        Ok(whole)
    }

    /// Replaces each `{"$pingId":[address,n]}`.
    fn resolve(&self, value: &Value, requirement: &str) -> Result<Value, CaseError> {
        let Value::Object(members) = value else {
            return Ok(value.clone());
        };
        let Some(reference) = members.get("$pingId") else {
            let members = members
                .iter()
                .map(|(name, value)| Ok((name.clone(), self.resolve(value, requirement)?)));
            return members.collect::<Result<_, CaseError>>().map(Value::Object);
        };

        self.ping_id(reference, requirement)
    }

    /// Returns the `pingId` that `[address,n]` refers to. Probes count from 1, and -1 is the last.
    fn ping_id(&self, reference: &Value, requirement: &str) -> Result<Value, CaseError> {
        let to = reference[0].as_str().unwrap_or_default();
        let probes_to_it: Vec<&Value> = self
            .probes
            .iter()
            .filter(|(address, _)| address.to_string() == to)
            .map(|(_, id)| id)
            .collect();
        let place = match reference[1].as_i64() {
            Some(-1) => probes_to_it.len().checked_sub(1),
            number => number.and_then(|number| usize::try_from(number - 1).ok()),
        };

        match place.and_then(|place| probes_to_it.get(place)) {
            Some(&id) => Ok(id.clone()),
            None => {
                let needed = place.unwrap_or_default() + 1;
                let expected = format!(
                    "the number of probes to {to} to be at least {needed}, for a PONG to name"
                );
                Err(CaseError::violated(requirement, expected, probes_to_it.len().to_string()))
            }
        }
    }
}

/// Returns the type and the `data` with which a peer replies to a datagram, if it does.
fn reply_of(peer: &PeerSpec, sent: &SentDatagram) -> Option<(&'static str, Value)> {
    let asked = &sent.message["data"];
    if sent.is_probe() {
        let mut data = json!({"pingId": asked["pingId"], "metadata": peer.metadata});
        if sent.kind().is_gossip() {
            data["heartbeats"] = json!({});
        }
        return Some(("PONG", data));
    }
    if !sent.kind().is_sync_request() {
        return None;
    }

    let responses = peer.sync.as_ref()?;
    let data = responses.get(asked["prefix"].as_str()?).cloned().unwrap_or_default();
    Some(("SYNC", message::with(data, "prefix", asked["prefix"].clone())))
}
