//! Lets a broadcast have more than [`BURST`](super::pace::BURST) datagrams while peers keep up.
//!
//! Every node broadcasts every new entry once, and ring neighbors send to each other
//! (MGP1-DIS-003). So a neighbor that keeps up sends this node about as many datagrams as it gets,
//! which are its *echoes*. This node may be ahead of each neighbor by as many datagrams as that
//! neighbor has sent in the last 50 ms.

use alloc::collections::BTreeMap;
use core::net::SocketAddr;

use super::time::Mono;

/// For how many milliseconds an echo counts as recent. Broadcasts cannot grow if echoes take
/// longer.
const RECENT_FOR: f64 = 50.0;
/// For how many milliseconds a neighbor owes an echo. Lost datagrams and replaced entries get none.
const OWED_FOR: f64 = 1_000.0;
/// Linux charges a datagram about twice its size, and half of the buffer is kept for stalls.
const BUFFER_PER_BYTE: usize = 4;

/// Numbers of datagrams, which fade with time.
#[derive(Debug, Default)]
struct Neighbor {
    recent: f64,
    /// Negative if the neighbor is ahead of this node.
    owed: f64,
}

#[derive(Debug, Default)]
pub(super) struct Echoes {
    neighbors: BTreeMap<SocketAddr, Neighbor>,
    faded: Mono,
    /// The bytes of this node's socket buffer. Peers are assumed to have as many.
    pub(super) receive_buffer: usize,
}

impl Echoes {
    /// Records a datagram of a member's broadcast.
    pub(super) fn on_received(&mut self, from: SocketAddr) {
        if let Some(neighbor) = self.neighbors.get_mut(&from) {
            neighbor.recent += 1.0;
            neighbor.owed -= 1.0;
        }
    }

    /// Records a datagram of this node's broadcast.
    pub(super) fn on_sent(&mut self) {
        self.neighbors.values_mut().for_each(|neighbor| neighbor.owed += 1.0);
    }

    /// Returns how many datagrams the slowest of these neighbors can take now. `bytes` is what it
    /// receives if each of its senders sends one datagram.
    pub(super) fn room(&mut self, neighbors: &[SocketAddr], bytes: usize, now: Mono) -> usize {
        let elapsed = now.since(self.faded).0 as f64;
        self.faded = now;
        self.neighbors.retain(|address, _| neighbors.contains(address));
        if neighbors.is_empty() {
            return 0;
        }

        let mut room = self.receive_buffer / (BUFFER_PER_BYTE * bytes);
        for address in neighbors {
            let neighbor = self.neighbors.entry(*address).or_default();
            neighbor.recent *= RECENT_FOR / (RECENT_FOR + elapsed);
            neighbor.owed *= OWED_FOR / (OWED_FOR + elapsed);
            room = room.min((neighbor.recent - neighbor.owed) as usize);
        }
        room
    }
}
