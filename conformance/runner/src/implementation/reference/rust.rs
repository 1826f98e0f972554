//! The Rust reference node. It is part of the suite's binary, so it needs no build of its own and
//! is available in an installed suite too.

use crate::implementation::cargo;

/// The first argument that makes the suite's binary act as `mumbai-gossip`.
pub const REFERENCE_NODE_COMMAND: &str = "reference-node";

/// Returns the words that stand for the `mumbai-gossip` binary.
pub(super) fn program() -> Result<Vec<String>, String> {
    let suite = cargo::suite_binary()
        .map_err(|error| format!("cannot find the suite's own binary: {error}"))?;
    Ok(vec![suite.display().to_string(), REFERENCE_NODE_COMMAND.to_owned()])
}
