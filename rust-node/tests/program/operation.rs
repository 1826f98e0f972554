//! What operators of the program see: its log, and its reaction to signals.

use std::fmt::Write;
use std::fs;
use std::net::UdpSocket;

use mumbai_gossip::{Config, Node, State};
use serde_json::Value;

use crate::process::{Process, program};
use crate::{DEADLINE, until};

#[test]
fn a_seed_that_never_answers_is_a_warning() {
    // The socket stays open, so that another test's node cannot get its port and answer.
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let seed = silent.local_addr().unwrap().to_string();
    let mut process = Process::start(&["--seed", &seed, "--log-format", "json", "--log=warn"]);

    let lines = process.log_lines();
    for expected in
        [format!("waits for its seeds ({seed})"), format!("no answer from {seed}: check")]
    {
        let line: Value = serde_json::from_str(&lines.recv_timeout(DEADLINE).unwrap()).unwrap();
        assert_eq!(line["level"], "warn", "{line}");
        assert_eq!(line["node"], "b", "{line}");
        assert!(line["message"].as_str().unwrap().contains(&expected), "{line}");
        assert!(line["time"].as_str().unwrap().ends_with('Z'));
    }
}

#[test]
fn a_log_that_nobody_reads_does_not_stop_a_node() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("node.toml");
    let mut text = "log = 'debug'\n[set]\n".to_owned();
    for n in 0..3_000 {
        // The log has a line for each of these, and the pipe has room for a few hundred.
        writeln!(text, "{}-{n} = 1", "k".repeat(100)).unwrap();
    }
    fs::write(&file, text).unwrap();

    Process::start(&["--config", file.to_str().unwrap()]);
}

