//! Minimizes a failing schedule.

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
        // Most events have nothing to do with the failure, so first remove them in large chunks.
        let mut size = self.scenario.events.len() / 2;
        while size > 0 {
            let mut start = 0;
            while start < self.scenario.events.len() && began.elapsed() < time {
                let mut smaller = self.scenario.clone();
                smaller.events.drain(start..(start + size).min(smaller.events.len()));
                if !(has_right_clocks(&smaller) && self.adopt_if_failing(adapter, smaller)) {
                    start += size;
                }
            }
            size /= 2;
        }
        // Then try each small simplification in turn, until a whole pass finds none.
        let (mut index, mut has_improved) = (0, false);
        while began.elapsed() < time {
            let Some(smaller) = simpler(&self.scenario).into_iter().nth(index) else {
                if !std::mem::take(&mut has_improved) {
                    break;
                }
                index = 0;
                continue;
            };
            let mut seeds = std::iter::once(smaller.seed).chain(1..SEEDS);
            if seeds
                .any(|seed| self.adopt_if_failing(adapter, Scenario { seed, ..smaller.clone() }))
            {
                has_improved = true;
            } else {
                index += 1;
            }
        }
    }

    fn adopt_if_failing(&mut self, adapter: &mut dyn Adapter, scenario: Scenario) -> bool {
        match first_violation(&scenario.run(adapter)) {
            Ok(Some((invariant, violation)))
                if invariant == self.invariant
                    && violation.requirement == self.violation.requirement =>
            {
                (self.scenario, self.violation) = (scenario, violation);
                true
            }
            _ => false,
        }
    }
}

/// Whether all clocks are right in the end. Otherwise the nodes may be unable to converge.
fn has_right_clocks(of: &Scenario) -> bool {
    let steps = || of.events.iter().filter_map(|event| event.clock);
    (0..of.nodes).all(|node| {
        steps().filter(|step| step.node == node).map(|step| step.by_ms).sum::<i64>() == 0
    })
}

/// Schedules that are a little simpler.
fn simpler(of: &Scenario) -> Vec<Scenario> {
    let mut all = Vec::new();
    let mut add = |change: &dyn Fn(&mut Scenario)| {
        let mut smaller = of.clone();
        change(&mut smaller);
        if smaller != *of && smaller.check().is_ok() && has_right_clocks(&smaller) {
            all.push(smaller);
        }
    };
    for at in 0..of.events.len() {
        add(&|scenario| drop(scenario.events.remove(at)));
        // A clock that is never wrong needs no correction.
        if let Some(ClockStep { node, by_ms }) = of.events[at].clock {
            let is_correction = |event: &ScenarioEvent| {
                event.clock.is_some_and(|step| step.node == node && step.by_ms == -by_ms)
            };
            if let Some(end) = of.events.iter().skip(at + 1).position(is_correction) {
                add(&|scenario| {
                    scenario.events.remove(at + 1 + end);
                    scenario.events.remove(at);
                });
            }
        }
    }
    add(&|scenario| scenario.nodes = (scenario.nodes - 1).max(2));
    add(&|scenario| scenario.loss = 0.0);
    add(&|scenario| scenario.duplicate = 0.0);
    add(&|scenario| scenario.latency = Micros::millis(5));
    add(&|scenario| scenario.in_order = true);
    add(&|scenario| scenario.twins = false);
    add(&|scenario| scenario.lease = Micros::ZERO);
    add(&|scenario| scenario.state_dirs = false);
    add(&|scenario| scenario.encrypted = false);
    add(&|scenario| scenario.parameters.clear());
    let round = |time: Micros| {
        let step = [10_000_000, 1_000_000, 100_000].into_iter().find(|step| time.0 >= 2 * step);
        Micros(step.map_or(time.0, |step| time.0 / step * step))
    };
    let last =
        of.events.iter().map(|event| event.until.unwrap_or(event.at)).max().unwrap_or_default();
    add(&|scenario| scenario.duration = round(last + Micros::seconds(1)).min(scenario.duration));
    for at in 0..of.events.len() {
        add(&|scenario| scenario.events[at].new_address = false);
        add(&|scenario| scenario.events[at].at = round(scenario.events[at].at));
        add(&|scenario| scenario.events[at].until = scenario.events[at].until.map(round));
        add(&|scenario| {
            if let Some(Write { keys: Some(keys), .. }) = &mut scenario.events[at].write {
                *keys = *keys / 2 + 1;
            }
        });
        let Some(write) = &of.events[at].write else { continue };
        for value in write.value.iter().flat_map(simpler_values) {
            let write = Write { value: Some(value), ..write.clone() };
            add(&|scenario| scenario.events[at].write = Some(write.clone()));
        }
        if !is_plain(&write.key) {
            add(&|scenario| rename(scenario, &write.key));
        }
    }
    all
}

/// A small integer, and the parts of a value. A small integer itself has nothing simpler.
fn simpler_values(of: &Value) -> Vec<Value> {
    let parts = match of {
        Value::Number(number) if number.as_u64().is_some_and(|it| it < 1 << 31) => return vec![],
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
    let mut writes = Vec::from_iter(scenario.events.iter_mut().filter_map(|it| it.write.as_mut()));
    let mut names = (0..=writes.len()).map(|number| format!("key{number}"));
    let Some(new) = names.find(|name| writes.iter().all(|write| write.key != *name)) else {
        return;
    };
    for write in writes.iter_mut().filter(|write| write.key == old) {
        write.key.clone_from(&new);
    }
}
