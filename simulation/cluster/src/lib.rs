//! A cluster in virtual time, for tests and benchmarks that know the nodes' internals.
//!
//! A [`Simulator`] runs any [`Process`]. In a [`Network`], the processes are Rust machines. In
//! `conformance/cluster-tests`, they are the nodes of the three libraries' adapters.
#![forbid(unsafe_code)]

mod machines;
mod simulator;

pub use machines::Network;
pub use simulation::clock::EPOCH;
pub use simulator::{Datagram, Host, Process, Simulator, host};
