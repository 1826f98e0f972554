//! Decides whether this agent is cut off from the cluster. This module does no I/O.
//!
//! Silence looks the same whether a peer has crashed or the network has failed. When most peers
//! fall silent at once, a partition is by far the likelier cause, and their services are probably
//! still running. But a peer on a *reachable host* has crashed or exited, as a pool of workers does
//! all at once. A host is reachable if this agent, or an ALIVE peer that answers, has its IP
//! address. Loopback does not count, so that a cluster on one machine can stand in for a real one.
//!
//! An *outage* is a set of peers that were lost together. [`Connectivity`] has four states:
//!
//! - `Connected` becomes `Partitioned` when most peers are lost together, or do not hear this
//!   agent.
//! - `Partitioned` becomes `Recovering` once the outage's missing peers no longer outnumber the
//!   reachable peers, and `Expired` if the retention time runs out first.
//! - `Recovering` becomes `Connected` after the recovery time, unless most peers go missing again.
//! - `Expired` becomes `Connected` once a peer is reachable and none count as lost together, or
//!   once all hosts of the outage are retired.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use mumbai_gossip::protocol::{Machine, Parameters};
use mumbai_gossip::{MemberStatus, State};

#[derive(Debug, Clone, Copy)]
pub(crate) struct Timeouts {
    /// How long a partitioned agent retains the last known services.
    pub(super) retention: Duration,
    /// Peers that were last heard from within this time of each other were lost together.
    together: Duration,
    /// How long the remaining peers get to reconnect after a peer has returned.
    recovery: Duration,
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

#[derive(Debug, Clone)]
pub(super) struct Peer {
    pub(super) id: String,
    /// `None` on loopback.
    host: Option<IpAddr>,
    is_on_reachable_host: bool,
    pub(super) state: State,
    pub(super) silence: Duration,
    /// When the peer started, in Unix milliseconds by its own clock.
    pub(super) started: u64,
    /// The peer announced that it was leaving.
    pub(super) has_departed: bool,
    /// The peer sends, but receives nothing.
    pub(super) is_one_way: bool,
    /// The peer is among a majority that receives nothing from this agent.
    pub(super) is_unreached: bool,
    /// The peer is still heard of, but does not answer this agent's probes.
    pub(super) is_unanswering: bool,
}

impl Peer {
    pub(super) fn list(machine: &Machine, own_ip: IpAddr, timeouts: Timeouts) -> Vec<Self> {
        let one_way = machine.one_way_members();
        let unreached = machine.unreached_members();
        let peer = |(address, member): (SocketAddr, MemberStatus)| Self {
            is_unanswering: machine.is_unanswering(address, member.silence),
            id: member.id,
            host: Some(address.ip()).filter(|ip| !ip.is_loopback()),
            is_on_reachable_host: false,
            state: member.state,
            silence: member.silence,
            started: member.updated,
            has_departed: machine.has_departed(address),
            is_one_way: one_way.contains(&address),
            is_unreached: unreached.contains(&address),
        };
        let mut peers: Vec<_> = machine.members().map(peer).collect();
        mark_reachable_hosts(&mut peers, own_ip);

        // In a large rack, each agent gets so few PINGs that it would wait too long for a majority.
        // Even with this shortcut, it can take about 20 seconds to notice that it is not heard.
        let is_failing =
            |peer: &&Self| peer.is_unanswering || peer.has_just_died(timeouts.together);
        let is_answering = |peer: &&Self| peer.state != State::Dead && !peer.is_unanswering;
        let failing = peers.iter().filter(is_failing).count();
        let answering = peers.iter().filter(is_answering).count();
        if failing > answering && machine.members_that_only_probe() >= 2 {
            for peer in &mut peers {
                peer.is_unreached |= peer.is_unanswering;
            }
        }
        peers
    }

