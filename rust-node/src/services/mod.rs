//! The view of services that DNS, `/targets` and `follow` share.

mod address;
mod directory;
mod isolation;

pub(crate) use address::Address;
pub(crate) use directory::{Directory, Isolation};
pub(crate) use isolation::Timeouts;
