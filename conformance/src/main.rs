//! The `mumbai-conformance` binary.
#![forbid(unsafe_code)]

use std::process::ExitCode;

use conformance_allocator as _;
use conformance_runner::implementation::reference::REFERENCE_NODE_COMMAND;

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    if arguments.next().is_some_and(|first| first == REFERENCE_NODE_COMMAND) {
        return mumbai_gossip::cli::main(["mumbai-gossip".into()].into_iter().chain(arguments));
    }

    conformance_runner::cli::main()
}
