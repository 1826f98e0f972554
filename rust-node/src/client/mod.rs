//! A client of the HTTP API.

mod lines;

use std::cell::Cell;
use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Method, Request, Response, StatusCode, header};
use hyper_util::rt::TokioIo;
use percent_encoding::{NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde_json::Value;
use thiserror::Error;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpStream, ToSocketAddrs};
use tokio::time::timeout;

use crate::token::Token;
use mumbai_gossip::wire::Reason;

pub(crate) use lines::Lines;

/// Time in which a node accepts a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time in which a node responds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The same if another node can answer: a registration lasts for 15 seconds without one.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(6);

/// Why a request failed.
#[derive(Debug, Error)]
pub(crate) enum ClientError {
    #[error("{0}")]
    UnknownKey(String),
    #[error("{0}")]
    Failed(String),
}

impl ClientError {
    fn failed(message: impl ToString) -> Self {
        Self::Failed(message.to_string())
    }
}

/// The nodes that a command can use.
pub(crate) struct Client {
    addresses: Vec<SocketAddr>,
    /// The one that it uses now.
    current: Cell<usize>,
    token: Option<Token>,
}

impl Client {
    pub(crate) fn new(addresses: Vec<SocketAddr>, token: Option<Token>) -> Self {
        Self { addresses, current: Cell::new(0), token }
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Value, ClientError> {
        self.json(self.request(Method::GET, path, String::new()).await?).await
    }

    /// The value of a key, if there is one.
    pub(crate) async fn value(&self, key: &str) -> Result<Option<Value>, ClientError> {
        let response = self.response(Method::GET, &path(key), String::new()).await?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        self.json(self.read(response).await?).await.map(Some)
    }

    async fn json(&self, body: Incoming) -> Result<Value, ClientError> {
        let text = timeout(RESPONSE_TIMEOUT, body.collect()).await;
        let text = text.map_err(|_| self.failure("the response did not end"))?;
        let text = text.map_err(|why| self.failure(why))?.to_bytes();
        serde_json::from_slice(&text).map_err(|why| self.failure(why))
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.addresses[self.current.get()]
    }

    /// Uses the next node from now on.
    pub(crate) fn turn(&self) {
        self.current.set((self.current.get() + 1) % self.addresses.len());
    }

    /// Returns when the node refuses or ends an idle connection, as it does when it stops.
    pub(crate) async fn disconnected(&self) {
        if let Ok(mut stream) = TcpStream::connect(self.address()).await {
            // A node sends nothing unasked.
            let _ = stream.read_u8().await;
        }
    }

    /// Sends a request to the first node that answers. Returns the body of the response, unless it
    /// is an error.
    pub(crate) async fn request(
        &self,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<Incoming, ClientError> {
        self.read(self.response(method, path, body).await?).await
    }

    /// The response of the first node that answers, whatever its status.
    pub(crate) async fn response(
        &self,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<Response<Incoming>, ClientError> {
        let mut first_error = None;
        for _ in 0..self.addresses.len() {
            match self.send(&method, path, &body).await {
                Ok(response) => return Ok(response),
                Err(why) => {
                    first_error.get_or_insert(why);
                    self.turn();
                }
            }
        }
        Err(first_error.unwrap_or_else(|| ClientError::failed("no node is named")))
    }

    async fn connect(&self) -> Result<SendRequest<Body>, ClientError> {
        let connected = timeout(CONNECT_TIMEOUT, connect(self.address())).await;
        let timed_out = |_| std::io::Error::from(std::io::ErrorKind::TimedOut);
        connected.map_err(timed_out).flatten().map_err(|why| {
            ClientError::failed(format!(
                "no node serves HTTP at {}: {why}; start one with `run --http`, or name its address \
                 with --http",
                self.address()
            ))
        })
    }

    async fn send(
        &self,
        method: &Method,
        path: &str,
        body: &str,
    ) -> Result<Response<Incoming>, ClientError> {
        let mut sender = self.connect().await?;
        let mut request = Request::builder().method(method).uri(path);
        request = request.header(header::HOST, self.address().to_string());
        if let Some(token) = &self.token {
            let authorization = format!("Bearer {}", token.as_str());
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let request = request.body(Body::from(body.to_owned())).map_err(ClientError::failed)?;
        let has_others = self.addresses.len() > 1;
        let limit = if has_others { FIRST_RESPONSE_TIMEOUT } else { RESPONSE_TIMEOUT };
        let response = timeout(limit, sender.send_request(request)).await;
        let response = response.map_err(|_| self.failure("no response"))?;
        response.map_err(|why| self.failure(why))
    }

    pub(crate) async fn read(&self, response: Response<Incoming>) -> Result<Incoming, ClientError> {
        let (status, body) = (response.status(), response.into_body());
        if status.is_success() {
            return Ok(body);
        }
        let text = body.collect().await.map_err(|why| self.failure(why))?.to_bytes();
        let error: Value = serde_json::from_slice(&text).unwrap_or_default();
        if status == StatusCode::UNAUTHORIZED {
            return Err(ClientError::failed(match self.token {
                Some(_) => "the node has another token: use the file of its --http-token-file",
                None => "the node needs its token: add --http-token-file FILE",
            }));
        }
        // Other servers also answer with status 404.
        let message = error["error"].as_str().map_or_else(|| status.to_string(), str::to_owned);
        if error["reason"] == Reason::EntryUnknown.code() {
            return Err(ClientError::UnknownKey(message));
        }
        Err(ClientError::Failed(message))
    }

    pub(crate) fn failure(&self, why: impl ToString) -> ClientError {
        ClientError::failed(format!("the node at {} failed: {}", self.address(), why.to_string()))
    }
}

async fn connect(address: impl ToSocketAddrs) -> std::io::Result<SendRequest<Body>> {
    let stream = TcpStream::connect(address).await?;
    let (sender, connection) =
        handshake(TokioIo::new(stream)).await.map_err(std::io::Error::other)?;
    tokio::spawn(connection);
    Ok(sender)
}

/// The status of a page of any server.
pub(crate) async fn get(host: &str, path: &str) -> std::io::Result<StatusCode> {
    let request = Request::builder().uri(path).header(header::HOST, host).body(Body::empty());
    let request = request.map_err(std::io::Error::other)?;
    let response = connect(host).await?.send_request(request).await;
    Ok(response.map_err(std::io::Error::other)?.status())
}

pub(crate) fn encoded(text: &str) -> PercentEncode<'_> {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}

pub(crate) fn path(key: &str) -> String {
    format!("/keys/{}", encoded(key))
}
