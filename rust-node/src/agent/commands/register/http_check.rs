//! The request of an HTTP health check.

use std::io;

use axum::body::Body;
use base64::prelude::{BASE64_STANDARD, Engine};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::header::{self, HeaderMap};
use hyper::http::uri::Scheme;
use hyper::{Request, Uri};
use percent_encoding::percent_decode_str;
use tokio::time::{Instant, timeout_at};

use crate::agent::client::Connection;
use crate::agent::commands::shell::Capture;
use crate::agent::services::Address;

/// The most bytes of a response that are read. It has room for a home page that serves as a check.
const MAX_BODY: usize = 1 << 20;

#[derive(Debug, Clone)]
pub(super) struct Url {
    address: Address,
    /// The path and the query.
    path: String,
    /// The `Authorization` header for the user name and password in the URL.
    credentials: Option<String>,
}

impl Url {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        Self::parse_valid(text).ok_or(
            "write http://HOST:PORT/PATH and percent-encode any password, or use --check-tcp or \
             --check-command",
        )
    }

    fn parse_valid(text: &str) -> Option<Self> {
        let uri = text.parse::<Uri>().ok().filter(|uri| uri.scheme() == Some(&Scheme::HTTP))?;
        let authority = uri.authority()?.as_str();
        let (user, host) = authority.rsplit_once('@').unzip();
        let host = host.unwrap_or(authority);
        let address = Address::parse(host).or_else(|| Address::parse(&format!("{host}:80")))?;
        let credentials = user.map(basic_authorization);

        let query = uri.query().map_or_default(|query| format!("?{query}"));
        Some(Self { address, path: format!("{}{query}", uri.path()), credentials })
    }

    /// The URL without its credentials.
    pub(super) fn name(&self) -> String {
        format!("http://{}{}", self.address, self.path)
    }

    /// The request without its query string, which can hold a secret.
    pub(super) fn public_name(&self) -> String {
        format!("GET {}", self.path.split('?').next().unwrap_or_default())
    }

    /// Uses a new connection every time, because a service that accepts none is not healthy. The
    /// status alone decides, even if the body has not ended by the `deadline`.
    pub(super) async fn get(
        &self,
        headers: &HeaderMap,
        deadline: Instant,
        output: Option<&mut Capture>,
    ) -> io::Result<()> {
        let host = self.address.to_string();
        let mut request = Request::builder().uri(&self.path).header(header::HOST, &host);
        if let Some(credentials) = &self.credentials {
            request = request.header(header::AUTHORIZATION, credentials);
        }
        let mut request = request.body(Body::empty()).map_err(io::Error::other)?;
        // The user's headers replace the two above.
        request.headers_mut().extend(headers.clone());

        let mut connection = Connection::open(&host).await?;
        let response = connection.send(request).await?;
        let status = response.status().as_u16();
        let _ = timeout_at(deadline, read_body(response.into_body(), output)).await;
        if status < 400 { Ok(()) } else { Err(io::Error::other(format!("status {status}"))) }
    }
}

/// Reads a body even if nobody needs it, because many services log an error if a client hangs up.
async fn read_body(mut body: Incoming, mut output: Option<&mut Capture>) {
    let mut length = 0;
    while length < MAX_BODY
        && let Some(Ok(frame)) = body.frame().await
    {
        let data = frame.into_data().unwrap_or_default();
        length += data.len();
        if let Some(output) = &mut output {
            output.add(&data);
        }
    }
}

/// The `Authorization` header for a percent-encoded `USER` or `USER:PASSWORD`.
fn basic_authorization(user: &str) -> String {
    let user = if user.contains(':') { user.to_owned() } else { format!("{user}:") };
    let bytes: Vec<_> = percent_decode_str(&user).collect();
    format!("Basic {}", BASE64_STANDARD.encode(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The URL that is requested, and the credentials that are sent.
    fn request(text: &str) -> (String, String) {
        let url = Url::parse(text).unwrap_or_else(|_| panic!("{text} is refused"));
        let encoded = url.credentials.as_deref().unwrap_or_default().trim_start_matches("Basic ");
        (url.name(), String::from_utf8(BASE64_STANDARD.decode(encoded).unwrap()).unwrap())
    }

    #[test]
    fn the_host_ends_at_the_path_the_query_or_the_fragment() {
        for (text, requested) in [
            ("http://a", "http://a:80/"),
            ("http://[::1]:81//x/../y?z", "http://[::1]:81//x/../y?z"),
            ("http://my_host:81/me@b", "http://my_host:81/me@b"),
            ("http://a:81?user=me@b:82", "http://a:81/?user=me@b:82"),
            ("http://a:81#me@b:82", "http://a:81/"),
        ] {
            assert_eq!(request(text), (requested.to_owned(), String::new()), "{text}");
        }
    }

    #[test]
    fn a_password_is_percent_decoded() {
        assert_eq!(request("http://me:p%40ss@a/").1, "me:p@ss");
        assert_eq!(request("http://me@a/").1, "me:");
    }

    #[test]
    fn a_url_without_a_valid_host_and_port_is_refused() {
        for text in [
            "a:80",
            "https://a/",
            "http://",
            "http://a:0/",
            "http://a:x/",
            "http://me@/",
            "http://me:p#ss@a:81/",
            "http://a:81?q=x y&u=me@b",
        ] {
            assert!(Url::parse(text).is_err(), "{text}");
        }
    }
}
