//! *Stray* journals, which a starting node does not replay because its snapshot does not lead to
//! them.
//!
//! Usually a snapshot has replaced such a journal just before a crash. But after a rollback to a
//! release without journals, or a failed first snapshot, the journal may hold the only copy of a
//! write. Replaying it could undo later writes, so the node sets it aside for the operator.

use std::collections::HashMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use super::chain::{Chain, numbers_in, path_of, read_lines};
use super::error::StateError;
use super::lookup::{free_name, list};
use crate::wire::Entry;

/// The start of a set-aside journal's name. No release replays or deletes such a file.
const SET_ASIDE: &str = "set-aside-journal.";

pub(super) struct Stray {
    number: u64,
    /// Whether the journal may hold an entry that is newer than the restored state.
    is_precious: bool,
}

/// The journals outside of the chain from which these entries were restored.
pub(super) fn find(
    directory: &Path,
    chain: &Chain,
    restored: &[Arc<Entry>],
) -> Result<Vec<Stray>, StateError> {
    let mut numbers = numbers_in(directory)?;
    numbers.retain(|number| !chain.numbers.contains(number));
    let examine = |number| {
        let lines = read_lines(&path_of(directory, number)).ok();
        Stray { number, is_precious: lines.is_none_or(|lines| has_newer_entry(&lines, restored)) }
    };
    Ok(numbers.into_iter().map(examine).collect())
}

fn has_newer_entry(lines: &[Entry], restored: &[Arc<Entry>]) -> bool {
    // The last line of a key counts, as in a replay.
    let mut newer: HashMap<_, _> = lines.iter().map(|line| (line.key.as_str(), line)).collect();
    for held in restored {
        if newer.get(held.key.as_str()).is_some_and(|line| !line.beats(held)) {
            newer.remove(held.key.as_str());
        }
    }
    newer.values().any(|line| !line.registered)
}

/// Renames the precious strays, and deletes the rest. Returns those for which that has failed.
pub(super) fn clear_away(directory: &Path, strays: Vec<Stray>) -> Vec<Stray> {
    let mut remaining = Vec::new();
    for stray in strays {
        let path = path_of(directory, stray.number);
        let cleared = if stray.is_precious {
            let name = free_name(&directory.join(format!("{SET_ASIDE}{}", stray.number)));
            name.and_then(|name| fs::rename(path, name))
        } else {
            fs::remove_file(path)
        };
        if cleared.is_err() {
            remaining.push(stray);
        }
    }
    remaining
}

/// Makes a chain continue beyond the strays, so that it neither overwrites nor reaches one of them.
pub(super) fn avoid(chain: &mut Chain, strays: &[Stray]) {
    if let Some(last) = strays.last().filter(|last| last.number >= chain.next) {
        chain.next = last.number + 2;
        chain.is_chained = false;
    }
}

/// Warns of each journal that was set aside, and of each precious stray.
pub(super) fn warn(directory: &Path, strays: &[Stray]) -> Result<(), StateError> {
    let files = list(directory)?.into_iter();
    let set_aside = files.filter(|file| file.file_name().to_string_lossy().starts_with(SET_ASIDE));
    let precious = strays.iter().filter(|stray| stray.is_precious);
    let precious = precious.map(|stray| path_of(directory, stray.number));

    for path in set_aside.map(|file| file.path()).chain(precious) {
        tracing::warn!(
            "{} may hold the only copy of some writes, which this node has not restored; each line \
             is an entry in JSON, so repeat the writes that you still need, and then delete the file",
            path.display()
        );
    }
    Ok(())
}
