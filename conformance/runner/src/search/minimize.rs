//! Minimizes a failing schedule.
//!
//! A smaller schedule replaces the current one if it *fails in the same way*, which means that it
//! violates the same invariant and the same requirement.

use std::time::{Duration, Instant};

use serde_json::Value;
use simulation::time::Micros;

use super::{FailingSchedule, first_violation};
use crate::cluster::{ClockStep, Scenario, ScenarioEvent, Write};
use crate::implementation::Adapter;

/// A smaller schedule may need other random numbers to fail, so this many seeds are tried.
const SEEDS: u64 = 4;

impl FailingSchedule {
    /// Looks for the smallest schedule that fails in the same way, for at most this long.
    pub fn minimize(&mut self, adapter: &mut dyn Adapter, time: Duration) {
        let began = Instant::now();
        let has_time = || began.elapsed() < time;

        // Most events have nothing to do with the failure, so first remove them in large chunks.
        self.remove_chunks(adapter, has_time);
        self.simplify(adapter, has_time);
    }

    /// Tries to remove each half of the events, then each quarter, and so on down to single events.
    fn remove_chunks(&mut self, adapter: &mut dyn Adapter, has_time: impl Fn() -> bool) {
        let mut size = self.scenario.events.len() / 2;
        while size > 0 {
            let mut start = 0;
            while start < self.scenario.events.len() && has_time() {
                let mut smaller = self.scenario.clone();
                let end = (start + size).min(smaller.events.len());
                smaller.events.drain(start..end);

                let is_removed =
                    has_right_clocks(&smaller) && self.adopt_if_failing(adapter, smaller);
                if !is_removed {
                    start += size;
                }
            }
            size /= 2;
        }
    }

    /// Tries each small simplification in turn, until a whole pass finds none.
    fn simplify(&mut self, adapter: &mut dyn Adapter, has_time: impl Fn() -> bool) {
        let mut index = 0;
        let mut has_improved = false;
        while has_time() {
            match simpler(&self.scenario).into_iter().nth(index) {
                Some(smaller) => {
                    if self.adopt_with_any_seed(adapter, &smaller) {
                        has_improved = true;
                    } else {
                        index += 1;
                    }
                }
                None if has_improved => {
                    index = 0;
                    has_improved = false;
                }
                None => break,
            }
        }
    }

    /// Like [`Self::adopt_if_failing`], but also tries a few other random seeds.
    fn adopt_with_any_seed(&mut self, adapter: &mut dyn Adapter, scenario: &Scenario) -> bool {
        for seed in std::iter::once(scenario.seed).chain(1..SEEDS) {
            if self.adopt_if_failing(adapter, Scenario { seed, ..scenario.clone() }) {
                return true;
            }
        }
        false
    }

    /// Runs a schedule, and adopts it if it fails in the same way. Returns whether it does.
    fn adopt_if_failing(&mut self, adapter: &mut dyn Adapter, scenario: Scenario) -> bool {
        let Ok(Some((invariant, violation))) = first_violation(&scenario.run(adapter)) else {
            return false;
        };
        if invariant != self.invariant || violation.requirement != self.violation.requirement {
            return false;
        }

        self.scenario = scenario;
        self.violation = violation;
        true
    }
}

/// Whether all clocks are right in the end. Otherwise the nodes may be unable to converge.
fn has_right_clocks(scenario: &Scenario) -> bool {
    let steps = || scenario.events.iter().filter_map(|event| event.clock);
    (0..scenario.nodes).all(|node| {
        steps().filter(|step| step.node == node).map(|step| step.by_ms).sum::<i64>() == 0
    })
}

/// Returns schedules that are a little simpler, in the order in which to try them.
fn simpler(original: &Scenario) -> Vec<Scenario> {
    let mut candidates = Candidates { original, all: Vec::new() };
    for index in 0..original.events.len() {
        candidates.remove_event(index);
    }
    candidates.simplify_cluster();
    for index in 0..original.events.len() {
        candidates.simplify_event(index);
    }
    candidates.all
}

/// Collects schedules that each differ from the original by one change.
struct Candidates<'a> {
    original: &'a Scenario,
    all: Vec<Scenario>,
}

