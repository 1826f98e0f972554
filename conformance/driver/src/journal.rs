//! Collects the steps of a test case that passes, for a report that shows them.
//!
//! A failure carries its own steps. Putting steps into words costs time, so a passing case does
//! that only while [`collect`] runs on its thread.

use std::cell::RefCell;

use crate::notation::Step;

thread_local! {
    /// The steps of the case that runs on this thread, if a report wants them.
    static WANTED: RefCell<Option<Vec<Step>>> = const { RefCell::new(None) };
}

/// Runs `case`, and returns its result with the steps that it offered on this thread.
pub fn collect<T>(case: impl FnOnce() -> T) -> (T, Vec<Step>) {
    let outer = WANTED.replace(Some(Vec::new()));
    let result = case();
    (result, WANTED.replace(outer).unwrap_or_default())
}

/// Offers the whole script of a case that has passed. `render` runs only if the steps are wanted.
/// A case that is played several times keeps its last script.
pub fn offer(render: impl FnOnce() -> Vec<Step>) {
    let is_wanted = WANTED.with_borrow(Option::is_some);
    if is_wanted {
        WANTED.set(Some(render()));
    }
}
