//! Draws what messages and local writes contain: heartbeats, leases, oddities, entries and values.

use rand::seq::IndexedRandom;
use serde_json::{Map, Value, json};

use super::{ABSENT_WRITER, Generator, STRANGERS, TENTH_OF_A_SECOND, nested};
use crate::oracle::model::Time;
use crate::sequences::sequence::{
    Body, EntryKind, Heartbeat, LeaseItem, Moment, Oddity, SymbolicEntry,
};
use crate::spec::limits::{ENTRY, VALUE_DEPTH};

impl Generator {
    pub(super) fn heartbeats(&mut self) -> Vec<Heartbeat> {
        let count = self.below(4);
        (0..count).map(|_| self.heartbeat()).collect()
    }

    /// Draws a heartbeat, usually about a peer, whose age is often near a timeout.
    pub(super) fn heartbeat(&mut self) -> Heartbeat {
        let peer = self.chance(0.9).then(|| self.below(self.members + STRANGERS));

        let timeout = pick!(self; self.suspect_timeout, self.suspect_timeout, self.failure_timeout);
        let limit = timeout / TENTH_OF_A_SECOND;
        let age = pick!(self; 1, 1, 2, 5, 15, 80, self.around(limit), self.around(limit));

        let is_zero = self.chance(self.oddity_rate / 4.0);
        Heartbeat { peer, age: if is_zero { 0 } else { age } }
    }

    /// The items of `leases`, which most messages lack.
    pub(super) fn lease_items(&mut self, body: &Body) -> Vec<LeaseItem> {
        let may_have_leases =
            matches!(body, Body::Gossip | Body::Probe | Body::Pong { .. } | Body::Response { .. });
        let has_leases = may_have_leases && self.chance(self.lease_rate * 0.3);
        let count = pick!(self; 1, 2);
        if !has_leases {
            return Vec::new();
        }

        (0..count).map(|_| self.lease_item()).collect()
    }

    fn lease_item(&mut self) -> LeaseItem {
        let writer =
            pick!(self; self.id(), self.id(), ABSENT_WRITER.to_owned(), self.node_id.clone());
        let cutoff = pick!(self;
            Moment::Zero,
            Moment::NodeStart,
            Moment::Now,
            Moment::WriterStart,
            Moment::AfterRegistration(pick!(self; -1, 0, 1)),
            Moment::AfterRegistration(pick!(self; 0, 1)),
        );
        let time = self.interval * pick!(self; 0, 1, 4, 4, 99, -1);
        LeaseItem { writer, time, cutoff }
    }

    pub(super) fn oddity(&mut self) -> Oddity {
        let field = |name: &str, value: Value| Oddity::Field(name.to_owned(), value);
        pick!(self;
            Oddity::OtherPort, Oddity::OtherPort, Oddity::OtherPort, Oddity::OtherPort,
            Oddity::SourceOf(self.peer()),
            Oddity::RunOf(self.peer()),
            Oddity::AddressOf(self.chance(0.7).then(|| self.peer())),
            Oddity::Delayed(700),
            Oddity::Delayed(pick!(self; 300, 3 * self.interval, -self.interval, -2 * self.skew)),
            Oddity::Updated(pick!(self; -1, 1)),
            field("senderId", json!(self.id())),
            pick!(self;
                field("run", Value::Null),
                field("run", json!("some-other-run")),
                field("lease", json!(5_000)),
            ),
            pick!(self;
                field("cluster", json!("x")),
                field("protocolVersion", json!(2)),
                field("updated", json!(-1)),
                field("leases", self.malformed_leases()),
            ),
        )
    }

    fn malformed_leases(&mut self) -> Value {
        pick!(self; json!(1), json!([]), json!({"p": null}), json!({"p": "ab"}), json!({"p": [1]}))
    }

    /// Some entries with this probability, and otherwise none.
    pub(super) fn entries(&mut self, probability: f64) -> Vec<SymbolicEntry> {
        let has_entries = self.chance(probability);
        let usual_count = pick!(self; 1, 1, 1, 2, 3);
        if !has_entries {
            return Vec::new();
        }

        let count = if self.has_large_values { 2 * usual_count } else { usual_count };
        (0..count).map(|_| self.entry()).collect()
    }

