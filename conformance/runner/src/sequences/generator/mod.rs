//! Generates a sequence from a random seed.
//!
//! Bugs sit where features meet, so the worlds are small: a few keys, shared ids, limits of one or
//! two, and retention times of seconds. Each sequence has its own weights and leaves some kinds of
//! action out, which reaches states that a uniform mix would keep disturbing. Some rules need four
//! or five particular actions in a row, so sequences also contain [`motifs`], and most sequences
//! have a [`Theme`] that repeats one of them.
//!
//! The bugs that need a large count, length or duration are left to the [`large`] sequences, and
//! the bugs that need one exact value to the [`boundaries`].

use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Map, Value, json};

use super::sequence::{
    Action, Body, DigestChoice, EntryKind, Moment, Oddity, Peer, Sequence, SymbolicEntry,
    SymbolicMessage,
};
use super::spelling::Spelling;
use crate::oracle::model::Time;
use crate::oracle::store::path;
use crate::spec::limits::{
    ENTRY, KEY, METADATA, PACKET_SIZE, PREFIX, VALUE_DEPTH, WRITES_PER_ROUND,
};
use crate::spec::parameters;

/// The id of the node under test.
const NODE_ID: &str = "iut";

/// Keys that trip up some languages, and last some whose paths begin with the same digit.
const KEYS: [&str; 16] = [
    "a",
    "b",
    "c",
    "d",
    "e",
    "__proto__",
    "constructor",
    "é😀",
    "10",
    "a\"\\\n/",
    "x0",
    "x1",
    "x2",
    "x3",
    "x4",
    "x5",
];

/// Chooses one of its arguments, and evaluates only that argument.
macro_rules! pick {
    ($generator:expr; $($option:expr),+ $(,)?) => {{
        let mut left = $generator.below([$(stringify!($option)),+].len()) + 1;
        $(if { left -= 1; left == 0 } { $option } else)+ { unreachable!() }
    }};
}

// Declared here because they use the macro.
pub(super) mod boundaries;
pub(super) mod large;
mod motifs;

/// Makes one kind of action.
type Maker = fn(&mut Generator) -> Action;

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

struct Generator {
    random: ChaCha8Rng,
    theme: Theme,
    /// The node's `gossipInterval`, `maxFutureSkew` and `tombstoneRetention`.
    interval: Time,
    skew: Time,
    retention: Time,
    suspect_timeout: Time,
    failure_timeout: Time,
    verify_timeout: Time,
    clock_warning: Time,
    /// The number of peers that join. Two more are strangers.
    peers: usize,
    node_id: String,
    ids: Vec<String>,
    keys: Vec<String>,
    kinds: Vec<EntryKind>,
    /// `None` stands for the sender.
    writers: Vec<Option<String>>,
    has_large_values: bool,
    /// The probabilities that a peer has a lease, and that something is odd about a message.
    leased: f64,
    odd: f64,
}

/// Generates the small sequence that has this random seed.
pub fn generate(seed: u64) -> Sequence {
    let mut generator = Generator::new(seed);
    let peers = generator.peers();
    let config = generator.config(seed, &peers);
    Sequence { config, peers, actions: generator.actions(), max_ticks: None, may_be_refused: false }
}

