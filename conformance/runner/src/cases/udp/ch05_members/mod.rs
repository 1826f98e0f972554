//! Chapter 5 (`LIV` and `MSG`): probes, members and failure detection.

pub(crate) mod answers;
pub(crate) mod failure_detection;
pub(crate) mod joining;
pub(crate) mod leaving;
pub(crate) mod limits;
pub(crate) mod probes;
pub(crate) mod silent_member;
