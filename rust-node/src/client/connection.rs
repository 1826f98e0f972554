//! One HTTP/1.1 connection.

use std::io;
use std::net::SocketAddr;

use axum::body::Body;
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinHandle;

use super::default_port;

pub(crate) struct Connection {
    /// The `HOST:PORT` with which the connection was opened.
    address: String,
    peer: SocketAddr,
    sender: SendRequest<Body>,
    has_responded: bool,
    /// The `Host` header, once it has been chosen.
    host: Option<String>,
    /// Drives the connection, and finishes when it closes.
    task: JoinHandle<hyper::Result<()>>,
}

impl Connection {
    /// Connects to `HOST:PORT`. The name is resolved on every call, because its address may have
    /// changed. IPv4 addresses are tried first.
    pub(crate) async fn open(address: &str) -> io::Result<Self> {
        let mut addresses: Vec<_> = lookup_host(address).await?.collect();
        addresses.sort_by_key(SocketAddr::is_ipv6);
        let stream = TcpStream::connect(&addresses[..]).await?;
        let peer = stream.peer_addr()?;
        let (sender, driver) = handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        Ok(Self {
            address: address.to_owned(),
            peer,
            sender,
            has_responded: false,
            host: None,
            task: tokio::spawn(driver),
        })
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    pub(super) fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// The `Host` header for requests to an agent on this connection.
    pub(super) async fn host(&mut self) -> String {
        if let Some(host) = &self.host {
            return host.clone();
        }
        let host = default_port::choose_host(self.peer, &self.address).await;
        self.host.insert(host.to_owned()).clone()
    }

    /// The `Host` header of the requests so far, for error messages.
    pub(super) fn sent_host(&self) -> &str {
        self.host.as_deref().unwrap_or(&self.address)
    }

    /// Whether the server has responded on this connection.
    pub(super) fn has_responded(&self) -> bool {
        self.has_responded
    }

    pub(crate) async fn send(&mut self, request: Request<Body>) -> io::Result<Response<Incoming>> {
        self.sender.ready().await.map_err(io::Error::other)?;
        let response = self.sender.send_request(request).await.map_err(io::Error::other)?;
        self.has_responded = true;
        Ok(response)
    }

    /// Waits until the connection closes.
    pub(super) async fn closed(&mut self) {
        if !self.task.is_finished() {
            let _ = (&mut self.task).await;
        }
    }
}
