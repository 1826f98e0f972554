//! The paths that the repository's tests need. Each function panics unless Cargo has started the test.
//!
//! Tests use these functions instead of `env!`, whose paths lead from a copied checkout back to the
//! original.

use std::path::PathBuf;

use super::cargo;

const ADVICE: &str = "start the tests through Cargo, in a checkout";

/// Returns the absolute form of a path that is relative to the root of the checkout.
pub fn in_checkout(path: &str) -> String {
    cargo::workspace().expect(ADVICE).join(path).display().to_string()
}

/// Returns the suite's binary, which Cargo has built for this integration test.
pub fn suite_binary() -> String {
    find_suite_binary().unwrap_or_else(|problem| panic!("{problem}"))
}

/// Like [`suite_binary`], but returns the problem instead of panicking.
pub fn find_suite_binary() -> Result<String, String> {
    let [variable, in_self_tests] = cargo::BINARY_VARIABLES;
    let binary = cargo::named_binary().ok_or(format!(
        "this test needs the variables CARGO_MANIFEST_DIR and {variable} ({in_self_tests} in the \
         self-tests); {ADVICE}, and without a runner or debugger that drops them"
    ))?;
    Ok(binary.display().to_string())
}

/// Returns `tmp` in the target directory, for files that outlive a test or link to the binary.
pub fn scratch_directory() -> PathBuf {
    let binary = cargo::suite_binary().expect(ADVICE);
    let directory = binary.parent().expect(ADVICE).with_file_name("tmp");
    std::fs::create_dir_all(&directory).expect("a writable target directory");
    directory
}
