//! A node's life cycle, as three independent state machines. They are independent because a node
//! can get new seeds at any time, and can stop before it has finished its initial sync.
//!
//! ```text
//! Join       Probing <-> Accepted
//! Bootstrap  Loading --> Discovering --> Ready
//! Shutdown   Running --> HandingOff --> Left
//! ```

use core::net::SocketAddr;

use super::Parameters;
use super::handoff::Handoff;
use super::stop::Stop;
use super::sync::{Activity, longest_exchange};
use super::time::{Clocks, Millis, Mono, Wall};

/// Fewer heartbeats than this fit into one answer, even with IPv6 addresses.
const SMALL_CLUSTER: usize = 32;
/// A discovering node waits one more `gossipInterval` for each multiple of this many members.
const MEMBERS_PER_INTERVAL: usize = 200;
/// The shortest quiet period of a larger cluster, in `gossipInterval`s. A node may get only one
/// answer per interval, and that answer can happen to name no new member.
const MIN_QUIET_INTERVALS: u64 = 3;
/// Discovery ends at most this many `gossipInterval`s after the initial sync.
const MAX_DISCOVERY_INTERVALS: u64 = 30;

/// When the current run of this node began.
#[derive(Debug, Clone, Copy)]
pub(super) struct Run {
    /// The start time in the `updated` field of every message.
    pub(super) updated: Wall,
    pub(super) started: Mono,
}

impl Run {
    /// Begins a run. Its `updated` is always above the previous run's, so peers detect the restart
    /// even if the wall clock was set back.
    pub(super) fn begin(now: Clocks, previous: Option<Wall>) -> Self {
        let updated = previous.map_or(now.wall, |previous| now.wall.max(previous + Millis(1)));
        Self { updated, started: now.mono }
    }

    /// What the wall clock would show if nobody had set it since the start.
    pub(super) fn undisturbed_wall(self, now: Mono) -> Wall {
        self.updated + now.since(self.started)
    }
}

/// Whether a peer has accepted this node as a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Join {
    /// The seeds are probed until an answer contains heartbeats (MGP1-LIV-014). A new seed brings
    /// the node back to this state.
    Probing,
    /// An answer contained heartbeats, which peers send only to their members.
    Accepted,
}

/// A *donor* is the partner of a completed exchange. An older donor is better, because it is less
/// likely to lack entries itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Donor {
    pub(super) address: SocketAddr,
    /// How many milliseconds before this node the partner started.
    pub(super) head_start: i64,
}

/// Whom a node can ask for the entries of its cluster when it starts.
#[derive(Debug, Clone, Copy)]
pub(super) enum Contacts {
    Nobody,
    OnlySeeds,
    /// The members of the node's previous run, and its seeds if it has any.
    RememberedMembers,
}

/// How far this node is with loading the entries and the member list of its cluster.
///
/// No message says whether a peer has all entries, so a ready node is sure to have only what its
/// donors had. For example, it is ready too early in these cases:
///
/// - Its only seed has just restarted without a state directory, and knows no other member yet.
/// - Its first donor was still loading, and no further exchange finished in the time that
///   [`may_wait_for`](Self::may_wait_for) allows.
/// - Its donor was cut off, or lacks the `anti-entropy` profile.
///
/// If its first donor started recently, the node syncs with the oldest member too. By default it
/// waits 30 seconds for that, or 130 while entries are arriving. That member may itself be loading,
/// so with only two permanent nodes that have no state directories, short jobs that overlap on a
/// lossy network can still be ready too early.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Bootstrap {
    /// No exchange has been completed yet.
    Loading {
        /// Until then, the first exchange waits for silent seeds, because one of them may have the
        /// oldest store.
        seeds_until: Mono,
        /// From then on, a node without seeds and members is the first of its cluster. Before
        /// then, it looks for the members of its previous run.
        alone_after: Mono,
    },
    /// The node is synchronized (MGP1-SYN-007), but it may still lack members, whose registrations
    /// it would hide. It may lack entries too, if its donors were still loading themselves.
    Discovering {
        synchronized: Mono,
        /// When the node last found a member that was running before it.
        last_found: Mono,
        oldest_donor: Option<Donor>,
        /// Whether a better donor was known since the last completed exchange. That member may
        /// have failed by now.
        needs_exchange: bool,
    },
    /// The node is ready to serve reads, and stays so.
    Ready { synchronized: Mono },
}

