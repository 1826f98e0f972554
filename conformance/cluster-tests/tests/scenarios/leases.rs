//! Registrations that outlive the agent that wrote them (chapter 18).

use crate::support::*;

const LEASE: u64 = 15_000;
const FAILURE_TIMEOUT: u64 = 6_000;
const VERIFY_TIMEOUT: u64 = 2_000;

const OBSERVER: usize = 0;
/// The host on which the agent first runs.
const AGENT: usize = 4;
const NEWCOMER: usize = 8;

fn agent() -> Settings {
    with("lease", LEASE).id("agent")
}

/// An observer, and an agent that has registered `web` and `db`.
fn cluster(lineup: Lineup, settings: Settings) -> Network {
    let mut net = lineup.cluster_with(1, settings);
    net.start(AGENT, agent());
    net.register(AGENT, "web", 1);
    net.register(AGENT, "db", 1);
    net.run(3_000);

    assert!(net[OBSERVER].has("web"));
    net.events(OBSERVER);
    net
}

/// Runs for a while, and checks that the observer's entries did not change even briefly.
#[track_caller]
fn assert_undisturbed(net: &mut Network, duration: u64) {
    net.run(duration);
    let mut events = net.events(OBSERVER);
    events.retain(|event| matches!(event, Event::Changed { .. }));
    assert_eq!(events, []);
}

/// Checks that a key disappears after this time, give or take a second.
#[track_caller]
fn assert_hidden_after(net: &mut Network, time: u64, key: &str) {
    assert_undisturbed(net, time - 1_000);
    net.until(2_000, |net| !net[OBSERVER].has(key));
}

#[scenario]
fn services_outlive_a_crash_by_the_lease_and_do_not_reappear_with_their_agent(lineup: Lineup) {
    for new_host in [AGENT, AGENT + 1] {
        let mut net = cluster(lineup, defaults());
        net.kill(AGENT);
        assert_hidden_after(&mut net, FAILURE_TIMEOUT + LEASE, "web");

        net.events(OBSERVER);
        net.start(new_host, agent());
        assert_undisturbed(&mut net, 5_000);
        assert!(!net[new_host].has("web"));
    }
}

#[scenario]
fn a_clean_stop_does_not_delete_leased_registrations(lineup: Lineup) {
    let mut net = cluster(lineup, defaults());
    net.begin_stop(AGENT, None);
    net.until(5_000, |net| net[AGENT].has_left());
    assert_hidden_after(&mut net, VERIFY_TIMEOUT + LEASE, "web");
}

#[scenario]
fn a_leased_registration_survives_a_clean_stop_after_the_node_has_renewed_it(lineup: Lineup) {
    let mut net = cluster(lineup, with("tombstoneRetention", 20_000));
    net.run(8_000);
    net.begin_stop(AGENT, None);
    net.run(100);
    assert!(net[OBSERVER].has("web"));
}

#[scenario]
fn services_stay_for_the_lease_wherever_their_agent_restarts(lineup: Lineup) {
    for new_host in [AGENT - 1, AGENT, AGENT + 1] {
        let mut net = cluster(lineup, defaults());
        net.kill(AGENT);
        net.start(new_host, agent());
        assert_undisturbed(&mut net, 1_000);

        net.join(NEWCOMER);
        assert_undisturbed(&mut net, LEASE - 1_100);
        assert!(net.all_read("web", 1));
        net.until(1_000, |net| !net[OBSERVER].has("web") && !net[NEWCOMER].has("web"));
    }
}

#[scenario]
fn a_restarted_agent_deletes_only_what_is_not_registered_again_within_its_lease(lineup: Lineup) {
    let mut net = cluster(lineup, defaults());
    net.start(AGENT, agent());
    net.run(5_000);

    net.register(AGENT, "web", 1);
    net.run(LEASE - 6_000);
    assert!(net[OBSERVER].has("db"));
    net.until(2_000, |net| !net[OBSERVER].has("db"));
    assert!(net[OBSERVER].has("web"));
}

#[scenario]
fn a_node_that_loads_from_the_restarted_agent_sees_the_previous_run(lineup: Lineup) {
    let mut net = cluster(lineup, defaults());
    net.start(AGENT, agent());
    net.run(2_000);

    net.cut = |from, to| from != host(AGENT) && to != host(AGENT);
    net.start(NEWCOMER, seeds([AGENT]));
    net.run(2_000);
    assert!(net[NEWCOMER].has("db"));
}

#[scenario]
fn services_stay_for_the_lease_when_another_node_takes_their_agents_address(lineup: Lineup) {
    let mut net = cluster(lineup, defaults());
    net.start(AGENT, agent().id("other"));
    assert_undisturbed(&mut net, LEASE - 100);
    net.until(1_100, |net| !net[OBSERVER].has("web"));
}

#[scenario]
fn an_agent_keeps_showing_its_own_services_when_another_node_uses_its_id(lineup: Lineup) {
    let mut net = cluster(lineup, defaults());
    net.start(AGENT + 1, agent());
    net.run(3_000);
    assert!(net[AGENT].has("web"));
}
