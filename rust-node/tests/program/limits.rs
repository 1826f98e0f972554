//! What the program does when the system runs out of disk space or open files.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use crate::DEADLINE;
use crate::agent::{Agent, List};
use crate::process::{Process, program};

#[test]
fn a_command_fails_if_its_output_cannot_be_written() {
    let agent = Agent::new();
    let list = List::new();
    let _node = agent.start(&["--set=api/1=a:1"]);
    let local = ["--help", "--version", "keygen", "token", "completions bash", "validate --id=a"];
    let remote = ["members", "services", "get", "watch", "follow --template=template --dry-run"];
    let remote = remote.map(|line| format!("{line} --http={}", agent.port));

    for line in local.into_iter().chain(remote.iter().map(String::as_str)) {
        let mut command = program(&Vec::from_iter(line.split(' ')));
        command.current_dir(list.path("")).stdout(File::create("/dev/full").unwrap());
        let output = command.output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{line}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("No space"), "{output:?}");
    }
}

#[test]
fn idle_connections_do_not_lock_out_health_checks_if_few_files_may_be_open() {
    const OPEN_FILES: usize = 64;
    let agent = Agent::new();
    let script = format!(r#"ulimit -n {OPEN_FILES}; exec "$0" run --id=a --http={}"#, agent.port);
    let mut command = Command::new("sh");
    command.args(["-c", &script, env!("CARGO_BIN_EXE_mumbai-gossip")]);
    command.stdout(Stdio::piped()).stderr(Stdio::null());
    let _node = Process::spawn(command);

    let mut idle = Vec::new();
    for _ in 0..2 * OPEN_FILES {
        let mut client = TcpStream::connect(agent.address()).unwrap();
        client.set_read_timeout(Some(DEADLINE)).unwrap();
        client.write_all(b"GET /health HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
        let status = BufReader::new(&client).lines().next().unwrap().unwrap();
        assert_eq!(status, "HTTP/1.1 200 OK");
        idle.push(client);
    }
}
