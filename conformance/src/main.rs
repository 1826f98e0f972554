//! The command `conformance`.
#![forbid(unsafe_code)]

// Datagrams and requests are small JSON values: the system's allocator takes a quarter of the time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    conformance::cli::main()
}
