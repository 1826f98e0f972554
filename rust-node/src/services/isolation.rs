//! Decides whether this agent is cut off from the cluster. This module does no I/O.
//!
//! Silence looks the same whether a peer has crashed or the network has failed. When every peer
//! falls silent at once, a failure of this host's network is by far the likelier cause, and the
//! peers' services are probably still running.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use mumbai_gossip::State;
use mumbai_gossip::protocol::Parameters;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Timeouts {
    /// How long an isolated agent retains the last known services.
    pub(super) retention: Duration,
    /// Peers that were last heard from within this time of each other were lost together.
    pub(super) together: Duration,
    /// How long the remaining peers get to reconnect after the first peer has returned.
    pub(super) recovery: Duration,
}

impl Timeouts {
    pub(crate) fn new(retention: Duration, parameters: &Parameters) -> Self {
        Self {
            retention,
            together: Duration::from_millis(parameters.failure_timeout),
            recovery: Duration::from_millis(parameters.reconnect_interval),
        }
    }
}

#[derive(Debug)]
pub(super) struct Peer {
    pub(super) id: String,
    pub(super) state: State,
    pub(super) silence: Duration,
    /// The peer announced that it was leaving.
    pub(super) has_departed: bool,
}

/// The peers that were lost together, and when their services stop being retained.
#[derive(Debug)]
pub(super) struct Outage {
    pub(super) peers: BTreeSet<String>,
    deadline: Instant,
}

#[derive(Debug)]
pub(super) enum Connectivity {
    Connected,
    Isolated(Outage),
    /// A peer has returned. Dropping the services of the peers that are still missing would send
    /// all traffic to that one peer.
    Recovering {
        outage: Outage,
        until: Instant,
    },
    /// Still cut off, but the retention time has run out.
    Expired,
}

impl Connectivity {
    pub(super) fn next(self, peers: &[Peer], now: Instant, timeouts: Timeouts) -> Self {
        let hears_a_peer = peers.iter().any(|peer| peer.state == State::Alive);
        let next = match self {
            Self::Connected | Self::Expired if hears_a_peer => Self::Connected,
            Self::Connected => match lost_together(peers, timeouts.together) {
                Some(peers) => Self::Isolated(Outage { peers, deadline: now + timeouts.retention }),
                None => Self::Connected,
            },
            Self::Isolated(outage) if hears_a_peer => {
                Self::Recovering { outage, until: now + timeouts.recovery }
            }
            Self::Recovering { outage, .. } if !hears_a_peer => Self::Isolated(outage),
            Self::Recovering { until, .. } if until <= now => Self::Connected,
            unchanged => unchanged,
        };
        match next {
            Self::Isolated(outage) if outage.deadline <= now => Self::Expired,
            next => next,
        }
    }

    pub(super) fn is_cut_off(&self) -> bool {
        matches!(self, Self::Isolated(_) | Self::Expired)
    }

    /// The outage whose services are retained.
    pub(super) fn outage(&self) -> Option<&Outage> {
        match self {
            Self::Isolated(outage) | Self::Recovering { outage, .. } => Some(outage),
            Self::Connected | Self::Expired => None,
        }
    }
}

/// The ids of the peers that fell silent last, if their loss suggests isolation.
///
/// One DEAD peer is enough while the rest are SUSPECT. Waiting for all of them would drop the
/// services of the first peers for a moment.
fn lost_together(peers: &[Peer], together: Duration) -> Option<BTreeSet<String>> {
    let shortest = peers.iter().map(|peer| peer.silence).min()?;
    let lost = || peers.iter().filter(|peer| peer.silence <= shortest + together);
    // A peer that restarted at another address is listed twice.
    let ids: BTreeSet<_> = lost().map(|peer| peer.id.clone()).collect();
    let is_isolation = ids.len() >= 2
        && lost().any(|peer| peer.state == State::Dead)
        && !lost().any(|peer| peer.has_departed);
    is_isolation.then_some(ids)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(id: &str, silence: u64) -> Peer {
        let state = match silence {
            0..=3 => State::Alive,
            4..=6 => State::Suspect,
            _ => State::Dead,
        };
        Peer { id: id.into(), state, silence: Duration::from_secs(silence), has_departed: false }
    }

    /// The state after seeing these peers at these seconds, with a retention of 100 seconds.
    fn after(steps: &[(u64, &[Peer])]) -> Connectivity {
        let timeouts = Timeouts::new(Duration::from_secs(100), &Parameters::default());
        let start = Instant::now();
        steps.iter().fold(Connectivity::Connected, |state, (second, peers)| {
            state.next(peers, start + Duration::from_secs(*second), timeouts)
        })
    }

    fn retained(state: &Connectivity) -> Vec<&str> {
        state.outage().iter().flat_map(|outage| &outage.peers).map(String::as_str).collect()
    }

    #[test]
    fn losing_all_peers_together_is_isolation() {
        let state = after(&[(0, &[peer("a", 7), peer("b", 5), peer("crashed-earlier", 20)])]);
        assert!(state.is_cut_off());
        assert_eq!(retained(&state), ["a", "b"]);
    }

    #[test]
    fn other_losses_are_not_isolation() {
        let departed = Peer { has_departed: true, ..peer("b", 7) };
        for peers in [
            &[][..],
            &[peer("only", 7)],
            &[peer("moved", 7), peer("moved", 9)],
            &[peer("a", 7), peer("b", 7), peer("alive", 1)],
            &[peer("a", 7), peer("crashed-earlier", 20)],
            &[peer("a", 4), peer("b", 5)],
            &[peer("a", 7), departed],
        ] {
            assert!(matches!(after(&[(0, peers)]), Connectivity::Connected), "{peers:?}");
        }
    }

    #[test]
    fn retention_is_bounded_and_does_not_start_again() {
        let lost = &[peer("a", 7), peer("b", 7)][..];
        assert_eq!(retained(&after(&[(0, lost), (99, &[])])), ["a", "b"]);
        assert!(matches!(after(&[(0, lost), (100, lost), (101, lost)]), Connectivity::Expired));
    }

    #[test]
    fn the_remaining_peers_get_time_to_reconnect() {
        let lost = &[peer("a", 7), peer("b", 7)][..];
        let one_is_back = &[peer("a", 0), peer("b", 30)][..];
        let state = after(&[(0, lost), (20, one_is_back), (29, one_is_back)]);
        assert_eq!((state.is_cut_off(), retained(&state)), (false, vec!["a", "b"]));
        assert!(after(&[(0, lost), (20, one_is_back), (30, one_is_back)]).outage().is_none());
        let lost_again = after(&[(0, lost), (20, one_is_back), (25, &[peer("a", 4)])]);
        assert!(matches!(lost_again, Connectivity::Isolated(_)));
    }
}
