//! The interpreter for tests that run Python scripts. `python3` may be too old, as it is on macOS.

use conformance::implementation::command::quote;
use conformance::implementation::reference::python_executable;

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