    pub(super) fn entry(&mut self) -> SymbolicEntry {
        let dated = self.date();
        let overrides = self.overrides();
        let kind = match self.kinds.choose(&mut self.random).copied() {
            Some(_) if self.chance(0.05) => EntryKind::Echo,
            Some(kind) => kind,
            None => EntryKind::Echo,
        };

        SymbolicEntry {
            key: self.key(),
            kind,
            writer: self.writers.choose(&mut self.random).cloned().flatten(),
            value: self.value(),
            dated,
            overrides,
            size: self.chance(0.04).then(|| self.around(ENTRY.most) as u16),
        }
    }

    /// The timestamp of an entry, as an offset from a moment.
    fn date(&mut self) -> (Time, Moment) {
        use Moment::{Held, NodeStart, Now, OtherKey, WriterStart};

        let Self { interval, skew, retention, .. } = *self;
        pick!(self;
            // Recent.
            (0, Now), (0, Now), (0, Now),
            (pick!(self; -interval, 2 * interval), Now),
            // Tied with another entry, or nearly so.
            (0, Held), (1, Held), (-1, Held),
            (pick!(self; 0, self.around(0)), OtherKey),
            // Near the start of a node.
            (self.around(0), WriterStart), (-3 * interval, WriterStart),
            (self.around(0), NodeStart),
            // Near `maxFutureSkew` or beyond it.
            (pick!(self; skew - 1, skew, skew + 1, skew - interval, 3 * skew), Now),
            // About `tombstoneRetention` old.
            (pick!(self; 1 - retention, -retention, -retention - 1, interval - retention), Now),
        )
    }

    /// Fields that make an entry unusual or invalid. Most entries have none.
    fn overrides(&mut self) -> Map<String, Value> {
        if !self.chance(self.oddity_rate / 3.0) {
            return Map::new();
        }

        let overrides = pick!(self;
            json!({"timestamp": "1"}),
            json!({"deleted": true, "value": 0}),
            json!({"deleted": true, "registered": true, "value": null}),
            json!({"value": "x".repeat(ENTRY.size())}),
            json!({"extra": 1}),
            json!({"deleted": null}),
            json!({"sourceNode": ""}),
            json!({"registered": 1}),
        );
        overrides.as_object().cloned().unwrap_or_default()
    }

    pub(super) fn value(&mut self) -> Value {
        if self.has_large_values && self.chance(0.8) {
            let length = pick!(self; 300, 500);
            return json!(self.letters(length));
        }

        match self.below(40) {
            0 => nested(VALUE_DEPTH.size()),
            1..16 => self.unusual_value(2),
            _ => json!(self.below(9)),
        }
    }

    /// A value whose canonical form is easy to get wrong.
    pub(super) fn unusual_value(&mut self, depth: usize) -> Value {
        const NAMES: [&str; 10] =
            ["", "10", "9", "a", "B", "\u{ffff}", "😀", "__proto__", "toJSON", "value"];

        let count = self.below(4);
        // The first three forms do not nest.
        let forms = if depth == 0 { 3 } else { 6 };
        match self.below(forms) {
            0 => pick!(self; Value::Null, json!(true), json!(false), json!(0), json!("")),
            1 => json!(pick!(self;
                -0.0, 50.0, 1.5, 1e21, 1e20, 1e-7, 1e-6, -1.25e-9, 5e-324, 9_007_199_254_740_991.0
            )),
            2 => json!(pick!(self; "é\u{2028}", "\"\\/", "\n\u{8}\u{1f}\u{7f}", "<&>", "\0", "😀")),
            3 => (0..count).map(|_| self.unusual_value(depth - 1)).collect(),
            _ => (0..count)
                .map(|_| (NAMES[self.below(NAMES.len())], self.unusual_value(depth - 1)))
                .collect(),
        }
    }
}
