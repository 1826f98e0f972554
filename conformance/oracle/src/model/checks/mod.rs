//! The requirements, in one file for each chapter of the specification.
//!
//! A check reads the state and the node's output, and changes neither. Each chapter's function
//! `due` lists what the node has yet to do, and [`deadlines`] fails a duty that stays listed for
//! too long.
//!
//! `require!(ledger, NAME => CONDITION, expected "…", got "…")` records that the named check has
//! applied, and reports a finding unless the condition holds.

pub mod archive;
pub mod deadlines;
pub mod dissemination;
pub mod envelope;
pub mod errors;
pub mod leases;
pub mod members;
pub mod networks;
pub mod recovery;
pub mod store;
pub mod sync;
