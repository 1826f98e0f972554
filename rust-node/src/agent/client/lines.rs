//! The lines of a response that does not end.

use std::time::Duration;

use axum::body::Body;
use http_body_util::BodyExt;
use tokio::time::{Instant, timeout_at};

/// The whole lines of a response, as they arrive.
pub(crate) struct Lines {
    body: Body,
    /// The time without data after which the response counts as dead.
    silence: Duration,
    /// When the current wait fails. It outlives a call that the caller has cancelled.
    deadline: Option<Instant>,
    /// The beginning of the next line.
    waiting: Vec<u8>,
}

impl Lines {
    pub(super) fn new(body: Body, silence: Duration) -> Self {
        Self { body, silence, deadline: None, waiting: Vec::new() }
    }

    /// Waits for at least one whole line, and returns all whole lines. Returns `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<String>, String> {
        loop {
            let deadline = *self.deadline.get_or_insert(Instant::now() + self.silence);
            let frame = timeout_at(deadline, self.body.frame()).await;
            self.deadline = None;

            let frame = frame.map_err(|_| format!("no data for {} s", self.silence.as_secs()))?;
            let Some(frame) = frame.transpose().map_err(|why| why.to_string())? else {
                return Ok(None);
            };
            let Some(data) = frame.data_ref() else { continue };

            let Some(end) = data.iter().rposition(|byte| *byte == b'\n') else {
                self.waiting.extend_from_slice(data);
                continue;
            };
            self.waiting.extend_from_slice(&data[..=end]);
            let lines = std::mem::replace(&mut self.waiting, data[end + 1..].to_vec());
            return Ok(Some(String::from_utf8_lossy_owned(lines)));
        }
    }
}