    /// Whether a silence of this peer can be the network's fault.
    fn may_be_cut_off(&self) -> bool {
        !self.has_departed && !self.is_on_reachable_host
    }

    /// Whether the peer has become DEAD recently, and may only be cut off.
    fn has_just_died(&self, together: Duration) -> bool {
        self.state == State::Dead && self.may_be_cut_off() && self.silence <= 3 * together
    }
}

fn mark_reachable_hosts(peers: &mut [Peer], own_ip: IpAddr) {
    // An agent that cannot send still hears some peers for a while, but reaches none of their hosts.
    let is_answering =
        |peer: &&Peer| peer.state == State::Alive && !peer.is_unanswering && !peer.is_unreached;
    let mut reachable = hosts(peers.iter().filter(is_answering));
    reachable.insert(own_ip);

    for peer in peers {
        peer.is_on_reachable_host = peer.host.is_some_and(|host| reachable.contains(&host));
    }
}

/// The peers that were lost together, and when their services stop being retained.
#[derive(Debug)]
pub(super) struct Outage {
    /// By id. A peer that has just returned stays in the outage, or all traffic would go to the
    /// first peer that returns.
    pub(super) peers: BTreeMap<String, LostPeer>,
    deadline: Instant,
}

#[derive(Debug, Default)]
pub(super) struct LostPeer {
    /// Kept here, because the member list forgets a DEAD peer. A note does not name the address.
    host: Option<IpAddr>,
    returned: Option<Instant>,
}

impl Outage {
    /// Follows the peers' returns. Returns whether most peers are still missing.
    fn update(
        &mut self,
        alive: &[&Peer],
        lost: &BTreeSet<&str>,
        now: Instant,
        recovery: Duration,
    ) -> bool {
        let alive_ids = ids(alive.iter().copied());
        for (id, LostPeer { returned, .. }) in &mut self.peers {
            if !alive_ids.contains(id.as_str()) {
                *returned = None;
            } else if returned.is_none() {
                *returned = Some(now);
            }
        }
        self.peers.retain(|_, peer| peer.returned.is_none_or(|since| now < since + recovery));

        // A mute agent finds out peer by peer that it is not heard. A peer that still counts as lost
        // is therefore missing even if another peer on its host seems to be alive.
        let reachable = hosts(alive.iter().copied());
        let is_missing = |(id, peer): &(&String, &LostPeer)| {
            let has_reachable_host = peer.host.is_some_and(|host| reachable.contains(&host));
            peer.returned.is_none() && (lost.contains(id.as_str()) || !has_reachable_host)
        };
        self.peers.iter().filter(is_missing).count() > alive_ids.len()
    }
}

#[derive(Debug, Default)]
pub(super) enum Connectivity {
    #[default]
    Connected,
    Partitioned(Outage),
    /// Most peers are reachable again, and the rest get some time to follow.
    Recovering {
        outage: Outage,
        until: Instant,
    },
    /// Still cut off from the peers of the outage, but the retention time has run out.
    Expired(Outage),
}

impl Connectivity {
    /// The state that follows from seeing these peers.
    pub(super) fn next(self, peers: &[Peer], now: Instant, timeouts: Timeouts) -> Self {
        // Outside an outage, a peer that does not answer is more likely behind one broken link.
        let is_unreached =
            |peer: &Peer| peer.is_unreached || (peer.is_unanswering && self.is_cut_off());
        let alive: Vec<_> =
            peers.iter().filter(|peer| peer.state == State::Alive && !is_unreached(peer)).collect();
        let unreached = unreached(peers, is_unreached, timeouts.together);
        let lost = &lost_together(peers, timeouts.together) | &unreached;

        // Return early unless there is an outage to update. `until` is the end of a recovery.
        let (mut outage, until) = match self {
            Self::Connected | Self::Expired(_) if lost.is_empty() && !alive.is_empty() => {
                return Self::Connected;
            }
            Self::Connected if !lost.is_empty() => {
                (Outage { peers: BTreeMap::new(), deadline: now + timeouts.retention }, None)
            }
            Self::Expired(outage) if outage.peers.is_empty() => return Self::Connected,
            Self::Connected | Self::Expired(_) => return self,
            Self::Partitioned(outage) => (outage, None),
            Self::Recovering { outage, until } => (outage, Some(until)),
        };

        for peer in peers.iter().filter(|peer| lost.contains(peer.id.as_str())) {
            outage.peers.insert(peer.id.clone(), LostPeer { host: peer.host, returned: None });
        }
        let until = until.unwrap_or(now + timeouts.recovery);
        let are_most_missing = outage.update(&alive, &lost, now, timeouts.recovery);

        if are_most_missing && now < outage.deadline {
            Self::Partitioned(outage)
        } else if are_most_missing {
            Self::Expired(outage)
        } else if now < until {
            Self::Recovering { outage, until }
        } else {
            Self::Connected
        }
    }

