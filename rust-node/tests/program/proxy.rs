//! Client commands that reach an agent by name, directly or through a proxy.
//!
//! A proxy chooses a *site* by the `Host` header, and its default site may be another cluster.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Stdio;
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use crate::DEADLINE;
use crate::agent::Agent;
use crate::process::program;

/// Resolves to 127.0.0.1 without DNS, but is a name to an agent.
const NAME: &str = "127.1";
const REQUESTS: [&[&str]; 4] =
    [&["get", "k"], &["set", "k", "1"], &["delete", "k"], &["retire", "h"]];

/// Both outputs of a command that has a token.
fn says(address: &str, arguments: &[&str]) -> String {
    let mut command = program(&[arguments, &["--http", address]].concat());
    let output = command.env("MUMBAI_GOSSIP_HTTP_TOKEN", "1f".repeat(32)).output().unwrap();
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
    fn new(mut reply: impl FnMut(&str) -> Reply + Send + 'static) -> Self {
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
                    OK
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
fn a_request_that_the_named_site_does_not_serve_fails_without_reaching_the_default_site() {
    let refusals = [NAME_REFUSED, FORBIDDEN, NOT_FOUND, MISDIRECTED, REDIRECT, BAD_REQUEST, None];
    for reply in refusals.into_iter().chain([UNAVAILABLE, WEB_PAGE, WELCOME]) {
        let proxy = Proxy::new(move |_| reply);
        for request in REQUESTS {
            let said = proxy.says(request);
            assert!(said.starts_with("mumbai-gossip: "), "{request:?} after {reply:?}: {said}");
        }
        assert_eq!(proxy.named.try_iter().count(), REQUESTS.len());
        assert_eq!(proxy.default.try_recv().ok(), None);
    }
}

#[test]
fn a_chosen_host_selects_the_site() {
    let proxy = Proxy::new(|_| NOT_FOUND);
    let said = proxy.says(&["delete", "k", "--host-header", &proxy.address]);
    assert!(said.contains(&format!("{} responded with 404 Not Found", proxy.address)), "{said}");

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
    let arguments =
        ["register", "k", "a:1", "--no-check", "--ttl=3", "--http", &proxy.address, "--", "cat"];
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
fn register_accepts_a_proxys_own_response_to_ready() {
    let proxy = Proxy::new(|request| match request {
        "GET /ready" => WEB_PAGE,
        "GET /keys/k" => NO_SUCH_KEY,
        _ => OK,
    });
    let log = register_behind(&proxy);
    assert!(log.contains("registered k"), "{log}");
}

#[test]
fn an_agent_without_a_token_refuses_a_name_and_says_what_to_use() {
    let agent = Agent::new();
    let _node = agent.start(&["--set=k=1"]);
    let address = format!("{NAME}:{}", agent.port);

    assert!(says(&address, &["get", "k"]).contains("must be localhost or an IP address"));
    assert_eq!(says(&address, &["get", "k", "--host-header=localhost"]), "1\n");
}

#[test]
fn an_https_address_is_a_usage_error_with_advice() {
    for address in ["https://localhost", "https://localhost:1/"] {
        let output = program(&["members", "--http=1", "--http", address]).output().unwrap();
        assert_eq!(output.status.code(), Some(2));
        assert!(String::from_utf8_lossy(&output.stderr).contains("open a tunnel"), "{output:?}");
        assert!(says(address, &["validate", "--id=a"]).contains("TLS to a proxy"), "{address}");
    }
}
