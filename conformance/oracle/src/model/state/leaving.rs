//! The writes that the node repeats before it leaves, and their rounds (MGP1-REC-002,
//! MGP1-REC-010).

use std::collections::{BTreeMap, BTreeSet};

use super::me::Me;
use super::members::Members;
use super::probes::Probe;
use super::store::Store;
use crate::model::freedoms::{KEEP_ROUNDS, OLD_VERSIONS, OMIT_DIGITS, OMIT_REPLACED_WRITE};
use crate::model::observation::{Message, Sent};
use crate::model::stored::Stored;
use crate::model::time::{NEVER, Time};

/// The longest time for which a node delays its MEMBERSHIP message.
const MAX_WAIT: Time = 5_000;
/// More writes than this need two rounds.
const FEW_WRITES: usize = 10;

#[derive(Clone, Default)]
pub struct Leaving {
    /// The writes that the node has to broadcast again before it leaves.
    writes: BTreeMap<String, Stored>,
    /// The digests of all entries that the node has written, including its automatic writes.
    written: BTreeSet<u64>,
    /// The last write and its time, until a member answers a probe that was sent at that time or
    /// later.
    unacknowledged: Option<(Stored, Time)>,
    /// When the node was told to stop.
    stopped: Option<Time>,
    /// The time of each round. A round is a broadcast of the writes after `stop`, with probes.
    rounds: BTreeSet<Time>,
    /// The times of the rounds that a member may have answered.
    answered: BTreeSet<Time>,
    /// When the node last broadcast each key.
    broadcast: BTreeMap<String, Time>,
    /// The digests of the entries that the node has held or broadcast since `stop`.
    handed_off: BTreeSet<u64>,
}

fn rounds_for(writes: usize) -> usize {
    match writes {
        0 => 0,
        1..=FEW_WRITES => 1,
        _ => 2,
    }
}

impl Leaving {
    pub fn is_stopping(&self) -> bool {
        self.stopped.is_some()
    }

    /// Whether a round can have this entry: one of the node's writes, or the entry that replaced
    /// it.
    pub fn may_broadcast_again(&self, me: &Me, store: &Store, entry: &Stored) -> bool {
        self.is_stopping()
            && (me.is_writer_of(entry) || store.holds(entry) || self.may_have_queued(entry))
    }

    /// Whether an earlier step can have queued this entry for a round. The node may go on sending
    /// the entry after it has been replaced.
    pub fn may_have_queued(&self, entry: &Stored) -> bool {
        OLD_VERSIONS.allows(self.handed_off.contains(&entry.digest))
    }

    /// Whether a request may omit the digit below which the node holds these entries. Only a stop
    /// makes the node behind an adapter wait. The node decides whose confirmation counts, so each of
    /// its writes can be unconfirmed.
    pub fn may_omit_digit(&self, entries: &[&Stored]) -> bool {
        let has_write = entries.iter().any(|entry| self.written.contains(&entry.digest));
        OMIT_DIGITS.allows(self.is_stopping() && has_write)
    }

    /// The writes that the node still has to get acknowledged.
    pub fn open_writes(&self, store: &Store) -> impl Iterator<Item = &Stored> {
        self.writes.values().filter(|entry| OMIT_REPLACED_WRITE.allows(store.holds(entry)))
    }

    pub fn last_broadcast(&self, key: &str) -> Time {
        self.broadcast.get(key).copied().unwrap_or(NEVER)
    }

    /// Whether the node is stopping, has time left, and has a member for which it has to wait.
    fn can_wait(&self, me: &Me, members: &Members) -> bool {
        self.stopped.is_some_and(|stopped| me.now() - stopped < MAX_WAIT)
            && members.list().values().any(|member| !member.has_left && member.unverified.is_none())
    }

    /// Whether MGP1-REC-010 makes the node wait.
    pub fn needs_round(&self, me: &Me, members: &Members, store: &Store) -> bool {
        self.can_wait(me, members)
            && self.answered.len() < rounds_for(self.open_writes(store).count())
    }

    /// Whether MGP1-REC-002 makes the node wait.
    pub fn needs_answer(&self, me: &Me, members: &Members, store: &Store) -> bool {
        self.can_wait(me, members)
            && self.unacknowledged.as_ref().is_some_and(|(entry, _)| store.holds(entry))
    }

    pub fn stop(&mut self, me: &Me) {
        self.stopped.get_or_insert(me.now());
    }

    /// Notes a write of the application.
    pub fn note_write(&mut self, me: &Me, entry: &Stored) {
        self.written.insert(entry.digest);
        self.unacknowledged = Some((entry.clone(), me.now()));
        if !KEEP_ROUNDS.allows(self.is_stopping()) {
            self.writes.insert(entry.key.to_string(), entry.clone());
        }
    }

    /// Notes a write that the node has made of its own accord, and need not repeat.
    pub fn note_automatic_write(&mut self, entry: &Stored) {
        self.written.insert(entry.digest);
    }

    /// Notes that a member has shown that it holds all of the node's writes.
    pub fn forget_writes(&mut self) {
        self.writes.clear();
        self.unacknowledged = None;
    }

    /// Notes the answer to a probe. Only an answer with heartbeats acknowledges anything.
    pub fn note_answer(&mut self, answer: &Message, probe: Probe) {
        if !answer.has_heartbeats {
            return;
        }

        self.unacknowledged.take_if(|(_, written)| probe.sent >= *written);
        let last_round_before_probe = self.rounds.range(..=probe.sent).next_back();
        self.answered.extend(last_round_before_probe);
    }

    /// Notes the round in the messages of a stopping node, if they have one.
    pub fn note_round(&mut self, me: &Me, store: &Store, sent: &[Sent]) {
        let messages = || sent.iter().map(|sent| &sent.message);
        let broadcast = messages().filter(|message| message.is_broadcast());
        let repeated = broadcast.clone().flat_map(|message| message.entries.values());
        self.handed_off.extend(store.entries().values().chain(repeated).map(|entry| entry.digest));

        let keys: BTreeSet<&str> =
            broadcast.flat_map(|message| message.entries.keys().map(String::as_str)).collect();
        if keys.is_empty() {
            return;
        }

        self.rounds.insert(me.now());
        self.broadcast.extend(keys.into_iter().map(|key| (key.to_owned(), me.now())));
    }
}
