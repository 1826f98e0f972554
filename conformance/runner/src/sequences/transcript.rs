//! Records what a node did in one sequence, so that further models can check it without the adapter.

use serde_json::{Value, json};

use crate::implementation::{Adapter, AdapterError};

/// The most text that a transcript holds, in bytes. A node's state is part of every step.
const MAX_SIZE: usize = 128 << 20;

/// The requests to one node, and their responses. They are kept as JSON text to save memory.
#[derive(Default)]
pub(super) struct Transcript {
    exchanges: Vec<Exchange>,
    size: usize,
}

struct Exchange {
    request: String,
    response: Result<String, AdapterError>,
}

impl Transcript {
    /// Replaces the transcript with the requests that pass through the returned adapter.
    pub(super) fn record<'a>(&'a mut self, adapter: &'a mut dyn Adapter) -> impl Adapter + 'a {
        *self = Self::default();
        Recorder { adapter, transcript: self }
    }

    /// Calls `play` with an adapter that repeats the recorded responses. Returns `None` if `play`
    /// makes another request than the recorded one, or goes on after the last.
    pub(super) fn play_back<T>(&self, play: impl FnOnce(&mut dyn Adapter) -> T) -> Option<T> {
        if self.size > MAX_SIZE {
            return None;
        }

        let mut playback = Playback { rest: self.exchanges.iter(), has_diverged: false };
        let result = play(&mut playback);
        (!playback.has_diverged).then_some(result)
    }
}

/// Returns the request as text, without the node's name, which is different each time.
fn text_of(request: &Value) -> String {
    let mut request = request.clone();
    request["node"] = Value::Null;
    request.to_string()
}

struct Recorder<'a> {
    adapter: &'a mut dyn Adapter,
    transcript: &'a mut Transcript,
}

impl Adapter for Recorder<'_> {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        if self.transcript.size > MAX_SIZE {
            return self.adapter.request(body);
        }

        let request = text_of(&body);
        let response = self.adapter.request(body);

        let text = response.as_ref().map(Value::to_string).map_err(Clone::clone);
        self.transcript.size += request.len() + text.as_ref().map_or(0, String::len);
        self.transcript.exchanges.push(Exchange { request, response: text });
        response
    }
}

struct Playback<'a> {
    rest: std::slice::Iter<'a, Exchange>,
    has_diverged: bool,
}

impl Adapter for Playback<'_> {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        // A model that finds a violation earlier ends the sequence earlier.
        if body["op"] == "destroy" {
            return Ok(json!({}));
        }

        if let Some(recorded) = self.rest.next()
            && recorded.request == text_of(&body)
        {
            let text = recorded.response.as_ref().map_err(Clone::clone)?;
            if let Ok(response) = serde_json::from_str(text) {
                return Ok(response);
            }
        }

        self.has_diverged = true;
        Err(AdapterError::NotStarted("the transcript lacks this request".to_owned()))
    }
}
