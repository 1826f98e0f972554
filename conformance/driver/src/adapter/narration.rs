//! Turns the requests of a case to its adapter into the steps of a journal.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde_json::Value;

use crate::journal::{self, Input, Journal, wording};
use crate::notation::values;
use crate::oracle::{self, sealed};
use crate::trace::Step;

/// The fields of `config` that say who a node is.
const IDENTITY: [&str; 3] = ["nodeId", "host", "port"];

/// Follows a case that has one node at a time, or that uses the codec.
pub(super) struct Narrator {
    journal: Journal,
    /// The wall clock minus the monotonic clock, at the last request.
    clock_offset: i128,
    /// When the node wants its next tick.
    wake: Option<u64>,
    /// The monotonic time of the last request.
    mono: u64,
    has_left: bool,
    has_node: bool,
    /// The peers that have replied automatically, unless the steps leave this node out.
    repliers: Option<BTreeSet<SocketAddr>>,
}

impl Narrator {
    pub(super) fn new(journal: Journal) -> Self {
        Self {
            journal,
            clock_offset: 0,
            wake: None,
            mono: 0,
            has_left: false,
            has_node: false,
            repliers: None,
        }
    }

    pub(super) fn note_request(&mut self, body: &Value) {
        let op = body["op"].as_str().unwrap_or_default();
        match (op, body["now"]["wall"].as_u64(), body["now"]["mono"].as_u64()) {
            ("create", Some(wall), Some(mono)) => self.note_start(&body["config"], wall, mono),
            (_, Some(wall), Some(mono)) => {
                self.note_clocks(wall, mono);
                self.note_call(op, body, wall);
            }
            ("decode" | "encode", ..) => {
                if !self.has_node {
                    self.journal.begin_anew(None);
                }
                let body = body.clone();
                self.journal.defer(move || codec_request(&body));
            }
            ("destroy", ..) => self.has_node = false,
            _ => {}
        }
    }

    pub(super) fn note_response(&mut self, response: &Value) {
        if let Some(wake) = response["wake"].as_u64() {
            self.wake = Some(wake);
        }
    }

    fn note_start(&mut self, config: &Value, wall: u64, mono: u64) {
        let clock_offset = i128::from(wall) - i128::from(mono);
        *self = Self { clock_offset, mono, has_node: true, ..Self::new(self.journal.clone()) };

        self.repliers = (!journal::is_unlisted()).then(BTreeSet::new);

        self.journal.begin_anew(Some(wall.saturating_sub(mono)));
        self.journal.set_time(mono);
        self.journal.note_setting(settings(config));
        self.journal.note_usual("the node starts, and gets a tick whenever a timer is due");
    }

    /// Notes a pause or a clock step, which show only in the clocks of the next request.
    fn note_clocks(&mut self, wall: u64, mono: u64) {
        // A timer that is due at once runs a millisecond later.
        let due = self.wake.take_if(|wake| (*wake).max(self.mono + 1) < mono);
        if let Some(due) = due
            && !self.has_left
        {
            self.journal.note(format!(
                "the node is paused until {mono} ms, so it gets no tick for its timer at {due} ms"
            ));
        }
        self.mono = mono;
        self.journal.set_time(mono);

        let clock_offset = i128::from(wall) - i128::from(mono);
        let step = clock_offset - std::mem::replace(&mut self.clock_offset, clock_offset);
        if step != 0 {
            self.journal.note(format!("the node's wall clock steps by {step:+} ms, to {wall}"));
        }
    }

    /// Shows the first automatic PONG of each peer, because that PONG can make the peer a member.
    fn note_automatic_reply(&mut self, from: SocketAddr, body: &Value) {
        if !self.repliers.as_mut().is_some_and(|repliers| repliers.insert(from)) {
            return;
        }

        let reply = oracle::decode(&sealed::readable(&bytes_of(body)));
        if reply.kind().is_pong() {
            let predicate = "gets a probe, and sends its first automatic PONG";
            journal::listed(|| self.journal.note_shared(&from.to_string(), predicate));
        }
    }

