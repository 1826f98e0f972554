//! Exchanges with partners whose clocks are two days off.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::json;

use crate::cases::udp::shared::leases::{DEADLINE_INTERVALS, ask_if_accepted, unsynchronized_node};
use crate::cases::udp::shared::options::PATIENT;
use crate::cases::udp::shared::sync::starts_exchange;
use crate::cases::udp::shared::timing::HOUR;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::spec::message::entry;
use crate::udp::{Behaviour, UdpHarness, UdpPeer};
use crate::verdict::CaseError;
use crate::verdict::MessageKind;

const TWO_DAYS: u64 = 48 * HOUR;

pub(super) fn fast_partners() -> Case {
    /// Enough exchanges that a node which chooses at random stays within `MAX_REPEATS` in only 2%
    /// of the runs.
    const EXCHANGES: usize = 13;
    /// How often the same partner may come twice in a row. A correct node never repeats its
    /// partner, but a very late response can make one exchange look like two.
    const MAX_REPEATS: usize = 2;
    /// `syncInterval` as a multiple of `gossipInterval`.
    const SYNC_INTERVALS: u64 = 2;
    /// The exchanges get this many times their nominal time. A correct node starts each at most an
    /// eighth of this `syncInterval` late (chapter 1).
    const TIME_FACTOR: u64 = 2;

    let case = declare(
        "MGP1-REC-013/fast-partners",
        "asks the same member again after its response was future-dated",
    )
    .describe(format!(
        "A node has two seeds, and a `syncInterval` of {SYNC_INTERVALS} `gossipInterval`s. Both \
         seeds answer its probes and send empty SYNC responses, but their clocks are two days \
         ahead, so no exchange is complete. The node must start {EXCHANGES} exchanges within \
         {TIME_FACTOR} times as many `syncInterval`s. It should alternate between the seeds, and \
         may choose the same partner twice in a row at most {MAX_REPEATS} times. {PATIENT}"
    ));
    case.over_udp(|harness| {
        let listen = harness.free_address()?;
        let partners = [harness.peer("one", listen)?, harness.peer("other", listen)?];
        for partner in &partners {
            partner.configure(respond_with_fast_clock);
        }
        let node = harness.start_node(NodeSettings {
            listen,
            seeds: partners.iter().map(UdpPeer::address).collect(),
            sync_intervals: Some(SYNC_INTERVALS),
            ..NodeSettings::patient()
        })?;
        let timing = node.timing;
        if timing.sync_interval > SYNC_INTERVALS * timing.gossip_interval {
            return Err(harness.skip_for_default_of("sync_interval_ms"));
        }

        for partner in &partners {
            harness.join(partner)?;
        }

        let seen = partners.each_ref().map(UdpPeer::received_count);
        let exchanges = || exchange_partners(&partners, &seen, timing.sync_interval);
        let limit = TIME_FACTOR * EXCHANGES as u64 * timing.sync_interval;
        let are_enough =
            harness.pacer(&node)?.wait_until(limit, || exchanges().len() >= EXCHANGES)?;
        let expected = format!("an exchange every {} ms", timing.sync_interval);
        expect("MGP1-SYN-001", expected)
            .that(are_enough, format!("{} exchanges in {limit} ms", exchanges().len()))?;

        let chosen = exchanges();
        let repeats = chosen.array_windows().filter(|[one, next]| one == next).count();
        let expected = "the other member as the partner after each future-dated response";
        let actual =
            format!("the previous partner again in {repeats} of {} exchanges", chosen.len());
        expect("MGP1-REC-013", expected).that(repeats <= MAX_REPEATS, actual)
    })
}