impl Generator {
    fn new(seed: u64) -> Self {
        use EntryKind::{Registration, Tombstone, Value};
        let mut it = Self {
            random: ChaCha8Rng::seed_from_u64(seed),
            theme: Theme::None,
            interval: 0,
            skew: 0,
            retention: 0,
            suspect_timeout: 0,
            failure_timeout: 0,
            verify_timeout: 0,
            clock_warning: parameters::default("clockWarning").cast_signed(),
            peers: 0,
            node_id: NODE_ID.to_owned(),
            ids: Vec::new(),
            keys: Vec::new(),
            kinds: Vec::new(),
            writers: Vec::new(),
            has_large_values: false,
            leased: 0.0,
            odd: 0.0,
        };
        it.interval = pick!(it; 1_000, 1_000, 400);
        it.skew = it.interval * pick!(it; 5, 60);
        it.retention = it.interval * pick!(it; 8, 20, 1_000);
        it.suspect_timeout = it.interval * pick!(it; 4, 7) / 2;
        it.failure_timeout = it.interval * pick!(it; 4, 6);
        it.verify_timeout = it.interval * pick!(it; 1, 2);
        it.peers = pick!(it; 1, 1, 2, 2, 2, 3, 3, 4, 7);
        let mut ids = match it.peers {
            7 => vec!["Z", "b", "p", "q", "9", "10"],
            _ => {
                pick!(it; vec!["p"], vec!["p", "q"], vec!["p", "q", "a", "Z"], vec!["p", "p", "q", NODE_ID],
                vec!["p", "constructor", "__proto__"])
            }
        };
        it.has_large_values = it.chance(0.15);
        let count = if it.has_large_values { 10 } else { pick!(it; 1, 2, 3, 5) };
        it.keys = KEYS.sample(&mut it.random, count).map(|name| key(name)).collect();
        it.kinds = pick!(it; vec![Value, Tombstone, Registration], vec![Value, Tombstone, Registration],
            vec![Registration], vec![Registration, Registration, Registration, Tombstone],
            vec![Tombstone, Tombstone, Value], vec![Value]);
        let members: Vec<_> = ids.iter().copied().map(Some).collect();
        let (own, away) = (Some(NODE_ID), Some("away"));
        let mut writers = pick!(it; [&members[..], &[own, away]].concat(), members, vec![own, own, None], vec![None],
            vec![None, None, away]);
        it.leased = pick!(it; 0.0, 0.7, 1.0);
        it.odd = pick!(it; 0.0, 0.1, 0.3);
        it.theme = pick!(it; Theme::None, Theme::None, Theme::None, Theme::Leases, Theme::Leases,
            Theme::OwnRegistrations, Theme::Clocks, Theme::LostMembers);
        match it.theme {
            Theme::Leases => {
                (it.leased, it.kinds) = (pick!(it; 0.7, 1.0), vec![Registration]);
                (it.retention, it.peers) =
                    (it.interval * pick!(it; 20, 1_000, 1_000), it.peers.min(3));
                ids = pick!(it; vec!["p"], vec!["p", "q"]);
                writers = vec![Some("p"), Some("p"), None, away];
            }
            Theme::OwnRegistrations => {
                it.kinds = vec![Registration, Registration, Registration, Tombstone, Value];
                ids = pick!(it; vec!["p"], vec!["p", NODE_ID]);
                writers = vec![own, own, own, Some("p")];
            }
            Theme::LostMembers => it.peers = it.peers.clamp(2, 4),
            Theme::None | Theme::Clocks => {}
        }
        it.ids = ids.into_iter().map(str::to_owned).collect();
        it.writers = writers.into_iter().map(|writer| writer.map(str::to_owned)).collect();
        it
    }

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

    fn peer(&mut self) -> usize {
        self.below(self.peers)
    }

    fn id(&mut self) -> String {
        let place = self.below(self.ids.len());
        self.ids[place].clone()
    }

    fn key(&mut self) -> String {
        self.keys.choose(&mut self.random).cloned().unwrap_or_default()
    }

    fn peers(&mut self) -> Vec<Peer> {
        let (is_ipv6, shares_host) = (self.chance(0.3), self.chance(0.25));
        let numbers = 0..self.peers + 2;
        let peer = |number: usize| {
            // As strings, hosts 8 and 9 come after the node's host 2, and hosts from 10 before it.
            let (host, port) =
                if shares_host && number > 0 { (9, 9_000 + number) } else { (8 + number, 9_000) };
            Peer {
                id: self.id(),
                address: if is_ipv6 {
                    format!("[fd00::{host}]:{port}")
                } else {
                    format!("10.0.0.{host}:{port}")
                },
                uptime: pick!(self; 0, self.around(0), 5_000, self.around(5_000), 99_000),
                clock: if self.chance(self.odd) {
                    pick!(self; -1, 1)
                        * pick!(self; self.around(self.clock_warning), 7_000, 2 * self.skew)
                } else {
                    0
                },
                lease: self.lease(),
                has_run: self.chance(0.85),
                is_behind_nat: self.chance(self.odd / 2.0),
                metadata: self.peer_metadata(),
                spelling: Spelling::ALL.into_iter().filter(|_| self.chance(0.4)).collect(),
                token_length: None,
            }
        };
        numbers.map(peer).collect()
    }

