//! Client commands whose first agent fails.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use crate::agent::Agent;
use crate::process::program;
use crate::{DEADLINE, until};

/// A status and a body, or `None` to close the connection without a response.
type Reply = Option<(u16, &'static str)>;

const OK: Reply = Some((200, "\"a:1\""));
const STOPPING: Reply = Some((503, r#"{"error":"503"}"#));
const CLOSED: Reply = None;

/// A proxy's own response.
fn page(status: u16) -> Reply {
    Some((status, "<html>"))
}

/// A ready agent at which `api/1` is `a:1`. Only the requests that begin with `start` get `reply`.
fn mock(start: &'static str, reply: Reply) -> Agent {
    let (agent, _) = stub(move |request| if request.starts_with(start) { reply } else { OK });
    agent
}

/// Starts a server that chooses its reply by the first line of a request. The receiver gets the
/// first line of each request.
fn stub(reply: impl Fn(&str) -> Reply + Copy + Send + 'static) -> (Agent, Receiver<String>) {
    let (record, requests) = channel();
    let agent = Agent::new();
    let listener = TcpListener::bind(agent.address()).unwrap();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let record = record.clone();
            thread::spawn(move || serve(&client, reply, &record));
        }
    });
    (agent, requests)
}

/// Serves one connection of a [`stub`], until either side closes it.
fn serve(
    mut client: &TcpStream,
    reply: impl Fn(&str) -> Reply,
    record: &Sender<String>,
) -> Option<()> {
    let mut reader = BufReader::new(client);
    loop {
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
        reader.read_exact(&mut vec![0; length.unwrap_or("0").parse().ok()?]).ok()?;

        let request = head.first()?;
        let _ = record.send(request.clone());

        let (status, body) = reply(request)?;
        let kind = if body.starts_with('<') { "content-type: text/html\r\n" } else { "" };
        let length = body.len();
        let response =
            format!("HTTP/1.1 {status} X\r\n{kind}content-length: {length}\r\n\r\n{body}");
        client.write_all(response.as_bytes()).ok()?;
    }
}

/// How a command ends.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Outcome {
    /// The last server that got the command's own request, counted from 1.
    server: Option<usize>,
    status: i32,
}

const FAILS_UNSENT: Outcome = Outcome { server: None, status: 1 };

fn ok_at(server: usize) -> Outcome {
    Outcome { server: Some(server), status: 0 }
}

fn fails_at(server: usize) -> Outcome {
    Outcome { server: Some(server), status: 1 }
}

/// Runs a command against servers with these replies to `/ready`, to a read and to a write.
fn outcome(servers: &[[Reply; 3]], method: &str, command: &[&str]) -> Outcome {
    let stubs = Vec::from_iter(servers.iter().map(|&[ready, read, write]| {
        stub(move |request| match request {
            _ if request.starts_with("GET /ready") => ready,
            _ if request.starts_with("GET") => read,
            _ => write,
        })
    }));

    let agents = stubs.iter().map(|(agent, _)| format!("--http={}", agent.port));
    let status = program(command).args(agents).output().unwrap().status;

    let own_request = format!("{method} /keys");
    let last = stubs.iter().rposition(|(_, requests)| {
        requests.try_iter().any(|request| request.starts_with(&own_request))
    });
    Outcome { server: last.map(|position| position + 1), status: status.code().unwrap() }
}

