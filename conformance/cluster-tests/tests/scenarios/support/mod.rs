//! What every scenario imports.

mod connection;
mod lineup;
mod network;
mod node;
mod settings;

pub use cluster_tests::scenario;
pub use conformance_runner::implementation::reference::Reference as Language;
pub use mumbai_gossip_proto::wire::{Message, Type};
pub use rand::RngExt;
pub use serde_json::{Value, json};
pub use simulated_cluster::{Datagram, EPOCH, Host, Process, host};

pub use lineup::Lineup;
pub(crate) use lineup::tests_of;
pub use network::Network;
pub use node::{Entry, Event, Node, Read, Refusal, State};
pub use settings::{KEY, Settings, defaults, encrypted, saved, seeds, with, without_exchanges};

pub const MINUTE: u64 = 60_000;
/// An hour of clock skew.
pub const HOUR: i64 = 3_600_000;
/// A clock that is this far off is beyond the default `maxFutureSkew` and `tombstoneRetention`.
pub const TWO_DAYS: i64 = 48 * HOUR;

/// Whether a message is a GOSSIP that is not a probe, as a broadcast is.
pub fn is_broadcast(message: &Message) -> bool {
    message.kind == Type::Gossip && message.data.ping_id.is_none()
}

/// Whether a message carries an entry with this key.
pub fn carries(message: &Message, key: &str) -> bool {
    message.data.local_data.iter().flatten().any(|entry| entry.key == key)
}
