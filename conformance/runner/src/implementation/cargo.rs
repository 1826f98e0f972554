//! Finds the workspace that this process belongs to, and the suite's binary in that workspace.
//!
//! Cargo does not recompile a checkout that was copied, or that it reaches through a link. A path
//! from compile time can therefore lead to another checkout, so it is only the last resort.
//!
//! Only what the Cargo book documents is used here: the environment of `cargo run` and `cargo test`,
//! and the places of final binaries. The place of a test binary is internal, and has changed before.

use std::env;
use std::path::{Path, PathBuf};

/// The variables in which Cargo names the suite's binary to an integration test. The package
/// `conformance-self-tests` builds the copy.
pub(super) const BINARY_VARIABLES: [&str; 2] =
    ["CARGO_BIN_EXE_mumbai-conformance", "CARGO_BIN_EXE_mumbai-conformance-copy"];

/// Returns the workspace in which Cargo has started this process, or else the workspace whose build
/// holds this binary. An installed suite has neither.
pub(super) fn workspace() -> Option<PathBuf> {
    running_workspace().or_else(workspace_of_binary)
}

/// Returns the workspace in which Cargo runs or tests one of the suite's packages. Another project's
/// Cargo names a package of that project.
pub(crate) fn running_workspace() -> Option<PathBuf> {
    workspace_of_package(Path::new(&env::var_os("CARGO_MANIFEST_DIR")?))
}

fn workspace_of_binary() -> Option<PathBuf> {
    let output = output_directory()?;
    // The binary is in `target/PROFILE` or in `target/TRIPLE/PROFILE`.
    let target = output.ancestors().take(3).find(|directory| directory.ends_with("target"));
    match target.and_then(Path::parent) {
        Some(root) if is_suite_directory(&root.join("conformance")) => Some(root.to_owned()),
        // A target directory in another place does not tell which checkout it belongs to.
        _ => workspace_of_package(Path::new(env!("CARGO_MANIFEST_DIR"))),
    }
}

/// The suite's packages are in the directory `conformance`, or directly below it.
fn workspace_of_package(package: &Path) -> Option<PathBuf> {
    let package = package.canonicalize().ok()?;
    let suite = package.ancestors().take(2).find(|directory| is_suite_directory(directory))?;
    suite.parent().map(Path::to_owned)
}

fn is_suite_directory(directory: &Path) -> bool {
    directory.join("untestable.toml").is_file()
}

/// Returns the suite's binary, which is this program unless Cargo names another.
pub(super) fn suite_binary() -> std::io::Result<PathBuf> {
    named_binary().map_or_else(env::current_exe, Ok)
}

/// Returns the binary that Cargo names to an integration test of the suite.
pub(super) fn named_binary() -> Option<PathBuf> {
    running_workspace().and(BINARY_VARIABLES.into_iter().find_map(env::var_os)).map(PathBuf::from)
}

/// Returns the directory of the suite's binary, such as `target/debug`, if Cargo put the binary there.
pub(super) fn output_directory() -> Option<PathBuf> {
    if cfg!(test) {
        // Cargo does not tell a unit test where the suite's binary is, so assume the usual place.
        let target = env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
        return Some(running_workspace()?.join(target).join("debug"));
    }

    // The audit's tests know only the audit's binary, which is beside the suite's.
    let audit = running_workspace().and(env::var_os("CARGO_BIN_EXE_conformance-audit"));
    let binary = audit.map(PathBuf::from).or_else(|| suite_binary().ok())?;
    let directory = binary.parent()?;
    // `cargo build` writes a dep-info file beside a binary of any profile, but `cargo test` does not.
    let is_cargos = binary.with_extension("d").is_file()
        || directory.ends_with("debug")
        || directory.ends_with("release");
    is_cargos.then(|| directory.to_owned())
}
