//! What a node holds when it becomes ready while its peers restart.
//!
//! The node under test is the *reader*. It often joins through a seed that is still *empty*,
//! because the SYNC requests of all other nodes are dropped. It must then get the key from an older
//! member.

use mumbai_gossip::protocol::Config;
use mumbai_gossip::wire::{Message, Type};

use crate::network::{Network, host};

const OLDEST: usize = 0;
const SECOND: usize = 1;
const EMPTY_SEED: usize = 2;
const READER: usize = 3;

/// The two oldest nodes hold a key. The empty seed never finishes loading.
fn cluster() -> Network {
    let mut net = Network::new(1);
    net.join(OLDEST, "oldest");
    net.set(host(OLDEST), "key", 1);
    net.run(1_000);
    net.join(SECOND, "second");
    net.run(110_000);

    net.omits = Some(is_request_of_peer);
    net.join(EMPTY_SEED, "empty");
    net.run(2_500);
    net
}

/// Whether a message is a SYNC request of any node but the reader.
fn is_request_of_peer(message: &Message) -> bool {
    message.data.digests.is_some() && message.address != host(READER)
}

fn is_sync_from(message: &Message, senders: &[usize]) -> bool {
    message.kind == Type::Sync && senders.iter().any(|sender| message.address == host(*sender))
}

fn make_oldest_ignore_sync(net: &mut Network) {
    net.omits = Some(|message| is_request_of_peer(message) || is_sync_from(message, &[OLDEST]));
}

fn synchronize_with(net: &mut Network, seed: usize) {
    let mut config = Config::new("reader", host(READER));
    config.seeds = vec![host(seed)];
    net.start(config, 0);
    net.until(5_000, |net| net.machine(host(READER)).is_synchronized());
}

/// Lets the reader sync with its seed, then find the oldest member, and then the second oldest.
fn join_through_empty_seed(net: &mut Network) {
    net.cut = |from, to| to == host(READER) && [OLDEST, SECOND].map(host).contains(&from);
    synchronize_with(net, EMPTY_SEED);

    net.cut = |from, to| to == host(READER) && from == host(SECOND);
    net.until(5_000, |net| net.state(host(READER), host(OLDEST)).is_some());
    net.cut = |_, _| false;
}

fn restart_oldest_during_its_exchange(net: &mut Network) {
    net.run(1_200);
    net.kill(host(OLDEST));
    net.join(OLDEST, "oldest");
    net.omits = Some(is_request_of_peer);
}

/// Checks that the reader is not ready for this long without a SYNC response, and then gets ready.
fn assert_waits_for_a_response(net: &mut Network, time: u64) {
    net.omits =
        Some(|message| is_request_of_peer(message) || is_sync_from(message, &[SECOND, EMPTY_SEED]));
    net.run(time);
    assert!(!net.machine(host(READER)).is_loaded());

    net.omits = Some(is_request_of_peer);
    assert_ready_within(net, 5_000);
}

fn assert_ready_within(net: &mut Network, limit: u64) {
    net.until(limit, |net| net.machine(host(READER)).is_loaded());
}

fn assert_ready_with_key_within(net: &mut Network, limit: u64) {
    assert_ready_within(net, limit);
    assert!(net.machine(host(READER)).get("key").is_some());
}

#[test]
fn a_node_whose_seed_is_still_loading_waits_for_the_oldest_member() {
    let mut net = cluster();
    join_through_empty_seed(&mut net);
    assert_ready_with_key_within(&mut net, 1_500);
}

#[test]
fn the_oldest_member_is_awaited_even_if_younger_members_have_filled_the_queue() {
    let mut net = Network::new(1);
    net.join(OLDEST, "oldest");
    net.set(host(OLDEST), "key", 1);
    net.run(5_000);

    net.omits = Some(is_request_of_peer);
    for n in [10, 11, 12, 13, EMPTY_SEED] {
        net.join(n, &format!("empty-{n}"));
        net.run(2_500);
    }

    // The reader finds the members from the youngest to the oldest, during its first exchange.
    net.omits = Some(|message| is_request_of_peer(message) || is_sync_from(message, &[EMPTY_SEED]));
    let by_age = [13, 12, 11, 10, OLDEST];
    for (position, n) in (1..).zip(by_age) {
        net.pause(host(n), 500 + position * 100);
    }

    let mut config = Config::new("reader", host(READER));
    config.seeds = vec![host(EMPTY_SEED)];
    net.start(config, 0);
    net.until(2_000, |net| net.state(host(READER), host(OLDEST)).is_some());

    net.omits = Some(is_request_of_peer);
    assert_ready_with_key_within(&mut net, 1_500);
}

#[test]
fn a_node_with_an_established_seed_does_not_wait_for_the_oldest_member() {
    let mut net = cluster();
    make_oldest_ignore_sync(&mut net);
    net.cut = |from, to| to == host(READER) && from == host(OLDEST);
    synchronize_with(&mut net, SECOND);

    net.cut = |_, _| false;
    assert_ready_with_key_within(&mut net, 1_500);
}

#[test]
fn a_partner_that_restarts_during_the_initial_sync_is_replaced() {
    let mut net = cluster();
    make_oldest_ignore_sync(&mut net);
    net.join(READER, "reader");
    restart_oldest_during_its_exchange(&mut net);
    assert_ready_with_key_within(&mut net, 2_000);
}

#[test]
fn an_oldest_member_that_restarts_is_replaced() {
    let mut net = cluster();
    make_oldest_ignore_sync(&mut net);
    join_through_empty_seed(&mut net);
    restart_oldest_during_its_exchange(&mut net);
    assert_waits_for_a_response(&mut net, 2_500);
}

#[test]
fn an_oldest_member_that_crashes_is_replaced() {
    let mut net = cluster();
    join_through_empty_seed(&mut net);
    net.omits = Some(|message| is_request_of_peer(message) || is_sync_from(message, &[EMPTY_SEED]));
    net.kill(host(OLDEST));
    assert_ready_with_key_within(&mut net, 10_000);
}

#[test]
fn a_node_syncs_with_its_seed_again_if_no_older_member_remains() {
    let mut net = cluster();
    make_oldest_ignore_sync(&mut net);
    join_through_empty_seed(&mut net);
    net.kill(host(OLDEST));
    net.kill(host(SECOND));
    assert_waits_for_a_response(&mut net, 15_000);
}

#[test]
fn members_that_only_answer_probes_delay_readiness_by_at_most_30_intervals() {
    let mut net = cluster();
    make_oldest_ignore_sync(&mut net);
    join_through_empty_seed(&mut net);
    net.omits = Some(|message| message.kind == Type::Sync);
    // The node notices the limit at its next tick.
    assert_ready_within(&mut net, 30_500);
}
