//! The interop matrix: real node processes of different implementations in one cluster.
//!
//! An [`InteropScenario`] drives a cluster of node processes whose traffic passes through a relay
//! that can inject network faults. Each node has an observer, a scripted peer that reads the node's
//! members and store and compares them with a model. A [`Lineup`] turns a scenario into an
//! [`Outcome`](crate::run::Outcome), so the scheduler, retries, known failures and reports are
//! those of `run`.

mod cluster;
mod evidence;
mod failure;
mod lineup;
mod model;
mod node;
mod observer;
mod participant;
pub mod relay;
mod scenarios;

pub use crate::run::cluster_evidence::{Blame, ClusterEvidence, NodeLog};
pub use lineup::{Lineup, combinations, initial_slowdown};
pub use participant::Participant;
pub use scenarios::{InteropScenario, SCENARIOS};

/// The start of the ids by which known failures name a scenario: `interop/SCENARIO/NAME+NAME`.
pub const ID_PREFIX: &str = crate::run::INTEROP_ID_PREFIX;
