//! The member list, and each member's signs of life.

use std::collections::BTreeMap;

use super::me::Me;
use super::probes::Probe;
use crate::model::duty::Duty;
use crate::model::finding::Name;
use crate::model::freedoms::{OWN_UPTIME, PAUSE_IN_AGES, ROUNDED_AGE, TIME_OF_ANSWER};
use crate::model::observation::{Message, Status};
use crate::model::time::{Span, TENTH, Time};

/// The shorter period of MGP1-REC-008 applies for this many `reconnectInterval`s after a death.
const RECENT_DEATH_INTERVALS: Time = 6;

/// The members by address.
pub type List = BTreeMap<String, Member>;

#[derive(Clone, Default)]
pub struct Members {
    list: List,
    /// The list at the start of the step, because a node may send before it applies a message.
    before: List,
}

/// What the node knows about a member. Only [`Members`] changes it.
#[derive(Clone)]
pub struct Member {
    pub id: String,
    pub updated: Time,
    pub metadata: String,
    pub status: Status,
    /// Since when the member has had its status.
    pub since: Time,
    /// The time of its last sign of life, moved forward by the node's pauses since then.
    pub heard: Span,
    /// When the node learned of that sign, which is later if the sign came in a heartbeat.
    pub learned: Time,
    /// The true time of that sign, without the pauses.
    last_sign: Time,
    /// Since when it has been unverified.
    pub unverified: Option<Span>,
    /// Whether it is unverified only because of messages from another source address (chapter 17).
    /// A node without the profile `networks` ignores such messages, and still trusts the member.
    is_unverified_by_proof: bool,
    /// The offset from the member's wall clock to the node's monotonic time: the time of the last
    /// answered probe minus the `timestamp` of the answer.
    clock_offset: Time,
    /// When its last answer arrived.
    pub answered: Time,
    /// When it started, by the node's monotonic time.
    started: Span,
    /// Whether a MEMBERSHIP message with its address has arrived since its last answer.
    pub has_left: bool,
    pub run: Option<String>,
    /// Whether a message from the member, or a heartbeat about it, has arrived since its last
    /// answer.
    pub was_mentioned: bool,
    /// When it sent its last relocated message, if that was after its last answer.
    pub relocated: Option<Time>,
    /// The lease that its last answer announced, or 0.
    pub lease: Time,
    /// The least `timestamp` of its registrations that readers see.
    pub cutoff: Span,
}

impl Member {
    /// The member that ANSWER makes. `old` is the member that had the address before.
    pub fn from_answer(
        me: &Me,
        answer: &Message,
        probe: Probe,
        old: Option<&Self>,
        lease: Time,
        cutoff: Span,
    ) -> Self {
        let now = me.now();
        let uptime = answer.timestamp - answer.updated;
        Self {
            id: answer.id.clone(),
            updated: answer.updated,
            metadata: answer.metadata.clone(),
            status: Status::Alive,
            since: old.filter(|old| old.is_sound()).map_or(now, |old| old.since),
            heard: Span::at(now),
            learned: now,
            last_sign: now,
            unverified: None,
            is_unverified_by_proof: false,
            clock_offset: probe.sent - answer.timestamp,
            answered: now,
            started: TIME_OF_ANSWER.allows(Span { min: probe.sent - uptime, max: now - uptime }),
            has_left: false,
            run: answer.extensions.run.clone(),
            was_mentioned: false,
            relocated: None,
            lease,
            cutoff,
        }
    }

    pub fn is_live(&self) -> bool {
        self.status != Status::Dead
    }

    /// Whether the member is ALIVE and verified.
    pub fn is_sound(&self) -> bool {
        self.status == Status::Alive && self.unverified.is_none()
    }

    pub fn may_be_suspect(&self, me: &Me) -> bool {
        me.now() - self.heard.min > me.config().suspect_timeout
    }

    pub fn may_die(&self, me: &Me) -> bool {
        let is_overdue = |since: Span| me.now() - since.min >= me.config().verify_timeout;
        me.now() - self.heard.min > me.config().failure_timeout
            || self.unverified.is_some_and(is_overdue)
    }

