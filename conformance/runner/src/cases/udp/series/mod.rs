//! Series of cases that apply one procedure to the requirements of several chapters.

pub(crate) mod basic_messages;
pub(crate) mod defaults;
pub(crate) mod deployments;
pub(crate) mod operations;
pub(crate) mod timelines;
pub(crate) mod vectors;
