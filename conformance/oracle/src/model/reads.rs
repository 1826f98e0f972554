//! Tells which keys are worth reading again after a step.

use std::collections::BTreeMap;

use super::Model;

/// For each held key at the last update: its entry's digest, and whether readers had to see it.
#[derive(Default)]
pub struct Reads(BTreeMap<String, (u64, Option<bool>)>);

/// What has changed since the last update.
#[derive(Default)]
pub struct Changes {
    /// The keys that have another entry or another visibility, in order.
    pub keys: Vec<String>,
    /// Whether any key has another entry.
    pub has_new_digest: bool,
}

impl Reads {
    /// Catches up with the model.
    pub fn update(&mut self, model: &Model) -> Changes {
        let mut changes = Changes::default();
        for (key, entry) in model.entries() {
            let old = self.0.get(key).copied();
            let new = (entry.digest, model.is_shown(key));
            if old != Some(new) {
                changes.has_new_digest |= old.is_none_or(|(digest, _)| digest != entry.digest);
                changes.keys.push(key.clone());
                self.0.insert(key.clone(), new);
            }
        }

        if self.0.len() > model.entries().len() {
            let dropped = self.0.extract_if(.., |key, _| !model.entries().contains_key(key));
            changes.keys.extend(dropped.map(|(key, _)| key));
            changes.keys.sort();
            changes.has_new_digest = true;
        }
        changes
    }
}
