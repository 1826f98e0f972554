//! The options of a node program at their [limits], and beyond them.
//!
//! Each option of its own would need a process, so the valid options at one end of their ranges
//! share a node. The cases for adapters try each setting alone.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use super::{Case, declare};
use crate::checks::expect;
use crate::implementation::node::exit::Stage;
use crate::implementation::{NodeSettings, NotLaunched, shortage};
use crate::oracle::pattern::short;
use crate::oracle::{self, Decoded, json_equal, sealed};
use crate::spec::awkward::{self, UNPORTABLE};
use crate::spec::limits::{self, Limit, MAX_PARAMETER};
use crate::udp::{LOCALHOST, Node, UdpHarness, UdpPeer, crashed_at_start};
use crate::verdict::CaseError;

/// The placeholders that get the largest value of their parameter.
const MAXIMA: [(&str, &str); 4] = [
    ("max_members", "maxMembers"),
    ("max_entries", "maxEntries"),
    ("max_tombstones", "maxTombstones"),
    ("remembered_retention_ms", "rememberedRetention"),
];

pub(super) fn cases() -> Vec<Case> {
    vec![extreme_options(), invalid_options(), invalid_envelope()]
}

fn name(length: usize) -> String {
    "n".repeat(length)
}

/// An array that makes a value or metadata this many levels deeper than its limit.
fn nested(limit: Limit, outer: usize, excess: i64) -> Value {
    let depth = limit.most + excess;
    // The second of the three depths is the one that was asked for.
    awkward::nested(Limit::range(depth, depth), outer).swap_remove(2)
}

fn extreme_options() -> Case {
    let case = declare(
        "MGP1-STO-008/extreme-options",
        "cuts off or changes a very long, short or deep value of an option",
    );
    case.conditional().over_udp(|harness| {
        let offered = |placeholder| harness.has_placeholder(placeholder);
        // A program may limit metadata like the value of an entry. Adapters get deeper metadata.
        let metadata = ("m".to_owned(), nested(limits::VALUE_DEPTH, 1, 0));
        let mut largest = NodeSettings {
            id: name(limits::NODE_ID.size()),
            cluster: if offered("cluster") { name(limits::CLUSTER.size()) } else { String::new() },
            metadata: Vec::from_iter(offered("metadata").then_some(metadata)),
            set: vec![(name(limits::KEY.size()), nested(limits::VALUE_DEPTH, 0, 0))],
            ..NodeSettings::patient()
        };
        let mut smallest = NodeSettings {
            id: name(1),
            cluster: if offered("cluster") { name(1) } else { String::new() },
            set: vec![(name(1), json!("a=b")), ("0".to_owned(), json!(0))],
            ..NodeSettings::patient()
        };
        let (mut highest, mut lowest) = (json!({}), json!({}));
        for (placeholder, parameter) in MAXIMA.into_iter().filter(|(it, _)| offered(it)) {
            largest.limits.push((placeholder, MAX_PARAMETER.unsigned_abs()));
            highest[parameter] = json!(MAX_PARAMETER);
        }
        if offered("lease_ms") && harness.claims("leases") {
            smallest.lease_ms = Some(limits::LEASE.least.unsigned_abs());
            lowest["lease"] = json!(limits::LEASE.least);
        }
        // The second node starts even if the first refuses its options.
        let first = check_extremes(harness, largest, &highest);
        if matches!(first, Ok(()) | Err(CaseError::Skipped(_))) {
            check_extremes(harness, smallest, &lowest)?;
        }
        first
    })
}

/// `parameters` has the `limits` and the lease of the settings. A node that refuses them starts again
/// without them, so that the refusal hides no crash on another option.
fn check_extremes(
    harness: &UdpHarness<'_>,
    settings: NodeSettings,
    parameters: &Value,
) -> Result<(), CaseError> {
    let mut result = Ok(());
    if *parameters != json!({}) {
        match harness.start_with_extremes(settings.clone(), parameters) {
            Err(refusal @ CaseError::Skipped(_)) => result = Err(refusal),
            node => return check_entries(harness, &*node?),
        }
    }
    let settings = NodeSettings { limits: Vec::new(), lease_ms: None, ..settings };
    let node = harness.start_unless_declined(settings)?.ok_or_else(refused_option)?;
    check_entries(harness, &node).and(result)
}

