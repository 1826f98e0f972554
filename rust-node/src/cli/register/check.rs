//! Health checks.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use axum::body::Body;
use clap::{Args, value_parser};
use hyper::{Request, Uri, header};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::cli::arguments::{host_and_port, positive_seconds};
use crate::cli::shell;
use crate::client::Connection;
use crate::services::Address;
use crate::terminal::report;

/// A service that has not become healthy after this time is reported.
const SLOW_START: Duration = Duration::from_secs(9);

// If several kinds of check are given, all must pass. A documentation comment would replace the
// help of `register`.
#[derive(Debug, Args)]
pub(super) struct Checks {
    /// Check that this http:// URL responds with a status below 400
    #[arg(long, value_name = "URL", value_parser = Url::parse)]
    check: Option<Url>,
    /// Check that this port or HOST:PORT accepts TCP connections
    #[arg(long, value_name = "ADDRESS", value_parser = tcp_address)]
    check_tcp: Option<Address>,
    /// Check that this shell command exits with status 0
    #[arg(long, value_name = "COMMAND")]
    check_command: Option<String>,
    /// Seconds between two checks
    #[arg(long, value_name = "SECONDS", default_value = "1", value_parser = positive_seconds)]
    check_interval: Duration,
    /// Seconds after which a check counts as failed
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = positive_seconds)]
    check_timeout: Duration,
    /// Consecutive passes needed to register the service
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    check_rise: u32,
    /// Consecutive failures needed to deregister the service
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = value_parser!(u32).range(1..))]
    check_fall: u32,
}

impl Checks {
    /// Checks the service forever, and publishes each change in its health.
    pub(super) async fn run(&self, published: &watch::Sender<bool>) -> Infallible {
        if self.check.is_none() && self.check_tcp.is_none() && self.check_command.is_none() {
            published.send_replace(true);
            return std::future::pending().await;
        }
        let mut health = Health::new(self.check_rise, self.check_fall);
        let mut report_at = Some(Instant::now() + SLOW_START);
        let mut ticks = interval(self.check_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let result = self.check_all().await;
            if health.record(result.is_ok()) {
                report_at = None;
                if let Err(failure) = &result {
                    report(&format!("deregistering the service: {failure}"));
                }
                published.send_replace(health.is_healthy);
            } else if let Err(failure) = &result
                && report_at.take_if(|at| *at <= Instant::now()).is_some()
            {
                report(&format!("the service is not registered yet: {failure}"));
            }
        }
    }

    async fn check_all(&self) -> Result<(), String> {
        if let Some(url) = &self.check {
            self.check_one(&format!("http://{}{}", url.address, url.path), url.get()).await?;
        }
        if let Some(address) = &self.check_tcp {
            let connect = TcpStream::connect((address.host(), address.port()));
            self.check_one(&format!("TCP port {address}"), connect).await?;
        }
        if let Some(script) = &self.check_command {
            self.check_one(&format!("`{script}`"), shell::run_quietly(script)).await?;
        }
        Ok(())
    }

    async fn check_one<T>(
        &self,
        name: &str,
        check: impl Future<Output = io::Result<T>>,
    ) -> Result<(), String> {
        let reason = match timeout(self.check_timeout, check).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("timed out after {} s", self.check_timeout.as_secs_f64()),
        };
        Err(format!("the check of {name} failed ({reason})"))
    }
}

/// The health of a service, which changes only after enough consecutive results.
struct Health {
    is_healthy: bool,
    /// Consecutive results that contradict `is_healthy`.
    streak: u32,
    rise: u32,
    fall: u32,
}

impl Health {
    fn new(rise: u32, fall: u32) -> Self {
        Self { is_healthy: false, streak: 0, rise, fall }
    }

    /// Records the result of a check. Returns whether the health changed.
    fn record(&mut self, has_passed: bool) -> bool {
        self.streak = if has_passed == self.is_healthy { 0 } else { self.streak + 1 };
        let has_changed = self.streak >= if self.is_healthy { self.fall } else { self.rise };
        if has_changed {
            self.is_healthy = has_passed;
            self.streak = 0;
        }
        has_changed
    }
}

fn tcp_address(text: &str) -> Result<Address, String> {
    Address::parse(&host_and_port(text)?).ok_or_else(|| "write PORT or HOST:PORT".to_owned())
}

#[derive(Debug, Clone)]
struct Url {
    address: Address,
    path: String,
}

impl Url {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let error = "write http://HOST:PORT/PATH, or use --check-tcp or --check-command";
        let rest = text.strip_prefix("http://").ok_or(error)?;
        let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let address = Address::parse(host).or_else(|| Address::parse(&format!("{host}:80")));
        let path = if path.is_empty() { "/" } else { path }.to_owned();
        path.parse::<Uri>().map_err(|_| error)?;
        Ok(Self { address: address.ok_or(error)?, path })
    }

    /// Uses a new connection every time, because a service that accepts none is not healthy.
    async fn get(&self) -> io::Result<()> {
        let host = self.address.to_string();
        let request = Request::builder().uri(&self.path).header(header::HOST, &host);
        let request = request.body(Body::empty()).map_err(io::Error::other)?;
        match Connection::open(&host).await?.send(request).await?.status().as_u16() {
            ..400 => Ok(()),
            status => Err(io::Error::other(format!("status {status}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The health after each result, where `+` is a pass or healthy.
    fn history(rise: u32, fall: u32, results: &str) -> String {
        let mut health = Health::new(rise, fall);
        let after = |result| {
            health.record(result == '+');
            if health.is_healthy { '+' } else { '-' }
        };
        results.chars().map(after).collect()
    }

    #[test]
    fn health_changes_only_after_consecutive_results() {
        assert_eq!(history(1, 2, "-+-+--+"), "-++++-+");
        assert_eq!(history(2, 3, "+--+--++--+---"), "-------++++++-");
    }
}
