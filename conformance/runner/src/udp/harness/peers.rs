//! How a case creates peers, and makes them members of a node.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use super::{MAX_PAUSE, POLL_INTERVAL, UdpHarness, no_socket};
use crate::checks::expect;
use crate::implementation::node::ready::host_toward;
use crate::implementation::shortage;
use crate::journal::unlisted;
use crate::lock;
use crate::udp::{DatagramLog, LOCALHOST, Node, Pacer, ReceivedDatagram, Timeout, UdpPeer};
use crate::verdict::CaseError;
use crate::verdict::{MessageKind, Topic};

/// A join usually takes a few milliseconds. The end of a longer one gets a step of its own.
const QUICK_JOIN: Duration = Duration::from_millis(50);

/// Whether datagrams can have this source address. macOS and Wine have only one loopback address.
pub(crate) fn can_send_from(host: IpAddr) -> io::Result<bool> {
    let sender = shortage::bind((host, 0))?;
    let receiver = shortage::bind((LOCALHOST, 0))?;
    receiver.set_read_timeout(Some(Duration::from_secs(1)))?;

    sender.send_to(&[0], receiver.local_addr()?)?;
    let (_, source) = receiver.recv_from(&mut [0])?;
    Ok(source.ip() == host)
}

/// The host from which peers reach a node.
fn host_for(node: SocketAddr) -> IpAddr {
    match node.ip() {
        IpAddr::V4(host) if host.is_loopback() => LOCALHOST,
        IpAddr::V6(host) if host.is_loopback() => host.into(),
        _ => host_toward(node),
    }
}

