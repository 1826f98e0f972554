//! Draws the list of actions of a small sequence: an opening, a random mix of single actions and
//! motifs, and sometimes a stop before the node leaves.

use rand::seq::IndexedRandom;

use super::{Generator, Odds, Theme};
use crate::sequences::sequence::{Action, Body};
use crate::spec::limits::WRITES_PER_ROUND;

/// Makes one kind of action.
#[derive(Clone, Copy)]
struct Maker {
    weight: u32,
    /// Whether a sequence can leave this kind of action out.
    is_optional: bool,
    make: fn(&mut Generator) -> Action,
}

impl Maker {
    const fn always(weight: u32, make: fn(&mut Generator) -> Action) -> Self {
        Self { weight, is_optional: false, make }
    }

    const fn optional(weight: u32, make: fn(&mut Generator) -> Action) -> Self {
        Self { weight, is_optional: true, make }
    }
}

const ORDINARY_MAKERS: &[Maker] = &[
    Maker::always(4, |it| Action::Join { peer: it.peer() }),
    Maker::always(10, Generator::gossip),
    Maker::always(10, Generator::wait),
    Maker::optional(4, Generator::restart),
    Maker::optional(3, |it| Action::Crash { peer: it.peer() }),
    Maker::optional(2, |it| Action::Depart { peer: it.peer() }),
    Maker::optional(1, Generator::membership),
    Maker::optional(2, |it| Action::Mute { peer: it.peer(), is_muted: it.chance(0.7) }),
    Maker::optional(6, Generator::probe),
    Maker::optional(2, Generator::ping),
    Maker::optional(4, Generator::pong),
    Maker::optional(6, Generator::request),
    Maker::optional(6, Generator::response),
    Maker::optional(1, |it| Action::Replay { ago: pick!(it; 0, 1, 3, it.below(30)) }),
    Maker::optional(6, Generator::set),
    Maker::optional(3, |it| Action::Delete { key: it.key() }),
    Maker::optional(3, Generator::long_wait),
    Maker::optional(1, Generator::burst_or_set),
];

/// Only half of the sequences use these makers, which disturb the node's clocks.
const CLOCK_MAKERS: &[Maker] =
    &[Maker::optional(1, Generator::pause), Maker::optional(2, Generator::step_clock)];

impl Generator {
    pub(super) fn actions(&mut self) -> Vec<Action> {
        let makers = self.weighted_makers();
        let mut actions = self.opening();

        // Some nodes are stopped while they are still joining.
        if self.chance(0.06) {
            actions.extend(self.ending());
            actions.push(Action::Leave);
            return actions;
        }

        for peer in 0..self.members {
            if self.chance(0.8) {
                actions.push(Action::Join { peer });
            }
        }

        let length = actions.len() + pick!(self; 25, 45, 65);
        let motif_probability = if self.theme == Theme::None { 0.07 } else { 0.18 };
        while actions.len() < length {
            if self.chance(motif_probability) {
                self.append_motif(&mut actions);
            }
            if let Ok(maker) = makers.choose_weighted(&mut self.random, |maker| maker.weight) {
                actions.push((maker.make)(self));
            }
        }

        if self.chance(0.5) {
            actions.extend(self.ending());
        }
        actions.push(Action::Leave);
        actions
    }

    /// The makers of this sequence, with its own weights.
    fn weighted_makers(&mut self) -> Vec<Maker> {
        let mut makers = ORDINARY_MAKERS.to_vec();
        if self.chance(0.5) {
            makers.extend(CLOCK_MAKERS);
        }

        for maker in &mut makers {
            let factor =
                if maker.is_optional { pick!(self; 0, 1, 1, 3) } else { pick!(self; 1, 1, 2) };
            maker.weight *= factor;
        }
        makers
    }

    fn append_motif(&mut self, actions: &mut Vec<Action>) {
        let motif = self.motif();

        // A node can handle an event correctly once, and keep state that breaks the next.
        let repetitions = pick!(self; 1, 1, 1, 1, 2);
        for _ in 0..repetitions {
            for action in &motif {
                // Other actions can disturb a motif, and can also take the place of a part of it.
                if self.chance(0.93) {
                    actions.push(action.clone());
                }
            }
        }
    }

    fn membership(&mut self) -> Action {
        self.message(Body::Membership, Odds { entries: 0.0, heartbeats: 0.0 })
    }

    fn probe(&mut self) -> Action {
        self.message(Body::Probe, Odds { entries: 0.2, heartbeats: 0.6 })
    }

    fn ping(&mut self) -> Action {
        self.message(Body::Ping, Odds { entries: self.oddity_rate, heartbeats: self.oddity_rate })
    }

    fn long_wait(&mut self) -> Action {
        let quarters = pick!(self; 8, 12, 15, 26);
        Action::Wait { ms: self.interval * quarters / 4 }
    }

    fn burst_or_set(&mut self) -> Action {
        if self.chance(0.1) {
            Action::Burst { count: WRITES_PER_ROUND.size() + 1 }
        } else {
            self.set()
        }
    }

    fn pause(&mut self) -> Action {
        let interval = self.interval;
        let ms = pick!(self; self.around(interval), interval * pick!(self; 3, 6, 16, 50) / 2);
        Action::Pause { ms, ticks: self.chance(0.6) }
    }
}
