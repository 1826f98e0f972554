//! Tests implementations of the Mumbai Gossip Protocol and names the requirements that they break.
//!
//! This crate is internal. The suite's supported interface is its command line and its file formats.
//!
//! The modules form layers, lowest first. Each module imports only from the modules before it.
//!
//! | module | contents |
//! |---|---|
//! | [`oracle`] | reference decoder and store; a separate crate that depends on no node |
//! | [`observe`] | checks packet captures; a separate crate that depends only on the oracle |
//! | [`spec`] | requirements, parameters and golden vectors, read from the repository |
//! | [`checks`] | the assertions of test cases, and which requirements they checked |
//! | [`implementation`] | what is tested and how to reach it: adapters and node processes |
//! | [`virtual_time`] | runs the nodes of an adapter in virtual time |
//! | [`udp`] | the suite as a peer of node processes over UDP |
//! | [`cluster`] | clusters of state machines in virtual time, and what must hold in them |
//! | [`sequences`] | generated inputs for one state machine, checked by the model of the oracle |
//! | [`search`] | random schedules of faults for such clusters |
//! | [`cases`] | the test cases; each ends in a [`verdict`] |
//! | [`run`] | runs cases on implementations |
//! | [`interop`] | real processes of different implementations in one cluster |
//! | [`report`] | shows verdicts, and writes what is needed to repeat a case |
//! | [`cli`] | the command line |
//!
//! The code that runs for each request to an adapter is in the crate [`conformance_driver`], which
//! the dev profile optimizes. This crate re-exports that code as [`verdict`], [`checks`],
//! [`virtual_time`] and parts of [`implementation::adapter`].
#![forbid(unsafe_code)]

use std::sync::{Mutex, MutexGuard, PoisonError};

#[cfg(test)]
use conformance_allocator as _;
use conformance_driver::accepted_input;
use files::{read_bytes, read_text};

/// Replaces the standard macro in this crate. The standard one panics if standard error is closed,
/// as it is after `2>&1 | head`, and the panic would replace the exit status of the run.
/// Unit tests keep the standard macro, because the test harness captures only its output.
#[cfg(not(test))]
macro_rules! eprintln {
    ($($arguments:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($arguments)*);
    }};
}

pub mod cases;
pub mod cli;
pub mod cluster;
pub mod exit_status;
mod files;
pub mod implementation;
pub mod interop;
pub mod report;
mod retry_policy;
pub mod run;
pub mod search;
pub mod sequences;
pub mod spec;
mod text;
pub mod udp;
mod warnings;

/// The assertions of test cases, and the record of which requirements they checked.
pub mod checks {
    pub(crate) use conformance_driver::checks::*;
    pub use conformance_driver::checks::{
        CheckedRequirements, Evidence, Expectation, expect, expect_no_mismatch, record,
    };
}

pub use conformance_driver::{journal, notation, verdict, virtual_time};
pub use conformance_observe as observe;
pub use conformance_oracle::{self as oracle, trace};

/// Locks, also after another thread has panicked with the lock.
pub fn lock<T: ?Sized>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
