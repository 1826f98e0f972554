//! What a cluster guarantees, in virtual time. `../../README.md` explains how to add a scenario.

mod archive;
mod bursts;
mod encryption;
mod flushes;
mod forgery;
mod founding;
mod histories;
mod large_cluster;
mod leases;
mod load_waits;
mod losses;
mod membership;
mod readiness;
mod registrations;
mod reports;
mod restarts;
mod startup;
mod stops;
mod stores;
mod support;

use conformance_allocator as _;