    /// Takes over an outage that peers have noted, because an agent that starts during a partition
    /// cannot see it happen. `noted` has the id of each lost host, and the time since it was lost.
    pub(super) fn adopt(
        &mut self,
        noted: &BTreeMap<&str, Duration>,
        peers: &[Peer],
        now: Instant,
        timeouts: Timeouts,
    ) {
        let listed = ids(peers.iter());
        let unknown = || noted.iter().filter(|(id, _)| !listed.contains(*id));
        let alive = ids(peers.iter().filter(|peer| peer.state == State::Alive));

        if matches!(self, Self::Connected)
            && let Some(age) = unknown().map(|(_, age)| *age).max()
            && unknown().count() > alive.len().max(1)
        {
            let deadline = now + timeouts.retention.saturating_sub(age);
            *self = Self::Partitioned(Outage { peers: BTreeMap::new(), deadline });
        }

        if let Self::Partitioned(outage) = self {
            for (id, _) in unknown() {
                outage.peers.entry((*id).to_owned()).or_default();
            }
        }
    }

    /// Stops waiting for the hosts that are gone for good.
    pub(super) fn forget(&mut self, is_gone: impl Fn(&str) -> bool) {
        match self {
            Self::Partitioned(outage) | Self::Recovering { outage, .. } | Self::Expired(outage) => {
                outage.peers.retain(|id, _| !is_gone(id));
            }
            Self::Connected => {}
        }
    }

    pub(super) fn is_cut_off(&self) -> bool {
        matches!(self, Self::Partitioned(_) | Self::Expired(_))
    }

    /// The outage whose services are retained.
    pub(super) fn outage(&self) -> Option<&Outage> {
        match self {
            Self::Partitioned(outage) | Self::Recovering { outage, .. } => Some(outage),
            Self::Connected | Self::Expired(_) => None,
        }
    }
}

/// A peer that restarted at another address is listed twice, but has one id.
fn ids<'a>(peers: impl Iterator<Item = &'a Peer>) -> BTreeSet<&'a str> {
    peers.map(|peer| peer.id.as_str()).collect()
}

fn hosts<'a>(peers: impl Iterator<Item = &'a Peer>) -> BTreeSet<IpAddr> {
    peers.filter_map(|peer| peer.host).collect()
}

/// The ids of the peers that do not hear this agent, if it is mute. They fall silent one by one, and
/// the first may do so before the agent knows that it is mute.
fn unreached(
    peers: &[Peer],
    is_unreached: impl Fn(&Peer) -> bool,
    together: Duration,
) -> BTreeSet<&str> {
    let is_mute = peers.iter().any(&is_unreached);
    ids(peers.iter().filter(|peer| is_unreached(peer) || (is_mute && peer.has_just_died(together))))
}

