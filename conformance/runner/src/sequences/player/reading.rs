//! Reads the node's state, keys and digest between steps, so that the model can check them.

use serde_json::json;

use super::{Flow, Player};
use crate::implementation::AdapterError;
use crate::oracle::model::{Changes, State};
use crate::oracle::pattern;

/// If a step changes more values and tombstones, only a sample of this size is read.
const MAX_READS: usize = 32;
/// How many unchanged registrations are read after an action. If there are more, they take turns.
const MAX_REREADS: usize = 16;
/// A request takes about as long as this many members or entries in the node's state do.
const WORK_PER_CALL: usize = 20;

impl Player<'_, '_> {
    /// Asks for the node's state, and counts its size as work.
    pub(super) fn read_state(&mut self) -> Result<State, AdapterError> {
        let state = self.ask("state", json!({}))?;
        let count = |name: &str| state[name].as_object().map_or(0, serde_json::Map::len);
        self.work += WORK_PER_CALL + count("members") + count("entries");

        State::read_with(state, self.model.entries()).map_err(|why| AdapterError::Garbage {
            op: "state".to_owned(),
            got: pattern::short(&json!(why)),
            expected: "a state with valid `members`, `entries` and `counters`".to_owned(),
        })
    }

    /// Reads the keys for which the model expects something new, and the digest if the store
    /// changed.
    pub(super) fn read_changes(&mut self) -> Flow {
        let Changes { keys, has_new_digest } = self.reads.update(&self.model);
        let stride = keys.len().div_ceil(MAX_READS);
        for (place, key) in keys.iter().enumerate() {
            // Only a read shows whether a registration is hidden. The state shows all other
            // entries.
            let is_registration = self.model.entries().get(key).is_some_and(|it| it.registered);
            if is_registration || place % stride == 0 {
                self.get(key)?;
            }
        }

        if has_new_digest && self.has_digest {
            match self.ask("digest", json!({"prefix": ""})) {
                Err(error) if error.is_unknown_op() => self.has_digest = false,
                response => self.model.check_digest(response?["digest"].as_str())?,
            }
        }
        Ok(())
    }

    /// A registration can also be shown or hidden wrongly while the model expects no change.
    pub(super) fn reread_registrations(&mut self) -> Flow {
        let mut keys = Vec::new();
        for (key, entry) in self.model.entries() {
            if entry.registered && entry.source_node != self.node_id {
                keys.push(key);
            }
        }

        if keys.len() > MAX_REREADS {
            let first = self.rereads % keys.len();
            keys.rotate_left(first);
            self.rereads += MAX_REREADS;
        }

        let keys = Vec::from_iter(keys.into_iter().take(MAX_REREADS).cloned());
        keys.iter().try_for_each(|key| self.get(key))
    }

    /// Reads a key and lets the model check the result, unless the key was just read.
    fn get(&mut self, key: &str) -> Flow {
        // The model learns of a pause only with the next step.
        if !self.is_paused && self.just_read.insert(key.to_owned()) {
            let response = self.ask("get", json!({"key": key}))?;
            self.model.check_read((self.mono, self.peers.wall), key, &response["entry"])?;
        }
        Ok(())
    }
}
