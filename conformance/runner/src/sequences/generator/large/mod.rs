//! Generates a large sequence, in which counts, lengths and durations are drawn on a log scale.
//!
//! The model reads the node's whole state after every request, so a sequence that is large in every
//! way would take minutes. Each sequence therefore has one of the [`shapes`], which says what is
//! large and which [`episodes`] happen. The actions of small sequences come between the episodes.

mod episodes;
mod shapes;
#[cfg(test)]
mod tests;
mod world;

use rand::RngExt;
use rand::seq::SliceRandom;

use self::shapes::{SHAPES, Shape};
use super::Generator;
use crate::oracle::model::Time;
use crate::sequences::sequence::{Action, Sequence};

/// The random seeds below this number give each shape once, at its greatest size.
pub(in crate::sequences) const FIXED_SEEDS: u64 = SHAPES.len() as u64;

/// Enough for the longest wait of a node that ticks a few times per `gossipInterval`.
/// A wait ends after this many ticks, so a node that ticks at a fixed rate does not reach the
/// longest timeouts.
const MAX_TICKS: usize = 200;

/// How much of its shape a sequence fills.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// All of it, because a bug that shows at some size usually shows at every greater size.
    Full,
    /// Each size is drawn up to the shape's size, and the episodes are shuffled.
    Random,
}

/// The generator of one large sequence.
struct Large {
    /// Holds the random numbers, timeouts, ids and keys, and makes the ordinary actions.
    base: Generator,
    shape: &'static Shape,
    extent: Extent,
    /// The number of peers that do not join at the start. They follow the members.
    strangers: usize,
    sync_interval: Time,
    dead_retention: Time,
    /// The longest lease of a peer.
    lease: Time,
    actions: Vec<Action>,
}

/// Generates the large sequence that has this random seed.
pub(in crate::sequences) fn generate(seed: u64) -> Sequence {
    let round = seed / FIXED_SEEDS;
    let place = seed % FIXED_SEEDS;
    let mut large = Large {
        base: Generator::new(seed),
        shape: &SHAPES[place as usize],
        extent: if round.is_multiple_of(4) { Extent::Full } else { Extent::Random },
        strangers: 0,
        sync_interval: 0,
        dead_retention: 0,
        lease: 0,
        actions: Vec::new(),
    };

    large.draw_timeouts();
    large.draw_names();
    let peers = large.peers();
    let config = large.config(seed, &peers);
    let actions = large.actions();
    Sequence { config, peers, actions, max_ticks: Some(MAX_TICKS), may_be_refused: false }
}

impl Large {
    /// Draws a number from 1 to `most`. Each power of two is as likely as the next. It uses no
    /// floating point, whose rounding could give another sequence on another platform.
    fn log_scale(&mut self, most: u64) -> u64 {
        let least = 1 << self.base.random.random_range(0..=most.max(1).ilog2());
        self.base.random.random_range(least..2 * least).min(most)
    }

    /// Draws any count or length up to `most`, and often `most` itself.
    fn up_to(&mut self, most: usize) -> usize {
        if self.base.chance(0.25) { most } else { self.log_scale(most as u64) as usize }
    }

    /// Draws a count or length that is `most` in a sequence of full extent.
    fn size(&mut self, most: usize) -> usize {
        match self.extent {
            Extent::Full => most,
            Extent::Random => self.up_to(most),
        }
    }

    /// Draws a time of up to `most` on a log scale.
    fn duration(&mut self, most: Time) -> Time {
        self.log_scale(most.unsigned_abs()).cast_signed()
    }

    /// The member that sends the large messages. No ordinary action disturbs it, so that the node
    /// does not ignore them.
    fn informant(&self) -> usize {
        self.base.members + self.strangers
    }

    fn actions(mut self) -> Vec<Action> {
        if let Some(opening) = self.shape.opening {
            opening(&mut self);
        }

        self.actions.push(Action::Join { peer: self.informant() });
        self.actions.extend((0..self.base.members).map(|peer| Action::Join { peer }));

        let mut episodes = self.shape.episodes.to_vec();
        if self.extent == Extent::Random {
            episodes.shuffle(&mut self.base.random);
        }
        for episode in episodes {
            episode(&mut self);
            for _ in 0..self.base.below(3) {
                let action = self.ordinary_action();
                self.actions.push(action);
            }
        }

        self.actions.push(Action::Leave);
        self.actions
    }

    /// An action of the small sequences that takes no time.
    fn ordinary_action(&mut self) -> Action {
        let ago = self.up_to(self.actions.len());
        let base = &mut self.base;
        pick!(base;
            base.gossip(), base.gossip(),
            base.restart(),
            base.request(),
            base.response(),
            base.pong(),
            base.set(),
            Action::Delete { key: base.key() },
            Action::Replay { ago },
        )
    }
}
