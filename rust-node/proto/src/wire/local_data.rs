//! The entries of a message, in version 1 and in version 0.

use alloc::sync::Arc;

use super::entry::Entry;
use super::json::Json;
use super::message::Skipped;
use super::reason::Reason;
use crate::prelude::*;

/// Reads the entries of an object and skips those that are invalid (MGP1-MSG-002).
pub(super) fn local_data(
    entries: &Json<'_>,
    skipped: &mut Vec<Skipped>,
    read: impl Fn(&str, &Json<'_>) -> Result<Arc<Entry>, Reason>,
) -> Vec<Arc<Entry>> {
    let mut valid = Vec::with_capacity(entries.as_object().map_or(0, Vec::len));
    for (key, item) in entries.as_object().into_iter().flatten() {
        match read(key, item) {
            Ok(entry) => valid.push(entry),
            Err(reason) => skipped.push(Skipped { name: key.to_string(), reason }),
        }
    }
    valid
}