    fn config(&mut self, seed: u64, peers: &[Peer]) -> Map<String, Value> {
        let (interval, is_ipv6) = (self.interval, peers[0].address.starts_with('['));
        let (host, own) =
            if is_ipv6 { ("fd00::2", "[fd00::2]:9000") } else { ("10.0.0.2", "10.0.0.2:9000") };
        let mut seeds: Vec<&str> =
            peers.iter().take(pick!(self; 0, 1, 1, 2)).map(|it| &*it.address).collect();
        seeds.extend(self.chance(0.05).then_some(own));
        let metadata = match self.chance(if self.has_large_values { 0.5 } else { 0.06 }) {
            true => Value::Object(self.metadata_of(METADATA.size())),
            false => pick!(self; json!({}), json!({"z": [1]})),
        };
        let config = json!({
            "nodeId": self.node_id, "host": host, "port": 9_000, "randomSeed": seed % (1 << 53), "seeds": seeds,
            "cluster": pick!(self; "", "", "0"),
            "metadata": metadata,
            "lease": interval * pick!(self; 0, 0, 3, 10),
            "gossipInterval": interval,
            "suspectTimeout": self.suspect_timeout,
            "failureTimeout": self.failure_timeout,
            "verifyTimeout": self.verify_timeout,
            "reconnectInterval": interval * pick!(self; 2, 5),
            "deadRetention": interval * pick!(self; 0, 2, 6, 60),
            "rememberedRetention": interval * pick!(self; 3, 1_000),
            "syncInterval": interval * pick!(self; 1, 3, 6, 10),
            "broadcastInterval": pick!(self; 10, 10, 120),
            "fanout": pick!(self; 1, 1, 3),
            "maxMembers": if self.peers < 7 { pick!(self; 1, 2, 3, 99, 99, 99, 99) } else { 99 },
            "maxEntries": pick!(self; 1, 2, 99, 99),
            "maxTombstones": pick!(self; 1, 2, 99),
            "maxFutureSkew": self.skew,
            "tombstoneRetention": self.retention,
            "maxPacketSize": pick!(self; 1_400, 1_400, PACKET_SIZE.least),
        });
        config.as_object().cloned().unwrap_or_default()
    }

