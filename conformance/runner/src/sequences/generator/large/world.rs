//! Draws the timeouts, names, values, peers and configuration of a large sequence.

use std::net::{IpAddr, SocketAddr};

use rand::RngExt;
use serde_json::{Map, Value, json};

use super::Large;
use super::shapes::{Limits, Names, Packets};
use crate::oracle::model::Time;
use crate::sequences::generator::{NODE_ID, STRANGERS, Theme, nested, random_seed};
use crate::sequences::sequence::Peer;
use crate::sequences::spelling::Spelling;
use crate::spec::limits::{self, CLUSTER, KEY, METADATA, PACKET_SIZE, RUN, VALUE_DEPTH};

/// About 100 days, which overflows 32 bits of milliseconds.
pub(super) const LONG_TIME: Time = 1 << 33;
/// A motif steps the clock by nine times `maxFutureSkew`, and a sequence file allows a year.
const MAX_SKEW: Time = 3_000_000_000;
/// An hour. The specification gives this setting no range, so a node may refuse an extreme value.
const MAX_OWN_LEASE: Time = 3_600_000;

impl Large {
    pub(super) fn draw_timeouts(&mut self) {
        self.base.interval = 1_000 * self.size(self.shape.interval) as Time;
        self.base.suspect_timeout = self.timeout(2) + self.base.interval / 2;
        self.base.failure_timeout = self.base.suspect_timeout + self.timeout(0);
        self.base.verify_timeout = self.timeout(0);
        self.base.retention = self.base.failure_timeout + self.timeout(8);
        self.base.skew = MAX_SKEW.min(self.timeout(4) + self.duration(MAX_SKEW));
        self.base.clock_warning = self.timeout(4);
        self.sync_interval = self.timeout(0);
        self.dead_retention = self.timeout(0);
        self.lease = self.timeout(0);
    }

    /// A time of more than this many `gossipInterval`s.
    fn timeout(&mut self, intervals: Time) -> Time {
        self.base.interval * (intervals + self.size(self.shape.timeouts) as Time)
    }

    pub(super) fn draw_names(&mut self) {
        self.base.members = self.size(self.shape.members);
        // The ordinary actions need two strangers.
        self.strangers = self.size(self.shape.strangers).max(STRANGERS);

        // Long names differ only at their ends, so that a node that truncates them confuses them.
        let stem = self.stem(limits::NODE_ID.size() - NODE_ID.len());
        self.base.node_id = format!("{stem}{NODE_ID}");
        self.base.ids.clear();
        for number in 0..=self.informant() {
            // The node's own id sorts into the middle.
            let letter = pick!(self.base; 'Z', 'b', 'p', 'q');
            self.base.ids.push(format!("{stem}{letter}{number:x}"));
        }

        let stem = self.stem(KEY.size() - "k00".len());
        let keys = self.size(self.shape.keys);
        self.base.keys = (0..keys).map(|number| format!("{stem}k{number}")).collect();

        self.base.writers = vec![None, None, Some(self.base.id()), Some(self.base.node_id.clone())];
        self.base.theme = Theme::None;
        self.base.has_large_values = false;
    }

    /// The common beginning of some names, which is empty if names are short.
    fn stem(&mut self, most: usize) -> String {
        let length = self.name_length(most);
        self.base.letters(length)
    }

    fn name_length(&mut self, most: usize) -> usize {
        match self.shape.names {
            Names::Short => 0,
            Names::Long => self.size(most),
        }
    }

    pub(super) fn value(&mut self) -> Value {
        let length = self.up_to(self.shape.value_length);
        self.value_of(length)
    }

    /// A long, wide or deep value, whose text has about this length at most.
    fn value_of(&mut self, length: usize) -> Value {
        pick!(self.base;
            json!(self.base.letters(length)),
            json!(self.base.letters(length)),
            // Each of these strings has four bytes.
            json!(pick!(self.base; "xxxx", "éé", "😀", "\n\"").repeat(length / 4)),
            (0..length / 2).map(|number| number % 10).collect(),
            (0..length / 7).map(|number| (number.to_string(), number % 10)).collect(),
            nested(VALUE_DEPTH.size().min(length / 2)),
        )
    }

