//! Tells an agent's response from a server that turns the request's `Host` away.

use std::io;

use axum::body::{Body, to_bytes};
use hyper::{Method, Response, StatusCode, header};
use serde::de::IgnoredAny;
use serde_json::{Map, Value};
use thiserror::Error;

use super::is_probe;

/// The most bytes of an error response that are read. An agent sends far fewer.
const MAX_ERROR: usize = 64 * 1024;

/// How a server turns a host away. A response carries its refusal as an extension.
#[derive(Debug, Clone, Copy, PartialEq, Error)]
pub(super) enum Refusal {
    /// An agent's own 403, as for a name if it has no token.
    #[error("403 Forbidden, from an agent")]
    ByAgent,
    /// Another server has not forwarded the request.
    #[error("{0}")]
    Denied(StatusCode),
    /// A redirect or 400, which a known site also sends, for example to demand TLS.
    #[error("{0}")]
    Redirected(StatusCode),
    /// A success in a form that no agent sends.
    #[error("{0}, but not from an agent")]
    OtherSite(StatusCode),
    /// Another server's 503. Some proxies send it after an agent has got the request.
    #[error("503 Service Unavailable")]
    Unavailable,
    /// Any other error of another server, such as 502. It says nothing about the host.
    #[error("{0}")]
    Failed(StatusCode),
    /// An agent may have applied the request.
    #[error("connection closed")]
    Closed,
}

impl Refusal {
    /// The refusal of the host, if the result is one.
    pub(super) fn of(result: &io::Result<Response<Body>>) -> Option<Self> {
        let Ok(response) = result else { return Some(Self::Closed) };
        Self::in_response(response).filter(|refusal| !matches!(refusal, Self::Failed(_)))
    }

    pub(super) fn in_response(response: &Response<Body>) -> Option<Self> {
        response.extensions().get().copied()
    }
}

/// Adds its refusal, if any, to a response. On port 80 a success is checked more closely, because a
/// proxy may serve two sites for the two forms of the header.
pub(super) async fn mark(
    response: Response<Body>,
    method: &Method,
    path: &str,
    is_port_80: bool,
) -> Response<Body> {
    let status = response.status();
    let is_write = !method.is_safe();
    let media_type = response.headers().get(header::CONTENT_TYPE);
    let has_type =
        |name: &str| media_type.is_some_and(|value| value.as_bytes().starts_with(name.as_bytes()));
    let other_site = Refusal::OtherSite(status);

    // The head either settles the matter, or gives a refusal that the body has to confirm.
    let refusal = match status.as_u16() {
        204 if is_write => return response,
        // A proxy may respond to a probe itself, and still forward all other requests.
        200..=299 if is_probe(path) => return response,
        200..=299 if has_type("text/html") => return marked(response, Some(other_site)),
        200..=299 if path.starts_with("/events") => {
            let is_other = is_port_80 && media_type.is_some() && !has_type("text/event-stream");
            return marked(response, is_other.then_some(other_site));
        }
        200..=299 if is_write || is_port_80 || !has_type("application/json") => other_site,
        200..=299 => return response,
        403 | 404 | 421 => Refusal::Denied(status),
        405 | 501 if is_write => Refusal::Denied(status),
        300..=400 => Refusal::Redirected(status),
        503 => Refusal::Unavailable,
        // No agent sends these, even if the body looks like an agent's.
        502 | 504 => return marked(response, Some(Refusal::Failed(status))),
        _ => Refusal::Failed(status),
    };

    let (head, body) = response.into_parts();
    let limit = if status.is_success() { usize::MAX } else { MAX_ERROR };
    let body = to_bytes(body, limit).await.unwrap_or_default();
    let refusal = if status.is_success() {
        // An agent responds to the write of a key with 204, and to all other requests with JSON.
        let needs_204 = is_port_80 && is_write && path.starts_with("/keys");
        let is_from_agent = !needs_204 && serde_json::from_slice::<IgnoredAny>(&body).is_ok();
        if is_from_agent { None } else { Some(refusal) }
    } else if is_error_of_agent(&body) {
        (status == StatusCode::FORBIDDEN).then_some(Refusal::ByAgent)
    } else {
        Some(refusal)
    };
    marked(Response::from_parts(head, body.into()), refusal)
}

fn marked(mut response: Response<Body>, refusal: Option<Refusal>) -> Response<Body> {
    if let Some(refusal) = refusal {
        response.extensions_mut().insert(refusal);
    }
    response
}

/// An agent's error is a JSON object that has the field `error`, and only strings as values.
fn is_error_of_agent(body: &[u8]) -> bool {
    let fields: Map<String, Value> = serde_json::from_slice(body).unwrap_or_default();
    fields.get("error").is_some_and(Value::is_string) && fields.values().all(Value::is_string)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn on_port_80(method: Method, status: u16, body: &'static str) -> Option<Refusal> {
        let response = Response::builder().status(status).body(Body::from(body)).unwrap();
        let is_port_80 = true;
        Refusal::in_response(&mark(response, &method, "/keys/k", is_port_80).await)
    }

    #[tokio::test]
    async fn on_port_80_only_a_success_in_the_form_of_an_agent_counts() {
        let other_site = Some(Refusal::OtherSite(StatusCode::OK));
        assert_eq!(on_port_80(Method::PUT, 204, "").await, None);
        assert_eq!(on_port_80(Method::PUT, 200, "{}").await, other_site);
        assert_eq!(on_port_80(Method::GET, 200, "{}").await, None);
        assert_eq!(on_port_80(Method::GET, 200, "welcome").await, other_site);
    }

    #[tokio::test]
    async fn a_site_that_knows_no_writes_refuses_them() {
        for status in [StatusCode::METHOD_NOT_ALLOWED, StatusCode::NOT_IMPLEMENTED] {
            let refusal = on_port_80(Method::PUT, status.as_u16(), "").await;
            assert_eq!(refusal, Some(Refusal::Denied(status)));
        }
    }
}
