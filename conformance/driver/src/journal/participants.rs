//! The nodes and peers of a case over UDP, and how the steps introduce them.

use std::net::{Ipv4Addr, SocketAddr};

use crate::trace::Step;
use crate::verdict::{Topic, Violation};

/// The most peers that the introduction names. A failure is usually about the last ones.
const MAX_PEERS: usize = 8;
/// The peers in one line of the introduction. A report would cut a longer line.
const PEERS_PER_LINE: usize = 4;
/// The most nodes whose settings come first. The steps have the settings of earlier nodes.
const MAX_NODES: usize = 2;

/// A peer, as it was created.
pub struct Peer {
    pub id: String,
    pub address: SocketAddr,
    pub updated: u64,
    /// The address of the node that it talks to.
    pub node: SocketAddr,
}

/// A node process that the case has started or shared.
pub struct Node {
    pub address: SocketAddr,
    /// Completes the sentence "The node …" for the time at which the case got it.
    pub state: &'static str,
    /// Whether the node has only just started, which needs no mention in a short report.
    pub is_fresh: bool,
    /// Whether it has a cluster name, which each message to it needs.
    pub has_cluster: bool,
    /// Whether it has keys, so that messages to it are usually sealed.
    pub has_keys: bool,
    /// Its settings, apart from its timeouts and intervals.
    pub settings: String,
    /// Its timeouts and intervals.
    pub timing: String,
    /// What a short report says about its settings, timeouts and intervals.
    pub brief: String,
}

#[derive(Default)]
pub(super) struct Participants {
    /// Each peer with its name in the steps.
    peers: Vec<(String, Peer)>,
    nodes: Vec<Node>,
    /// Whether a start has failed since the last of `nodes`.
    has_last_start_failed: bool,
}

impl Participants {
    /// Returns the name of the peer, which has a number if an earlier peer has the same id.
    pub(super) fn add_peer(&mut self, peer: Peer) -> String {
        let name = match self.peers.iter().filter(|(_, other)| other.id == peer.id).count() {
            0 => peer.id.clone(),
            earlier => format!("{}#{}", peer.id, earlier + 1),
        };
        self.peers.push((name.clone(), peer));
        name
    }

