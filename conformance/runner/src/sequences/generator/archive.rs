//! Small sequences in which tombstones expire and then meet older entries (chapter 21).
//!
//! That takes several steps on one key, which an ordinary sequence rarely has. These sequences are
//! ordinary ones with such *stories* inserted.

use serde_json::{Map, json};

use super::Generator;
use super::motifs::bare;
use crate::oracle::model::Time;
use crate::sequences::sequence::{
    Action, Body, EntryKind, Moment, Sequence, SymbolicEntry, SymbolicMessage,
};

/// The number of stories in a sequence.
const STORIES: usize = 4;

/// Generates the sequence that has this random seed.
pub(in crate::sequences) fn generate(seed: u64) -> Sequence {
    let mut generator = Generator::new(seed);
    let peers = generator.peers();
    let config = generator.config(seed, &peers);
    let mut actions = generator.actions();

    for _ in 0..STORIES {
        // The last action can end the node's run.
        let mut place = generator.below(actions.len());
        let is_scattered = generator.chance(0.3);
        for action in generator.story() {
            actions.insert(place, action);
            let gap = if is_scattered { generator.below(4) } else { 0 };
            place = (place + 1 + gap).min(actions.len() - 1);
        }
    }
    Sequence { config, peers, actions, max_ticks: None, may_be_refused: false }
}

impl Generator {
    /// The node archives a tombstone, gets an older value, and may write the key with a slow clock.
    fn story(&mut self) -> Vec<Action> {
        let peer = self.below(self.members.max(1));
        let index = self.below(self.keys.len());
        let key = self.keys[index].clone();
        let send = |kind, dated| Action::Send(gossip(peer, &key, kind, dated));
        let old_value = || send(EntryKind::Value, (1, Moment::Zero));
        let tombstone = |age: Time| send(EntryKind::Tombstone, (-age, Moment::Now));

        let mut story = vec![Action::Join { peer }, old_value()];
        if self.chance(0.5) {
            story.push(tombstone(self.retention + 1));
        } else {
            story.push(tombstone(self.retention - 1));
            story.push(Action::Wait { ms: pick!(self; 2, self.interval / 2) });
        }
        story.push(old_value());

        if self.chance(0.5) {
            let ms = Some(-self.retention - self.interval);
            let registered = self.chance(0.3);
            story.extend([
                Action::StepClock { ms, with_peers: true },
                Action::Set { key: key.clone(), value: json!(2), registered },
                Action::StepClock { ms: None, with_peers: true },
            ]);
        }
        story
    }
}

fn gossip(peer: usize, key: &str, kind: EntryKind, dated: (Time, Moment)) -> SymbolicMessage {
    let entry = SymbolicEntry {
        key: key.to_owned(),
        kind,
        writer: None,
        value: json!(1),
        dated,
        overrides: Map::new(),
        size: None,
    };
    SymbolicMessage { entries: vec![entry], ..bare(peer, Body::Gossip) }
}
