//! The form of a sequence, which is also the form of the file that replays it.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::edit::Edit;
use super::spelling::Spelling;
use crate::oracle::model::Time;
use crate::read_text;
use crate::spec::settings;

/// The longest wait, pause or clock step: a year.
const MAX_TIME: Time = 365 * 86_400_000;

/// A node's configuration, its peers, and what happens to it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Sequence {
    /// The `config` of the adapter protocol.
    pub(super) config: Map<String, Value>,
    pub(super) peers: Vec<Peer>,
    pub(super) actions: Vec<Action>,
    /// A wait ends early after this many ticks. A node may tick at a fixed rate, and would then
    /// never get through a wait of days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) max_ticks: Option<usize>,
    /// Whether the node may refuse its `config`, because no requirement obliges it to accept it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) may_be_refused: bool,
}

impl Sequence {
    /// The number of actions.
    pub(crate) fn length(&self) -> usize {
        self.actions.len()
    }

    /// Returns the sequence in which every peer sends from its own address.
    pub(super) fn without_nat(&self) -> Self {
        let mut plain = self.clone();
        for peer in &mut plain.peers {
            peer.is_behind_nat = false;
        }

        for action in &mut plain.actions {
            if let Action::Send(message) = action
                && let Some(Oddity::OtherPort | Oddity::SourceOf(_) | Oddity::RunOf(_)) =
                    message.oddity
            {
                message.oddity = None;
            }
        }
        plain
    }

    /// Returns the sequence with ordinary settings, or `None` if it has no extreme settings that
    /// can be removed, or if it exists to test them.
    pub(super) fn without_extremes(&self) -> Option<Self> {
        if self.may_be_refused {
            return None;
        }
        let config = settings::without_extremes(&self.config)?;
        Some(Self { config, ..self.clone() })
    }

    /// The contents of the file that replays the sequence.
    pub(crate) fn text(&self) -> String {
        serde_json::to_string_pretty(self).unwrap_or_default() + "\n"
    }

    /// Writes the sequence to a file in the directory, and returns the path of that file.
    pub(crate) fn save(&self, directory: &Path, name: &str) -> Result<PathBuf, String> {
        let stem = name.replace(|character: char| !character.is_ascii_alphanumeric(), "-");
        let file = directory.join(stem + ".json");
        std::fs::create_dir_all(directory)
            .and_then(|()| crate::files::write(&file, self.text().as_bytes()))
            .map_err(|error| format!("cannot write {}: {error}", file.display()))?;
        Ok(file)
    }

    /// Reads a file that [`Counterexample::save`](super::Counterexample::save) wrote.
    ///
    /// # Errors
    /// Why the file cannot be read, or is not a sequence.
    pub fn read(file: &Path) -> Result<Self, String> {
        let invalid = |why: String| format!("cannot replay {}: {why}", file.display());
        let text = read_text(file).map_err(|error| invalid(error.to_string()))?;
        let value: Value =
            serde_json::from_str(&text).map_err(|error| invalid(error.to_string()))?;
        let sequence: Self =
            Self::deserialize(&value).map_err(|error| invalid(error.to_string()))?;

        match sequence.actions.iter().position(|action| !action.has_valid_time()) {
            Some(place) => {
                Err(invalid(format!("the time of action {} is out of range", place + 1)))
            }
            None => Ok(sequence),
        }
    }
}

/// A peer as it is at the start. It is silent until it joins.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Peer {
    pub id: String,
    pub address: String,
    /// For how long it has been running.
    pub uptime: Time,
    /// How far its wall clock is ahead.
    pub clock: Time,
    /// The `lease` in its PONGs, which can be invalid. Null leaves the field out.
    pub lease: Value,
    pub has_run: bool,
    pub is_behind_nat: bool,
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub metadata: Map<String, Value>,
    /// How it writes its messages.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub spelling: Vec<Spelling>,
    /// Its `run` and its `pingId`s are padded to this length.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_length: Option<u8>,
}

/// One thing that happens. A `peer` is an index into the peers, which wraps around.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub(super) enum Action {
    /// The peer introduces itself. From now on it answers probes, and SYNC requests unless muted.
    Join {
        peer: usize,
    },
    /// The peer starts again with a new `run`, and with a new `updated` unless it `keeps_updated`.
    Restart {
        peer: usize,
        id: Option<String>,
        lease: Value,
        metadata: Value,
        keeps_updated: bool,
        pings: bool,
    },
    /// The peer stops answering.
    Crash {
        peer: usize,
    },
    /// The peer sends a MEMBERSHIP message and stops answering.
    Depart {
        peer: usize,
    },
    /// The peer stops or resumes responding to SYNC requests by itself.
    Mute {
        peer: usize,
        is_muted: bool,
    },
    Send(SymbolicMessage),
    /// An earlier datagram arrives again, counted back from the last one.
    Replay {
        ago: usize,
    },
    Set {
        key: String,
        value: Value,
        registered: bool,
    },
    /// A local write whose entry has exactly this size in canonical form.
    SetSized {
        key: String,
        size: usize,
        registered: bool,
    },
    /// Local writes of this many different keys.
    Burst {
        count: usize,
    },
    Delete {
        key: String,
    },
    Wait {
        ms: Time,
    },
    /// Time passes until the node sends a SYNC request, but for at most this long. A request in the
    /// current millisecond counts.
    AwaitRequest {
        ms: Time,
    },
    /// The node gets no tick for this long and then gets one, regardless of its `wake`.
    TickAfter {
        ms: Time,
    },
    /// The node's next tick is this late. Unless it `ticks` at once, datagrams can come first.
    Pause {
        ms: Time,
        ticks: bool,
    },
    /// The node's wall clock is stepped, or corrected if `ms` is absent.
    StepClock {
        ms: Option<Time>,
        with_peers: bool,
    },
    /// The peer's wall clock is set to be this far ahead of the node's.
    SetPeerClock {
        peer: usize,
        ahead: Time,
    },
    /// The node is stopped, and leaves as soon as it no longer waits.
    Stop,
    Leave,
}

