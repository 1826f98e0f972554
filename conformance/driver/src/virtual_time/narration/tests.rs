//! Reads the scripts of plans and of real plays.

use serde_json::{Value, json};

use crate::adapter::in_process::RustInProcess;
use crate::adapter::{Adapter, AdapterError};
use crate::notation::{self, values::UNKNOWN};
use crate::spec::fixtures::{Kind, Timeline};
use crate::verdict::CaseError;
use crate::virtual_time::{Medium, Narrator, WALL, run_script};

const RULE: &str = "MGP1-LIV-009";
const P1: &str = "127.0.0.1:9001";

fn script(steps: &[Value]) -> Timeline {
    Timeline::read(json!({"wall": WALL, "steps": steps})).unwrap()
}

fn plan(steps: &[Value]) -> Vec<String> {
    let medium = Medium::Adapter { random_seed: None };
    notation::lines(&Narrator { rule: RULE, script: &script(steps), medium }.plan())
}

fn failure(adapter: &mut dyn Adapter, steps: &[Value]) -> Vec<String> {
    let script = script(steps);
    match run_script(adapter, RULE, &script, 7, |runner| runner.run(&script)) {
        Err(CaseError::Violated(violation)) => notation::lines(&violation.trace),
        result => panic!("{result:?}"),
    }
}

fn last(lines: &[String], count: usize) -> &[String] {
    &lines[lines.len() - count..]
}

fn last_gossip() -> Value {
    json!({"at": 1_000, "silence": ["p1"], "receive": {"from": P1, "message": {"type": "GOSSIP"}}})
}

/// Waits until the peer is SUSPECT, and wrongly expects it to be DEAD right afterward.
fn too_early() -> [Value; 4] {
    let member = |state: &str| json!({P1: {"state": state}});
    let second =
        json!({"members": member("SUSPECT"), "counts": {"members": 0}, "reads": {"k": null}});
    [
        last_gossip(),
        json!({"at": 2_000, "within": 9_000, "expect": {"members": member("SUSPECT")}}),
        json!({"at": 2_100, "expect": second}),
        json!({"at": 3_000, "leave": true}),
    ]
}

#[test]
fn a_failure_shows_its_settings_its_inputs_and_its_real_times_up_to_the_failed_claim() {
    let lines = failure(&mut RustInProcess::default(), &too_early());
    let suspect_at: u64 = last(&lines, 5)[0].split_whitespace().next().unwrap().parse().unwrap();

    assert!(lines[1].contains("seeds [p1], randomSeed 7"), "{}", lines[1]);
    assert!(lines[1].ends_with("failureTimeout is 6000"), "{}", lines[1]);
    assert!(suspect_at >= 4_500);
    let expected = [
        "       1000 ms  p1 stops answering, and from now on sends only what a step lists",
        "                p1 sends GOSSIP {}",
        "       2000 ms  wait until the next expectations hold, for at most 9000 ms",
        &format!("       {suspect_at} ms  the node reports that p1 is now SUSPECT"),
        "ok              expect that the member p1 is SUSPECT",
        &format!("ok     {} ms  expect that the member p1 is SUSPECT", suspect_at + 100),
        "FAIL            expect that the number of members, including DEAD ones, is 0",
        "                (the script has 1 more step)",
    ];
    assert_eq!(last(&lines, expected.len()), expected);
}

#[test]
fn a_wrong_count_has_its_period_its_times_and_the_number_of_omitted_datagrams() {
    let gossips = json!({"to": P1, "message": {"type": "GOSSIP"}, "count": {"$le": 1}});
    let script = script(&[
        json!({"at": 2_000, "expect": {}}),
        json!({"at": 12_000, "expect": {"sent": [gossips]}}),
    ]);
    let adapter = &mut RustInProcess::default();
    let result = run_script(adapter, RULE, &script, 7, |runner| runner.run(&script));
    let Err(CaseError::Violated(violation)) = result else { panic!("{result:?}") };

    assert!(violation.expected.ends_with("(between 2000 and 12000 ms)"), "{}", violation.expected);
    let (count, times) = violation.actual.split_once(" of them, sent at ").unwrap();
    assert!(times.starts_with(&violation.evidence[0].at_ms.to_string()), "{times}");

    let count: usize = count.rsplit(' ').next().unwrap().parse().unwrap();
    let lines = notation::lines(&violation.trace);
    let [failed, note] = last(&lines, 2) else { unreachable!() };
    assert!(failed.starts_with("FAIL"), "{failed}");
    assert!(failed.contains("since 2000 ms"), "{failed}");
    assert!(note.contains(&format!("omits {} more", count - violation.evidence.len())), "{note}");
}

#[test]
fn a_plan_counts_from_the_end_of_a_wait() {
    let lines = plan(&too_early());
    assert!(last(&lines, 6)[0].ends_with("; A is the end of this wait"));
    assert!(last(&lines, 4)[0].starts_with("      A+100 ms  expect"));
}

#[test]
fn a_plan_joins_bounds_and_exact_repeats() {
    let pings = |count| json!({"to": P1, "message": {"type": "PING"}, "count": count});
    let expect = json!({"sent": [pings(json!({"$ge": 1})), pings(json!({"$le": 3}))]});
    let step = |number: u64| json!({"at": 250 * number, "expect": expect});

    let expected = [
        "        250 ms  expect that since its start, the node has sent 1 to 3 PINGs to p1",
        "        500 ms  expect that since the check at 250 ms, the node has sent 1 to 3 PINGs to p1",
        "        750 ms  the script repeats its last step every 250 ms from 750 ms to 2500 ms",
    ];
    assert_eq!(last(&plan(&Vec::from_iter((1..=10).map(step))), 3), expected);
}

#[test]
fn a_field_without_words_is_marked() {
    for step in [
        json!({"at": 0, "change": {P1: {"color": 1}}}),
        json!({"at": 0, "expect": {"outcome": {"color": 1}}}),
        json!({"at": 0, "expect": {"events": [{"event": "color"}]}}),
        json!({"at": 0, "expect": {"counters": {"json.syntax": {"$near": 1}}}}),
    ] {
        assert!(plan(std::slice::from_ref(&step)).concat().contains(UNKNOWN), "{step}");
    }
}

/// The Rust node, except for its response to each GOSSIP.
struct OnGossip(RustInProcess, fn(Value) -> Result<Value, AdapterError>);

impl Adapter for OnGossip {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        let digits = body["datagram"].as_str().unwrap_or_default();
        let is_gossip = digits.contains(&hex::encode("GOSSIP"));
        let response = self.0.request(body)?;
        if is_gossip { self.1(response) } else { Ok(response) }
    }
}

#[test]
fn a_crash_or_an_invalid_datagram_ends_the_script_after_its_input() {
    let crash = |_| {
        let [op, code, message] = ["datagram", "internal", "boom"].map(str::to_owned);
        Err(AdapterError::Refused { op, code, message })
    };
    let garbage = |mut response: Value| {
        response["sent"] = json!([{"to": P1, "datagram": "00"}]);
        Ok(response)
    };

    for bug in [crash, garbage] {
        let lines = failure(&mut OnGossip(RustInProcess::default(), bug), &too_early());
        let [input, failed, rest] = last(&lines, 3) else { unreachable!() };
        assert!(input.ends_with("sends GOSSIP {}"), "{input}");
        assert!(failed.starts_with("FAIL"), "{failed}");
        assert!(failed.contains("(MGP1-"), "{failed}");
        assert_eq!(rest.trim(), "(the script has 3 more steps)");
    }
}
