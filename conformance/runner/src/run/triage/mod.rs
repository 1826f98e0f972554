//! Decides how a failure counts: as a violation, as another requirement's violation, as a known
//! failure, or not at all.
//!
//! While a test case runs, three places decide what its failure is:
//!
//! 1. `conformance_driver::accepted_input` blames the rule of an invalid datagram that the node has
//!    accepted.
//! 2. `crate::udp::reporters` blames that rule for an invalid reply to such a datagram.
//! 3. `crate::udp::timeline::interference` excuses what the node's own keys or metadata explain.
//!
//! [`attempt`] then gives an attempt over UDP its verdict, and [`precondition`] does so for a case
//! through an adapter. [`retry`] accepts an attempt, or asks for another. From then on, only the
//! [stages](super::Stage) of [`Outcome::revise`](super::Outcome::revise) change a verdict.
//! [`known_failures`] says whether a failure is expected.

pub(super) mod attempt;
pub(super) mod known_failures;
pub(super) mod precondition;
pub(super) mod retry;