    fn actions(&mut self) -> Vec<Action> {
        // Each maker has a weight, and whether a sequence can leave it out.
        let makers: [(Maker, u32, bool); 20] = [
            (|it| Action::Join { peer: it.peer() }, 4, false),
            (Self::gossip, 10, false),
            (Self::wait, 10, false),
            (Self::restart, 4, true),
            (|it| Action::Crash { peer: it.peer() }, 3, true),
            (|it| Action::Depart { peer: it.peer() }, 2, true),
            (|it| it.message(Body::Membership, 0.0, 0.0), 1, true),
            (|it| Action::Mute { peer: it.peer(), is_muted: it.chance(0.7) }, 2, true),
            (|it| it.message(Body::Probe, 0.2, 0.6), 6, true),
            (|it| it.message(Body::Ping, it.odd, it.odd), 2, true),
            (Self::pong, 4, true),
            (Self::request, 6, true),
            (Self::response, 6, true),
            (|it| Action::Replay { ago: pick!(it; 0, 1, 3, it.below(30)) }, 1, true),
            (Self::set, 6, true),
            (|it| Action::Delete { key: it.key() }, 3, true),
            (|it| Action::Wait { ms: it.interval * pick!(it; 8, 12, 15, 26) / 4 }, 3, true),
            (
                |it| {
                    if it.chance(0.1) {
                        Action::Burst { count: WRITES_PER_ROUND.size() + 1 }
                    } else {
                        it.set()
                    }
                },
                1,
                true,
            ),
            (
                |it| Action::Pause {
                    ms: pick!(it; it.around(it.interval), it.interval * pick!(it; 3, 6, 16, 50) / 2),
                    ticks: it.chance(0.6),
                },
                1,
                true,
            ),
            (Self::step_clock, 2, true),
        ];
        let used = if self.chance(0.5) { makers.len() } else { makers.len() - 2 };
        let weigh = |&(maker, weight, is_optional): &(Maker, u32, bool)| {
            (
                maker,
                weight * if is_optional { pick!(self; 0, 1, 1, 3) } else { pick!(self; 1, 1, 2) },
            )
        };
        let makers: Vec<(Maker, u32)> = makers[..used].iter().map(weigh).collect();

        let mut actions = self.opening();
        // Some nodes are stopped while they are still joining.
        if self.chance(0.06) {
            actions.extend(self.ending());
            actions.push(Action::Leave);
            return actions;
        }
        for peer in 0..self.peers {
            actions.extend(self.chance(0.8).then_some(Action::Join { peer }));
        }
        let length = actions.len() + pick!(self; 25, 45, 65);
        while actions.len() < length {
            if self.chance(if self.theme == Theme::None { 0.07 } else { 0.18 }) {
                let motif = self.motif();
                // A node can handle an event correctly once, and keep state that breaks the next.
                for _ in 0..pick!(self; 1, 1, 1, 1, 2) {
                    // Other actions can disturb a motif, and can also take the place of a part of
                    // it.
                    actions.extend(motif.iter().filter(|_| self.chance(0.93)).cloned());
                }
            }
            let maker =
                makers.choose_weighted(&mut self.random, |(_, weight)| *weight).map(|it| it.0);
            actions.extend(maker.map(|maker| maker(self)));
        }
        if self.chance(0.5) {
            actions.extend(self.ending());
        }
        actions.push(Action::Leave);
        actions
    }

    fn wait(&mut self) -> Action {
        let interval = self.interval;
        Action::Wait {
            ms: pick!(self; 1, 10, 130, interval / 4, interval / 2, interval / 2, interval, interval + 1),
        }
    }

    fn step_clock(&mut self) -> Action {
        let (interval, skew) = (self.interval, self.skew);
        let ms = pick!(self; -interval, -3 * interval, interval, 2 * skew, 2 * skew, -2 * skew, self.retention);
        Action::StepClock { ms: self.chance(0.7).then_some(ms), with_peers: self.chance(0.3) }
    }

    fn lease(&mut self) -> Value {
        match self.chance(self.leased) {
            true => json!(self.interval * pick!(self; 1, 3, 8, 30)),
            false => {
                pick!(self; json!(0), Value::Null, Value::Null, Value::Null, json!(-1), json!("5"))
            }
        }
    }

    fn restart(&mut self) -> Action {
        let peer = self.peer();
        self.restart_of(peer)
    }

    fn restart_of(&mut self, peer: usize) -> Action {
        Action::Restart {
            peer,
            id: self.chance(0.25).then(|| self.id()),
            lease: self.lease(),
            metadata: Value::Object(match self.chance(self.odd / 3.0) {
                true => self.metadata_of(METADATA.size() + 1),
                false => self.peer_metadata(),
            }),
            keeps_updated: self.chance(0.15),
            pings: self.chance(0.8),
        }
    }

    fn set(&mut self) -> Action {
        let registered = self.kinds.contains(&EntryKind::Registration) && self.chance(0.6);
        let key = if self.chance(0.97) {
            self.key()
        } else {
            let most = KEY.size();
            pick!(self; String::new(), "é".repeat(most / 2 + 1), "k".repeat(most + 1), "k".repeat(most - 1))
        };
        match self.below(40) {
            0..3 => Action::SetSized { key, size: self.around(ENTRY.most) as usize, registered },
            3 => Action::Set { key, value: nested(VALUE_DEPTH.size() + 1), registered },
            _ => Action::Set { key, value: self.value(), registered },
        }
    }

