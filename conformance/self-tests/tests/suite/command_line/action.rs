//! The scripts of the GitHub action.

use std::process::Command;

use conformance::implementation::test_paths::{in_checkout, suite_binary};

use super::{EXIT_ERROR, EXIT_OK, EXIT_USAGE, Job, NODE, expect};

#[test]
fn the_action_never_shows_the_summary_of_an_earlier_step() {
    let job = Job::new();
    std::fs::create_dir(job.0.path().join("reports")).unwrap();
    job.script("reports/summary.md", "### Mumbai Gossip: conformant");
    std::os::unix::fs::symlink(suite_binary(), job.0.path().join("mumbai-conformance")).unwrap();

    let directory = job.0.path().display();
    let mut action = Command::new("bash");
    action.arg(in_checkout(".github/action/run.sh"));
    action.env_clear().env("PATH", format!("{directory}:{}", std::env::var("PATH").unwrap()));
    action.envs([("WIRE", NODE[1]), ("CASES", "no-such-case"), ("REPORTS", "reports")]);

    expect(action.env("GITHUB_STEP_SUMMARY", "summary").current_dir(job.0.path()), EXIT_USAGE);
    assert!(job.read("summary").starts_with("### Mumbai Gossip: no verdict"));
    assert!(!job.0.path().join("reports/summary.md").exists());
}

#[test]
fn the_action_passes_on_its_switches_and_warns_about_a_value_that_is_not_boolean() {
    let job = Job::new();
    job.script("mumbai-conformance", "#!/bin/sh\necho \"$@\" >arguments\n");

    let mut action = Command::new("bash");
    action.arg(in_checkout(".github/action/run.sh"));
    action.env_clear().env("PATH", format!(".:{}", std::env::var("PATH").unwrap()));
    action.envs([("WIRE", NODE[1]), ("STRICT", "true"), ("FAIL_ON_RETRY", "true")]);

    assert!(!expect(action.current_dir(job.0.path()), EXIT_OK).contains("::warning::"));
    assert!(job.read("arguments").contains(" --strict --fail-on-retry "));

    assert!(expect(action.env("STRICT", "yes"), EXIT_OK).starts_with("::warning::'strict' is off"));
}

#[test]
fn the_action_builds_with_another_toolchain_only_if_the_pinned_one_is_too_old() {
    let job = Job::new();
    std::fs::create_dir_all(job.0.path().join("mumbai-conformance/bin")).unwrap();
    job.script("mumbai-conformance/bin/mumbai-conformance", "#!/bin/sh\n");
    job.script("cargo", "#!/bin/sh\necho cargo ${RUSTUP_TOOLCHAIN:-$PINNED}\n");
    job.script("rustup", "#!/bin/sh\nprintf '%s\\n' $INSTALLED\n");

    let root = &in_checkout(".");
    for (pinned, installed, status, start_of_output) in [
        ("1.80.0", "1.80.0 1.300.0", EXIT_OK, "cargo 1.300.0"),
        ("1.200.0", "1.300.0 1.200.0", EXIT_OK, "cargo 1.200.0"),
        ("1.80.0", "1.80.0", EXIT_ERROR, "::error::building the suite needs Rust 1."),
    ] {
        let mut action = Command::new("bash");
        action.arg(format!("{root}/.github/action/install.sh")).current_dir(job.0.path());
        action.env_clear().env("PATH", format!(".:{}", std::env::var("PATH").unwrap()));
        action.envs([("GITHUB_ACTION_PATH", root.as_str()), ("RUNNER_TEMP", ".")]);

        let text = expect(action.envs([("PINNED", pinned), ("INSTALLED", installed)]), status);
        assert!(text.starts_with(start_of_output), "{text}");
    }
}
