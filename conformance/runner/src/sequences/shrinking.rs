//! Makes a failing sequence as short and as ordinary as possible.
//!
//! An *attempt* changes the best sequence so far and plays it. The change is kept if the sequence
//! still violates the same check. Coarse changes come first, because attempts are limited.

use std::mem::{Discriminant, discriminant};

use serde_json::{Map, Value, json};

use super::sequence::{Action, Peer, Sequence, SymbolicMessage};
use super::spelling::Spelling;
use super::{Counterexample, Detail, Played, Subject};
use crate::oracle::model::Check;
use crate::spec::parameters;
use crate::verdict::CaseError;

/// The number of sequences that shrinking may play. A count keeps the result repeatable.
pub(crate) const MAX_ATTEMPTS: usize = 300;

/// The average [work](super::Played::work) that an attempt may take. A small sequence takes less,
/// and a large sequence gets fewer attempts, so it can keep actions that its failure does not need.
const WORK_PER_ATTEMPT: usize = 3_000;

/// With more actions, or more items in a message, removing them one by one takes too many attempts.
const MANY_ACTIONS: usize = 100;
const MANY_ITEMS: usize = 6;

/// The eighths of a long list that remain after a coarse cut, and after a fine cut.
const COARSE_CUT: usize = 4;
const FINE_CUT: usize = 7;

/// The settings that can return to their defaults, in groups whose ranges depend on each other.
const SETTINGS: [&[&str]; 15] = [
    &["cluster", "metadata"],
    &["lease"],
    &["seeds"],
    &["maxMembers"],
    &["maxEntries"],
    &["maxTombstones"],
    &["maxPacketSize", "compressionThreshold", "fanout"],
    &["maxFutureSkew", "clockWarning"],
    &["tombstoneRetention"],
    &["broadcastInterval"],
    &["deadRetention", "rememberedRetention"],
    &["syncInterval"],
    &["reconnectInterval"],
    &["suspectTimeout", "failureTimeout", "verifyTimeout"],
    TIMERS,
];

/// `gossipInterval`, and the settings that must not be shorter.
const TIMERS: &[&str] = &[
    "gossipInterval",
    "suspectTimeout",
    "failureTimeout",
    "verifyTimeout",
    "reconnectInterval",
    "syncInterval",
];

struct Shrinker<'a, 'b> {
    subject: &'a mut Subject<'b>,
    best: &'a mut Counterexample,
    attempts_left: usize,
    work_left: usize,
}

fn violation_of(check: Check, sequence: &Sequence, played: &Played) -> Option<Counterexample> {
    let finding = played.findings.iter().find(|finding| finding.check == check)?;
    Some(Counterexample::new(finding, sequence, played))
}

/// Keeps this many eighths of a long list.
fn shorten<T>(items: &mut Vec<T>, eighths: usize) {
    if items.len() > MANY_ITEMS {
        items.truncate(items.len() * eighths / 8);
    }
}

impl Subject<'_> {
    /// Shrinks a sequence while it violates the same check. Returns `None` if it does not violate it.
    ///
    /// # Errors
    /// If the adapter fails.
    pub fn shrink(
        &mut self,
        sequence: Sequence,
        check: Check,
    ) -> Result<Option<Counterexample>, CaseError> {
        let Some(mut found) = self.find(&sequence, check)? else { return Ok(None) };
        self.shrink_in_place(&mut found, MAX_ATTEMPTS)?;
        Ok(Some(found))
    }

    /// Plays a sequence, and returns its violation of the check.
    pub(crate) fn find(
        &mut self,
        sequence: &Sequence,
        check: Check,
    ) -> Result<Option<Counterexample>, CaseError> {
        let played = self.play(sequence, Detail::Actions)?;
        Ok(violation_of(check, sequence, &played))
    }

    /// Plays up to `attempts` simpler sequences. After an error, `found` is the simplest so far.
    pub(crate) fn shrink_in_place(
        &mut self,
        found: &mut Counterexample,
        attempts: usize,
    ) -> Result<(), CaseError> {
        let mut shrinker = Shrinker {
            subject: self,
            best: found,
            attempts_left: attempts,
            work_left: attempts * WORK_PER_ATTEMPT,
        };

        shrinker.remove_kinds_of_action()?;
        shrinker.shorten_messages(COARSE_CUT)?;
        shrinker.remove_actions()?;
        shrinker.shorten_messages(FINE_CUT)?;
        shrinker.merge_waits()?;
        shrinker.simplify_settings()?;
        shrinker.simplify_peers()?;
        shrinker.simplify_actions()?;
        shrinker.remove_actions()
    }
}

impl Shrinker<'_, '_> {
    /// Keeps a change if the sequence still fails, without the actions after the failure.
    fn attempt(&mut self, change: impl FnOnce(&mut Sequence)) -> Result<bool, CaseError> {
        if self.attempts_left == 0 || self.work_left == 0 {
            return Ok(false);
        }

        let mut candidate = self.best.sequence.clone();
        change(&mut candidate);
        if candidate == self.best.sequence {
            return Ok(false);
        }

        self.attempts_left -= 1;
        let played = self.subject.play(&candidate, Detail::Actions)?;
        self.work_left = self.work_left.saturating_sub(played.work);
        let Some(mut found) = violation_of(self.best.finding.check, &candidate, &played) else {
            return Ok(false);
        };

        // Keep the check that failed first in the original sequence. A known failure may name that
        // check's requirement, and must still match if the shorter sequence passes the check.
        found.finding.symptom = self.best.finding.symptom;
        *self.best = found;
        Ok(true)
    }

