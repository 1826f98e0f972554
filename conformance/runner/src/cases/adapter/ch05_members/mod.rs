//! Chapter 5 (`LIV` and `MSG`): probes, members and failure detection.

pub(crate) mod clusters;
pub(crate) mod pauses;
pub(crate) mod single_node;
