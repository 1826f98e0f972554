//! The kinds of messages that the rules tell apart, which are finer than a message's `type`.

use std::fmt;

use serde_json::Value;

use crate::Message;

/// What a message is for. `Any`, `Gossip` and `Sync` each cover several other kinds, so a
/// decoded message never has them. `Any` is also the kind of a datagram without a message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum MessageKind {
    Ping,
    Pong,
    /// A GOSSIP with a `pingId`.
    GossipProbe,
    /// A GOSSIP without a `pingId`.
    Broadcast,
    Gossip,
    SyncRequest,
    SyncResponse,
    Sync,
    Membership,
    #[default]
    Any,
}

impl MessageKind {
    /// Returns the narrowest kind of a message.
    pub fn of(message: &Message) -> Self {
        message.kind
    }

    /// Returns the narrowest kind of a JSON object with the fields of a message.
    pub fn of_json(fields: &Value) -> Self {
        let has = |field: &str| Some(!fields["data"][field].is_null());
        Self::with(fields["type"].as_str(), has("pingId"), has("digests"))
    }

    /// Returns the narrowest kind that follows from what is known about a message.
    pub fn with(kind: Option<&str>, has_ping_id: Option<bool>, has_digests: Option<bool>) -> Self {
        match (kind, has_ping_id, has_digests) {
            (Some("PING"), ..) => Self::Ping,
            (Some("PONG"), ..) => Self::Pong,
            (Some("GOSSIP"), Some(true), _) => Self::GossipProbe,
            (Some("GOSSIP"), Some(false), _) => Self::Broadcast,
            (Some("GOSSIP"), None, _) => Self::Gossip,
            (Some("SYNC"), _, Some(true)) => Self::SyncRequest,
            (Some("SYNC"), _, Some(false)) => Self::SyncResponse,
            (Some("SYNC"), _, None) => Self::Sync,
            (Some("MEMBERSHIP"), ..) => Self::Membership,
            _ => Self::Any,
        }
    }

    /// Returns whether this kind includes the kind of a message.
    pub fn covers(self, actual: Self) -> bool {
        match self {
            Self::Any => true,
            Self::Gossip => actual.is_gossip(),
            Self::Sync => actual.is_sync(),
            wanted => wanted == actual,
        }
    }

    pub fn is_ping(self) -> bool {
        self == Self::Ping
    }

    pub fn is_pong(self) -> bool {
        self == Self::Pong
    }

    pub fn is_gossip(self) -> bool {
        matches!(self, Self::Gossip | Self::GossipProbe | Self::Broadcast)
    }

    pub fn is_broadcast(self) -> bool {
        self == Self::Broadcast
    }

    pub fn is_sync(self) -> bool {
        matches!(self, Self::Sync | Self::SyncRequest | Self::SyncResponse)
    }

    pub fn is_sync_request(self) -> bool {
        self == Self::SyncRequest
    }

    pub fn is_sync_response(self) -> bool {
        self == Self::SyncResponse
    }

    pub fn is_leave(self) -> bool {
        self == Self::Membership
    }

    /// Returns whether this is a PING, or a GOSSIP with a `pingId`.
    pub fn is_probe(self) -> bool {
        matches!(self, Self::Ping | Self::GossipProbe)
    }

    /// Returns whether this is a PONG or a SYNC response, which no timer sends.
    pub fn is_reply(self) -> bool {
        matches!(self, Self::Pong | Self::SyncResponse)
    }

    /// Returns the `type` of such a message, or the empty string for `Any`.
    pub fn type_name(self) -> &'static str {
        match self {
            Self::Ping => "PING",
            Self::Pong => "PONG",
            Self::GossipProbe | Self::Broadcast | Self::Gossip => "GOSSIP",
            Self::SyncRequest | Self::SyncResponse | Self::Sync => "SYNC",
            Self::Membership => "MEMBERSHIP",
            Self::Any => "",
        }
    }

    /// Returns the `type`, and for a SYNC also whether it is a request or a response.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::SyncRequest => "SYNC request",
            Self::SyncResponse => "SYNC response",
            _ => self.type_name(),
        }
    }

    /// Returns a phrase such as "1 PONG" or "2 GOSSIPs with a pingId".
    pub fn counted(self, count: usize) -> String {
        let (noun, detail) = self.words();
        format!("{count} {noun}{}{detail}", if count == 1 { "" } else { "s" })
    }

    /// Returns a phrase such as "GOSSIPs with a pingId".
    pub fn plural(self) -> String {
        let (noun, detail) = self.words();
        format!("{noun}s{detail}")
    }

    fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::GossipProbe => ("GOSSIP", " with a pingId"),
            Self::Broadcast => ("GOSSIP", " without a pingId"),
            Self::Membership => ("MEMBERSHIP message", ""),
            Self::Any => ("datagram", ""),
            _ => (self.name(), ""),
        }
    }
}

impl fmt::Display for MessageKind {
    /// Writes the `type` of such a message.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.type_name())
    }
}
