//! Output that cannot be written does not look like success.
#![cfg(target_os = "linux")]

use std::fs::File;
use std::process::Command;

use conformance_runner::exit_status::INCOMPLETE;
use conformance_runner::implementation::test_paths::suite_binary;

#[test]
fn a_command_is_incomplete_if_standard_output_is_on_a_full_disk() {
    for line in ["list", "spec MGP1-LIV-020", "completions bash", "--help", "--version"] {
        let mut command = Command::new(suite_binary());
        command.args(line.split(' ')).stdout(File::create("/dev/full").unwrap());
        let output = command.output().unwrap();

        assert_eq!(output.status.code(), Some(INCOMPLETE.into()), "{line}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("standard output"), "{line}");
    }
}
