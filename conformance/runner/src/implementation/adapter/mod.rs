//! The adapter protocol of `conformance/ADAPTER.md`: calls an implementation without a network.

pub mod diagnosis;
#[cfg(feature = "jni")]
pub mod jni;
mod lines;
pub mod mixed;
pub mod preflight;
pub mod stdio;

pub(crate) use conformance_driver::adapter::fields;
pub use conformance_driver::adapter::prefetch;
pub use conformance_driver::adapter::{
    Adapter, AdapterError, TimeLimit, envelope, in_process, recording,
};
