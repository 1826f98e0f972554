//! Chapter 4 (`ENV`): the fields that every message has.

pub(crate) mod awkward_datagrams;
pub(crate) mod fields;
pub(crate) mod invalid_options;
