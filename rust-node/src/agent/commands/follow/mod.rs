//! `follow`: renders a template to a file whenever the keys change.
//!
//! Two loops run side by side. `feed` applies an agent's events to a `View`, and the `Writer`
//! renders that view, so a slow reload command never holds up the event stream.

mod blame;
mod feed;
mod filters;
mod gaps;
#[cfg(unix)]
mod hangups;
mod injection;
mod item;
mod jinja;
mod marker;
mod output;
#[cfg(test)]
mod properties;
mod stand_ins;
mod template;
mod variables;
mod view;
mod writer;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};

use super::signals::{Signal, Signals, die_of};
use crate::agent::arguments::seconds;
use crate::agent::client::Client;
use crate::agent::commands::problem::Problem;
use crate::cli::error::CliError;
use crate::cli::terminal::{flush_reports, report};
use feed::Feed;
use output::Output;
use template::Template;
use view::View;
use writer::{Hook, WriteError, Writer};

/// Changes are batched until there has been none for this long.
const QUIET: Duration = Duration::from_millis(100);
/// The longest time for which changes are batched.
const MAX_BATCH: Duration = Duration::from_secs(1);
/// The pause before a failed write, validation or command is retried.
const RETRY: Duration = Duration::from_secs(5);
/// In seconds. A reload takes far less, and a hung command holds up every later update.
const COMMAND_TIMEOUT: &str = "60";

#[derive(Debug, Args)]
pub(super) struct Options {
    /// Follow only keys that start with this prefix
    #[arg(default_value = "")]
    prefix: String,
    /// Jinja template with the variables `addresses`, `entries` and `prefix`; reloaded on SIGHUP
    #[arg(long, value_name = "FILE")]
    template: PathBuf,
    /// File to write, or - for standard output; a file is replaced atomically, and only if it changes
    #[arg(long, value_name = "FILE", required_unless_present = "dry_run")]
    output: Option<PathBuf>,
    /// Shell command that must accept the new file, passed as "$1", before it replaces the output
    #[arg(long, value_name = "COMMAND")]
    validate: Option<String>,
    /// Shell command to run after each change to the file
    #[arg(long, value_name = "COMMAND")]
    exec: Option<String>,
    /// Seconds after which --validate is killed and counts as failed; 0 means never
    #[arg(long, value_name = "SECONDS", value_parser = seconds, requires = "validate")]
    #[arg(default_value = COMMAND_TIMEOUT)]
    validate_timeout: Duration,
    /// Seconds after which --exec is killed and counts as failed; 0 means never
    #[arg(long, value_name = "SECONDS", value_parser = seconds, requires = "exec")]
    #[arg(default_value = COMMAND_TIMEOUT)]
    exec_timeout: Duration,
    /// Minimum number of seconds between two changes to the file
    #[arg(long, value_name = "SECONDS", default_value = "0", value_parser = seconds)]
    min_interval: Duration,
    /// Render the file once and exit; fail unless the file is complete and --exec has succeeded
    #[arg(long)]
    once: bool,
    /// Render and validate once, and print the result instead of writing the file or running --exec
    #[arg(long)]
    dry_run: bool,
    /// Print any text from the cluster, as if each expression had the filter `raw`
    #[arg(long)]
    allow_raw_text: bool,
}

pub(super) async fn run(client: Client, options: Options) -> Result<(), CliError> {
    let reloads = Notify::new();
    let fatal_signal = watch_signals(&reloads).map_err(CliError::failure)?;
    let signal = tokio::select! {
        result = follow(client, &options, &reloads) => return result,
        signal = fatal_signal => signal,
    };
    // The update that was under way has been dropped by now, and its temporary file with it.
    flush_reports();
    die_of(signal)
}

/// Catches signals from this call on. The future passes on requests to reload, and returns the
/// first signal that must kill the process.
fn watch_signals(reloads: &Notify) -> std::io::Result<impl Future<Output = Signal>> {
    let mut fatal = Signals::fatal()?;
    #[cfg(unix)]
    let hangup = hangups::Hangups::catch()?.until_terminal_closes(|| reloads.notify_one());
    #[cfg(not(unix))]
    let (hangup, _) = (std::future::pending(), reloads);
    Ok(async move {
        tokio::select! {
            signal = fatal.next() => signal,
            signal = hangup => signal,
        }
    })
}

async fn follow(client: Client, options: &Options, reloads: &Notify) -> Result<(), CliError> {
    let template = load(options).map_err(CliError::usage)?;
    let mut writer = writer_for(options, template);

    let (view, changes) = watch::channel(View::default());
    let output = writer.output().clone();
    if output.is_same_file(&options.template) {
        let line = format!("--output {output} is the template itself; name another file");
        return Err(CliError::usage(line));
    }
    let feed = Feed { client, prefix: &options.prefix, output: &output, view };

    if options.once || options.dry_run {
        feed.load_once().await.map_err(CliError::failure)?;
        writer.update(&changes).await.map_err(CliError::failure)?;
        return writer.check_complete().map_err(CliError::failure);
    }

    tokio::select! {
        never = feed.run() => match never {},
        error = write_changes(options, writer, changes, reloads) => Err(error),
    }
}