    /// Whether the node's timers may remove the member now.
    pub fn may_be_removed(&self, me: &Me) -> bool {
        let dead_for = if self.is_live() { 0 } else { me.now() - self.since };
        (!self.is_live() || self.may_die(me)) && dead_for >= me.config().dead_retention
    }

    /// Whether the member sent a message from another source address within the last `silence`
    /// milliseconds, not counting pauses.
    pub fn is_relocated_within(&self, me: &Me, silence: Time) -> bool {
        self.relocated.is_some_and(|sent| me.now() - me.with_pauses(sent) <= silence)
    }

    /// The longest silence that the node can have measured for its probes and heartbeats.
    pub fn longest_silence(&self, me: &Me) -> Time {
        me.now() - PAUSE_IN_AGES.allows(self.last_sign)
    }

    /// The greatest age that a heartbeat of the member can have.
    pub fn greatest_age(&self, me: &Me) -> Time {
        ROUNDED_AGE.allows(self.longest_silence(me) / TENTH + 1)
    }
}

/// Whether the node holds its id (MGP1-LIV-022).
#[derive(Clone, Copy)]
pub struct IdHolding {
    /// At the start of the step.
    pub before: bool,
    pub now: bool,
}

impl IdHolding {
    pub fn at_any_point(self) -> bool {
        self.before || self.now
    }

    pub fn throughout(self) -> bool {
        self.before && self.now
    }
}

/// The live members of a list that have this id.
pub fn live_with_id<'a>(list: &'a List, id: &'a str) -> impl Iterator<Item = &'a Member> {
    list.values().filter(move |member| member.is_live() && member.id == id)
}

impl Members {
    pub fn list(&self) -> &List {
        &self.list
    }

    pub fn before(&self) -> &List {
        &self.before
    }

    /// The list at the start of the step, and now.
    pub fn both(&self) -> [&List; 2] {
        [&self.before, &self.list]
    }

    pub fn get(&self, address: &str) -> Option<&Member> {
        self.list.get(address)
    }

    pub fn live(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.list.iter().filter(|(_, member)| member.is_live())
    }

    pub fn dead(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.list.iter().filter(|(_, member)| !member.is_live())
    }

    pub fn live_member(&self, address: &str) -> Option<&Member> {
        self.get(address).filter(|member| member.is_live())
    }

    pub fn is_live(&self, address: &str) -> bool {
        self.live_member(address).is_some()
    }

    pub fn was_live(&self, address: &str) -> bool {
        self.before.get(address).is_some_and(Member::is_live)
    }

    pub fn has_unverified_by_proof(&self) -> bool {
        self.live().any(|(_, member)| member.is_unverified_by_proof)
    }

    pub fn is_full(&self, me: &Me) -> bool {
        self.list.len() >= me.config().max_members
    }

    /// Of all live nodes with one id, the holder has the least pair of `updated` and address.
    pub fn holds_id(&self, me: &Me) -> IdHolding {
        let id = &me.config().id;
        let own = (me.updated(), &me.config().address);
        let is_holder = |list: &List| {
            let mut namesakes =
                list.iter().filter(|(_, member)| member.is_live() && member.id == *id);
            namesakes.all(|(address, member)| own < (member.updated, address))
        };
        IdHolding { before: is_holder(&self.before), now: is_holder(&self.list) }
    }

    /// Since when the node has had a member with which it can start an exchange.
    pub fn has_partner_since(&self, me: &Me) -> Option<Time> {
        let sound = self.list.values().filter(|member| member.is_sound());
        sound.map(|member| member.since.max(me.resumed())).min()
    }

    /// Whether a new member has been running for longer than the node and every ALIVE member.
    pub fn is_oldest(&self, me: &Me, new: &Member) -> Duty {
        let by_wall_clock = OWN_UPTIME.allows(Span::at(me.now() - (me.wall() - me.updated())));
        let own = Span::at(me.started()).or(by_wall_clock);
        let alive = self.list.values().filter(|member| member.status == Status::Alive);
        let earliest = alive.map(|member| member.started).fold(own, Span::least);

        match new.started {
            started if started.max < earliest.min => Duty::Must,
            started if started.min <= earliest.max => Duty::May,
            _ => Duty::MustNot,
        }
    }

