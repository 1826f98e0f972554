//! Client commands that reach an agent by name, directly or through a proxy.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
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
fn read_only_proxy(routed: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("{NAME}:{}", listener.local_addr().unwrap().port());
    let host = format!("host: {}", address.replace(NAME, routed));
    thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let status = match head.contains(&host) {
                true if head[0].starts_with("GET") => "200 OK",
                true => "403 Forbidden",
                false => "404 Not Found",
            };
            let _ = write!(stream, "HTTP/1.0 {status}\r\n\r\n1");
        }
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