fn refused_option() -> CaseError {
    CaseError::Skipped("the node refuses an extreme value of an option".into())
}

/// The traffic checker compares the node's datagrams with the other settings.
fn check_entries(harness: &UdpHarness<'_>, node: &Node) -> Result<(), CaseError> {
    let entries = &node.settings().set;
    let check = || {
        let peer = member(harness, node)?;
        entries.iter().try_for_each(|(key, value)| {
            let held = json!(peer.poll_until(|| peer.fetch_entry(key), Option::is_some)?);
            let expected = format!("the entry {} of the command line", short(&json!({key: value})));
            expect("MGP1-STO-008", expected).that(json_equal(&held["value"], value), short(&held))
        })
    };
    let result = check();
    // A node may answer its first PING before it writes its entries and exits. These settings are
    // valid, so an abort stays a crash.
    let exit = node.process().exit();
    exit.iter().for_each(|exit| exit.correct_stage(Stage::Running, Stage::Starting));
    if exit.is_some_and(|exit| !exit.is_crash()) { Err(refused_option()) } else { result }
}

fn member(harness: &UdpHarness<'_>, node: &Node) -> Result<UdpPeer, CaseError> {
    let peer = harness.peer("reader", node.address)?;
    peer.configure(|behaviour| behaviour.cluster.clone_from(&node.settings().cluster));
    harness.join(&peer).map(|_| peer)
}

fn invalid_options() -> Case {
    let case = declare(
        "MGP1-JSN-009/invalid-options",
        "starts with metadata or an entry that no message can carry, and sends it",
    );
    case.conditional().over_udp(|harness| {
        let mut options = vec![
            ("metadata", format!("m={}", nested(limits::METADATA_DEPTH, 1, 1))),
            ("metadata", format!("m={}", UNPORTABLE[0])),
            ("set", format!("{}=1", name(limits::KEY.size() + 1))),
        ];
        options.extend(UNPORTABLE.map(|text| ("set", format!("k={text}"))));
        options.retain(|(placeholder, _)| harness.has_placeholder(placeholder));
        if options.is_empty() {
            return Err(CaseError::Skipped("the command has no {set}".to_owned()));
        }
        // An exit counts as a refusal only if the node starts with valid settings.
        harness.shared_node()?;
        options.into_iter().try_for_each(|option| check_refused_or_harmless(harness, option))
    })
}

