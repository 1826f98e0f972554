//! `follow`: keeps a configuration file current.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
#[cfg(unix)]
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use hyper::Method;
use minijinja::{AutoEscape, Environment, context};
use serde::Serialize;
use serde_json::Value;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::error::CliError;
use crate::client::{Client, Lines, encoded};
use crate::services::address;
use crate::terminal::report;

/// Changes that come together are written together.
const QUIET: Duration = Duration::from_millis(100);
/// But not later than this after the first one.
const LATEST: Duration = Duration::from_secs(1);
/// Pause before the next attempt to reach a node.
const RETRY: Duration = Duration::from_millis(500);
/// A node that has just started lacks registrations until their programs renew them.
const RENEWED: Duration = Duration::from_secs(10);
/// Pause before a command that failed runs again.
const COMMAND_RETRY: Duration = Duration::from_secs(5);
/// Silence after which a node hangs: it sends a comment every 10 seconds.
const SILENCE: Duration = Duration::from_secs(15);
/// As many symbolic links in a row as Linux follows.
const MAX_LINKS: usize = 40;
const TEMPLATE: &str = "template";
/// What a template gets.
const VARIABLES: [&str; 3] = ["addresses", "entries", "prefix"];

#[derive(Debug, Args)]
pub(super) struct Options {
    /// Only keys that begin with this text
    #[arg(default_value = "")]
    prefix: String,
    /// Template of the file, in the language of Jinja: it gets `addresses`, and `entries` with `key`,
    /// `name`, `value` and `address`
    #[arg(long, value_name = "FILE")]
    template: PathBuf,
    /// The file to write. It changes as a whole, and only if its text does
    #[arg(long, value_name = "FILE")]
    output: PathBuf,
    /// Runs after each change of the file, in a shell
    #[arg(long, value_name = "COMMAND")]
    exec: Option<String>,
}

/// An entry, as templates see it.
#[derive(Debug, Serialize)]
struct Item<'a> {
    key: &'a str,
    /// The key without the prefix.
    name: &'a str,
    value: &'a Value,
    /// If the value has a valid one: `HOST:PORT`.
    address: Option<String>,
}

struct Follower {
    options: Options,
    templates: Environment<'static>,
    /// The entries; `None` until a node has sent all of them.
    entries: Option<BTreeMap<String, Value>>,
    /// The last entries, if they went with their node. The services may still run.
    hidden: BTreeMap<String, Value>,
    /// When the first and the last change came that are not written yet.
    changed: Option<(Instant, Instant)>,
    /// Keys that the node did not list when it was reached again, and until when they stay.
    absent: Option<(Instant, BTreeSet<String>)>,
    /// Until then, the file of an earlier run stays: which keys it lists is not known.
    inherited_until: Option<Instant>,
    /// Whether the command failed after the last change.
    has_failed: bool,
}

/// Runs until a signal ends the process.
pub(super) async fn run(client: &Client, options: Options) -> Result<(), CliError> {
    let path = options.template.display().to_string();
    let text = crate::text::read(&path).map_err(CliError::usage)?;
    let mut templates = Environment::new();
    templates.set_auto_escape_callback(|_| AutoEscape::None);
    templates.set_keep_trailing_newline(true);
    templates.set_trim_blocks(true);
    templates.set_lstrip_blocks(true);
    let added = templates.add_template_owned(TEMPLATE, text);
    added.map_err(|why| CliError::usage(format!("{path}: {why:#}").replace('\n', " ")))?;
    let mut follower = Follower {
        options,
        templates,
        entries: None,
        hidden: BTreeMap::new(),
        changed: None,
        absent: None,
        inherited_until: None,
        has_failed: false,
    };
    // A mistake in the template is reported at once.
    follower.check().map_err(|why| CliError::usage(format!("{path}: {why}")))?;
    let mut is_reported = false;
    loop {
        let path = format!("/events?prefix={}", encoded(&follower.options.prefix));
        match client.request(Method::GET, &path, String::new()).await {
            Ok(body) => {
                is_reported = false;
                let why = follower.follow(Lines::new(body, SILENCE)).await?;
                let lost = client.address();
                client.turn();
                report(&format!("lost the node at {lost}: {why}; trying {}", client.address()));
            }
            Err(why) if !std::mem::replace(&mut is_reported, true) => {
                report(&format!("{why}; the file stays as it is, and the command tries again"));
            }
            Err(_) => {}
        }
        sleep(RETRY).await;
    }
}

