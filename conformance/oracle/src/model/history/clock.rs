//! The order of the datagrams, and the time for which the node's timers have been running.

use crate::model::time::Time;

/// How long a node may take from building a message to dating it, or from reading a datagram to
/// applying it, before the checks that prove nothing suspect the node.
pub(super) const HANDLING: Time = 400;

/// When the suite noted a datagram. No two datagrams have the same moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment {
    pub wall: Time,
    serial: u64,
}

impl Moment {
    pub fn at(wall: Time) -> Self {
        Self { wall, serial: 0 }
    }
}

/// Orders the datagrams of one node, and measures by its probes for how long it has been running.
#[derive(Debug, Clone)]
pub(super) struct NodeClock {
    last: Moment,
    /// The node's `gossipInterval`, if its timing is known.
    interval: Option<Time>,
    /// In the order of their `timestamp`s.
    probes: Vec<ProbeTime>,
}

/// When the node sent a probe.
#[derive(Debug, Clone, Copy, Default)]
struct ProbeTime {
    timestamp: Time,
    /// For how long the node's timers had been running by then.
    running: Time,
}

impl NodeClock {
    pub fn new(interval: Option<Time>) -> Self {
        Self { last: Moment::default(), interval, probes: Vec::new() }
    }

    pub fn knows_timing(&self) -> bool {
        self.interval.is_some()
    }

    /// Returns a moment after all earlier ones, even if the wall clock has gone back.
    pub fn next(&mut self, wall: Time) -> Moment {
        self.last = Moment { wall: wall.max(self.last.wall), serial: self.last.serial + 1 };
        self.last
    }

    /// Counts the time since the node's previous probe as running time. A gap that is too long for
    /// MGP1-DIS-001 may be a pause (MGP1-LIV-013), and does not count.
    pub fn note_probe(&mut self, timestamp: Time) {
        let last = self.probes.last().copied().unwrap_or_default();
        let gap = timestamp - last.timestamp;
        if gap <= 0 {
            return;
        }

        let was_running = self.interval.is_some_and(|interval| gap <= interval + interval / 8);
        let running = if was_running { last.running + gap } else { last.running };
        self.probes.push(ProbeTime { timestamp, running });
    }

    /// Whether the node has run for clearly more than `timeout` between two times.
    pub fn has_run(&self, since: Time, until: Time, timeout: Time) -> bool {
        let Some(interval) = self.interval else { return false };
        let place = |time| self.probes.partition_point(|probe| probe.timestamp <= time);
        let Some([first, .., last]) = self.probes.get(place(since)..place(until)) else {
            return false;
        };

        let margin = timeout / 8 + 2 * interval + HANDLING;
        last.running - first.running > timeout + margin
    }
}
