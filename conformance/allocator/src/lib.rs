//! Selects the memory allocator of each binary that imports this crate.
//!
//! The test cases mostly build and drop small JSON values, which is slow with the system's
//! allocator. This is a crate of its own because debug builds do not optimize the suite's binary,
//! and because the suite's library must leave the choice to the programs that use it.
#![forbid(unsafe_code)]

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