impl Bootstrap {
    pub(super) fn new(parameters: &Parameters, contacts: Contacts, now: Mono) -> Self {
        let patience = match contacts {
            Contacts::Nobody => return Self::Ready { synchronized: now },
            Contacts::OnlySeeds => Millis::ZERO,
            Contacts::RememberedMembers => parameters.failure_timeout(),
        };
        Self::Loading { seeds_until: now + parameters.half_interval(), alone_after: now + patience }
    }

    /// Finishes the initial sync. Returns false if it was already finished.
    pub(super) fn synchronize(&mut self, now: Mono) -> bool {
        let was_loading = !self.is_synchronized();
        if was_loading {
            *self = Self::Discovering {
                synchronized: now,
                last_found: now,
                oldest_donor: None,
                needs_exchange: false,
            };
        }
        was_loading
    }

    pub(super) fn is_synchronized(self) -> bool {
        !matches!(self, Self::Loading { .. })
    }

    /// Whether the initial sync finished at least `duration` ago.
    pub(super) fn is_synchronized_for(self, duration: Millis, now: Mono) -> bool {
        match self {
            Self::Loading { .. } => false,
            Self::Discovering { synchronized, .. } | Self::Ready { synchronized } => {
                now.since(synchronized) >= duration
            }
        }
    }

    /// Records a sign that the member list was incomplete until now.
    pub(super) fn found_members(&mut self, now: Mono) {
        if let Self::Discovering { last_found, .. } = self {
            *last_found = now;
        }
    }

    /// Records a completed exchange.
    pub(super) fn loaded_from(&mut self, donor: Donor) {
        if let Self::Discovering { oldest_donor, needs_exchange, .. } = self {
            *needs_exchange = false;
            if oldest_donor.is_none_or(|oldest| donor.head_start > oldest.head_start) {
                *oldest_donor = Some(donor);
            }
        }
    }

    pub(super) fn found_better_donor(&mut self) {
        if let Self::Discovering { needs_exchange, .. } = self {
            *needs_exchange = true;
        }
    }

    pub(super) fn needs_exchange(self) -> bool {
        matches!(self, Self::Discovering { needs_exchange: true, .. })
    }

    /// A discovering node's oldest donor, if even that donor started so recently that it may not
    /// have finished its own initial sync. By default, that means less than 100 seconds before this
    /// node, so a donor that loads for longer goes unnoticed.
    pub(super) fn young_donor(self, parameters: &Parameters) -> Option<Donor> {
        let Self::Discovering { oldest_donor, .. } = self else {
            return None;
        };
        let longest_exchange = i128::from(longest_exchange(parameters).0);
        oldest_donor.filter(|donor| i128::from(donor.head_start) < longest_exchange)
    }

    /// Whether there is an exchange to wait for, and time to do so.
    pub(super) fn may_wait_for(
        self,
        activity: Activity,
        parameters: &Parameters,
        now: Mono,
    ) -> bool {
        let discovery = parameters.gossip_interval() * MAX_DISCOVERY_INTERVALS;
        let patience = match activity {
            Activity::Idle => return false,
            Activity::Pending => discovery,
            Activity::Receiving => discovery + longest_exchange(parameters),
        };
        !self.is_synchronized_for(patience, now)
    }

