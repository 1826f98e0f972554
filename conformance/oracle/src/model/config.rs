//! The settings of a node, and the profiles that change what it does.

use serde_json::{Value, json};

use super::freedoms::LATE_TICK;
use super::stored::Stored;
use super::time::Time;
use crate::canonical;
use crate::spec::parameters;

/// The default of `maxPacketSize`.
pub(super) const DEFAULT_PACKET_SIZE: usize = 1_400;
/// The size that a node with that default should not exceed (MGP1-NET-005).
pub(super) const SAFE_PACKET_SIZE: usize = 1_232;

/// The parameters of chapter 11 under their own names, and the other settings of a node.
#[derive(Debug, Clone)]
pub(super) struct Config {
    pub id: String,
    pub address: String,
    pub cluster: String,
    /// In canonical form.
    pub metadata: String,
    pub seeds: Vec<String>,
    pub lease: Time,
    pub gossip_interval: Time,
    pub suspect_timeout: Time,
    pub failure_timeout: Time,
    pub verify_timeout: Time,
    pub reconnect_interval: Time,
    pub dead_retention: Time,
    pub remembered_retention: Time,
    pub sync_interval: Time,
    pub broadcast_interval: Time,
    pub max_future_skew: Time,
    pub tombstone_retention: Time,
    pub clock_warning: Time,
    pub fanout: usize,
    pub max_packet_size: usize,
    pub max_members: usize,
    pub max_entries: usize,
    pub max_tombstones: usize,
    pub implements: Implemented,
}

/// The profiles that change how a node handles an input. For the other profiles it is enough that
/// the ledger ignores their checks.
pub const BEHAVIOR_PROFILES: [&str; 4] = ["anti-entropy", "recovery", "networks", "leases"];

/// Which of the [`BEHAVIOR_PROFILES`] a node implements.
#[derive(Debug, Clone, Copy)]
pub(super) struct Implemented {
    pub anti_entropy: bool,
    pub recovery: bool,
    pub networks: bool,
    pub leases: bool,
}

impl Config {
    /// Reads the `config` of the adapter protocol.
    pub fn read(config: &Value, implemented: &[String]) -> Self {
        let text = |name: &str| config[name].as_str().unwrap_or_default().to_owned();
        let number = |name| config[name].as_u64().unwrap_or_else(|| parameters::default(name));
        let time = |name| Time::try_from(number(name)).unwrap_or(Time::MAX);
        let count = |name| usize::try_from(number(name)).unwrap_or(usize::MAX);

        let [anti_entropy, recovery, networks, leases] =
            BEHAVIOR_PROFILES.map(|name| implemented.iter().any(|profile| profile == name));
        let host = text("host");
        let port = &config["port"];
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let seeds = config["seeds"].as_array().into_iter().flatten();

        Self {
            id: text("nodeId"),
            address: format!("{host}:{port}"),
            cluster: text("cluster"),
            metadata: canonical(config.get("metadata").unwrap_or(&json!({}))),
            seeds: seeds.filter_map(Value::as_str).map(str::to_owned).collect(),
            lease: config["lease"].as_i64().unwrap_or(0),
            gossip_interval: time("gossipInterval"),
            suspect_timeout: time("suspectTimeout"),
            failure_timeout: time("failureTimeout"),
            verify_timeout: time("verifyTimeout"),
            reconnect_interval: time("reconnectInterval"),
            dead_retention: time("deadRetention"),
            remembered_retention: time("rememberedRetention"),
            sync_interval: time("syncInterval"),
            broadcast_interval: time("broadcastInterval"),
            max_future_skew: time("maxFutureSkew"),
            tombstone_retention: time("tombstoneRetention"),
            clock_warning: time("clockWarning"),
            fanout: count("fanout"),
            max_packet_size: count("maxPacketSize"),
            max_members: count("maxMembers"),
            max_entries: count("maxEntries"),
            max_tombstones: count("maxTombstones"),
            implements: Implemented { anti_entropy, recovery, networks, leases },
        }
    }

    pub fn half_interval(&self) -> Time {
        self.gossip_interval / 2
    }

    /// How late anything may happen that a node checks in its tick.
    pub fn tick(&self) -> Time {
        LATE_TICK.allows(self.gossip_interval / 4 + 1)
    }

    pub fn is_seed(&self, address: &str) -> bool {
        self.seeds.iter().any(|seed| seed == address)
    }

    pub fn other_seeds(&self) -> impl Iterator<Item = &String> {
        self.seeds.iter().filter(|seed| **seed != self.address)
    }

    /// Whether a `timestamp` is future-dated when the wall clock shows `wall` (MGP1-STO-007).
    pub fn is_future(&self, timestamp: Time, wall: Time) -> bool {
        timestamp > wall + self.max_future_skew
    }

    /// Whether a tombstone or a registration has outlived `tombstoneRetention` (MGP1-STO-010).
    pub fn is_expired(&self, entry: &Stored, wall: Time) -> bool {
        (entry.deleted || entry.registered) && wall - entry.time() > self.tombstone_retention
    }

    /// The number of tombstones, or of other entries, that the node may hold.
    pub fn store_limit(&self, is_tombstone: bool) -> usize {
        if is_tombstone { self.max_tombstones } else { self.non_tombstone_limit() }
    }

    /// The number of entries other than tombstones that the node may hold.
    pub fn non_tombstone_limit(&self) -> usize {
        2 * self.max_entries
    }

    /// The size up to which a message certainly fits (MGP1-NET-005).
    pub fn packet_size(&self) -> usize {
        match self.max_packet_size {
            DEFAULT_PACKET_SIZE => SAFE_PACKET_SIZE,
            size => size,
        }
    }
}
