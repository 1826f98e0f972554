//! Each check of a node's history finds a planted fault in the traffic of a busy node.

use std::collections::BTreeSet;

use conformance_audit::{self as audit, Copy};
use conformance_runner::cases::{self, Procedure};
use conformance_runner::implementation::DEFAULT_SEED;
use conformance_runner::implementation::build::checkout;
use conformance_runner::oracle::model::history::CHECKS;
use conformance_runner::run::{attempt_verdict, in_parallel};
use conformance_runner::udp::{Nodes, UdpHarness};
use conformance_runner::verdict::Verdict;

use crate::assert_none;

const CASE: &str = "MGP1-STO-006/busy-node";

/// How often a fault may be played until its own check finds it. Every play must fail the node, but
/// in real time another check can be first. For example, `DIS-007/stays-dead` needs a PING to the
/// DEAD member before the wrong GOSSIP, and `LIV-010/late` does not.
const PLAYS: usize = 3;

/// Each check, and the name of a fault that it must find.
const FAULTS: [(&str, &str); 18] = [
    ("DIS-002/only-recent", "never stops repeating a recent entry"),
    ("DIS-003/once", "broadcasts the entries of a SYNC response"),
    ("DIS-007/stays-dead", "probes remembered addresses with a GOSSIP"),
    ("ERR-002/received", "accepts bytes after the end of a zlib stream"),
    ("JSN-014/relayed", "rounds numbers to six decimals"),
    ("LIV-003/answered", "adds members that a heartbeat names"),
    ("LIV-006/ignores", "accepts entries from unverified senders"),
    ("LIV-008/late", "never marks a member SUSPECT"),
    ("LIV-009/late", "never marks a silent member DEAD"),
    ("LIV-010/late", "ignores leave messages"),
    ("LIV-012/gossip", "marks a member DEAD after suspectTimeout"),
    ("LIV-016/forgets", "remembers lost addresses for ever"),
    ("STO-006/winner", "keeps the entry that arrived last"),
    ("STO-007/skips", "accepts entries from the far future"),
    ("STO-010/skips", "counts an expired entry as skipped, but stores it"),
    ("SYN-001/digests", "sends requests without the digests of its entries"),
    ("SYN-002/one-response", "sends each response to its first member"),
    ("SYN-003/complete", "leaves tombstones out of responses"),
];

#[test]
fn every_check_names_a_fault_of_the_audit() {
    assert_eq!(FAULTS.map(|(check, _)| check), CHECKS);
    let faults = audit::read(&checkout().unwrap()).unwrap();
    for (_, name) in FAULTS {
        assert!(faults.iter().any(|fault| fault.name == name), "{name}");
    }
}

/// Plays the case once, and returns its verdict and the checks that have found something.
fn play(node: &Copy) -> (Verdict, BTreeSet<&'static str>) {
    let case = cases::all(DEFAULT_SEED).into_iter().find(|case| case.id == CASE).unwrap();
    let Procedure::Wire(body) = case.procedure else { unreachable!() };

    let nodes = Nodes::with_slowdown(node.implementation.launcher().unwrap().into(), 1);
    let harness = UdpHarness::new(CASE, &nodes);
    let verdict = attempt_verdict(harness.run(body));

    let found =
        harness.history_violations().into_iter().filter_map(|violation| violation.history_check);
    (verdict, found.map(|index| CHECKS[usize::from(index)]).collect())
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run audit`"]
fn every_check_finds_its_fault_in_the_python_node() {
    let faults = audit::read(&checkout().unwrap()).unwrap();
    let miss = |(check, name): &(&str, &str)| {
        let fault = faults.iter().find(|fault| fault.name == *name);
        let node = Copy::new(&checkout().unwrap(), fault).unwrap();
        let mut found_by = Vec::new();
        for _ in 0..PLAYS {
            let (verdict, checks) = play(&node);
            if !matches!(verdict, Verdict::Fail(_)) {
                return Some(format!("{check}: `{name}` has the verdict {verdict:?}"));
            }
            if checks.contains(check) {
                return None;
            }
            found_by.push(checks);
        }
        Some(format!("{check}: `{name}` is found only by {found_by:?}"))
    };

    let misses = Vec::from_iter(in_parallel(&FAULTS, 3, miss).into_iter().flatten());
    assert_none("checks do not find their faults", &misses);
}
