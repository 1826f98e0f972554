//! Clusters with encryption keys (chapter 15).

use crate::support::*;

const SIZE: usize = 5;
const NEW_KEY: &str = "1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f";
const NEW_KEY_ID: &str = "d93409d9";
/// The first byte of an encrypted datagram.
const SEALED: u8 = 0xE1;

/// Runs another node for a while, and returns whether it has joined and can read the key `k`.
fn admits(net: &mut Network, settings: Settings) -> bool {
    net.start(99, settings);
    net.run(5_000);

    let newcomer = net.kill(99);
    let has_joined = net[0].state_of(99).is_some();
    assert_eq!(newcomer.members.len(), if has_joined { SIZE } else { 0 });
    assert_eq!(newcomer.has("k"), has_joined);
    has_joined
}

/// Gives each node these keys at another time.
fn replace_keys(net: &mut Network, keys: &[&str]) {
    for node in 0..SIZE {
        net.request(node, json!({"op": "keys", "keys": keys.join("\n")})).unwrap();
        net.run(1_000);
    }
}

#[scenario]
fn a_key_is_rotated_without_an_event_or_a_lost_datagram(lineup: Lineup) {
    let mut net = lineup.cluster_with(SIZE, encrypted());
    net.set(1, "k", 1);
    net.run(100);
    net.all_events();

    let counters =
        |net: &Network| Vec::from_iter(net.nodes().map(|it| it.contents().counters.clone()));
    let before = counters(&net);
    replace_keys(&mut net, &[KEY, NEW_KEY]);
    replace_keys(&mut net, &[NEW_KEY, KEY]);

    let during_rotation = counters(&net);
    for (mut reasons, reasons_before) in during_rotation.clone().into_iter().zip(before) {
        assert!(reasons.remove("seal.other-key").is_some());
        assert_eq!(reasons, reasons_before);
    }

    net.run(20_000);
    replace_keys(&mut net, &[NEW_KEY]);
    net.run(20_000);
    assert_eq!(counters(&net), during_rotation);
    assert_eq!(net.all_events(), []);

    assert!(!admits(&mut net, encrypted()), "the old key is worth nothing");
    assert!(admits(&mut net, with("keys", NEW_KEY)));
}

#[scenario]
fn a_plaintext_cluster_becomes_encrypted_by_restarts(lineup: Lineup) {
    let mut net = lineup.cluster(SIZE);
    net.set(1, "k", 1);
    net.run(1_000);

    for plain in ["send", "accept", "refuse"] {
        for node in 0..SIZE {
            net.start(node, seeds([(node + 1) % SIZE]).with("keys", NEW_KEY).with("plain", plain));
            net.until(10_000, |net| net.all_alive());
            net.until(2_000, |net| net.all_read("k", 1));
        }
    }

    assert!(net.record(10_000).iter().all(|datagram| datagram.bytes[0] == SEALED));
    for node in net.nodes() {
        assert!(!node.contents().counters.keys().any(|reason| reason.starts_with("seal.")));
        assert!(node.status().accepted_by_key.keys().eq([NEW_KEY_ID]));
    }

    assert!(!admits(&mut net, defaults()), "a node without keys finds no member");
    assert!(net[0].count("seal.missing") > 0);
}

#[scenario]
fn entries_that_do_not_fit_into_one_message_arrive(lineup: Lineup) {
    let mut net = lineup.cluster_with(SIZE, encrypted());
    net.loss = 0.2;
    for n in 0..200 {
        net.set(n % SIZE, &format!("k{n}"), "x".repeat(2 * n));
    }
    net.until(MINUTE, |net| net.has_converged());
    assert_eq!(net[0].keys("").len(), 200);
}

/// Gives node 0 a copy of a datagram, and returns how many datagrams that causes.
fn replay(net: &mut Network, copy: &Datagram) -> usize {
    net.sent = Some(Vec::new());
    net.call(0, |node, now| node.receive(now, copy.from, &copy.bytes));
    net.sent.take().unwrap().len()
}

#[scenario]
fn copies_of_a_probe_cause_recent_entries_only_once_per_half_interval(lineup: Lineup) {
    let mut net = lineup.cluster_with(2, encrypted());
    let mut old = net.record(10_000);
    old.retain(|sent| sent.to == host(0));
    let is_probe = |message: Message| message.kind == Type::Gossip && !is_broadcast(&message);
    let probe = old.iter().rfind(|sent| is_probe(net.decode(&sent.bytes))).unwrap();

    // From now on, only the copies probe the node.
    net.kill(1);
    net.run(500);
    net.set(0, "k", 1);
    net.run(50);

    // The time since the previous copy, and whether a GOSSIP follows the PONG.
    for (pause, has_gossip) in [(0, true), (0, false), (499, false), (1, true), (0, false)] {
        net.run(pause);
        assert_eq!(replay(&mut net, probe), 1 + usize::from(has_gossip), "after {pause} ms");
    }
    assert!(old.iter().all(|copy| replay(&mut net, copy) <= 1), "no other copy causes entries");
}

/// Node 1 has been a member for a while, and node 0 has written the key `k`.
fn with_old_value(lineup: Lineup) -> Network {
    let mut net = lineup.cluster_with(2, encrypted());
    net.set(0, "k", "old");
    net.set(0, "deleted", "old");
    net.run(1_000);
    net
}

#[scenario]
fn writes_with_a_wrong_clock_are_dated_again_when_the_clock_is_corrected(lineup: Lineup) {
    let mut net = with_old_value(lineup);
    net.set_clock(1, -TWO_DAYS);
    net.run(1_000);
    net.set(1, "k", "after a jump");
    net.delete(1, "deleted");

    // Setting the clock does not change when the writes were made.
    let written = EPOCH + net.now();
    net.run(1_000);
    net.set_clock(1, 0);
    net.until(5_000, |net| net.all_read("k", "after a jump") && !net[0].has("deleted"));
    assert_eq!(net[0].entry("k").unwrap().timestamp, written);

    net.set_clock(1, -HOUR);
    net.join(1);
    net.set(1, "k", "after a start");
    net.run(1_000);
    net.set_clock(1, 0);
    net.until(5_000, |net| net.all_read("k", "after a start"));
}

#[scenario]
fn writes_keep_their_dates_once_a_peer_has_agreed_with_the_clock(lineup: Lineup) {
    let mut net = with_old_value(lineup);
    let written = net[0].entry("k");
    // To the node, a suspended host looks the same.
    net.set_clock(0, HOUR);
    net.run(1_000);
    assert_eq!(net[0].entry("k"), written);
}
