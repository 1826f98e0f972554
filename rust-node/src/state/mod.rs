//! Stores the state from which a node continues after a restart.
//!
//! | File in the state directory | Purpose |
//! |---|---|
//! | `state.json` | The last snapshot, which `saver.rs` takes |
//! | `journal.N` | The entries that were stored since then (`journal.rs`) |
//! | `set-aside-journal.N` | A journal that was not replayed, but may be needed (`strays.rs`) |
//! | `state.json.new` | The next snapshot, while it is being written |
//! | `state.json.invalid`, `state.json.invalid.2`, … | Files that were damaged in whole or in part |
//! | `lock` | Keeps other nodes out (`lock.rs`) |

mod backlog;
mod brief_wait;
mod chain;
mod error;
mod file;
mod journal;
mod journal_queue;
mod json;
mod lock;
mod lookup;
mod saver;
mod strays;

pub(crate) use backlog::Backlog;
pub use error::StateError;
pub(crate) use file::StateFile;
#[cfg(feature = "node-cli")]
pub(crate) use file::inspect;
pub(crate) use journal::Journal;
pub(crate) use journal_queue::{JournalQueue, Progress};
pub(crate) use saver::{Save, Saver, Stage};
