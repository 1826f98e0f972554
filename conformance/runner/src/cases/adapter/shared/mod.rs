//! Steps that the cases of several files use.

pub(crate) mod codec;
pub(crate) mod codec_scripts;
pub(crate) mod timelines;
pub(crate) mod vectors;
