//! What a report says about a node that has not exited after a signal.

use crate::checks::Evidence;
use crate::text::counted;
use crate::udp::UdpPeer;
use crate::verdict::Violation;

/// Explains that the node still runs, and whether it still talks to this peer, which had `seen`
/// datagrams before the signal. A hang and an endless wait need different fixes.
pub(crate) fn still_running(peer: &UdpPeer, seen: usize) -> impl FnOnce(&mut Violation) {
    move |violation| {
        let later = peer.received_since(seen).datagrams();
        let traffic = match later.last() {
            Some(last) => {
                format!("{}, the last at {} ms", counted(later.len(), "datagram"), last.at_ms)
            }
            None => "nothing".to_owned(),
        };
        violation.actual =
            format!("it is still running; since the signal, {} has got {traffic}", peer.address());
        violation.evidence = later.last().cloned().into_iter().collect();
    }
}
