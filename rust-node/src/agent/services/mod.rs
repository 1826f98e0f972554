//! The catalog of service instances, from which DNS, `/targets` and `follow` are served.
//! `catalog/lifecycle.rs` has its transitions, and `docs/service-reference.md` has its rare cases.
//!
//! Every deletion looks the same, so an agent also writes a *note*: a tombstone under `.note/` that
//! names the failed instance and the cause. Every node replicates it, and no reader sees it. Agents
//! also note lost, retired and replaced hosts.

mod address;
mod catalog;
mod directory;
mod instance;
mod note_index;
mod notes;
mod partition;
mod remains;
mod retirement;
mod similar_host;
mod status;
mod tracker;

pub(crate) use address::Address;
pub(crate) use catalog::Overrides;
pub(crate) use directory::{Directory, Maintenance};
pub(crate) use instance::{
    Instance, InstanceState, Retirement, dns_problem, duration_text, is_maintenance,
};
pub(crate) use notes::{Cause, Failure};
pub(crate) use partition::Timeouts;
pub(crate) use status::CheckStatus;
pub(crate) use tracker::Condition;
