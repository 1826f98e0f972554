//! The search for schedules that break a cluster.

use std::time::Duration;

use conformance_audit::{self as audit, Copy};
use conformance_runner::cluster::{Datagrams, Invariant, Scenario, ScenarioResult};
use conformance_runner::implementation::adapter::in_process::RustInProcess;
use conformance_runner::implementation::adapter::mixed::Mixed;
use conformance_runner::implementation::build::checkout;
use conformance_runner::implementation::{Adapter, AdapterError};
use conformance_runner::oracle;
use conformance_runner::search::{Search, SearchResult};
use serde_json::{Value, json};

use crate::assert_none;

fn plan(schedules: u64) -> Search {
    // Neither limit is reached, so the results do not depend on the speed of the machine.
    let hour = Duration::from_secs(3_600);
    Search {
        mix: vec!["rust".to_owned()],
        seed: 1,
        time: hour,
        schedules,
        jobs: 2,
        shrinking: hour,
    }
}

fn search(schedules: u64, adapter: fn() -> Box<dyn Adapter>) -> SearchResult {
    plan(schedules).run(|| Ok(adapter()), |_| ()).expect("an adapter that works")
}

fn replay(file: &str) -> ScenarioResult {
    let scenario: Scenario = toml::from_str(file).expect("a scenario");
    scenario.run(&mut RustInProcess::default()).expect("an adapter that works")
}

fn planted() -> Vec<audit::Fault> {
    let faults = audit::read(&checkout().expect("a checkout")).expect("a collection of faults");
    faults.into_iter().filter(|fault| fault.search).collect()
}

/// Counts the nodes that exist.
#[derive(Default)]
struct Counting {
    adapter: RustInProcess,
    nodes: i64,
}

impl Adapter for Counting {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        match body["op"].as_str() {
            Some("create") => self.nodes += 1,
            Some("destroy") => self.nodes -= 1,
            _ => {}
        }
        self.adapter.request(body)
    }
}

/// A node that does not receive SYNC messages.
#[derive(Default)]
struct Deaf(RustInProcess);

impl Adapter for Deaf {
    fn request(&mut self, mut body: Value) -> Result<Value, AdapterError> {
        if let Some(digits) = body["datagram"].as_str()
            && let Ok(bytes) = hex::decode(digits)
            && oracle::decode(&bytes).kind().is_sync()
        {
            body["datagram"] = json!("");
        }
        self.0.request(body)
    }
}

/// A correct node that shows the value 1 as `1.0`.
#[derive(Default)]
struct OnlyFloats(RustInProcess);

impl Adapter for OnlyFloats {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        let mut response = self.0.request(body)?;
        if let Some(value) = response.pointer_mut("/entries/a/value") {
            *value = json!(value.as_f64());
        }
        Ok(response)
    }
}

#[test]
fn no_schedule_violates_an_invariant_with_correct_nodes() {
    let found = search(40, || Box::new(RustInProcess::default()));
    assert!(found.counterexample.is_none(), "{:#?}", found.counterexample);
    assert_eq!(found.schedules, 40);
    assert_eq!(found.converged.len(), 40);

    // An exemption that grows too broad shows here.
    for (invariant, most_percent) in [
        (Invariant::LocalWrite, 0),
        (Invariant::Provenance, 0),
        (Invariant::Convergence, 1),
        (Invariant::Survival, 35),
        (Invariant::Registration, 20),
        (Invariant::InitialSync, 20),
        (Invariant::Lease, 10),
    ] {
        let checked = found.coverage.checked(invariant);
        let exempted: u64 = found.coverage.exempted(invariant).values().sum();
        let is_mostly_checked =
            checked > 0 && exempted * 100 <= (checked + exempted) * most_percent;
        assert!(is_mostly_checked, "{invariant:?}\n{}", found.coverage);
    }
}

#[test]
fn nodes_that_spell_a_number_differently_hold_the_same_value() {
    let scenario: Scenario = toml::from_str(
        r#"
        nodes = 3
        mix = ["rust", "floats"]
        duration = "5s"
        events = [{ at = "2s", write = { node = 0, key = "a", value = 1 } }]"#,
    )
    .expect("a scenario");
    let mut mixed = Mixed::new(vec![
        ("rust".to_owned(), Box::new(RustInProcess::default())),
        ("floats".to_owned(), Box::new(OnlyFloats::default())),
    ]);

    let result = scenario.run(&mut mixed).expect("an adapter that works");
    assert_eq!(result.failed, []);
    assert!(result.converged.is_some());
}

