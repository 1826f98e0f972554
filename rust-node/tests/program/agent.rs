//! Agents, and the `register` and `follow` commands that use them, as processes.
//!
//! Most tests use one service instance with the key `api/1`, whose value is an address such as
//! `a:1`. An [`Agent`] only reserves a port, and nothing listens there until [`Agent::start`].

use std::fs;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::ops::Range;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::mpsc::Receiver;

use socket2::{Domain, Socket, Type};
use tempfile::TempDir;

use crate::process::{Process, program};
use crate::{DEADLINE, until};

/// A command in a process group of its own, as a shell starts it.
pub struct Running {
    pub process: Process,
    pub log: Receiver<String>,
}

impl Running {
    pub fn start(mut command: Command) -> Self {
        // The services read their input, so they exit when the test closes it.
        let child = command.process_group(0).stdin(Stdio::piped()).spawn().unwrap();
        let mut process = Process::without_address(child);
        Self { log: process.log_lines(), process }
    }

    /// Waits for a line with this text on standard error.
    pub fn told(&self, about: &str) -> String {
        std::iter::from_fn(|| self.log.recv_timeout(DEADLINE).ok())
            .find(|line| line.contains(about))
            .unwrap_or_else(|| panic!("it says nothing about {about:?}"))
    }

    /// Waits for the command to exit, and returns its status, or `None` if a signal killed it.
    pub async fn status(&mut self) -> Option<i32> {
        until("it ends", async || self.process.child.try_wait().unwrap().is_some()).await;
        self.process.child.wait().unwrap().code()
    }
}

/// Fails if something listens on this port. The probe itself must not listen: a process that another
/// test is starting holds a copy of it for a moment, which would keep the real listener from binding.
fn probe_tcp_port(port: u16) -> io::Result<()> {
    let probe = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    probe.set_reuse_address(true)?;
    probe.bind(&SocketAddr::from(([127, 0, 0, 1], port)).into())
}

/// These ports are below the ranges of the suite and of clients, which could both take a port while
/// its agent is down.
const PORTS: Range<u16> = 7_200..8_000;
/// A test process claims a port by binding the port at the same position in this range.
const CLAIMS: Range<u16> = 8_200..9_000;

/// The port of an agent, which stays the same when the agent restarts.
pub struct Agent {
    pub port: String,
    /// Keeps other test processes from choosing the port.
    _claim: UdpSocket,
}

impl Agent {
    pub fn new() -> Self {
        // No port is used twice, because a finished test's processes may still be exiting.
        static NEXT_PORT: AtomicU16 = AtomicU16::new(PORTS.start);

        loop {
            let port = NEXT_PORT.fetch_add(1, Ordering::Relaxed);
            assert!(PORTS.contains(&port), "no port is free");
            if let Ok(agent) = Self::claim(port) {
                return agent;
            }
        }
    }

    /// Fails if the port is in use for TCP or UDP, or if another test process has claimed it.
    fn claim(port: u16) -> io::Result<Self> {
        let claim = UdpSocket::bind(("127.0.0.1", port - PORTS.start + CLAIMS.start))?;
        probe_tcp_port(port)?;
        UdpSocket::bind(("127.0.0.1", port))?;
        Ok(Self { port: port.to_string(), _claim: claim })
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// A subcommand with this agent's `--http` option.
    pub fn command(&self, name: &str, arguments: &[&str]) -> Command {
        program(&[&[name, "--http", &self.port], arguments].concat())
    }

    /// Runs the agent, with its port as its id.
    pub fn start(&self, flags: &[&str]) -> Process {
        let own = ["--id", &self.port, "--port", &self.port];
        Process::spawn(self.command("run", &[&own, flags].concat()))
    }

    /// The string at `api/1`, or an empty string.
    pub fn value(&self) -> String {
        let output = self.command("get", &["api/1"]).output().unwrap();
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }

    /// The standard output and standard error of a command.
    pub fn says(&self, name: &str, arguments: &[&str]) -> String {
        let output = self.command(name, arguments).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    /// Registers `api/1` for ten minutes.
    pub fn set(&self, value: &str) {
        let set = self.command("set", &["api/1", value, "--ttl", "600"]).output().unwrap();
        assert!(set.status.success());
    }

    /// Runs `register` for `api/1`, with a shell script as the service.
    pub fn register(&self, value: &str, script: &str) -> Running {
        self.register_with(value, &[], script)
    }

    /// Nothing listens at a made-up address such as `a:1`, so `register` must not wait for it.
    pub fn register_with(&self, value: &str, flags: &[&str], script: &str) -> Running {
        let has_check = flags.iter().any(|flag| flag.starts_with("--check"));
        let is_real = value.starts_with("127.0.0.1:");
        let no_check: &[&str] = if has_check || is_real { &[] } else { &["--no-check"] };
        let arguments =
            [&["api/1", value, "--ttl", "86400"], no_check, flags, &["--", "sh", "-c", script]];
        Running::start(self.command("register", &arguments.concat()))
    }

    /// The whole response to a GET request.
    pub fn get(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(self.address()).unwrap();
        write!(stream, "GET {path} HTTP/1.0\r\nhost: localhost\r\n\r\n").unwrap();

        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }
}

/// A directory in which `follow` renders the file `template` to the file `list`.
pub struct List(TempDir);

impl List {
    /// A template that renders the addresses in brackets, as in `[a:1 b:1]`.
    pub fn new() -> Self {
        Self::of("[{{ addresses | join(' ') }}]")
    }

    pub fn of(template: &str) -> Self {
        let list = Self(tempfile::tempdir().unwrap());
        fs::write(list.path("template"), template).unwrap();
        list
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn follow(&self, agent: &Agent, flags: &[&str]) -> Running {
        let mut command =
            agent.command("follow", &["api/", "--template=template", "--output=list"]);
        command.args(flags).current_dir(&self.0);
        Running::start(command)
    }

    /// The text of a file, which is empty if the file is missing.
    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Waits until the output has this text.
    pub async fn becomes(&self, text: &str) {
        let path = self.path("list");
        until(text, async || fs::read_to_string(&path).is_ok_and(|found| found == text)).await;
    }
}
