//! `register`: runs a service and registers it while it is healthy.

mod child;

use std::convert::Infallible;
use std::process::ExitStatus;
use std::time::Duration;

use clap::Args;
use hyper::{Method, StatusCode};
use serde_json::Value;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use super::error::CliError;
use crate::client::{Client, ClientError, path};
use crate::services::address;
use crate::terminal::{printable, report};
use crate::text::json_or_text;
use child::{Child, End, Signal, Signals};
use mumbai_gossip::wire::CanonicalJson;

/// Time between two checks. Each renews the registration, which causes no traffic between nodes.
const CHECK: Duration = Duration::from_secs(1);
/// Time in which a service answers a check.
const ANSWER: Duration = Duration::from_secs(2);
/// After so many checks in a row that fail, the service is no longer registered.
const FAILURES: u32 = 2;
/// After so many checks in a row that fail, a service that never passed one is reported.
const SLOW_START: u32 = 10;
/// A node that restarts can end a registration after this time.
const NODE_RESTARTS: Duration = Duration::from_secs(3);
const RETRY: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
pub(super) struct Options {
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key: String,
    /// Often the address of the service; a value that is not JSON is a string
    value: String,
    /// The service is registered while this URL answers with a status below 400
    #[arg(long, value_name = "URL")]
    check: Option<String>,
    /// The service stays registered for so long without this program, and 15 s without its node
    #[arg(long, value_name = "SECONDS", default_value_t = 15, value_parser = clap::value_parser!(u32).range(3..=86_400))]
    ttl: u32,
    /// Pause between the end of the registration and that of the service, in which others stop
    /// using it
    #[arg(long, value_name = "SECONDS", default_value_t = 1)]
    drain: u32,
    /// The command that runs the service
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<String>,
}

struct Registration<'a> {
    client: &'a Client,
    options: &'a Options,
    value: Value,
    check: Option<Url>,
    failures: u32,
    state: State,
    /// Whether an error was reported since the last renewal.
    is_reported: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    /// No node has taken the registration yet.
    New,
    Registered,
    /// Another program has written the key since, such as the successor of this one.
    Replaced,
    Ended,
}

/// Runs the service. The program ends with its status.
pub(super) async fn run(client: &Client, options: Options) -> Result<(), CliError> {
    let mut registration = Registration {
        client,
        value: canonical(json_or_text(&options.value).map_err(CliError::usage)?),
        options: &options,
        check: options.check.as_deref().map(Url::parse).transpose()?,
        failures: 0,
        state: State::New,
        is_reported: false,
    };
    let signals = Signals::new().map_err(CliError::failure)?;
    let [program, arguments @ ..] = &options.command[..] else {
        return Err(CliError::usage("the command of the service is missing"));
    };
    let mut service = Child::start(program, arguments, signals)
        .map_err(|why| CliError { status: 127, line: format!("cannot run {program}: {why}") })?;
    let end = tokio::select! {
        end = service.run() => end,
        Err(refusal) = registration.keep() => {
            service.stop(Signal::TERM).await.map_err(CliError::failure)?;
            return Err(refusal);
        }
    };
    // First the others learn it, then the service.
    let had_callers = registration.end().await;
    let status = match end {
        End::Exited(status) => status,
        End::Asked(signal) => {
            let drain = Duration::from_secs(if had_callers { options.drain.into() } else { 0 });
            // Some supervisors send their signal twice, which must not shorten the drain.
            let exited = async { while let End::Asked(_) = service.run().await {} };
            let _ = timeout(drain, exited).await;
            service.stop(signal).await
        }
    };
    match code(status.map_err(CliError::failure)?) {
        0 => Ok(()),
        status => Err(CliError { status, line: String::new() }),
    }
}

/// The value as nodes return it: 1 for 1.0.
fn canonical(value: Value) -> Value {
    CanonicalJson::from_value(&value).map_or(value, |json| json.to_value())
}

/// The status that a shell would show.
fn code(status: ExitStatus) -> u8 {
    #[cfg(unix)]
    let signal = std::os::unix::process::ExitStatusExt::signal(&status).map(|number| 128 + number);
    #[cfg(not(unix))]
    let signal = None;
    u8::try_from(status.code().or(signal).unwrap_or(1)).unwrap_or(1)
}