    /// Returns the index of the node.
    pub(super) fn add_node(&mut self, node: Node) -> usize {
        self.has_last_start_failed = false;
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    pub(super) fn add_failed_start(&mut self) {
        self.has_last_start_failed = true;
    }

    /// Returns whether there are nodes with this address, and none of them matters.
    pub(super) fn omits(&self, address: SocketAddr) -> bool {
        let has_address = |index: usize| self.nodes[index].address == address;
        (0..self.nodes.len()).any(has_address)
            && !self.relevant_nodes().into_iter().any(has_address)
    }

    /// Returns the last node with this address.
    pub(super) fn node_at(&self, address: SocketAddr) -> Option<&Node> {
        self.nodes.iter().rfind(|node| node.address == address)
    }

    pub(super) fn has_peers(&self) -> bool {
        !self.peers.is_empty()
    }

    /// Returns the last peer with this address, and its name.
    pub(super) fn peer_at(&self, address: SocketAddr) -> Option<&(String, Peer)> {
        self.peers.iter().rfind(|(_, peer)| peer.address == address)
    }

    /// Returns the peer that a violation is about, or else that of its most telling datagram.
    pub(super) fn peer_of(&self, violation: &Violation) -> Option<&(String, Peer)> {
        match violation.topic {
            Some(Topic::Peer(address)) => self.peer_at(address),
            _ => self.peer_at(violation.evidence.first()?.peer?),
        }
    }

    /// Returns the names of the peers that have an address to themselves.
    pub(super) fn names(&self) -> impl Iterator<Item = (SocketAddr, String)> {
        let users = |address| self.peers.iter().filter(move |(_, peer)| peer.address == address);
        let sole = self.peers.iter().filter(move |(_, peer)| users(peer.address).count() == 1);
        sole.map(|(name, peer)| (peer.address, name.clone()))
    }

    /// Replaces many names of peers that have one id and were added in a row with their range.
    pub(super) fn in_ranges(&self, names: &[String]) -> Vec<String> {
        let follows = |one: &String, next: &String| {
            self.peers.array_windows().any(|[(first, earlier), (second, later)]| {
                first == one && second == next && earlier.id == later.id
            })
        };
        let shorten = |run: &[String]| match run {
            [first, _, .., _, last] => vec![format!("{first} to {last}")],
            _ => run.to_vec(),
        };
        names.chunk_by(follows).flat_map(shorten).collect()
    }

    /// Returns the peers that the introduction names.
    pub(super) fn introduced_peers(&self) -> &[(String, Peer)] {
        &self.peers[self.peers.len().saturating_sub(MAX_PEERS)..]
    }

    /// Returns the indices of the nodes that matter. If the case has peers, a node without any has
    /// only been prepared for a control run, unless it comes from the last start.
    fn relevant_nodes(&self) -> Vec<usize> {
        let matters = |index: &usize| {
            let has_peer = self.peers.iter().any(|(_, it)| it.node == self.nodes[*index].address);
            let is_last = index + 1 == self.nodes.len();
            has_peer || (!self.has_last_start_failed && (self.peers.is_empty() || is_last))
        };
        (0..self.nodes.len()).filter(matters).collect()
    }

    /// Returns the step in which the case gets a node, unless that node does not matter.
    pub(super) fn start_of(&self, index: usize) -> Option<Step> {
        let relevant = self.relevant_nodes();
        let later = relevant.len() - 1 - relevant.iter().position(|other| *other == index)?;
        let Node { address, state, settings, is_fresh, .. } = &self.nodes[index];
        Some(match (relevant.len(), later) {
            (1, _) if *is_fresh => Step::action(format!("the node {state}")).usual(),
            (1, _) => Step::action(format!("the node {state}")),
            (_, ..MAX_NODES) => Step::action(format!("the node at {address} {state}")),
            _ => Step::action(format!("the node at {address} {state}; it has {settings}")),
        })
    }

    /// Returns the steps of the setup. `is_updated_needed` says that a short report must have each
    /// peer's `updated`, because a step refers to it.
    pub(super) fn introduction(&self, is_updated_needed: bool) -> Vec<Step> {
        let relevant = self.relevant_nodes();
        let mut steps = Vec::new();
        for index in &relevant[relevant.len().saturating_sub(MAX_NODES)..] {
            let Node { address, settings, timing, brief, .. } = &self.nodes[*index];
            let node = Step::setup(format!("the node at {address} has {settings}"));
            steps.push(node.in_brief(format!("the node at {address} has {brief}")));
            steps.push(Step::setup(format!("it has {timing}")).usual());
        }
        if self.peers.is_empty() {
            return steps;
        }

        let introduce = |(name, Peer { id, address, updated, node }): &(String, Peer)| {
            let id = if name == id { String::new() } else { format!("initial id {id}, ") };
            let node =
                if relevant.len() > 1 { format!(", of the node at {node}") } else { String::new() };
            format!("{name} at {address} ({id}updated {updated}{node})")
        };
        let are_names_enough = !is_updated_needed
            && relevant.len() <= 1
            && self.peers.iter().all(|(_, peer)| peer.address.ip() == Ipv4Addr::LOCALHOST)
            && (self.names().count() == self.peers.len() || self.peers.len() > MAX_PEERS);
        for (line, peers) in self.introduced_peers().chunks(PEERS_PER_LINE).enumerate() {
            let names = Vec::from_iter(peers.iter().map(introduce)).join(", ");
            let step = Step::setup(match (line, self.peers.len()) {
                (0, ..=MAX_PEERS) => format!("peers: {names}"),
                (0, count) => format!("the last {MAX_PEERS} of {count} peers: {names}"),
                _ => format!("  and {names}"),
            });
            steps.push(if are_names_enough { step.usual() } else { step });
        }
        let conduct = "until a step changes that, a peer answers each probe with a PONG (empty \
            metadata, and empty heartbeats for a GOSSIP), and ignores SYNC requests";
        let brief = match self.peers.iter().find(|(name, peer)| *name != peer.id) {
            Some((name, peer)) => {
                format!("peers answer probes; {name} is another peer with the id {:?}", peer.id)
            }
            None => "peers answer probes".to_owned(),
        };
        steps.push(Step::setup(conduct).in_brief(brief));
        steps
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    fn address(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    pub(in crate::journal) fn node(port: u16) -> Node {
        Node {
            address: address(port),
            state: "runs",
            is_fresh: false,
            has_cluster: false,
            has_keys: false,
            settings: format!("settings {port}"),
            timing: String::new(),
            brief: String::new(),
        }
    }

    #[test]
    fn only_peers_in_a_row_with_one_id_become_a_range() {
        let mut participants = Participants::default();
        let mut names = Vec::from_iter((1..).zip("aaaaaab".chars()).map(|(port, id)| {
            let peer = Peer { id: id.into(), address: address(port), updated: 7, node: address(9) };
            participants.add_peer(peer)
        }));

        names.remove(1);
        assert_eq!(participants.in_ranges(&names), ["a", "a#3 to a#6", "b"]);
    }

    #[test]
    fn the_introduction_has_the_node_of_the_peers_and_tells_equal_ids_apart() {
        let mut participants = Participants::default();
        for port in [1, 2] {
            participants.add_node(node(port));
        }
        for port in [3, 4] {
            let id = "a".to_owned();
            participants.add_peer(Peer {
                id,
                address: address(port),
                updated: 7,
                node: address(2),
            });
        }

        let introduction = participants.introduction(false);
        assert_eq!(participants.start_of(0), None);
        assert_eq!(introduction[0].text, "the node at 127.0.0.1:2 has settings 2");
        assert!(introduction[2].text.ends_with(", a#2 at 127.0.0.1:4 (initial id a, updated 7)"));
    }

    #[test]
    fn a_node_without_peers_does_not_stand_in_for_a_later_one_that_failed_to_start() {
        let mut participants = Participants::default();
        participants.add_node(node(1));
        let id = "seed".to_owned();
        participants.add_peer(Peer { id, address: address(3), updated: 7, node: address(2) });
        assert!(!participants.omits(address(1)));

        participants.add_failed_start();
        assert!(participants.omits(address(1)));
    }
}
