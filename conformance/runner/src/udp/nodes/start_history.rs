//! Tells a node that never answers with keys from a node that only starts slowly with keys.
//!
//! Starts without keys say nothing about how long a start with keys takes. Until a node with keys
//! has answered, each start with keys is therefore a *trial*, and only one trial runs at a time.
//! Starts without keys go on meanwhile.

use std::sync::{Mutex, MutexGuard};

use crate::implementation::{NodeSettings, NotLaunched};
use crate::lock;

/// How many trials may stay silent, with no other start beside them, before the suite stops
/// starting nodes with keys. Each of these trials takes the whole start timeout.
const MAX_SILENT_TRIALS: usize = 2;

/// Which kinds of nodes have answered at their start, in all attempts of a run.
#[derive(Default)]
pub(super) struct StartHistory {
    results: Mutex<StartResults>,
    /// Held by the trial that waits for a start permit or has one.
    permit_queue: Mutex<()>,
    /// Held by the running trial. A timeline brings its permit, so it cannot wait in
    /// `permit_queue`, whose holder may need that permit.
    trial: Mutex<()>,
}

#[derive(Default)]
struct StartResults {
    answers_without_keys: usize,
    has_answered_with_keys: bool,
    has_been_silent_with_keys: bool,
    /// The errors of the trials that stayed silent although no other node started meanwhile.
    silent_trials: Vec<NotLaunched>,
}

impl StartHistory {
    /// Makes a trial wait for the earlier trials before it takes a start permit, which other starts
    /// can use meanwhile. Keep the result until the start has ended.
    pub(super) fn queue_for_permit(&self, settings: &NodeSettings) -> Option<MutexGuard<'_, ()>> {
        self.lock_if_trial(&self.permit_queue, settings)
    }

    /// Runs `start` and notes its result. Once enough trials have stayed silent, repeats their
    /// error instead of making another trial.
    pub(super) fn launch<T>(
        &self,
        settings: &NodeSettings,
        start: impl FnOnce() -> Result<T, NotLaunched>,
    ) -> Result<T, NotLaunched> {
        let _trial = self.lock_if_trial(&self.trial, settings);
        let has_keys = settings.keyring().is_some();
        if has_keys
            && self.fails_only_with_keys()
            && let Some(error) = lock(&self.results).silent_trials.get(MAX_SILENT_TRIALS - 1)
        {
            return Err(error.clone());
        }

        let earlier_answers = lock(&self.results).answers_without_keys;
        let launched = start();

        let mut results = lock(&self.results);
        match (&launched, has_keys) {
            (Ok(_), true) => results.has_answered_with_keys = true,
            (Ok(_), false) => results.answers_without_keys += 1,
            (Err(error @ NotLaunched::Silent(_)), true) => {
                results.has_been_silent_with_keys = true;
                // Other starts may have taken the CPU time that this one needed.
                if results.answers_without_keys == earlier_answers {
                    results.silent_trials.push(error.clone());
                }
            }
            (Err(_), _) => {}
        }
        launched
    }

    /// Returns whether nodes without keys answer, but every node with keys has stayed silent.
    pub(super) fn fails_only_with_keys(&self) -> bool {
        let results = lock(&self.results);
        results.answers_without_keys > 0
            && !results.has_answered_with_keys
            && results.has_been_silent_with_keys
    }

    fn lock_if_trial<'a>(
        &self,
        turn: &'a Mutex<()>,
        settings: &NodeSettings,
    ) -> Option<MutexGuard<'a, ()>> {
        let is_trial =
            || settings.keyring().is_some() && !lock(&self.results).has_answered_with_keys;
        let guard = is_trial().then(|| lock(turn))?;
        // The trial for which this start has waited may have succeeded.
        is_trial().then_some(guard)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::implementation::node::key_file::KeyFile;

    fn with_keys() -> NodeSettings {
        NodeSettings { key_file: Some(KeyFile::new(&[0])), ..NodeSettings::default() }
    }

    fn answer_without_keys(history: &StartHistory) {
        history.launch(&NodeSettings::default(), || Ok(())).unwrap();
    }

    fn silence() -> Result<(), NotLaunched> {
        Err(NotLaunched::Silent("no answer".to_owned()))
    }

    #[test]
    fn starts_with_keys_exclude_each_other_only_until_one_has_answered() {
        let history = StartHistory::default();
        let excludes_others = || Ok(history.trial.try_lock().is_err());

        assert_eq!(history.launch(&NodeSettings::default(), excludes_others), Ok(false));
        assert_eq!(history.launch(&with_keys(), excludes_others), Ok(true));
        assert_eq!(history.launch(&with_keys(), excludes_others), Ok(false));
    }

    #[test]
    fn no_node_with_keys_starts_after_two_silent_trials() {
        let history = StartHistory::default();
        answer_without_keys(&history);
        for _ in 0..MAX_SILENT_TRIALS {
            history.launch(&with_keys(), silence).unwrap_err();
        }

        assert_eq!(history.launch(&with_keys(), || Ok(())), silence());
    }

    #[test]
    fn a_silent_trial_beside_another_start_does_not_prevent_later_trials() {
        let history = StartHistory::default();
        let disturbed = || {
            answer_without_keys(&history);
            silence()
        };
        for _ in 0..MAX_SILENT_TRIALS {
            history.launch(&with_keys(), disturbed).unwrap_err();
        }

        assert_eq!(history.launch(&with_keys(), || Ok(())), Ok(()));
    }
}