/// No requirement makes a program exit, but the traffic checker reports each invalid datagram.
fn check_refused_or_harmless(
    harness: &UdpHarness<'_>,
    option: (&'static str, String),
) -> Result<(), CaseError> {
    let expected = format!("an exit or only valid datagrams if {{{}}} is {}", option.0, option.1);
    let settings = NodeSettings { texts: vec![option], ..NodeSettings::patient() };
    let no_valid_answer =
        match harness.try_to_start(settings).map_err(NotLaunched::with_invalid_settings) {
            Ok(node) => {
                let request_all = |peer: UdpPeer| {
                    peer.fetch_sync_response(|| peer.send_sync_request("", &json!({})))
                };
                let result = member(harness, &node).and_then(request_all);
                if !harness.has_refused(&node) {
                    result?;
                }
                None
            }
            Err(NotLaunched::Ended(_)) => None,
            Err(NotLaunched::Crashed(exit)) => return Err(crashed_at_start(&exit)),
            Err(NotLaunched::Silent(why)) => Some(why),
            Err(NotLaunched::NotOffered(reason)) => return Err(CaseError::Skipped(reason)),
            Err(NotLaunched::Failed(why)) => return Err(CaseError::Suite(why)),
        };
    expect("MGP1-JSN-009", expected).none(no_valid_answer, |why| why)
}

fn invalid_envelope() -> Case {
    let case = declare(
        "MGP1-ENV-001/invalid-options",
        "starts with an invalid id, cluster name or address, and puts it into its messages",
    );
    case.conditional().over_udp(|harness| {
        let usual = NodeSettings::default;
        let (too_long, nowhere) =
            (|limit: Limit| name(limit.size() + 1), (Ipv4Addr::UNSPECIFIED, 9));
        let options = [
            ("id", NodeSettings { id: String::new(), ..usual() }),
            ("id", NodeSettings { id: too_long(limits::NODE_ID), ..usual() }),
            ("cluster", NodeSettings { cluster: too_long(limits::CLUSTER), ..usual() }),
            ("advertise", NodeSettings { advertise: Some(nowhere.into()), ..usual() }),
        ];
        // An exit counts as a refusal only if the node starts with valid settings.
        harness.shared_node()?;
        let mut offered = options.into_iter().filter(|(it, _)| harness.has_placeholder(it));
        offered.try_for_each(|(placeholder, settings)| {
            check_first_probe(harness, placeholder, settings)
        })
    })
}

/// Checks that a node exits, or sends its seed a valid datagram. The seed is no peer of the harness,
/// because the node may replace the invalid option with any valid value.
fn check_first_probe(
    harness: &UdpHarness<'_>,
    placeholder: &str,
    mut settings: NodeSettings,
) -> Result<(), CaseError> {
    let no_socket = |error| CaseError::Suite(format!("no socket for a seed: {error}"));
    let seed = shortage::bind((LOCALHOST, 0)).map_err(no_socket)?;
    seed.set_nonblocking(true).map_err(no_socket)?;
    settings.seeds.push(seed.local_addr().map_err(no_socket)?);
    let mut buffer = vec![0; limits::DATAGRAM.size()];
    let started = start_until(harness, settings, || seed.peek(&mut buffer).is_ok())?;
    let length = match started.map_err(NotLaunched::with_invalid_settings) {
        Ok(()) | Err(NotLaunched::Silent(_)) => {
            harness.wait_until(|| Ok(seed.peek(&mut buffer).is_ok()))?;
            seed.recv(&mut buffer).ok()
        }
        Err(NotLaunched::Ended(_)) => None,
        Err(NotLaunched::Crashed(exit)) => return Err(crashed_at_start(&exit)),
        Err(NotLaunched::NotOffered(reason)) => return Err(CaseError::Skipped(reason)),
        Err(NotLaunched::Failed(why)) => return Err(CaseError::Suite(why)),
    };
    let rejection = length.map(|it| sealed::readable(&buffer[..it])).and_then(|probe| {
        let Decoded::Rejected { reason } = oracle::decode(&probe) else { return None };
        Some(format!("rejected with {reason}: {}", oracle::beginning(&probe)))
    });
    let expected = format!("an exit or only valid datagrams if {{{placeholder}}} is invalid");
    expect("MGP1-ENV-001", expected).none(rejection, |it| it)
}

/// Starts a node, but waits only briefly for its first answer once it `has_probed` its seed. A node
/// that has replaced its cluster name never answers the launcher.
fn start_until(
    harness: &UdpHarness<'_>,
    settings: NodeSettings,
    mut has_probed: impl FnMut() -> bool,
) -> Result<Result<(), NotLaunched>, CaseError> {
    let is_canceled = Arc::clone(&settings.is_start_canceled);
    thread::scope(|scope| {
        let start = thread::Builder::new().spawn_scoped(scope, || harness.try_to_start(settings));
        let start = start.map_err(|error| {
            shortage::note(&error);
            CaseError::Suite(format!("no thread to start a node: {error}"))
        })?;
        while !start.is_finished() && !has_probed() {
            thread::sleep(Duration::from_millis(10));
        }
        // The node may still exit, or crash on the launcher's PING.
        harness.wait_briefly(|| start.is_finished());
        is_canceled.store(true, Ordering::Relaxed);
        Ok(start.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).map(drop))
    })
}
