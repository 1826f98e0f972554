//! Keeps the view up to date from the event stream of whichever agent is available.
//!
//! A `state` event has all entries, and a `key` event has one change. An agent that has restarted
//! may lack services that are still running, so the view drops missing keys only when it *settles*,
//! once services have had `RENEWAL` to register again.

use std::time::Duration;

use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::output::Output;
use super::view::{RENEWAL, View};
use crate::agent::client::{Client, ClientError, Lines, SIDE_REQUEST, encoded};
use crate::agent::commands::problem::Problem;
use crate::agent::services::Instance;
use crate::agent::token::REVOKED;

/// The pause before reconnecting.
const RETRY: Duration = Duration::from_millis(500);
/// The time between two checks of whether the agent is cut off.
const CONNECTIVITY_CHECK: Duration = Duration::from_secs(2);
/// The time between two looks at the catalog while the file has keys that the agent does not serve.
const REVIEW: Duration = Duration::from_secs(2);
/// The silence after which an agent counts as hung. It sends a keep-alive every 10 seconds.
const SILENCE: Duration = Duration::from_secs(15);

pub(super) struct Feed<'a> {
    pub(super) client: Client,
    pub(super) prefix: &'a str,
    pub(super) output: &'a Output,
    pub(super) view: watch::Sender<View>,
}

/// One connection's stream of server-sent events.
struct Stream {
    lines: Lines,
    /// The name of the current event.
    event: String,
    /// The comment before the current event.
    comment: String,
    /// Whether the agent has sent a complete `state` on this connection.
    has_state: bool,
    /// When to stop waiting for services to register again. The wait starts over on each
    /// connection, because nothing can register while the agent is down.
    settles_at: Option<Instant>,
    /// When the view is next compared with the agent's catalog, if the view has doubts.
    next_review: Instant,
}

impl Stream {
    /// The uptime in the comment before a `state` event, or zero if there is none.
    fn agent_uptime(&self) -> Duration {
        let seconds = self.comment.strip_prefix("uptime ").and_then(|text| text.parse().ok());
        Duration::from_secs(seconds.unwrap_or(0))
    }
}

/// The outcome of applying a part of the stream.
enum Progress {
    Applied,
    /// The agent has not finished its initial sync.
    Loading,
    /// The agent has closed the stream, because its token is no longer valid.
    Revoked,
}