#[test]
fn a_scenario_leaves_no_node_in_the_adapter() {
    let scenario: Scenario = toml::from_str(
        r#"
        nodes = 4
        duration = "10s"
        events = [{ at = "2s", until = "3s", kill = [1] }, { at = "5s", pause = [2] }]"#,
    )
    .expect("a scenario");

    let mut adapter = Counting::default();
    scenario.run(&mut adapter).expect("an adapter that works");
    assert_eq!(adapter.nodes, 0);
}

#[test]
#[ignore = "it takes minutes; the daily search runs it"]
fn every_planted_fault_of_the_python_node_is_found_within_3000_schedules() {
    let search = Search { shrinking: Duration::ZERO, ..plan(3_000) };
    let mut missed = Vec::new();
    let copy = |fault| Copy::new(&checkout().expect("a checkout"), fault).expect("a node");
    let correct = copy(None);
    let faults = planted();
    let mut correct = correct.implementation.adapter().expect("its adapter");

    for fault in &faults {
        let node = copy(Some(fault));
        let found = search.run(|| node.implementation.adapter(), |_| ()).expect("its adapter");
        let Some(found) = found.counterexample else {
            missed.push(fault.name.clone());
            continue;
        };
        println!("{}: schedule {}: {}", fault.name, found.number, found.violation.actual);

        // The fault is the cause only if the same schedule breaks nothing without it.
        for datagrams in [Datagrams::Checked, Datagrams::Unchecked] {
            let result = found.scenario.run_with(&mut *correct, datagrams, None);
            assert_eq!(result.expect("a correct node").failed, []);
        }
    }
    assert_none("planted faults are not found", &missed);
}

#[test]
fn nodes_whose_seeds_are_gone_for_good_need_not_find_each_other() {
    let result = replay(
        r#"
        nodes = 5
        duration = "240s"
        events = [
            { at = "100s", until = "220s", leave = [3, 4] },
            { at = "200s", kill = [0, 1, 2] },
        ]"#,
    );
    assert!(result.converged.is_none(), "{:?}", result.failed);
    assert!(result.holds(), "{:?}", result.failed);
}

#[test]
fn the_renewal_of_a_registration_is_a_write_that_can_expire() {
    let result = replay(
        r#"
        nodes = 4
        duration = "180s"
        parameters = { tombstoneRetention = 80000 }
        events = [
            { at = "16s", write = { node = 3, key = "a", value = 1, registered = true } },
            { at = "27s", until = "60s", cut = [0, 1] },
            { at = "47s", write = { node = 0, key = "a", value = 2 } },
            { at = "95s", until = "96s", leave = [3] },
        ]"#,
    );
    assert_eq!(result.failed, []);
}

#[test]
fn a_renewal_also_replaces_a_registration_if_its_writer_leaves_then() {
    let result = replay(
        r#"
        nodes = 5
        seed = 2542578198
        duration = "225s"
        in_order = true
        parameters = { tombstoneRetention = 104852 }
        events = [
            { at = "24489ms", write = { node = 4, key = "a", value = 0, registered = true } },
            { at = "60s", until = "76165ms", cut = [4] },
            { at = "70s", write = { node = 0, key = "a", value = 0, registered = true } },
            { at = "78165ms", until = "81165ms", leave = [4] },
        ]"#,
    );
    assert_eq!(result.failed, []);
}

#[test]
fn a_renewal_wins_against_a_registration_that_is_still_on_its_way() {
    let result = replay(
        r#"
        nodes = 4
        seed = 681687340
        duration = "230s"
        latency = "14ms"
        in_order = true
        parameters = { tombstoneRetention = 86128 }
        events = [
            { at = "125715ms", write = { node = 2, key = "d", value = 43, registered = true } },
            { at = "212090ms", write = { node = 0, key = "d", value = 0, registered = true } },
        ]"#,
    );
    assert_eq!(result.failed, []);
}

#[test]
fn a_node_need_not_load_a_key_whose_tombstone_has_expired() {
    let result = replay(
        r#"
        nodes = 2
        duration = "12s"
        events = [
            { at = "2s", write = { node = 0, key = "d", value = 0 } },
            { at = "3s", clock = { node = 1, by_ms = -90000000 } },
            { at = "4s", clock = { node = 0, by_ms = -1 } },
            { at = "5s", until = "8s", kill = [0] },
            { at = "8001ms", write = { node = 1, key = "d" } },
            { at = "8001ms", clock = { node = 1, by_ms = 90000000 } },
        ]"#,
    );
    assert_eq!(result.failed, []);
}

