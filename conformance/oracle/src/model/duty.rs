//! The three answers to the question whether a node has to do something.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Duty {
    MustNot,
    May,
    Must,
}
