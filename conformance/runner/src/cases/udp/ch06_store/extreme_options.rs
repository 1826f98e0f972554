//! The options of a node program at their [limits], and beyond them.
//!
//! Each option of its own would need a process, so the valid options at one end of their ranges
//! share a node. The cases for adapters try each setting alone.

use serde_json::{Value, json};

use crate::cases::udp::shared::options::{join_reader, name_of_length, nested_array};
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::implementation::node::exit::Stage;
use crate::oracle::json_equal;
use crate::oracle::pattern::short;
use crate::spec::limits::{self, MAX_PARAMETER};
use crate::udp::{Node, UdpHarness};
use crate::verdict::CaseError;

/// The placeholders that get the largest value of their parameter.
const MAXIMA: [(&str, &str); 4] = [
    ("max_members", "maxMembers"),
    ("max_entries", "maxEntries"),
    ("max_tombstones", "maxTombstones"),
    ("remembered_retention_ms", "rememberedRetention"),
];

pub(crate) fn extreme_options() -> Case {
    let case = declare(
        "MGP1-STO-008/extreme-options",
        "cuts off or changes a very long, short or deep value of an option",
    );
    case.conditional().over_udp(|harness| {
        let offered = |placeholder| harness.has_placeholder(placeholder);
        // A program may limit metadata like the value of an entry. Adapters get deeper metadata.
        let metadata = ("m".to_owned(), nested_array(limits::VALUE_DEPTH, 1, 0));
        let mut largest = NodeSettings {
            id: name_of_length(limits::NODE_ID.size()),
            cluster: if offered("cluster") {
                name_of_length(limits::CLUSTER.size())
            } else {
                String::new()
            },
            metadata: Vec::from_iter(offered("metadata").then_some(metadata)),
            set: vec![(
                name_of_length(limits::KEY.size()),
                nested_array(limits::VALUE_DEPTH, 0, 0),
            )],
            ..NodeSettings::patient()
        };
        let mut smallest = NodeSettings {
            id: name_of_length(1),
            cluster: if offered("cluster") { name_of_length(1) } else { String::new() },
            set: vec![(name_of_length(1), json!("a=b")), ("0".to_owned(), json!(0))],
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
        let peer = join_reader(harness, node)?;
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
