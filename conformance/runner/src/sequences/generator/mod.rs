//! Generates a sequence from a random seed.
//!
//! Bugs occur where features meet, so the worlds are small: a few keys, shared ids, limits of one
//! or two, and retention times of seconds. Each sequence has its own weights and leaves some kinds
//! of action out, which reaches states that a uniform mix would keep disturbing. Some rules need
//! four or five particular actions in a row, so sequences also contain [`motifs`], and most
//! sequences have a [`Theme`] that repeats one of them.
//!
//! The bugs that need a large count, length or duration are left to the [`large`] sequences, and
//! the bugs that need one exact value to the [`boundaries`].
//!
//! [`setup`] draws the world, [`schedule`] the order of the actions, this module single actions,
//! and [`contents`] what they carry. Every draw advances one random stream, so reordering two draws
//! changes the sequence that a random seed produces.

use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;
use serde_json::{Map, Value, json};

use super::sequence::{Action, Body, DigestChoice, EntryKind, Sequence, SymbolicMessage};
use crate::oracle::model::Time;
use crate::oracle::store::path;
use crate::spec::limits::{ENTRY, KEY, METADATA, PREFIX, VALUE_DEPTH};

/// The id of the node under test.
const NODE_ID: &str = "iut";
/// The id of a writer that is not a peer.
const ABSENT_WRITER: &str = "away";
/// The number of peers of a small sequence that do not join at the start.
const STRANGERS: usize = 2;
/// The unit of a heartbeat's age, in milliseconds.
const TENTH_OF_A_SECOND: Time = 100;

/// Chooses one of its arguments, and evaluates only that argument. Repeat an argument to make it
/// more likely.
macro_rules! pick {
    ($generator:expr; $($option:expr),+ $(,)?) => {{
        let mut left = $generator.below([$(stringify!($option)),+].len()) + 1;
        $(if { left -= 1; left == 0 } { $option } else)+ { unreachable!() }
    }};
}

// Declared here because they use the macro.
pub(super) mod archive;
pub(super) mod boundaries;
mod contents;
pub(super) mod large;
mod motifs;
mod schedule;
mod setup;

/// The situation that a sequence keeps returning to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Theme {
    None,
    /// Writers with leases fail and return.
    Leases,
    /// The node's own registrations meet other entries of its id.
    OwnRegistrations,
    /// Clocks are wrong, and are corrected.
    Clocks,
    /// Members are lost and heard of again, often in a full list.
    LostMembers,
}

/// The random stream of one sequence, and the choices that hold for the whole sequence.
struct Generator {
    random: ChaCha8Rng,
    theme: Theme,
    /// The node's `gossipInterval`.
    interval: Time,
    /// The node's `maxFutureSkew`.
    skew: Time,
    /// The node's `tombstoneRetention`.
    retention: Time,
    suspect_timeout: Time,
    failure_timeout: Time,
    verify_timeout: Time,
    clock_warning: Time,
    /// The number of peers that join. The strangers are numbered after them.
    members: usize,
    node_id: String,
    /// The ids from which peers choose.
    ids: Vec<String>,
    /// The keys from which entries and local writes choose.
    keys: Vec<String>,
    /// The kinds from which entries choose.
    kinds: Vec<EntryKind>,
    /// The writers from which entries choose. `None` stands for the sender.
    writers: Vec<Option<String>>,
    has_large_values: bool,
    /// The probability that a peer has a lease.
    lease_rate: f64,
    /// The base of the probabilities that a peer, a message or an entry is unusual.
    oddity_rate: f64,
}

/// The probabilities that a message carries entries, and that it carries heartbeats.
#[derive(Clone, Copy)]
struct Odds {
    entries: f64,
    heartbeats: f64,
}

/// Generates the small sequence that has this random seed.
pub fn generate(seed: u64) -> Sequence {
    let mut generator = Generator::new(seed);
    let peers = generator.peers();
    let config = generator.config(seed, &peers);
    let actions = generator.actions();
    Sequence { config, peers, actions, max_ticks: None, may_be_refused: false }
}

/// Random numbers, names and metadata.
impl Generator {
    fn below(&mut self, limit: usize) -> usize {
        self.random.random_range(0..limit)
    }

    fn chance(&mut self, probability: f64) -> bool {
        self.random.random_bool(probability)
    }

    /// One less than a boundary, the boundary itself, or one more.
    fn around(&mut self, boundary: Time) -> Time {
        boundary + pick!(self; -1, 0, 1)
    }

    /// A string that does not compress well.
    fn letters(&mut self, length: usize) -> String {
        (0..length).map(|_| char::from(self.random.sample(rand::distr::Alphanumeric))).collect()
    }

