//! Checks a step's expectations about the datagrams that the node sends.

use std::ops::Range;

use serde_json::{Value, json};

use super::{Player, SLACK};
use crate::checks;
use crate::spec::fixtures::Expect;
use crate::spec::message::without;
use crate::udp::timeline::reading::{self, Subject};
use crate::udp::timeline::stage::HANDLING;
use crate::verdict::CaseError;
use crate::virtual_time::{SentDatagram, Sighting, check_sent, flattened};

/// The edge of a window.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    /// How many datagrams the stage had seen.
    pub(super) place: usize,
    /// The time of the script.
    pub(super) time: u64,
}

/// The datagrams that the patterns of one step are about.
pub(super) struct Window {
    pub(super) step: usize,
    expect: Expect,
    /// The places among the datagrams that the stage has seen.
    places: Range<usize>,
    /// The times of the script.
    pub(super) times: Range<u64>,
}

impl Window {
    pub(super) fn between(step: usize, expect: Expect, start: Mark, end: Mark) -> Self {
        Self { step, expect, places: start.place..end.place, times: start.time..end.time }
    }
}

impl Player<'_> {
    pub(super) fn add_window(&mut self, expect: Expect, start: Mark, end: Mark) {
        let has_patterns = !expect.sent.is_empty() || !expect.not_sent.is_empty();
        if self.step >= self.first_read && has_patterns {
            self.windows.push(Window::between(self.step, expect, start, end));
        }
    }

    /// A question cannot tell a DEAD member from an unverified one, but only the unverified member
    /// gets GOSSIPs (MGP1-LIV-012).
    pub(super) fn watch_dead_members(&mut self, expect: &Expect) {
        let is_hidden = |address| {
            self.stage.uncertain_peers.contains(address)
                && self.stage.peers.get(*address).is_some_and(|peer| !peer.answers)
        };
        let expectations = reading::expectations(expect);
        let unwanted = expectations.iter().filter_map(|(subject, wanted)| match subject {
            Subject::Member(address)
                if (wanted.is_null() || wanted["state"] == "DEAD") && is_hidden(address) =>
            {
                Some(json!({"to": address, "message": {"type": "GOSSIP"}}))
            }
            _ => None,
        });
        let not_sent = Vec::from_iter(unwanted);
        if not_sent.is_empty() {
            return;
        }

        let time = self.checked.time + 3 * self.stage.layout.tick + SLACK + self.slack_after();
        self.stage.wait_until(time);
        let end = Mark { place: self.stage.seen.len(), time };
        self.add_window(Expect { not_sent, ..Expect::default() }, self.checked, end);
    }

    /// Checks and removes the windows to which no further datagram can belong.
    pub(super) fn check_windows(&mut self) -> Result<(), CaseError> {
        if self.stage.clock().is_late() {
            return Ok(());
        }

        let now = self.stage.clock().planned();
        let slack = self.slack_after() + HANDLING;
        let closed =
            Vec::from_iter(self.windows.extract_if(.., |window| window.times.end + slack <= now));

        for window in closed {
            self.checks += 1;
            if let Err(error) = self.check_window(&window) {
                self.step = window.step;
                self.failed_window = Some(window.times.clone());
                return Err(
                    error.map_actual(|actual| format!("{actual}{}", self.nearest_miss(&window)))
                );
            }
        }
        Ok(())
    }

    /// A timer's datagram near an edge of the window may count or not.
    pub(super) fn check_window(&self, window: &Window) -> Result<(), CaseError> {
        let Window { step, expect, places, times } = window;
        let after = self.slack_after();
        let surely = times.start + after..times.end.saturating_sub(SLACK);
        let possibly = times.start.saturating_sub(SLACK)..=times.end + after;

        let mut sightings = Vec::new();
        for (place, seen) in self.stage.seen.iter().enumerate() {
            let datagram = &seen.datagram;
            let is_inside = places.contains(&place);
            let is_certain = is_inside && (seen.is_reaction || surely.contains(&datagram.at));
            let is_possible = is_inside || (!seen.is_reaction && possibly.contains(&datagram.at));
            if is_possible {
                sightings.push(Sighting {
                    datagram,
                    readings: readings(datagram, after),
                    is_certain,
                });
            }
        }

        // A timeline over UDP checks only a part of its requirement, so it earns no credit.
        let (result, _credit) = checks::record(|| {
            check_sent(self.requirement_of(*step), expect, &sightings, &Value::Null)
        });
        result
    }

    /// Says when the node last sent an expected datagram before the end of a window that has failed.
    fn nearest_miss(&self, window: &Window) -> String {
        let check = |pattern: &Value, places: Range<usize>, times: Range<u64>| {
            let expect = Expect { sent: vec![pattern.clone()], ..Expect::default() };
            self.check_window(&Window { step: window.step, expect, places, times }).is_ok()
        };
        let Window { expect, places, times, .. } = window;
        let missed =
            expect.sent.iter().find(|pattern| !check(pattern, places.clone(), times.clone()));
        let Some(missed) = missed else { return String::new() };
        let pattern = without(missed.clone(), "count");

        // With these times, only the datagram at the given place can match.
        let never = u64::MAX / 2..u64::MAX / 2;
        let last = (0..places.end).rfind(|place| check(&pattern, *place..place + 1, never.clone()));
        last.map_or_else(String::new, |place| {
            format!("; the last match was sent at {} ms", self.stage.seen[place].datagram.at)
        })
    }
}

/// Returns a datagram, followed by copies whose ages and countdowns differ by up to `slack`.
fn readings(datagram: &SentDatagram, slack: u64) -> Vec<Value> {
    let exact = flattened(datagram);
    let shifted = |by: i64| {
        let mut reading = exact.clone();
        let shift = |value: &mut Value, by: i64| {
            *value = json!(value.as_u64().unwrap_or_default().saturating_add_signed(by))
        };
        if let Some(Value::Object(ages)) = reading.pointer_mut("/data/heartbeats") {
            ages.values_mut().for_each(|age| shift(age, by / 100));
        }
        if let Some(Value::Object(items)) = reading.get_mut("leases") {
            items.values_mut().filter_map(|item| item.get_mut(0)).for_each(|time| shift(time, by));
        }
        reading
    };

    let mut readings = vec![shifted(0)];
    for tenths in 1..=slack.div_ceil(100).cast_signed() {
        readings.push(shifted(-100 * tenths));
        readings.push(shifted(100 * tenths));
    }
    readings
}
