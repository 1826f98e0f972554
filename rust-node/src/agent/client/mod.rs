//! A client of the HTTP API that keeps its connection open and fails over between agents.

mod connection;
mod keys;
mod lines;
mod origin;
mod selection;

use std::collections::BTreeSet;
use std::time::Duration;

use axum::body::{Body, Bytes};
use http_body_util::BodyExt;
use hyper::{Method, Request, Response, StatusCode, header};
use percent_encoding::{NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde_json::Value;
use thiserror::Error;
use tokio::time::timeout;

use self::origin::{is_from_agent, is_premature};
use crate::agent::http::confirmation::{CONFIRMATION, PREFER};
use crate::agent::token::Token;
use crate::cli::secrets;
use mumbai_gossip::wire::Reason;

pub(crate) use connection::Connection;
pub(crate) use keys::{Written, as_stored};
pub(crate) use lines::Lines;
pub(crate) use selection::CONNECTED;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The response timeout when another agent can take over. It must leave time to renew a
/// registration there before the 15-second lease expires.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(6);

/// The time that an agent gets for a request that must not hold up the requests to another agent.
pub(crate) const SIDE_REQUEST: Duration = Duration::from_secs(1);

/// Why a request failed. Each variant has a message for the user.
#[derive(Debug, Clone, Error)]
pub(crate) enum ClientError {
    /// No agent responded.
    #[error("{0}")]
    Unreachable(String),
    #[error("{0}")]
    UnknownKey(String),
    /// The agent has not finished its initial sync, so it cannot say that something is absent.
    #[error("{0}")]
    NotReady(String),
    /// The request is malformed or too large, so retrying it is pointless.
    #[error("{0}")]
    Invalid(String),
    /// The token is missing or wrong.
    #[error("{0}")]
    Unauthorized(String),
    #[error("{0}")]
    Failed(String),
}

/// A connection to one agent.
struct Session {
    connection: Connection,
    /// The agent has reported on this connection that it is ready.
    is_ready: bool,
}

/// What became of a request to one agent.
enum Attempt {
    Answered(Session, Response<Body>),
    /// The agent is stopping, or a proxy has turned the request away. Nothing was applied.
    Refused(ClientError),
    /// The agent may or may not have applied the request.
    Unanswered(ClientError),
}

pub(crate) struct Client {
    /// The `HOST:PORT` of each agent, starting with the one in use. Never empty.
    agents: Vec<String>,
    token: Option<Token>,
    /// The `Host` of every request, if the user has chosen one.
    host_header: Option<String>,
    /// Whether a write asks its agent to wait for a live peer.
    pub(crate) prefers_confirmation: bool,
    /// The idle connection to the agent in use.
    session: Option<Session>,
    /// The last search found no ready agent, and settled for one that responds.
    has_settled: bool,
    /// The agents that have failed since the last answered request. They do not count as ready,
    /// because a proxy may respond to `/ready` in their place.
    suspects: BTreeSet<String>,
}

impl Client {
    pub(crate) fn new(
        agents: Vec<String>,
        token: Option<Token>,
        host_header: Option<String>,
    ) -> Self {
        Self {
            agents,
            token,
            host_header,
            prefers_confirmation: false,
            session: None,
            has_settled: false,
            suspects: BTreeSet::new(),
        }
    }

    /// The address of the agent in use.
    pub(crate) fn agent(&self) -> &str {
        self.agents.first().map_or("", String::as_str)
    }

    pub(crate) fn can_fail_over(&self) -> bool {
        self.agents.len() > 1
    }

    /// Whether a token that an agent has rejected may yet be replaced.
    pub(crate) fn reloads_token(&self) -> bool {
        self.token.as_ref().is_some_and(Token::is_reloaded)
    }

    /// Switches to the next agent.
    pub(crate) fn fail_over(&mut self) {
        self.agents.rotate_left(1);
        self.session = None;
    }

    /// Another client for the same agents.
    pub(crate) fn duplicate(&self) -> Self {
        Self::new(self.agents.clone(), self.token.clone(), self.host_header.clone())
    }

    /// A client that uses only this agent.
    pub(crate) fn only(&self, agent: &str) -> Self {
        Self { agents: vec![agent.to_owned()], ..self.duplicate() }
    }

    pub(crate) fn switch_to(&mut self, agent: &str) {
        let position = self.agents.iter().position(|known| known == agent);
        self.agents.rotate_left(position.unwrap_or(0));
        self.session = None;
    }

    /// Waits until the agent closes the idle connection, as it does when it exits.
    pub(crate) async fn disconnected(&mut self) {
        if let Some(session) = &mut self.session {
            session.connection.closed().await;
            self.session = None;
        }
    }

    /// Succeeds if the agent has finished its initial sync. It is asked once per connection.
    pub(crate) async fn check_ready(&mut self) -> Result<(), ClientError> {
        if !self.session.as_ref().is_some_and(|session| session.is_ready) {
            self.request(Method::GET, "/ready", "").await?;
            if let Some(session) = &mut self.session {
                session.is_ready = true;
            }
        }
        Ok(())
    }

    pub(crate) async fn get(&mut self, path: &str) -> Result<Value, ClientError> {
        let body = self.request(Method::GET, path, "").await?;
        serde_json::from_slice(&body).map_err(|error| self.failure(error))
    }

    /// Sends a request and returns the body of a successful response. The request must be safe to
    /// repeat; otherwise use [`write`](Self::write).
    pub(crate) async fn request(
        &mut self,
        method: Method,
        path: &str,
        body: &str,
    ) -> Result<Bytes, ClientError> {
        let (session, response) = self.send(&method, path, body).await?;
        self.finish(session, response).await
    }

    /// Reads a response, and keeps its connection for the next request.
    async fn finish(
        &mut self,
        session: Session,
        response: Response<Body>,
    ) -> Result<Bytes, ClientError> {
        let result = self.read(response).await;
        self.session = Some(session);
        result
    }

    /// Opens a response that never ends. Reading it fails after `silence` without data.
    pub(crate) async fn stream(
        &mut self,
        path: &str,
        silence: Duration,
    ) -> Result<Lines, ClientError> {
        // No registration can expire here, so even a slow agent is better than one that is not ready.
        self.has_settled = false;
        let (_, response) = self.send(&Method::GET, path, "").await?;
        if response.status().is_success() && is_from_agent(&response) {
            return Ok(Lines::new(response.into_body(), silence));
        }
        Err(self.error_in(response).await)
    }

    /// Tries each agent in turn until one answers, and otherwise returns the last error.
    async fn send(
        &mut self,
        method: &Method,
        path: &str,
        body: &str,
    ) -> Result<(Session, Response<Body>), ClientError> {
        let mut remaining = self.agents.len();
        if self.session.is_some() {
            // The agent may have closed the idle connection, so an attempt on it does not count.
            remaining += 1;
        }

        loop {
            remaining -= 1;
            match self.attempt(method, path, body).await? {
                Attempt::Answered(session, response) => return Ok((session, response)),
                Attempt::Refused(error) | Attempt::Unanswered(error) if remaining == 0 => {
                    return Err(error);
                }
                Attempt::Refused(_) | Attempt::Unanswered(_) => {}
            }
        }
    }

    /// Sends a request once. Unless it is answered, the client switches to the next agent. The 503 of
    /// a stopping agent is no answer. With several agents, neither is a response that no agent
    /// sends, such as a 502.
    async fn attempt(
        &mut self,
        method: &Method,
        path: &str,
        body: &str,
    ) -> Result<Attempt, ClientError> {
        let was_idle = self.session.is_some();
        let mut session = self.connect().await?;
        let result = self.send_on(&mut session.connection, method, path, body).await;

        // Even a healthy agent may have closed the idle connection.
        let is_suspect = result.is_ok() || !was_idle;
        let attempt = match result {
            Ok(response) => {
                let status = response.status();
                let is_from_agent = is_from_agent(&response);
                let is_final = is_from_agent || !self.can_fail_over();
                // An agent that is not ready is in use only if no other agent was ready either.
                let is_about_readiness = is_probe(path) || is_premature(&response);
                if is_about_readiness || (is_final && status != StatusCode::SERVICE_UNAVAILABLE) {
                    self.suspects.clear();
                    return Ok(Attempt::Answered(session, response));
                }

                let error = self.error_in(response).await;
                let is_refused = is_from_agent || status.is_client_error();
                if is_refused { Attempt::Refused(error) } else { Attempt::Unanswered(error) }
            }
            Err(error) => Attempt::Unanswered(self.failure(error)),
        };

        if is_suspect {
            self.suspects.insert(self.agent().to_owned());
        }
        self.fail_over();
        Ok(attempt)
    }

    async fn open(&self) -> Result<Connection, ClientError> {
        let opened = timeout(CONNECT_TIMEOUT, Connection::open(self.agent())).await;
        opened.map_err(std::io::Error::from).flatten().map_err(|error| {
            ClientError::Unreachable(format!(
                "cannot connect to a node at {}: {error}; start one with `run --http`, or pass \
                 its address with --http",
                secrets::hide(self.agent())
            ))
        })
    }

    /// Sends a request, and waits a limited time for its response.
    async fn send_on(
        &self,
        connection: &mut Connection,
        method: &Method,
        path: &str,
        body: &str,
    ) -> std::io::Result<Response<Body>> {
        let limit = if self.can_fail_over() { FAILOVER_TIMEOUT } else { RESPONSE_TIMEOUT };
        timeout(limit, self.exchange(connection, method, path, body)).await?
    }

    async fn exchange(
        &self,
        connection: &mut Connection,
        method: &Method,
        path: &str,
        body: &str,
    ) -> std::io::Result<Response<Body>> {
        // Some proxies compare the whole header with a name, so the default port is left out.
        let agent = self.agent().trim_suffix(":80");
        let host = self.host_header.as_deref().unwrap_or(agent);
        let mut request = Request::builder().method(method).uri(path).header(header::HOST, host);
        request = request.header(header::USER_AGENT, "mumbai-gossip");
        if self.prefers_confirmation && !method.is_safe() {
            request = request.header(PREFER, CONFIRMATION);
        }
        if let Some(token) = &self.token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {}", token.current()));
        }
        let request = request.body(Body::from(body.to_owned())).map_err(std::io::Error::other)?;

        let response = connection.send(request).await?.map(Body::new);
        Ok(origin::mark(response, method, path).await)
    }

    /// Reads the whole body, and turns an error status into an error.
    async fn read(&self, response: Response<Body>) -> Result<Bytes, ClientError> {
        let status = response.status();
        if status.is_success() && !is_from_agent(&response) {
            return Err(self.failure(format!("{status}, but not from an agent")));
        }

        let is_premature = is_premature(&response);
        let body = timeout(RESPONSE_TIMEOUT, response.into_body().collect()).await;
        let body = body.map_err(|_| self.failure("the response is incomplete"))?;
        let body = body.map_err(|error| self.failure(error))?.to_bytes();
        if status.is_success() {
            return Ok(body);
        }
        Err(self.error_from(status, is_premature, &body))
    }

    /// Converts an error status, and the JSON object that an agent sends with it.
    fn error_from(&self, status: StatusCode, is_premature: bool, body: &[u8]) -> ClientError {
        let error: Value = serde_json::from_slice(body).unwrap_or_default();
        let message = match (error["error"].as_str(), error["detail"].as_str()) {
            (Some(message), Some(detail)) => format!("{message}; {detail}"),
            (Some(message), None) => message.to_owned(),
            (None, _) => format!(
                "the server at {} responded with {status}; check that --http and --host-header \
                 lead to an agent",
                secrets::hide(self.agent())
            ),
        };

        match status {
            StatusCode::UNAUTHORIZED => ClientError::Unauthorized(match self.token {
                Some(_) => {
                    "the node rejected the token; use the file from its --http-token-file".into()
                }
                None => "the node requires a token; add --http-token-file FILE".into(),
            }),
            StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE => {
                ClientError::Invalid(message)
            }
            _ if is_premature => ClientError::NotReady(message),
            // The status is not enough, because any other HTTP server also responds with 404.
            _ if error["reason"] == Reason::EntryUnknown.code() => ClientError::UnknownKey(message),
            _ => ClientError::Failed(message),
        }
    }

    /// Reads the error in a response. A success counts as an invalid response.
    async fn error_in(&self, response: Response<Body>) -> ClientError {
        let status = response.status();
        self.read(response).await.err().unwrap_or_else(|| self.failure(status))
    }

    /// The error for an agent that has sent no valid response.
    fn failure(&self, reason: impl std::fmt::Display) -> ClientError {
        ClientError::Unreachable(format!(
            "no valid response from the node at {}: {reason}",
            secrets::hide(self.agent())
        ))
    }
}

/// Whether a request only asks whether the agent is ready.
fn is_probe(path: &str) -> bool {
    path.starts_with("/ready")
}

pub(crate) fn is_https(address: &str) -> bool {
    address.split_once("://").is_some_and(|(scheme, _)| scheme.eq_ignore_ascii_case("https"))
}

pub(crate) fn encoded(text: &str) -> PercentEncode<'_> {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}

/// The path of a key in the HTTP API.
pub(crate) fn path(key: &str) -> String {
    format!("/keys/{}", encoded(key))
}
