//! Uses every public item of the Rust library as a program would, including exhaustive matches and
//! struct literals. A change that does not compile here breaks the programs of users too.

mod closed_types;
mod diagnostics;
mod keys;
mod leases;
mod machine;
mod node;
mod stopping;
mod traits;
mod wire;
