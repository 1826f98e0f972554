//! The node as it is deployed: behind NAT, with a forwarded port, with keys that tools replace.
//!
//! Most cases start a node with one option, on 127.0.0.1. Each row of [`DEPLOYMENTS`] starts one
//! node with all the options that its command offers, and repeats some of those cases on that node.
//! No requirement says that a node supports a deployment, so a node may refuse to start there.

mod key_changes;
mod settings;
mod start;

use self::key_changes::KeyChanges;
use self::settings::{Deployed, describe_settings};
use self::start::Network;
use crate::cases::seed::Seed;
use crate::cases::udp::ch10_errors::{self, BATCHES, DUTIES};
use crate::cases::udp::shared::keys::{UNKNOWN_KEY, nine_keys};
use crate::cases::udp::{
    ch04_envelope, ch05_members, ch06_store, ch07_dissemination, ch08_sync, ch15_sealed,
    ch17_networks, ch18_leases, series,
};
use crate::cases::{Case, Description, Procedure, declare};
use crate::implementation::node::key_file::Replacement;
use crate::oracle::Plain;
use crate::oracle::sealed::key_line;
use crate::udp::UdpHarness;
use crate::verdict::CaseError;

/// One way to deploy a node, and the case that checks it.
struct Deployment {
    id: &'static str,
    fault: &'static str,
    /// The first sentence of the description, which says what is special about this deployment.
    situation: &'static str,
    /// Further requirements of the case.
    also: &'static [&'static str],
    network: Network,
    /// How the key file changes before the repeated cases, if the node has keys.
    keys: Option<KeyChanges>,
    /// Whether the node accepts version 0 instead of having a cluster name, which version 0 lacks.
    is_legacy: bool,
    /// The cases to repeat in addition to [`COMMON`].
    extra_cases: &'static [&'static str],
}

/// The defaults of the rows of [`DEPLOYMENTS`].
const USUAL: Deployment = Deployment {
    id: "",
    fault: "",
    situation: "",
    also: &[],
    network: Network::Loopback,
    keys: None,
    is_legacy: false,
    extra_cases: &[],
};

const OWN_ADDRESS: &str = "MGP1-ENV-006/own-address";

const DEPLOYMENTS: [Deployment; 7] = [
    Deployment {
        id: "MGP1-SEA-013/renamed-key-file",
        fault: "misses a key file that a rename replaces, or loses a setting when it reloads its keys",
        situation: "The node has one key, and `plain` is `refuse`.",
        keys: Some(KeyChanges {
            replacement: Replacement::Rename,
            plain: Plain::Refuse,
            invalid: ("empty", String::new),
        }),
        extra_cases: &["MGP1-SEA-003/message-types"],
        ..USUAL
    },
    Deployment {
        id: "MGP1-SEA-013/swapped-link",
        fault: "misses a key file behind a swapped link, or neglects a rule while `plain` is accept",
        situation: "The node has one key, and `plain` is `accept` if its command takes that \
            setting.",
        keys: Some(KeyChanges {
            replacement: Replacement::SwappedLink,
            plain: Plain::Accept,
            invalid: ("a list with a key twice", || key_line(UNKNOWN_KEY).repeat(2)),
        }),
        ..USUAL
    },
    Deployment {
        id: "MGP1-SEA-013/while-sending-plain",
        fault: "does not follow its key file, or neglects a rule, while `plain` is send",
        situation: "The node has one key, and `plain` is `send`.",
        keys: Some(KeyChanges {
            replacement: Replacement::InPlace,
            plain: Plain::Send,
            invalid: ("a list of 9 keys", nine_keys),
        }),
        is_legacy: true,
        ..USUAL
    },
    // A faulty node would probe its own address, so this row must not check that address.
    Deployment {
        id: "MGP1-NET-003/node-behind-nat",
        fault: "cannot send, or neglects a duty, if its host lacks the address that it advertises",
        situation: "The node listens on 0.0.0.0, and advertises 203.0.113.5, which its host lacks, \
            so the peers reach it at 127.0.0.1.",
        network: Network::Nat,
        ..USUAL
    },
    Deployment {
        id: "MGP1-ENV-006/forwarded-port",
        fault: "confuses the address on which it listens with the address that it advertises",
        situation: "The node listens on one port of 127.0.0.1, where the peers reach it, and \
            advertises another port, which a socket of the suite occupies.",
        network: Network::ForwardedPort,
        is_legacy: true,
        extra_cases: &[OWN_ADDRESS],
        ..USUAL
    },
    Deployment {
        id: "MGP1-ENV-002/wildcard",
        fault: "listens on all addresses, and lets the system choose another source than the advertised address",
        situation: "The node listens on 0.0.0.0 and advertises 127.0.0.2, so it must send from \
            that address to its peers on 127.0.0.1.",
        network: Network::Wildcard,
        extra_cases: &[OWN_ADDRESS],
        ..USUAL
    },
    Deployment {
        id: "MGP1-LIV-001/ipv6",
        fault: "listens on an IPv6 address, but cannot send to one or writes it in another form",
        situation: "The node and its peers listen on the IPv6 address ::1.",
        also: &["MGP1-LIV-002", "MGP1-LIV-015", "MGP1-DIS-003"],
        network: Network::Ipv6,
        extra_cases: &[OWN_ADDRESS, BATCHES],
        ..USUAL
    },
];

