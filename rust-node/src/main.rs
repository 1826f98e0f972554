//! The program `mumbai-gossip`.
#![forbid(unsafe_code)]

mod cli;
mod dns;
mod http;
mod text;

fn main() -> std::process::ExitCode {
    cli::main()
}
