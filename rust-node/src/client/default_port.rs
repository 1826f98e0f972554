//! Decides whether the `Host` header names port 80.
//!
//! Some proxies compare the whole header with a name, so the port is left out, as curl does. But a
//! proxy that was set up for releases up to 0.1.9 may route only the form with the port.

use std::net::SocketAddr;

use axum::body::Body;
use hyper::{Request, header};
use tokio::time::timeout;

use super::health::is_from_agent;
use super::{CONNECT_TIMEOUT, Connection};

fn without_default_port(address: &str) -> &str {
    address.strip_suffix(":80").unwrap_or(address)
}

/// Returns `address` without port 80 if an agent at `peer` responds to that form, and otherwise
/// `address` itself.
pub(super) async fn choose_host(peer: SocketAddr, address: &str) -> &str {
    let short = without_default_port(address);
    if short == address {
        return address;
    }
    match timeout(CONNECT_TIMEOUT, reaches_agent(peer, short)).await {
        Ok(true) => short,
        Ok(false) | Err(_) => address,
    }
}

/// Asks for `/health`, which needs no token and changes nothing.
async fn reaches_agent(peer: SocketAddr, host: &str) -> bool {
    let request = Request::get("/health").header(header::HOST, host);
    let request = request.header(header::USER_AGENT, "mumbai-gossip").body(Body::empty());
    let Ok(request) = request else { return false };
    let Ok(mut connection) = Connection::open(&peer.to_string()).await else { return false };
    let Ok(response) = connection.send(request).await else { return false };
    is_from_agent(response).await
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use super::*;

    const AGENT: &str = "200 OK\r\n\r\n\"healthy\"\n";
    const NO_ROUTE: &str = "503 Service Unavailable\r\n\r\n";
    const DEFAULT_SITE: &str = "200 OK\r\n\r\nwelcome";

    fn proxy_for(hosts: &'static [&str], otherwise: &'static str) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().map(Result::unwrap) {
                let lines = BufReader::new(&stream).lines().map(Result::unwrap);
                let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
                let is_routed = hosts.iter().any(|host| head.contains(&format!("host: {host}")));
                let response = if is_routed { AGENT } else { otherwise };
                let _ = write!(stream, "HTTP/1.0 {response}");
            }
        });
        address
    }

    #[test]
    fn only_the_default_port_is_left_out() {
        let headers = ["a:80", "[::80]:80", "a:8080", "a:180"].map(without_default_port);
        assert_eq!(headers, ["a", "[::80]", "a:8080", "a:180"]);
    }

    #[tokio::test]
    async fn port_80_is_left_out_only_if_an_agent_responds_without_it() {
        assert_eq!(choose_host(proxy_for(&["a"], NO_ROUTE), "a:80").await, "a");
        assert_eq!(choose_host(proxy_for(&["a:80"], DEFAULT_SITE), "a:80").await, "a:80");
        assert_eq!(choose_host(proxy_for(&["a:80"], NO_ROUTE), "a:80").await, "a:80");
        // This proxy does not forward `/health` at all.
        assert_eq!(choose_host(proxy_for(&[], NO_ROUTE), "a:80").await, "a:80");
    }
}