/// The cases that each deployment repeats. They must not need a node with special settings.
const COMMON: [&str; 8] = [
    "MGP1-LIV-001/plain-ping",
    "MGP1-STO-006/plain-gossip",
    "MGP1-LIV-001/answers",
    "MGP1-NET-001/every-message",
    "MGP1-NET-002/behind-nat",
    "MGP1-NET-003/where-replies-go",
    "MGP1-LEA-004/live-writer",
    DUTIES,
];

/// The cases that each deployment with keys repeats.
const WITH_KEYS: [&str; 4] = [
    "MGP1-SEA-005/other-keys",
    "MGP1-SEA-007/one-header-for-two-frames",
    "MGP1-SEA-008/time-window",
    "MGP1-SEA-009/invalid-frames",
];

/// This case stops the node, so each deployment repeats it last.
const LAST: &str = "MGP1-LIV-019/sigterm";

pub(crate) fn cases(seed: Seed) -> Vec<Case> {
    let repeatable = repeatable_cases(seed);
    let case = |deployment: &'static Deployment| {
        let case = declare(deployment.id, deployment.fault)
            .also(deployment.also)
            .describe(deployment.describe(&repeatable))
            .may_skip();
        case.over_udp(move |harness| deployment.check(harness, &repeatable_cases(seed)))
    };
    DEPLOYMENTS.iter().map(case).collect()
}

/// The cases that a deployment can repeat, or use as a control run for a failure.
fn repeatable_cases(seed: Seed) -> Vec<Case> {
    let cases = [
        series::basic_messages::cases(),
        vec![
            ch07_dissemination::heartbeats::heartbeat_units(),
            ch07_dissemination::broadcasts::ring_wraps_around(),
            ch05_members::answers::no_longer_recent(),
            ch06_store::limits::own_tombstones(),
            ch08_sync::digests::digests_in_requests(),
        ],
        ch04_envelope::fields::cases(),
        ch10_errors::parts(),
        ch05_members::joining::cases(),
        ch05_members::leaving::cases(),
        ch18_leases::cases(),
        ch17_networks::cases(seed),
        ch05_members::probes::cases(),
        ch15_sealed::cases(),
    ];
    cases.into_iter().flatten().collect()
}

