//! Checking settings without starting a node.

use std::fs;
use std::net::UdpSocket;
use std::time::UNIX_EPOCH;

use serde_json::{Value, json};

use crate::process::program;

/// A state with one valid and one invalid entry.
const STATE: &str = r#"{"cluster":"","members":[],"updated":5,"version":1,
    "entries":{"bad":5,"k":{"sourceNode":"a","timestamp":5,"value":1}}}"#;

#[test]
fn valid_settings_are_printed_without_secrets_and_without_using_the_port_or_the_directory() {
    let taken = UdpSocket::bind("127.0.0.1:0").unwrap();
    let folder = tempfile::tempdir().unwrap();
    let port = taken.local_addr().unwrap().port();

    let mut command = program(&["validate", "--id=a", "--http=0", "--set=k=secret"]);
    command.arg(format!("--port={port}")).arg("--state-dir=state").current_dir(&folder);
    let output = command.env("MUMBAI_GOSSIP_HTTP_TOKEN", "5ec2e700".repeat(8)).output().unwrap();

    assert!(output.status.success(), "{output:?}");
    assert!(!format!("{output:?}").contains("secret"), "{output:?}");
    assert!(!format!("{output:?}").contains("5ec2e7"), "{output:?}");
    let shown: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(shown["port"], port);
    assert_eq!(shown["set"], json!(["k"]));
    assert_eq!(shown["lease_ms"], 15_000);
    assert!(!folder.path().join("state").exists());
}

#[test]
fn invalid_settings_get_the_error_and_the_status_of_run() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("state.json"), r#"{"version":2}"#).unwrap();
    let later = format!("--state-dir={}", folder.path().display());
    let large = format!("--register=k={}", "x".repeat(570));

    for flag in [
        "--host=0.0.0.0",
        "--fanout=0",
        "--seed=x",
        "--key-file=~/none",
        "--plain=send",
        "--http=x",
        &later,
        &large,
    ] {
        let [checked, run] = ["validate", "run"]
            .map(|name| program(&[name, "--id=a", "--log=off", flag]).output().unwrap());
        assert_eq!(checked, run, "{flag}");
    }
}

#[test]
fn listening_beyond_loopback_needs_a_key_or_the_opt_out() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("keys"), "1".repeat(64)).unwrap();
    fs::write(folder.path().join("open.toml"), "allow_unencrypted = true").unwrap();
    let output = |name, flags: &[&str]| {
        let mut command = program(&[name, "--id=a", "--advertise=127.0.0.1"]);
        command.args(flags).current_dir(&folder).output().unwrap()
    };

    for host in ["0.0.0.0", "::", "192.0.2.1"] {
        for name in ["validate", "run"] {
            let refused = output(name, &["--host", host]);
            let error = String::from_utf8(refused.stderr).unwrap();
            assert_eq!(refused.status.code(), Some(2), "{error}");
            assert!(error.contains(&format!("listen on {host} without an encryption")), "{error}");
        }
    }

    for flags in [
        &["--host=0.0.0.0", "--allow-unencrypted"][..],
        &["--host=0.0.0.0", "--config=open.toml"],
        &["--host=0.0.0.0", "--key-file=keys", "--plain=send"],
        &["--allow-unencrypted", "--key-file=keys"],
        &["--host=localhost"],
        &["--host=127.0.0.2"],
        &["--host=::ffff:127.0.0.1"],
    ] {
        assert!(output("validate", flags).status.success(), "{flags:?}");
    }
}

#[cfg(unix)]
#[test]
fn a_state_directory_that_cannot_be_created_or_is_full_gets_the_error_of_run() {
    let folder = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink("nowhere", folder.path().join("dangling")).unwrap();
    fs::write(folder.path().join("state.json"), STATE).unwrap();

    for directory in ["dangling", "dangling/below", "state.json", "state.json/below", "."] {
        let [checked, run] = ["validate", "run"].map(|name| {
            let mut command = program(&[name, "--id=a", "--log=off", "--max-entries=1"]);
            command.args(["--set=new=1", "--state-dir", directory]);
            command.current_dir(&folder).output().unwrap()
        });
        assert_eq!(checked, run, "{directory}");
    }
}

#[test]
fn the_files_get_the_warnings_of_run_and_stay_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name| folder.path().join(name);
    fs::write(path("keys"), format!("{} # retired {}", "0".repeat(64), "1".repeat(64))).unwrap();
    fs::write(path("state.json"), STATE).unwrap();
    fs::File::create(path("lock")).unwrap().set_modified(UNIX_EPOCH).unwrap();

    let mut command = program(&["validate", "--id=a", "--key-file=keys", "--state-dir=."]);
    let log = String::from_utf8(command.current_dir(&folder).output().unwrap().stderr).unwrap();
    for warning in ["has a key in its comment", "has invalid entries", "this node was down for"] {
        assert!(log.contains(warning), "{log}");
    }

    assert_eq!(fs::read_dir(&folder).unwrap().count(), 3);
    assert_eq!(fs::read_to_string(path("state.json")).unwrap(), STATE);
    assert_eq!(fs::metadata(path("lock")).unwrap().modified().unwrap(), UNIX_EPOCH);
}

#[test]
fn an_empty_state_directory_does_not_excuse_too_many_keys() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = program(&["validate", "--id=a", "--max-entries=1", "--set=a=1", "--set=b=2"]);
    let output = command.arg("--state-dir").arg(folder.path()).output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
}
