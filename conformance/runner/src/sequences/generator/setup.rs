//! Draws the timeouts, names, peers and configuration of a small sequence.

use rand::SeedableRng;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;
use serde_json::{Map, Value, json};

use super::{ABSENT_WRITER, Generator, NODE_ID, STRANGERS, Theme, random_seed};
use crate::oracle::model::Time;
use crate::oracle::store::path;
use crate::sequences::sequence::{EntryKind, Peer};
use crate::sequences::spelling::Spelling;
use crate::spec::limits::{KEY, METADATA, PACKET_SIZE};
use crate::spec::parameters;

/// The number of peers that join in the largest cluster.
const MOST_PEERS: usize = 7;

/// A limit on members or entries that is high enough to have no effect.
const AMPLE: usize = 99;

/// The names of keys, some of which trip up some languages. [`key`] expands `e` and `x0` to `x5`.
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

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        let mut generator = Self {
            random: ChaCha8Rng::seed_from_u64(seed),
            theme: Theme::None,
            interval: 0,
            skew: 0,
            retention: 0,
            suspect_timeout: 0,
            failure_timeout: 0,
            verify_timeout: 0,
            clock_warning: parameters::default("clockWarning").cast_signed(),
            members: 0,
            node_id: NODE_ID.to_owned(),
            ids: Vec::new(),
            keys: Vec::new(),
            kinds: Vec::new(),
            writers: Vec::new(),
            has_large_values: false,
            lease_rate: 0.0,
            oddity_rate: 0.0,
        };

        generator.draw_timeouts();
        generator.draw_ids();
        generator.draw_contents();
        generator.lease_rate = pick!(generator; 0.0, 0.7, 1.0);
        generator.oddity_rate = pick!(generator; 0.0, 0.1, 0.3);
        generator.draw_theme();
        generator
    }

    fn draw_timeouts(&mut self) {
        self.interval = pick!(self; 1_000, 1_000, 400);
        self.skew = self.interval * pick!(self; 5, 60);
        self.retention = self.interval * pick!(self; 8, 20, 1_000);
        self.suspect_timeout = self.interval * pick!(self; 4, 7) / 2;
        self.failure_timeout = self.interval * pick!(self; 4, 6);
        self.verify_timeout = self.interval * pick!(self; 1, 2);
    }

    /// Draws the number of peers, and the ids from which they choose.
    fn draw_ids(&mut self) {
        self.members = pick!(self; 1, 1, 2, 2, 2, 3, 3, 4, MOST_PEERS);
        self.ids = if self.members == MOST_PEERS {
            ids(&["Z", "b", "p", "q", "9", "10"])
        } else {
            pick!(self;
                ids(&["p"]),
                ids(&["p", "q"]),
                ids(&["p", "q", "a", "Z"]),
                ids(&["p", "p", "q", NODE_ID]),
                ids(&["p", "constructor", "__proto__"]),
            )
        };
    }

    /// Draws the keys, kinds and writers of entries.
    fn draw_contents(&mut self) {
        use EntryKind::{Registration, Tombstone, Value};

        self.has_large_values = self.chance(0.15);
        let key_count = if self.has_large_values { 10 } else { pick!(self; 1, 2, 3, 5) };
        self.keys = KEYS.sample(&mut self.random, key_count).map(|name| key(name)).collect();

        self.kinds = pick!(self;
            vec![Value, Tombstone, Registration],
            vec![Value, Tombstone, Registration],
            vec![Registration],
            vec![Registration, Registration, Registration, Tombstone],
            vec![Tombstone, Tombstone, Value],
            vec![Value],
        );

        let peer_ids: Vec<_> = self.ids.iter().cloned().map(Some).collect();
        self.writers = pick!(self;
            [peer_ids, vec![writer(NODE_ID), writer(ABSENT_WRITER)]].concat(),
            peer_ids,
            vec![writer(NODE_ID), writer(NODE_ID), None],
            vec![None],
            vec![None, None, writer(ABSENT_WRITER)],
        );
    }

    /// Draws the theme, and overrides the earlier choices that would make its situation rare.
    fn draw_theme(&mut self) {
        use EntryKind::{Registration, Tombstone, Value};

        self.theme = pick!(self;
            Theme::None, Theme::None, Theme::None,
            Theme::Leases, Theme::Leases,
            Theme::OwnRegistrations,
            Theme::Clocks,
            Theme::LostMembers,
        );

        match self.theme {
            Theme::Leases => {
                self.lease_rate = pick!(self; 0.7, 1.0);
                self.kinds = vec![Registration];
                self.retention = self.interval * pick!(self; 20, 1_000, 1_000);
                self.members = self.members.min(3);
                self.ids = pick!(self; ids(&["p"]), ids(&["p", "q"]));
                self.writers = vec![writer("p"), writer("p"), None, writer(ABSENT_WRITER)];
            }
            Theme::OwnRegistrations => {
                self.kinds = vec![Registration, Registration, Registration, Tombstone, Value];
                self.ids = pick!(self; ids(&["p"]), ids(&["p", NODE_ID]));
                self.writers = vec![writer(NODE_ID), writer(NODE_ID), writer(NODE_ID), writer("p")];
            }
            Theme::LostMembers => self.members = self.members.clamp(2, 4),
            Theme::None | Theme::Clocks => {}
        }
    }

    /// The peers that join, and then the strangers.
    pub(super) fn peers(&mut self) -> Vec<Peer> {
        let is_ipv6 = self.chance(0.3);
        let shares_host = self.chance(0.25);

        let mut peers = Vec::new();
        for number in 0..self.members + STRANGERS {
            // As strings, hosts 8 and 9 come after the node's host 2, and hosts from 10 before it.
            let (host, port) =
                if shares_host && number > 0 { (9, 9_000 + number) } else { (8 + number, 9_000) };
            let address = if is_ipv6 {
                format!("[fd00::{host}]:{port}")
            } else {
                format!("10.0.0.{host}:{port}")
            };
            peers.push(self.peer_at(address));
        }
        peers
    }

    fn peer_at(&mut self, address: String) -> Peer {
        Peer {
            id: self.id(),
            address,
            uptime: pick!(self; 0, self.around(0), 5_000, self.around(5_000), 99_000),
            clock: self.peer_clock(),
            lease: self.lease(),
            has_run: self.chance(0.85),
            is_behind_nat: self.chance(self.oddity_rate / 2.0),
            metadata: self.peer_metadata(),
            spelling: self.spellings(),
            token_length: None,
        }
    }

    /// Draws for each spelling whether a peer uses it.
    fn spellings(&mut self) -> Vec<Spelling> {
        let mut spellings = Vec::new();
        for spelling in Spelling::ALL {
            if self.chance(0.4) {
                spellings.push(spelling);
            }
        }
        spellings
    }

    /// How far a peer's clock is ahead. Most clocks are right.
    fn peer_clock(&mut self) -> Time {
        if !self.chance(self.oddity_rate) {
            return 0;
        }

        let sign = pick!(self; -1, 1);
        sign * pick!(self; self.around(self.clock_warning), 7_000, 2 * self.skew)
    }

    pub(super) fn config(&mut self, seed: u64, peers: &[Peer]) -> Map<String, Value> {
        let is_ipv6 = peers[0].address.starts_with('[');
        let (host, own_address) =
            if is_ipv6 { ("fd00::2", "[fd00::2]:9000") } else { ("10.0.0.2", "10.0.0.2:9000") };

        let seed_count = pick!(self; 0, 1, 1, 2);
        let mut seeds = Vec::from_iter(peers.iter().take(seed_count).map(|peer| &*peer.address));
        if self.chance(0.05) {
            seeds.push(own_address);
        }

        let has_largest_metadata = self.chance(if self.has_large_values { 0.5 } else { 0.06 });
        let metadata = if has_largest_metadata {
            Value::Object(self.metadata_of(METADATA.size()))
        } else {
            pick!(self; json!({}), json!({"z": [1]}))
        };

        let interval = self.interval;
        let config = json!({
            "nodeId": self.node_id,
            "host": host,
            "port": 9_000,
            "randomSeed": random_seed(seed),
            "seeds": seeds,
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
            "maxMembers": if self.members < MOST_PEERS {
                pick!(self; 1, 2, 3, AMPLE, AMPLE, AMPLE, AMPLE)
            } else {
                AMPLE
            },
            "maxEntries": pick!(self; 1, 2, AMPLE, AMPLE),
            "maxTombstones": pick!(self; 1, 2, AMPLE),
            "maxFutureSkew": self.skew,
            "tombstoneRetention": self.retention,
            "maxPacketSize": pick!(self; 1_400, 1_400, PACKET_SIZE.least),
        });
        config.as_object().cloned().unwrap_or_default()
    }
}

fn ids(names: &[&str]) -> Vec<String> {
    names.iter().copied().map(str::to_owned).collect()
}

fn writer(id: &str) -> Option<String> {
    Some(id.to_owned())
}

/// Turns a name of [`KEYS`] into a key. `e` becomes the longest key, and the names with `x` become
/// keys whose paths begin with the same digit.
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
