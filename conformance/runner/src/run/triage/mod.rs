//! Decides how a failure counts: as a violation, as another requirement's violation, as a known
//! failure, or not at all.
//!
//! These are all stages that can change a failure, in their order. They are not one function,
//! because some need a live node, and some need all outcomes. Those that belong to the harness, or
//! that complete an outcome, are in other modules.
//!
//! During a test case:
//!
//! 1. `conformance_driver::accepted_input` blames the rule of an invalid datagram that the node has
//!    accepted.
//! 2. `crate::udp::reporters` blames that rule for an invalid reply to such a datagram.
//! 3. `crate::udp::timeline::interference` excuses what the node's own keys or metadata explain.
//!
//! After an attempt:
//!
//! 4. [`attempt`] gives an attempt over UDP its verdict, and says how far to trust it.
//! 5. [`precondition`] traces a failure to a rule that the test case relies on.
//! 6. `run::case` skips a failure that belongs to an unclaimed profile.
//! 7. `run::outcome::findings` chooses the verdict among the findings of the model.
//! 8. [`known_failures`] marks a listed failure, and settles the list after the last test case.
//!
//! Between attempts:
//!
//! 9. [`retry`] accepts an attempt, or asks for another.
//!
//! After the last test case:
//!
//! 10. `run::udp::hangs` fails a test case whose first node has stayed silent.
//! 11. `run::udp::crashes` fails a test case for each crash that no outcome shows.

pub(super) mod attempt;
pub(super) mod known_failures;
pub(super) mod precondition;
pub(super) mod retry;
