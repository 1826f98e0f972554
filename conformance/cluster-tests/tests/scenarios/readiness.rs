//! What a node holds when it becomes ready while its peers restart.
//!
//! The node under test is the *reader*. It often joins through a seed that is still *empty*,
//! because the SYNC requests of all other nodes are dropped. It must then get the key from a
//! member that has the store.

use crate::support::*;

const OLDEST: usize = 0;
const SECOND: usize = 1;
const EMPTY_SEED: usize = 2;
const READER: usize = 3;
/// A host on which no node runs.
const SILENT_SEED: usize = 4;

/// The two oldest nodes hold a key. The empty seed never finishes loading.
fn cluster(lineup: Lineup) -> Network {
    let mut net = lineup.network();
    net.join(OLDEST);
    net.set(OLDEST, "key", 1);
    net.run(1_000);
    net.join(SECOND);
    net.age(110_000);

    net.omits = Some(is_request_of_peer);
    net.join(EMPTY_SEED);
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
    net.start(READER, seeds([seed]));
    net.until(5_000, |net| net[READER].is_synchronized());
}

/// Lets the reader sync with its seed, then find the oldest member, and then the second oldest.
fn join_through_empty_seed(net: &mut Network) {
    net.cut = |from, to| to == host(READER) && [OLDEST, SECOND].map(host).contains(&from);
    synchronize_with(net, EMPTY_SEED);

    net.cut = |from, to| to == host(READER) && from == host(SECOND);
    net.until(5_000, |net| net[READER].state_of(OLDEST).is_some());
    net.cut = |_, _| false;
}

fn restart_oldest_during_its_exchange(net: &mut Network) {
    net.run(1_200);
    net.join(OLDEST);
    net.omits = Some(is_request_of_peer);
}

/// Checks that the reader is not ready for this long without a SYNC response, and then gets ready.
#[track_caller]
fn assert_waits_for_a_response(net: &mut Network, time: u64) {
    net.omits =
        Some(|message| is_request_of_peer(message) || is_sync_from(message, &[SECOND, EMPTY_SEED]));
    net.run(time);
    assert!(!net[READER].is_loaded());

    net.omits = Some(is_request_of_peer);
    assert_ready_within(net, 5_000);
}

#[track_caller]
fn assert_ready_within(net: &mut Network, limit: u64) {
    net.until(limit, |net| net[READER].is_loaded());
}

#[track_caller]
fn assert_ready_with_key_within(net: &mut Network, limit: u64) {
    assert_ready_within(net, limit);
    assert!(net[READER].has("key"));
}

#[scenario]
fn a_node_whose_seed_is_still_loading_waits_for_a_member_with_the_store(lineup: Lineup) {
    let mut net = cluster(lineup);
    join_through_empty_seed(&mut net);
    assert_ready_with_key_within(&mut net, 1_500);
}

#[scenario]
fn a_short_outage_of_all_members_does_not_end_the_wait(lineup: Lineup) {
    let mut net = cluster(lineup);
    join_through_empty_seed(&mut net);
    net.cut = |_, to| to == host(READER);
    net.run(5_000);
    assert!(!net[READER].is_loaded());

    net.cut = |_, _| false;
    assert_ready_within(&mut net, 5_000);
}

#[scenario]
fn the_first_exchange_waits_for_an_older_seed_that_answers_late(lineup: Lineup) {
    let mut net = cluster(lineup);
    net.pause(OLDEST, 350);
    net.pause(SECOND, 350);
    net.start(READER, seeds([EMPTY_SEED, OLDEST]));

    net.until(1_350, |net| net[READER].is_synchronized());
    assert!(net[READER].has("key"));
}

