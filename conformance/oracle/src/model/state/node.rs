//! The whole state of a node, with the questions and procedures that involve several of its parts.

use super::archive::Archive;
use super::contacts::{Contacts, PROBE_OF_DEAD, PROBE_OF_SENDER};
use super::counters::Counters;
use super::deadlines::Deadlines;
use super::exchanges::Exchanges;
use super::gossip::Gossip;
use super::handled::Handled;
use super::leases::{Leases, announced_in};
use super::leaving::Leaving;
use super::me::Me;
use super::members::{Member, Members};
use super::preferences::Triggers;
use super::probes::{Probe, Probes};
use super::rates::Rates;
use super::registrations::{Registrations, may_delete_all, needs_renewal};
use super::repairs::Repairs;
use super::reports::Reports;
use super::store::Store;
use crate::model::config::Config;
use crate::model::duty::Duty;
use crate::model::finding::Name;
use crate::model::freedoms::{
    COUNT_EMPTY_MESSAGE, EARLY_PROBES, HIDE_EXPIRED, PROBE_FROM_GOSSIP, SENDERS_OWN_HEARTBEAT,
};
use crate::model::observation::{Input, Message, Status};
use crate::model::stored::{Stored, digests, tombstone};
use crate::model::time::{TENTH, Time};

#[derive(Clone)]
pub struct Node {
    pub me: Me,
    pub handled: Handled,
    pub members: Members,
    pub reports: Reports,
    pub probes: Probes,
    pub contacts: Contacts,
    pub rates: Rates,
    pub store: Store,
    pub archive: Archive,
    pub registrations: Registrations,
    pub gossip: Gossip,
    pub exchanges: Exchanges,
    pub triggers: Triggers,
    pub repairs: Repairs,
    pub leaving: Leaving,
    pub leases: Leases,
    /// The leases at the start of the step, because a node may send before it applies a message.
    pub leases_before: Leases,
    pub counters: Counters,
    pub deadlines: Deadlines,
}

/// What the node may do now.
impl Node {
    pub fn config(&self) -> &Config {
        self.me.config()
    }

    pub fn now(&self) -> Time {
        self.me.now()
    }

    /// The address from which a message counts as sent (MGP1-NET-002).
    pub fn source_of<'a>(&self, message: &'a Message, from: &'a str) -> &'a str {
        if !self.config().implements.networks || from == message.address {
            return from;
        }

        let is_proved = if message.kind.is_pong() {
            self.probes.destination(&message.ping_id) == Some(&message.address)
        } else {
            let run =
                self.members.live_member(&message.address).and_then(|member| member.run.as_ref());
            run.is_some() && run == message.extensions.run.as_ref()
        };
        if is_proved { &message.address } else { from }
    }

    /// Whether a rule other than the periodic GOSSIP and reconnection allows a probe of the
    /// address.
    pub fn has_reason_to_probe(&self, address: &str) -> bool {
        let config = self.config();
        let silence = config.suspect_timeout
            - config.half_interval()
            - EARLY_PROBES.allows(config.gossip_interval);
        let is_doubtful = |member: &Member| {
            member.is_live()
                && (member.unverified.is_some() || member.longest_silence(&self.me) >= silence)
        };

        self.contacts.may_probe(&self.me, &self.members, address)
            || self.members.both().iter().any(|list| list.get(address).is_some_and(is_doubtful))
            || (self.leaving.is_stopping() && self.members.is_live(address))
    }

    /// The time of the last probe that can keep the node from probing the address.
    pub fn last_limiting_probe(&self, address: &str) -> Time {
        self.rates.last_limiting_probe(&self.me, &self.members, address)
    }

    /// Returns whether readers must see the key, and the check that fails if the node disagrees.
    pub fn visibility(&self, key: &str) -> (Duty, Name) {
        let Some(entry) = self.store.get(key).filter(|entry| !entry.deleted) else {
            return (Duty::MustNot, "STO-009/hidden");
        };

        let (duty, name) = if !entry.registered {
            (Duty::Must, "STO-006/shown")
        } else if self.me.is_writer_of(entry) {
            (Duty::Must, "STO-014/shown")
        } else {
            self.leases.visibility(&self.me, &self.members, entry)
        };

        let may_hide = duty == Duty::Must && HIDE_EXPIRED.allows(self.me.is_expired(entry));
        (if may_hide { Duty::May } else { duty }, name)
    }

    /// What the node may write to the key of its own accord now, each with the check that allows
    /// it. These are the writes of MAINTAIN REGISTRATIONS, of a repair, and of STOP.
    pub fn own_writes(&self, key: &str, held: Option<&Stored>) -> Vec<(Name, Stored)> {
        let me = &self.me;
        let repair = held.and_then(|held| self.repairs.rewrite(me, &self.members, held));
        let mut options = Vec::from_iter(repair);
        if held.is_some_and(|held| !me.is_writer_of(held)) {
            return options;
        }

        let may_be_holder = self.members.holds_id(me).at_any_point();
        if let Some(own) = self.registrations.get(key) {
            self.add_rewrites(&mut options, own, held, may_be_holder);
            if held.is_none() {
                // The write can follow an archived tombstone (MGP1-ARC-004).
                let archived = self.archive.possible(me, &self.store, key);
                let writes = archived.map(|tombstone| me.write(key, Some(tombstone), own));
                options.extend(writes.map(|entry| ("STO-016/writes-again", entry)));
            }
        }
        if let Some(held) = held {
            self.add_deletions(&mut options, held, may_be_holder);
        }
        options
    }