    /// Removes all actions of one kind at a time, except for the action that fails.
    fn remove_kinds_of_action(&mut self) -> Result<(), CaseError> {
        if self.best.sequence.length() <= MANY_ACTIONS {
            return Ok(());
        }

        let mut kinds: Vec<Discriminant<Action>> = Vec::new();
        for kind in self.best.sequence.actions.iter().map(discriminant) {
            if !kinds.contains(&kind) {
                kinds.push(kind);
            }
        }

        for kind in kinds.into_iter().rev() {
            self.attempt(|sequence| {
                let last = sequence.actions.pop();
                sequence.actions.retain(|action| discriminant(action) != kind);
                sequence.actions.extend(last);
            })?;
        }
        Ok(())
    }

    /// Cuts the long lists of all messages to this many eighths, for as long as the sequence fails.
    fn shorten_messages(&mut self, eighths: usize) -> Result<(), CaseError> {
        let change = |sequence: &mut Sequence| {
            for action in &mut sequence.actions {
                if let Action::Send(message) = action {
                    shorten(&mut message.entries, eighths);
                    shorten(&mut message.leases, eighths);
                    if let Some(heartbeats) = &mut message.heartbeats {
                        shorten(heartbeats, eighths);
                    }
                }
            }
        };
        while self.attempt(change)? {}
        Ok(())
    }

    /// Removes runs of actions, and halves their length until no single action can be removed.
    fn remove_actions(&mut self) -> Result<(), CaseError> {
        let mut size = self.best.sequence.length().div_ceil(2).max(1);
        loop {
            let mut start = 0;
            let before = self.best.sequence.length();
            while start < self.best.sequence.length() {
                let end = self.best.sequence.length().min(start + size);
                if !self.attempt(|sequence| drop(sequence.actions.drain(start..end)))? {
                    start = end;
                }
            }

            if size == 1 && self.best.sequence.length() == before {
                return Ok(());
            }
            size = size.div_ceil(2);
        }
    }

    fn merge_waits(&mut self) -> Result<(), CaseError> {
        self.attempt(|sequence| {
            sequence.actions.dedup_by(|later, earlier| match (earlier, later) {
                (Action::Wait { ms }, Action::Wait { ms: more }) => {
                    *ms += *more;
                    true
                }
                _ => false,
            })
        })?;
        Ok(())
    }

    /// Returns each group of settings to its defaults.
    fn simplify_settings(&mut self) -> Result<(), CaseError> {
        let interval = self.best.sequence.config.get("gossipInterval").and_then(Value::as_u64);
        let is_slow = interval.is_some_and(|it| it > parameters::default("gossipInterval"));

        for names in SETTINGS {
            // Beside a long `gossipInterval`, the default of another timer can be out of range.
            if is_slow && names != TIMERS && names.iter().any(|name| TIMERS.contains(name)) {
                continue;
            }
            self.attempt(|sequence| {
                sequence.config.retain(|name, _| !names.contains(&name.as_str()))
            })?;
        }
        Ok(())
    }

    fn simplify_peers(&mut self) -> Result<(), CaseError> {
        let changes: [fn(&mut Peer); 5] = [
            |peer| {
                peer.clock = 0;
                peer.is_behind_nat = false;
                peer.has_run = true;
            },
            |peer| peer.lease = Value::Null,
            |peer| peer.uptime = 0,
            |peer| peer.metadata.clear(),
            |peer| peer.spelling.clear(),
        ];
        for change in changes {
            self.attempt(|sequence| sequence.peers.iter_mut().for_each(change))?;
        }

        for spelling in Spelling::ALL {
            let remove = |peer: &mut Peer| peer.spelling.retain(|it| *it != spelling);
            self.attempt(|sequence| sequence.peers.iter_mut().for_each(remove))?;
        }
        Ok(())
    }

    /// Removes the optional parts of each message, and replaces values with 1.
    fn simplify_actions(&mut self) -> Result<(), CaseError> {
        let changes: [fn(&mut SymbolicMessage); 7] = [
            |message| message.edits.clear(),
            |message| message.oddity = None,
            |message| message.heartbeats = None,
            |message| message.leases.clear(),
            // Drop the last entry, and then all entries but the last.
            |message| drop(message.entries.pop()),
            |message| drop(message.entries.drain(..message.entries.len().saturating_sub(1))),
            |message| {
                for entry in &mut message.entries {
                    entry.value = json!(1);
                    entry.overrides = Map::new();
                    entry.size = None;
                }
            },
        ];

        for place in 0..self.best.sequence.length() {
            for change in changes {
                self.attempt(|sequence| match sequence.actions.get_mut(place) {
                    Some(Action::Send(message)) => change(message),
                    Some(Action::Set { value, .. }) => *value = json!(1),
                    _ => {}
                })?;
            }
        }
        Ok(())
    }
}