    fn gossip(&mut self) -> Action {
        self.message(Body::Gossip, 0.9, 0.2)
    }

    fn pong(&mut self) -> Action {
        let body = Body::Pong {
            ago: pick!(self; 0, 0, 0, 1, 9),
            of: self.chance(0.2).then(|| self.peer()),
        };
        self.message(body, 0.3, 0.7)
    }

    fn request(&mut self) -> Action {
        let prefix =
            path(&self.key())[..pick!(self; 0, 0, 0, 0, 1, 1, 2, PREFIX.size())].to_owned();
        let digests = pick!(self; DigestChoice::Empty, DigestChoice::Equal, DigestChoice::Equal, DigestChoice::OneMissing, DigestChoice::Different);
        self.message(Body::Request { prefix, digests }, self.odd, 0.0)
    }

    fn response(&mut self) -> Action {
        let prefix = self.chance(0.25).then(|| pick!(self; "", "a").to_owned());
        let more = pick!(self; "", "", "", "a", "a3", "aa").to_owned();
        let is_partner = self.chance(0.75);
        self.message(Body::Response { prefix, more, is_partner }, 0.6, self.odd)
    }

    /// A message that has entries and heartbeats with these probabilities.
    fn message(&mut self, body: Body, entries: f64, heartbeats: f64) -> Action {
        let peer = if self.chance(0.05) { self.peers } else { self.peer() };
        let count = usize::from(self.chance(entries)) * pick!(self; 1, 1, 1, 2, 3);
        let entries = (0..count << u8::from(self.has_large_values)).map(|_| self.entry()).collect();
        let heartbeats =
            self.chance(heartbeats).then(|| (0..self.below(4)).map(|_| self.heartbeat()).collect());
        let may_have_leases =
            matches!(body, Body::Gossip | Body::Probe | Body::Pong { .. } | Body::Response { .. });
        let count =
            usize::from(may_have_leases && self.chance(self.leased * 0.3)) * pick!(self; 1, 2);
        let leases = (0..count).map(|_| self.lease_item()).collect();
        let oddity = self.chance(1.5 * self.odd).then(|| self.oddity());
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

    fn heartbeat(&mut self) -> (Option<usize>, Time) {
        let about = self.chance(0.9).then(|| self.below(self.peers + 2));
        let timeout = pick!(self; self.suspect_timeout, self.suspect_timeout, self.failure_timeout);
        let age =
            pick!(self; 1, 1, 2, 5, 15, 80, self.around(timeout / 100), self.around(timeout / 100));
        (about, if self.chance(self.odd / 4.0) { 0 } else { age })
    }

    fn lease_item(&mut self) -> (String, Time, Moment) {
        let writer = pick!(self; self.id(), self.id(), "away".to_owned(), self.node_id.clone());
        let cutoff = pick!(self; Moment::Zero, Moment::NodeStart, Moment::Now, Moment::WriterStart,
            Moment::AfterRegistration(pick!(self; -1, 0, 1)), Moment::AfterRegistration(pick!(self; 0, 1)));
        (writer, self.interval * pick!(self; 0, 1, 4, 4, 99, -1), cutoff)
    }

    fn oddity(&mut self) -> Oddity {
        let field = |name: &str, value: Value| Oddity::Field(name.to_owned(), value);
        pick!(self;
            Oddity::OtherPort, Oddity::OtherPort, Oddity::OtherPort, Oddity::OtherPort,
            Oddity::SourceOf(self.peer()),
            Oddity::RunOf(self.peer()),
            Oddity::AddressOf(self.chance(0.7).then(|| self.peer())),
            Oddity::Delayed(700),
            Oddity::Delayed(pick!(self; 300, 3 * self.interval, -self.interval, -2 * self.skew)),
            Oddity::Updated(pick!(self; -1, 1)),
            field("senderId", json!(self.id())),
            pick!(self; field("run", Value::Null), field("run", json!("some-other-run")), field("lease", json!(5_000))),
            pick!(self; field("cluster", json!("x")), field("protocolVersion", json!(2)), field("updated", json!(-1)),
                field("leases", pick!(self; json!(1), json!([]), json!({"p": null}), json!({"p": "ab"}), json!({"p": [1]})))),
        )
    }

    fn entry(&mut self) -> SymbolicEntry {
        let (interval, skew, retention) = (self.interval, self.skew, self.retention);
        let dated = pick!(self;
            (0, Moment::Now), (0, Moment::Now), (0, Moment::Now),
            (pick!(self; -interval, 2 * interval), Moment::Now),
            (0, Moment::Held), (1, Moment::Held), (-1, Moment::Held), (pick!(self; 0, self.around(0)), Moment::OtherKey),
            (self.around(0), Moment::WriterStart), (-3 * interval, Moment::WriterStart),
            (self.around(0), Moment::NodeStart),
            (pick!(self; skew - 1, skew, skew + 1, skew - interval, 3 * skew), Moment::Now),
            (pick!(self; 1 - retention, -retention, -retention - 1, interval - retention), Moment::Now),
        );
        let overrides = match self.chance(self.odd / 3.0) {
            false => json!({}),
            true => pick!(self; json!({"timestamp": "1"}), json!({"deleted": true, "value": 0}),
                json!({"deleted": true, "registered": true, "value": null}), json!({"value": "x".repeat(ENTRY.size())}),
                json!({"extra": 1}), json!({"deleted": null}), json!({"sourceNode": ""}), json!({"registered": 1})),
        };
        let kind = self.kinds.choose(&mut self.random).copied().filter(|_| !self.chance(0.05));
        SymbolicEntry {
            key: self.key(),
            kind: kind.unwrap_or(EntryKind::Echo),
            writer: self.writers.choose(&mut self.random).cloned().flatten(),
            value: self.value(),
            dated,
            overrides: overrides.as_object().cloned().unwrap_or_default(),
            size: self.chance(0.04).then(|| self.around(ENTRY.most) as u16),
        }
    }

    fn value(&mut self) -> Value {
        if self.has_large_values && self.chance(0.8) {
            let length = pick!(self; 300, 500);
            return json!(self.letters(length));
        }
        match self.below(40) {
            0 => nested(VALUE_DEPTH.size()),
            1..16 => self.unusual_value(2),
            _ => json!(self.below(9)),
        }
    }

    /// A value whose canonical form is easy to get wrong.
    fn unusual_value(&mut self, depth: usize) -> Value {
        const NAMES: [&str; 10] =
            ["", "10", "9", "a", "B", "\u{ffff}", "😀", "__proto__", "toJSON", "value"];
        let count = self.below(4);
        match self.below(if depth == 0 { 3 } else { 6 }) {
            0 => pick!(self; Value::Null, json!(true), json!(false), json!(0), json!("")),
            1 => json!(
                pick!(self; -0.0, 50.0, 1.5, 1e21, 1e20, 1e-7, 1e-6, -1.25e-9, 5e-324, 9_007_199_254_740_991.0)
            ),
            2 => json!(pick!(self; "é\u{2028}", "\"\\/", "\n\u{8}\u{1f}\u{7f}", "<&>", "\0", "😀")),
            3 => (0..count).map(|_| self.unusual_value(depth - 1)).collect(),
            _ => (0..count)
                .map(|_| (NAMES[self.below(NAMES.len())], self.unusual_value(depth - 1)))
                .collect(),
        }
    }
}

/// Turns a name of [`KEYS`] into a key.
fn key(name: &str) -> String {
    match name {
        "e" => "k".repeat(KEY.size()),
        _ if name.starts_with('x') => {
            let mut keys = (0..).map(|number| format!("{name}-{number}"));
            keys.find(|key| path(key).starts_with('c')).unwrap_or_default()
        }
        _ => name.to_owned(),
    }
}

fn nested(depth: usize) -> Value {
    (0..depth).fold(json!(1), |value, _| json!([value]))
}
