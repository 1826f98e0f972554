//! The program with `--http`, used by real HTTP clients.

mod client;
mod description;

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
#[cfg(target_os = "linux")]
use std::net::SocketAddr;
use std::net::TcpStream;
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use self::client::{DEADLINE, Node, Response, program, until};
use self::description::Description;

const TOKEN: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

/// The names of the fields of an object.
fn fields(object: &Value) -> BTreeSet<&String> {
    object.as_object().unwrap().keys().collect()
}

#[test]
fn programs_without_a_library_use_the_cluster() {
    let a = Node::start("a", &["--metadata", "zone=x"]);
    let b = Node::join("b", &a);
    b.until("/ready", &json!("ready"));

    let mut events = b.events("/events?prefix=service/");
    let (name, state) = events.next().unwrap();
    assert_eq!(name, "state");
    assert_eq!(state["entries"], json!({}));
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
    let find =
        |id: &str| members.as_array().unwrap().iter().find(|member| member["id"] == id).unwrap();
    assert_eq!(find("a")["metadata"], json!({"zone": "x"}));
    assert_eq!(find("a")["state"], "ALIVE");
    assert_eq!(find("a")["self"], false);
    assert_eq!(find("b")["address"], b.udp);
    assert_eq!(find("b")["self"], true);

    a.put("/keys/service/null", "1");
    let key_change = json!({"key": "service/null", "before": null, "after": 1});
    events.until("key", &key_change);

    a.put("/keys/service/own?register", "1");
    events.until("key", &json!({"key": "service/own", "after": 1}));

    // The two events of a departure can come in either order.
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

#[test]
fn the_metrics_show_how_close_the_tombstones_are_to_their_limit() {
    let agent = Node::start("a", &["--max-tombstones", "5", "--set", "a=1", "--set", "b=1"]);
    agent.request("DELETE /keys/a", &[], "");

    let metrics = agent.request("GET /metrics", &[], "").body;
    assert!(metrics.contains("\nmumbai_gossip_tombstones 1\n"), "{metrics}");
    assert!(metrics.contains("\nmumbai_gossip_free_tombstones 4\n"), "{metrics}");
}

#[test]
fn an_agent_with_a_wrong_clock_sends_writers_to_another_agent() {
    let peers = ["b", "c"].map(crate::losses::SlowPeer::start);
    let [b, c] = peers.each_ref().map(|peer| format!("--seed={}", peer.address));
    let agent = Node::start("a", &[&b, &c, "--register=earlier=1"]);
    until("a write is refused", || agent.request("PUT /keys/k", &[], "1").status == 503);

    for request in ["PUT /keys/k", "DELETE /keys/k"] {
        let response = agent.request(request, &[], "1");
        assert_eq!(response.status, 503);
        assert!(response.body.contains(r#""reason":"entry.future""#), "{}", response.body);
    }
    agent.put("/keys/service?register", "1");
    assert_eq!(agent.request("DELETE /keys/earlier", &[], "").status, 204);
}

/// Every response of the description, and a request that causes it.
#[test]
fn the_description_is_complete() {
    let free = Node::start("a", &["--max-entries", "1"]);
    let closed = Node::spawn(
        program().args(["run", "--id", "b", "--http", "0"]).env("MUMBAI_GOSSIP_HTTP_TOKEN", TOKEN),
    );
    let lost = Node::start("c", &["--seed", "127.0.0.1:9"]);
    let mut api = Description::of(&free);

    // These paths need no token.
    for path in ["/", "/health", "/ready", "/openapi.json"] {
        api.check(&free, &format!("GET {path}"), "", 200, "");
        api.check(&closed, &format!("GET {path}"), "", 200, "");
    }
    api.check(&lost, "GET /ready", "", 503, "no seed has answered yet");

    api.check(&lost, "PUT /keys/k?wait", "1", 202, "stored, unconfirmed");
    api.check(&lost, "DELETE /keys/k?wait", "", 202, "stored, unconfirmed");

    check_access(&mut api, &free, &closed);
    check_invalid_requests(&mut api, &free);
    check_a_store_for_one_entry(&mut api, &free);

    let clone = Node::join("a", &free);
    until("it sees the conflict", || {
        clone.request("GET /ready?connected", &[], "").body.contains("this node's id")
    });
    api.check(&clone, "PUT /keys/c?register&ttl=9", "1", 409, "unique --id");
    api.check(&clone, "GET /ready", "", 200, "");

    let mut documented = api.documented();
    // Other tests cause the endless stream, the timeout of a slow client, and the responses of a
    // stopping node.
    documented.retain(|kind| *kind != "GET /events 200" && *kind != "PUT /keys/{key} 408");
    documented.retain(|kind| !kind.ends_with(" 503") || *kind == "GET /ready 503");
    assert_eq!(api.seen, documented);

    assert_eq!(free.request("POST /keys/a", &[], "1").status, 405);
    let unknown = free.request("GET /kyes", &[], "");
    assert_eq!(unknown.status, 404);
    assert!(unknown.body.contains("/openapi.json"));
    assert_eq!(api.document["info"]["version"], env!("CARGO_PKG_VERSION"));
}

/// `closed` requires its token, and `free`, which has none, refuses a foreign `Host` header.
fn check_access(api: &mut Description, free: &Node, closed: &Node) {
    for (request, body) in [
        ("GET /members", ""),
        ("GET /keys", ""),
        ("GET /keys/a", ""),
        ("GET /events", ""),
        ("GET /services", ""),
        ("GET /targets", ""),
        ("GET /metrics", ""),
        ("PUT /keys/a", "1"),
        ("DELETE /keys/a", "1"),
        ("DELETE /hosts/h", ""),
    ] {
        api.check(closed, request, body, 401, "Authorization: Bearer");
        api.check(free, request, body, 403, "Host header");
    }
}

fn check_invalid_requests(api: &mut Description, node: &Node) {
    // Both are just beyond their limits.
    let deep = "[".repeat(29) + &"]".repeat(29);
    let long_key = format!("PUT /keys/{}", "k".repeat(257));
    let misspelt = "unknown parameter `prefx`; use `prefix`";

    for (request, body, error) in [
        ("GET /keys/%ff", "", "percent-encoded UTF-8"),
        ("PUT /keys/%ff", "1", "percent-encoded UTF-8"),
        ("DELETE /keys/%ff", "1", "percent-encoded UTF-8"),
        ("DELETE /hosts/api%2F1", "", "node id"),
        ("DELETE /keys/a?failed=often", "", "check, exit or expiry"),
        ("GET /keys?prefx=a", "", misspelt),
        ("GET /events?prefx=a", "", misspelt),
        ("GET /services?prefx=a", "", misspelt),
        ("GET /targets?prefx=a", "", misspelt),
        ("PUT /keys/a", "hello", "not JSON"),
        ("PUT /keys/a?register=yes", "1", "must be true or false"),
        ("PUT /keys/a?register&ttl=0", "1", "seconds from 1 to 86400, not `0`"),
        ("PUT /keys/a", &deep, r#""reason":"entry.shape""#),
        (&long_key, "1", r#""reason":"entry.key""#),
    ] {
        api.check(node, request, body, 400, error);
    }
}

/// Fills the store of the node `a`, which has room for one entry, and deletes that entry again.
fn check_a_store_for_one_entry(api: &mut Description, node: &Node) {
    // With the quotes, the key and the node's id, these entries have 585 and 586 bytes.
    let [largest, large] = [581, 582].map(|length| format!("\"{}\"", "x".repeat(length)));
    let huge = " ".repeat(1 << 17);

    api.check(node, "DELETE /hosts/h", "", 200, r#"{"instances":0,"live":false,"unknown":true}"#);
    api.check(node, "PUT /keys/a", &large, 413, "must fit into 585 bytes");
    api.check(node, "PUT /keys/a", &huge, 413, r#""reason":"entry.size""#);
    api.check(node, "GET /keys/a", "", 404, r#""reason":"entry.unknown""#);
    api.check(node, "DELETE /keys/a", "", 404, r#""reason":"entry.unknown""#);

    api.check(node, "PUT /keys/a", &largest, 204, "");
    api.check(node, "PUT /keys/b", "1", 507, r#""reason":"entry.capacity""#);
    api.check(node, "DELETE /hosts/h", "", 507, r#""reason":"entry.capacity""#);
    for path in ["/members", "/keys", "/keys/a", "/services", "/targets", "/metrics"] {
        api.check(node, &format!("GET {path}"), "", 200, "");
    }

    // These three requests leave the value alone.
    api.check(node, "PUT /keys/a?ttl=9&keep-maintenance", "1", 409, "in maintenance");
    api.check(node, "DELETE /keys/a?force&keep-maintenance", "", 204, "");
    api.check(node, "DELETE /keys/a?failed=check&address=a:1", "", 204, "");
    api.check(node, "GET /keys/a", "", 200, &largest);

    api.check(node, "DELETE /keys/a", "", 204, "");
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
    let mut command = program();
    command.args(["run", "--id", "a", "--http", "0.0.0.0:0"]);
    let short = command.env("MUMBAI_GOSSIP_HTTP_TOKEN", "secret").output().unwrap();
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
    let run =
        |arguments: &[&str]| program().args(arguments).args(["--http", &address]).output().unwrap();
    let printed = |arguments: &[&str]| String::from_utf8(run(arguments).stdout).unwrap();

    let mut watch = program();
    watch.args(["watch", "a/", "--http", &address]).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut watch = watch.spawn().unwrap();
    let mut changes = BufReader::new(watch.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(changes.next().unwrap().starts_with(r#"{"members":[{"id":"a""#));

    assert!(run(&["set", "a/é?", "hello\u{9b}"]).status.success());
    assert!(run(&["set", "b", r#"{"x": 1}"#, "--register"]).status.success());
    assert!(run(&["set", "a/brief", "1", "--ttl", "1"]).status.success());
    assert_eq!(printed(&["get", "a/é?"]), "\"hello\\u009b\"\n");
    assert_eq!(printed(&["get", "--prefix", "b"]), "{\n  \"b\": {\n    \"x\": 1\n  }\n}\n");
    assert_eq!(changes.next().unwrap(), r#"{"key":"a/é?","after":"hello\u009b"}"#);
    assert_eq!(changes.next().unwrap(), r#"{"key":"a/brief","after":1}"#);
    assert_eq!(changes.next().unwrap(), r#"{"key":"a/brief","before":1}"#);

    assert!(run(&["delete", "a/é?"]).status.success());
    let missing = run(&["get", "a/é?"]);
    assert_eq!(missing.status.code(), Some(1));
    assert!(line(&missing).starts_with("mumbai-gossip: no such key; a deleted it"));

    for command in ["get", "delete"] {
        let missing = run(&[command, "a/é?", "--missing-status", "3"]);
        assert_eq!(missing.status.code(), Some(3));
        assert_eq!(missing.stdout, b"");
        assert!(missing.stderr.is_empty(), "the script knows what the status means");
    }
    assert_eq!(printed(&["get", "b", "--missing-status", "3"]), "{\"x\":1}\n");
    let all = run(&["get", "--missing-status", "3"]);
    assert_eq!(all.status.code(), Some(2), "{}", line(&all));

    let members = printed(&["members"]);
    assert_eq!(members.lines().count(), 2, "{members}");
    assert!(members.contains(&node.udp), "{members}");

    node.signal("-TERM");
    assert_eq!(changes.next().unwrap(), r#"{"key":"a/é?","before":"hello\u009b"}"#);
    assert_eq!(changes.next(), None);
    assert_eq!(line(&watch.wait_with_output().unwrap()), "mumbai-gossip: the node has stopped\n");
    until("the node has stopped", || TcpStream::connect(node.http).is_err());

    let nobody = run(&["members"]);
    assert!(line(&nobody).contains("start one with `run --http`"), "{}", line(&nobody));
    let nobody = run(&["get", "b", "--missing-status", "3"]);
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

    // One request has an unfinished head, and one lacks its body.
    let mut head = TcpStream::connect(a.http).unwrap();
    write!(head, "GET /health HTTP/1.1\r\nhost:").unwrap();
    head.set_read_timeout(Some(DEADLINE)).unwrap();
    let body = a.send("PUT /keys/a", &["content-length: 9"], "");

    let streams = Vec::from_fn(128, |_| a.events("/events"));
    let refused = a.request("GET /events", &[], "");
    assert_eq!(refused.status, 503);
    assert!(refused.body.contains("128 event streams"));

    for value in 0..20 {
        a.put("/keys/x", &json!("x".repeat(300 + value)).to_string());
    }

    assert_eq!(Response::read(body).status, 408);
    let mut rest = String::new();
    let _ = head.read_to_string(&mut rest);
    assert!(!rest.contains("200"), "{rest}");

    drop(streams);
    until("the streams are free again", || {
        let response = a.send("GET /events", &[], "");
        let mut status_line = String::new();
        BufReader::new(response).read_line(&mut status_line).unwrap();
        status_line.contains("200")
    });

    a.put("/keys/end", "1");
    let end = json!({"key": "end", "after": 1});
    let mut last = String::new();
    for (name, data) in &mut changes {
        if name == "key" && data == end {
            break;
        }
        assert_ne!(name, "member", "a member changed its state: {data}");
        last = name;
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

    let idle = Vec::from_fn(300, |_| TcpStream::connect(node.http).unwrap());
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

    // Sends a request, and then waits this long for the node to close the connection.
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

    // A later write takes away the time limit of each of these two registrations.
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
    let (_, next) = events.find(|(name, _)| name == "key").unwrap();
    assert_eq!(next, json!({"key": "service/api", "before": {"port": 80}}));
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
    assert_eq!(health.status, 200);
    assert!(health.head.contains("connection: close"));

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
    b.put("/keys/kept", "1");
    b.signal("-TERM");
    let mut accepted = serde_json::Map::new();
    until("it refuses a write", || {
        let key = format!("k{}", accepted.len());
        let status = b.request(&format!("PUT /keys/{key}"), &[], "1").status;
        if status == 204 {
            accepted.insert(key, json!(1));
        }
        status == 503
    });

    accepted.insert("kept".to_owned(), json!(1));
    let accepted = Value::Object(accepted);
    assert_eq!(b.request("DELETE /keys/kept", &[], "").status, 503);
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
    assert_eq!(message(), "READY=1\nSTATUS=running, but not ready yet");
    drop(alone);
}
