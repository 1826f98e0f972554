//! The kinds of messages that the rules tell apart, which are finer than a message's `type`.

use serde_json::Value;

/// What a message is for. `Any`, `Gossip` and `Sync` each cover several other kinds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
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
    Any,
}

impl MessageKind {
    /// Returns the narrowest kind of a message.
    pub fn of(message: &Value) -> Self {
        let has = |field: &str| Some(!message["data"][field].is_null());
        Self::with(message["type"].as_str(), has("pingId"), has("digests"))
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

    /// Returns whether a message is of this kind.
    pub fn covers(self, message: &Value) -> bool {
        match (self, Self::of(message)) {
            (Self::Any, _)
            | (Self::Gossip, Self::GossipProbe | Self::Broadcast)
            | (Self::Sync, Self::SyncRequest | Self::SyncResponse) => true,
            (wanted, actual) => wanted == actual,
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
            Self::Ping => ("PING", ""),
            Self::Pong => ("PONG", ""),
            Self::GossipProbe => ("GOSSIP", " with a pingId"),
            Self::Broadcast => ("GOSSIP", " without a pingId"),
            Self::Gossip => ("GOSSIP", ""),
            Self::SyncRequest => ("SYNC request", ""),
            Self::SyncResponse => ("SYNC response", ""),
            Self::Sync => ("SYNC", ""),
            Self::Membership => ("MEMBERSHIP message", ""),
            Self::Any => ("datagram", ""),
        }
    }
}
