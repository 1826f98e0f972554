//! Checks a step's expectations about the datagrams that the node sends.
//!
//! A step's *window* reaches from the end of the previous `expect` to the end of its own. A
//! reaction to an input belongs to the window in which it arrived. A timer can fire a little early
//! or late, so its datagram is *certain* only well inside the window, and *possible* near an edge.

use std::ops::Range;

use serde_json::{Value, json};

use super::{Player, SLACK};
use crate::checks;
use crate::spec::fixtures::Expect;
use crate::spec::message::without;
use crate::udp::timeline::peers::HANDLING;
use crate::udp::timeline::reading::{self, Subject};
use crate::verdict::CaseError;
use crate::virtual_time::{Claim, SentDatagram, Sighting, check_sent, flattened};

/// The unit of a heartbeat's age, in milliseconds.
const AGE_UNIT: i64 = 100;

/// The edge of a window.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    /// How many datagrams the player had seen.
    pub(super) place: usize,
    /// The time of the script.
    pub(super) time: u64,
    /// When the player really got there, which only reports use.
    pub(super) reached: u64,
}

/// The datagrams that the patterns of one step are about.
#[derive(Clone)]
pub(super) struct Window {
    pub(super) step: usize,
    expect: Expect,
    /// The places among the datagrams that the player has seen.
    places: Range<usize>,
    /// The times of the script.
    pub(super) times: Range<u64>,
    /// The times at which the player really reached the edges.
    period: Range<u64>,
}

impl Window {
    pub(super) fn between(step: usize, expect: Expect, start: Mark, end: Mark) -> Self {
        Self {
            step,
            expect,
            places: start.place..end.place,
            times: start.time..end.time,
            period: start.reached..end.reached,
        }
    }
}

