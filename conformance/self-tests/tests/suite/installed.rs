//! The suite's binary knows whether it belongs to a checkout, wherever Cargo puts its own files.

use std::path::Path;
use std::process::Command;

use conformance_runner::implementation::test_paths::{
    in_checkout, scratch_directory, suite_binary,
};

use crate::python::{WRONG_ADAPTER, python};

/// Puts the suite alone into a new directory, and returns a command that this Cargo has not started.
fn suite_in(directory: &Path) -> Command {
    let binary = directory.join(format!("mumbai-conformance{}", std::env::consts::EXE_SUFFIX));
    std::fs::create_dir_all(directory).unwrap();

    // A link cannot cross file systems. `cp` leaves no open file that another test's child could inherit.
    if std::fs::hard_link(suite_binary(), &binary).is_err() {
        assert!(Command::new("cp").arg(suite_binary()).arg(&binary).status().unwrap().success());
    }

    let mut command = Command::new(binary);
    command.current_dir(directory).env_remove("CARGO_MANIFEST_DIR");
    command.env_remove("MUMBAI_CONFORMANCE_CHECKOUT");
    command
}

fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in(scratch_directory()).unwrap()
}

/// Runs one vector on the Python node, which only a checkout has.
fn finds_the_python_node(mut suite: Command) -> bool {
    suite.args(["run", "--impl", "python", "--case", "MGP1-JSN-004/top-level"]);
    suite.output().unwrap().status.success()
}

#[test]
fn a_binary_in_the_directory_of_a_profile_finds_the_python_node() {
    let target = scratch();
    assert!(finds_the_python_node(suite_in(&target.path().join("debug"))));

    let custom = target.path().join("quick");
    let suite = suite_in(&custom);
    std::fs::write(custom.join("mumbai-conformance.d"), "").unwrap();
    assert!(finds_the_python_node(suite));
}

#[test]
fn an_installed_suite_finds_no_python_node_under_the_cargo_of_another_project() {
    let project = scratch();
    let mut suite = suite_in(&project.path().join("bin"));
    suite.env("CARGO_MANIFEST_DIR", project.path());
    assert!(!finds_the_python_node(suite));
}

/// Returns a directory that looks like a copy of the checkout, with a Python adapter that only
/// creates the file `started`.
fn copied_checkout() -> tempfile::TempDir {
    let copy = scratch();
    for (file, text) in [
        ("conformance/untestable.toml", ""),
        ("implementations/python.toml", ""),
        ("java-node/pom.xml", ""),
        ("python-node/adapter.py", "open('../started', 'w')"),
    ] {
        let file = copy.path().join(file);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, text).unwrap();
    }
    copy
}

#[test]
fn cargo_in_a_copied_checkout_tests_the_python_node_of_the_copy() {
    let copy = copied_checkout();
    let mut suite = Command::new(suite_binary());
    suite.current_dir(&copy).env("CARGO_MANIFEST_DIR", copy.path().join("conformance"));
    suite.env_remove("MUMBAI_CONFORMANCE_CHECKOUT");

    assert!(!finds_the_python_node(suite));
    assert!(copy.path().join("started").exists());
}

#[test]
fn a_binary_in_a_copied_checkout_tests_the_python_node_of_the_copy() {
    let copy = copied_checkout();
    assert!(!finds_the_python_node(suite_in(&copy.path().join("target/debug"))));
    assert!(copy.path().join("started").exists());
}

#[cfg(unix)]
#[test]
fn cargo_in_a_linked_checkout_gives_any_binary_the_python_node() {
    let directory = scratch();
    let link = directory.path().join("link");
    std::os::unix::fs::symlink(in_checkout("."), &link).unwrap();

    let mut suite = suite_in(&directory.path().join("bin"));
    suite.env("CARGO_MANIFEST_DIR", link.join("conformance"));
    assert!(finds_the_python_node(suite));
}

#[test]
fn an_installed_suite_names_itself_to_replay_a_python_node_under_the_cargo_of_another_project() {
    let project = scratch();
    let mut suite = suite_in(&project.path().join("bin"));
    suite.env("CARGO", "cargo").env("CARGO_MANIFEST_DIR", project.path());
    std::fs::write(project.path().join("bin/wrong.py"), WRONG_ADAPTER).unwrap();
    suite.env("PYTHONPATH", in_checkout("python-node"));
    suite.args(["run", "--case", "MGP1-JSN-004/top-level", "--adapter", &python("wrong.py")]);

    let report = String::from_utf8(suite.output().unwrap().stdout).unwrap();
    let replay = report.lines().find_map(|line| line.trim().strip_prefix("replay")).expect(&report);
    let words = shlex::split(replay).unwrap();
    assert_eq!(Path::new(&words[0]), suite.get_program(), "{report}");
}

#[test]
fn an_installed_suite_without_a_node_names_the_file_that_init_wrote() {
    let project = scratch();
    let error_of = |command: &str| {
        let output = suite_in(&project.path().join(command)).arg(command).output().unwrap();
        assert_eq!(output.status.code(), Some(2));
        String::from_utf8(output.stderr).unwrap()
    };

    assert!(!error_of("run").contains("my-node.toml"));
    for command in ["smoke", "interop"] {
        let directory = project.path().join(command);
        std::fs::create_dir(&directory).unwrap();
        std::fs::write(directory.join("my-node.toml"), "").unwrap();
        assert!(error_of(command).contains("--impl my-node.toml"));
    }
}
