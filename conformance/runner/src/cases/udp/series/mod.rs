//! Series of cases that apply one procedure to the requirements of several chapters.
//!
//! | id | file |
//! |---|---|
//! | `…/plain-ping`, `…/plain-pong`, `…/plain-sync`, `…/plain-gossip` | `basic_messages.rs` |
//! | `…/default-*` | `defaults.rs` |
//! | `…/datagrams`, `…/next-datagram` | `vectors/mod.rs` |
//! | `…/generated-messages` | `operations/mod.rs` |
//! | `…/busy-node` | `operations/busy.rs` |
//! | `…/over-udp` | `timelines.rs`, or `vectors/mod.rs` for one decode or merge vector |
//! | `…/ipv6`, `…/wildcard`, `…/swapped-link` and other deployments | `deployments/mod.rs` |
//!
//! The cases that send the vectors of digests and of version 0 are in their chapters.

pub(crate) mod basic_messages;
pub(crate) mod defaults;
pub(crate) mod deployments;
pub(crate) mod operations;
pub(crate) mod timelines;
pub(crate) mod vectors;
