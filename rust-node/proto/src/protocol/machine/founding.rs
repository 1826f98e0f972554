//! Who has the store, and who may found the cluster if nobody has it (chapter 8).
//!
//! - A node *has the store* once it has synced with a member that had it, or has *founded* the
//!   cluster.
//! - Until then, its answers name the seed that it *awaits* in the field `loading`.
//! - It is *stranded* while no live member has the store either.
//! - A *mute* member is ALIVE but responds to no SYNC. Nobody can load from it, so it counts like a
//!   silent node.

use alloc::collections::{BTreeMap, BTreeSet};
use core::iter;
use core::net::SocketAddr;

use super::Machine;
use crate::prelude::*;
use crate::protocol::State;
use crate::protocol::members::Members;
use crate::wire::Message;

/// A member that is briefly unreachable can miss one whole exchange and still be ALIVE, but not two.
const MUTE_AFTER_EXCHANGES: u64 = 2;

/// What a node that lacks the store knows about its seeds and members.
#[derive(Debug, Default)]
pub(super) struct Founding {
    /// The members of the previous run.
    pub(super) earlier_members: BTreeSet<SocketAddr>,
    /// Whether the node has ever been among its own seeds. `config.seeds` has only the other seeds.
    pub(super) is_own_seed: bool,
    /// The address that each seed advertises, which may not be the one by which this node names it.
    pub(super) aliases: BTreeMap<SocketAddr, SocketAddr>,
    /// The seeds whose names have not resolved yet, as the user gave them.
    pub(super) unresolved_seeds: Vec<String>,
    /// How many exchanges in a row each member has left without any response, although it was ALIVE.
    pub(super) ignored_exchanges: BTreeMap<SocketAddr, u64>,
}

impl Founding {
    pub(super) fn is_mute(&self, member: SocketAddr) -> bool {
        self.ignored_exchanges.get(&member).is_some_and(|count| *count >= MUTE_AFTER_EXCHANGES)
    }

    /// Gives a member another chance, because it has responded, restarted or come back.
    pub(super) fn unmute(&mut self, member: SocketAddr) {
        self.ignored_exchanges.remove(&member);
    }

    /// Whether a member has the store, and is not mute.
    pub(super) fn offers_store(&self, members: &Members, member: SocketAddr) -> bool {
        members.awaited_by(member).is_none() && !self.is_mute(member)
    }
}

impl Machine {
    /// The addresses that the seeds advertise.
    fn seeds(&self) -> impl Iterator<Item = SocketAddr> {
        self.config.seeds.iter().map(|seed| *self.founding.aliases.get(seed).unwrap_or(seed))
    }

    /// Even from another source, which rejects a PONG, its `pingId` shows which node a seed is.
    pub(super) fn learn_alias(&mut self, pong: &Message) {
        if !self.bootstrap.has_store()
            && let Some(probed) = pong.data.ping_id.as_ref().and_then(|id| self.probes.target(id))
            && self.config.seeds.contains(&probed)
        {
            self.founding.aliases.insert(probed, pong.address);
        }
    }

    /// The `loading` field: the lowest ALIVE seed that is not mute, or this node if there is none.
    pub(super) fn awaited(&self) -> Option<SocketAddr> {
        if self.bootstrap.has_store() {
            return None;
        }
        let alive = self.seeds().filter(|seed| self.members.state(*seed) == Some(State::Alive));
        let usable = alive.filter(|seed| !self.founding.is_mute(*seed));
        Some(usable.min_by_key(ToString::to_string).unwrap_or(self.config.address))
    }

    /// Whether this node lacks the store, and no live member offers it.
    pub(super) fn is_stranded(&self) -> bool {
        let offers_store = |member: &SocketAddr| self.founding.offers_store(&self.members, *member);
        !self.bootstrap.has_store() && !self.members.live().iter().any(offers_store)
    }

    /// Whether this node and a live member both lack the store, so that silent seeds must be found
    /// soon.
    pub(super) fn may_be_new_cluster(&self) -> bool {
        let is_loading = |member: &SocketAddr| self.members.awaited_by(*member).is_some();
        !self.bootstrap.has_store() && self.members.live().iter().any(is_loading)
    }

    /// Whether it is too early for a loading node to found the cluster.
    fn is_looking(&self) -> bool {
        self.bootstrap.is_looking(self.now.mono)
    }