    /// Makes a discovering node ready once it is unlikely to lack members.
    ///
    /// In a small cluster, one answer names all members, so the node is ready as soon as
    /// `is_complete` finds nothing missing. In a large cluster, each answer names only a sample, so
    /// the node waits until it has found no member for a time that grows with the cluster.
    pub(super) fn update_readiness(
        &mut self,
        parameters: &Parameters,
        join: Join,
        members: usize,
        is_complete: impl FnOnce() -> bool,
        now: Mono,
    ) {
        let Self::Discovering { synchronized, last_found, .. } = *self else {
            return;
        };

        let has_seen_heartbeats = members == 0 || join != Join::Probing;
        let is_quiet = now.since(last_found) >= quiet_period(parameters, members);
        let has_found_all =
            has_seen_heartbeats && (is_quiet || (members < SMALL_CLUSTER && is_complete()));
        let is_overdue =
            now.since(synchronized) >= parameters.gossip_interval() * MAX_DISCOVERY_INTERVALS;
        if has_found_all || is_overdue {
            *self = Self::Ready { synchronized };
        }
    }

    pub(super) fn is_ready(self) -> bool {
        matches!(self, Self::Ready { .. })
    }

    /// Whether the first exchange still waits for seeds that have not answered.
    pub(super) fn waits_for_seeds(self, now: Mono) -> bool {
        matches!(self, Self::Loading { seeds_until, .. } if now < seeds_until)
    }

    /// Whether a loading node has looked long enough for the members of its previous run.
    pub(super) fn may_start_alone(self, now: Mono) -> bool {
        matches!(self, Self::Loading { alone_after, .. } if now >= alone_after)
    }
}

/// How long a discovering node must find no member before it assumes that it has found them all.
fn quiet_period(parameters: &Parameters, members: usize) -> Millis {
    if members < SMALL_CLUSTER {
        return parameters.gossip_interval();
    }

    let intervals = 1 + (members / MEMBERS_PER_INTERVAL) as u64;
    parameters.gossip_interval() * intervals.max(MIN_QUIET_INTERVALS)
}

/// The node was down for longer than `tombstoneRetention`, so it may have restored deleted keys.
///
/// No exchange of its own brings those deletions. A peer replies with them when it loads such a key
/// (MGP1-ARC-002), so the node is not ready until each restored entry is confirmed or gone.
#[derive(Debug, Clone, Copy)]
pub(super) struct LongAbsence {
    /// The number of entries that are neither.
    pub(super) orphans: usize,
    /// When that number last fell.
    pub(super) last_progress: Mono,
}

/// How far this node is with leaving the cluster.
#[derive(Debug)]
pub(super) enum Shutdown {
    Running,
    /// The node broadcasts its last writes until peers acknowledge them (MGP1-REC-010).
    HandingOff {
        handoff: Handoff,
        /// Set if the node decides by itself when to leave.
        stop: Option<Stop>,
    },
    /// The node has sent its leave message, and sends nothing more (MGP1-LIV-019).
    Left {
        interrupted_handoff: bool,
    },
}

impl Shutdown {
    /// The handoff, from its beginning until the node leaves.
    pub(super) fn handoff(&mut self) -> Option<&mut Handoff> {
        match self {
            Self::HandingOff { handoff, .. } => Some(handoff),
            Self::Running | Self::Left { .. } => None,
        }
    }

    /// The stop, from its request until the node leaves.
    pub(super) fn stop(&self) -> Option<&Stop> {
        match self {
            Self::HandingOff { stop, .. } => stop.as_ref(),
            Self::Running | Self::Left { .. } => None,
        }
    }

    pub(super) fn stop_mut(&mut self) -> Option<&mut Stop> {
        match self {
            Self::HandingOff { stop, .. } => stop.as_mut(),
            Self::Running | Self::Left { .. } => None,
        }
    }

    /// Whether a handoff has begun and has not received all the answers that it needs.
    pub(super) fn has_unfinished_handoff(&self) -> bool {
        match self {
            Self::Running => false,
            Self::HandingOff { handoff, .. } => !handoff.is_finished(),
            Self::Left { interrupted_handoff } => *interrupted_handoff,
        }
    }

    /// The earliest time of the handoff's next round.
    pub(super) fn next_round(&self) -> Option<Mono> {
        match self {
            Self::HandingOff { handoff, .. } => handoff.next_round(),
            Self::Running | Self::Left { .. } => None,
        }
    }