    /// Whether the wall clock of a live member is more than `maxFutureSkew` ahead.
    pub fn has_fast_clock(&self, me: &Me) -> bool {
        self.live().any(|(_, member)| me.is_future(me.now() - member.clock_offset))
    }

    /// The periods that apply now to the probes of seeds and lost members, each with its check.
    pub fn reconnect_periods(&self, me: &Me) -> impl Iterator<Item = (Name, Time)> + use<> {
        let config = me.config();
        let is_alone = self.live().next().is_none();
        let recent = RECENT_DEATH_INTERVALS * config.reconnect_interval;
        let has_recent_death = self.dead().any(|(_, member)| me.now() - member.since < recent);

        let periods = [
            Some(("LIV-017/period", config.reconnect_interval)),
            is_alone.then_some(("LIV-018/period", config.gossip_interval)),
            has_recent_death.then_some(("REC-008/period", 3 * config.gossip_interval)),
        ];
        periods.into_iter().flatten()
    }

    pub fn begin_step(&mut self) {
        self.before.clone_from(&self.list);
    }

    pub fn insert(&mut self, address: &str, member: Member) {
        self.list.insert(address.to_owned(), member);
    }

    pub fn remove(&mut self, address: &str) {
        self.list.remove(address);
    }

    /// Returns the member if its status changed.
    pub fn set_status(&mut self, me: &Me, address: &str, status: Status) -> Option<&Member> {
        let member = self.list.get_mut(address).filter(|member| member.status != status)?;
        member.status = status;
        member.since = me.now();
        Some(member)
    }

    /// Decides whether the sender is verified, as RECEIVE does. If so, returns when it sent the
    /// message. `from` is the UDP source, and `source` is where the message counts as sent from.
    pub fn verify_sender(
        &mut self,
        me: &Me,
        message: &Message,
        source: &str,
        from: &str,
    ) -> Option<Time> {
        let is_leaving = message.kind.is_leave();
        let member = self.list.get_mut(&message.address)?;
        member.has_left |= is_leaving;

        if !member.is_live() || message.address != source {
            return None;
        }

        if is_leaving || message.updated != member.updated {
            member.is_unverified_by_proof =
                from != source && (member.unverified.is_none() || member.is_unverified_by_proof);
            member.unverified.get_or_insert(Span::at(me.now()));
        }

        member.unverified.is_none().then(|| me.now().min(message.timestamp + member.clock_offset))
    }

    pub fn note_sign_of_life(&mut self, me: &Me, address: &str, time: Time) {
        self.allow_sign_of_life(me, address, time);
        let Some(member) = self.list.get_mut(address) else { return };
        if time > member.heard.min {
            member.heard.min = time;
            member.learned = me.now();
        }
        member.last_sign = member.last_sign.max(time);
    }

    /// Notes a sign of life that the node may use or ignore.
    pub fn allow_sign_of_life(&mut self, me: &Me, address: &str, time: Time) {
        if let Some(member) = self.list.get_mut(address) {
            member.heard.max = member.heard.max.max(me.with_pauses(time));
            member.was_mentioned |= me.now() > member.answered;
        }
    }

    pub fn note_relocated(&mut self, address: &str, sent: Time) {
        if let Some(member) = self.list.get_mut(address) {
            member.relocated = member.relocated.max(Some(sent));
        }
    }

    /// Excludes a pause from each member's silence and verification time (MGP1-LIV-013).
    pub fn forgive_pause(&mut self, me: &Me, pause: Span) {
        for member in self.list.values_mut() {
            member.heard.delay(pause, me.now());
            if let Some(since) = &mut member.unverified {
                since.delay(pause, me.now());
            }
        }
    }

    /// Restores the view of a node without the profile `networks`, for which a message from another
    /// source address cannot make a member unverified.
    pub fn ignore_proofs(&mut self) {
        for member in self.list.values_mut().chain(self.before.values_mut()) {
            if member.is_unverified_by_proof {
                member.unverified = None;
            }
        }
    }

    /// Changes the cutoff of each live member that has this id.
    pub fn change_cutoffs(&mut self, id: &str, change: impl Fn(Span) -> Span) {
        for member in self.list.values_mut() {
            if member.is_live() && member.id == id {
                member.cutoff = change(member.cutoff);
            }
        }
    }
}