impl Candidates<'_> {
    /// Adds the changed schedule if it differs, is valid, and leaves all clocks right.
    fn add(&mut self, change: impl FnOnce(&mut Scenario)) {
        let mut smaller = self.original.clone();
        change(&mut smaller);
        if smaller != *self.original && smaller.check().is_ok() && has_right_clocks(&smaller) {
            self.all.push(smaller);
        }
    }

    fn remove_event(&mut self, index: usize) {
        self.add(|scenario| drop(scenario.events.remove(index)));

        // A clock that is never wrong needs no correction.
        let events = &self.original.events;
        let Some(ClockStep { node, by_ms }) = events[index].clock else { return };
        let is_correction = |event: &ScenarioEvent| {
            event.clock.is_some_and(|step| step.node == node && step.by_ms == -by_ms)
        };
        if let Some(distance) = events.iter().skip(index + 1).position(is_correction) {
            self.add(|scenario| {
                scenario.events.remove(index + 1 + distance);
                scenario.events.remove(index);
            });
        }
    }

    fn simplify_cluster(&mut self) {
        self.add(|scenario| scenario.nodes = (scenario.nodes - 1).max(2));
        self.add(|scenario| scenario.loss = 0.0);
        self.add(|scenario| scenario.duplicate = 0.0);
        self.add(|scenario| scenario.latency = Micros::millis(5));
        self.add(|scenario| scenario.in_order = true);
        self.add(|scenario| scenario.twins = false);
        self.add(|scenario| scenario.lease = Micros::ZERO);
        self.add(|scenario| scenario.state_dirs = false);
        self.add(|scenario| scenario.encrypted = false);
        self.add(|scenario| scenario.parameters.clear());

        let ends = self.original.events.iter().map(|event| event.until.unwrap_or(event.at));
        let shortest = round(ends.max().unwrap_or_default() + Micros::seconds(1));
        self.add(|scenario| scenario.duration = shortest.min(scenario.duration));
    }

    fn simplify_event(&mut self, index: usize) {
        let event = &self.original.events[index];
        self.add(|scenario| scenario.events[index].new_address = false);
        self.add(|scenario| scenario.events[index].at = round(event.at));
        self.add(|scenario| scenario.events[index].until = event.until.map(round));
        self.add(|scenario| {
            if let Some(Write { keys: Some(keys), .. }) = &mut scenario.events[index].write {
                *keys = *keys / 2 + 1;
            }
        });

        let Some(write) = &event.write else { return };
        for value in write.value.iter().flat_map(simpler_values) {
            let write = Write { value: Some(value), ..write.clone() };
            self.add(|scenario| scenario.events[index].write = Some(write));
        }
        if !is_plain(&write.key) {
            self.add(|scenario| rename(scenario, &write.key));
        }
    }
}

/// Rounds down to a multiple of 10 s, 1 s or 100 ms, whichever is the largest that fits twice.
fn round(time: Micros) -> Micros {
    let step = [10_000_000, 1_000_000, 100_000].into_iter().find(|step| time.0 >= 2 * step);
    Micros(step.map_or(time.0, |step| time.0 / step * step))
}

/// Returns 0 and the parts of a value. A small integer has nothing simpler.
fn simpler_values(value: &Value) -> Vec<Value> {
    let is_small_integer = value.as_u64().is_some_and(|number| number < 1 << 31);
    if is_small_integer {
        return Vec::new();
    }

    let parts = match value {
        Value::Array(items) => items.clone(),
        Value::Object(fields) => fields.values().cloned().collect(),
        _ => Vec::new(),
    };
    std::iter::once(Value::from(0)).chain(parts).collect()
}

fn is_plain(key: &str) -> bool {
    key.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}

/// Replaces a key in all writes with a plain key that the scenario does not use yet.
fn rename(scenario: &mut Scenario, old: &str) {
    let mut writes =
        Vec::from_iter(scenario.events.iter_mut().filter_map(|event| event.write.as_mut()));
    let mut names = (0..=writes.len()).map(|number| format!("key{number}"));
    let Some(new) = names.find(|name| writes.iter().all(|write| write.key != *name)) else {
        return;
    };

    for write in writes.iter_mut().filter(|write| write.key == old) {
        write.key.clone_from(&new);
    }
}