impl Follower {
    /// Takes the events of one node. Returns why they ended.
    async fn follow(&mut self, mut lines: Lines) -> Result<String, CliError> {
        // Nobody could renew anything while the node was away, so the waits begin again.
        self.absent = None;
        if self.inherited_until.take().is_some() {
            self.entries = None;
        }
        let (mut event, mut comment) = (String::new(), String::new());
        loop {
            let due = self.changed.map(|(first, last)| (last + QUIET).min(first + LATEST));
            let write = async {
                match due {
                    Some(due) => sleep_until(due).await,
                    None => std::future::pending().await,
                }
            };
            let absent_until = self.absent.as_ref().map(|(until, _)| *until);
            let renewed = async {
                match absent_until {
                    Some(until) => sleep_until(until).await,
                    None => std::future::pending().await,
                }
            };
            let text = tokio::select! {
                text = lines.next() => text,
                () = renewed => {
                    let (_, absent) = self.absent.take().unwrap_or((Instant::now(), BTreeSet::new()));
                    if let Some(entries) = &mut self.entries {
                        entries.retain(|key, _| !absent.contains(key));
                    }
                    self.write().await?;
                    continue;
                }
                () = write => {
                    self.changed = None;
                    self.write().await?;
                    continue;
                }
            };
            let Ok(Some(text)) = text else {
                // What has arrived is written, even if the node is gone.
                if self.changed.take().is_some() {
                    self.write().await?;
                }
                return Ok(text.err().unwrap_or_else(|| "it has stopped".to_owned()));
            };
            for line in text.lines() {
                if let Some(name) = line.strip_prefix("event: ") {
                    name.clone_into(&mut event);
                } else if let Some(data) = line.strip_prefix("data: ") {
                    let data = serde_json::from_str(data).unwrap_or_default();
                    self.take(&event, &std::mem::take(&mut comment), data);
                } else if let Some(text) = line.strip_prefix(": ") {
                    text.clone_into(&mut comment);
                }
            }
        }
    }

    fn take(&mut self, event: &str, comment: &str, mut data: Value) {
        let before = self.entries.clone();
        match event {
            "state" => {
                if data["complete"] == false {
                    report(
                        "waiting for the node to load the entries of the cluster; check its seeds",
                    );
                    // A proxy cannot start without its file.
                    if self.options.output.exists() {
                        return;
                    }
                }
                let Ok(mut entries) = serde_json::from_value(data["entries"].take()) else {
                    return;
                };
                if self.entries.is_none()
                    && self.options.output.metadata().is_ok_and(|file| file.len() > 0)
                {
                    let uptime = comment.strip_prefix("uptime ").and_then(|text| text.parse().ok());
                    let uptime = Duration::from_secs(uptime.unwrap_or(0));
                    self.inherited_until = Some(Instant::now() + RENEWED.saturating_sub(uptime));
                }
                self.keep_absent(&mut entries);
                self.entries = Some(entries);
            }
            "key" => {
                let key = data["key"].as_str().unwrap_or_default().to_owned();
                if let Some((_, absent)) = &mut self.absent {
                    absent.remove(&key);
                }
                if comment == "hidden" {
                    self.hidden.insert(key.clone(), data["before"].take());
                }
                if let Some(entries) = &mut self.entries {
                    match data.get_mut("after") {
                        Some(value) => entries.insert(key, value.take()),
                        None => entries.remove(&key),
                    };
                }
            }
            _ => {}
        }
        if self.entries != before {
            let now = Instant::now();
            let first = self.changed.map_or(now, |(first, _)| first);
            self.changed = Some((first, now));
        }
    }

    /// Adds the entries that are missing now that a node was reached again.
    fn keep_absent(&mut self, entries: &mut BTreeMap<String, Value>) {
        let mut absent = BTreeSet::new();
        for (key, value) in self.entries.iter().flatten() {
            if !entries.contains_key(key) {
                entries.insert(key.clone(), value.clone());
                absent.insert(key.clone());
            }
        }
        self.absent = (!absent.is_empty()).then(|| (Instant::now() + RENEWED, absent));
    }

    fn check(&self) -> Result<(), String> {
        self.text(&BTreeMap::new()).map_err(|why| format!("without any entry: {why}"))?;
        let template = self.templates.get_template(TEMPLATE).map_err(|why| why.to_string())?;
        // With a misspelt name, the file would have no services.
        let is_known = |name: &String| {
            VARIABLES.contains(&name.as_str())
                || self.templates.globals().any(|(global, _)| global == name)
                || assigned(template.source()).any(|assigned| assigned == name)
        };
        match template.undeclared_variables(false).into_iter().find(|name| !is_known(name)) {
            Some(name) => Err(format!("`{name}` is not a variable; use {}", VARIABLES.join(", "))),
            None => Ok(()),
        }
    }

