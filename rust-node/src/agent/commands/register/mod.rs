//! `register`: runs a service and keeps it registered while it is healthy.

mod check;
mod child;
mod claim;
mod first_agent;
mod headers;
mod http_check;
mod registration;
mod status;

use std::io::ErrorKind;
use std::time::Duration;

use clap::Args;
use tokio::sync::watch;
use tokio::time::timeout;

use super::signals::{Signal, Signals, stop_signal};
use crate::agent::arguments::positive_seconds;
use crate::agent::client::Client;
use crate::agent::services::{Address, Cause};
use crate::cli::error::CliError;
use crate::cli::text::json_or_text;
use check::{Checks, Condition};
use child::{Child, End};
use registration::{Ending, Registration};

#[derive(Debug, Args)]
pub(super) struct Options {
    /// Key to register; give each instance of a service its own
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key: String,
    /// JSON value, usually the service's HOST:PORT; anything else is stored as a string
    value: String,
    /// Seconds for which the key stays if this command is killed
    #[arg(long, value_name = "SECONDS", default_value_t = 15, value_parser = clap::value_parser!(u32).range(3..=86_400))]
    ttl: u32,
    /// Seconds to wait after deregistering before stopping the service
    #[arg(long, value_name = "SECONDS", default_value_t = 1)]
    drain: u32,
    /// Signal that stops the service, for example QUIT for nginx
    #[arg(long, value_name = "SIGNAL", default_value = "TERM", value_parser = stop_signal)]
    stop_signal: Signal,
    /// Seconds after the stop signal at which the service is killed [default: never]
    #[arg(long, value_name = "SECONDS", value_parser = positive_seconds)]
    stop_timeout: Option<Duration>,
    /// Tell other hosts why the service is failing, in the key `.status/KEY`
    #[arg(long)]
    publish_status: bool,
    /// Register only at an agent that is ready, so that a host that boots alone cannot end a maintenance
    #[arg(long)]
    keep_maintenance: bool,
    #[command(flatten)]
    checks: Checks,
    /// Command that runs the service
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<String>,
}

/// Runs the service, and exits with the service's exit status.
pub(super) async fn run(client: Client, options: Options) -> Result<(), CliError> {
    let value = json_or_text(&options.value).map_err(CliError::usage)?;
    let address = Address::of(&value);
    if let Some(problem) = address.as_ref().and_then(Address::problem) {
        return Err(CliError::usage(format!("cannot register {}: {problem}", options.key)));
    }

    let mut registration = Registration::new(client, options.key, value, options.ttl);
    if options.publish_status || options.checks.publishes_output() {
        registration.publish_status();
    }
    if options.keep_maintenance {
        registration.require_ready_agent();
    }

    let mut service = start(&options.command, options.stop_signal)?;
    let (health, health_changes) = watch::channel(Condition::Starting);
    let end = tokio::select! {
        end = service.run() => end,
        never = options.checks.run(address.as_ref(), &health) => match never {},
        Err(refusal) = registration.maintain(health_changes) => {
            service.stop(Signal::TERM, options.stop_timeout).await.map_err(CliError::failure)?;
            return Err(refusal);
        }
    };

    let crash = match &end {
        End::Exited(Ok(status)) if !status.success() => {
            Some(format!("the service exited ({status})"))
        }
        _ => None,
    };
    let ending = if crash.is_some() { Ending::Failed(Cause::Exit) } else { Ending::Stopped };
    // Callers must learn of the shutdown before the service does.
    let had_callers = registration.end(ending).await;
    registration.leave_status(crash).await;

    let status = match end {
        End::Exited(status) => status,
        End::Requested(signal) => {
            let drain = Duration::from_secs(if had_callers { options.drain.into() } else { 0 });
            // Some supervisors send their signal twice, which must not shorten the drain.
            let exited = async { while let End::Requested(_) = service.run().await {} };
            let _ = timeout(drain, exited).await;
            service.stop(signal, options.stop_timeout).await
        }
    };
    CliError::exit_like(status.map_err(CliError::failure)?)
}

fn start(command: &[String], stop_signal: Signal) -> Result<Child, CliError> {
    let [program, arguments @ ..] = command else {
        return Err(CliError::usage("the command that runs the service is missing"));
    };

    let signals = Signals::forwarded().map_err(CliError::failure)?;
    Child::start(program, arguments, signals, stop_signal).map_err(|error| CliError {
        // These are the statuses that a shell uses.
        status: if error.kind() == ErrorKind::NotFound { 127 } else { 126 },
        line: format!("cannot run {program}: {error}"),
    })
}