#[test]
fn a_request_goes_to_the_next_agent_unless_an_agent_has_handled_it() {
    let no_key = Some((404, r#"{"error":"no such key","reason":"entry.unknown"}"#));
    let denied = Some((403, r#"{"error":"use an IP address"}"#));

    // A server is its replies to `/ready`, to a read and to a write.
    let agent = [OK; 3];
    let unready = [STOPPING, OK, OK];
    let down = [CLOSED; 3];
    let proxy = |reply| [OK, reply, reply];

    // The servers, then the `outcome` of `get`, and the `outcome` of `set` and of `delete`.
    let table: &[(&[_], _, _)] = &[
        // These proxies answer `/ready` with their own page.
        (&[[page(200), OK, OK]], ok_at(1), ok_at(1)),
        (&[[page(200), OK, OK], agent], ok_at(1), ok_at(1)),
        (&[[page(200); 3], agent], ok_at(2), ok_at(2)),
        (&[[page(502); 3], agent], ok_at(2), ok_at(2)),
        (&[[page(200), page(301), page(301)], agent], ok_at(2), ok_at(2)),
        (&[[page(200), page(401), page(401)], agent], ok_at(2), ok_at(2)),
        // These proxies seem ready, but do not pass on an agent's response to every request.
        (&[proxy(Some((200, "welcome"))), agent], ok_at(2), ok_at(2)),
        (&[proxy(Some((204, ""))), agent], ok_at(2), ok_at(2)),
        (&[proxy(CLOSED), unready], ok_at(2), ok_at(2)),
        (&[proxy(page(500)), agent], ok_at(2), ok_at(2)),
        (&[proxy(page(502))], fails_at(1), fails_at(1)),
        (&[proxy(page(502)), agent], ok_at(2), ok_at(2)),
        (&[proxy(page(502)), down], fails_at(1), FAILS_UNSENT),
        (&[proxy(page(502)), unready], ok_at(2), ok_at(2)),
        (&[proxy(page(502)), proxy(page(503)), agent], ok_at(3), ok_at(3)),
        (&[proxy(Some((504, r#"{"error":"timeout"}"#))), agent], ok_at(2), ok_at(2)),
        (&[[OK, OK, page(504)], agent], ok_at(1), ok_at(2)),
        // These proxies replace an agent's 404 with their own page.
        (&[[OK, page(404), OK]], fails_at(1), ok_at(1)),
        (&[[OK, page(404), OK], agent], ok_at(2), ok_at(2)),
        (&[[OK, page(404), OK], [OK, no_key, OK]], fails_at(2), ok_at(2)),
        (&[[OK, page(404), OK]; 2], fails_at(2), FAILS_UNSENT),
        (&[[OK, OK, page(404)], [OK, no_key, no_key]], ok_at(1), fails_at(2)),
        // An agent's own response is final, unless the agent is stopping.
        (&[[OK, no_key, OK], agent], fails_at(1), ok_at(1)),
        (&[proxy(denied), agent], fails_at(1), FAILS_UNSENT),
        (&[proxy(STOPPING), unready], ok_at(2), ok_at(2)),
        // A write needs no read if no agent is ready.
        (&[[STOPPING, STOPPING, OK], [STOPPING, STOPPING, OK]], fails_at(2), ok_at(1)),
    ];

    let mut wrong = Vec::new();
    for &(servers, read, write) in table {
        for (method, command, expected) in [
            ("GET", &["get", "k"][..], read),
            ("PUT", &["set", "k", "1"], write),
            ("DELETE", &["delete", "k"], write),
        ] {
            // On a busy machine, the first server can miss its head start.
            let is_right = (0..3).any(|_| outcome(servers, method, command) == expected);
            if !is_right {
                let found = outcome(servers, method, command);
                wrong.push(format!("{method} {servers:?}: {found:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn a_service_registers_at_the_next_agent_if_a_proxy_only_seems_ready() {
    let (proxy, _) = stub(|request| page(if request.contains("/ready") { 200 } else { 502 }));
    let next = Agent::new();
    let _node = next.start(&[]);
    let _register = proxy.register_with("a:1", &["--http", &next.port], "exec cat");
    until("it is registered", async || next.value() == "a:1").await;
}

#[test]
fn a_command_asks_the_next_agent_before_it_gives_up_on_a_silent_agent() {
    let first = Agent::new();
    let next = Agent::new();
    let listeners = [&first, &next].map(|agent| TcpListener::bind(agent.address()).unwrap());
    let (record, requests) = channel();

    thread::spawn(move || {
        // The first agent responds only after the next agent has been asked too.
        let [slow, _silent] = listeners.map(|listener| listener.accept().unwrap().0);
        let mut lines = BufReader::new(&slow).lines().map_while(Result::ok);
        lines.find(String::is_empty);
        let _ = (&slow).write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n");
        record.send(lines.next())
    });

    first.says("get", &["api/1", "--http", &next.port]);
    let request = requests.recv_timeout(DEADLINE).unwrap().expect("the command is still connected");
    assert!(request.starts_with("GET /keys"), "{request}");
}

#[test]
fn a_command_sends_no_write_to_a_frozen_agent() {
    let frozen = Agent::new();
    let next = Agent::new();
    let listener = TcpListener::bind(frozen.address()).unwrap();
    let _node = next.start(&[]);

    assert_eq!(frozen.says("set", &["api/1", "b:1", "--http", &next.port]), "");
    assert_eq!(next.value(), "b:1");
    let received = std::io::read_to_string(listener.accept().unwrap().0).unwrap();
    assert!(!received.contains("PUT"), "{received}");
}

#[test]
fn a_write_that_a_stopping_agent_refuses_goes_to_the_next_agent() {
    let next = Agent::new();
    let _node = next.start(&[]);
    for (refused, value) in [("GET /keys", "b:1"), ("PUT", "c:1")] {
        let stopping = mock(refused, STOPPING);
        assert_eq!(stopping.says("set", &["api/1", value, "--http", &next.port]), "");
        assert_eq!(next.value(), value);
    }

    let stopping = mock("DELETE", STOPPING);
    assert_eq!(stopping.says("delete", &["api/1", "--http", &next.port]), "");
    assert_eq!(next.value(), "");
    assert!(stopping.says("retire", &[&next.port, "--http", &next.port]).starts_with("retired"));
}

#[test]
fn a_write_fails_if_every_agent_refuses_it() {
    let [first, second] = [(); 2].map(|()| mock("PUT", STOPPING));
    assert!(first.says("set", &["api/1", "b:1"]).contains("503"));
    assert!(first.says("set", &["api/1", "b:1", "--http", &second.port]).contains("503"));
}

#[tokio::test]
async fn a_service_deregisters_at_the_next_agent_if_its_agent_is_stopping() {
    let stopping = mock("DELETE", STOPPING);
    let next = Agent::new();
    let _node = next.start(&["--register=api/1=a:1"]);
    let flags = ["--http", &next.port, "--drain=0"];
    let mut register = stopping.register_with("a:1", &flags, "exec cat");
    register.told("registered api/1");

    register.process.signal("TERM");
    register.status().await;
    assert!(next.says("services", &[]).contains("deregistered"));
}

#[test]
fn an_unanswered_write_is_repeated_unless_the_key_has_changed_since() {
    let next = Agent::new();
    let _node = next.start(&[]);

    for crashing in [CLOSED, page(502), page(503)].map(|reply| mock("PUT", reply)) {
        for (found, result) in [("a:1", "b:1"), ("b:1", "b:1"), ("later:1", "later:1")] {
            next.set(found);
            let said = crashing.says("set", &["api/1", "b:1", "--http", &next.port]);
            assert_eq!(next.value(), result);
            assert_eq!(said.contains("may have applied the write"), result != "b:1", "{said}");
        }
    }
}

#[test]
fn an_unanswered_deletion_is_unconfirmed_if_the_key_is_gone_and_spares_a_later_value() {
    let crashing = mock("DELETE", CLOSED);
    let next = Agent::new();
    let _node = next.start(&[]);
    let delete = || crashing.says("delete", &["api/1", "--http", &next.port]);

    for (wait, status) in [(None, 0), (Some("--wait"), 1)] {
        let mut command = crashing.command("delete", &["api/1", "--http", &next.port]);
        let output = command.args(wait).output().unwrap();
        assert_eq!(output.status.code(), Some(status));
        assert!(String::from_utf8_lossy(&output.stderr).contains("the deletion is unconfirmed"));
    }

    next.set("later:1");
    assert!(delete().contains("may have applied the write"));
    assert_eq!(next.value(), "later:1");
}

#[test]
fn renewals_at_an_unready_fallback_do_not_wait_for_a_frozen_agent() {
    let frozen = Agent::new();
    let (unready, requests) =
        stub(|request| if request.starts_with("GET /ready") { STOPPING } else { OK });
    let _listener = TcpListener::bind(frozen.address()).unwrap();
    let _register = frozen.register_with("a:1", &["--http", &unready.port], "exec cat");

    let requests = std::iter::from_fn(|| requests.recv_timeout(DEADLINE).ok());
    let renewals = requests.filter(|line| line.starts_with("PUT")).take(6);
    let times = Vec::from_iter(renewals.map(|_| Instant::now()));
    let pauses = Vec::from_iter(times.array_windows().map(|&[earlier, later]| later - earlier));

    // A busy machine can delay a renewal, but waiting for the frozen agent would delay most of them.
    let prompt = pauses.iter().filter(|pause| **pause < Duration::from_secs(6)).count();
    assert!(prompt >= 3, "most renewals waited for the response timeout: {pauses:?}");
}
