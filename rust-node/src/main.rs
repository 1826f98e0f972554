//! The `mumbai-gossip` binary.
#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    mumbai_gossip::agent::main(std::env::args_os())
}