    fn note_call(&mut self, op: &str, body: &Value, wall: u64) {
        match op {
            "datagram" => {
                let Some(from) = body["from"].as_str().and_then(|text| text.parse().ok()) else {
                    return;
                };
                if journal::is_unlisted() {
                    return self.note_automatic_reply(from, body);
                }
                self.journal.note_input(|| Input { from, to: None, wall, bytes: bytes_of(body) });
            }
            "set" | "delete" | "keys" => {
                let body = body.clone();
                self.journal.defer(move || format!("the node {}", wording::command(&body)));
            }
            "stop" => self.journal.note("the node is told to stop".to_owned()),
            "leave" => {
                self.has_left = true;
                self.journal.note("the node is told to leave at once".to_owned());
            }
            _ => {}
        }
    }
}

fn bytes_of(body: &Value) -> Vec<u8> {
    hex::decode(body["datagram"].as_str().unwrap_or_default()).unwrap_or_default()
}

fn settings(config: &Value) -> Step {
    let [id, host, port] = IDENTITY.map(|name| &config[name]);
    let host = host.as_str().unwrap_or_default();
    let fields = config.as_object().into_iter().flatten();
    let others = fields.filter(|(name, _)| !IDENTITY.contains(&name.as_str()));
    let others =
        String::from_iter(others.map(|(name, value)| wording::setting(name, value) + ", "));

    let node = format!("the node {id} on {host}, port {port}");
    Step::setup(format!("{node}, has {others}and otherwise default settings"))
        .in_brief(format!("{node}, {others}").trim_end_matches(", "))
}

fn codec_request(body: &Value) -> String {
    let mut options = String::new();
    if let Some(keys) = body["keys"].as_str() {
        let keys = wording::key_file(keys);
        options += &format!(", with the key file {keys} and the wall clock {},", body["wall"]);
    }
    if body["legacy"] == true {
        options += ", which accepts version 0,";
    }

    if body["op"] == "encode" {
        format!("the encoder{options} gets the message {}", body["message"])
    } else {
        format!(
            "the decoder{options} gets {}",
            values::datagram(&bytes_of(body), body["keys"].as_str(), None)
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn sentences(requests: &[Value]) -> Vec<String> {
        let journal = Journal::in_virtual_time();
        let mut narrator = Narrator::new(journal.clone());
        for request in requests {
            narrator.note_request(request);
            let next_round = request["now"]["mono"].as_u64().unwrap_or_default() + 1_000;
            narrator.note_response(&json!({"wake": next_round}));
        }
        journal.trace().steps.into_iter().map(|step| step.text).collect()
    }

    #[test]
    fn settings_writes_clock_steps_and_pauses_become_steps_but_ticks_do_not() {
        let config = json!({"nodeId": "iut", "host": "127.0.0.1", "port": 9000, "fanout": 1});
        let sentences = sentences(&[
            json!({"op": "create", "now": {"wall": 5_000, "mono": 0}, "config": config}),
            json!({"op": "tick", "now": {"wall": 6_000, "mono": 1_000}}),
            json!({"op": "set", "now": {"wall": 5_900, "mono": 1_000}, "key": "k", "value": 1}),
            json!({"op": "tick", "now": {"wall": 8_900, "mono": 4_000}}),
        ]);

        assert!(sentences[1].contains("has fanout 1, and otherwise default"), "{sentences:?}");
        let expected = [
            "the node's wall clock steps by -100 ms, to 5900",
            r#"the node writes "k" = 1"#,
            "the node is paused until 4000 ms, so it gets no tick for its timer at 2000 ms",
        ];
        assert_eq!(sentences[3..], expected);
    }

    #[test]
    fn only_the_last_request_to_the_codec_is_shown() {
        let decode = |datagram| json!({"op": "decode", "datagram": datagram});
        let sentences = sentences(&[decode("00"), decode("ff02")]);
        assert!(sentences[0].contains("earlier requests"), "{sentences:?}");
        assert_eq!(sentences[1..], ["the decoder gets 2 bytes, in hex: ff02"]);
    }
}