    /// The seed to load from although it lacks the store, if seeds await each other in a circle
    /// with this node. They are a new cluster. A node that only joins through another is in no
    /// circle.
    pub(super) fn co_founder(&self) -> Option<SocketAddr> {
        let own = self.config.address;
        let seed = self.awaited()?;
        if seed == own || self.is_looking() || !self.is_stranded() {
            return None;
        }

        let next = |step: &SocketAddr| {
            if self.members.is_live(*step) { self.members.awaited_by(*step) } else { None }
        };
        // The chain may end in a circle without this node.
        let longest_chain = self.members.live().len() + 1;
        let mut steps = iter::successors(Some(seed), next).take(longest_chain);
        steps.any(|step| step == own).then_some(seed)
    }

    /// Whether this node's only other seed is gone, and a member on another host awaits this node.
    ///
    /// A program on this host would answer even while the host is cut off. A node that is not among
    /// its own seeds may be a worker through which a job joins, so it counts only the members of
    /// its previous run.
    fn is_last_seed(&self) -> bool {
        let own = self.config.address;
        let other_seeds = self.config.seeds.len() + self.founding.unresolved_seeds.len();
        if other_seeds > 1 || !self.is_synchronized() || self.awaited() != Some(own) {
            return false;
        }

        let Founding { is_own_seed, earlier_members, .. } = &self.founding;
        self.members
            .alive()
            .filter(|member| self.members.awaited_by(*member) == Some(own))
            .filter(|member| member.ip() != own.ip())
            .any(|member| *is_own_seed || earlier_members.contains(&member))
    }

    /// A node without seeds and members is the first of its cluster, so it has nothing to load.
    pub(super) fn start_alone_if_first(&mut self) {
        let is_alone = !self.config.has_seeds() && self.members.live().is_empty();
        let seeks_earlier_members = self.is_returning() && self.is_looking();
        if is_alone && !seeks_earlier_members {
            self.finish_initial_sync();
            self.set_has_store();
        }
    }

    /// Ends the load.
    pub(super) fn set_has_store(&mut self) {
        if !self.bootstrap.has_store() {
            self.bootstrap.begin_discovery(self.now.mono);
            self.load_progressed();
        }
    }

    /// Counts an exchange that is about to be abandoned without any response, if its partner is
    /// ALIVE.
    pub(super) fn note_mute_partner(&mut self) {
        if !self.bootstrap.has_store()
            && let Some(partner) = self.sync.unresponsive_partner(self.now.mono)
            && self.members.state(partner) == Some(State::Alive)
        {
            *self.founding.ignored_exchanges.entry(partner).or_default() += 1;
        }
    }

    /// While the node is stranded, founds the cluster or keeps asking the seed that it awaits.
    pub(super) fn look_for_store(&mut self) {
        if !self.is_stranded() {
            return;
        }

        // Version 0 has no SYNC, so a node can only take what such members send.
        let needs_no_seed = !self.config.has_seeds() || self.members.has_live_legacy_member();
        if !self.is_looking() && (needs_no_seed || self.is_last_seed()) {
            self.set_has_store();
            return;
        }

        if let Some(seed) = self.awaited().filter(|seed| *seed != self.config.address) {
            self.probe(seed);
            if !self.sync.is_running() && self.co_founder().is_some() {
                self.sync.prefer(seed, self.now.mono);
            }
        }
    }
}

#[doc(hidden)]
impl Machine {
    /// Sets the seeds whose names have not resolved yet, so that the node can say what it waits for.
    pub fn set_unresolved_seeds(&mut self, names: Vec<String>) {
        self.founding.unresolved_seeds = names;
    }

    /// Names the seeds that a stranded node waits for, and the way out.
    pub fn explain_wait(&self) -> Option<String> {
        // Nodes that have found each other may be about to found the cluster.
        let is_early = self.is_looking() && !self.members.live().is_empty();
        if is_early || !self.is_stranded() {
            return None;
        }

        let is_silent =
            |seed: &SocketAddr| !self.members.is_live(*seed) || self.founding.is_mute(*seed);
        let mut seeds: Vec<_> = self.seeds().filter(is_silent).map(|it| it.to_string()).collect();
        seeds.extend_from_slice(&self.founding.unresolved_seeds);

        let advice = if !seeds.is_empty() {
            "start one of them, or check that it is reachable with the same cluster name and \
             encryption key"
        } else if !self.config.seeds.is_empty() {
            seeds.extend(self.seeds().map(|it| it.to_string()));
            "they are waiting too, so see their logs"
        } else {
            return None;
        };
        Some(format!(
            "no member has the cluster's entries, so this node waits for its seeds ({}): {advice}; \
             if the whole cluster was down, you can instead restart one node without seeds",
            seeds.join(", ")
        ))
    }
}
