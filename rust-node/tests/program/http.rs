//! The program with `--http`, used by real HTTP clients.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

const DEADLINE: Duration = Duration::from_secs(30);
const TOKEN: &str = "0123456789abcdef";

fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_mumbai-gossip"))
}

/// A node as a process. It is killed when this is dropped.
struct Node {
    process: Child,
    udp: String,
    http: SocketAddr,
}

impl Node {
    fn start(id: &str, flags: &[&str]) -> Self {
        Self::spawn(program().args(["run", "--id", id, "--http", "0"]).args(flags))
    }

    /// Starts a node that knows another one.
    fn join(id: &str, other: &Node) -> Self {
        Self::start(id, &["--seed", &other.udp])
    }

    fn spawn(command: &mut Command) -> Self {
        for time in ["gossip-interval=100", "suspect-timeout=4000", "failure-timeout=8000"] {
            let (name, value) = time.split_once('=').unwrap();
            command.args([format!("--{name}-ms"), value.to_owned()]);
        }
        command.args(["--log", "error", "--verify-timeout-ms", "300"]);
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let mut after = |text: &str| {
            let line = lines.next().unwrap().unwrap();
            line.split_once(text).unwrap_or_else(|| panic!("{line}")).1.to_owned()
        };
        let (udp, http) = (after("listening on "), after("serving http://"));
        Self { process, udp, http: http.parse().unwrap() }
    }

    fn signal(&self, name: &str) {
        let id = self.process.id().to_string();
        assert!(Command::new("kill").args([name, &id]).status().unwrap().success());
    }

    /// Sends the head and the body of a request.
    fn send(&self, request: &str, headers: &[&str], body: &str) -> TcpStream {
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
        headers.iter().for_each(|header| head += &format!("{header}\r\n"));
        write!(stream, "{head}\r\n{body}").unwrap();
        stream
    }

    fn request(&self, request: &str, headers: &[&str], body: &str) -> Response {
        Response::read(self.send(request, headers, body))
    }

    fn get(&self, path: &str) -> Value {
        let response = self.request(&format!("GET {path}"), &[], "");
        assert_eq!(response.status, 200, "{path}: {}", response.body);
        serde_json::from_str(&response.body).unwrap()
    }

    fn put(&self, path: &str, value: &str) {
        let response = self.request(&format!("PUT {path}"), &[], value);
        assert_eq!(response.status, 204, "{path}: {}", response.body);
    }

    fn until(&self, path: &str, expected: &Value) {
        until(&format!("{path} is {expected}"), || {
            let response = self.request(&format!("GET {path}"), &[], "");
            serde_json::from_str::<Value>(&response.body).unwrap() == *expected
        });
    }

    fn events(&self, path: &str) -> Events {
        let mut lines = BufReader::new(self.send(&format!("GET {path}"), &[], "")).lines();
        let head: Vec<_> =
            lines.by_ref().map(Result::unwrap).take_while(|it| !it.is_empty()).collect();
        assert!(head[0].contains(" 200 "), "{head:?}");
        assert!(head.iter().any(|it| it.ends_with("event-stream; charset=utf-8")), "{head:?}");
        Events(lines)
    }
}