    pub(super) fn leave(&mut self) {
        *self = Self::Left { interrupted_handoff: self.has_unfinished_handoff() };
    }

    pub(super) fn has_left(&self) -> bool {
        matches!(self, Self::Left { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::handoff::PendingWrites;
    use crate::protocol::testing::{at, entry};

    #[test]
    fn a_run_starts_after_the_previous_one_even_if_the_clock_was_set_back() {
        let now = at(0);
        assert_eq!(Run::begin(now, Some(now.wall - Millis(5))).updated, now.wall);
        assert_eq!(Run::begin(now, Some(now.wall + Millis(5))).updated, now.wall + Millis(6));
    }

    #[test]
    fn a_node_without_seeds_or_remembered_members_starts_synchronized() {
        let bootstrap = Bootstrap::new(&Parameters::default(), Contacts::Nobody, Mono(0));
        assert!(bootstrap.is_synchronized());
    }

    #[test]
    fn the_first_exchange_waits_half_an_interval_for_seeds_and_synchronizes_once() {
        let mut bootstrap = Bootstrap::new(&Parameters::default(), Contacts::OnlySeeds, Mono(0));
        assert!(bootstrap.waits_for_seeds(Mono(499)));
        assert!(!bootstrap.waits_for_seeds(Mono(500)));

        assert!(bootstrap.synchronize(Mono(600)));
        assert!(!bootstrap.synchronize(Mono(700)));
        assert!(bootstrap.is_synchronized_for(Millis(100), Mono(700)));
    }

    #[test]
    fn a_node_that_leaves_during_a_handoff_starts_no_further_round() {
        let mut writes = PendingWrites::default();
        writes.record(entry("k", 0, "own"), Mono(0));
        let mut handoff = Handoff::new(Millis(500), Mono(0));
        handoff.cover(&writes);

        let mut shutdown = Shutdown::HandingOff { handoff, stop: None };
        assert_eq!(shutdown.next_round(), Some(Mono(0)));

        shutdown.leave();
        assert_eq!(shutdown.next_round(), None);
        assert!(shutdown.has_left());
        assert!(shutdown.has_unfinished_handoff());
    }

    /// When a node that synchronized at the time 0 and sees nothing missing becomes ready.
    fn ready_at(join: Join, members: usize, last_found: u64) -> u64 {
        let mut bootstrap = Bootstrap::Discovering {
            synchronized: Mono(0),
            last_found: Mono(0),
            oldest_donor: None,
            needs_exchange: false,
        };

        for now in (0..).step_by(250) {
            bootstrap.found_members(Mono(last_found.min(now)));
            bootstrap.update_readiness(&Parameters::default(), join, members, || true, Mono(now));
            if bootstrap.is_ready() {
                return now;
            }
        }
        unreachable!("the range has no end")
    }

    #[test]
    fn a_larger_cluster_must_stop_revealing_members_for_longer() {
        let join = Join::Accepted;
        let times = [31, 32, 300, 1_000].map(|members| ready_at(join, members, 500));
        assert_eq!(times, [0, 3_500, 3_500, 6_500]);
    }

    #[test]
    fn only_an_exchange_that_brings_entries_is_awaited_for_longer_than_discovery() {
        let parameters = Parameters::default();
        let mut bootstrap = Bootstrap::new(&parameters, Contacts::OnlySeeds, Mono(0));
        bootstrap.synchronize(Mono(0));

        let patience = |activity| {
            (0..200_000)
                .step_by(250)
                .find(|now| !bootstrap.may_wait_for(activity, &parameters, Mono(*now)))
        };
        assert_eq!(patience(Activity::Pending), Some(30_000));
        assert_eq!(patience(Activity::Receiving), Some(130_000));
    }

    #[test]
    fn discovery_waits_for_heartbeats_but_not_forever() {
        assert_eq!(ready_at(Join::Probing, 1, 0), 30_000);
        assert_eq!(ready_at(Join::Accepted, 100, u64::MAX), 30_000);
        assert_eq!(ready_at(Join::Probing, 0, 0), 0, "a node without members has nobody to ask");
    }
}
