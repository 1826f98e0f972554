//! JSON responses.

use axum::http::{HeaderName, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;

pub(super) const JSON: [(HeaderName, &str); 1] = [(header::CONTENT_TYPE, "application/json")];

/// The JSON text of names and values, which always have one.
pub(super) fn text(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

pub(super) fn json(value: &impl Serialize) -> Response {
    // The line break is for people with curl.
    (JSON, text(value) + "\n").into_response()
}
