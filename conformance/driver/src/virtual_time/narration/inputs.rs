//! The actions of one step, in the order in which they take effect.

use serde_json::{Value, json};

use super::Narrator;
use super::ranges::list;
use crate::notation::values;
use crate::spec::fixtures::{Arrival, LocalWrite, TimelineStep};
use crate::trace::{Moment, Step, StepKind};
use crate::virtual_time::config;

/// A message with more bytes of `data` states their number, because a failure may cut its line.
const LONG_DATA: usize = 300;

impl Narrator<'_> {
    /// Returns the actions of a step. `previous` is the time of the step before, and
    /// `calls` is how many datagrams, writes and orders to stop have reached the node.
    pub(super) fn inputs(&self, index: usize, previous: Moment, calls: usize) -> Vec<Step> {
        // Every field is named, so that a new field cannot be left out.
        let TimelineStep {
            at: _,
            paused,
            silence,
            speak,
            change,
            step_wall,
            receive,
            set,
            delete,
            stop,
            leave,
            requirement: _,
            within: _,
            expect: _,
        } = &self.steps()[index];

        let mut sentences = Vec::from_iter(paused.then(|| self.resumption(previous)));
        let falls_silent = if self.is_over_udp() {
            "stops answering; apart from the suite's reads, it sends only what a step lists"
        } else {
            "stops answering, and from now on sends only what a step lists"
        };
        sentences.extend(self.of_peers(silence, falls_silent));
        sentences.extend(self.of_peers(speak, "answers probes from now on"));
        for (address, fields) in change {
            let name = self.name(&address.to_string());
            sentences
                .push(format!("{name} now {}, and is otherwise unchanged", self.traits(fields)));
        }
        if *step_wall != 0 {
            sentences.push(format!(
                "the node's wall clock steps by {step_wall:+} ms; each peer's clock keeps its \
                 distance from the node's"
            ));
        }

        let mut commands = Vec::new();
        if !self.is_over_udp() {
            let step = |set| Step::action(format!("the node {}", write(set)));
            commands.extend(set.iter().map(|set| step(set).with_keys([&set.key])));
        }
        commands.extend(delete.iter().map(|it| {
            let text = format!("the node deletes {}", values::string(&it.key));
            Step::action(text).with_keys([&it.key])
        }));
        commands.extend(stop.then(|| Step::action(self.stop())));
        commands.extend(leave.then(|| Step::action(self.leave(index))));

        let arrivals = receive.iter().map(|arrival| self.arrival(arrival));
        let to_node = arrivals.chain(commands);
        sentences.into_iter().map(Step::action).chain(to_node.take(calls)).collect()
    }

    fn resumption(&self, previous: Moment) -> String {
        if self.is_over_udp() {
            format!("the node gets SIGCONT; it got SIGSTOP after the step at {previous}")
        } else {
            format!("the node runs its overdue timers; it was paused after the step at {previous}")
        }
    }

    fn stop(&self) -> String {
        let sentence = if self.is_over_udp() {
            "the node gets SIGTERM"
        } else {
            "the node is told to stop, as by SIGTERM, but not yet to send its leave message"
        };
        sentence.to_owned()
    }

    fn leave(&self, index: usize) -> String {
        let has_got_sigterm = self.steps()[..=index].iter().any(|step| step.stop);
        let sentence = match (self.is_over_udp(), has_got_sigterm) {
            (false, _) => "the node is told to send its leave message now",
            (true, false) => "the node gets SIGTERM, and the suite waits until it has left",
            (true, true) => "the suite waits until the node has left",
        };
        sentence.to_owned()
    }

    /// Says what the peers with these ids do.
    fn of_peers(&self, ids: &[String], action: &str) -> Option<String> {
        let name = |id: &String| match self.address_of(id) {
            Some(_) => id.clone(),
            None => format!("the first peer with the id {}", values::string(id)),
        };
        let each = if ids.len() == 1 { "" } else { "each of " };
        let names = list(&Vec::from_iter(ids.iter().map(name)));
        (!ids.is_empty()).then(|| format!("{each}{names} {action}"))
    }

    /// Returns the address of the peer that has this id as its [name](Self::name).
    fn address_of(&self, id: &str) -> Option<String> {
        let peer = self.script.peers.iter().find(|peer| peer.id == id)?;
        Some(peer.address.to_string()).filter(|address| self.name(address) == id)
    }

    fn arrival(&self, arrival: &Arrival) -> Step {
        let message = arrival.message.as_ref().unwrap_or(&Value::Null);
        let message_type = message["type"].as_str().map(str::to_owned);
        let kind = StepKind::Input { from: Some(arrival.from), message_type };
        Step::new(kind, self.sending(arrival)).with_entries_of(&message["data"])
    }

    fn sending(&self, arrival: &Arrival) -> String {
        let Arrival { from, message, datagram } = arrival;
        let timeline = self.script;
        let is_peer = timeline.peers.iter().any(|peer| peer.address == *from);
        let sender = self.name(&from.to_string());
        let stranger = if is_peer { "" } else { ", which is not a peer," };
        let sends = format!("{sender}{stranger} sends");

        let Some(message) = message else {
            let bytes = hex::decode(datagram.as_deref().unwrap_or_default()).unwrap_or_default();
            let keys = timeline.config.get("keys").and_then(Value::as_str);
            return format!("{sends} {}", values::datagram(&bytes, keys, Some(timeline.wall)));
        };

        let mut envelope = config(message.clone());
        let kind = envelope.remove("type").unwrap_or_default();
        let kind = kind.as_str().map_or_else(|| format!("the type {kind}"), str::to_owned);
        let data = envelope.remove("data").unwrap_or_else(|| json!({}));
        if !is_peer {
            envelope.entry("senderId").or_insert_with(|| json!("other"));
        }

        // The envelope comes first, because the data can be long.
        let mut details = Vec::new();
        if !envelope.is_empty() {
            details.push(format!("{} in its envelope", self.json(&envelope.into())));
        }
        details.extend(size_if_long(&data));
        let data = self.data(&data);
        match &details[..] {
            [] => format!("{sends} {kind} {data}"),
            _ => format!("{sends} {kind} with {}; data: {data}", details.join(" and ")),
        }
    }

    /// Returns the `data` of a message, with words for a reference to one of the node's probes.
    fn data(&self, data: &Value) -> String {
        let shown = self.json(data);
        let Some(reference) = data["pingId"].get("$pingId") else { return shown };

        let to = self.name(reference[0].as_str().unwrap_or_default());
        let probe = match reference[1].as_i64() {
            Some(-1) => "latest probe".to_owned(),
            _ => format!("probe number {}", reference[1]),
        };
        shown.replace(&self.json(&data["pingId"]), &format!("<from the node's {probe} to {to}>"))
    }
}

fn size_if_long(data: &Value) -> Option<String> {
    let size = data.to_string().len();
    (size > LONG_DATA).then(|| format!("{size} bytes of data"))
}

/// Completes the sentence "The node …".
pub(super) fn write(write: &LocalWrite) -> String {
    let LocalWrite { key, value, registered } = write;
    let verb = if *registered { "registers" } else { "writes" };
    format!("{verb} {} = {}", values::string(key), values::json(value, None))
}
