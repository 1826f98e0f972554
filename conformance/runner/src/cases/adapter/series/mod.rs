//! Series of cases that apply one procedure to the requirements of several chapters.
//!
//! - `codec_vectors.rs`: `MGP1-MSG-001/plain-*`, and the decode, encode, legacy and keys vectors
//! - `state_vectors.rs`: the merge, timeline and digest vectors (search `fixtures/v1` for the id)
//! - `generated.rs`: `*/generated` and `MGP1-ERR-001/damaged`
//! - `last_byte.rs`: `*/last-byte*`
//! - `at_scale/`: `*/at-scale`
//! - `sequences.rs`: `MGP1-ERR-004/sequence-*`

pub(crate) mod at_scale;
pub(crate) mod codec_vectors;
pub(crate) mod generated;
pub(crate) mod last_byte;
pub(crate) mod sequences;
pub(crate) mod state_vectors;
