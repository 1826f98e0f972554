//! Notices members that can send to this node but receive nothing. This is only a diagnosis: it
//! changes no member's state, and causes no message.
//!
//! A node sends PING only to addresses that it does not consider live (MGP1-DIS-007), and a single
//! answer ends that. A member that keeps sending PINGs therefore misses our answers.
//!
//! Such a member probes its seeds every second, so they notice first. Any other node needs about
//! six seconds for each node in the cluster to get [`MIN_PINGS`] of its PINGs. If it is this node's
//! datagrams that are dropped, its peers send it only PINGs, for about a minute.

use alloc::collections::{BTreeMap, BTreeSet};
use core::net::SocketAddr;

use super::time::{Millis, Mono};
use crate::prelude::*;
use crate::wire::Type;

/// Fewer PINGs in a row than this can be ordinary packet loss.
const MIN_PINGS: u32 = 6;
/// Fewer unanswered probes prove nothing, because one can be lost, and the latest can be in flight.
const MIN_PROBES: u32 = 3;

/// A run of PINGs from a member, or of probes to a member.
#[derive(Debug)]
struct Streak {
    first: Mono,
    last: Mono,
    count: u32,
}

impl Streak {
    fn extend(streaks: &mut BTreeMap<SocketAddr, Self>, member: SocketAddr, now: Mono) {
        let streak = streaks.entry(member).or_insert(Self { first: now, last: now, count: 0 });
        streak.last = now;
        streak.count = streak.count.saturating_add(1);
    }

    fn outlasts(&self, timeout: Millis) -> bool {
        self.last.since(self.first) > timeout
    }
}

#[derive(Debug, Default)]
pub(super) struct OneWayLinks {
    /// The PINGs that each member has sent since its last other message.
    streaks: BTreeMap<SocketAddr, Streak>,
    /// The probes to each member since its last answer.
    unanswered: BTreeMap<SocketAddr, Streak>,
    mute: Option<Mute>,
}

/// This node is *mute* if at least two members, and most of them, miss its answers. The fault is
/// then on this node's side.
#[derive(Debug, Clone, Copy)]
struct Mute {
    /// The number of live members that got our answers when this began. The condition lasts until
    /// more members do, because those that miss our answers give up and become DEAD one by one.
    reached: usize,
}

impl OneWayLinks {
    /// Records a message from a live member.
    pub(super) fn record(&mut self, member: SocketAddr, kind: Type, now: Mono) {
        if kind == Type::Ping {
            Streak::extend(&mut self.streaks, member, now);
        } else {
            self.streaks.remove(&member);
        }
        if kind == Type::Pong {
            self.unanswered.remove(&member);
        }
    }

    /// Records a probe to a live member.
    pub(super) fn probed(&mut self, member: SocketAddr, now: Mono) {
        Streak::extend(&mut self.unanswered, member, now);
    }

    /// When a member stopped answering, if it has missed several probes.
    pub(super) fn unanswered_since(&self, member: SocketAddr) -> Option<Mono> {
        let streak = self.unanswered.get(&member)?;
        (streak.count >= MIN_PROBES).then_some(streak.first)
    }

    /// The number of members whose last message was a PING, and that do not answer probes.
    pub(super) fn only_probing(&self) -> usize {
        self.streaks.keys().filter(|member| self.unanswered_since(**member).is_some()).count()
    }

    /// Follows the member list, which has `live_count` live members.
    pub(super) fn update(
        &mut self,
        is_live: impl Fn(SocketAddr) -> bool,
        live_count: usize,
        timeout: Millis,
    ) {
        self.streaks.retain(|member, _| is_live(*member));
        self.unanswered.retain(|member, _| is_live(*member));

        let reached = live_count.saturating_sub(self.streaks.len());
        // Packet loss does not affect most members for this long, so few PINGs are enough here.
        let missing = self.streaks.values().filter(|streak| streak.outlasts(timeout)).count();
        let are_most_missing = missing >= 2 && 2 * missing > live_count;

        match self.mute {
            None if are_most_missing => self.mute = Some(Mute { reached }),
            // The remaining streaks were our fault too, so their members must not be blamed.
            Some(mute) if reached > mute.reached || self.streaks.is_empty() => {
                self.streaks.clear();
                self.mute = None;
            }
            _ => {}
        }
    }

    /// The members that have missed our answers for longer than `timeout`. No member is blamed
    /// while more members miss our answers than there are `alive` members that get them.
    pub(super) fn members(
        &self,
        alive: impl Iterator<Item = SocketAddr>,
        timeout: Millis,
    ) -> Vec<SocketAddr> {
        // Streaks begin at different times, so even a short one counts here.
        let unaffected = alive.filter(|member| !self.streaks.contains_key(member)).count();
        if self.mute.is_some() || self.streaks.len() > unaffected {
            return Vec::new();
        }

        let is_long = |streak: &Streak| streak.count >= MIN_PINGS && streak.outlasts(timeout);
        let long = self.streaks.iter().filter(|(_, streak)| is_long(streak));
        long.map(|(member, _)| *member).collect()
    }

    /// The members that miss our answers because this node is mute.
    pub(super) fn unreached(&self) -> BTreeSet<SocketAddr> {
        if self.mute.is_none() {
            return BTreeSet::new();
        }
        self.streaks.keys().copied().collect()
    }
}
