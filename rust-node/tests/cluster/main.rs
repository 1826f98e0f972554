//! What only the Rust machine does in a cluster, in virtual time. The scenarios for all three
//! libraries are in `conformance/cluster-tests`.

mod diagnostics;
mod leases;
