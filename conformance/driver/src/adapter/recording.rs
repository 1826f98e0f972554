//! Records the datagrams and the steps of a case, for reports.

use std::net::SocketAddr;

use serde_json::Value;

use super::narration::Narrator;
use crate::adapter::{Adapter, AdapterError, TimeLimit};
use crate::journal::Journal;
use crate::verdict::{Direction, LoggedDatagram, push};

/// Passes requests on, and records all datagrams in them with the virtual time of the case.
pub struct RecordingAdapter<'a> {
    adapter: &'a mut dyn Adapter,
    datagrams: Vec<LoggedDatagram>,
    /// How many datagrams were recorded since the last `create`.
    since_start: usize,
    /// How many datagrams the last request has, if that request was one to the codec.
    of_codec_request: Option<usize>,
    narrator: Option<Narrator>,
}

impl<'a> RecordingAdapter<'a> {
    /// Records the datagrams to and from that adapter.
    pub fn new(adapter: &'a mut dyn Adapter) -> Self {
        Self {
            adapter,
            datagrams: Vec::new(),
            since_start: 0,
            of_codec_request: None,
            narrator: None,
        }
    }

    /// Adds a step to `journal` for each request that acts on a node or on the codec.
    #[must_use]
    pub fn narrating(self, journal: &Journal) -> Self {
        Self { narrator: Some(Narrator::new(journal.clone())), ..self }
    }

    /// Returns the datagrams so far, like [`Self::into_datagrams`].
    pub fn datagrams(&self) -> &[LoggedDatagram] {
        &self.datagrams
    }

    /// Returns the datagrams since the last node was created.
    pub fn datagrams_of_last_node(&self) -> &[LoggedDatagram] {
        &self.datagrams[self.datagrams.len().saturating_sub(self.since_start)..]
    }

    /// Returns the datagrams of the last request, if that request was one to the codec.
    pub fn datagrams_of_codec_request(&self) -> Option<&[LoggedDatagram]> {
        Some(&self.datagrams[self.datagrams.len().saturating_sub(self.of_codec_request?)..])
    }

    /// The datagrams, oldest first. The middle of long cases is missing.
    pub fn into_datagrams(self) -> Vec<LoggedDatagram> {
        self.datagrams
    }

    fn note(&mut self, at_ms: u64, direction: Direction, peer: Option<SocketAddr>, hex: &Value) {
        let Some(bytes) = hex.as_str().and_then(|digits| hex::decode(digits).ok()) else {
            return;
        };
        push(&mut self.datagrams, LoggedDatagram { at_ms, direction, peer, bytes });
        self.since_start += 1;
        self.of_codec_request = self.of_codec_request.map(|count| count + 1);
    }
}

impl Adapter for RecordingAdapter<'_> {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        let at_ms = body["now"]["mono"].as_u64().unwrap_or(0);
        let address = |value: &Value| value.as_str().and_then(|text| text.parse().ok());
        self.of_codec_request =
            matches!(body["op"].as_str(), Some("decode" | "encode")).then_some(0);
        match body["op"].as_str() {
            Some("decode" | "datagram") => {
                let from = address(&body["from"]);
                self.note(at_ms, Direction::Received, from, &body["datagram"]);
            }
            Some("create") => self.since_start = 0,
            _ => {}
        }
        if let Some(narrator) = &mut self.narrator {
            narrator.note_request(&body);
        }

        let is_encode = body["op"] == "encode";
        let answer = self.adapter.request(body)?;
        if let Some(narrator) = &mut self.narrator {
            narrator.note_response(&answer);
        }

        if is_encode {
            self.note(at_ms, Direction::Sent, None, &answer["datagram"]);
        }
        for sent in answer["sent"].as_array().into_iter().flatten() {
            let to = address(&sent["to"]);
            self.note(at_ms, Direction::Sent, to, &sent["datagram"]);
        }
        Ok(answer)
    }

    fn set_time_limit(&mut self, limit: TimeLimit) {
        self.adapter.set_time_limit(limit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdict::KEPT;
    use serde_json::json;

    struct FixedAnswer;

    impl Adapter for FixedAnswer {
        fn request(&mut self, _: Value) -> Result<Value, AdapterError> {
            Ok(json!({"sent": [{"to": "127.0.0.1:9001", "datagram": "01"}], "events": []}))
        }
    }

    #[test]
    fn datagrams_are_recorded_with_time_and_direction() {
        let mut adapter = FixedAnswer;
        let mut recording = RecordingAdapter::new(&mut adapter);

        let now = json!({"wall": 9, "mono": 7});
        let request =
            json!({"op": "datagram", "now": now, "from": "127.0.0.1:9002", "datagram": "ff"});
        recording.request(request).unwrap();

        let datagrams = recording.into_datagrams();
        let seen: Vec<_> = datagrams
            .iter()
            .map(|logged| (logged.at_ms, logged.direction, logged.peer, &logged.bytes[..]))
            .collect();
        let to = "127.0.0.1:9001".parse().ok();
        let from = "127.0.0.1:9002".parse().ok();
        assert_eq!(
            seen,
            [(7, Direction::Received, from, &[0xff_u8][..]), (7, Direction::Sent, to, &[1][..])]
        );
    }

    #[test]
    fn the_middle_of_a_long_case_is_dropped() {
        let mut adapter = FixedAnswer;
        let mut recording = RecordingAdapter::new(&mut adapter);
        for mono in 0..1_000 {
            recording.request(json!({"op": "tick", "now": {"wall": 9, "mono": mono}})).unwrap();
        }

        let datagrams = recording.into_datagrams();
        assert_eq!(datagrams.len(), KEPT);
        assert_eq!(datagrams[0].at_ms, 0);
        assert_eq!(datagrams[KEPT - 1].at_ms, 999);
    }
}