/// The ids of the peers that fell silent last, if they are at least two and were the majority.
///
/// One DEAD peer is enough while the rest are SUSPECT. Waiting for all of them would drop the
/// services of the first peers for a moment.
fn lost_together(peers: &[Peer], together: Duration) -> BTreeSet<&str> {
    let crashed = peers.iter().filter(|peer| peer.state == State::Dead && peer.may_be_cut_off());
    let Some(latest) = crashed.map(|peer| peer.silence).min() else { return BTreeSet::new() };

    // Peers that fell silent much earlier count neither as lost nor toward the majority.
    let present = || peers.iter().filter(|peer| peer.silence <= latest + together);
    let staying = ids(present().filter(|peer| peer.state == State::Alive));
    let silent =
        present().filter(|peer| peer.may_be_cut_off() && peer.silence + together >= latest);
    let lost = &ids(silent) - &staying;

    let was_majority = 2 * lost.len() > ids(present()).len();
    if lost.len() >= 2 && was_majority { lost } else { BTreeSet::new() }
}

#[cfg(test)]
mod simulation;

#[cfg(test)]
pub(super) mod tests {
    use std::assert_matches;

    use super::*;

    /// Peers from a text such as `a7 b0`, where the number is the silence in seconds. A `-` in
    /// front marks a peer that has departed. `a7@1` is on host 1, the agent is on host 0, and the
    /// other peers are on loopback.
    pub(in crate::agent::services) fn peers(text: &str) -> Vec<Peer> {
        let ip = |host: &str| IpAddr::from([10, 0, 0, host.parse().unwrap()]);
        let peer = |word: &str| {
            let host = word.split_once('@').map(|(_, host)| ip(host));
            let word = word.split('@').next().unwrap();
            let (id, silence) = word.trim_start_matches('-').split_at(1);
            let silence = Duration::from_secs(silence.parse().unwrap());
            // These are the default timeouts.
            let state = match silence.as_secs() {
                0..=3 => State::Alive,
                4..=6 => State::Suspect,
                _ => State::Dead,
            };
            let has_departed = word.starts_with('-');
            Peer {
                id: id.into(),
                host,
                is_on_reachable_host: false,
                state,
                silence,
                started: 0,
                has_departed,
                is_one_way: false,
                is_unreached: false,
                is_unanswering: false,
            }
        };

        let mut peers: Vec<_> = text.split_whitespace().map(peer).collect();
        mark_reachable_hosts(&mut peers, ip("0"));
        peers
    }

    fn timeouts() -> Timeouts {
        Timeouts::new(Duration::from_secs(100), &Parameters::default())
    }

    /// The state after seeing these peers at these seconds, with a retention of 100 seconds.
    fn after(steps: &[(u64, &str)]) -> Connectivity {
        let start = Instant::now();
        steps.iter().fold(Connectivity::Connected, |state, (second, text)| {
            state.next(&peers(text), start + Duration::from_secs(*second), timeouts())
        })
    }

    fn retained(state: &Connectivity) -> String {
        state.outage().iter().flat_map(|outage| outage.peers.keys()).cloned().collect()
    }

    #[test]
    fn losing_most_peers_together_is_a_partition() {
        for peers in ["a7 b5 c20", "a7 b7 c0", "a7@1 b5@1 c0@0"] {
            let state = after(&[(0, peers)]);
            assert!(state.is_cut_off(), "{peers}");
            assert_eq!(retained(&state), "ab", "{peers}");
        }
    }

    #[test]
    fn other_losses_are_not_a_partition() {
        for peers in [
            "",                      // No peers.
            "a7",                    // A single peer.
            "a7 a9",                 // One peer at two addresses.
            "a7 b7 c0 d0",           // Only half of the peers.
            "a7 b20",                // One after the other.
            "a4 b5",                 // None is DEAD yet.
            "a7 -b7",                // One of two has left.
            "a30 b30 -c7 -d7",       // Half of the peers have left since.
            "a7 a0 b7 b0",           // Both are back at new addresses.
            "a7@0 b7@0",             // On the agent's own host.
            "a7@1 b7@1 c0@1",        // Beside an ALIVE peer.
            "a30@1 b30@2 c7@0 d7@0", // Half of the peers have exited since.
        ] {
            assert_matches!(after(&[(0, peers)]), Connectivity::Connected, "{peers}");
        }
    }

