//! Decides whether the `Host` header names port 80.
//!
//! Some proxies compare the whole header with a name, so the port is left out, as curl does. But a
//! proxy that was set up for releases up to 0.1.9 may route only the form with the port.

use std::net::SocketAddr;

use axum::body::Body;
use hyper::{Request, header};

use super::Connection;

pub(super) fn without_default_port(address: &str) -> &str {
    address.strip_suffix(":80").unwrap_or(address)
}

/// Returns `address` without port 80, unless the server at `peer` needs the port.
pub(super) async fn choose_host(peer: SocketAddr, address: &str) -> &str {
    let short = without_default_port(address);
    if short == address || is_routed(peer, short).await {
        return short;
    }
    if is_routed(peer, address).await { address } else { short }
}

/// Asks for `/health`, which needs no token and changes nothing.
async fn is_routed(peer: SocketAddr, host: &str) -> bool {
    let request = Request::get("/health").header(header::HOST, host);
    let request = request.header(header::USER_AGENT, "mumbai-gossip").body(Body::empty());
    let Ok(request) = request else { return false };
    let Ok(mut connection) = Connection::open(&peer.to_string()).await else { return false };
    connection.send(request).await.is_ok_and(|response| response.status().is_success())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use super::*;

    fn proxy_for(hosts: &'static [&str]) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().map(Result::unwrap) {
                let lines = BufReader::new(&stream).lines().map(Result::unwrap);
                let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
                let is_routed = hosts.iter().any(|host| head.contains(&format!("host: {host}")));
                let status = if is_routed { 200 } else { 503 };
                let _ = write!(stream, "HTTP/1.0 {status} X\r\n\r\n");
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
    async fn port_80_is_named_only_if_the_proxy_needs_it() {
        assert_eq!(choose_host(proxy_for(&["a", "a:80"]), "a:80").await, "a");
        assert_eq!(choose_host(proxy_for(&[]), "a:80").await, "a");
        assert_eq!(choose_host(proxy_for(&["a:80"]), "a:80").await, "a:80");
    }
}
