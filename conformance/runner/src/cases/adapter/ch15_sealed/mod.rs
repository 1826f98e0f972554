//! Chapter 15 (`SEA`): nodes with encryption keys.

pub(crate) mod clusters;
pub(crate) mod limits;