impl Feed<'_> {
    pub(super) async fn run(mut self) -> ! {
        let mut problem = Problem::default();
        loop {
            match self.connect().await {
                Ok(stream) => self.follow(stream, &mut problem).await,
                Err(error) => {
                    problem.report(format!("{error}; keeping the current file and retrying"))
                }
            }
            sleep(RETRY).await;
        }
    }

    /// Fills the view once, without retrying.
    pub(super) async fn load_once(mut self) -> Result<(), String> {
        let mut stream = self.connect().await.map_err(|error| error.to_string())?;
        while !self.view.borrow().is_current() {
            match self.advance(&mut stream).await {
                Ok(Progress::Applied) => {}
                Ok(Progress::Loading) => return Err(self.not_ready()),
                Ok(Progress::Revoked) => {
                    stream = self.connect().await.map_err(|error| error.to_string())?
                }
                Err(reason) => {
                    return Err(format!("lost the node at {}: {reason}", self.client.agent()));
                }
            }
        }
        Ok(())
    }

    async fn connect(&mut self) -> Result<Stream, ClientError> {
        let path = format!("/events?prefix={}&retain", encoded(self.prefix));
        Ok(Stream {
            lines: self.client.stream(&path, SILENCE).await?,
            event: String::new(),
            comment: String::new(),
            has_state: false,
            settles_at: None,
            next_review: Instant::now() + REVIEW,
        })
    }

    /// Follows one stream until it is time to reconnect.
    async fn follow(&mut self, mut stream: Stream, problem: &mut Problem) {
        let mut better_agent = std::pin::pin!(better_agent(self.client.duplicate()));
        let reason = loop {
            let progress = tokio::select! {
                progress = self.advance(&mut stream) => progress,
                agent = &mut better_agent => return self.client.switch_to(&agent),
            };
            match progress {
                Ok(Progress::Applied) if stream.has_state => problem.clear(),
                Ok(Progress::Applied) => {}
                Ok(Progress::Loading) => {
                    problem.report(self.not_ready());
                    // Another agent may become ready first.
                    if self.client.can_fail_over() {
                        return;
                    }
                }
                Ok(Progress::Revoked) => return,
                Err(reason) => break reason,
            }
        };

        let lost = self.client.agent().to_owned();
        self.client.fail_over();
        let next = self.client.agent();
        problem.report(format!("lost the node at {lost}: {reason}; trying {next}"));
    }

    fn not_ready(&self) -> String {
        format!(
            "the node at {} has not finished its initial sync; check its seeds",
            self.client.agent()
        )
    }

    /// Applies the next lines, or runs a timer that is due first. The error says why the stream
    /// ended.
    async fn advance(&self, stream: &mut Stream) -> Result<Progress, String> {
        let settles_at = stream.settles_at;
        let has_doubts = stream.has_state && self.view.borrow().has_doubts();
        let text = tokio::select! {
            text = stream.lines.next() => text?.ok_or("it has stopped")?,
            () = sleep_until(settles_at.unwrap_or_else(Instant::now)), if settles_at.is_some() => {
                stream.settles_at = None;
                self.view.send_modify(View::settle);
                return Ok(Progress::Applied);
            }
            () = sleep_until(stream.next_review), if has_doubts => {
                self.review().await;
                stream.next_review = Instant::now() + REVIEW;
                return Ok(Progress::Applied);
            }
        };

        Ok(self.apply_lines(stream, &text))
    }

    /// Applies the events in some lines. An event's lines may arrive in separate calls.
    fn apply_lines(&self, stream: &mut Stream, text: &str) -> Progress {
        let mut progress = Progress::Applied;
        for line in text.lines() {
            if line == REVOKED {
                return Progress::Revoked;
            } else if let Some(name) = line.strip_prefix("event: ") {
                name.clone_into(&mut stream.event);
            } else if let Some(comment) = line.strip_prefix(": ") {
                comment.clone_into(&mut stream.comment);
            } else if let Some(data) = line.strip_prefix("data: ") {
                let data = serde_json::from_str(data).unwrap_or_default();
                match stream.event.as_str() {
                    "state" => progress = self.apply_state(stream, data),
                    "key" => self.apply_key(&stream.comment, data),
                    _ => {}
                }
                stream.comment.clear();
            }
        }
        progress
    }

    /// Compares the view with the agent's catalog. Does nothing if the agent is busy.
    async fn review(&self) {
        let mut client = self.client.only(self.client.agent());
        let path = format!("/services?prefix={}", encoded(self.prefix));
        if let Ok(Ok(catalog)) = timeout(SIDE_REQUEST, client.get(&path)).await
            && let Ok(catalog) = serde_json::from_value::<Vec<Instance>>(catalog)
        {
            self.view.send_if_modified(|view| view.review(&catalog, Instant::now()));
        }
    }

    fn apply_state(&self, stream: &mut Stream, mut data: Value) -> Progress {
        let entries = data.get_mut("entries").map_or_default(Value::take);
        let Ok(entries) = serde_json::from_value(entries) else { return Progress::Applied };

        if data["complete"] == false {
            // A partial list is better than none only because a proxy cannot start without a file.
            if self.output.is_missing() {
                self.view.send_modify(|view| view.merge(entries));
            }
            return Progress::Loading;
        }

        let is_first = !stream.has_state;
        stream.has_state = true;

        let has_old_file = self.output.has_old_contents();
        self.view.send_modify(|view| {
            if !is_first && stream.settles_at.is_none() {
                // The agent repeats its state after the wait for services is over.
                view.replace(entries);
            } else if view.is_current() || !has_old_file {
                // Keep the known services until they have had time to register again.
                view.merge(entries);
                stream.settles_at.get_or_insert(Instant::now() + RENEWAL);
            } else {
                // Only the file knows the services of the previous run, so keep the file instead.
                let wait = RENEWAL.saturating_sub(stream.agent_uptime());
                view.replace_deferred(entries);
                stream.settles_at = Some(Instant::now() + wait);
            }
        });
        Progress::Applied
    }

    /// Applies a change. If the key is gone, the comment says whether it is only hidden.
    fn apply_key(&self, comment: &str, mut data: Value) {
        let Some(key) = data["key"].as_str().map(str::to_owned) else { return };
        self.view.send_modify(|view| match data.get_mut("after") {
            Some(value) => view.set(key, value.take()),
            None if comment == "hidden" => view.hide(&key, Instant::now()),
            None => view.delete(&key),
        });
    }
}

/// Waits until the agent in use is cut off while another agent is not, and returns that agent.
async fn better_agent(mut client: Client) -> String {
    let in_use = client.agent().to_owned();
    loop {
        sleep(CONNECTIVITY_CHECK).await;
        if client.prefer_connected().await.is_some() {
            return client.agent().to_owned();
        }
        // One slow response is no reason to give up a stream, which has its own timeout.
        if client.agent() != in_use {
            client.switch_to(&in_use);
        }
    }
}
