//! Chapter 7 (`DIS`): which members get a GOSSIP, when, and with what.

pub(crate) mod broadcasts;
pub(crate) mod flood;
pub(crate) mod heartbeats;
pub(crate) mod periodic_gossip;
