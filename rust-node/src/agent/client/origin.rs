//! Tells an agent's response from the response of another server, such as a proxy.

use axum::body::{Body, to_bytes};
use hyper::{Method, Response, StatusCode, header};
use serde::de::IgnoredAny;
use serde_json::{Map, Value};

use super::is_probe;

/// The most bytes of an error response that are read. An agent sends far fewer.
const MAX_ERROR: usize = 64 * 1024;

/// The extension of a response that no agent sends.
#[derive(Debug, Clone, Copy)]
struct Foreign;

/// Whether a response that has passed through [`mark`] can come from an agent.
pub(super) fn is_from_agent(response: &Response<Body>) -> bool {
    response.extensions().get::<Foreign>().is_none()
}

/// Whether an agent says that it cannot know the answer before it is ready.
pub(super) fn is_premature(response: &Response<Body>) -> bool {
    response.status() == StatusCode::SERVICE_UNAVAILABLE
        && response.headers().contains_key(header::RETRY_AFTER)
        && is_from_agent(response)
}

/// Records whether an agent can have sent the response. Reads the body if the head does not show it.
pub(super) async fn mark(response: Response<Body>, method: &Method, path: &str) -> Response<Body> {
    let status = response.status();
    let is_write = !method.is_safe();
    let media_type = response.headers().get(header::CONTENT_TYPE);
    let has_type =
        |name: &str| media_type.is_some_and(|value| value.as_bytes().starts_with(name.as_bytes()));

    match status.as_u16() {
        204 if is_write => return response,
        // A proxy may respond to a probe itself, and still forward all other requests.
        200..=299 if is_probe(path) => return response,
        200..=299 if has_type("text/html") => return foreign(response),
        200..=299 if path.starts_with("/events") => return response,
        200..=299 if !is_write && has_type("application/json") => return response,
        // No agent sends these, even if the body looks like an agent's.
        502 | 504 => return foreign(response),
        _ => {}
    }

    let (head, body) = response.into_parts();
    let limit = if status.is_success() { usize::MAX } else { MAX_ERROR };
    let body = to_bytes(body, limit).await.unwrap_or_default();
    let is_from_agent = if status.is_success() {
        serde_json::from_slice::<IgnoredAny>(&body).is_ok()
    } else {
        is_error_of_agent(&body)
    };

    let response = Response::from_parts(head, body.into());
    if is_from_agent { response } else { foreign(response) }
}

fn foreign(mut response: Response<Body>) -> Response<Body> {
    response.extensions_mut().insert(Foreign);
    response
}

/// An agent's error is a JSON object that has the field `error`, and only strings as values.
fn is_error_of_agent(body: &[u8]) -> bool {
    let fields: Map<String, Value> = serde_json::from_slice(body).unwrap_or_default();
    fields.get("error").is_some_and(Value::is_string) && fields.values().all(Value::is_string)
}
