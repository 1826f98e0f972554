//! Series of cases that apply one procedure to the requirements of several chapters.
//!
//! | id | file |
//! |---|---|
//! | `…/plain-*` | `basic_messages.rs` |
//! | `…/default-*` | `defaults.rs` |
//! | `…/datagrams`, `…/next-datagram` | `vectors/mod.rs` (`MGP1-LEG-001` is in its chapter) |
//! | `…/generated-messages` | `operations/mod.rs` |
//! | `…/busy-node` | `operations/busy.rs` |
//! | `…/over-udp` | `timelines.rs`, or `vectors/mod.rs` for one decode or merge vector |
//! | `…/ipv6`, `…/wildcard`, `…/swapped-link` and other deployments | `deployments/mod.rs` |

pub(crate) mod basic_messages;
pub(crate) mod defaults;
pub(crate) mod deployments;
pub(crate) mod operations;
pub(crate) mod timelines;
pub(crate) mod vectors;