    pub(super) fn metadata(&mut self) -> Map<String, Value> {
        if self.shape.names == Names::Short {
            return Map::new();
        }

        let size = self.up_to(METADATA.size()).max(r#"{"m":""}"#.len());
        let fields = (0..size / 8).map(|number| (number.to_string(), json!(number % 10)));
        pick!(self.base; self.base.metadata_of(size), fields.collect())
    }

    /// A random address, which does not compress well. Each number gives another host.
    fn address(&mut self, number: usize) -> SocketAddr {
        let random = &mut self.base.random;
        let host = match self.shape.names {
            Names::Short => {
                let [high, low] = (number as u16).to_be_bytes();
                IpAddr::from([10, high, low, random.random_range(1..255)])
            }
            Names::Long => {
                let mut groups = [0; 8].map(|_| random.random_range(0x1000..=u16::MAX));
                groups[0] = 0xfd00;
                groups[7] = 0x1000 + number as u16;
                IpAddr::from(groups)
            }
        };
        SocketAddr::new(host, random.random_range(1_024..=u16::MAX))
    }

    /// The members, the strangers, and last the informant.
    pub(super) fn peers(&mut self) -> Vec<Peer> {
        let mut peers = Vec::from_iter((0..=self.informant()).map(|number| self.peer(number)));

        // Some members share an id, and some share a host.
        let id = self.base.id();
        let with_same_id = self.up_to(self.base.members / 30);
        for peer in &mut peers[..with_same_id] {
            peer.id.clone_from(&id);
        }

        let host = self.address(0).ip();
        let with_same_host = self.up_to(self.base.members / 2);
        for (peer, port) in peers[..with_same_host].iter_mut().zip(9_000..) {
            peer.address = SocketAddr::new(host, port).to_string();
        }
        peers
    }

    fn peer(&mut self, number: usize) -> Peer {
        let mut peer = Peer {
            id: self.base.ids[number].clone(),
            address: self.address(number).to_string(),
            uptime: self.duration(LONG_TIME),
            clock: 0,
            lease: json!(self.lease),
            has_run: true,
            is_behind_nat: false,
            metadata: self.metadata(),
            spelling: Vec::new(),
            token_length: u8::try_from(self.name_length(RUN.size())).ok(),
        };

        // Some peers have a wrong clock, NAT or unusual JSON.
        if number != self.informant() && self.base.chance(0.2) {
            peer.clock = pick!(self.base; -1, 0, 1) * self.duration(LONG_TIME);
            peer.is_behind_nat = self.base.chance(0.3);
            peer.spelling = vec![Spelling::ALL[self.base.below(Spelling::ALL.len())]];
        }
        peer
    }

    pub(super) fn config(&mut self, seed: u64, peers: &[Peer]) -> Map<String, Value> {
        let own = self.address(peers.len());
        let seeds = peers.iter().rev().take(self.size(self.shape.seeds));

        let smallest = PACKET_SIZE.least as usize;
        let packet_size = match self.shape.packets {
            Packets::Usual => pick!(self.base; 1_400, 1_400, smallest),
            Packets::Large => smallest + self.size(PACKET_SIZE.size() - smallest),
        };

        let mut config = json!({
            "nodeId": self.base.node_id,
            "host": own.ip().to_string(),
            "port": own.port(),
            "randomSeed": random_seed(seed),
            "seeds": Vec::from_iter(seeds.map(|peer| &peer.address)),
            "cluster": self.stem(CLUSTER.size()),
            "metadata": self.metadata(),
            "lease": pick!(self.base; 0, self.timeout(0).min(MAX_OWN_LEASE)),
            "gossipInterval": self.base.interval,
            "suspectTimeout": self.base.suspect_timeout,
            "failureTimeout": self.base.failure_timeout,
            "verifyTimeout": self.base.verify_timeout,
            "reconnectInterval": self.timeout(0),
            "deadRetention": self.dead_retention,
            "rememberedRetention": self.timeout(2) + self.duration(LONG_TIME),
            "syncInterval": self.sync_interval,
            "broadcastInterval": self.duration(self.base.interval / 50),
            "fanout": self.size(self.shape.fanout),
            "maxFutureSkew": self.base.skew,
            "tombstoneRetention": self.base.retention,
            "clockWarning": self.base.clock_warning,
            "maxPacketSize": packet_size,
        });

        if self.shape.limits == Limits::Exceeded {
            let third = self.base.keys.len().div_ceil(3);
            config["maxMembers"] = json!(self.base.members);
            config["maxEntries"] = json!(self.size(third));
            config["maxTombstones"] = json!(self.size(2 * third));
        }
        config.as_object().cloned().unwrap_or_default()
    }
}
