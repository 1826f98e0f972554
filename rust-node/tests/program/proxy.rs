//! Client commands that reach an agent by name, directly or through a proxy.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use crate::agent::Agent;
use crate::process::program;
use crate::until;

/// Resolves to 127.0.0.1 without DNS, but is a name to an agent.
const NAME: &str = "127.1";

/// Both outputs of a command that has a token.
fn says(address: &str, arguments: &[&str]) -> String {
    let mut command = program(&[arguments, &["--http", address]].concat());
    let output = command.env("MUMBAI_GOSSIP_HTTP_TOKEN", "a-token-of-our-own").output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// Returns the address of a proxy that routes only this host, and allows only reads.
fn read_only_proxy(routed: &'static str) -> String {
    let (address, _) = proxy(move |host, method| match (host == routed, method) {
        (true, "GET") => Some("200 OK"),
        (true, _) => Some("403 Forbidden"),
        (false, _) => Some("404 Not Found"),
    });
    address
}

#[test]
fn a_proxy_gets_the_name_and_its_refusal_of_a_write_is_reported() {
    let proxy = read_only_proxy(NAME);
    assert_eq!(says(&proxy, &["get", "k"]), "1\n");
    assert_eq!(says(&proxy, &["delete", "k"]), "mumbai-gossip: 403 Forbidden\n");
}

#[test]
fn a_proxy_that_routes_only_the_ip_address_still_works() {
    assert_eq!(says(&read_only_proxy("127.0.0.1"), &["get", "k"]), "1\n");
}

/// A status line, or `None` to close the connection without a response.
type Reply = Option<&'static str>;

/// Starts a proxy that replies according to the host and the method. Returns its address, and the
/// host of each deletion that it gets.
fn proxy(reply: impl Fn(&str, &str) -> Reply + Send + 'static) -> (String, Receiver<String>) {
    server(r#""healthy""#, reply)
}

/// Like [`proxy`], with this body for `/health`.
fn server(
    health: &'static str,
    reply: impl Fn(&str, &str) -> Reply + Send + 'static,
) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("{NAME}:{}", listener.local_addr().unwrap().port());
    let (record, deletions) = channel();
    thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let (method, target) = head[0].split_once(' ').unwrap();
            let header = head.iter().find_map(|line| line.strip_prefix("host: ")).unwrap();
            let (host, _) = header.split_once(':').unwrap();
            if method == "DELETE" {
                let _ = record.send(host.to_owned());
            }
            if let Some(status) = reply(host, method) {
                let body = if target.starts_with("/health ") { health } else { "1" };
                let _ = write!(stream, "HTTP/1.0 {status}\r\n\r\n{body}");
            }
        }
    });
    (address, deletions)
}

#[test]
fn a_proxy_that_redirects_or_drops_the_name_gets_a_write_once_by_address() {
    for refusal in [Some("301 Moved Permanently"), None] {
        let (address, deletions) =
            proxy(move |host, _| if host == NAME { refusal } else { Some("200 OK") });
        assert_eq!(says(&address, &["get", "k"]), "1\n");
        assert_eq!(says(&address, &["delete", "k"]), "");
        assert_eq!(deletions.try_iter().filter(|host| host != NAME).count(), 1);
    }
}

#[test]
fn a_default_site_at_the_ip_address_is_not_taken_for_an_agent() {
    let agent = Agent::new();
    let _node = agent.start(&[]);
    for refusal in [Some("301 Moved Permanently"), Some("400 Bad Request"), None] {
        let (address, deletions) =
            server("{}", move |host, _| if host == NAME { refusal } else { Some("200 OK") });
        for command in ["get", "delete"] {
            let said = says(&address, &[command, "k"]);
            assert!(said.contains("no agent responds"), "{said}");
        }
        assert_eq!(says(&agent.port, &["set", "k", "1"]), "");
        says(&agent.port, &["delete", "k", "--http", &address]);
        assert_ne!(says(&agent.port, &["get", "k"]), "1\n");
        assert!(deletions.try_iter().all(|host| host == NAME));
    }
}

#[test]
fn a_proxy_that_forwards_only_the_write_gets_it_by_name() {
    let (address, deletions) = server("", |host, method| match (host, method) {
        (NAME, "DELETE") => Some("200 OK"),
        (NAME, _) => None,
        _ => Some("401 Unauthorized"),
    });
    assert_eq!(says(&address, &["delete", "k"]), "");
    assert_eq!(Vec::from_iter(deletions.try_iter()), [NAME]);
}

#[test]
fn a_write_that_may_have_been_applied_is_not_repeated_by_address() {
    for reply in [Some("303 See Other"), Some("502 Bad Gateway"), None] {
        let (address, deletions) =
            proxy(move |_, method| if method == "GET" { Some("200 OK") } else { reply });
        assert_ne!(says(&address, &["delete", "k"]), "");
        assert_eq!(Vec::from_iter(deletions.try_iter()), [NAME]);
    }
}

#[test]
fn both_answers_are_reported_if_the_name_and_the_address_fail() {
    for refusal in [Some("301 Moved Permanently"), None] {
        let (address, _) =
            proxy(move |host, _| if host == NAME { refusal } else { Some("404 Not Found") });
        for command in ["get", "delete"] {
            let said = says(&address, &[command, "k"]);
            assert!(said.contains(refusal.unwrap_or("connection closed")), "{said}");
            assert!(said.contains("404 Not Found"), "{said}");
        }
    }
}

#[tokio::test]
async fn an_agent_without_a_token_can_be_used_by_name() {
    let agent = Agent::new();
    let _node = agent.start(&["--set=k=1"]);
    let address = format!("{NAME}:{}", agent.port);
    until("a read works", async || says(&address, &["get", "k"]) == "1\n").await;
    assert_eq!(says(&address, &["set", "k", "2"]), "");
    assert_eq!(says(&address, &["get", "k"]), "2\n");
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