impl Deployment {
    fn case_ids(&self) -> Vec<&'static str> {
        let with_keys: &[&str] = if self.keys.is_some() { &WITH_KEYS } else { &[] };
        [&COMMON, self.extra_cases, with_keys, &[LAST]].concat()
    }

    fn repeated<'c>(&self, cases: &'c [Case]) -> impl Iterator<Item = &'c Case> {
        let find =
            |id| cases.iter().find(|case| case.id == id).expect("a unit test checks the ids");
        self.case_ids().into_iter().map(find)
    }

    /// Returns one paragraph about the deployment, and then one for each case that it repeats.
    fn describe(&self, cases: &[Case]) -> String {
        let mut sentences = vec![self.situation.to_owned(), describe_settings(self)];
        sentences.extend(self.keys.as_ref().map(KeyChanges::describe));
        sentences.push(
            "The suite then repeats other cases, as far as the node claims their profiles, on this \
             node instead of the node that each case would start."
                .to_owned(),
        );

        let mut paragraphs = vec![sentences.join(" ")];
        paragraphs.extend(self.repeated(cases).map(describe_repeated));
        paragraphs.join("\n")
    }

    /// Starts the node, which must join, follow its settings and pass each repeated case.
    fn check(&self, harness: &UdpHarness<'_>, cases: &[Case]) -> Result<(), CaseError> {
        let deployed = Deployed::start(harness, self)?;
        self.check_setup(&deployed).map_err(|error| skip_if_unrelated(harness, error, cases))?;

        let mut result = Ok(());
        for case in self.repeated(cases) {
            if !harness.applies(&case.requirements[0]) {
                continue;
            }

            match harness.with_node(&deployed.node, || run(case, harness)) {
                // A skip means, for example, that the system has no SIGTERM.
                Ok(()) | Err(CaseError::Skipped(_)) => {}
                Err(error) if fails_anyway(harness, case) => {
                    result = Err(skipped_for(harness, error, case))
                }
                Err(CaseError::Violated(mut violation)) => {
                    let step = "a control run with the usual settings did not fail this check";
                    violation.trace.notes.push(describe_repeated(case));
                    violation.trace.notes.push(step.to_owned());
                    return Err(CaseError::Violated(violation));
                }
                error => return error,
            }
        }
        result
    }

    fn check_setup(&self, deployed: &Deployed<'_>) -> Result<(), CaseError> {
        deployed.check_joining()?;
        match &self.keys {
            Some(key_changes) => key_changes.check(deployed),
            None => deployed.check_settings(),
        }
    }
}

fn describe_repeated(case: &Case) -> String {
    match &case.description {
        Description::Prose(prose) => format!("Repeats {}: {prose}", case.id),
        Description::None | Description::Script(_) => format!("Repeats {}.", case.id),
    }
}

/// Turns a violation into a skip if the first case for that requirement [`fails_anyway`].
fn skip_if_unrelated(harness: &UdpHarness<'_>, error: CaseError, cases: &[Case]) -> CaseError {
    let CaseError::Violated(violation) = &error else { return error };
    match cases.iter().find(|case| *violation.requirement == *case.requirements[0]) {
        Some(control) if fails_anyway(harness, control) => skipped_for(harness, error, control),
        _ => error,
    }
}

fn run(case: &Case, harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    match &case.procedure {
        Procedure::Wire(body) => body(harness),
        _ => Err(CaseError::Invalid(format!("{} is a timeline or needs an adapter", case.id))),
    }
}

/// Returns whether a case also fails with its usual settings. Such a bug has nothing to do with a
/// deployment, and must not fail every row. The case must fail twice, because one failure could be
/// due to a busy machine.
fn fails_anyway(harness: &UdpHarness<'_>, case: &Case) -> bool {
    let fails = || {
        let result = harness.control_run(|control| run(case, control));
        matches!(result, Err(CaseError::Violated(_)))
    };
    fails() && fails()
}

fn skipped_for(harness: &UdpHarness<'_>, error: CaseError, case: &Case) -> CaseError {
    let requirement = &case.requirements[0];
    harness.excuse(error, format!("a check of {requirement} fails with the usual settings too"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_deployment_repeats_only_cases_that_exist_and_that_test_a_must() {
        let cases = repeatable_cases(Seed(1));
        for id in DEPLOYMENTS.iter().flat_map(Deployment::case_ids) {
            let case = cases.iter().find(|case| case.id == id).expect(id);
            let requirement = crate::spec::requirements::find(&case.requirements[0]).unwrap();
            assert!(requirement.keyword.is_absolute(), "{id}");
        }
    }
}
