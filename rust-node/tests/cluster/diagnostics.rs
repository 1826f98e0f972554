//! What a node can tell about faults that the protocol does not repair by itself.

use mumbai_gossip::protocol::{State, WrongClock};

use simulated_cluster::{Network, host};

#[test]
fn a_seed_notices_a_member_that_receives_nothing_until_the_link_heals() {
    let mut net = Network::cluster(4, 1, |_| {});
    net.cut = |_, to| to == host(3);
    net.run(20_000);
    assert_eq!(net.state(host(0), host(3)), Some(State::Alive));
    assert_eq!(net.machine(host(0)).one_way_members(), [host(3)]);

    net.cut = |_, _| false;
    net.until(5_000, |net| net.machine(host(0)).one_way_members().is_empty());
}

#[test]
fn no_member_is_blamed_for_packet_loss_or_for_a_node_that_cannot_send() {
    for is_mute in [false, true] {
        let mut net = Network::cluster(5, 1, |_| {});
        if is_mute {
            net.cut = |from, _| from == host(0);
        } else {
            net.loss = 0.3;
        }

        for _ in 0..120 {
            net.run(1_000);
            assert_eq!(net.machine(host(0)).one_way_members(), []);
        }
    }
}

#[test]
fn no_member_is_blamed_by_a_rack_that_cannot_send_or_just_after_it_heals() {
    for heals_at in [400, 1_200] {
        let mut net = Network::cluster(8, 1, |_| {});
        net.cut = |from, to| from <= host(1) && to > host(1);
        for step in 0..1_200 {
            if step == heals_at {
                net.cut = |_, _| false;
            }
            net.run(100);
            for node in [host(0), host(1)] {
                assert_eq!(net.machine(node).one_way_members(), [], "{node} at step {step}");
            }
        }
    }
}

#[test]
fn the_refusal_says_how_wrong_the_clock_is() {
    const HOUR: i64 = 3_600_000;
    let message = |ahead| WrongClock { ahead }.to_string();
    assert!(message(25 * HOUR + 1).contains("is 25 hours ahead of the clocks"));
    assert!(message(-HOUR).contains("is 3600 seconds behind the clocks"));
}
