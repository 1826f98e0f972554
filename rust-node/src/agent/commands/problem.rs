//! Reports a lasting problem once.

use crate::cli::terminal::report;

/// A problem that is reported when it starts or changes, rather than at every retry.
#[derive(Debug, Default)]
pub(super) struct Problem(Option<String>);

impl Problem {
    pub(super) fn report(&mut self, message: String) {
        if self.0.as_ref() != Some(&message) {
            report(&message);
            self.0 = Some(message);
        }
    }

    /// Marks the problem as solved, so that it is reported again if it returns.
    pub(super) fn clear(&mut self) {
        self.0 = None;
    }
}
