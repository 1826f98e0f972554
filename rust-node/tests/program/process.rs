//! The program as a process.

use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::thread;

use crate::DEADLINE;

pub fn program(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mumbai-gossip"));
    command.args(arguments).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// A process, which is killed when this is dropped.
pub struct Process {
    pub child: Child,
    /// The address that a node has printed.
    pub address: SocketAddr,
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Process {
    pub fn start(arguments: &[&str]) -> Self {
        Self::spawn(program(&[&["run", "--id", "b"], arguments].concat()))
    }

    /// Takes charge of a process without waiting for it to print an address.
    pub fn without_address(child: Child) -> Self {
        Self { child, address: SocketAddr::from(([0; 4], 0)) }
    }

    /// Starts a node, and waits for its address.
    pub fn spawn(mut command: Command) -> Self {
        let mut process = Self::without_address(command.spawn().unwrap());
        let output = lines(process.child.stdout.take().unwrap());
        let line = output.recv_timeout(DEADLINE).expect("an address");
        process.address = line.rsplit(' ').next().unwrap().parse().unwrap();
        process
    }

    /// Sends a signal to the process.
    pub fn signal(&self, name: &str) {
        let id = self.child.id().to_string();
        assert!(Command::new("kill").args(["-s", name, &id]).status().unwrap().success());
    }

    /// Kills the node and returns its log.
    pub fn log(mut self) -> String {
        self.child.kill().unwrap();
        let mut log = String::new();
        self.child.stderr.take().unwrap().read_to_string(&mut log).unwrap();
        log
    }

    /// The lines of its log, as they are written.
    pub fn log_lines(&mut self) -> mpsc::Receiver<String> {
        lines(self.child.stderr.take().unwrap())
    }
}

fn lines(output: impl Read + Send + 'static) -> mpsc::Receiver<String> {
    let (send, lines) = mpsc::channel();
    thread::spawn(move || {
        let mut lines = BufReader::new(output).lines().map_while(Result::ok);
        lines.try_for_each(|line| send.send(line))
    });
    lines
}
