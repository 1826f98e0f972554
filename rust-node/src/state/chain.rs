//! Finds and replays the journals that follow a snapshot. `journal.rs` describes their format.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use mumbai_gossip_proto::internal::parts;

use super::error::StateError;
use super::lookup::{list, read_text};
use crate::wire::Entry;

/// The journals that a starting node replays.
pub(super) struct Chain {
    pub(super) numbers: Vec<u64>,
    /// The journal with which the node continues.
    pub(super) next: u64,
    /// Whether the next start would replay that journal even without another snapshot.
    pub(super) is_chained: bool,
}

impl Chain {
    /// The chain of a directory whose snapshot names no journal. It starts from the time, so that
    /// no backup of an earlier snapshot names the same journal.
    pub(super) fn empty() -> Self {
        let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let next = u64::try_from(time.as_micros()).unwrap_or(0).max(1);
        Self { numbers: Vec::new(), next, is_chained: false }
    }

    /// The journals from `first` on, up to the first that is missing.
    pub(super) fn starting_at(directory: &Path, first: u64) -> Result<Self, StateError> {
        let existing = numbers_in(directory)?;
        let numbers: Vec<_> = (first..).take_while(|number| existing.contains(number)).collect();
        Ok(Self { next: first + numbers.len() as u64, numbers, is_chained: true })
    }

    /// All journals, for a directory whose snapshot is damaged.
    pub(super) fn all(directory: &Path) -> Result<Self, StateError> {
        let numbers = numbers_in(directory)?;
        let next = numbers.last().map_or_else(|| Self::empty().next, |last| last + 1);
        Ok(Self { numbers, next, is_chained: true })
    }

    /// Applies the journals to the entries of a snapshot. The last line of a key wins, whatever its
    /// timestamp, because a write after a corrected clock has a smaller one.
    pub(super) fn replay(
        &self,
        directory: &Path,
        entries: &mut Vec<Arc<Entry>>,
    ) -> Result<(), StateError> {
        let mut latest = BTreeMap::new();
        for &number in &self.numbers {
            let lines = read_lines(&path_of(directory, number))?;
            latest.extend(lines.into_iter().map(|entry| (entry.key.clone(), entry)));
        }

        entries.retain(|entry| !latest.contains_key(&entry.key));
        // A registration is not restored, and only says that the earlier entry is gone.
        entries.extend(latest.into_values().filter(|entry| !entry.registered).map(Arc::new));
        Ok(())
    }
}

/// The valid entries of a journal. A crash can tear the last line, so that causes no warning.
pub(super) fn read_lines(path: &Path) -> Result<Vec<Entry>, StateError> {
    let text = read_text(path)?.unwrap_or_default();
    let lines: Vec<_> = text.trim_ascii_end().split(|byte| *byte == b'\n').collect();

    let mut entries = Vec::new();
    let mut invalid = Vec::new();
    for (number, line) in (1..).zip(&lines) {
        match read_line(line) {
            Some(entry) => entries.push(entry),
            None if line.trim_ascii().is_empty() || number == lines.len() => {}
            None => invalid.push(number),
        }
    }

    if let Some(first) = invalid.first() {
        let path = path.display();
        let count = invalid.len();
        tracing::warn!("{path} has invalid lines: skipping {count}, starting with line {first}");
    }
    Ok(entries)
}

fn read_line(line: &[u8]) -> Option<Entry> {
    // A crash of the host can leave zero bytes after a complete line.
    let line = str::from_utf8(line).ok()?.trim_end_matches('\0');
    let [key, item] = parts(line, '{')?[..] else { return None };
    Entry::read_text(key, item).ok()
}

pub(super) fn path_of(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("journal.{number}"))
}

/// The sorted numbers of the journals in a directory. A symbolic link is not a journal.
pub(super) fn numbers_in(directory: &Path) -> Result<Vec<u64>, StateError> {
    /// A snapshot names its journal in a JSON number.
    const LIMIT: u64 = 1 << 53;

    let access = |why| StateError::unreadable(directory, why);
    let mut numbers = Vec::new();
    for file in list(directory)? {
        let name = file.file_name();
        if let Some(digits) = name.to_str().and_then(|name| name.strip_prefix("journal."))
            && let Ok(number @ 1..LIMIT) = digits.parse()
            && file.file_type().map_err(access)?.is_file()
        {
            numbers.push(number);
        }
    }
    numbers.sort_unstable();
    Ok(numbers)
}