#[scenario]
fn a_node_that_gets_a_new_seed_waits_for_heartbeats_again(lineup: Lineup) {
    let mut net = cluster(lineup);
    net.omits = Some(|message| message.kind == Type::Sync);
    net.cut = |from, to| to == host(READER) && from != host(SECOND);
    net.start(READER, seeds([SECOND]));
    net.run(1_500);

    net.omits = Some(|message| {
        let is_long_answer = message.kind == Type::Pong && message.data.heartbeats.is_some();
        is_request_of_peer(message) || is_long_answer
    });
    net.run(20);
    net.set_seeds(READER, [SECOND, SILENT_SEED]);
    net.run(2_500);
    assert!(net[READER].is_synchronized());
    assert!(!net[READER].is_loaded());

    net.omits = Some(is_request_of_peer);
    assert_ready_with_key_within(&mut net, 3_000);
}

#[scenario]
fn a_partner_that_restarts_during_the_initial_sync_is_replaced(lineup: Lineup) {
    let mut net = cluster(lineup);
    make_oldest_ignore_sync(&mut net);
    net.join(READER);
    restart_oldest_during_its_exchange(&mut net);
    assert_ready_with_key_within(&mut net, 2_000);
}

/// Whether a message is the reader's request for the entries below this prefix.
fn is_request_for(message: &Message, prefix: &str) -> bool {
    is_sync_from(message, &[READER]) && message.data.prefix.as_deref() == Some(prefix)
}

#[scenario]
fn an_exchange_begins_again_if_its_partner_gets_the_store_meanwhile(lineup: Lineup) {
    let mut net = lineup.cluster(1);
    net.set(OLDEST, "key", 1);
    net.isolated = [host(OLDEST)].into();
    net.join(EMPTY_SEED);
    net.write(EMPTY_SEED, "own", 200, 400);

    // The reader's exchange stalls at its last digit, until the seed says that it has the store.
    net.omits = Some(|message| is_request_for(message, "f") || is_broadcast(message));
    net.cut = |from, to| from == host(OLDEST) && to == host(READER);
    net.start(READER, seeds([EMPTY_SEED]));
    net.run(800);

    net.omits = Some(|message| is_sync_from(message, &[READER]) || is_broadcast(message));
    net.isolated.clear();
    net.until(2_000, |net| net[EMPTY_SEED].has("key"));
    net.run(400);

    // That exchange could now finish, but no other can begin.
    net.omits = Some(|message| is_request_for(message, "") || is_broadcast(message));
    net.run(2_500);
    assert!(!net[READER].is_loaded());

    net.omits = None;
    assert_ready_with_key_within(&mut net, 5_000);
}

#[scenario]
fn a_partner_that_leaves_is_replaced_only_after_the_suspect_timeout(lineup: Lineup) {
    let mut net = cluster(lineup);
    make_oldest_ignore_sync(&mut net);
    net.join(READER);
    net.run(600);
    net.leave(OLDEST);

    net.run(2_700);
    assert_eq!(net[READER].state_of(OLDEST), Some(State::Dead));
    assert!(!net[READER].is_synchronized());
    assert_ready_with_key_within(&mut net, 2_000);
}

#[scenario]
fn an_oldest_member_that_restarts_is_replaced(lineup: Lineup) {
    let mut net = cluster(lineup);
    make_oldest_ignore_sync(&mut net);
    join_through_empty_seed(&mut net);
    restart_oldest_during_its_exchange(&mut net);
    assert_waits_for_a_response(&mut net, 2_500);
}

#[scenario]
fn an_oldest_member_that_crashes_is_replaced(lineup: Lineup) {
    let mut net = cluster(lineup);
    join_through_empty_seed(&mut net);
    net.omits = Some(|message| is_request_of_peer(message) || is_sync_from(message, &[EMPTY_SEED]));
    net.kill(OLDEST);
    assert_ready_with_key_within(&mut net, 10_000);
}

#[scenario]
fn a_node_keeps_waiting_while_no_member_with_the_store_responds_to_a_sync(lineup: Lineup) {
    let mut net = cluster(lineup);
    net.omits =
        Some(|message| is_request_of_peer(message) || is_sync_from(message, &[OLDEST, SECOND]));
    join_through_empty_seed(&mut net);
    net.run(35_000);
    assert!(!net[READER].is_loaded());

    // The reader has given up on those members, and now chooses its partners at random.
    net.omits = None;
    assert_ready_with_key_within(&mut net, MINUTE);
}
