//! Who may use the HTTP interface.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use super::failure::Failure;
use crate::token::{Token, without_comment};

/// Probes cannot send a token, and a browser gets the page before its user can enter one. None of
/// these responses tells anything about the cluster.
const PUBLIC: [&str; 4] = ["/health", "/ready", "/", "/openapi.json"];

/// Which requests are answered.
#[derive(Debug, Clone)]
pub(crate) enum Access {
    /// Those that have the token. This is its SHA-256, so that a comparison does not depend on its
    /// length.
    Token([u8; 32]),
    /// Those of this host. A web page of a stranger can send requests to this host too: once its
    /// name resolves to 127.0.0.1, the browser also shows it the answers. Only the Host header
    /// tells them apart.
    Local,
}

impl Access {
    pub(crate) fn new(token: Option<&Token>) -> Self {
        token.map_or(Self::Local, |token| Self::Token(Sha256::digest(token.as_str()).into()))
    }

    fn check(&self, headers: &HeaderMap) -> Result<(), Failure> {
        let text = |name| headers.get(name).and_then(|value| str::from_utf8(value.as_bytes()).ok());
        match self {
            Self::Token(expected) => {
                let (scheme, given) = text(header::AUTHORIZATION)
                    .and_then(|value| value.split_once(' '))
                    .unwrap_or_default();
                let given: [u8; 32] = Sha256::digest(without_comment(given)).into();
                if scheme.eq_ignore_ascii_case("bearer") && bool::from(given.ct_eq(expected)) {
                    return Ok(());
                }
                let error = "missing or wrong token; send the node's token as `Authorization: Bearer TOKEN`";
                Err(Failure::new(StatusCode::UNAUTHORIZED, error))
            }
            Self::Local if text(header::HOST).is_some_and(is_own_name) => Ok(()),
            Self::Local => {
                let error = "the Host header must be localhost or an IP address; to use another \
                             name, start the node with --http-token-file";
                Err(Failure::new(StatusCode::FORBIDDEN, error))
            }
        }
    }
}

/// Whether a Host header cannot come from the page of a stranger.
fn is_own_name(host: &str) -> bool {
    let (name, port) = match host.rsplit_once(':') {
        Some((name, port)) if !port.ends_with(']') => (name, port),
        _ => (host, ""),
    };
    let address = name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name);
    port.bytes().all(|byte| byte.is_ascii_digit())
        && (name.eq_ignore_ascii_case("localhost") || address.parse::<IpAddr>().is_ok())
}

/// Refuses requests without access.
pub(super) async fn require(
    State(access): State<Arc<Access>>,
    request: Request,
    next: Next,
) -> Response {
    if !PUBLIC.contains(&request.uri().path())
        && let Err(failure) = access.check(request.headers())
    {
        return failure.into_response();
    }
    next.run(request).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_of_strangers_have_other_hosts() {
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
