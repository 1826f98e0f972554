//! The specification: requirements, parameters, messages and vectors. The files are embedded in the
//! program.

pub mod fixtures;
pub mod groups;
pub mod message;
pub mod parameters;
pub mod requirements;
pub mod versions;
