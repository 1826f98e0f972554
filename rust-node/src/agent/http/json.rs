//! JSON responses.

use axum::http::{HeaderName, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;

pub(super) const JSON: [(HeaderName, &str); 1] = [(header::CONTENT_TYPE, "application/json")];

/// Serializes a value as JSON. That cannot fail for the types that the server sends.
pub(super) fn text(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

pub(super) fn json(value: &impl Serialize) -> Response {
    // The line break is for people with curl.
    (JSON, text(value) + "\n").into_response()
}