/// A dry run prints the file instead of writing it, and does not run `--exec`.
fn writer_for(options: &Options, template: Template) -> Writer {
    let hook = |command: &Option<String>, timeout: Duration| {
        let limit = (!timeout.is_zero()).then_some(timeout);
        Some(Hook { command: command.clone()?, limit })
    };
    let validate = hook(&options.validate, options.validate_timeout);
    match &options.output {
        Some(path) if !options.dry_run => {
            let exec = hook(&options.exec, options.exec_timeout);
            Writer::new(template, Output::new(path), validate, exec)
        }
        _ => Writer::new(template, Output::Stdout, validate, None),
    }
}

fn load(options: &Options) -> Result<Template, String> {
    Template::load(&options.template, &options.prefix, options.allow_raw_text)
}

/// Updates the file after each batch of changes. Returns only if the file can never be written.
async fn write_changes(
    options: &Options,
    mut writer: Writer,
    mut changes: watch::Receiver<View>,
    reloads: &Notify,
) -> CliError {
    let mut schedule = Schedule::new(options.min_interval);
    let mut problem = Problem::default();
    loop {
        let due = schedule.due();
        let command_due = schedule.command_retry_at;
        let result = tokio::select! {
            Ok(()) = changes.changed() => {
                schedule.changed(Instant::now());
                continue;
            }
            () = reloads.notified() => {
                if reload(options, &mut writer) {
                    schedule.changed(Instant::now());
                }
                continue;
            }
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                let result = writer.update(&changes).await;
                let has_changed = matches!(result, Ok(true) | Err(WriteError::Command(_)));
                let retry = matches!(result, Err(WriteError::NotReplaced(_))).then_some(RETRY);
                schedule.finished(Instant::now(), has_changed, retry);
                result.map(drop)
            }
            () = sleep_until(command_due.unwrap_or_else(Instant::now)), if command_due.is_some() => {
                schedule.command_retry_at = None;
                writer.run_command().await
            }
        };

        match result {
            Ok(()) => problem.clear(),
            Err(error @ WriteError::Unwritable(_)) => return CliError::failure(error),
            Err(error @ WriteError::Template(_)) => {
                problem.report(format!("{error}; keeping the current file"));
            }
            Err(error) => {
                problem.report(format!("{error}; retrying every {} s", RETRY.as_secs()));
                if let WriteError::Command(_) = error {
                    schedule.command_retry_at = Some(Instant::now() + RETRY);
                }
            }
        }
    }
}

/// Loads the template again. Returns whether the new template is in use.
fn reload(options: &Options, writer: &mut Writer) -> bool {
    let loaded = load(options).and_then(|template| template.check_not_empty().map(|()| template));
    match loaded {
        Ok(template) => {
            report(&format!("reloaded {}", options.template.display()));
            writer.set_template(template);
            true
        }
        Err(error) => {
            report(&format!("{error}; keeping the previous template"));
            false
        }
    }
}

/// Decides when the file is written next.
struct Schedule {
    min_interval: Duration,
    batch: Option<Batch>,
    /// When a failed write or validation is retried.
    retry_at: Option<Instant>,
    /// The end of the `min_interval` after the last change to the file.
    not_before: Option<Instant>,
    /// When a failed `--exec` runs again. That changes no file, so `not_before` does not apply.
    command_retry_at: Option<Instant>,
}

/// The times of the changes that are not in the file yet.
#[derive(Clone, Copy)]
struct Batch {
    first: Instant,
    last: Instant,
}

impl Schedule {
    fn new(min_interval: Duration) -> Self {
        Self { min_interval, batch: None, retry_at: None, not_before: None, command_retry_at: None }
    }

    fn changed(&mut self, now: Instant) {
        let first = self.batch.map_or(now, |batch| batch.first);
        self.batch = Some(Batch { first, last: now });
    }

    fn finished(&mut self, now: Instant, has_changed_file: bool, retry: Option<Duration>) {
        self.batch = None;
        self.retry_at = retry.map(|pause| now + pause);
        if has_changed_file {
            self.not_before = Some(now + self.min_interval);
        }
    }

    fn due(&self) -> Option<Instant> {
        let batched = self.batch.map(|batch| (batch.last + QUIET).min(batch.first + MAX_BATCH));
        let due = batched.or(self.retry_at)?;
        Some(self.not_before.map_or(due, |not_before| due.max(not_before)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The milliseconds at which the file is written, for 40 changes that are `gap` apart.
    fn writes(gap: usize, min_interval: u64) -> Vec<u64> {
        let start = Instant::now();
        let mut writes = Vec::new();
        let mut schedule = Schedule::new(Duration::from_millis(min_interval));
        let changes: Vec<_> = (0..).step_by(gap).take(40).collect();

        for time in 0..20_000 {
            let now = start + Duration::from_millis(time);
            if changes.contains(&time) {
                schedule.changed(now);
            }
            if schedule.due().is_some_and(|due| due <= now) {
                let has_changed_file = true;
                schedule.finished(now, has_changed_file, None);
                writes.push(time);
            }
        }
        writes
    }

    #[test]
    fn a_burst_is_written_at_least_once_per_second() {
        assert_eq!(writes(50, 0), [1_000, 2_050]);
    }

    #[test]
    fn the_minimum_interval_delays_changes_but_loses_none() {
        assert_eq!(writes(200, 0).len(), 40);
        assert_eq!(writes(200, 3_000), [100, 3_100, 6_100, 9_100]);
    }
}