impl Registration<'_> {
    /// Registers the service while it is healthy. Ends only if no node would ever take the entry.
    async fn keep(&mut self) -> Result<Infallible, CliError> {
        let mut checks = interval(CHECK);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = checks.tick() => self.check().await,
                // A node that restarts alone has forgotten the service.
                () = self.client.disconnected(), if self.has_callers() => sleep(RETRY).await,
            }
            if self.failures == 0 || self.has_callers() {
                self.renew().await?;
            }
        }
    }

    fn has_callers(&self) -> bool {
        matches!(self.state, State::Registered | State::Replaced)
    }

    async fn check(&mut self) {
        let Some(url) = &self.check else { return };
        let Some(why) = url.fault().await else {
            self.failures = 0;
            return;
        };
        self.failures += 1;
        let url = self.options.check.as_deref().unwrap_or_default();
        if self.failures >= FAILURES && self.has_callers() {
            report(&format!("{url} fails ({why}), so others no longer see the service"));
            self.end().await;
        } else if self.failures == SLOW_START {
            report(&format!("the service is not registered: {url} fails ({why})"));
        }
    }

    /// The value that another program has given the key.
    async fn other(&self) -> Result<Option<Value>, ClientError> {
        Ok(self.client.value(&self.options.key).await?.filter(|found| *found != self.value))
    }

    /// Whether the key belongs to a later program. Otherwise the two would take turns.
    async fn is_replaced(&mut self) -> bool {
        let other = match self.state {
            State::New | State::Ended => return false,
            State::Replaced => return !matches!(self.other().await, Ok(None)),
            // A node that still loads its entries would delay the renewal.
            State::Registered => timeout(RETRY, self.other()).await,
        };
        let Ok(Ok(Some(other))) = other else { return false };
        let (key, text) = (&self.options.key, printable(&other.to_string()));
        report(&format!("another program registers {key}, as {text}: give each its own key"));
        self.state = State::Replaced;
        true
    }

    async fn renew(&mut self) -> Result<(), CliError> {
        if self.is_replaced().await {
            return Ok(());
        }
        let key = &self.options.key;
        let path = format!("{}?register&ttl={}", path(key), self.options.ttl);
        let response = self.client.response(Method::PUT, &path, self.value.to_string()).await;
        let is_invalid = response.as_ref().is_ok_and(|response| {
            matches!(response.status(), StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE)
        });
        match async { self.client.read(response?).await }.await {
            Ok(_) => {
                if self.state != State::Registered {
                    let no_address = match address(&self.value) {
                        Some(_) => "",
                        None => "; it is not HOST:PORT, so proxies and DNS leave it out",
                    };
                    report(&format!("registered {key} as {}{no_address}", self.value));
                }
                (self.state, self.is_reported) = (State::Registered, false);
            }
            // Later, only a node with a longer id refuses it: no reason to stop the service.
            Err(why) if is_invalid && self.state == State::New => {
                return Err(CliError::usage(format!("cannot register {key}: {why}")));
            }
            // Other nodes show the service for 15 seconds, and its own is often back before that.
            Err(why) if !std::mem::replace(&mut self.is_reported, true) => {
                report(&format!("cannot register the service: {why}; trying again"));
            }
            Err(_) => {}
        }
        Ok(())
    }

    /// Ends the registration. Returns whether there was one.
    async fn end(&mut self) -> bool {
        if !self.has_callers() {
            return false;
        }
        let last = Instant::now() + NODE_RESTARTS;
        while self.state == State::Registered
            && let Err(why) = self.delete().await
        {
            if Instant::now() >= last {
                report(&format!("cannot end the registration: {why}"));
                break;
            }
            sleep(RETRY).await;
        }
        self.state = State::Ended;
        true
    }

    /// Deletes the key, unless it belongs to another program by now.
    async fn delete(&self) -> Result<(), ClientError> {
        if self.other().await?.is_none() {
            let path = path(&self.options.key);
            drop(self.client.request(Method::DELETE, &path, String::new()).await?);
        }
        Ok(())
    }
}

/// The URL of a check.
struct Url {
    /// HOST:PORT
    host: String,
    path: String,
}

impl Url {
    fn parse(text: &str) -> Result<Self, CliError> {
        let fault = || {
            CliError::usage(format!("`{text}` is not a valid check: write http://HOST:PORT/PATH"))
        };
        let rest = text.strip_prefix("http://").ok_or_else(fault)?;
        let at = rest.find('/').unwrap_or(rest.len());
        let (host, path) = rest.split_at(at);
        let host = if host.trim_end_matches(|c: char| c.is_ascii_digit()).ends_with(':') {
            host.to_owned()
        } else {
            format!("{host}:80")
        };
        let path = if path.is_empty() { "/" } else { path }.to_owned();
        path.parse::<hyper::Uri>().map_err(|_| fault())?;
        Ok(Self { host: address(&host.into()).ok_or_else(fault)?, path })
    }

    /// Why the check fails, if it does.
    async fn fault(&self) -> Option<String> {
        match timeout(ANSWER, crate::client::get(&self.host, &self.path)).await {
            Ok(Ok(status)) if status.as_u16() < 400 => None,
            Ok(Ok(status)) => Some(format!("status {}", status.as_u16())),
            Ok(Err(why)) => Some(why.to_string()),
            Err(_) => Some(format!("no answer within {} s", ANSWER.as_secs())),
        }
    }
}
