//! The node itself: its settings, its two clocks, and its pauses.

use std::rc::Rc;

use crate::model::config::Config;
use crate::model::freedoms::{PAUSE_BEFORE_SIGN, PAUSE_LENGTH, SHORT_PAUSE};
use crate::model::observation::{Input, Response};
use crate::model::stored::Stored;
use crate::model::time::{NEVER, Span, Time};
use crate::store::Entry;

#[derive(Clone)]
pub struct Me {
    config: Rc<Config>,
    run: Option<String>,
    /// The monotonic time of the current step.
    now: Time,
    /// The wall clock of the current step.
    wall: Time,
    /// The monotonic time of the node's start.
    started: Time,
    /// The wall clock of the node's start.
    updated: Time,
    /// When the wall clock was last set back.
    set_back: Time,
    /// When the node wants its next tick.
    wake: Time,
    last_tick: Time,
    /// The greatest possible length of the latest pause, or 0 once the node has had a tick since.
    pause: Time,
    /// The earliest start and the end of each pause.
    pauses: Vec<(Time, Time)>,
    /// When the last pause ended that the node had to notice.
    last_long_pause: Time,
}

impl Me {
    pub fn new(config: Config, (now, wall): (Time, Time)) -> Self {
        Self {
            config: config.into(),
            run: None,
            now,
            wall,
            started: now,
            updated: wall,
            set_back: NEVER,
            wake: now,
            last_tick: now,
            pause: 0,
            pauses: Vec::new(),
            last_long_pause: NEVER,
        }
    }

    pub fn config(&self) -> &Config {
        &self.config
    }

    /// From now on, expects the behavior of a node without the profile `networks`.
    pub fn drop_networks(&mut self) {
        Rc::make_mut(&mut self.config).implements.networks = false;
    }

    /// The `run` in the node's last message.
    pub fn run(&self) -> Option<&String> {
        self.run.as_ref()
    }

    pub fn note_run(&mut self, run: Option<String>) {
        self.run = run;
    }

    pub fn now(&self) -> Time {
        self.now
    }

    pub fn wall(&self) -> Time {
        self.wall
    }

    pub fn started(&self) -> Time {
        self.started
    }

    pub fn updated(&self) -> Time {
        self.updated
    }

    pub fn set_clocks(&mut self, (now, wall): (Time, Time)) {
        if wall - self.wall < now - self.now {
            self.set_back = now;
        }
        self.now = now;
        self.wall = wall;
    }

    /// Whether the wall clock was set back so recently that the node may notice it only now.
    pub fn was_just_set_back(&self) -> bool {
        self.is_since_last_tick(self.set_back)
    }

    pub fn is_future(&self, timestamp: Time) -> bool {
        self.config.is_future(timestamp, self.wall)
    }

    pub fn is_expired(&self, entry: &Stored) -> bool {
        self.config.is_expired(entry, self.wall)
    }

    pub fn is_writer_of(&self, entry: &Stored) -> bool {
        entry.source_node == self.config.id
    }

    /// Returns the entry that the node creates (WRITE) if it writes the value and flags of `like`
    /// to a key for which it holds `held`.
    pub fn write(&self, key: &str, held: Option<&Stored>, like: &Entry) -> Stored {
        let held = held.map(Stored::time).filter(|time| !self.is_future(*time));
        let time = self.wall.max(held.map_or(NEVER, |time| time + 1));

        // MGP1-LEA-003 dates a registration no earlier than the node's start.
        let is_bounded =
            like.registered && self.config.implements.leases && !self.is_future(self.updated);
        self.write_dated(key, if is_bounded { time.max(self.updated) } else { time }, like)
    }

    /// An entry with the node's id and this `timestamp`, and with the value and the flags of
    /// `like`.
    pub fn write_dated(&self, key: &str, time: Time, like: &Entry) -> Stored {
        let timestamp = time.unsigned_abs();
        let source_node = self.config.id.clone();
        Stored::new(key, Entry { timestamp, source_node, ..like.clone() })
    }

    /// If this step comes after `wake`, returns the range of time that the node may exclude as a
    /// pause. The minimum is 0 if the node need not notice a pause. The node may notice one in this
    /// step, or only in its next tick.
    pub fn notice_pause(&mut self) -> Option<Span> {
        let lateness = self.now - self.wake;
        if self.is_paused() || lateness <= 0 {
            return None;
        }

        // The node may have asked to be woken for another timer, up to one tick before the timer by
        // which it measures pauses. It would then see a pause that is shorter by that much.
        let margin = PAUSE_LENGTH.allows(self.config.tick());
        let is_certain = lateness - margin > SHORT_PAUSE.allows(self.config.gossip_interval);
        let min = if is_certain { lateness - margin } else { 0 };
        let pause = Span { min, max: self.now - self.last_tick + margin };

        self.pause = pause.max;
        if is_certain {
            self.last_long_pause = self.now;
        }
        self.pauses.push((self.now - pause.max, self.now));
        Some(pause)
    }

    /// Whether the node has had no tick since a pause.
    pub fn is_paused(&self) -> bool {
        self.pause > 0
    }

    /// The greatest possible length of the pause since the last tick, or 0.
    pub fn pause(&self) -> Time {
        self.pause
    }

    /// When the last pause ended.
    pub fn resumed(&self) -> Time {
        self.pauses.last().map_or(NEVER, |(_, end)| *end)
    }

    pub fn last_long_pause(&self) -> Time {
        self.last_long_pause
    }

    /// A node does not count its own pauses as a member's silence, so it moves each sign of life
    /// forward. Returns the latest time to which the node can have moved this sign.
    pub fn with_pauses(&self, sign: Time) -> Time {
        let paused: Time =
            self.pauses.iter().map(|(start, end)| (end - sign.max(*start)).max(0)).sum();
        self.now.min(sign + PAUSE_BEFORE_SIGN.allows(paused))
    }

    /// Whether the node may have had no tick since this time.
    pub fn is_since_last_tick(&self, time: Time) -> bool {
        self.now - time <= self.config.tick() + self.pause
    }

    pub fn is_tick_due(&self) -> bool {
        self.wake <= self.now
    }

    pub fn end_step(&mut self, input: &Input, response: &Response) {
        self.wake = response.wake.unwrap_or(self.wake).max(self.now);
        if matches!(input, Input::Tick) {
            self.last_tick = self.now;
            self.pause = 0;
        }
    }
}
