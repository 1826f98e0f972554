//! The catalog of service instances, from which DNS, `/targets` and `follow` are served.
//! `catalog/lifecycle.rs` has its transitions, and `docs/service-reference.md` has its limits.
//!
//! Every deletion looks the same, so an agent also writes a *note*: a tombstone under `.note/` that
//! names the failed instance and the cause. Every node replicates it, and no reader sees it. Agents
//! also note lost, retired and replaced hosts.
//!
//! # Rare cases
//!
//! - A failed instance shows as `deregistered` if no note can be written: its value has no address,
//!   its key and address are too long for a note, or the store is full or has too many notes.
//! - The catalog is not saved, so an agent that has restarted can lack failed instances that other
//!   agents list, and counts the age of an earlier outage from its own start. It also forgets that
//!   a service has crashed during a maintenance.
//! - An instance whose checks pass again takes its key from any other instance, so a primary and
//!   its standby can share a key. An instance that registers on the far side of a partition
//!   overwrites a maintenance value.
//! - During a real partition, retiring most of the lost hosts drops the instances of the other lost
//!   hosts too. Agents that restart together and are each other's seeds forget the other side.
//! - If only the link between two agents is broken and either restarts, they stop seeing each
//!   other's services until the link heals, because joining needs a direct answer.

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
