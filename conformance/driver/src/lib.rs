//! The part of the suite that runs for each request to an adapter.
//!
//! This code is a separate crate so that the dev profile can optimize it without optimizing the
//! whole suite. The crate is internal, and `conformance` re-exports its modules.
//!
//! The modules form layers, lowest first. Each module imports only from the modules before it.
//!
//! | module | contents |
//! |---|---|
//! | [`text`] | shortens and serializes the text of requests and responses |
//! | [`verdict`] | how a test case ends |
//! | [`notation`] | the lines in which reports show the steps of a test case |
//! | [`journal`] | collects the steps of a test case |
//! | [`blame`] | traces an invalid entry back to the datagram from which a node accepted it |
//! | [`checks`] | the assertions of test cases, and which requirements they checked |
//! | [`adapter`] | the adapter protocol, and the Rust node's adapter |
//! | [`virtual_time`] | runs the nodes of an adapter in virtual time |
#![forbid(unsafe_code)]

use conformance_oracle::{self as oracle, spec, trace};

pub mod adapter;
pub mod blame;
pub mod checks;
pub mod journal;
pub mod notation;
pub mod text;
pub mod verdict;
pub mod virtual_time;
