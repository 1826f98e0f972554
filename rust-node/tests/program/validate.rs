//! Checking settings without starting a node.

use std::fs;
use std::net::UdpSocket;

use serde_json::{Value, json};

use crate::process::program;

#[test]
fn valid_settings_are_printed_without_secrets_and_without_using_the_port_or_the_directory() {
    let (taken, folder) = (UdpSocket::bind("127.0.0.1:0").unwrap(), tempfile::tempdir().unwrap());
    let port = taken.local_addr().unwrap().port();
    let mut command = program(&["validate", "--id=a", "--http=0", "--set=k=secret"]);
    command.arg(format!("--port={port}")).arg("--state-dir=state").current_dir(&folder);
    let output = command.env("MUMBAI_GOSSIP_HTTP_TOKEN", "secret".repeat(3)).output().unwrap();
    assert!(output.status.success() && !format!("{output:?}").contains("secret"), "{output:?}");
    let shown: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(
        json!([shown["port"], shown["set"], shown["lease_ms"]]),
        json!([port, ["k"], 15_000])
    );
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
fn an_empty_state_directory_does_not_excuse_too_many_keys() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = program(&["validate", "--id=a", "--max-entries=1", "--set=a=1", "--set=b=2"]);
    let output = command.arg("--state-dir").arg(folder.path()).output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
}