    /// Metadata of this size in canonical form.
    fn metadata_of(&mut self, size: usize) -> Map<String, Value> {
        Map::from_iter([("m".to_owned(), json!(self.letters(size - r#"{"m":""}"#.len())))])
    }

    /// Usually empty metadata, sometimes an unusual value, and rarely a size at the limit.
    fn peer_metadata(&mut self) -> Map<String, Value> {
        match self.below(20) {
            0 => {
                let size = METADATA.size() - self.below(2);
                self.metadata_of(size)
            }
            1..6 => Map::from_iter([("v".to_owned(), self.unusual_value(2))]),
            _ => Map::new(),
        }
    }

    /// One of the peers that join.
    fn peer(&mut self) -> usize {
        self.below(self.members)
    }

    fn id(&mut self) -> String {
        let place = self.below(self.ids.len());
        self.ids[place].clone()
    }

    fn key(&mut self) -> String {
        self.keys.choose(&mut self.random).cloned().unwrap_or_default()
    }
}

/// Single actions.
impl Generator {
    fn wait(&mut self) -> Action {
        let interval = self.interval;
        let ms = pick!(self;
            1, 10, 130, interval / 4, interval / 2, interval / 2, interval, interval + 1);
        Action::Wait { ms }
    }

    fn step_clock(&mut self) -> Action {
        let Self { interval, skew, retention, .. } = *self;
        let ms = pick!(self;
            -interval, -3 * interval, interval, 2 * skew, 2 * skew, -2 * skew, retention);
        Action::StepClock { ms: self.chance(0.7).then_some(ms), with_peers: self.chance(0.3) }
    }

    /// The `lease` field of a peer: a valid length, or something that gives it no lease.
    fn lease(&mut self) -> Value {
        if self.chance(self.lease_rate) {
            json!(self.interval * pick!(self; 1, 3, 8, 30))
        } else {
            pick!(self; json!(0), Value::Null, Value::Null, Value::Null, json!(-1), json!("5"))
        }
    }

    fn restart(&mut self) -> Action {
        let peer = self.peer();
        self.restart_of(peer)
    }

    fn restart_of(&mut self, peer: usize) -> Action {
        let id = self.chance(0.25).then(|| self.id());
        let lease = self.lease();
        let metadata = if self.chance(self.oddity_rate / 3.0) {
            self.metadata_of(METADATA.size() + 1)
        } else {
            self.peer_metadata()
        };

        Action::Restart {
            peer,
            id,
            lease,
            metadata: Value::Object(metadata),
            keeps_updated: self.chance(0.15),
            pings: self.chance(0.8),
        }
    }

    /// A local write. A few have a key, size or depth at its limit or beyond it.
    fn set(&mut self) -> Action {
        let registered = self.kinds.contains(&EntryKind::Registration) && self.chance(0.6);
        let key = if self.chance(0.97) {
            self.key()
        } else {
            let most = KEY.size();
            pick!(self;
                String::new(),
                "é".repeat(most / 2 + 1),
                "k".repeat(most + 1),
                "k".repeat(most - 1),
            )
        };

        match self.below(40) {
            0..3 => Action::SetSized { key, size: self.around(ENTRY.most) as usize, registered },
            3 => Action::Set { key, value: nested(VALUE_DEPTH.size() + 1), registered },
            _ => Action::Set { key, value: self.value(), registered },
        }
    }

    fn gossip(&mut self) -> Action {
        self.message(Body::Gossip, Odds { entries: 0.9, heartbeats: 0.2 })
    }

    fn pong(&mut self) -> Action {
        let body = Body::Pong {
            ago: pick!(self; 0, 0, 0, 1, 9),
            of: self.chance(0.2).then(|| self.peer()),
        };
        self.message(body, Odds { entries: 0.3, heartbeats: 0.7 })
    }

    fn request(&mut self) -> Action {
        use DigestChoice::{Different, Empty, Equal, OneMissing};

        let key_path = path(&self.key());
        let length = pick!(self; 0, 0, 0, 0, 1, 1, 2, PREFIX.size());
        let prefix = key_path[..length].to_owned();
        let digests = pick!(self; Empty, Equal, Equal, OneMissing, Different);

        let odds = Odds { entries: self.oddity_rate, heartbeats: 0.0 };
        self.message(Body::Request { prefix, digests }, odds)
    }

    fn response(&mut self) -> Action {
        let prefix = self.chance(0.25).then(|| pick!(self; "", "a").to_owned());
        let more = pick!(self; "", "", "", "a", "a3", "aa").to_owned();
        let is_partner = self.chance(0.75);

        let odds = Odds { entries: 0.6, heartbeats: self.oddity_rate };
        self.message(Body::Response { prefix, more, is_partner }, odds)
    }

    /// A message of a member, or rarely of a stranger.
    fn message(&mut self, body: Body, odds: Odds) -> Action {
        let first_stranger = self.members;
        let peer = if self.chance(0.05) { first_stranger } else { self.peer() };
        let entries = self.entries(odds.entries);
        let heartbeats = self.chance(odds.heartbeats).then(|| self.heartbeats());
        let leases = self.lease_items(&body);
        let oddity = self.chance(1.5 * self.oddity_rate).then(|| self.oddity());

        Action::Send(SymbolicMessage {
            peer,
            body,
            entries,
            heartbeats,
            leases,
            oddity,
            edits: Vec::new(),
        })
    }
}

/// The node's `randomSeed`, reduced to an integer that JSON holds exactly.
fn random_seed(seed: u64) -> u64 {
    seed % (1 << 53)
}

/// A number inside this many arrays.
fn nested(depth: usize) -> Value {
    (0..depth).fold(json!(1), |value, _| json!([value]))
}
