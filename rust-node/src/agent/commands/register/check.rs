//! Health checks.

use std::io;
use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use hyper::HeaderMap;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use super::headers::{HeaderFlag, Headers};
use super::http_check::Url;
use crate::agent::arguments::{host_and_port, positive_seconds};
use crate::agent::commands::problem::Problem;
use crate::agent::commands::shell::{self, Capture};
use crate::agent::services::Address;
use crate::cli::terminal::report;

/// A service that has not become healthy after this time is reported.
const SLOW_START: Duration = Duration::from_secs(9);
/// The pause between attempts to connect to a service that has no checks. A closed port refuses
/// them without involving the service, so they can be frequent.
const CONNECT_PAUSE: Duration = Duration::from_millis(100);
/// The minimum time between two publications that differ only in the check's output. Output often
/// has a timestamp, and each publication is sent to the whole cluster.
const OUTPUT_INTERVAL: Duration = Duration::from_secs(10);

/// What the checks say about the service.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Condition {
    /// The service has neither passed often enough nor failed yet.
    Starting,
    Healthy,
    /// The reason, in a form that may leave this host.
    Failing(String),
}

/// Where the output of a failing check goes.
#[derive(Debug, Clone, Copy, PartialEq, ValueEnum)]
enum OutputUse {
    Discard,
    Log,
    Publish,
}

/// A failed check.
struct Failure {
    /// The check as the user wrote it, which can include secrets.
    name: String,
    /// The name that other hosts may see.
    public_name: String,
    error: io::Error,
    /// The check's output as one line. It is empty if output is discarded.
    output: String,
}

impl Failure {
    /// The text for this host's log.
    fn description(&self) -> String {
        format!("the check of {} failed ({}){}", self.name, self.error, self.output_suffix())
    }

    /// The text that may leave this host, without the output.
    fn public_status(&self) -> String {
        format!("{}: {}", self.public_name, self.error)
    }

    fn output_suffix(&self) -> String {
        if self.output.is_empty() { String::new() } else { format!(": {}", self.output) }
    }
}

// All checks must pass. A documentation comment would replace the help of `register`.
#[derive(Debug, Args)]
pub(super) struct Checks {
    /// Check that this http:// URL responds with a status below 400; may be repeated
    #[arg(long, value_name = "URL", value_parser = Url::parse)]
    check: Vec<Url>,
    /// Send this `Name: value`, or the current lines of @FILE, with each --check; may be repeated
    #[arg(long, value_name = "HEADER", value_parser = HeaderFlag::parse, requires = "check")]
    check_header: Vec<HeaderFlag>,
    /// Check that this port or HOST:PORT accepts TCP connections; may be repeated
    #[arg(long, value_name = "ADDRESS", value_parser = tcp_address)]
    check_tcp: Vec<Address>,
    /// Check that this shell command exits with status 0; may be repeated
    #[arg(long, value_name = "COMMAND")]
    check_command: Vec<String>,
    /// Register the service at once, without waiting until its address accepts a TCP connection
    #[arg(long, conflicts_with_all = ["check", "check_tcp", "check_command"])]
    no_check: bool,
    /// Discard the output of a failing check, log it, or also publish it with the status
    #[arg(long, value_name = "USE", default_value = "discard")]
    check_output: OutputUse,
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
    pub(super) fn publishes_output(&self) -> bool {
        self.check_output == OutputUse::Publish
    }

    /// Checks the service forever, and publishes each change in its health. `address` is the address
    /// that is registered.
    pub(super) async fn run(
        &self,
        address: Option<&Address>,
        published: &watch::Sender<Condition>,
    ) -> ! {
        if self.check.is_empty() && self.check_tcp.is_empty() && self.check_command.is_empty() {
            if let Some(address) = address.filter(|_| !self.no_check) {
                self.await_listener(address, published).await;
            }
            published.send_replace(Condition::Healthy);
            std::future::pending::<()>().await;
        }

        let mut health = Health::new(self.check_rise, self.check_fall);
        // When to report that the service is still not healthy. That is reported at most once.
        let mut slow_start = Some(Instant::now() + SLOW_START);
        let mut headers = Headers::new(&self.check_header);
        let mut pace = Pace::default();
        let mut ticks = interval(self.check_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            ticks.tick().await;
            let result = self.check_all(&headers.current()).await;
            let has_changed = health.record(result.is_ok());
            match result {
                Ok(()) if has_changed => {
                    slow_start = None;
                    pace = Pace::default();
                    published.send_replace(Condition::Healthy);
                }
                Err(failure) if !health.is_healthy => {
                    let description = failure.description();
                    if has_changed {
                        report(&format!("deregistering the service: {description}"));
                    } else if slow_start.take_if(|at| *at <= Instant::now()).is_some() {
                        report(&format!("the service is not registered yet: {description}"));
                    }
                    self.publish(&failure, &mut pace, published);
                }
                // The result agrees with the health, or is too short a streak to change it.
                Ok(()) | Err(_) => {}
            }
        }
    }

