//! A timeline with its notes for the player, and the settings of its node.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use serde::Deserialize;
use serde_json::{Value, json};

use crate::implementation::{NodeSettings, Timing};
use crate::oracle::Plain;
use crate::spec::fixtures::{self, Kind, LocalWrite, Timeline, Vector};
use crate::verdict::CaseError;

/// The node's address in every timeline.
pub(super) const NODE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9_000);

/// The parameters that are not timers, each with its placeholder.
const LIMITS: [(&str, &str); 5] = [
    ("maxMembers", "max_members"),
    ("maxEntries", "max_entries"),
    ("maxTombstones", "max_tombstones"),
    ("rememberedRetention", "remembered_retention_ms"),
    ("tombstoneRetention", "tombstone_retention_ms"),
];

/// A timeline as it stands in its file.
#[derive(Debug, Clone, Deserialize)]
#[serde(from = "Value")]
pub(crate) struct Script {
    pub(super) json: Value,
    pub(super) notes: Notes,
}

/// What the author of a timeline says about playing it over UDP, from `fixtures/over-udp.json`.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Notes {
    /// The numbers that are times on the node's wall clock, as offsets from `wall`.
    pub(super) timestamps: Vec<i64>,
    /// Why the timeline works only in virtual time, although a peer seems able to play it.
    pub(super) excluded: Option<String>,
    /// Whether it makes no difference if the node makes its local writes at its start.
    pub(super) writes_at_start: bool,
    /// Whether the command needs `{dead_retention_ms}` even for the default value.
    pub(super) needs_dead_retention: bool,
}

impl From<Value> for Script {
    fn from(json: Value) -> Self {
        Self { json, notes: Notes::default() }
    }
}

/// Returns all timelines with their notes.
pub(super) fn load() -> Vec<Vector<Script>> {
    let notes = serde_json::from_str(include_str!("../../../../../fixtures/over-udp.json"));
    let mut notes: BTreeMap<String, Notes> = notes.expect("cannot read fixtures/over-udp.json");

    let mut vectors = fixtures::all::<Script>();
    for vector in &mut vectors {
        vector.data.notes = notes.remove(&vector.id).unwrap_or_default();
    }
    assert!(notes.is_empty(), "fixtures/over-udp.json names unknown timelines: {:?}", notes.keys());
    vectors
}

impl Kind for Script {
    const FOLDER: &'static str = Timeline::FOLDER;

    fn read(data: Value) -> serde_json::Result<Self> {
        Ok(data.into())
    }
}

impl Script {
    pub(super) fn parse(&self) -> Result<Timeline, CaseError> {
        Timeline::read(self.json.clone()).map_err(|why| CaseError::Invalid(why.to_string()))
    }

    pub(super) fn steps(&self) -> impl Iterator<Item = &Value> {
        self.json["steps"].as_array().into_iter().flatten()
    }

    /// Returns how many milliseconds the timeline takes if no step waits.
    pub(crate) fn duration(&self) -> u64 {
        self.steps().filter_map(|step| step["at"].as_u64()).max().unwrap_or_default()
    }

    /// Returns the parameters that the timeline sets, as JSON.
    pub(super) fn config(&self) -> Value {
        self.json.get("config").cloned().unwrap_or_else(|| json!({}))
    }

    /// Returns the text of the node's key file, if it has keys.
    pub(super) fn keys(&self) -> Option<&str> {
        self.json["config"]["keys"].as_str()
    }

    /// Returns whether an entry from the time of the node's start can expire during the timeline.
    pub(super) fn has_short_retention(&self) -> bool {
        self.json["config"].get("tombstoneRetention").is_some()
    }

    /// Returns the settings of a node at this address, unless no command could express them.
    pub(super) fn settings(&self, listen: SocketAddr) -> Option<NodeSettings> {
        let peers = self.json["peers"].as_array().into_iter().flatten();
        let seeds = peers.filter_map(|peer| address_in(peer["address"].as_str()?)).collect();
        let mut settings = NodeSettings { listen, seeds, ..NodeSettings::default() };
        let mut timing = Timing::scaled(1_000);

        for (name, value) in self.json["config"].as_object().into_iter().flatten() {
            match name.as_str() {
                "gossipInterval" => timing.gossip_interval = value.as_u64()?,
                "suspectTimeout" => timing.suspect_timeout = value.as_u64()?,
                "failureTimeout" => timing.failure_timeout = value.as_u64()?,
                "verifyTimeout" => timing.verify_timeout = value.as_u64()?,
                "reconnectInterval" => timing.reconnect_interval = value.as_u64()?,
                "deadRetention" => timing.dead_retention = value.as_u64()?,
                "syncInterval" => timing.sync_interval = value.as_u64()?,
                "lease" => settings.lease_ms = Some(value.as_u64()?),
                "legacy" => settings.legacy = value.as_bool()?,
                // The key file is only written for an attempt.
                "keys" => {}
                "plain" if value == "send" => settings.plain = Plain::Send,
                "plain" if value == "accept" => settings.plain = Plain::Accept,
                "nodeId" => settings.id = value.as_str()?.to_owned(),
                "cluster" => settings.cluster = value.as_str()?.to_owned(),
                "seeds" => settings.seeds = Vec::deserialize(value).ok()?,
                "metadata" => settings.metadata = value.as_object()?.clone().into_iter().collect(),
                _ => {
                    let (_, placeholder) =
                        LIMITS.iter().find(|(parameter, _)| parameter == name)?;
                    settings.limits.push((placeholder, value.as_u64()?));
                }
            }
        }

        for write in self.steps().filter_map(|step| step.get("set")) {
            let LocalWrite { key, value, registered } = LocalWrite::deserialize(write).ok()?;
            let writes = if registered { &mut settings.register } else { &mut settings.set };
            writes.push((key, value));
        }
        if self.notes.needs_dead_retention {
            settings.limits.push(("dead_retention_ms", timing.dead_retention));
        }
        Some(NodeSettings { exact_timing: Some(timing), ..settings })
    }
}

/// Parses an address in its only valid form. Any other spelling must stay as it is.
pub(super) fn address_in(text: &str) -> Option<SocketAddr> {
    text.parse().ok().filter(|address: &SocketAddr| address.to_string() == text)
}

pub(super) fn raw_datagram(step: &Value) -> Option<Vec<u8>> {
    hex::decode(step["receive"]["datagram"].as_str()?).ok()
}