#[test]
fn a_write_of_several_keys_is_everywhere_when_all_of_them_are() {
    let report = |faults: &str| {
        let write = r#"{ at = "3s", write = { node = 0, key = "k", value = 1, keys = 9 } }"#;
        replay(&format!("nodes = 3\nduration = \"9s\"\nevents = [{write}, {faults}]")).to_string()
    };
    assert!(report("").contains("writes everywhere   1 of 1"));
    assert!(report(r#"{ at = "2s", cut = [2] }"#).contains("writes everywhere   0 of 1"));
}

#[test]
fn a_node_that_stops_sends_its_writes_in_a_tick_and_not_in_a_refused_call() {
    let scenario: Scenario = toml::from_str(
        r#"
        nodes = 5
        seed = 2018315238
        duration = "12s"
        in_order = true
        events = [
            { at = "700ms", write = { node = 0, key = "many", value = 1, keys = 6 } },
            { at = "777ms", write = { node = 0, key = "many", keys = 6 } },
            { at = "11130ms", until = "11844ms", leave = [0] },
            { at = "11843ms", write = { node = 0, key = "a" } },
        ]"#,
    )
    .expect("a scenario");
    assert!(scenario.run(&mut RustInProcess::default()).expect("valid datagrams").holds());
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_node_without_anti_entropy_is_found_and_its_schedule_gets_small() {
    let found = search(200, || Box::new(Deaf::default()));
    let finding = found.counterexample.expect("a finding");
    assert!(finding.scenario.events.len() <= 4, "{:#?}", finding.scenario);

    let result = finding.scenario.run(&mut Deaf::default());
    assert_eq!(result.expect("valid datagrams").violation(), Some(finding.violation));

    let file = toml::to_string(&finding.scenario).expect("TOML");
    assert_eq!(toml::from_str(&file), Ok(finding.scenario), "{file}");
}

#[test]
fn a_python_node_that_keeps_an_old_clock_difference_loses_members_when_a_link_breaks() {
    let scenario: Scenario = toml::from_str(
        r#"
        nodes = 3
        duration = "15s"
        events = [{ at = "10s", clock = { node = 0, by_ms = -60000 } }]"#,
    )
    .expect("a scenario");

    let fault =
        planted().into_iter().find(|fault| fault.name == "keeps the first clock difference");
    let broken = |fault| {
        let node = Copy::new(&checkout().expect("a checkout"), fault).expect("a node");
        let mut adapter = node.implementation.adapter().expect("its adapter");
        let result = scenario.run(&mut *adapter).expect("an adapter that works");
        result.failed.iter().map(|check| check.invariant).collect::<Vec<_>>()
    };

    assert_eq!(broken(None), []);
    assert_eq!(broken(fault.as_ref()), [Invariant::Detour]);
}

#[test]
fn a_python_agent_that_restarts_at_a_new_address_keeps_its_services() {
    let file = include_str!("../../../scenarios/leases/new-address.toml");
    let correct = replay(file);
    assert_eq!(correct.failed, []);
    // Three peers observe each of the two restarts.
    assert_eq!(correct.coverage.checked(Invariant::Lease), 6);

    let fault = planted().into_iter().find(|fault| fault.name.contains("at a new address"));
    let node = Copy::new(&checkout().expect("a checkout"), fault.as_ref()).expect("a node");
    let mut adapter = node.implementation.adapter().expect("its adapter");
    let scenario: Scenario = toml::from_str(file).expect("a scenario");
    let faulty = scenario.run(&mut *adapter).expect("an adapter that works");
    assert_eq!(faulty.failed.first().map(|check| check.invariant), Some(Invariant::Lease));
}

#[test]
fn a_lease_that_ends_early_is_exempted_only_if_the_agent_restarts_together_with_a_peer() {
    let file = include_str!("../../../scenarios/leases/restart-together.toml");
    let together = replay(file);
    assert_eq!(together.failed, []);
    let table = together.coverage.to_string();
    assert!(table.contains("the writer and a peer restarted at the same time"), "{table}");

    let alone = Vec::from_iter(file.lines().filter(|line| !line.contains("leave = [2]")));
    let alone = replay(&alone.join("\n").replace("duration = \"30s\"", "duration = \"45s\""));
    assert_eq!(alone.failed, []);
    assert_eq!(alone.coverage.checked(Invariant::Lease), 4);
}
