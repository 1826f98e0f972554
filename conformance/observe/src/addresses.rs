//! Finds the nodes at the two ends of a datagram.
//!
//! A node is known by the address that it *names* in its messages. Behind NAT, it also appears in a
//! capture under *translated* addresses, which no node names, or which differ from peer to peer.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};

use super::capture::CapturedDatagram;
use crate::oracle::{Extensions, Message};

/// Identifies a node. Several hosts can claim one address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NodeKey {
    /// The address that the node names in its messages.
    pub(super) address: SocketAddr,
    /// The host that the node sends from. Of several hosts, this is the named host or the first.
    pub(super) host: IpAddr,
}

/// One process, until it changes its metadata.
#[derive(PartialEq, Eq, Hash)]
struct Identity {
    id: String,
    updated: u64,
}

impl Identity {
    fn of(message: &Message) -> Self {
        Self {
            id: message["senderId"].as_str().unwrap_or_default().to_owned(),
            updated: message["updated"].as_u64().unwrap_or_default(),
        }
    }
}

/// The messages that name one address.
struct Claims {
    /// The host of the node that gets the datagrams for this address.
    host: IpAddr,
    hosts: HashMap<Identity, IpAddr>,
    /// Whether any of the messages has another source than this address.
    has_other_source: bool,
}

/// The addresses in all messages of a capture.
#[derive(Default)]
pub(super) struct Addresses {
    named: HashMap<SocketAddr, Claims>,
    /// For each source that differs from the named address, the last address that it named.
    owners: HashMap<SocketAddr, SocketAddr>,
    /// The address that each probe from such a source named, by `pingId`. Nodes can share a source.
    probers: HashMap<String, SocketAddr>,
    /// Whether some node lacks the profile `networks`, and so ignores a node behind NAT.
    lacks_networks: bool,
}

/// Returns the address that a message names.
pub(super) fn named_in(message: &Message, datagram: &CapturedDatagram) -> SocketAddr {
    message["address"].as_str().and_then(|text| text.parse().ok()).unwrap_or(datagram.from)
}

impl Addresses {
    pub(super) fn add(&mut self, datagram: &CapturedDatagram, message: &Message) {
        let named = named_in(message, datagram);
        let source = datagram.from;
        let first = || Claims { host: source.ip(), hosts: HashMap::new(), has_other_source: false };
        let claims = self.named.entry(named).or_insert_with(first);

        let identity = Identity::of(message);
        if !claims.hosts.contains_key(&identity) {
            self.lacks_networks |= Extensions::of_datagram(&datagram.payload).run.is_none();
        }
        let host = claims.hosts.entry(identity).or_insert(source.ip());
        if source.ip() == named.ip() {
            *host = named.ip();
            claims.host = named.ip();
        }

        if source != named {
            claims.has_other_source = true;
            self.owners.insert(source, named);
            if let Some(id) = message["data"]["pingId"].as_str()
                && message.kind.is_probe()
            {
                self.probers.insert(id.to_owned(), named);
            }
        }
    }

    /// Returns the node that has sent a message. [`Self::add`] must have had that message.
    pub(super) fn sender(&self, datagram: &CapturedDatagram, message: &Message) -> NodeKey {
        let address = named_in(message, datagram);
        NodeKey { address, host: self.named[&address].hosts[&Identity::of(message)] }
    }

    /// Returns the node for which a message is meant.
    pub(super) fn receiver(&self, datagram: &CapturedDatagram, message: &Message) -> NodeKey {
        // A small PONG goes to the source of its probe (MGP1-NET-003).
        if message.kind.is_pong()
            && let Some(id) = message["data"]["pingId"].as_str()
            && let Some(prober) = self.probers.get(id)
        {
            return self.node_at(*prober);
        }
        self.node_at(datagram.to)
    }

    /// Returns the node that names this address, or else the node that sends from it.
    pub(super) fn node_at(&self, address: SocketAddr) -> NodeKey {
        let address = if self.is_translated(address) { self.owners[&address] } else { address };
        let host = self.named.get(&address).map_or(address.ip(), |claims| claims.host);
        NodeKey { address, host }
    }

    /// Returns whether two addresses are known to belong to different nodes.
    pub(super) fn are_different_nodes(&self, one: SocketAddr, other: SocketAddr) -> bool {
        let [one, other] = [one, other].map(|address| self.node_at(address).address);
        one != other && self.named.contains_key(&one) && self.named.contains_key(&other)
    }

    /// Returns whether a node sends from this address, although no node names it.
    pub(super) fn is_translated(&self, address: SocketAddr) -> bool {
        self.owners.contains_key(&address) && !self.named.contains_key(&address)
    }

    /// Returns whether peers take all messages that name this address for those of one node
    /// (MGP1-NET-002). The statistical checks rely on that.
    pub(super) fn is_recognized(&self, address: SocketAddr) -> bool {
        self.named.get(&address).is_none_or(|claims| {
            let has_one_host = || claims.hosts.values().all(|host| *host == claims.host);
            !claims.has_other_source || (!self.lacks_networks && has_one_host())
        })
    }
}
