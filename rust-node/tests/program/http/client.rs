//! An agent as a process, and a minimal HTTP client for it.

use std::io::{BufRead, BufReader, Lines, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;

pub const DEADLINE: Duration = Duration::from_secs(30);

pub fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_mumbai-gossip"))
}

pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let end = Instant::now() + DEADLINE;
    while !holds() {
        assert!(Instant::now() < end, "still not so: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// A node as a process. It is killed when this is dropped.
pub struct Node {
    pub process: Child,
    pub udp: String,
    pub http: SocketAddr,
}

impl Node {
    pub fn start(id: &str, flags: &[&str]) -> Self {
        Self::spawn(program().args(["run", "--id", id, "--http", "0"]).args(flags))
    }

    /// Starts a node that knows another one.
    pub fn join(id: &str, other: &Node) -> Self {
        Self::start(id, &["--seed", &other.udp])
    }

    pub fn spawn(command: &mut Command) -> Self {
        command.args(["--gossip-interval-ms", "100"]);
        command.args(["--suspect-timeout-ms", "4000", "--failure-timeout-ms", "8000"]);
        command.args(["--log", "error", "--verify-timeout-ms", "300"]);
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();

        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let mut after = |text: &str| {
            let line = lines.next().unwrap().unwrap();
            line.split_once(text).unwrap_or_else(|| panic!("{line}")).1.to_owned()
        };
        let udp = after("listening on ");
        let http = after("serving http://").parse().unwrap();
        Self { process, udp, http }
    }

    pub fn signal(&self, name: &str) {
        let id = self.process.id().to_string();
        assert!(Command::new("kill").args([name, &id]).status().unwrap().success());
    }

    /// Sends the head and the body of a request.
    pub fn send(&self, request: &str, headers: &[&str], body: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.http).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();

        // The response to HTTP/1.0 has no chunks and ends with the connection.
        let mut head = format!("{request} HTTP/1.0\r\n");
        let length = format!("content-length: {}", body.len());
        for default in ["host: localhost", &length] {
            let (name, _) = default.split_once(' ').unwrap();
            if !headers.iter().any(|header| header.starts_with(name)) {
                head += &format!("{default}\r\n");
            }
        }
        for header in headers {
            head += &format!("{header}\r\n");
        }

        write!(stream, "{head}\r\n{body}").unwrap();
        stream
    }

    pub fn request(&self, request: &str, headers: &[&str], body: &str) -> Response {
        Response::read(self.send(request, headers, body))
    }

    pub fn get(&self, path: &str) -> Value {
        let response = self.request(&format!("GET {path}"), &[], "");
        assert_eq!(response.status, 200, "{path}: {}", response.body);
        serde_json::from_str(&response.body).unwrap()
    }

    pub fn put(&self, path: &str, value: &str) {
        let response = self.request(&format!("PUT {path}"), &[], value);
        assert_eq!(response.status, 204, "{path}: {}", response.body);
    }

    /// Waits until a GET of the path returns this value.
    pub fn until(&self, path: &str, expected: &Value) {
        until(&format!("{path} is {expected}"), || {
            let response = self.request(&format!("GET {path}"), &[], "");
            serde_json::from_str::<Value>(&response.body).unwrap() == *expected
        });
    }

    pub fn events(&self, path: &str) -> Events {
        let mut lines = BufReader::new(self.send(&format!("GET {path}"), &[], "")).lines();
        let head: Vec<_> =
            lines.by_ref().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        assert!(head[0].contains(" 200 "), "{head:?}");
        assert!(head.iter().any(|line| line.ends_with("event-stream; charset=utf-8")), "{head:?}");
        Events(lines)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub struct Response {
    pub status: u16,
    /// The status line and the headers, in lower case.
    pub head: String,
    pub body: String,
}

impl Response {
    pub fn read(mut stream: impl Read) -> Self {
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or_else(|| panic!("{text:?}"));
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        Self { status, head: head.to_lowercase(), body: body.to_owned() }
    }
}

/// Server-sent events as names with their data.
pub struct Events(Lines<BufReader<TcpStream>>);

impl Iterator for Events {
    type Item = (String, Value);

    fn next(&mut self) -> Option<Self::Item> {
        let mut name = String::new();
        // The stream's keep-alive comments prevent the socket's read timeout.
        let end = Instant::now() + DEADLINE;
        loop {
            assert!(Instant::now() < end, "no event within {DEADLINE:?}");
            let line = self.0.next()?.unwrap();
            if let Some(event) = line.strip_prefix("event: ") {
                event.clone_into(&mut name);
            } else if let Some(data) = line.strip_prefix("data: ") {
                return Some((name, serde_json::from_str(data).unwrap()));
            }
        }
    }
}

impl Events {
    /// Skips events up to and including this event.
    pub fn until(&mut self, name: &str, data: &Value) {
        let found = self.find(|event| event.0 == name && event.1 == *data);
        assert!(found.is_some(), "the stream ended before {name} {data}");
    }
}
