//! Collects the steps of a test case, for a report that shows them.
//!
//! A case that is written in Rust has no script. Its harness keeps a [`Journal`] of what it does
//! instead, and the functions of this module add to the journal of the current thread. They do
//! nothing if no journal is kept, as in `simulate`.
//!
//! A vector or timeline renders its own script. Putting steps into words costs time, so it does
//! that after a pass only while [`collect`] runs on its thread.

mod inputs;
mod participants;
mod record;
pub mod seal;
pub mod wording;

use std::cell::{Cell, RefCell};
use std::mem::DropGuard;

pub use self::inputs::Input;
pub use self::participants::{Node, Peer};
pub use self::record::{Journal, WaitingLoop};
use crate::trace::Trace;

thread_local! {
    /// The steps of the case that runs on this thread, if a report wants them.
    static WANTED: RefCell<Option<Trace>> = const { RefCell::new(None) };
    /// The journal of the case that runs on this thread.
    static KEPT: RefCell<Option<Journal>> = const { RefCell::new(None) };
    /// Whether this thread is within [`unlisted`].
    static IS_UNLISTED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `case` with `journal` as the journal of this thread.
pub fn keep<T>(journal: &Journal, case: impl FnOnce() -> T) -> T {
    // The guard gives the thread its earlier journal back even if the case panics.
    let _restore = DropGuard::new(KEPT.replace(Some(journal.clone())), |outer| KEPT.set(outer));
    case()
}

/// Runs `work` without adding its steps to any journal. Use this for routine that another step
/// describes, such as the automatic replies of peers.
pub fn unlisted<T>(work: impl FnOnce() -> T) -> T {
    let _restore = DropGuard::new(IS_UNLISTED.replace(true), |outer| IS_UNLISTED.set(outer));
    work()
}

/// Returns whether this thread is within [`unlisted`].
pub(crate) fn is_unlisted() -> bool {
    IS_UNLISTED.get()
}

/// Runs `work` so that it adds its steps, even within [`unlisted`].
pub(crate) fn listed(work: impl FnOnce()) {
    let _restore = DropGuard::new(IS_UNLISTED.replace(false), |outer| IS_UNLISTED.set(outer));
    work();
}

/// Calls `action` with the journal of this thread, if one is kept.
pub fn with<T>(action: impl FnOnce(&Journal) -> T) -> Option<T> {
    KEPT.with_borrow(|journal| journal.as_ref().map(action))
}

/// Adds an action to the journal of this thread. `sentence` runs only if a journal is kept.
pub fn note(sentence: impl FnOnce() -> String) {
    with(|journal| journal.note(sentence()));
}

/// Runs `case`, and returns its result with the steps that it offered on this thread.
pub fn collect<T>(case: impl FnOnce() -> T) -> (T, Trace) {
    let outer = WANTED.replace(Some(Trace::default()));
    let result = case();
    (result, WANTED.replace(outer).unwrap_or_default())
}

/// Offers the whole script of a case that has passed. `render` runs only if the steps are wanted.
/// A case that is played several times keeps its last script.
pub fn offer(render: impl FnOnce() -> Trace) {
    let is_wanted = WANTED.with_borrow(Option::is_some);
    if is_wanted {
        WANTED.set(Some(render()));
    }
}
