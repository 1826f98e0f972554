//! The interpreter for tests that run Python scripts. `python3` may be too old, as it is on macOS.

use std::ffi::OsString;
use std::path::Path;

use conformance_runner::implementation::command::quote;
use conformance_runner::implementation::reference::{python_executable, python_packages};
use conformance_runner::implementation::test_paths::in_checkout;

/// A script for the Python adapter that gives the wrong reason for a duplicate field.
pub const WRONG_ADAPTER: &str = r#"
import adapter, sys
class Output:
    def write(self, line): sys.stdout.buffer.write(line.replace(b'"json.duplicate"', b'"json.syntax"'))
    def flush(self): sys.stdout.flush()
adapter.serve(sys.stdin.buffer, Output())
"#;

/// Returns the command line that runs these arguments with the interpreter that the suite chose.
pub fn python(arguments: &str) -> String {
    // The test harness names a thread after its test, unless all tests share the main thread.
    if let Some(test) = std::thread::current().name().filter(|name| *name != "main") {
        let can_be_skipped = test.contains("python") || test.contains("mixed");
        assert!(can_be_skipped, "rename this test, so that `--skip python` leaves it out");
    }
    let interpreter = python_executable().unwrap_or_else(|problem| panic!("{problem}"));
    format!("{} {arguments}", quote(interpreter))
}

/// Returns the `PYTHONPATH` with which that interpreter can run the Python node, even with a key.
pub fn module_path() -> OsString {
    let node = in_checkout("python-node");
    std::env::join_paths([Path::new(&node)].into_iter().chain(python_packages())).unwrap()
}
