//! The Rust reference node. It is part of the suite's binary, so it needs no build of its own and
//! is available in an installed suite too.

use std::path::PathBuf;

use crate::implementation::build;

/// The first argument that makes the suite's binary act as `mumbai-gossip`.
pub const REFERENCE_NODE_COMMAND: &str = "reference-node";

const SUITE: &str = "mumbai-conformance";

/// Returns the words that stand for the `mumbai-gossip` binary.
pub(super) fn program() -> Result<Vec<String>, String> {
    Ok(vec![suite_binary()?.display().to_string(), REFERENCE_NODE_COMMAND.to_owned()])
}

/// Returns this process's binary, unless this process is a test.
fn suite_binary() -> Result<PathBuf, String> {
    let own = std::env::current_exe()
        .map_err(|error| format!("cannot find the suite's own binary: {error}"))?;
    if !own.parent().is_some_and(|directory| directory.ends_with("deps")) {
        return Ok(own);
    }
    if let Some(named_by_cargo) = std::env::var_os(format!("CARGO_BIN_EXE_{SUITE}")) {
        return Ok(named_by_cargo.into());
    }
    let directory = build::profile_directory().map_err(|error| error.to_string())?;
    let binary = directory.join(format!("{SUITE}{}", std::env::consts::EXE_SUFFIX));
    if binary.is_file() {
        Ok(binary)
    } else {
        Err(format!("{} does not exist; run `cargo build -p conformance`", binary.display()))
    }
}