    /// Adds the ways in which the node may write its registration `own` again.
    fn add_rewrites(
        &self,
        options: &mut Vec<(Name, Stored)>,
        own: &Stored,
        held: Option<&Stored>,
        may_be_holder: bool,
    ) {
        let me = &self.me;
        let key = &*own.key;
        let again = me.write(key, held, own);
        if held.is_none_or(|held| held != own && may_be_holder) {
            // If that write is future-dated, MGP1-STO-017 can replace it in the same step.
            let renewal = me.is_future(again.time()).then(|| me.write(key, Some(&again), own));
            options.push(("STO-016/writes-again", again));
            options.extend(renewal.map(|entry| ("STO-017/renews", entry)));
        } else if held.into_iter().chain([own]).any(|entry| needs_renewal(me, entry, 1)) {
            options.push(("STO-017/renews", again));
        }
    }

    /// Adds the tombstones with which the node may replace an entry of its own id.
    fn add_deletions(&self, options: &mut Vec<(Name, Stored)>, held: &Stored, may_be_holder: bool) {
        let me = &self.me;
        let key = &*held.key;
        let deletion = || me.write(key, Some(held), &tombstone());
        let deletion_dated = |time| me.write_dated(key, time, &tombstone());

        let may_clean_up = may_be_holder && me.now() >= self.leases.keep_until().min;
        if held.registered && !self.registrations.is_certain(key) && may_clean_up {
            if !self.config().implements.recovery {
                options.push(("STO-015/deletes", deletion()));
            }
            let time = if me.is_future(held.time()) { me.wall() } else { held.time() + 1 };
            options.push(("REC-005/timestamp", deletion_dated(time)));
        }

        let is_registration = held.registered || self.registrations.get(key).is_some();
        if may_delete_all(me, &self.handled) && is_registration {
            options.push(("STO-009/tombstone", deletion()));
            options.push(("STO-009/tombstone", deletion_dated(held.time() + 1)));
        }
    }

    /// Whether the node may be about to repair future-dated entries.
    pub fn has_repairs(&self) -> bool {
        self.repairs.may_be_needed(&self.me, &self.store)
    }
}

/// The procedures of chapter 19.
impl Node {
    /// START.
    pub fn start(config: Config, clocks: (Time, Time)) -> Self {
        let me = Me::new(config, clocks);
        Self {
            handled: Handled::default(),
            members: Members::default(),
            reports: Reports::default(),
            probes: Probes::default(),
            contacts: Contacts::default(),
            rates: Rates::default(),
            store: Store::default(),
            archive: Archive::default(),
            registrations: Registrations::default(),
            gossip: Gossip::default(),
            exchanges: Exchanges::new(&me),
            triggers: Triggers::default(),
            repairs: Repairs::default(),
            leaving: Leaving::default(),
            leases: Leases::new(&me),
            leases_before: Leases::new(&me),
            counters: Counters::default(),
            deadlines: Deadlines::default(),
            me,
        }
    }

    /// Moves to the time of the next input, and forgives a pause as TICK does (MGP1-LIV-013).
    pub fn begin_step(&mut self, clocks: (Time, Time), input: &Input) {
        self.me.set_clocks(clocks);
        self.handled = if matches!(input, Input::Stop) { Handled::Stop } else { Handled::Other };
        self.members.begin_step();
        self.store.begin_step();
        self.archive.begin_step(&self.me);
        self.triggers.begin_step();
        self.counters.begin_step();
        self.leases_before.clone_from(&self.leases);

        self.registrations.note_expiry(&self.me, &self.members, self.store.entries());
        if let Some(pause) = self.me.notice_pause() {
            self.deadlines = Deadlines::default();
            self.members.forgive_pause(&self.me, pause);
            self.leases.forgive_pause(&self.me, pause.max);
        }
    }

    /// ANSWER. `is_listed` says that the list has the sender already, or has room for it.
    pub fn answer(&mut self, answer: &Message, probe: Probe, is_listed: bool) {
        let me = &self.me;
        let address = &answer.address;
        self.contacts.note_answer(answer, is_listed);
        self.leaving.note_answer(answer, probe);
        self.reports.note_answer(me, answer, probe, is_listed);

        if is_listed {
            let lease = announced_in(me, answer);
            let cutoff = self.leases.cutoff(me, &self.members, answer);
            let old = self.members.get(address);
            let member = Member::from_answer(me, answer, probe, old, lease, cutoff);
            self.triggers.note_answer(me, &self.members, address, &member);
            self.members.insert(address, member);
        }
    }

