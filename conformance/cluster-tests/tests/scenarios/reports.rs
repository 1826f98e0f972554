//! The events and warnings that a node gives its application.

use crate::support::*;

fn count(net: &mut Network, node: usize, is_wanted: impl Fn(&Event) -> bool) -> usize {
    net.events(node).iter().filter(|event| is_wanted(event)).count()
}

/// Takes a node's events, and returns each change as its key and its values before and after.
fn changes(net: &mut Network, node: usize) -> Value {
    let change = |event| match event {
        Event::Changed { key, before, after } => Some(json!([key, before, after])),
        _ => None,
    };
    net.events(node).into_iter().filter_map(change).collect()
}

#[scenario]
fn each_change_that_readers_see_is_reported(lineup: Lineup) {
    let mut net = lineup.cluster(3);
    net.set(1, "k", 1);
    net.run(100);
    net.register(1, "r", "x");
    net.run(100);
    net.set(0, "k", 2);
    net.run(100);
    net.delete(0, "k");
    net.run(100);
    net.leave(1);
    net.run(3_000);

    let expected =
        json!([["k", null, 1], ["r", null, "x"], ["k", 1, 2], ["k", 2, null], ["r", "x", null]]);
    for node in [0, 2] {
        assert_eq!(changes(&mut net, node), expected);
    }
}

/// The Rust machine reports every new entry, even with the same value.
#[scenario(java, python)]
fn no_change_is_reported_when_the_value_stays_the_same(lineup: Lineup) {
    let mut net = lineup.cluster_with(2, with("tombstoneRetention", 20_000));
    for value in [json!(1), json!(1), json!(true), json!([1]), json!([1])] {
        net.set(0, "k", value);
        net.run(100);
    }

    net.register(0, "r", "x");
    let first = net[0].entry("r");
    net.run(MINUTE);
    assert_ne!(net[0].entry("r"), first, "the registration was renewed");

    let expected = json!([["k", null, 1], ["k", 1, true], ["k", true, [1]], ["r", null, "x"]]);
    for node in [0, 1] {
        assert_eq!(changes(&mut net, node), expected);
    }
}

#[scenario]
fn two_nodes_with_one_id_report_each_other(lineup: Lineup) {
    let mut net = lineup.cluster(5);
    net.start(9, defaults().id("node-3"));
    net.run(2_000);

    assert!(net.events(3).contains(&Event::IdConflict { address: host(9) }));
    assert!(net.events(9).contains(&Event::IdConflict { address: host(3) }));
    assert!(net.all_alive());
}

#[scenario]
fn wrong_clocks_are_reported_and_do_no_harm(lineup: Lineup) {
    let clocks = [0, HOUR, -TWO_DAYS, TWO_DAYS, -5 * 24 * HOUR];
    let mut net = lineup.network();
    for (node, clock) in clocks.into_iter().enumerate() {
        net.set_clock(node, clock);
        net.join(node);
    }
    net.until(2_000, |net| net.all_alive());
    net.run(20_000);
    assert!(net.all_alive());

    for (node, other) in [(0, 1), (3, 2), (2, 3)] {
        let is_skew = |event: &Event| {
            let Event::ClockSkew { id, address, difference } = event else { return false };
            let error = difference.abs_diff(clocks[other] - clocks[node]);
            *id == format!("node-{other}") && *address == host(other) && error <= 100
        };
        assert_eq!(count(&mut net, node, is_skew), 1, "node {node} about node {other}");
    }

    net.kill(1);
    net.until(7_000, |net| net[2].state_of(1) == Some(State::Dead));
}

#[scenario]
fn an_address_is_reported_once_a_minute_even_if_its_member_is_removed(lineup: Lineup) {
    let mut net = lineup.cluster_with(1, with("deadRetention", 0));
    net.set_clock(1, 7_000);

    for (pause, reports) in [(0, 1), (3_000, 0), (MINUTE, 1)] {
        net.run(pause);
        net.start(1, defaults().id("node-0"));
        net.run(2_000);
        net.leave(1);

        let events = net.events(0);
        let skews = events.iter().filter(|event| matches!(event, Event::ClockSkew { .. }));
        let conflicts = events.iter().filter(|event| matches!(event, Event::IdConflict { .. }));
        assert_eq!([skews.count(), conflicts.count()], [reports; 2], "after {pause} ms");
    }
}

#[scenario]
fn seeds_that_never_answer_are_reported(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    net.start(2, seeds([0, 9]));
    net.start(3, seeds([9]));
    net.run(80_000);

    let silent = Event::SeedsSilent { addresses: vec![host(9)] };
    let reports = [0, 1, 2, 3].map(|node| count(&mut net, node, |event| *event == silent));
    // After 10 s, and then every minute. Once they have joined, the Rust and Python nodes wait an hour.
    let when_joined = if net[2].language() == Language::Java { 2 } else { 1 };
    assert_eq!(reports, [0, 0, when_joined, 2]);
}

/// The Rust and Python nodes report a new seed only with their next hourly report.
#[scenario(java)]
fn a_new_seed_is_reported_only_if_it_is_not_a_live_member(lineup: Lineup) {
    /// So many that a node does not probe every member within the failure timeout.
    const SIZE: usize = 40;
    let mut net = lineup.cluster(SIZE);
    net.events(1);

    net.set_seeds(1, 0..SIZE);
    net.run(7_000);
    assert_eq!(net.events(1), []);

    net.set_seeds(1, [SIZE]);
    net.run(7_000);
    assert_eq!(net.events(1), [Event::SeedsSilent { addresses: vec![host(SIZE)] }]);
}

/// Takes a node's only warning, and checks its beginning and the setting that it ends with.
#[track_caller]
fn assert_warning(net: &mut Network, node: usize, beginning: &str, limit: &str) {
    let setting = match net[node].language() {
        Language::Rust => format!("`Parameters::max_{limit}`"),
        Language::Java => format!("Parameter.MAX_{}", limit.to_uppercase()),
        Language::Python => format!("--max-{limit}"),
    };
    let [text] = net.warnings(node).try_into().expect("one warning");
    assert!(text.starts_with(beginning), "{text}");
    assert!(text.contains(&setting), "{text}");
}

#[scenario]
fn a_full_member_list_is_a_warning_every_ten_minutes(lineup: Lineup) {
    let mut net = lineup.cluster_with(5, with("maxMembers", 3));
    for period in [500_000, 10 * MINUTE] {
        net.age(period);
        assert_warning(&mut net, 0, "the member list is full with 3 members, so node-", "members");
    }
}

#[scenario]
fn a_full_store_is_a_warning(lineup: Lineup) {
    let mut net = lineup.cluster_with(2, with("maxEntries", 1));
    net.set(0, "k", 1);
    net.age(10 * MINUTE);
    for node in 0..2 {
        assert_warning(&mut net, node, "the store is full with 1 entries", "entries");
    }
}