impl Action {
    fn has_valid_time(&self) -> bool {
        match self {
            Self::Wait { ms }
            | Self::AwaitRequest { ms }
            | Self::TickAfter { ms }
            | Self::Pause { ms, .. } => (0..=MAX_TIME).contains(ms),
            Self::StepClock { ms: Some(ms), .. } | Self::SetPeerClock { ahead: ms, .. } => {
                (-MAX_TIME..=MAX_TIME).contains(ms)
            }
            _ => true,
        }
    }
}

/// A message of a peer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct SymbolicMessage {
    pub peer: usize,
    pub body: Body,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub entries: Vec<SymbolicEntry>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heartbeats: Option<Vec<Heartbeat>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leases: Vec<LeaseItem>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oddity: Option<Oddity>,
    /// Changes to the finished message, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub edits: Vec<Edit>,
}

/// An item of a message's `heartbeats`. A file stores it as the array `[peer, age]`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(from = "(Option<usize>, Time)", into = "(Option<usize>, Time)")]
pub(super) struct Heartbeat {
    /// The peer that the heartbeat is about, or `None` for the node itself.
    pub peer: Option<usize>,
    /// In tenths of a second.
    pub age: Time,
}

impl From<(Option<usize>, Time)> for Heartbeat {
    fn from((peer, age): (Option<usize>, Time)) -> Self {
        Self { peer, age }
    }
}

impl From<Heartbeat> for (Option<usize>, Time) {
    fn from(heartbeat: Heartbeat) -> Self {
        (heartbeat.peer, heartbeat.age)
    }
}

/// An item of a message's `leases`. A file stores it as the array `[writer, time, cutoff]`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(from = "(String, Time, Moment)", into = "(String, Time, Moment)")]
pub(super) struct LeaseItem {
    pub writer: String,
    /// How much of the writer's lease is left.
    pub time: Time,
    pub cutoff: Moment,
}

impl From<(String, Time, Moment)> for LeaseItem {
    fn from((writer, time, cutoff): (String, Time, Moment)) -> Self {
        Self { writer, time, cutoff }
    }
}

impl From<LeaseItem> for (String, Time, Moment) {
    fn from(item: LeaseItem) -> Self {
        (item.writer, item.time, item.cutoff)
    }
}

/// The type of a message, and the fields that depend on the type.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Body {
    Ping,
    Gossip,
    /// A GOSSIP with a `pingId`.
    Probe,
    /// A PONG for an earlier probe, counted back from the last one to this peer or to `of`.
    Pong {
        ago: usize,
        of: Option<usize>,
    },
    Membership,
    Request {
        prefix: String,
        digests: DigestChoice,
    },
    /// Without a `prefix`, it is for the node's last request. The partner sends it if `is_partner`.
    Response {
        prefix: Option<String>,
        more: String,
        is_partner: bool,
    },
}

/// How the digests of a request relate to the node's own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum DigestChoice {
    Empty,
    Equal,
    OneMissing,
    Different,
}

/// The one thing that is unusual about a message.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Oddity {
    /// It comes from another port of the peer's host.
    OtherPort,
    /// It comes from the address of this peer.
    SourceOf(usize),
    /// It comes from another port, with the `run` of this peer's first start.
    RunOf(usize),
    /// Its `address` is that of this peer, or of the node for `None`.
    AddressOf(Option<usize>),
    /// Its `timestamp` is this much earlier.
    Delayed(Time),
    /// Its `updated` is this much later.
    Updated(Time),
    /// A field of its envelope has this value.
    Field(String, Value),
}

/// An entry whose `timestamp` is resolved when its message is sent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct SymbolicEntry {
    pub key: String,
    pub kind: EntryKind,
    /// The sender's id if absent.
    pub writer: Option<String>,
    pub value: Value,
    /// The `timestamp` is this long after that moment.
    pub dated: (Time, Moment),
    /// Fields that replace those of the entry, which can make it invalid.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub overrides: Map<String, Value>,
    /// Replaces the value with a string that gives the entry this size in canonical form.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<u16>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum EntryKind {
    Value,
    Tombstone,
    Registration,
    /// The entry that the node holds for the key, if any.
    Echo,
}

/// A time that depends on the state of the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Moment {
    Zero,
    /// The node's wall clock.
    Now,
    /// The node's `updated`.
    NodeStart,
    /// The `updated` of the writer.
    WriterStart,
    /// The `timestamp` of the entry that the node holds for the key.
    Held,
    /// The `timestamp` of the entry that the node holds for another key.
    OtherKey,
    /// This long after the `timestamp` of a registration of the writer that the node holds.
    AfterRegistration(i8),
}