    #[test]
    fn retention_is_bounded_and_does_not_start_again() {
        for lost in ["a7 b7", "a7 b7 c0"] {
            assert_eq!(retained(&after(&[(0, lost), (99, "c0")])), "ab");
            assert_matches!(
                after(&[(0, lost), (100, lost), (101, lost)]),
                Connectivity::Expired(_)
            );
        }
    }

    #[test]
    fn the_remaining_peers_get_time_to_reconnect() {
        let lost = "a7 b7";
        let one_is_back = "a0 b30";
        let state = after(&[(0, lost), (20, one_is_back), (29, one_is_back)]);
        assert!(!state.is_cut_off());
        assert_eq!(retained(&state), "ab");

        assert!(after(&[(0, lost), (20, one_is_back), (30, one_is_back)]).outage().is_none());
        assert!(after(&[(0, lost), (20, one_is_back), (25, "a4")]).is_cut_off());
    }

    #[test]
    fn a_noted_outage_is_adopted_for_its_remaining_time_if_most_hosts_are_missing() {
        let timeouts = timeouts();
        let noted = ["a", "b", "c"].map(|id| (id, Duration::from_secs(60))).into();
        let after = |members, second| {
            let mut state = Connectivity::Connected;
            let start = Instant::now();
            state.adopt(&noted, &peers(members), start, timeouts);
            retained(&state.next(&peers(members), start + Duration::from_secs(second), timeouts))
        };

        assert_eq!(after("d0 e0", 39), "abc");
        assert_eq!(after("d0 e0", 40), "", "the retention time is over");
        for members in ["d0 e0 f0", "a0 b0", "a0 d0"] {
            assert_eq!(after(members, 0), "", "no majority is missing with {members}");
        }
    }

    #[test]
    fn an_agent_that_most_peers_do_not_hear_is_partitioned_even_before_they_fall_silent() {
        let timeouts = timeouts();
        let mut heard = peers("a0 b0 c0 d10 e40");
        let now = Instant::now();
        for peer in &mut heard[..2] {
            peer.is_unreached = true;
        }

        let state = Connectivity::Connected.next(&heard, now, timeouts);
        assert!(state.is_cut_off());

        let state = state.next(&peers("a30 b7 c0"), now + Duration::from_secs(70), timeouts);
        assert!(state.is_cut_off());
        assert_eq!(retained(&state), "abd");
    }

    #[test]
    fn a_partition_ends_when_the_lost_hosts_are_retired_even_if_no_peer_is_left() {
        let timeouts = timeouts();
        for second in [1, 100] {
            let mut state = after(&[(0, "a7 b7"), (second, "")]);
            assert!(state.is_cut_off());
            state.forget(|_| true);
            assert!(!state.next(&[], Instant::now(), timeouts).is_cut_off(), "{second}");
        }
    }

    #[test]
    fn a_partition_ends_when_the_hosts_return_and_their_other_peers_get_time_to_follow() {
        let lost = "a7@1 b7@1 c7@1 d7@1";
        let state = after(&[(0, lost), (70, "a0@1")]);
        assert!(!state.is_cut_off());
        assert_eq!(retained(&state), "abcd");

        assert!(after(&[(0, lost), (70, "a0@1"), (80, "a0@1")]).outage().is_none());
    }

    #[test]
    fn a_partition_lasts_while_most_peers_are_missing() {
        let state = after(&[(0, "a7 b7 c7"), (70, "a0"), (90, "a0")]);
        assert!(state.is_cut_off());
        assert_eq!(retained(&state), "bc");
    }
}
