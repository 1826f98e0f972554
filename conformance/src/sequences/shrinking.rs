//! Makes a failing sequence as short and as ordinary as possible.

use serde_json::{Map, Value, json};

use super::sequence::{Action, Peer, Sequence, SymbolicMessage};
use super::spelling::Spelling;
use super::{Counterexample, Detail, Subject};
use crate::oracle::model::Check;
use crate::verdict::CaseError;

/// The number of sequences that shrinking may play. A count keeps the result repeatable.
pub(crate) const MAX_ATTEMPTS: usize = 300;

/// The settings that can return to their defaults, in groups whose ranges depend on each other.
const SETTINGS: [&[&str]; 15] = [
    &["cluster", "metadata"],
    &["lease"],
    &["seeds"],
    &["maxMembers"],
    &["maxEntries"],
    &["maxTombstones"],
    &["maxPacketSize", "fanout"],
    &["maxFutureSkew"],
    &["tombstoneRetention"],
    &["broadcastInterval"],
    &["deadRetention", "rememberedRetention"],
    &["syncInterval"],
    &["reconnectInterval"],
    &["suspectTimeout", "failureTimeout", "verifyTimeout"],
    &[
        "gossipInterval",
        "suspectTimeout",
        "failureTimeout",
        "verifyTimeout",
        "reconnectInterval",
        "syncInterval",
    ],
];

struct Shrinker<'a, 'b> {
    subject: &'a mut Subject<'b>,
    best: &'a mut Counterexample,
    attempts_left: usize,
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
        let finding = played.findings.iter().find(|finding| finding.check == check);
        Ok(finding.map(|finding| Counterexample::new(finding, sequence, &played)))
    }

    /// Plays up to `attempts` simpler sequences. After an error, `found` is the simplest so far.
    pub(crate) fn shrink_in_place(
        &mut self,
        found: &mut Counterexample,
        attempts: usize,
    ) -> Result<(), CaseError> {
        let mut shrinker = Shrinker { subject: self, best: found, attempts_left: attempts };
        shrinker.remove_actions()?;
        shrinker.simplify()?;
        shrinker.remove_actions()
    }
}

impl Shrinker<'_, '_> {
    /// Keeps a change if the sequence still fails, without the actions after the failure.
    fn attempt(&mut self, change: impl FnOnce(&mut Sequence)) -> Result<bool, CaseError> {
        let mut candidate = self.best.sequence.clone();
        change(&mut candidate);
        if self.attempts_left == 0 || candidate == self.best.sequence {
            return Ok(false);
        }
        self.attempts_left -= 1;
        let Some(mut found) = self.subject.find(&candidate, self.best.finding.check)? else {
            return Ok(false);
        };
        // Keep the check that failed first in the original sequence. A known failure may name that
        // check's requirement, and must still match if the shorter sequence passes the check.
        found.finding.symptom = self.best.finding.symptom;
        *self.best = found;
        Ok(true)
    }

    fn remove_actions(&mut self) -> Result<(), CaseError> {
        let mut size = self.best.sequence.length().div_ceil(2).max(1);
        loop {
            let (mut start, before) = (0, self.best.sequence.length());
            while start < self.best.sequence.length() {
                let end = self.best.sequence.length().min(start + size);
                if !self.attempt(|it| drop(it.actions.drain(start..end)))? {
                    start = end;
                }
            }
            if size == 1 && self.best.sequence.length() == before {
                return Ok(());
            }
            size = size.div_ceil(2);
        }
    }

    fn simplify(&mut self) -> Result<(), CaseError> {
        self.attempt(|it| {
            it.actions.dedup_by(|later, earlier| match (earlier, later) {
                (Action::Wait { ms }, Action::Wait { ms: more }) => {
                    *ms += *more;
                    true
                }
                _ => false,
            })
        })?;
        for names in SETTINGS {
            self.attempt(|it| it.config.retain(|name, _| !names.contains(&name.as_str())))?;
        }
        let changes: [fn(&mut Peer); 5] = [
            |peer| (peer.clock, peer.is_behind_nat, peer.has_run) = (0, false, true),
            |peer| peer.lease = Value::Null,
            |peer| peer.uptime = 0,
            |peer| peer.metadata.clear(),
            |peer| peer.spelling.clear(),
        ];
        for change in changes {
            self.attempt(|it| it.peers.iter_mut().for_each(change))?;
        }
        for spelling in Spelling::ALL {
            let remove = |peer: &mut Peer| peer.spelling.retain(|it| *it != spelling);
            self.attempt(|it| it.peers.iter_mut().for_each(remove))?;
        }
        let changes: [fn(&mut SymbolicMessage); 6] = [
            |message| message.oddity = None,
            |message| message.heartbeats = None,
            |message| message.leases.clear(),
            |message| drop(message.entries.pop()),
            |message| drop(message.entries.drain(..message.entries.len().saturating_sub(1))),
            |message| {
                message
                    .entries
                    .iter_mut()
                    .for_each(|it| (it.value, it.overrides, it.size) = (json!(1), Map::new(), None))
            },
        ];
        for place in 0..self.best.sequence.length() {
            for change in changes {
                self.attempt(|it| match it.actions.get_mut(place) {
                    Some(Action::Send(message)) => change(message),
                    Some(Action::Set { value, .. }) => *value = json!(1),
                    _ => {}
                })?;
            }
        }
        Ok(())
    }
}
