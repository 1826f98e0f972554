//! Chooses the agent that a client uses.
//!
//! An agent is *ready* once it has finished its initial sync, and *connected* if it is also not cut
//! off from its cluster. The agents *race*: they are probed in the order of `Client::agents`, each
//! with a head start over the next, and the first success wins.

use std::collections::BTreeMap;
use std::time::Duration;

use hyper::Method;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{Client, ClientError, Connection, FAILOVER_TIMEOUT, SIDE_REQUEST, Session};
use crate::cli::terminal::report;

/// The time for which an agent may be silent before the next agent is asked too.
const HEAD_START: Duration = Duration::from_millis(500);
/// The position of the agent in use in `Client::agents`.
const IN_USE: usize = 0;
/// Succeeds if the agent is ready and not cut off.
pub(crate) const CONNECTED: &str = "/ready?connected";

impl Client {
    /// The agent's reason, if it responds but is cut off or not ready.
    pub(crate) async fn why_cut_off(&mut self) -> Option<String> {
        match self.request(Method::GET, CONNECTED, "").await {
            Err(ClientError::Failed(reason) | ClientError::Unauthorized(reason)) => Some(reason),
            _ => None,
        }
    }

    /// Leaves an agent that is silent or cut off, if another agent is connected. Reports and
    /// returns the agent that was left, provided that it still responds.
    pub(crate) async fn prefer_connected(&mut self) -> Option<String> {
        if !self.can_fail_over() {
            return None;
        }

        let left = self.agent().to_owned();
        let errors = self.race(CONNECTED, SIDE_REQUEST, SIDE_REQUEST).await;
        let has_found_agent = self.session.is_some();
        if !has_found_agent {
            return None;
        }
        let (ClientError::Failed(reason) | ClientError::Unauthorized(reason)) =
            errors.get(&IN_USE)?
        else {
            return None;
        };

        report(&format!("switching from the node at {left} to {}: {reason}", self.agent()));
        Some(left)
    }

    /// Chooses an agent now, so that a request with a short time limit does not have to.
    pub(crate) async fn select_agent(&mut self) {
        self.session = self.connect().await.ok();
    }

    /// Takes the idle connection. Without one, connects to the first agent that is ready, or
    /// failing that, to the first that responds.
    pub(super) async fn connect(&mut self) -> Result<Session, ClientError> {
        let mut errors = BTreeMap::new();
        if self.session.is_none() && self.can_fail_over() {
            // Waiting for a silent agent at every renewal would let a registration expire.
            let others_limit = if self.has_settled { HEAD_START } else { FAILOVER_TIMEOUT };
            errors = self.race("/ready", FAILOVER_TIMEOUT, others_limit).await;
        }
        if let Some(session) = self.session.take() {
            return Ok(session);
        }

        // No agent is known to be ready, so settle for the first agent that has responded at all.
        let unready =
            errors.iter().find(|(_, error)| !matches!(error, ClientError::Unreachable(_)));
        self.has_settled = unready.is_some();
        if let Some((position, _)) = unready {
            self.agents.rotate_left(*position);
        } else if let Some(error) = errors.remove(&IN_USE) {
            return Err(error);
        }
        Ok(Session { connection: self.open().await?, is_ready: false })
    }

    /// Asks the agents for `path` in turn, and switches to the first that responds with success.
    /// If no agent succeeds, the client has no session. Returns the errors so far, by the positions
    /// that the agents had before the call.
    async fn race(
        &mut self,
        path: &'static str,
        in_use_limit: Duration,
        others_limit: Duration,
    ) -> BTreeMap<usize, ClientError> {
        let mut probes = JoinSet::new();
        let mut errors = BTreeMap::new();
        let mut waiting = 0..self.agents.len();
        loop {
            if let Some(position) = waiting.next() {
                let client = self.only(&self.agents[position]);
                let idle = self.session.take();
                let limit = if position == IN_USE { in_use_limit } else { others_limit };
                probes.spawn(async move {
                    let result = timeout(limit, client.probe(idle, path)).await;
                    (position, result.unwrap_or_else(|_| Err(client.failure("timed out"))))
                });
            }

            // The next agent is probed as soon as a probe fails, or else after the head start.
            let finished = tokio::select! {
                biased;
                finished = probes.join_next() => finished,
                () = sleep(HEAD_START), if !waiting.is_empty() => continue,
            };

            let Some(Ok((position, result))) = finished else { return errors };
            match result {
                Ok(_) if self.suspects.contains(&self.agents[position]) => {
                    errors.insert(position, ClientError::Failed("the last request failed".into()));
                }
                Ok(connection) => {
                    self.agents.rotate_left(position);
                    self.session = Some(Session { connection, is_ready: true });
                    self.has_settled = false;
                    return errors;
                }
                Err(error) => {
                    errors.insert(position, error);
                }
            }
        }
    }

    /// Returns a connection on which the agent has responded to a request for `path` with success.
    async fn probe(&self, idle: Option<Session>, path: &str) -> Result<Connection, ClientError> {
        // The agent may have closed the idle connection.
        if let Some(Session { mut connection, .. }) = idle
            && let Ok(response) = self.send_on(&mut connection, &Method::GET, path, "").await
        {
            return self.read(response).await.map(|_| connection);
        }

        let mut connection = self.open().await?;
        let response = self.send_on(&mut connection, &Method::GET, path, "").await;
        let response = response.map_err(|error| self.failure(error))?;
        self.read(response).await.map(|_| connection)
    }
}
