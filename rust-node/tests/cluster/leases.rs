//! Registrations that outlive the agent that wrote them (chapter 18).

use mumbai_gossip::protocol::{Event, Machine};
use serde_json::json;

use crate::network::{Network, host};

const LEASE: u64 = 15_000;
const OBSERVER: usize = 0;
/// The host on which the agent first runs.
const AGENT: usize = 5;

fn start_agent(net: &mut Network, n: usize, id: &str) {
    net.join(n, id);
    net.call(host(n), |machine, _| machine.inherit_registrations(LEASE));
}

/// An observer, and an agent that has registered `api/1`.
fn cluster() -> Network {
    let mut net = Network::cluster(1, 1, |_| {});
    start_agent(&mut net, AGENT, "agent");
    net.call(host(AGENT), |agent, now| agent.register_leased(now, "api/1", &json!(80), LEASE))
        .unwrap();
    net.run(3_000);

    assert!(is_visible(&net, OBSERVER));
    net.events(host(OBSERVER));
    net
}

fn is_visible(net: &Network, n: usize) -> bool {
    net.machine(host(n)).get("api/1").is_some()
}

/// Runs for a while, and checks that the observer's entries did not change even briefly.
#[track_caller]
fn assert_undisturbed(net: &mut Network, duration: u64) {
    net.run(duration);
    let mut events = net.events(host(OBSERVER));
    events.retain(|event| matches!(event, Event::Entry { .. }));
    assert_eq!(events, []);
}

#[test]
fn services_stay_for_the_lease_wherever_their_agent_restarts() {
    for new_host in [AGENT - 1, AGENT, AGENT + 1] {
        let mut net = cluster();
        net.kill(host(AGENT));
        start_agent(&mut net, new_host, "agent");
        assert_undisturbed(&mut net, 2_000);

        net.join(9, "newcomer");
        assert_undisturbed(&mut net, LEASE - 2_100);
        assert!(is_visible(&net, new_host));
        assert!(is_visible(&net, 9));
        net.until(1_000, |net| !is_visible(net, OBSERVER) && !is_visible(net, 9));
    }
}

#[test]
fn services_stay_for_the_lease_when_another_node_takes_their_agents_address() {
    let mut net = cluster();
    net.kill(host(AGENT));
    start_agent(&mut net, AGENT, "other");
    assert_undisturbed(&mut net, LEASE - 100);
    net.until(1_500, |net| !is_visible(net, OBSERVER));
}

#[test]
fn an_agent_keeps_showing_its_own_services_when_another_node_uses_its_id() {
    let mut net = cluster();
    start_agent(&mut net, AGENT + 1, "agent");
    net.run(3_000);
    assert!(is_visible(&net, AGENT));
}

#[test]
fn services_do_not_reappear_when_their_agent_returns_after_the_lease() {
    let mut net = cluster();
    net.kill(host(AGENT));
    net.until(LEASE + 7_000, |net| !is_visible(net, OBSERVER));

    net.events(host(OBSERVER));
    start_agent(&mut net, AGENT + 1, "agent");
    assert_undisturbed(&mut net, 5_000);
}

#[test]
fn a_refused_registration_does_not_extend_the_lease() {
    let mut net = cluster();
    let refused =
        net.call(host(AGENT), |agent, now| agent.register_leased(now, "", &json!(1), 600_000));
    assert!(refused.is_err());

    net.run(3_000);
    net.kill(host(AGENT));
    net.until(LEASE + 7_000, |net| !is_visible(net, OBSERVER));
}

#[test]
fn a_leased_registration_survives_a_clean_stop_after_the_node_has_refreshed_it() {
    let mut net = Network::cluster(2, 1, |config| config.parameters.tombstone_retention = 20_000);
    net.call(host(1), |agent, now| agent.register_leased(now, "api/1", &json!(80), LEASE)).unwrap();
    net.run(11_000);

    net.call(host(1), Machine::end_registrations);
    net.run(100);
    assert!(is_visible(&net, OBSERVER));
}
