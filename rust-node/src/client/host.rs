//! Chooses the `Host` header, by which a proxy may route requests to different clusters.
//!
//! Each request starts with the host from `--http`. Another host gets the request only if the server
//! refuses the first, because an agent without a token refuses names, and a proxy may know only the
//! IP address or the name with port 80. Each such fallback is reported.
//!
//! | Refusal | Falls back to the IP address |
//! |---|---|
//! | An agent's own 403 | A read or a write |
//! | A proxy's 400, 403, 404 or 421, a redirect, or a closed connection | Only a read |
//! | A proxy's 503, or a success that no agent would send, such as an HTML page | No request |
//!
//! On port 80, a read falls back to `NAME:80` if the server refuses the IP address too. A write
//! follows after a proxy's 403, 404, 405, 421 or 501, or after a success that no agent would send.
//! A write that cannot fall back fails, and a warning names the option to use. Once a name has
//! worked, only requests for `/ready` still fall back.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::{MutexGuard, PoisonError};

use axum::body::Body;
use hyper::{Method, Response};

use super::refusal::Refusal;
use super::{Client, Connection, is_probe};
use crate::secrets;
use crate::terminal::report;

/// What all clients of one command remember.
#[derive(Default)]
pub(super) struct History {
    /// The agents whose first host has worked. If a proxy refuses it later, the site is only down.
    reached: BTreeSet<String>,
    /// The advice that has been printed.
    advice: BTreeSet<String>,
}

/// The host that is tried after a refusal.
#[derive(Clone, Copy)]
enum Fallback {
    IpAddress,
    WithPort80,
}

impl Fallback {
    /// A write follows only if no agent can have applied it. Behind a proxy the IP address leads to
    /// the default site, so a write goes there only after an agent's own refusal.
    fn takes_write(self, refusal: Refusal) -> bool {
        match self {
            Self::IpAddress => refusal == Refusal::ByAgent,
            Self::WithPort80 => matches!(refusal, Refusal::Denied(_) | Refusal::OtherSite(_)),
        }
    }
}

impl Client {
    /// Sends a request, and replaces the connection if the request needs another host.
    pub(super) async fn send_with_fallback(
        &self,
        connection: &mut Connection,
        method: &Method,
        path: &str,
        body: &str,
    ) -> io::Result<Response<Body>> {
        let agent = self.agent();
        let peer = connection.peer();
        let first = self.host_header.as_deref().unwrap_or(without_port_80(agent));
        let was_idle = connection.has_responded();
        let result = self.send_once(connection, first, method, path, body).await;

        let Some(refusal) = Refusal::of(&result) else {
            let has_succeeded =
                result.as_ref().is_ok_and(|response| response.status().is_success());
            // A probe proves nothing, because an agent responds to it even if it refuses the host,
            // and a proxy may not forward it.
            if has_succeeded && !is_probe(path) {
                self.history().reached.insert(agent.to_owned());
            }
            return result;
        };

        let is_reached = !is_probe(path) && self.history().reached.contains(agent);
        let was_closed_while_idle = was_idle && refusal == Refusal::Closed;
        if is_reached || self.host_header.is_some() || was_closed_while_idle {
            return result;
        }
        let Some(fallback) = self.fallback(peer, refusal, path).await else { return result };

        let ip_address = peer.to_string();
        let (host, option) = match fallback {
            Fallback::IpAddress => (without_port_80(&ip_address), format!("--http {ip_address}")),
            Fallback::WithPort80 => (agent, format!("--host-header {agent}")),
        };
        let [first, shown, option] = [first, host, &option].map(secrets::hide);
        let problem = format!("the server at {peer} refuses `Host: {first}` ({refusal})");
        if !method.is_safe() && !fallback.takes_write(refusal) {
            let advice = format!("if `Host: {shown}` leads to your cluster, pass {option}");
            self.warn_once(&problem, advice);
            return result;
        }

        *connection = Connection::open(&ip_address).await?;
        let advice = format!(
            "using `Host: {shown}`, which a proxy may route to another cluster; to choose that \
             host directly, pass {option}"
        );
        self.warn_once(&problem, advice);
        self.send_once(connection, host, method, path, body).await
    }

    /// Chooses another host, after confirming with reads that the server refuses the first host.
    async fn fallback(&self, peer: SocketAddr, refusal: Refusal, path: &str) -> Option<Fallback> {
        let agent = self.agent();
        let ip_address = peer.to_string();
        let first = without_port_80(agent);
        let by_address = without_port_80(&ip_address);

        let has_port_80 = first != agent;
        let may_be_down = matches!(refusal, Refusal::Unavailable | Refusal::OtherSite(_));
        let may_use_address = first != by_address && !may_be_down;
        if !has_port_80 && !may_use_address {
            return None;
        }

        let read_refusals = self.refusals_of_reads(peer, first, path).await?;
        // If the IP address works, the name with port 80 would reach the same default site.
        if has_port_80 && self.refusals_of_reads(peer, by_address, path).await.is_some() {
            return Some(Fallback::WithPort80);
        }

        let is_refused_alike = read_refusals.iter().all(|read_refusal| *read_refusal == refusal);
        (may_use_address && is_refused_alike).then_some(Fallback::IpAddress)
    }

    /// Sends a `GET` for the request's path and another for `/members`. Returns `None` if either
    /// gets through, because a site may refuse only writes, or only one path.
    async fn refusals_of_reads(
        &self,
        peer: SocketAddr,
        host: &str,
        path: &str,
    ) -> Option<Vec<Refusal>> {
        let mut refusals = Vec::new();
        for path in BTreeSet::from([path, "/members"]) {
            let mut connection = Connection::open(&peer.to_string()).await.ok()?;
            let result = self.send_once(&mut connection, host, &Method::GET, path, "").await;
            refusals.push(Refusal::of(&result)?);
        }
        Some(refusals)
    }

    fn warn_once(&self, problem: &str, advice: String) {
        let is_new = self.history().advice.insert(advice.clone());
        if is_new {
            report(&format!("{problem}; {advice}"));
        }
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Some proxies compare the whole header with a name, so the default port is left out, as curl does.
fn without_port_80(address: &str) -> &str {
    address.strip_suffix(":80").unwrap_or(address)
}