    /// Waits until the address has accepted one connection. No further connection follows, because
    /// some servers log or block clients that send nothing.
    async fn await_listener(&self, address: &Address, published: &watch::Sender<Condition>) {
        let slow_start = Instant::now() + SLOW_START;
        let mut waiting = Problem::default();
        let mut pace = Pace::default();

        while let Err(failure) = self.check_port(address).await {
            waiting.report(format!(
                "waiting until {address} accepts a TCP connection; pass --no-check if the service \
                 uses UDP, or if this host cannot reach that address"
            ));
            if Instant::now() >= slow_start {
                self.publish(&failure, &mut pace, published);
            }
            sleep(CONNECT_PAUSE).await;
        }
    }

    fn publish(&self, failure: &Failure, pace: &mut Pace, published: &watch::Sender<Condition>) {
        let status = failure.public_status();
        let output = if self.publishes_output() { failure.output_suffix() } else { String::new() };
        if pace.admits(&status, &output, Instant::now()) {
            published.send_replace(Condition::Failing(status + &output));
        }
    }

    /// Runs the checks until one fails.
    async fn check_all(&self, headers: &HeaderMap) -> Result<(), Failure> {
        for url in &self.check {
            let deadline = Instant::now() + self.check_timeout;
            let request =
                async |output: Option<&mut Capture>| url.get(headers, deadline, output).await;
            self.check_one(url.name(), url.public_name(), request).await?;
        }

        for address in &self.check_tcp {
            self.check_port(address).await?;
        }

        for (number, script) in (1..).zip(&self.check_command) {
            let run = async |output: Option<&mut Capture>| shell::run_quietly(script, output).await;
            self.check_one(format!("`{script}`"), format!("check command {number}"), run).await?;
        }
        Ok(())
    }

    async fn check_port(&self, address: &Address) -> Result<(), Failure> {
        let name = format!("TCP port {address}");
        self.check_one(name.clone(), name, async |_| connect(address).await).await
    }

    /// Runs a check within the timeout. The check gets a place for its output, unless that is discarded.
    async fn check_one<T>(
        &self,
        name: String,
        public_name: String,
        check: impl AsyncFnOnce(Option<&mut Capture>) -> io::Result<T>,
    ) -> Result<(), Failure> {
        let mut capture = (self.check_output != OutputUse::Discard).then(Capture::default);
        let error = match timeout(self.check_timeout, check(capture.as_mut())).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(error)) => error,
            Err(_) => shell::timed_out(self.check_timeout),
        };

        let output = capture.map_or_default(|capture| capture.text());
        Err(Failure { name, public_name, error, output })
    }
}

/// Decides which failures are published.
#[derive(Default)]
struct Pace(Option<Publication>);

struct Publication {
    status: String,
    output: String,
    at: Instant,
}

impl Pace {
    /// A new status is admitted at once, and new output after `OUTPUT_INTERVAL`.
    fn admits(&mut self, status: &str, output: &str, now: Instant) -> bool {
        let is_due = self.0.as_ref().is_none_or(|last| {
            last.status != status || (last.output != output && now >= last.at + OUTPUT_INTERVAL)
        });
        if is_due {
            self.0 = Some(Publication { status: status.into(), output: output.into(), at: now });
        }
        is_due
    }
}

/// The health of a service, which changes only after enough consecutive results.
struct Health {
    is_healthy: bool,
    /// Consecutive results that contradict `is_healthy`.
    streak: u32,
    /// The streak that makes the service healthy.
    rise: u32,
    /// The streak that makes the service unhealthy.
    fall: u32,
}

impl Health {
    fn new(rise: u32, fall: u32) -> Self {
        Self { is_healthy: false, streak: 0, rise, fall }
    }

    /// Records the result of a check. Returns whether the health changed.
    fn record(&mut self, has_passed: bool) -> bool {
        self.streak = if has_passed == self.is_healthy { 0 } else { self.streak + 1 };
        let needed = if self.is_healthy { self.fall } else { self.rise };
        let has_changed = self.streak >= needed;
        if has_changed {
            self.is_healthy = has_passed;
            self.streak = 0;
        }
        has_changed
    }
}

/// Fails unless the address accepts a connection.
async fn connect(address: &Address) -> io::Result<()> {
    let stream = TcpStream::connect((address.host(), address.port())).await?;
    // A socket that happens to get the closed port as its own connects to itself.
    if stream.peer_addr().ok() == Some(stream.local_addr()?) {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    Ok(())
}

fn tcp_address(text: &str) -> Result<Address, String> {
    Address::parse(&host_and_port(text)?).ok_or_else(|| "write PORT or HOST:PORT".to_owned())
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
    fn changing_output_is_published_every_ten_seconds_and_a_new_status_at_once() {
        let mut pace = Pace::default();
        let start = Instant::now();
        // The status changes in second 25, and the output changes every second until second 30.
        let is_admitted = |&second: &u64| {
            let status = if second < 25 { "status 1" } else { "status 2" };
            let output = second.min(30).to_string();
            pace.admits(status, &output, start + Duration::from_secs(second))
        };

        assert_eq!((0..60).filter(is_admitted).collect::<Vec<_>>(), [0, 10, 20, 25, 35]);
    }

    #[test]
    fn health_changes_only_after_consecutive_results() {
        assert_eq!(history(1, 2, "-+-+--+"), "-++++-+");
        assert_eq!(history(2, 3, "+--+--++--+---"), "-------++++++-");
    }
}
