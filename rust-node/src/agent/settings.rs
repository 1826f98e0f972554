//! The settings of an agent's HTTP and DNS servers.

use std::net::SocketAddr;
use std::time::Duration;

use crate::agent::arguments::host_and_port;
use crate::agent::client::is_https;
use crate::agent::http::Access;
use crate::agent::token::{READ_VARIABLE, Token, TokenFormat, VARIABLE};
use crate::cli::error::CliError;
use crate::cli::log::warn;
use crate::cli::settings::{Settings, resolve_with_port};

impl Settings {
    /// Where to serve HTTP, and to whom; `None` without `--http`.
    pub(super) fn http(&self) -> Result<Option<(SocketAddr, Access)>, CliError> {
        let Some(http) = &self.http else {
            return Ok(None);
        };

        let format = match self.http_strict_tokens {
            Some(true) | None => TokenFormat::Generated,
            Some(false) => TokenFormat::Any,
        };
        let token = Token::read(self.http_token_file.as_deref(), VARIABLE, format, warn)
            .map_err(CliError::usage)?;
        let address = listen_address(http)?;

        if token.is_none() && !address.ip().is_loopback() {
            return Err(CliError::usage(format!(
                "other hosts can connect to {address}; set a token with --http-token-file"
            )));
        }

        let read_only =
            Token::read(self.http_read_token_file.as_deref(), READ_VARIABLE, format, warn)
                .map_err(CliError::usage)?;
        let access = Access::new(token.as_ref(), read_only.as_ref()).map_err(CliError::usage)?;
        Ok(Some((address, access)))
    }

    pub(super) fn http_drain(&self) -> Option<Duration> {
        self.http_drain.map(|seconds| Duration::from_secs(seconds.into()))
    }

    /// Where to answer DNS queries; `None` without `--dns`.
    pub(super) fn dns(&self) -> Result<Option<SocketAddr>, CliError> {
        let address = self.dns.as_deref().map(listen_address).transpose()?;
        match address {
            Some(address) if !address.ip().is_loopback() => Err(CliError::usage(format!(
                "--dns must be a loopback address, not {address}, because DNS queries are not authenticated"
            ))),
            _ => Ok(address),
        }
    }
}

/// The address for a server: a port of 127.0.0.1, or HOST:PORT.
fn listen_address(text: &str) -> Result<SocketAddr, CliError> {
    if is_https(text) {
        return Err(CliError::usage(format!(
            "cannot serve `{text}`; write HOST:PORT, and leave TLS to a proxy"
        )));
    }
    resolve_with_port(&host_and_port(text).map_err(CliError::usage)?)
}