impl UdpHarness<'_> {
    /// A peer that has not sent anything yet. It answers the probes of the node at that address.
    pub fn peer(&self, id: &str, node: SocketAddr) -> Result<UdpPeer, CaseError> {
        self.peer_on(host_for(node), id, node)
    }

    /// A peer whose traffic is neither checked nor kept in order, for a case that overloads a node.
    pub(crate) fn unchecked_peer(&self, id: &str, node: &Node) -> Result<UdpPeer, CaseError> {
        let peer = self.bind(host_for(node.address), id, node.address, self.log.unchecked())?;
        peer.configure(|behaviour| behaviour.key = node.key_file.is_some().then_some(0));
        Ok(peer)
    }

    /// A peer that answers no probes.
    pub fn silent_peer(&self, id: &str, node: SocketAddr) -> Result<UdpPeer, CaseError> {
        let peer = self.peer(id, node)?;
        peer.stop_answering();
        Ok(peer)
    }

    /// Returns whether the node is on 127.0.0.1, and this system lacks one of these loopback hosts.
    /// A case must then do with ports, or be skipped.
    pub(crate) fn lacks_hosts(&self, hosts: &[Ipv4Addr], node: &Node) -> bool {
        let is_missing = |host: &Ipv4Addr| !can_send_from((*host).into()).unwrap_or(false);
        node.address.ip() == LOCALHOST && hosts.iter().any(is_missing)
    }

    /// A peer on another loopback host. The case is skipped on systems that have only one.
    pub fn peer_on(&self, host: IpAddr, id: &str, node: SocketAddr) -> Result<UdpPeer, CaseError> {
        if host.is_loopback() && !node.ip().is_loopback() {
            return Err(CaseError::Skipped("the node must be on the host of the suite".to_owned()));
        }
        if host.is_loopback() && host != host_for(node) && !can_send_from(host).unwrap_or(false) {
            return Err(CaseError::Skipped(format!("this system does not send from {host}")));
        }

        let mut peer = self.bind(host, id, node, self.log.clone())?;
        peer.follow(&self.order);
        Ok(peer)
    }

    /// Creates a [`Pacer`] for deadlines that a busy machine must not make the node miss.
    pub fn pacer(&self, node: &Node) -> Result<Pacer, CaseError> {
        let peer =
            self.bind(host_for(node.address), "pacer", node.address, self.log.in_background())?;
        peer.stop_answering();
        self.journal().note_read(
            "from now on, while the case waits, a peer \"pacer\" that answers nothing sends four \
             PINGs per gossipInterval"
                .to_owned(),
        );
        Ok(Pacer::new(peer, node.timing.gossip_interval, self.timeout()))
    }

    fn bind(
        &self,
        host: IpAddr,
        id: &str,
        node: SocketAddr,
        log: DatagramLog,
    ) -> Result<UdpPeer, CaseError> {
        let socket = self.nodes.new_peer_socket(host, node);
        let bound = socket.and_then(|socket| UdpPeer::new(id, socket, node, self.timeout(), log));
        let mut peer = bound.map_err(|error| no_socket(&error))?;

        if let Some(node) = lock(&self.used).iter().rfind(|used| used.address == node) {
            node.note_peer(peer.address());
            peer.stop_waiting_after_exit_of(node);
            peer.configure(|behaviour| behaviour.cluster.clone_from(&node.settings().cluster));
        }
        Ok(peer)
    }

    /// Creates a peer, and waits until it is a member of the node.
    pub fn join_member(&self, id: &str, node: &Node) -> Result<UdpPeer, CaseError> {
        let peer = self.peer(id, node.address)?;
        self.join(&peer)?;
        Ok(peer)
    }

    /// Creates a member for each id, and stops at the first peer that cannot join.
    pub fn join_members(&self, ids: &[&str], node: &Node) -> Result<Vec<UdpPeer>, CaseError> {
        ids.iter().map(|id| self.join_member(id, node)).collect()
    }

    /// Waits until a peer is a member: the node probes each new sender, and the peer answers.
    pub fn join(&self, peer: &UdpPeer) -> Result<(), CaseError> {
        peer.note_action("joins: it sends GOSSIP {} with a pingId until an answer has heartbeats");
        let began = Instant::now();
        unlisted(|| self.wait_until_member(peer))?;
        if began.elapsed() > QUICK_JOIN {
            peer.note_usual("that peer has now got an answer with heartbeats");
        }
        Ok(())
    }

    fn wait_until_member(&self, peer: &UdpPeer) -> Result<(), CaseError> {
        let seen = peer.received_count();
        let mut is_member = peer.ask_if_member()?;
        // The first answer cannot have heartbeats yet, so waiting for it must not use up the time.
        let timeout = Timeout::after(self.timeout());
        while !is_member && !timeout.is_over() {
            // The peer has answered a probe by the time the probe is visible here.
            peer.wait_within(seen, MAX_PAUSE, ReceivedDatagram::is_probe);
            std::thread::sleep(POLL_INTERVAL);
            is_member = peer.ask_if_member()?;
        }

        // A node sends GOSSIPs only to members, so a GOSSIP after its PING shows that the peer joined.
        let received = peer.received_since(seen);
        let mut after_ping = received.iter().skip_while(|message| !message.kind().is_ping());
        let gets_gossip = after_ping.any(|message| message.kind().is_gossip());

        // These checks run from the most specific reason for a failure to the most general.
        let no_heartbeats = "an answer without `heartbeats`";
        let why = "the node sends this peer GOSSIPs, so the peer is a member, and has \
            answered";
        expect("MGP1-LIV-002", "`heartbeats` in the answer to a GOSSIP of a member")
            .because(why)
            .about(Topic::Peer(peer.address()))
            .that(is_member || !gets_gossip, no_heartbeats)?;
        let why = "the sender is not a member, and only an answer to a probe can make it \
            one";
        expect("MGP1-LIV-005", "a PING to a new sender after its GOSSIP").because(why).that_or(
            is_member || received.iter().any(ReceivedDatagram::is_probe),
            peer.lacks(MessageKind::Ping),
        )?;
        let expected = "a sender that answered a PING to be a member, so the next answer to its \
            GOSSIP has `heartbeats`";
        let why = "the peer has answered the node's PING with its pingId, from the \
            address that was probed";
        expect("MGP1-LIV-003", expected)
            .because(why)
            .about(Topic::Peer(peer.address()))
            .that(is_member, no_heartbeats)
    }
}