impl Player<'_> {
    /// Returns an edge after all datagrams so far, for this time of the script.
    pub(super) fn mark(&self, time: u64) -> Mark {
        Mark { place: self.peers.seen.len(), time, reached: self.peers.now() }
    }

    pub(super) fn add_window(&mut self, expect: Expect, start: Mark, end: Mark) {
        let has_patterns = !expect.sent.is_empty() || !expect.not_sent.is_empty();
        if self.step >= self.first_checked_step && has_patterns {
            self.windows.push(Window::between(self.step, expect, start, end));
        }
    }

    /// Adds a window in which the members that should be DEAD must get no GOSSIP. A question cannot
    /// tell a DEAD member from an unverified one, but only the unverified member gets GOSSIPs
    /// (MGP1-LIV-012).
    pub(super) fn watch_dead_members(&mut self, expect: &Expect) {
        let is_hidden = |address| {
            self.peers.uncertain_peers.contains(address)
                && self.peers.scripted.get(*address).is_some_and(|peer| !peer.answers)
        };

        let mut not_sent = Vec::new();
        let expectations = reading::expectations(expect);
        for (subject, wanted) in &expectations {
            let Subject::Member(address) = subject else { continue };
            let should_be_gone = wanted.is_null() || wanted["state"] == "DEAD";
            if should_be_gone && is_hidden(address) {
                not_sent.push(json!({"to": address, "message": {"type": "GOSSIP"}}));
            }
        }
        if not_sent.is_empty() {
            return;
        }

        let time = self.checked.time + self.peers.setup.probe_gap() + SLACK + self.slack_after();
        self.peers.wait_until(time);
        let end = self.mark(time);
        self.add_window(Expect { not_sent, ..Expect::default() }, self.checked, end);
    }

    /// Checks and removes the windows to which no further datagram can belong.
    pub(super) fn check_windows(&mut self) -> Result<(), CaseError> {
        if self.peers.clock().is_late() {
            return Ok(());
        }

        let now = self.peers.clock().planned();
        let slack = self.slack_after() + HANDLING;
        let closed =
            Vec::from_iter(self.windows.extract_if(.., |window| window.times.end + slack <= now));

        for window in closed {
            self.checks += 1;
            if let Err(mut error) = self.check_window(&window) {
                self.step = window.step;
                self.failed_window = Some(window.period.clone());
                self.note_failed_window(&window, &mut error);
                return Err(
                    error.map_actual(|actual| format!("{actual}{}", self.nearest_miss(&window)))
                );
            }
            let claims = Claim::all(&window.expect);
            self.note_held(window.step, |claim| {
                is_about_datagrams(claim) && claims.contains(claim)
            });
        }
        Ok(())
    }

    /// Notes which patterns of a window have held, and which one has failed with `error`.
    fn note_failed_window(&mut self, window: &Window, error: &mut CaseError) {
        for claim in Claim::all(&window.expect) {
            let expect = match claim {
                Claim::Sent(wanted) => Expect { sent: vec![wanted.clone()], ..Expect::default() },
                Claim::NotSent(unwanted) => {
                    Expect { not_sent: vec![unwanted.clone()], ..Expect::default() }
                }
                _ => continue,
            };
            let alone = Window { expect, ..window.clone() };
            if self.check_window(&alone).is_err() {
                self.note_miss(window.period.end, error, |other| *other == claim);
                return;
            }
            self.note_held(window.step, |other| *other == claim);
        }
    }

    /// Matches a window's patterns against the node's datagrams.
    pub(super) fn check_window(&self, window: &Window) -> Result<(), CaseError> {
        let Window { step, expect, places, times, .. } = window;
        let after = self.slack_after();
        let surely = times.start + after..times.end.saturating_sub(SLACK);
        let possibly = times.start.saturating_sub(SLACK)..=times.end + after;

        let mut sightings = Vec::new();
        for (place, seen) in self.peers.seen.iter().enumerate() {
            let datagram = &seen.datagram;
            let is_inside = places.contains(&place);
            let is_certain = is_inside && (seen.is_reaction || surely.contains(&datagram.at));
            let is_possible = is_inside || (!seen.is_reaction && possibly.contains(&datagram.at));
            if is_possible {
                let readings = readings(datagram, after);
                sightings.push(Sighting { datagram, readings, is_certain });
            }
        }

        // A timeline over UDP checks only a part of its requirement, so it earns no credit.
        let (result, _credit) = checks::record(|| {
            check_sent(self.requirement_of(*step), expect, &sightings, &Value::Null)
        });
        result
    }

    /// Says when the node last sent an expected datagram before a window that has failed.
    fn nearest_miss(&self, window: &Window) -> String {
        let check = |pattern: &Value, places: Range<usize>, times: Range<u64>| {
            let expect = Expect { sent: vec![pattern.clone()], ..Expect::default() };
            self.check_window(&Window { expect, places, times, ..window.clone() }).is_ok()
        };
        let Window { expect, places, times, .. } = window;
        let missed =
            expect.sent.iter().find(|pattern| !check(pattern, places.clone(), times.clone()));
        let Some(missed) = missed else { return String::new() };
        let pattern = without(missed.clone(), "count");

        // With these times, only the datagram at the given place can match.
        let never = u64::MAX / 2..u64::MAX / 2;
        let last =
            (0..places.start).rfind(|place| check(&pattern, *place..place + 1, never.clone()));
        last.map_or_else(String::new, |place| {
            let at = self.peers.seen[place].datagram.at;
            format!("; the last match before that period was at {at} ms")
        })
    }
}

fn is_about_datagrams(claim: &Claim<'_>) -> bool {
    matches!(claim, Claim::Sent(_) | Claim::NotSent(_))
}

/// Returns a datagram, followed by copies whose ages and countdowns differ by up to `slack`.
fn readings(datagram: &SentDatagram, slack: u64) -> Vec<Value> {
    let exact = flattened(datagram);

    let mut readings = vec![shifted(&exact, 0)];
    for steps in 1..=slack.div_ceil(AGE_UNIT.cast_unsigned()).cast_signed() {
        readings.push(shifted(&exact, -steps * AGE_UNIT));
        readings.push(shifted(&exact, steps * AGE_UNIT));
    }
    readings
}

/// Returns a copy of a message whose heartbeats and leases are `millis` greater.
fn shifted(message: &Value, millis: i64) -> Value {
    let add = |value: &mut Value, amount: i64| {
        *value = json!(value.as_u64().unwrap_or_default().saturating_add_signed(amount));
    };

    let mut copy = message.clone();
    if let Some(Value::Object(heartbeats)) = copy.pointer_mut("/data/heartbeats") {
        for age in heartbeats.values_mut() {
            add(age, millis / AGE_UNIT);
        }
    }
    if let Some(Value::Object(leases)) = copy.get_mut("leases") {
        for time in leases.values_mut().filter_map(|item| item.get_mut(0)) {
            add(time, millis);
        }
    }
    copy
}
