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

pub(crate) struct Connection {
    sender: SendRequest<Body>,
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
        let (sender, driver) = handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        Ok(Self { sender, task: tokio::spawn(driver) })
    }

    pub(crate) async fn send(&mut self, request: Request<Body>) -> io::Result<Response<Incoming>> {
        self.sender.ready().await.map_err(io::Error::other)?;
        self.sender.send_request(request).await.map_err(io::Error::other)
    }

    /// Waits until the connection closes.
    pub(super) async fn closed(&mut self) {
        if !self.task.is_finished() {
            let _ = (&mut self.task).await;
        }
    }
}
