//! Makes a failing sequence as short and as ordinary as possible.

use serde_json::{Map, Value, json};

use super::sequence::{Action, Peer, Sequence, SymbolicMessage};
use super::{Counterexample, Detail, Subject};
use crate::oracle::model::Check;
use crate::verdict::CaseError;

/// The number of sequences that shrinking may play. A count keeps the result repeatable.
const MAX_ATTEMPTS: usize = 300;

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
    check: Check,
    best: Sequence,
    attempts: usize,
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
        let mut shrinker = Shrinker { subject: self, check, best: sequence, attempts: 0 };
        if !shrinker.attempt(|_| ())? {
            return Ok(None);
        }
        shrinker.remove_actions()?;
        shrinker.simplify()?;
        shrinker.remove_actions()?;
        let sequence = shrinker.best;
        let played = self.play(&sequence, Detail::Actions)?;
        let finding = played.findings.into_iter().find(|finding| finding.check == check);
        Ok(finding.map(|finding| Counterexample { finding, sequence, steps: played.steps }))
    }
}

impl Shrinker<'_, '_> {
    /// Keeps a change if the sequence still fails, without the actions after the failure.
    fn attempt(&mut self, change: impl FnOnce(&mut Sequence)) -> Result<bool, CaseError> {
        let mut candidate = self.best.clone();
        change(&mut candidate);
        if self.attempts >= MAX_ATTEMPTS || self.attempts > 0 && candidate == self.best {
            return Ok(false);
        }
        self.attempts += 1;
        let played = self.subject.play(&candidate, Detail::None)?;
        let fails = played.findings.iter().any(|finding| finding.check == self.check);
        if fails {
            candidate.actions.truncate(played.actions);
            self.best = candidate;
        }
        Ok(fails)
    }

    fn remove_actions(&mut self) -> Result<(), CaseError> {
        let mut size = self.best.actions.len().div_ceil(2).max(1);
        loop {
            let (mut start, before) = (0, self.best.actions.len());
            while start < self.best.actions.len() {
                let end = self.best.actions.len().min(start + size);
                if !self.attempt(|it| drop(it.actions.drain(start..end)))? {
                    start = end;
                }
            }
            if size == 1 && self.best.actions.len() == before {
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
        let changes: [fn(&mut Peer); 3] = [
            |peer| (peer.clock, peer.is_behind_nat, peer.has_run) = (0, false, true),
            |peer| peer.lease = Value::Null,
            |peer| peer.uptime = 0,
        ];
        for change in changes {
            self.attempt(|it| it.peers.iter_mut().for_each(change))?;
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
                    .for_each(|it| (it.value, it.overrides) = (json!(1), Map::new()))
            },
        ];
        for place in 0..self.best.actions.len() {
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
