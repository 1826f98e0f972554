//! The suite as a peer of node processes: UDP sockets that answer probes, send what a case wants,
//! and record everything.
//!
//! Outside a timeline, a node may be 0.75 gossip intervals late with SUSPECT and DEAD, and up to
//! two intervals with other timers. The other tolerances stand beside the code that applies them:
//!
//! | Limit | Source |
//! |---|---|
//! | How long a node may take to handle a datagram | `udp/order.rs` |
//! | How late a timeline may be | `udp/timeline/clock.rs`, `udp/timeline/player/` |
//! | Which stall of the suite discards an attempt | `run/triage/attempt.rs` |
//! | How many attempts a case gets | `run/triage/retry.rs`, `run/udp/timelines.rs` |
//! | Which exit is a crash | `implementation/node/exit.rs` |

pub(crate) mod blockers;
mod checker;
mod datagram_log;
mod harness;
mod nodes;
mod order;
mod pacer;
mod peer;
mod probe_types;
mod reporters;
pub mod smoke;
pub(crate) mod timeline;
mod timeouts;

pub use datagram_log::{DatagramLog, TrafficCheckers};
pub use harness::UdpHarness;
pub use harness::attempt::Attempt;
pub(crate) use harness::attempt::Obstacle;
pub(crate) use harness::{can_send_from, crashed_at_start, unsupported_start};
pub(crate) use nodes::{EXIT_TIME, unanswered_prober};
pub use nodes::{Node, Nodes};
pub use pacer::Pacer;
pub use peer::{Behaviour, LOCALHOST, ReceivedDatagram, UdpPeer};
pub(crate) use probe_types::{PROBE_TYPES_CASE, check_probe_types, excused_if_members_get_pings};
pub use timeouts::{Timeout, slowdown};
