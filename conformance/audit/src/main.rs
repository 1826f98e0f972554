//! The `conformance-audit` binary.
#![forbid(unsafe_code)]

use std::process::ExitCode;

use clap::Parser;
use conformance_allocator as _;
use conformance_audit::command::{self, Audit};
use conformance_runner::cli;

fn main() -> ExitCode {
    cli::conclude(env!("CARGO_BIN_NAME"), command::main(&Audit::parse()))
}
