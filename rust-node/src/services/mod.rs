//! What DNS, `/targets` and `follow` agree on about services.

mod address;

pub(crate) use address::address;
