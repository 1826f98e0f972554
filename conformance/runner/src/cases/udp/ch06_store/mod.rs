//! Chapter 6 (`STO`): entries, registrations and the limits of the store.

pub(crate) mod entries;
pub(crate) mod extreme_options;
pub(crate) mod limits;
pub(crate) mod takeovers;
