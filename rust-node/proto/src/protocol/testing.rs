//! Small builders for the unit tests of the protocol modules.

use alloc::sync::Arc;
use core::net::SocketAddr;

use super::store::Store;
use super::time::{Clocks, Mono, Wall};
use super::{Config, Parameters};
use crate::prelude::*;
use crate::wire::{CanonicalJson, Data, Entry, Message, Type};

/// The wall clock when the monotonic clock shows 0.
const START: u64 = 1_760_000_000_000;

pub(super) fn at(mono: u64) -> Clocks {
    Clocks { mono: Mono(mono), wall: Wall(START + mono) }
}

pub(super) fn address(host: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, host], 9100))
}

/// The default configuration of the node under test, whose id is `own`.
pub(super) fn config() -> Config {
    Config::new("own", address(250))
}

/// A PONG from a peer that started at the time 0 and has no clock skew.
pub(super) fn answer(host: u8, id: &str, now: u64) -> Message {
    Message {
        dialect: None,
        cluster: String::new(),
        kind: Type::Pong,
        sender_id: id.to_owned(),
        address: address(host),
        updated: START,
        timestamp: START + now,
        data: Data::default(),
    }
}

pub(super) fn entry(key: &str, timestamp: u64, writer: &str) -> Arc<Entry> {
    Arc::new(Entry {
        key: key.to_owned(),
        value: CanonicalJson::null(),
        timestamp,
        source_node: writer.to_owned(),
        deleted: false,
        registered: false,
    })
}

pub(super) fn registration(key: &str, timestamp: u64, writer: &str) -> Arc<Entry> {
    Arc::new(Entry { registered: true, ..Entry::clone(&entry(key, timestamp, writer)) })
}

pub(super) fn tombstone(key: &str, timestamp: u64, writer: &str) -> Arc<Entry> {
    Arc::new(Entry { deleted: true, ..Entry::clone(&entry(key, timestamp, writer)) })
}

pub(super) fn store_with(entries: impl IntoIterator<Item = Arc<Entry>>) -> Store {
    let mut store = Store::new(&Parameters::default(), "own");
    for entry in entries {
        store.restore(&entry, &mut Vec::new());
    }
    store
}
