//! The specification: the oracle's model of it, and the texts that the `spec` command prints.

pub use conformance_oracle::spec::{fixtures, groups, message, parameters, requirements, versions};

pub(crate) mod awkward;
pub(crate) mod limits;
pub(crate) mod profiles;
pub(crate) mod settings;
pub mod texts;