    /// The part of RECEIVE for an unverified sender (MGP1-LIV-005, MGP1-LIV-006).
    pub fn ignore(&mut self, message: &Message, source: &str) {
        // An answer is unverified only if there is no room for its sender, and needs no further
        // probe.
        let is_answer = message.kind.is_pong() && message.address == source;
        let demand = if is_answer { None } else { Some(PROBE_OF_SENDER) };
        self.contacts.want_probe(&self.me, &message.address, demand);

        for key in message.entries.keys() {
            self.store.note_rule(key, "LIV-006/ignores");
        }

        self.counters.allow_invalid_items(message);
        if !message.entries.is_empty() || !message.heartbeats.is_empty() {
            self.counters.require("sender.unknown");
        } else if COUNT_EMPTY_MESSAGE.allows(message.has_heartbeats || message.has_local_data) {
            self.counters.allow("sender.unknown", 1);
        }
    }

    /// The part of RECEIVE for a verified sender, which sent the message at the time `sent`.
    /// Returns the names of the items that the node has to skip, with the reasons.
    pub fn apply(&mut self, message: &Message, from: &str, sent: Time) -> Vec<(String, String)> {
        let is_relocated = from != message.address;
        // A relocated message is no sign of life (MGP1-NET-004). ANSWER has already counted an
        // answer.
        if !is_relocated {
            self.members.note_sign_of_life(&self.me, from, sent);
        } else if !message.kind.is_pong() {
            self.members.note_relocated(&message.address, sent);
        }

        for (address, tenths) in &message.heartbeats {
            self.apply_heartbeat(message, address, sent - TENTH * tenths);
        }
        self.leases.accept(&self.me, &mut self.members, message);

        let mut skipped = message.invalid.clone();
        skipped.extend(self.store.merge(&self.me, &mut self.registrations, message, is_relocated));
        for (_, reason) in &skipped {
            self.counters.require(reason);
        }

        if message.kind.is_sync_request() && message.prefix.is_empty() {
            self.compare_digests(message);
        }
        skipped
    }

    /// Applies a heartbeat that says that the address showed a sign of life at the time `seen`.
    fn apply_heartbeat(&mut self, message: &Message, address: &str, seen: Time) {
        let me = &self.me;
        match self.members.get(address) {
            _ if address == me.config().address => {}
            None if message.kind.is_pong() => {
                self.contacts.add_candidate(me, &self.members, address)
            }
            None => self.contacts.want_probe(me, address, PROBE_FROM_GOSSIP.allows(None)),
            Some(member) if !member.is_live() => {
                // The heartbeat calls for a probe until it is `suspectTimeout` old.
                let time_left = seen + me.config().suspect_timeout - me.now();
                if time_left >= 0 {
                    self.contacts.want_probe(me, address, (time_left > 0).then_some(PROBE_OF_DEAD));
                }
            }
            Some(_) if SENDERS_OWN_HEARTBEAT.allows(address == message.address) => {
                self.members.allow_sign_of_life(me, address, seen)
            }
            Some(member) if member.unverified.is_some() => {}
            Some(_) => self.members.note_sign_of_life(me, address, seen),
        }
    }

    /// The part of RESPOND for the empty prefix (MGP1-REC-001, MGP1-REC-010).
    fn compare_digests(&mut self, request: &Message) {
        let is_equal = request.digests == digests(self.store.entries(), "");
        // The node's own digests can leave out expired entries.
        let is_uncertain = self.store.entries().values().any(|entry| self.me.is_expired(entry));

        if is_equal || is_uncertain {
            self.leaving.forget_writes();
        }
        if !is_equal || is_uncertain {
            let is_certain = !is_uncertain && self.exchanges.synchronized_since().is_some();
            self.triggers.note_differing_digests(&self.me, &request.address, is_certain);
        }
    }

    /// Changes a member's status as TICK does.
    pub fn set_status(&mut self, address: &str, status: Status) {
        let changed = self.members.set_status(&self.me, address, status);
        if let Some(member) = changed.filter(|member| !member.is_live()) {
            self.leases.start(&self.me, member);
        }
    }

    /// Removes a DEAD member, and remembers its address (MGP1-LIV-016).
    pub fn remove_member(&mut self, address: &str) {
        self.members.remove(address);
        self.contacts.remember(&self.me, &self.members, address);
    }

    /// WRITE, for a write or deletion of the application.
    pub fn write(&mut self, entry: &Stored) {
        self.store.write(&self.me, entry);
        self.registrations.note_write(entry);
        self.leaving.note_write(&self.me, entry);
    }

    /// WRITE, for an entry of [`Node::own_writes`]. The caller updates the store.
    pub fn note_own_write(&mut self, entry: &Stored) {
        self.registrations.note_write(entry);
        self.leaving.note_automatic_write(entry);
    }

    /// Forgets what TICK forgets.
    pub fn expire(&mut self) {
        self.contacts.apply_limits(&self.me, &self.members);
        self.contacts.note_periods(&self.me, &self.members);
        self.gossip.expire(&self.me);
        self.repairs.expire(&self.me, &self.members, &self.store);
    }
}