/// Whether a process ignores SIGHUP, as far as the system tells.
pub fn ignores_hangup(process: &str) -> bool {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));

    // The mask is in hexadecimal, and its lowest bit is SIGHUP.
    let lowest_digit = ignored.and_then(|mask| mask.chars().last()?.to_digit(16));
    lowest_digit.is_some_and(|bits| bits & 1 != 0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_leaves_on_signals() {
    let mut config = Config::new("a", "127.0.0.1:0".parse().unwrap());
    // Only a leave message makes a member DEAD before the test fails.
    config.parameters.suspect_timeout = 500_000;
    config.parameters.failure_timeout = 1_000_000;
    let a = Node::start(config).await.unwrap();
    let seed = a.local_addr().to_string();

    // These tests may run under `nohup` themselves.
    let signals =
        if ignores_hangup("self") { &["INT", "TERM"][..] } else { &["INT", "TERM", "HUP"] };
    for signal in signals {
        let mut process = Process::start(&["--seed", &seed]);
        let address = process.address;
        let is = async |state| {
            a.members().await.unwrap().get(&address).is_some_and(|member| member.state == state)
        };
        until("it is a member", async || is(State::Alive).await).await;

        process.signal(signal);
        assert!(process.child.wait().unwrap().success(), "{signal}");
        let log = process.log();
        assert!(log.contains("gossip is not encrypted"), "{log}");
        assert!(log.contains(&format!("received SIG{signal}")), "{log}");
        until("the other node knows that it has left", async || is(State::Dead).await).await;
    }
}

/// systemd starts a node again after status 1, but not after status 2.
#[test]
fn only_wrong_usage_ends_with_status_2() {
    let folder = tempfile::tempdir().unwrap();
    let state = folder.path().to_str().unwrap();
    // The node cannot write its state, as on a full disk.
    fs::create_dir(folder.path().join("state.json.new")).unwrap();

    for (flags, status, expected) in [
        (["--state-dir", state], 1, "state.json"),
        (["--advertise", "nowhere.invalid:9100"], 1, "cannot resolve `nowhere.invalid`"),
        (["--host", "nowhere.invalid"], 1, "cannot resolve `nowhere.invalid`"),
        (["--host", ""], 2, "`` is not a valid host name"),
        (["--host", "127.0.0.1:9100"], 2, "`127.0.0.1:9100` is not a valid host name"),
        (["--host", "0.0.0.0"], 2, "`0.0.0.0` cannot be a node's address"),
        (["--advertise", "a,b:9100"], 2, "`a,b` is not a valid host name"),
        (["--seed", "a,b:9100"], 2, "repeat --seed"),
        (["--seed", "a:0"], 2, "`a:0` is not a valid seed"),
        (["--http", "https://localhost:7100"], 2, "leave TLS to a proxy"),
        (["--seeds", "127.0.0.1:9100"], 2, "a similar argument exists: '--seed'"),
        (["--advertise", "nowhere.invalid:x"], 2, "`nowhere.invalid:x` is not a valid address"),
        (
            ["--suspect-timeout-ms", "5"],
            2,
            "--suspect-timeout-ms must be greater than --gossip-interval-ms (1000), not 5",
        ),
    ] {
        let output = program(&[&["run", "--id", "a"][..], &flags].concat()).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(status), "{error}");
        assert_eq!(error.lines().count(), 1, "{error}");
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn more_keys_than_the_store_can_hold_are_wrong_usage() {
    let flags = ["--max-entries", "1", "--set", "a=1", "--set", "a=2"];
    let arguments = [&["run", "--id", "a", "--register", "b=1"][..], &flags].concat();
    let output = program(&arguments).output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{error}");
    assert!(error.contains("2 keys, but --max-entries is 1"), "{error}");

    // A repeated key counts once.
    Process::start(&flags);
}

#[test]
fn the_log_names_flags_instead_of_library_options() {
    let mut process = Process::start(&["--cluster", "other", "--log", "warn"]);
    let _stranger = Process::start(&["--seed", &process.address.to_string()]);
    let line = process.log_lines().recv_timeout(DEADLINE).unwrap();
    assert!(line.contains("need the same --cluster"), "{line}");
}

#[test]
fn completion_scripts_know_the_commands_and_flags() {
    for shell in ["bash", "zsh", "fish"] {
        let output = program(&["completions", shell]).output().unwrap();
        let script = String::from_utf8(output.stdout).unwrap();
        assert!(script.contains("follow"), "{shell}");
        assert!(script.contains("check-tcp"), "{shell}");
    }
}

#[test]
fn an_error_cannot_control_the_terminal() {
    let output = program(&["run", "--id", "a\u{1b}[2J\nb"]).output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(error.contains(r"a\u001b[2J\u000ab"), "{error}");
    assert_eq!(error.lines().count(), 1, "{error}");
}

#[cfg(target_os = "linux")]
#[test]
fn a_node_under_nohup_ignores_sighup() {
    let mut command = std::process::Command::new("nohup");
    let node = program(&["run", "--id", "b"]);
    command.arg(node.get_program()).args(node.get_args());
    command.stdout(std::process::Stdio::piped()).stderr(std::process::Stdio::piped());
    let mut process = Process::spawn(command);

    assert!(ignores_hangup(&process.child.id().to_string()));
    process.signal("HUP");
    process.signal("TERM");
    assert!(process.child.wait().unwrap().success());
}

#[cfg(unix)]
#[test]
fn restored_keys_can_be_written_again_even_if_they_exceed_the_limit() {
    let directory = tempfile::tempdir().unwrap();
    let flags = ["--state-dir", directory.path().to_str().unwrap(), "--set=a=1", "--set=b=1"];
    let mut first = Process::start(&flags);
    first.signal("TERM");
    first.child.wait().unwrap();

    Process::start(&[&flags[..], &["--max-entries=1"]].concat());
}

#[cfg(unix)]
#[test]
fn each_line_of_output_is_written_in_one_piece() {
    use std::os::{fd::OwnedFd, unix::net::UnixDatagram};
    for arguments in [["run", "--id=a", "--log=off"], ["run", "--id=a", "--port=x"]] {
        // Unlike a pipe, a datagram socket shows where each write ends.
        let (reader, writer) = UnixDatagram::pair().unwrap();
        reader.set_read_timeout(Some(crate::DEADLINE)).unwrap();
        let mut command = program(&arguments);
        command.stdout(OwnedFd::from(writer.try_clone().unwrap())).stderr(OwnedFd::from(writer));
        let _process = Process::without_address(command.spawn().unwrap());

        let mut piece = [0; 1024];
        let length = reader.recv(&mut piece).unwrap();
        assert!(piece[..length].ends_with(b"\n"), "{arguments:?}");
    }
}

#[test]
fn an_error_does_not_repeat_a_secret_in_the_wrong_place() {
    let key = "1f".repeat(32);
    let phrase = "our-secret-passphrase";
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("list"), format!("http_token_file = ['{phrase}']")).unwrap();

    for arguments in [
        format!("run --id=a --config={key}"),
        format!("run --id=a {key}"),
        format!("run --id=a --key-file={key}"),
        format!("run --id=a {phrase}"),
        format!("run --id=a -- -{phrase}"),
        format!("get k {phrase}"),
        format!("help {phrase}"),
        phrase.to_owned(),
        format!("run --id=a --seed={key}"),
        format!("run --id=a --set={key}"),
        format!("run --id=a --http=0 --http-token-file={phrase}"),
        format!("run --id=a --http=0 --http-read-token-file={phrase}"),
        format!("run --id=a --http-token={phrase}"),
        "run --id=a --config=list".to_owned(),
        format!("members --http-token-file={phrase}"),
        format!("members --http=http://me:{phrase}@localhost"),
        format!("register k v --check-header={phrase} -- true"),
        format!("register k v --check=https://localhost/?token={phrase} -- true"),
    ] {
        let mut command = program(&arguments.split(' ').collect::<Vec<_>>());
        let output = command.current_dir(&folder).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{arguments}");
        assert!(!error.contains(&key), "{error}");
        assert!(!error.contains(phrase), "{error}");
    }
}
