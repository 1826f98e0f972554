//! The interop matrix: real node processes of different implementations in one cluster.
//!
//! A [`Scenario`] drives a cluster of node processes whose traffic passes through a relay that can
//! inject network faults. Each node has an observer, a scripted peer that reads the node's members
//! and store and compares them with a model. [`Runner`] runs every scenario for every cluster, and
//! [`report`] renders the resulting [`Matrix`].

mod cluster;
mod evidence;
mod model;
mod observer;
mod outcome;
mod participant;
mod relay;
pub mod report;
mod runner;
mod scenarios;

pub use outcome::{Cell, Evidence, Finding, Log, Matrix, Status, Unavailable};
pub use participant::Participant;
pub use runner::{Runner, clusters};
pub use scenarios::{SCENARIOS, Scenario};
