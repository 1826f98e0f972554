//! Tells an agent from another server by its response to `/health`.

use http_body_util::{BodyExt, Limited};
use hyper::Response;
use hyper::body::Incoming;

/// The most bytes to read. An agent sends far fewer.
const MAX_BODY: usize = 1024;

/// Returns whether a healthy agent sent the response. The status alone proves nothing, because a
/// proxy's default site may accept any request.
pub(super) async fn is_from_agent(response: Response<Incoming>) -> bool {
    if !response.status().is_success() {
        return false;
    }
    let body = Limited::new(response.into_body(), MAX_BODY).collect().await;
    body.is_ok_and(|body| body.to_bytes().trim_ascii() == br#""healthy""#)
}
