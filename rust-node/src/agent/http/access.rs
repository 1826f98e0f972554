//! Who may use the HTTP interface.

use std::future::pending;
use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures_util::future::select_all;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use super::failure::Failure;
use crate::agent::token::{self, Token, Warn, first_word};

/// The paths that need no token. Health checks cannot send one, and a browser loads the page before
/// its user can enter one. None of these responses reveals anything about the cluster.
const PUBLIC: [&str; 4] = ["/health", "/ready", "/", "/openapi.json"];

/// Which requests are answered.
#[derive(Debug, Clone)]
pub(crate) enum Access {
    /// Requests that have a token.
    Tokens { full: Token, read_only: Option<Token> },
    /// Requests from this host. With DNS rebinding, a foreign web page can send such requests and
    /// read the responses. Only the Host header tells them apart.
    Local,
}

/// The SHA-256 of a token, so that a comparison does not depend on the token's length.
struct Secret([u8; 32]);

impl Secret {
    fn of(token: &str) -> Self {
        Self(Sha256::digest(token).into())
    }

    fn matches(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

impl Access {
    pub(crate) fn new(full: Option<&Token>, read_only: Option<&Token>) -> Result<Self, String> {
        let has_same_token = |full: &Token| {
            read_only.is_some_and(|read_only| read_only.accepts_any(&full.accepted()))
        };
        match full {
            None if read_only.is_none() => Ok(Self::Local),
            Some(full) if !has_same_token(full) => {
                Ok(Self::Tokens { full: full.clone(), read_only: read_only.cloned() })
            }
            _ => Err("a read-only token needs a different token for writing; generate one with \
                      `mumbai-gossip token`, and pass it with --http-token-file"
                .to_owned()),
        }
    }

    /// Reloads the tokens whenever their files change.
    pub(crate) fn follow_files(&self, warn: Warn) {
        if let Self::Tokens { full, read_only } = self {
            token::follow(read_only.iter().chain([full]).cloned().collect(), warn);
        }
    }

    /// Completes when a request with these headers may no longer read.
    pub(super) async fn revoked(self: Arc<Self>, headers: HeaderMap) {
        let Self::Tokens { full, read_only } = &*self else { return pending().await };
        let mut reloads: Vec<_> = read_only.iter().chain([full]).map(Token::subscribe).collect();
        while self.check(&Method::GET, &headers).is_ok() {
            // `self` keeps the senders alive, so the wait cannot fail.
            let _ = select_all(reloads.iter_mut().map(|reload| Box::pin(reload.changed()))).await;
        }
    }

    fn check(&self, method: &Method, headers: &HeaderMap) -> Result<(), Failure> {
        match self {
            Self::Tokens { full, read_only } => {
                check_token(full, read_only.as_ref(), method, headers)
            }
            Self::Local => check_host(headers),
        }
    }
}

fn check_token(
    full: &Token,
    read_only: Option<&Token>,
    method: &Method,
    headers: &HeaderMap,
) -> Result<(), Failure> {
    let authorization = header_text(headers, header::AUTHORIZATION);
    let (scheme, given) = authorization.and_then(|value| value.split_once(' ')).unwrap_or_default();
    let given = Secret::of(first_word(given));
    let is_given = |token: &Token| {
        scheme.eq_ignore_ascii_case("bearer")
            && token.accepted().iter().any(|secret| Secret::of(secret).matches(&given))
    };

    let may_read = read_only.is_some_and(is_given);
    // The method decides, so that a new route is closed to the read-only token too.
    let is_read = matches!(*method, Method::GET | Method::HEAD);
    if is_given(full) || (may_read && is_read) {
        return Ok(());
    }

    if may_read {
        let error = "this token is read-only; use the one from the node's --http-token-file";
        return Err(Failure::new(StatusCode::FORBIDDEN, error));
    }
    let error = "missing or wrong token; send the node's token as `Authorization: Bearer TOKEN`";
    Err(Failure::new(StatusCode::UNAUTHORIZED, error))
}

fn check_host(headers: &HeaderMap) -> Result<(), Failure> {
    if header_text(headers, header::HOST).is_some_and(is_own_name) {
        return Ok(());
    }
    let error = "the Host header must be localhost or an IP address; put one of those into the \
                 URL, or start the node with --http-token-file to accept any name";
    Err(Failure::new(StatusCode::FORBIDDEN, error))
}

fn header_text(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    str::from_utf8(headers.get(name)?.as_bytes()).ok()
}

/// Whether a Host header cannot come from a foreign web page.
fn is_own_name(host: &str) -> bool {
    let (name, port) = match host.rsplit_once(':') {
        Some((name, port)) if !port.ends_with(']') => (name, port),
        _ => (host, ""),
    };
    let address = name.strip_circumfix('[', ']').unwrap_or(name);

    port.bytes().all(|byte| byte.is_ascii_digit())
        && (name.eq_ignore_ascii_case("localhost") || address.parse::<IpAddr>().is_ok())
}

/// Refuses requests without access.
pub(super) async fn require(
    State(access): State<Arc<Access>>,
    mut request: Request,
    next: Next,
) -> Response {
    if !PUBLIC.contains(&request.uri().path())
        && let Err(failure) = access.check(request.method(), request.headers())
    {
        return failure.into_response();
    }

    request.extensions_mut().insert(access);
    next.run(request).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_localhost_and_ip_addresses_are_accepted_as_the_host() {
        for own in
            ["localhost", "LOCALHOST:7100", "127.0.0.1:80", "[::1]:7100", "[::1]", "10.0.0.1"]
        {
            assert!(is_own_name(own), "{own}");
        }
        for other in
            ["", "evil.example:7100", "localhost.evil.example", "127.0.0.1.evil.example", "::1:x"]
        {
            assert!(!is_own_name(other), "{other}");
        }
    }
}
