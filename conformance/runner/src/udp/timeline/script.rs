//! A timeline with its notes for the player, and the settings of its node.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use serde::Deserialize;
use serde_json::{Value, json};

use crate::implementation::{NodeSettings, Timing};
use crate::oracle::Plain;
use crate::spec::fixtures::{self, Kind, LocalWrite, Timeline, TimelineStep, Vector};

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

/// A timeline, and what the player must know to play it over UDP.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "Value")]
pub struct UdpTimeline {
    pub(super) timeline: Timeline,
    pub(super) notes: Notes,
    /// The JSON from which `timeline` was read. Only `relocation` uses it, because addresses and
    /// timestamps can stand anywhere, even in names.
    pub(super) source: Value,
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

impl TryFrom<Value> for UdpTimeline {
    type Error = serde_json::Error;

    fn try_from(source: Value) -> serde_json::Result<Self> {
        Ok(Self { timeline: Timeline::read(source.clone())?, notes: Notes::default(), source })
    }
}

/// Returns all timelines with their notes.
pub(super) fn load() -> Vec<Vector<UdpTimeline>> {
    let notes = serde_json::from_str(include_str!("../../../../../fixtures/over-udp.json"));
    let mut notes: BTreeMap<String, Notes> = notes.expect("cannot read fixtures/over-udp.json");

    let mut vectors = fixtures::all::<UdpTimeline>();
    for vector in &mut vectors {
        vector.data.notes = notes.remove(&vector.id).unwrap_or_default();
    }
    assert!(notes.is_empty(), "fixtures/over-udp.json names unknown timelines: {:?}", notes.keys());
    vectors
}

impl Kind for UdpTimeline {
    const FOLDER: &'static str = Timeline::FOLDER;

    fn read(data: Value) -> serde_json::Result<Self> {
        data.try_into()
    }
}

impl UdpTimeline {
    pub(super) fn steps(&self) -> impl Iterator<Item = &TimelineStep> {
        self.timeline.steps.iter()
    }

    /// Returns the messages that the steps deliver, without the raw datagrams.
    pub(super) fn messages(&self) -> impl Iterator<Item = &Value> {
        self.steps().filter_map(|step| step.receive.as_ref()?.message.as_ref())
    }

    /// Returns how many milliseconds the timeline takes if no step waits.
    pub(crate) fn duration(&self) -> u64 {
        self.steps().map(|step| step.at).max().unwrap_or_default()
    }

    /// Returns the parameters that the timeline sets, as JSON.
    pub(super) fn config(&self) -> Value {
        json!(self.timeline.config)
    }

    /// Returns whether the timeline sets this parameter.
    pub(super) fn sets(&self, parameter: &str) -> bool {
        self.timeline.config.contains_key(parameter)
    }

    /// Returns the text of the node's key file, if it has keys.
    pub(super) fn keys(&self) -> Option<&str> {
        self.timeline.config.get("keys")?.as_str()
    }

    /// Returns whether the node accepts version 0.
    pub(super) fn is_legacy(&self) -> bool {
        self.timeline.config.get("legacy") == Some(&Value::Bool(true))
    }

    /// Returns whether an entry from the time of the node's start can expire during the timeline.
    pub(super) fn has_short_retention(&self) -> bool {
        self.sets("tombstoneRetention")
    }

    /// Returns the settings of a node at this address, unless no command could express them.
    pub(super) fn settings(&self, listen: SocketAddr) -> Option<NodeSettings> {
        let seeds = self.timeline.peers.iter().map(|peer| peer.address).collect();
        let mut settings = NodeSettings { listen, seeds, ..NodeSettings::default() };
        let mut timing = Timing::scaled(1_000);

        for (name, value) in &self.timeline.config {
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

        for write in self.steps().filter_map(|step| step.set.clone()) {
            let LocalWrite { key, value, registered } = write;
            let writes = if registered { &mut settings.register } else { &mut settings.set };
            writes.push((key, value));
        }
        if self.notes.needs_dead_retention {
            settings.limits.push(("dead_retention_ms", timing.dead_retention));
        }
        Some(NodeSettings { exact_timing: Some(timing), ..settings })
    }
}

pub(super) fn raw_datagram(step: &TimelineStep) -> Option<Vec<u8>> {
    hex::decode(step.receive.as_ref()?.datagram.as_ref()?).ok()
}
