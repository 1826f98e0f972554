//! Client commands that reach an agent by name, directly or through a proxy.
//!
//! A proxy chooses a *site* by the `Host` header. A command *falls back* when it repeats a request
//! with the address in place of the name, which takes that request to the proxy's default site.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Stdio;
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use crate::agent::Agent;
use crate::process::program;
use crate::{DEADLINE, until};

/// Resolves to 127.0.0.1 without DNS, but is a name to an agent.
const NAME: &str = "127.1";
/// Part of the warning about a fallback.
const FALLBACK: &str = "using `Host: 127.0.0.1:";
const WRITES: [&[&str]; 3] = [&["set", "k", "1"], &["delete", "k"], &["retire", "h"]];

/// Both outputs of a command that has a token.
fn says(address: &str, arguments: &[&str]) -> String {
    let mut command = program(&[arguments, &["--http", address]].concat());
    let output = command.env("MUMBAI_GOSSIP_HTTP_TOKEN", "a-token-of-our-own").output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// A response from its status on, or `None` to close the connection without a response.
type Reply = Option<&'static str>;

const OK: Reply = Some("200 OK\r\n\r\n1");
const REDIRECT: Reply = Some("301 Moved Permanently\r\n\r\n");
const BAD_REQUEST: Reply = Some("400 Bad Request\r\n\r\n");
const FORBIDDEN: Reply = Some("403 Forbidden\r\n\r\n");
const NOT_FOUND: Reply = Some("404 Not Found\r\n\r\n");
const MISDIRECTED: Reply = Some("421 Misdirected Request\r\n\r\n");
const UNAVAILABLE: Reply = Some("503 Service Unavailable\r\n\r\n");
const WEB_PAGE: Reply = Some("200 OK\r\nContent-Type: text/html\r\n\r\n1");
const WELCOME: Reply = Some("200 OK\r\n\r\nwelcome");
const NAME_REFUSED: Reply = Some("403 Forbidden\r\n\r\n{\"error\":\"use an IP address\"}");
const NO_SUCH_KEY: Reply =
    Some("404 Not Found\r\n\r\n{\"error\":\"no such key\",\"reason\":\"entry.unknown\"}");

/// A proxy with a site for [`NAME`], and a default site that may be another cluster.
struct Proxy {
    address: String,
    /// The method and the path of each request to the named site.
    named: Receiver<String>,
    /// The same for the default site.
    default: Receiver<String>,
}

impl Proxy {
    /// The named site replies according to the method and the path, and the default site accepts all.
    fn new(named: impl FnMut(&str) -> Reply + Send + 'static) -> Self {
        Self::with_default(OK, named)
    }

    fn with_default(other: Reply, mut reply: impl FnMut(&str) -> Reply + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("{NAME}:{}", listener.local_addr().unwrap().port());
        let named_header = format!("host: {address}");
        let (to_named, named) = channel();
        let (to_default, default) = channel();

        thread::spawn(move || {
            for mut stream in listener.incoming().map(Result::unwrap) {
                let head = read_request(&stream);
                let Some((request, _)) = head.first().and_then(|line| line.rsplit_once(' ')) else {
                    continue;
                };

                let response = if head.contains(&named_header) {
                    let _ = to_named.send(request.to_owned());
                    reply(request)
                } else {
                    let _ = to_default.send(request.to_owned());
                    other
                };
                if let Some(response) = response {
                    let _ = write!(stream, "HTTP/1.0 {response}");
                }
            }
        });
        Self { address, named, default }
    }

    fn says(&self, arguments: &[&str]) -> String {
        says(&self.address, arguments)
    }

    /// Runs each writing command, which must fail without a request to the default site.
    fn assert_writes_fail(&self) {
        for write in WRITES {
            assert_ne!(self.says(write), "");
            assert_eq!(self.default.try_recv().ok(), None, "{write:?}");
        }
    }
}

/// Returns the lines of a request's head, and discards its body.
fn read_request(stream: &TcpStream) -> Vec<String> {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();

    let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
    let _ = reader.read_exact(&mut vec![0; length.map_or(0, |length| length.parse().unwrap())]);
    head
}

#[test]
fn a_request_that_succeeds_is_the_only_one() {
    let proxy = Proxy::new(|_| OK);
    assert_eq!(proxy.says(&["get", "k"]), "1\n");
    assert_eq!(proxy.says(&["delete", "k"]), "");
    assert_eq!(Vec::from_iter(proxy.named.try_iter()), ["GET /keys/k", "DELETE /keys/k"]);
    assert!(proxy.default.try_recv().is_err());
}

#[test]
fn an_agent_that_refuses_the_name_gets_a_write_once_by_address_with_one_warning() {
    let proxy = Proxy::new(|_| NAME_REFUSED);
    let said = proxy.says(&["delete", "k"]);
    assert!(said.contains(FALLBACK), "{said}");
    assert!(said.contains("pass --http 127.0.0.1:"), "{said}");
    assert_eq!(said.lines().count(), 1, "{said}");
    assert_eq!(Vec::from_iter(proxy.default.try_iter()), ["DELETE /keys/k"]);
}

#[test]
fn only_a_read_falls_back_after_the_refusal_of_a_proxy() {
    for refusal in [FORBIDDEN, NOT_FOUND, MISDIRECTED, REDIRECT, BAD_REQUEST, None] {
        let proxy = Proxy::new(move |_| refusal);
        proxy.assert_writes_fail();
        assert!(proxy.says(&["delete", "k"]).contains("pass --http 127.0.0.1:"));

        let said = proxy.says(&["get", "k"]);
        assert!(said.starts_with("1\n"), "{said}");
        assert!(said.contains(FALLBACK), "{said}");
    }
}

#[test]
fn a_site_that_refuses_only_writes_keeps_them() {
    let failures =
        [NAME_REFUSED, FORBIDDEN, NOT_FOUND, REDIRECT, Some("502 Bad Gateway\r\n\r\n"), None];
    for failure in failures {
        for readable in ["GET /", "GET /k"] {
            let proxy = Proxy::new(move |request| match request {
                _ if request.starts_with(readable) => OK,
                _ if request.starts_with("GET /hosts") => Some("405 Method Not Allowed\r\n\r\n"),
                _ => failure,
            });
            proxy.assert_writes_fail();
        }
    }
}

#[test]
fn a_missing_key_is_not_looked_up_or_deleted_at_the_default_site() {
    // The first site forwards only keys. The second site replaces an agent's errors with its own.
    for (of_key, of_others) in [(NO_SUCH_KEY, NOT_FOUND), (NOT_FOUND, OK)] {
        let proxy =
            Proxy::new(move |request| if request.contains("/keys") { of_key } else { of_others });
        for command in ["get", "delete"] {
            assert_eq!(proxy.says(&[command, "k"]).lines().count(), 1);
        }
        assert!(proxy.default.try_recv().is_err());
    }
}

#[test]
fn a_site_that_is_down_gets_no_fallback() {
    for reply in [UNAVAILABLE, WEB_PAGE, WELCOME] {
        let proxy = Proxy::new(move |_| reply);
        assert_ne!(proxy.says(&["get", "k"]), "1\n");
        proxy.assert_writes_fail();
        assert_eq!(proxy.named.try_iter().count(), 1 + WRITES.len());
    }
}

#[test]
fn both_results_are_reported_if_the_name_and_the_address_fail() {
    let said = Proxy::with_default(NOT_FOUND, |_| NAME_REFUSED).says(&["delete", "k"]);
    assert!(said.contains("403 Forbidden"), "{said}");
    assert!(said.ends_with(": 404 Not Found\n"), "{said}");
}

#[test]
fn a_chosen_host_gets_no_fallback() {
    let proxy = Proxy::new(|_| NOT_FOUND);
    let said = proxy.says(&["delete", "k", "--host-header", &proxy.address]);
    assert_eq!(said, "mumbai-gossip: 404 Not Found\n");

    assert_eq!(proxy.says(&["delete", "k", "--host-header", "other.test"]), "");
    assert_eq!(proxy.named.try_iter().count(), 1);
    assert_eq!(proxy.default.try_iter().count(), 1);
}

#[test]
fn a_chosen_host_is_not_sent_to_an_agent_with_another_name() {
    let said = says("a.test:80", &["delete", "k", "--http=b.test:80", "--host-header=a.test:80"]);
    assert!(said.contains("all must name the same host"), "{said}");
}

/// Runs `register` until the named site has got six requests for the key. Returns the log.
#[cfg(unix)]
fn register_behind(proxy: &Proxy) -> String {
    let arguments = ["register", "k", "a:1", "--ttl", "3", "--http", &proxy.address, "--", "cat"];
    let mut command = program(&arguments);
    let mut child = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();

    let requests = std::iter::from_fn(|| proxy.named.recv_timeout(DEADLINE).ok()).take(100);
    let of_key = requests.filter(|request| request.contains("/keys/k")).take(6).count();

    child.kill().unwrap();
    let log = String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap();
    assert_eq!(of_key, 6, "{log}");
    log
}

#[cfg(unix)]
#[test]
fn register_writes_by_name_although_its_probes_fall_back_and_warns_once() {
    let proxy = Proxy::new(|request| match request.split_once(' ') {
        Some(("GET", "/keys/k")) => NO_SUCH_KEY,
        Some((_, path)) if path.starts_with("/keys") => OK,
        _ => NOT_FOUND,
    });
    assert_eq!(register_behind(&proxy).matches(FALLBACK).count(), 1);
    assert!(proxy.default.try_iter().all(|request| request.starts_with("GET /ready")));
}

#[cfg(unix)]
#[test]
fn register_keeps_to_a_name_that_has_worked() {
    let mut is_removed = false;
    let proxy = Proxy::new(move |request| {
        if is_removed {
            return NOT_FOUND;
        }
        is_removed = request.starts_with("PUT");
        if request == "GET /keys/k" { NO_SUCH_KEY } else { OK }
    });
    register_behind(&proxy);
    assert!(proxy.default.try_iter().all(|request| request.starts_with("GET /ready")));
}

#[cfg(unix)]
#[test]
fn register_accepts_a_proxys_own_response_to_ready() {
    let proxy = Proxy::new(|request| match request {
        "GET /ready" => WEB_PAGE,
        "GET /keys/k" => NO_SUCH_KEY,
        _ => OK,
    });
    let log = register_behind(&proxy);
    assert!(log.contains("registered k"), "{log}");
}

#[tokio::test]
async fn an_agent_without_a_token_can_be_used_by_name() {
    let agent = Agent::new();
    let _node = agent.start(&["--set=k=1"]);
    let address = format!("{NAME}:{}", agent.port);

    until("a read works", async || says(&address, &["get", "k"]).starts_with("1\n")).await;
    assert!(says(&address, &["set", "k", "2"]).contains(FALLBACK));
    assert_eq!(says(&agent.port, &["get", "k"]), "2\n");
}

#[test]
fn an_https_address_gets_advice_and_does_not_disable_a_fallback() {
    for address in ["https://localhost", "https://localhost:1/"] {
        assert!(says(address, &["members"]).contains("open a tunnel"), "{address}");
        assert!(says(address, &["validate", "--id=a"]).contains("TLS to a proxy"), "{address}");
    }

    let agent = Agent::new();
    let _node = agent.start(&["--set=k=1"]);
    assert_eq!(says(&agent.port, &["get", "k", "--http=https://localhost:1"]), "1\n");
}