    fn text(&self, entries: &BTreeMap<String, Value>) -> Result<String, String> {
        let item = |(key, value)| {
            let key: &String = key;
            let name = key.strip_prefix(&self.options.prefix).unwrap_or(key);
            Item { key, name, value, address: address(value) }
        };
        let entries: Vec<_> = entries.iter().map(item).collect();
        let addresses: BTreeSet<_> =
            entries.iter().filter_map(|item| item.address.clone()).collect();
        let template = self.templates.get_template(TEMPLATE).map_err(|why| why.to_string())?;
        let prefix = &self.options.prefix;
        template.render(context! { prefix, entries, addresses }).map_err(|why| why.to_string())
    }

    /// Writes the file if its text changes, and runs the command.
    async fn write(&mut self) -> Result<(), CliError> {
        self.inherited_until.take_if(|until| *until <= Instant::now());
        if let Some(until) = self.inherited_until {
            self.changed = Some((until, until));
            return Ok(());
        }
        let Some(entries) = &self.entries else { return Ok(()) };
        if !entries.is_empty() {
            self.hidden.clear();
        }
        let text = match self.text(if entries.is_empty() { &self.hidden } else { entries }) {
            Ok(text) => text,
            Err(why) => {
                report(&format!(
                    "{}: {why}; the file stays as it is",
                    self.options.template.display()
                ));
                return Ok(());
            }
        };
        let path = &self.options.output;
        let fault = |why| CliError::failure(format!("cannot write {}: {why}", path.display()));
        match std::fs::read_to_string(path) {
            Ok(before) if before == text && !self.has_failed => return Ok(()),
            Err(why)
                if why.kind() != ErrorKind::NotFound && why.kind() != ErrorKind::InvalidData =>
            {
                return Err(fault(why));
            }
            _ => {}
        }
        replace(path, &text).map_err(fault)?;
        if let Some(command) = &self.options.exec {
            let mut status =
                pin!(tokio::process::Command::new("sh").args(["-c", command]).status());
            let status = match timeout(COMMAND_RETRY, &mut status).await {
                Ok(status) => status,
                Err(_) => {
                    report(&format!("`{command}` still runs; further changes wait for its end"));
                    status.await
                }
            };
            let why = match status {
                Ok(status) if status.success() => None,
                Ok(status) => Some(format!("`{command}` failed after a change: {status}")),
                Err(why) => Some(format!("cannot run `{command}`: {why}")),
            };
            if let Some(why) = &why {
                if !self.has_failed {
                    report(&format!("{why}; trying again every 5 seconds"));
                }
                let next = Instant::now() + COMMAND_RETRY;
                self.changed = Some((next, next));
            }
            self.has_failed = why.is_some();
        }
        Ok(())
    }
}

/// The names in the `set` tags of a template. The library takes those in a branch for undeclared.
fn assigned(source: &str) -> impl Iterator<Item = &str> {
    let tags =
        source.split("{%").skip(1).map(|tag| tag.trim_start_matches(['-', '+']).trim_start());
    let targets = tags.filter_map(|tag| tag.strip_prefix("set")?.split(['=', '|', '%']).next());
    targets.flat_map(|names| names.split(|letter: char| !letter.is_alphanumeric() && letter != '_'))
}

/// No reader sees half of the file. It keeps its mode and owner, and symbolic links to it stay.
fn replace(path: &Path, text: &str) -> std::io::Result<()> {
    // `canonicalize` fails for a link whose file does not exist yet.
    let target = |link: &PathBuf| Some(link.parent()?.join(link.read_link().ok()?));
    let file = std::iter::successors(Some(path.to_owned()), target).take(MAX_LINKS + 1).last();
    let path = file.as_deref().unwrap_or(path);
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    let new = path.with_file_name(name);
    std::fs::write(&new, text)?;
    if let Ok(before) = std::fs::metadata(path) {
        // Only root may give a file away.
        #[cfg(unix)]
        let _ = std::os::unix::fs::chown(&new, Some(before.uid()), Some(before.gid()));
        std::fs::set_permissions(&new, before.permissions())?;
    }
    std::fs::rename(new, path)
}
