//! Chooses between the name and the IP address of an agent for the `Host` header.
//!
//! The name comes first, because a proxy may route by it. The IP address is the fallback, because an
//! agent without a token refuses names, and a proxy may know only the address. A server refuses a
//! name with a status, or by closing the connection, as nginx does for `return 444`.

use std::io;

use hyper::body::Incoming;
use hyper::{Method, Response, StatusCode};
use tokio::time::timeout;

use super::health::is_from_agent;
use super::{CONNECT_TIMEOUT, Client, Connection};
use crate::secrets;

/// The message to show if a response is an error and both hosts were tried. The response carries
/// this as an extension.
#[derive(Clone)]
pub(super) struct BothResults(pub(super) String);

/// Why the IP address is tried.
struct Fallback {
    name: String,
    /// What the server did with the name.
    refusal: String,
    ip_address: String,
}

impl Fallback {
    fn new(connection: &Connection, refusal: impl std::fmt::Display) -> Self {
        Self {
            name: secrets::hide(connection.sent_host()),
            refusal: refusal.to_string(),
            ip_address: connection.peer().to_string(),
        }
    }

    /// The message for a request that has failed with the IP address too.
    fn explain(&self, failure: impl std::fmt::Display) -> String {
        format!(
            "with `Host: {}`: {}; with `Host: {}`: {failure}; check that the server routes one of \
             these hosts to an agent",
            self.name, self.refusal, self.ip_address
        )
    }
}

/// Whether a server closes the connections that carry the name.
enum Finding {
    RespondsToName,
    RespondsToAddress,
    /// It closes them, and the IP address fails for this reason.
    RefusesBoth(String),
}

impl Client {
    /// Sends a request with a host that the server accepts, and may replace the connection to do so.
    pub(super) async fn send_with_fallback(
        &self,
        connection: &mut Connection,
        method: &Method,
        path: &str,
        body: &str,
    ) -> io::Result<Response<Incoming>> {
        let ip_address = connection.peer().to_string();
        if connection.address() == ip_address {
            return self.send_once(connection, method, path, body).await;
        }
        let is_new = !connection.has_responded();
        let mut failure_by_address = None;
        if is_new && !method.is_safe() {
            match self.try_hosts(connection).await {
                Finding::RespondsToName => {}
                Finding::RespondsToAddress => {
                    *connection = Connection::open(&ip_address).await?;
                    return self.send_once(connection, method, path, body).await;
                }
                // A proxy may forward only some routes, so the write still tries the name.
                Finding::RefusesBoth(reason) => failure_by_address = Some(reason),
            }
            *connection = Connection::open(self.agent()).await?;
        }
        let fallback = match self.send_once(connection, method, path, body).await {
            Ok(mut response) => {
                let status = response.status();
                if !self.is_name_refused(status).await {
                    return Ok(response);
                }
                if needs_proof_of_agent(status)
                    && let Err(failure) = self.find_agent(&ip_address).await
                {
                    let message = Fallback::new(connection, status).explain(failure);
                    response.extensions_mut().insert(BothResults(message));
                    return Ok(response);
                }
                Fallback::new(connection, self.error_in(response).await)
            }
            Err(error) if is_new && method.is_safe() => {
                let fallback = Fallback::new(connection, error);
                if let Err(failure) = self.find_agent(&ip_address).await {
                    return Err(io::Error::other(fallback.explain(failure)));
                }
                fallback
            }
            Err(error) => {
                let Some(failure) = failure_by_address else { return Err(error) };
                return Err(io::Error::other(Fallback::new(connection, error).explain(failure)));
            }
        };
        let explain = |error| io::Error::other(fallback.explain(error));
        *connection = Connection::open(&ip_address).await.map_err(explain)?;
        let mut response = self.send_once(connection, method, path, body).await.map_err(explain)?;
        let message = fallback.explain(response.status());
        response.extensions_mut().insert(BothResults(message));
        Ok(response)
    }

    /// Tries the hosts with reads, ahead of a write. If the connection closed during the write
    /// itself, an agent might have applied the write, so it could not be sent again.
    async fn try_hosts(&self, by_name: &mut Connection) -> Finding {
        // Unlike most reads, `/ready` does not wait for the agent's initial sync.
        if self.status_of(by_name, "/ready").await.is_ok() {
            return Finding::RespondsToName;
        }
        match self.find_agent(&by_name.peer().to_string()).await {
            Ok(()) => Finding::RespondsToAddress,
            Err(error) => Finding::RefusesBoth(error.to_string()),
        }
    }

    /// Fails unless an agent responds at the IP address.
    async fn find_agent(&self, ip_address: &str) -> io::Result<()> {
        let check = async {
            let mut connection = Connection::open(ip_address).await?;
            let response = self.send_once(&mut connection, &Method::GET, "/health", "").await?;
            let status = response.status();
            if is_from_agent(response).await {
                return Ok(());
            }
            Err(io::Error::other(format!("no agent responds to /health ({status})")))
        };
        // On port 80, choosing the form of the header can take one `CONNECT_TIMEOUT` by itself.
        timeout(2 * CONNECT_TIMEOUT, check).await?
    }

    /// Tells a refused name from a read-only token or a missing key, which get the same statuses.
    async fn is_name_refused(&self, status: StatusCode) -> bool {
        if !may_refuse_host(status) {
            return false;
        }
        let Ok(mut connection) = Connection::open(self.agent()).await else { return false };
        self.status_of(&mut connection, "/members").await.is_ok_and(|of_read| of_read == status)
    }

    /// Reads only the status of a path, so the connection cannot be used afterward.
    async fn status_of(&self, connection: &mut Connection, path: &str) -> io::Result<StatusCode> {
        Ok(self.send_once(connection, &Method::GET, path, "").await?.status())
    }
}

/// Whether the fallback after this refusal needs an agent's `/health` at the IP address. After the
/// other refusals it does not, because released clients work with proxies that lack that route.
fn needs_proof_of_agent(refusal: StatusCode) -> bool {
    refusal.is_redirection() || refusal == StatusCode::BAD_REQUEST
}

/// Whether servers use this status for an unknown host. An agent never sends such a status for a
/// request that it has applied.
fn may_refuse_host(status: StatusCode) -> bool {
    let refusals = [
        StatusCode::BAD_REQUEST,
        StatusCode::FORBIDDEN,
        StatusCode::NOT_FOUND,
        StatusCode::MISDIRECTED_REQUEST,
    ];
    status.is_redirection() || refusals.contains(&status)
}
