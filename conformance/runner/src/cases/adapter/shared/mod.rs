//! Steps that the cases of several files use.

pub(crate) mod codec;
pub(crate) mod timelines;
pub(crate) mod vectors;
