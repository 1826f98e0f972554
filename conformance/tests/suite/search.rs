//! The search for schedules that break a cluster.

use std::time::Duration;

use conformance::audit::Copy;
use conformance::cluster::{Promise, Scenario};
use conformance::implementation::adapter::in_process::RustInProcess;
use conformance::implementation::build::checkout;
use conformance::implementation::{Adapter, AdapterError};
use conformance::oracle;
use conformance::search::{Fault, Found, Search};
use serde_json::{Value, json};

fn search(schedules: u64, adapter: fn() -> Box<dyn Adapter>) -> Found {
    let time = Duration::from_secs(600);
    let search = Search { mix: vec!["rust".to_owned()], seed: 1, time, schedules, jobs: 2 };
    search.run(|| Ok(adapter())).expect("an adapter that works")
}

/// A node that does not receive SYNC messages.
#[derive(Default)]
struct Deaf(RustInProcess);

impl Adapter for Deaf {
    fn request(&mut self, mut body: Value) -> Result<Value, AdapterError> {
        let bytes = body["datagram"].as_str().and_then(|digits| hex::decode(digits).ok());
        let decoded = bytes.map(|bytes| oracle::decode(&bytes));
        if decoded.is_some_and(|it| it.message().is_some_and(|it| it["type"] == "SYNC")) {
            body["datagram"] = json!("");
        }
        self.0.request(body)
    }
}

#[test]
fn no_schedule_breaks_a_promise_of_correct_nodes() {
    let found = search(40, || Box::new(RustInProcess::default()));
    assert!(found.finding.is_none(), "{:#?}", found.finding);
    assert_eq!((found.schedules, found.agreed.len()), (40, 40));
}

#[test]
fn nodes_whose_seeds_are_gone_for_good_need_not_find_each_other() {
    let scenario: Scenario = toml::from_str(
        r#"
        nodes = 5
        duration = "240s"
        events = [
            { at = "100s", until = "220s", leave = [3, 4] },
            { at = "200s", kill = [0, 1, 2] },
        ]"#,
    )
    .expect("a scenario");
    let result = scenario.run(&mut RustInProcess::default()).expect("an adapter that works");
    assert!(result.agreed().is_none() && result.holds(), "{:?}", result.broken);
}

#[test]
fn the_renewal_of_a_registration_is_a_write_that_can_expire() {
    let scenario: Scenario = toml::from_str(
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
    )
    .expect("a scenario");
    let result = scenario.run(&mut RustInProcess::default()).expect("an adapter that works");
    assert_eq!(result.broken, []);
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
fn a_node_without_anti_entropy_is_found_and_its_schedule_gets_small() {
    let found = search(200, || Box::new(Deaf::default()));
    let finding = found.finding.expect("a finding");
    assert!(finding.scenario.events.len() <= 4, "{:#?}", finding.scenario);
    let result = finding.scenario.run(&mut Deaf::default());
    match (&finding.fault, result) {
        (Fault::Promise(promise), Ok(result)) => {
            assert!(result.broken.iter().any(|it| it.promise == *promise));
        }
        (Fault::Requirement(_), Err(_)) => {}
        (fault, result) => panic!("{fault:?}, but the scenario gives {result:?}"),
    }
    let file = toml::to_string(&finding.scenario).expect("TOML");
    assert_eq!(toml::from_str(&file), Ok(finding.scenario), "{file}");
}

#[test]
fn a_node_that_keeps_an_old_clock_difference_loses_members_when_a_link_breaks() {
    let scenario: Scenario = toml::from_str(
        r#"
        nodes = 3
        duration = "15s"
        events = [{ at = "10s", clock = { node = 0, by_ms = -60000 } }]"#,
    )
    .expect("a scenario");
    let fault = toml::from_str(
        r#"
        name = "keeps the first clock difference"
        breaks = "MGP1-LIV-011"
        file = "members.py"
        old = "None, probe_sent - answer.timestamp"
        new = "None, member.clock or probe_sent - answer.timestamp""#,
    )
    .expect("a fault");
    let broken = |fault| {
        let node = Copy::new(&checkout().expect("a checkout"), fault).expect("a node");
        let mut adapter = node.implementation.adapter().expect("its adapter");
        let result = scenario.run(&mut *adapter).expect("an adapter that works");
        result.broken.iter().map(|broken| broken.promise).collect::<Vec<_>>()
    };
    assert_eq!(broken(None), []);
    assert_eq!(broken(Some(&fault)), [Promise::Detour]);
}
