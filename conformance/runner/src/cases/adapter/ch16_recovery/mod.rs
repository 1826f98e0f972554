//! Chapter 16 (`REC`): stops, partitions and clock skew.

pub(crate) mod backlog;
pub(crate) mod clusters;
pub(crate) mod leaving;
pub(crate) mod partners;
