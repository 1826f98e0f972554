//! Chapter 8 (`SYN`): how two stores become equal.

pub(crate) mod digests;
pub(crate) mod exchanges;
pub(crate) mod whole_stores;