/// The names of the fields of an object.
fn fields(object: &Value) -> BTreeSet<&String> {
    object.as_object().unwrap().keys().collect()
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let end = Instant::now() + DEADLINE;
    while !holds() {
        assert!(Instant::now() < end, "still not so: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

struct Response {
    status: u16,
    head: String,
    body: String,
}

impl Response {
    fn read(mut stream: impl Read) -> Self {
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or_else(|| panic!("{text:?}"));
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        Self { status, head: head.to_lowercase(), body: body.to_owned() }
    }
}

/// Server-sent events as names with their data.
struct Events(std::io::Lines<BufReader<TcpStream>>);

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
    fn until(&mut self, name: &str, data: &Value) {
        let found = self.find(|event| event.0 == name && event.1 == *data);
        assert!(found.is_some(), "the stream ended before {name} {data}");
    }
}

#[test]
fn programs_without_a_library_use_the_cluster() {
    let a = Node::start("a", &["--metadata", "zone=x"]);
    let b = Node::join("b", &a);
    b.until("/ready", &json!("ready"));
    let mut events = b.events("/events?prefix=service/");
    let (name, state) = events.next().unwrap();
    assert_eq!((name.as_str(), &state["entries"]), ("state", &json!({})));
    assert_eq!(state["members"].as_array().unwrap().len(), 2);

    a.put("/keys/load", "0.5");
    a.put("/keys/service/a%20b%2Fc", r#"{"port": 80, "name": "é"}"#);
    let value = json!({"port": 80, "name": "é"});
    events.until("key", &json!({"key": "service/a b/c", "after": value}));
    assert_eq!(b.get("/keys/service/a%20b/c"), value);
    b.until("/keys", &json!({"load": 0.5, "service/a b/c": value}));
    assert_eq!(b.get("/keys?prefix=service%2F"), json!({"service/a b/c": value}));
    assert_eq!(b.request("DELETE /keys/service/a%20b/c", &[], "").status, 204);
    events.until("key", &json!({"key": "service/a b/c", "before": value}));

    a.put("/keys/service/null?register", "null");
    events.until("key", &json!({"key": "service/null", "after": null}));
    let members = b.get("/members");
    let find = |id: &str| members.as_array().unwrap().iter().find(|it| it["id"] == id).unwrap();
    assert_eq!(find("a")["metadata"], json!({"zone": "x"}));
    assert_eq!((&find("a")["state"], &find("a")["self"]), (&json!("ALIVE"), &json!(false)));
    assert_eq!((&find("b")["address"], &find("b")["self"]), (&json!(b.udp), &json!(true)));

    a.put("/keys/service/null", "1");
    let key_change = json!({"key": "service/null", "before": null, "after": 1});
    events.until("key", &key_change);
    a.put("/keys/service/own?register", "1");
    events.until("key", &json!({"key": "service/own", "after": 1}));
    a.signal("-TERM");
    let gone = json!({"key": "service/own", "before": 1});
    let member_change = json!({"id": "a", "address": a.udp, "before": "ALIVE", "after": "DEAD"});
    let mut missing = vec![("key", &gone), ("member", &member_change)];
    while !missing.is_empty() {
        let (name, data) = events.next().unwrap();
        missing.retain(|event| *event != (name.as_str(), &data));
    }

    // Registrations without their writer do not count.
    let visible = b.get("/keys").as_object().unwrap().len();
    let metrics = b.request("GET /metrics", &[], "").body;
    assert!(metrics.contains(&format!("\nmumbai_gossip_entries {visible}\n")), "{metrics}");

    let schemas = &b.get("/openapi.json")["components"]["schemas"];
    // Only a node that has not finished its initial sync sends this field.
    let mut state = state.clone();
    state["complete"] = false.into();
    for (name, object) in [
        ("Member", find("a")),
        ("Snapshot", &state),
        ("MemberChange", &member_change),
        ("KeyChange", &key_change),
    ] {
        assert_eq!(fields(object), fields(&schemas[name]["properties"]), "{name}");
    }
}

/// Every response of the description, and a request that causes it.
#[test]
fn the_description_is_complete() {
    let free = Node::start("a", &["--max-entries", "1"]);
    let closed = Node::spawn(
        program().args(["run", "--id", "b", "--http", "0"]).env("MUMBAI_GOSSIP_HTTP_TOKEN", TOKEN),
    );
    let lost = Node::start("c", &["--seed", "127.0.0.1:9"]);
    // With the quotes, the key and the id of the node: 585 and 586 bytes.
    let [largest, large] = [581, 582].map(|length| format!("\"{}\"", "x".repeat(length)));
    let deep = "[".repeat(29) + &"]".repeat(29);
    let huge = " ".repeat(1 << 17);
    let long = format!("/keys/{}", "k".repeat(257));
    let description = free.get("/openapi.json");
    let mut seen = BTreeSet::new();
    let mut check =
        |node: &Node, method: &str, path: &str, body: &str, status: u16, error: &str| {
            let host = if status == 403 { "host: evil.example" } else { "host: localhost:7100" };
            let response = node.request(&format!("{method} {path}"), &[host], body);
            let request = format!("{method} {path}: {} {}", response.head, response.body);
            assert_eq!(response.status, status, "{request}");
            assert!(response.body.contains(error), "{request}");
            let path = path.split('?').next().unwrap();
            let template = match path.get(1..).and_then(|path| path.split_once('/')) {
                Some(("keys", _)) => "/keys/{key}",
                Some(("hosts", _)) => "/hosts/{id}",
                _ => path,
            };
            let mut documented = &description["paths"][template][method.to_lowercase()]["responses"]
                [status.to_string()];
            if let Some(reference) = documented["$ref"].as_str() {
                documented = description.pointer(reference.trim_start_matches('#')).unwrap();
            }
            assert!(documented.is_object(), "the description lacks {request}");
            for content in documented["content"].as_object().into_iter().flat_map(|it| it.keys()) {
                assert!(response.head.contains(&format!("content-type: {content}")), "{request}");
            }
            if status >= 400 {
                let body: Value = serde_json::from_str(&response.body).unwrap();
                assert!(body["error"].is_string(), "{request}");
            }
            seen.insert(format!("{method} {template} {status}"));
        };
    for path in ["/", "/health", "/ready", "/openapi.json"] {
        check(&free, "GET", path, "", 200, "");
        check(&closed, "GET", path, "", 200, "");
    }
    check(&lost, "GET", "/ready", "", 503, "no seed has answered yet");
    for path in ["/members", "/keys", "/keys/a", "/events", "/services", "/targets", "/metrics"] {
        check(&closed, "GET", path, "", 401, "Authorization: Bearer");
        check(&free, "GET", path, "", 403, "Host header");
    }
    for method in ["PUT", "DELETE"] {
        check(&closed, method, "/keys/a", "1", 401, "Authorization: Bearer");
        check(&free, method, "/keys/a", "1", 403, "Host header");
        check(&free, method, "/keys/%ff", "1", 400, "percent-encoded UTF-8");
    }
    check(&closed, "DELETE", "/hosts/h", "", 401, "Authorization: Bearer");
    check(&free, "DELETE", "/hosts/h", "", 403, "Host header");
    check(&free, "DELETE", "/hosts/api%2F1", "", 400, "node id");
    check(&free, "DELETE", "/hosts/h", "", 200, r#"{"instances":0,"live":false}"#);
    check(&free, "DELETE", "/keys/a?failed=often", "", 400, "check, exit or expiry");
    check(&free, "GET", "/keys/%ff", "", 400, "percent-encoded UTF-8");
    for path in ["/keys?prefx=a", "/events?prefx=a", "/services?prefx=a", "/targets?prefx=a"] {
        check(&free, "GET", path, "", 400, "unknown parameter `prefx`; use `prefix`");
    }
    check(&free, "PUT", "/keys/a", "hello", 400, "not JSON");
    check(&free, "PUT", "/keys/a?register=yes", "1", 400, "must be true or false");
    check(&free, "PUT", "/keys/a?register&ttl=0", "1", 400, "seconds from 1 to 86400, not `0`");
    check(&free, "PUT", "/keys/a", &deep, 400, r#""reason":"entry.shape""#);
    check(&free, "PUT", &long, "1", 400, r#""reason":"entry.key""#);
    check(&free, "PUT", "/keys/a", &large, 413, "must fit into 585 bytes");
    check(&free, "PUT", "/keys/a", &huge, 413, r#""reason":"entry.size""#);
    check(&free, "GET", "/keys/a", "", 404, r#""reason":"entry.unknown""#);
    check(&free, "DELETE", "/keys/a", "", 404, r#""reason":"entry.unknown""#);
    check(&free, "PUT", "/keys/a", &largest, 204, "");
    check(&free, "PUT", "/keys/b", "1", 507, r#""reason":"entry.capacity""#);
    check(&free, "DELETE", "/hosts/h", "", 507, r#""reason":"entry.capacity""#);
    for path in ["/members", "/keys", "/keys/a", "/services", "/targets", "/metrics"] {
        check(&free, "GET", path, "", 200, "");
    }
    check(&free, "PUT", "/keys/a?ttl=9&keep-maintenance", "1", 409, "in maintenance");
    check(&free, "DELETE", "/keys/a?force&keep-maintenance", "", 204, "");
    check(&free, "DELETE", "/keys/a?failed=check&address=a:1", "", 204, "");
    check(&free, "GET", "/keys/a", "", 200, &largest);
    check(&free, "DELETE", "/keys/a", "", 204, "");
    let clone = Node::join("a", &free);
    until("it sees the conflict", || {
        clone.request("GET /ready?connected", &[], "").body.contains("this node's id")
    });
    check(&clone, "PUT", "/keys/c?register&ttl=9", "1", 409, "unique --id");
    check(&clone, "GET", "/ready", "", 200, "");

    let mut documented = BTreeSet::new();
    for (path, item) in description["paths"].as_object().unwrap() {
        for (method, operation) in
            item.as_object().unwrap().iter().filter(|it| *it.0 != "parameters")
        {
            let statuses = operation["responses"].as_object().unwrap().keys();
            documented.extend(statuses.map(|it| format!("{} {path} {it}", method.to_uppercase())));
        }
    }
    // Responses without end, of a node that stops, and to slow clients: other tests cause these.
    documented.retain(|it| *it != "GET /events 200" && *it != "PUT /keys/{key} 408");
    documented.retain(|it| !it.ends_with(" 503") || *it == "GET /ready 503");
    assert_eq!(seen, documented);

    assert_eq!(free.request("POST /keys/a", &[], "1").status, 405);
    let unknown = free.request("GET /kyes", &[], "");
    assert_eq!((unknown.status, unknown.body.contains("/openapi.json")), (404, true));
    assert_eq!(description["info"]["version"], env!("CARGO_PKG_VERSION"));
}

#[test]
fn a_token_opens_the_interface() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), format!("{TOKEN} # comment\n")).unwrap();
    let path = file.path().to_str().unwrap();
    let node = Node::start("a", &["--http-token-file", path]);
    for (authorization, status) in [
        (format!("authorization: Bearer {TOKEN}"), 200),
        (format!("authorization: bearer {TOKEN}"), 200),
        (format!("authorization: Bearer {TOKEN} # comment"), 200),
        (format!("authorization: Bearer \u{feff}{TOKEN}"), 200),
        (format!("authorization: Basic {TOKEN}"), 401),
        (format!("authorization: Bearer {TOKEN}0"), 401),
        ("authorization: Bearer ".to_owned(), 401),
        ("authorization: Bearer".to_owned(), 401),
    ] {
        let response = node.request("GET /members", &[&authorization, "host: any.example"], "");
        assert_eq!(response.status, status, "{authorization}");
        assert_eq!(response.head.contains("www-authenticate: bearer"), status == 401);
    }
    let address = node.http.to_string();
    let members = |flags: &[&str]| {
        let mut command = program();
        command.args(["members", "--http", &address]).args(flags).output().unwrap()
    };
    assert!(members(&["--http-token-file", path]).status.success());
    let refused = members(&[]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(line(&refused).contains("add --http-token-file FILE"), "{}", line(&refused));
}

#[test]
fn other_hosts_need_a_token() {
    let start = |token: &str| {
        let mut command = program();
        command.args(["run", "--id", "a", "--http", "0.0.0.0:0"]);
        command.env("MUMBAI_GOSSIP_HTTP_TOKEN", token).output().unwrap()
    };
    let short = start("secret");
    assert_eq!(short.status.code(), Some(2));
    assert!(line(&short).contains("at least 16 printable"), "{}", line(&short));
    let mut command = program();
    let open = command.args(["run", "--id", "a", "--http", "0.0.0.0:0"]).output().unwrap();
    assert_eq!(open.status.code(), Some(2));
    assert!(line(&open).contains("set a token with --http-token-file"), "{}", line(&open));
}

/// The only line on standard error.
fn line(output: &Output) -> String {
    let text = String::from_utf8(output.stderr.clone()).unwrap();
    assert_eq!(text.lines().count(), 1, "{text}");
    text
}

#[test]
fn the_commands_use_a_running_node() {
    let node = Node::start("a", &[]);
    let address = node.http.to_string();
    let run = |arguments: &[&str]| {
        let output = program().args(arguments).args(["--http", &address]).output().unwrap();
        let text = String::from_utf8(output.stdout.clone()).unwrap();
        (output, text)
    };
    let mut watch = program();
    watch.args(["watch", "a/", "--http", &address]).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut watch = watch.spawn().unwrap();
    let mut changes = BufReader::new(watch.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(changes.next().unwrap().starts_with(r#"{"members":[{"id":"a""#));

    assert!(run(&["set", "a/é?", "hello\u{9b}"]).0.status.success());
    assert!(run(&["set", "b", r#"{"x": 1}"#, "--register"]).0.status.success());
    assert!(run(&["set", "a/brief", "1", "--ttl", "1"]).0.status.success());
    assert_eq!(run(&["get", "a/é?"]).1, "\"hello\\u009b\"\n");
    assert_eq!(run(&["get", "--prefix", "b"]).1, "{\n  \"b\": {\n    \"x\": 1\n  }\n}\n");
    assert_eq!(changes.next().unwrap(), r#"{"key":"a/é?","after":"hello\u009b"}"#);
    assert_eq!(changes.next().unwrap(), r#"{"key":"a/brief","after":1}"#);
    assert_eq!(changes.next().unwrap(), r#"{"key":"a/brief","before":1}"#);
    assert!(run(&["delete", "a/é?"]).0.status.success());
    let (missing, _) = run(&["get", "a/é?"]);
    assert_eq!(missing.status.code(), Some(1));
    assert!(line(&missing).starts_with("mumbai-gossip: no such key; a deleted it"));
    for command in ["get", "delete"] {
        let (missing, text) = run(&[command, "a/é?", "--missing-status", "3"]);
        assert_eq!((missing.status.code(), text.as_str()), (Some(3), ""));
        assert!(missing.stderr.is_empty(), "the script knows what the status means");
    }
    assert_eq!(run(&["get", "b", "--missing-status", "3"]).1, "{\"x\":1}\n");
    let (all, _) = run(&["get", "--missing-status", "3"]);
    assert_eq!(all.status.code(), Some(2), "{}", line(&all));
    let (_, members) = run(&["members"]);
    assert_eq!(members.lines().count(), 2, "{members}");
    assert!(members.contains(&node.udp), "{members}");

    node.signal("-TERM");
    assert_eq!(changes.next().unwrap(), r#"{"key":"a/é?","before":"hello\u009b"}"#);
    assert_eq!(changes.next(), None);
    assert_eq!(line(&watch.wait_with_output().unwrap()), "mumbai-gossip: the node has stopped\n");
    until("the node has stopped", || TcpStream::connect(node.http).is_err());
    let (nobody, _) = run(&["members"]);
    assert!(line(&nobody).contains("start one with `run --http`"), "{}", line(&nobody));
    let (nobody, _) = run(&["get", "b", "--missing-status", "3"]);
    assert_eq!(nobody.status.code(), Some(1), "no node is not a missing key");
}

#[test]
fn a_deletion_waits_for_the_initial_sync() {
    let first = Node::start("a", &["--set", "k=1"]);
    first.signal("-STOP");
    let late = Node::join("b", &first);
    let request = late.send("DELETE /keys/k", &[], "");
    // The server has one thread, so it has seen the deletion once it answers a later request.
    late.get("/health");
    first.signal("-CONT");
    assert_eq!(Response::read(request).status, 204);
}

/// Clients that send or read nothing lose their connection, and nobody waits for them.
#[test]
fn slow_clients_disturb_nobody() {
    let a = Node::start("a", &[]);
    let b = Node::join("b", &a);
    b.until("/ready", &json!("ready"));
    let mut changes = b.events("/events");
    let mut head = TcpStream::connect(a.http).unwrap();
    write!(head, "GET /health HTTP/1.1\r\nhost:").unwrap();
    head.set_read_timeout(Some(DEADLINE)).unwrap();
    let body = a.send("PUT /keys/a", &["content-length: 9"], "");
    let streams: Vec<_> = (0..128).map(|_| a.events("/events")).collect();
    let refused = a.request("GET /events", &[], "");
    assert_eq!((refused.status, refused.body.contains("128 event streams")), (503, true));
    for value in 0..20 {
        a.put("/keys/x", &json!("x".repeat(300 + value)).to_string());
    }
    assert_eq!(Response::read(body).status, 408);
    let mut rest = String::new();
    let _ = head.read_to_string(&mut rest);
    assert!(!rest.contains("200"), "{rest}");
    drop(streams);
    until("the streams are free again", || {
        let status = a.send("GET /events", &[], "");
        let mut line = String::new();
        BufReader::new(status).read_line(&mut line).unwrap();
        line.contains("200")
    });
    a.put("/keys/end", "1");
    let (mut last, end) = (String::new(), ("key".to_owned(), json!({"key": "end", "after": 1})));
    for event in &mut changes {
        if event == end {
            break;
        }
        last = event.0;
        assert_ne!(last, "member", "a member changed its state: {}", event.1);
    }
    assert_eq!(last, "key");
}

/// Connects from another address than the other clients.
#[cfg(target_os = "linux")]
fn connect_from(host: [u8; 4], to: SocketAddr) -> TcpStream {
    use socket2::{Domain, Socket, Type};
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::from((host, 0)).into()).unwrap();
    socket.connect(&to.into()).unwrap();
    socket.into()
}

/// The probe of Kubernetes gives `/health` one second, and restarts the node at the third miss.
#[cfg(target_os = "linux")]
#[test]
fn no_client_keeps_others_out() {
    let node = Node::start("a", &[]);
    let is_late = || {
        let mut probe = connect_from([127, 0, 0, 2], node.http);
        probe.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
        write!(probe, "GET /health HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
        let mut status = [0; 12];
        match probe.read_exact(&mut status) {
            Ok(()) => {
                assert_eq!(&status, b"HTTP/1.1 200");
                false
            }
            Err(why) if why.kind() == std::io::ErrorKind::WouldBlock => true,
            Err(why) => panic!("the node has refused the probe: {why}"),
        }
    };
    // A busy machine can delay a probe. Waiting for other clients to time out would delay more.
    let is_healthy = || (0..12).filter(|_| is_late()).count() < 3;
    let idle: Vec<_> = (0..300).map(|_| TcpStream::connect(node.http).unwrap()).collect();
    assert!(is_healthy(), "with idle connections");
    drop(idle);
    let unfinished = "PUT /keys/a HTTP/1.1\r\nhost: localhost\r\ncontent-length: 9\r\n\r\n";
    let slow = (0..300).map(|_| {
        let mut stream = TcpStream::connect(node.http).unwrap();
        // This fails where the node has refused the connection.
        let _ = stream.write_all(unfinished.as_bytes());
        stream
    });
    let slow: Vec<_> = slow.collect();
    assert!(is_healthy(), "with requests that do not end");
    drop(slow);
}

#[test]
fn a_connection_stays_open_between_requests() {
    let node = Node::start("a", &[]);
    let mut stream = TcpStream::connect(node.http).unwrap();
    let mut request = |wait| {
        write!(stream, "GET /health HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        let mut response = String::new();
        while !response.ends_with("\"healthy\"\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte).unwrap();
            response.push(byte[0].into());
        }
        stream.set_read_timeout(Some(wait)).unwrap();
        stream.read(&mut [0]).map_err(|why| why.kind())
    };
    // Longer than a new connection may be silent.
    let silence = request(Duration::from_secs(7));
    assert!(silence.is_err(), "the node has ended the connection");
    let _ = request(Duration::from_millis(1));
}

#[test]
fn a_registration_ends_when_its_program_does_not_renew_it() {
    let a = Node::start("a", &[]);
    let b = Node::join("b", &a);
    b.until("/ready", &json!("ready"));
    let mut events = b.events("/events?prefix=service/");
    a.put("/keys/kept?register&ttl=1", "1");
    a.put("/keys/kept?register", "1");
    a.put("/keys/service/other?register&ttl=5", "1");
    b.until("/keys/service/other", &json!(1));
    b.put("/keys/service/other", "2");
    let begin = Instant::now();
    let mut renewed = begin;
    while renewed - begin < Duration::from_secs(5) {
        renewed = Instant::now();
        a.put("/keys/service/api?register&ttl=3", r#"{"port": 80}"#);
        assert_eq!(a.get("/keys/service/api"), json!({"port": 80}));
        std::thread::sleep(Duration::from_millis(100));
    }
    events.until("key", &json!({"key": "service/api", "after": {"port": 80}}));
    let next = events.find(|event| event.0 == "key").unwrap();
    assert_eq!(next.1, json!({"key": "service/api", "before": {"port": 80}}));
    assert!(renewed.elapsed() >= Duration::from_secs(3), "{:?}", renewed.elapsed());
    let rest = json!({"kept": 1, "service/other": 2});
    assert_eq!(b.get("/keys"), rest, "later writes are for good");
}

#[tokio::test]
async fn a_renewal_without_a_change_writes_nothing() {
    let a = Node::start("a", &[]);
    let b = mumbai_gossip::Config::new("b", "127.0.0.1:0".parse().unwrap());
    let b = mumbai_gossip::Node::builder(b).seed(a.udp.as_str()).start().await.unwrap();
    let renew = |value| a.put("/keys/service/api?register&ttl=60", value);
    renew(r#"{"port": 80, "load": 1.0}"#);
    let entry = async || b.visible_entry("service/api").await.unwrap();
    crate::until("it arrives", async || entry().await.is_some()).await;
    let before = entry().await;
    renew(r#"{"load": 1, "port": 80}"#);
    a.put("/keys/end", "1");
    crate::until("later writes arrive", async || b.get("end").await.unwrap().is_some()).await;
    assert_eq!(entry().await, before);
}

/// Load balancers need some seconds to notice that a node stops.
#[test]
fn a_node_serves_until_its_clients_have_left() {
    let a = Node::start("a", &[]);
    let mut b = Node::start("b", &["--seed", &a.udp, "--http-drain", "60"]);
    b.until("/ready", &json!("ready"));
    b.signal("-TERM");
    until("it is not ready", || {
        let response = b.request("GET /ready", &[], "");
        response.status == 503 && response.body.contains("shutting down")
    });
    b.put("/keys/late", "1");
    a.until("/keys/late", &json!(1));
    let health = b.request("GET /health", &["connection: keep-alive"], "");
    assert_eq!((health.status, health.head.contains("connection: close")), (200, true));
    until("another signal ends the wait", || {
        b.signal("-TERM");
        b.process.try_wait().unwrap().is_some_and(|status| status.success())
    });

    let mut brief = Node::start("c", &["--http-drain", "1"]);
    let start = Instant::now();
    brief.signal("-TERM");
    assert!(brief.process.wait().unwrap().success());
    assert!(start.elapsed() >= Duration::from_secs(1), "{:?}", start.elapsed());
}

#[test]
fn a_stopping_agent_hands_off_every_write_that_it_accepts_and_refuses_the_rest() {
    let a = Node::start("a", &[]);
    let mut b = Node::join("b", &a);
    b.until("/ready", &json!("ready"));
    // The handoff lasts for as long as the peer is paused.
    a.signal("-STOP");
    b.put("/keys/before", "1");
    b.signal("-TERM");
    let mut accepted = serde_json::Map::new();
    until("it refuses a write", || {
        let key = format!("k{}", accepted.len());
        let status = b.request(&format!("PUT /keys/{key}"), &[], "1").status;
        accepted.extend((status == 204).then_some((key, json!(1))));
        status == 503
    });
    assert!(!accepted.is_empty());
    let accepted = Value::Object(accepted);
    assert_eq!(b.request("DELETE /keys/k0", &[], "").status, 503);
    assert_eq!(b.get("/keys?prefix=k"), accepted);
    a.signal("-CONT");
    assert!(b.process.wait().unwrap().success());
    a.until("/keys?prefix=k", &accepted);
}

#[test]
fn a_node_leaves_before_it_ends_its_connections() {
    let a = Node::start("a", &[]);
    let mut b = Node::join("b", &a);
    b.until("/ready", &json!("ready"));
    let mut late = b.send("PUT /keys/a", &["content-length: 1"], "");
    // The server accepts connections in order, so this response shows that it has accepted `late`.
    let mut events = b.events("/events");
    let mut others = a.events("/events");
    b.signal("-TERM");
    assert!(events.all(|(name, _)| name != "member"), "its view of the others stays as it was");
    late.write_all(b"1").unwrap();
    assert_eq!(Response::read(late).status, 503);
    assert!(b.process.wait().unwrap().success());
    // Without a leave message, `b` would become SUSPECT first.
    let change = json!({"id": "b", "address": b.udp, "before": "ALIVE", "after": "DEAD"});
    others.until("member", &change);
}

#[cfg(target_os = "linux")]
#[test]
fn systemd_learns_when_a_node_has_started_and_when_it_stops() {
    use std::os::unix::net::UnixDatagram;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(DEADLINE)).unwrap();
    let message = || {
        let mut buffer = [0; 256];
        let length = socket.recv(&mut buffer).unwrap();
        String::from_utf8(buffer[..length].to_vec()).unwrap()
    };
    let seed = Node::start("a", &[]);
    let start = |seed: &str| {
        let mut command = program();
        command.args(["run", "--id", "b", "--http", "0", "--seed", seed]);
        Node::spawn(command.env("NOTIFY_SOCKET", &path))
    };
    // A joining node looks for this registration's writer, so it is ready later than synchronized.
    let crashed = Node::start("c", &["--seed", &seed.udp, "--register", "service=1"]);
    seed.until("/keys/service", &json!(1));
    drop(crashed);
    let node = start(&seed.udp);
    assert_eq!(message(), "READY=1\nSTATUS=running");
    assert_eq!(node.get("/ready"), json!("ready"));
    node.signal("-TERM");
    assert_eq!(message(), "STOPPING=1");
    drop(node);
    // A host that boots first must not be restarted for ever.
    let alone = start("127.0.0.1:9");
    assert!(message().starts_with("READY=1\nSTATUS=running, but the initial sync"));
    drop(alone);
}
