//! The ways in which a sequence can be large. Most sizes lie just above a power of two, where fixed
//! buffers, batches and narrow integers overflow.
//!
//! The shapes reach about 260 members, 100 members that fail at once, 100 candidates, 36 seed
//! nodes, and 1,100 keys, or 400 keys together with 100 members. Local writes, items of `leases`
//! and repetitions of one input reach about 260. Names, `fanout`, `maxPacketSize` and datagrams
//! reach the limits of the specification, and times exceed 2^32 ms.

use super::Large;

/// The greatest sizes of a sequence, and what happens in it.
pub(super) struct Shape {
    pub members: usize,
    /// The peers that do not join at the start.
    pub strangers: usize,
    pub seeds: usize,
    pub keys: usize,
    pub fanout: usize,
    pub names: Names,
    pub value_length: usize,
    pub packets: Packets,
    pub limits: Limits,
    /// The `gossipInterval` in seconds.
    pub interval: usize,
    /// The number of `gossipInterval`s by which the other timeouts exceed their minimum.
    pub timeouts: usize,
    /// What happens before the first peer joins.
    pub opening: Option<fn(&mut Large)>,
    pub episodes: &'static [fn(&mut Large)],
}

/// The lengths of ids, keys, tokens, addresses, metadata and the cluster name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Names {
    Short,
    /// Up to the limits of the specification.
    Long,
}

/// The node's `maxPacketSize`.
#[derive(Clone, Copy)]
pub(super) enum Packets {
    /// The default or the minimum, so that the node has to leave items out.
    Usual,
    /// Up to the maximum, so that the node has to send many items at once.
    Large,
}

/// The node's `maxMembers`, `maxEntries` and `maxTombstones`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Limits {
    Default,
    /// Too low for all members and keys.
    Exceeded,
}

const SMALL: Shape = Shape {
    members: 1,
    strangers: 2,
    seeds: 1,
    keys: 4,
    fanout: 3,
    names: Names::Short,
    value_length: 4,
    packets: Packets::Usual,
    limits: Limits::Default,
    interval: 1,
    timeouts: 1,
    opening: None,
    episodes: &[],
};

#[rustfmt::skip]
pub(super) const SHAPES: &[Shape] = &[
    // Many members fail at once.
    Shape {
        members: 104,
        episodes: &[Large::heartbeats, Large::id_conflict, Large::crashes, Large::values],
        ..SMALL
    },
    // More members than a byte can count.
    Shape {
        members: 260, fanout: 32, packets: Packets::Large,
        episodes: &[Large::heartbeats, Large::values],
        ..SMALL
    },
    // Many entries arrive, change and expire at once.
    Shape {
        keys: 420,
        episodes: &[Large::tombstones, Large::previous_run, Large::values, Large::requests],
        ..SMALL
    },
    // The store has more entries than the largest datagram.
    Shape {
        keys: 1_100, packets: Packets::Large,
        episodes: &[Large::values, Large::requests],
        ..SMALL
    },
    // Heartbeats, entries and leases compete for the room in a datagram.
    Shape {
        members: 40, keys: 40, names: Names::Long, value_length: 200,
        episodes: &[Large::mixed_entries, Large::heartbeats, Large::requests, Large::id_conflict],
        ..SMALL
    },
    // Many writers have leases.
    Shape {
        members: 68, keys: 110, packets: Packets::Large,
        episodes: &[Large::registrations, Large::requests, Large::departures],
        ..SMALL
    },
    // One writer has many registrations, and many writers are absent.
    Shape {
        keys: 270, packets: Packets::Large,
        episodes: &[Large::absent_writers, Large::registrations, Large::departures],
        ..SMALL
    },
    // Many entries are evicted at once.
    Shape {
        keys: 400, limits: Limits::Exceeded, packets: Packets::Large,
        episodes: &[Large::tombstones, Large::values, Large::requests],
        ..SMALL
    },
    // A long member list is full.
    Shape {
        members: 36, strangers: 20, fanout: 12, limits: Limits::Exceeded,
        episodes: &[Large::values, Large::restarts, Large::departures, Large::newcomers],
        ..SMALL
    },
    // The node writes many keys before it has a member.
    Shape {
        keys: 270,
        opening: Some(Large::writes),
        episodes: &[Large::heartbeats, Large::stop],
        ..SMALL
    },
    // The node maintains many entries of its own.
    Shape {
        keys: 70, value_length: 500,
        episodes: &[Large::own_registrations, Large::previous_run, Large::requests, Large::deletions],
        ..SMALL
    },
    // The node has many addresses to probe.
    Shape {
        strangers: 104, seeds: 36,
        episodes: &[Large::candidates],
        ..SMALL
    },
    // Names, values and prefixes are long.
    Shape {
        members: 3, keys: 12, names: Names::Long, value_length: 200,
        episodes: &[
            Large::long_exchange, Large::values, Large::requests, Large::registrations,
            Large::restarts, Large::skipped_items, Large::writes, Large::probe_through_nat,
            Large::motifs,
        ],
        ..SMALL
    },
    // Timeouts last for weeks, which is more than 2^32 ms.
    Shape {
        members: 2, interval: 1_000_000,
        episodes: &[
            Large::registrations, Large::heartbeats, Large::crashes, Large::tombstones,
            Large::own_registrations, Large::departures, Large::motifs,
        ],
        ..SMALL
    },
    // Timeouts last for many intervals, and the node runs for months.
    Shape {
        members: 2, interval: 5, timeouts: 18,
        episodes: &[
            Large::registrations, Large::crashes, Large::heartbeats, Large::long_pauses,
            Large::clock_steps, Large::departures,
        ],
        ..SMALL
    },
    // The same things happen many times.
    Shape {
        keys: 2,
        episodes: &[Large::values, Large::repetitions, Large::flapping],
        ..SMALL
    },
    // Both the cluster and the store are large.
    Shape {
        members: 100, keys: 400, value_length: 100,
        episodes: &[Large::synced_values, Large::requests, Large::heartbeats],
        ..SMALL
    },
];