/// Returns the partner of each exchange, oldest first. `seen` has the number of datagrams to ignore
/// for each partner.
fn exchange_partners(partners: &[UdpPeer], seen: &[usize], interval: u64) -> Vec<SocketAddr> {
    let mut requests = Vec::new();
    for (partner, seen) in partners.iter().zip(seen) {
        let received = partner.received_since(*seen).into_iter().filter(starts_exchange);
        requests.extend(received.map(|request| (request.sent_at(), partner.address())));
    }
    requests.sort_unstable();

    // A request is repeated after half a `gossipInterval` if its response is late (MGP1-SYN-005),
    // whereas the next exchange starts a whole `syncInterval` later. This bound lies between the
    // two.
    let repeat_window = interval * 3 / 4;
    requests.dedup_by(|(time, partner), (previous_time, previous_partner)| {
        partner == previous_partner && *time < *previous_time + repeat_window
    });
    requests.into_iter().map(|(_, partner)| partner).collect()
}

pub(super) fn fast_partner() -> Case {
    let case = declare(
        "MGP1-REC-006/fast-partner",
        "is synchronized after an exchange whose last response is future-dated",
    )
    .needs_profile("leases")
    .describe(format!(
        "A node has one seed, which answers probes but at first ignores SYNC requests. Then the \
         seed's clock jumps two days ahead, and it sends an empty response to each request. The \
         node must not regard such an exchange as complete. No message shows whether a node is \
         synchronized, so {DEADLINE_INTERVALS} `gossipInterval`s after the next SYNC request, the \
         seed sends a registration of an absent writer with an item of `leases`, between two \
         invalid items. A node that is not synchronized accepts the item (MGP1-LEA-005), and so \
         names that writer in its own SYNC response. {PATIENT}"
    ));
    case.over_udp(|harness| {
        let cause = "a future-dated response";
        check_stays_unsynchronized(harness, "MGP1-REC-006", cause, respond_with_fast_clock)
    })
}

fn respond_with_fast_clock(behaviour: &mut Behaviour) {
    behaviour.clock = TWO_DAYS.cast_signed();
    behaviour.sync = Some(json!({}));
}

pub(super) fn slow_partner() -> Case {
    let case = declare(
        "MGP1-REC-011/slow-partner",
        "is synchronized although it skipped the entries of a partner that started in its future",
    )
    .needs_profile("leases")
    .describe(format!(
        "A node has one seed, which answers probes but at first ignores SYNC requests. Then the \
         seed's `updated` moves two days ahead while its clock stays right, and each of its SYNC \
         responses has an entry that is dated at that `updated`. The node skips the entry, and \
         should not regard the exchange as complete. No message shows whether a node is \
         synchronized, so {DEADLINE_INTERVALS} `gossipInterval`s after the next SYNC request, the \
         seed sends a registration of an absent writer with an item of `leases`, between two \
         invalid items. A node that is not synchronized accepts the item (MGP1-LEA-005), and so \
         names that writer in its own SYNC response. {PATIENT}"
    ));
    case.over_udp(|harness| {
        check_stays_unsynchronized(harness, "MGP1-REC-011", "skipping a future entry", |seed| {
            seed.updated += TWO_DAYS;
            let skipped = entry(json!(1), seed.updated, "seed");
            seed.sync = Some(json!({"localData": {"skipped": skipped}}));
        })
    })
}

/// No message says whether a node is synchronized. But a node with the profile `leases` stops
/// accepting items soon after it is (MGP1-LEA-005), and a peer can see that.
fn check_stays_unsynchronized(
    harness: &UdpHarness<'_>,
    requirement: &str,
    cause: &str,
    configure_seed: impl FnOnce(&mut Behaviour),
) -> Result<(), CaseError> {
    let (node, seed) = unsynchronized_node(harness)?;
    seed.configure(configure_seed);
    harness.join(&seed)?;

    let patience = Duration::from_millis(node.timing.sync_interval) + harness.timeout();
    let request = seed.wait_within(seed.received_count(), patience, starts_exchange);
    expect("MGP1-SYN-001", "a SYNC request every syncInterval")
        .some_or(request, seed.lacks(MessageKind::SyncRequest))?;
    harness.pacer(&node)?.wait(DEADLINE_INTERVALS * node.timing.gossip_interval)?;

    let is_accepted = harness.wait_until(|| ask_if_accepted(&seed, &seed))?;
    let expected = format!("a node that is not synchronized after {cause}");
    expect(requirement, expected)
        .that(is_accepted, "it does not pass on a new item of `leases`, like a synchronized node")
}
