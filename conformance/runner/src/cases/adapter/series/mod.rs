//! Series of cases that apply one procedure to the requirements of several chapters.

pub(crate) mod codec_vectors;
pub(crate) mod generated;
pub(crate) mod last_byte;
pub(crate) mod sequences;
pub(crate) mod state_vectors;
