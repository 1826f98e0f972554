//! The options of a node program at their [limits].
//!
//! Testing each option alone would need a process each, so the options at one end of their ranges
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
    )
    .describe(
        "One node starts with the longest id, cluster name and key, a value and metadata that are \
         nested as deeply as a value may be, and the largest limits. Another node starts with \
         names of one character, the values \"a=b\" and 0, and the shortest lease. Each node gets \
         only the options that its command offers. The suite requests the entries of each command \
         by SYNC, and expects their values unchanged. If a node refuses its options, the case is \
         skipped.",
    );
    case.may_skip().over_udp(|harness| {
        let largest = check_largest_options(harness);
        // The second node starts even if the first refuses its options.
        if matches!(largest, Ok(()) | Err(CaseError::Skipped(_))) {
            check_smallest_options(harness)?;
        }
        largest
    })
}

fn check_largest_options(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let mut settings = NodeSettings {
        id: name_of_length(limits::NODE_ID.size()),
        set: vec![(name_of_length(limits::KEY.size()), nested_array(limits::VALUE_DEPTH, 0, 0))],
        ..NodeSettings::patient()
    };
    if harness.has_placeholder("cluster") {
        settings.cluster = name_of_length(limits::CLUSTER.size());
    }
    if harness.has_placeholder("metadata") {
        // A program may limit metadata like the value of an entry. Adapters get deeper metadata.
        settings.metadata = vec![("m".to_owned(), nested_array(limits::VALUE_DEPTH, 1, 0))];
    }

    let mut parameters = json!({});
    for (placeholder, parameter) in MAXIMA {
        if harness.has_placeholder(placeholder) {
            settings.limits.push((placeholder, MAX_PARAMETER.unsigned_abs()));
            parameters[parameter] = json!(MAX_PARAMETER);
        }
    }

    check_extremes(harness, settings, &parameters)
}

fn check_smallest_options(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let mut settings = NodeSettings {
        id: name_of_length(1),
        cluster: if harness.has_placeholder("cluster") { name_of_length(1) } else { String::new() },
        set: vec![(name_of_length(1), json!("a=b")), ("0".to_owned(), json!(0))],
        ..NodeSettings::patient()
    };

    let mut parameters = json!({});
    if harness.has_placeholder("lease_ms") && harness.claims("leases") {
        settings.lease_ms = Some(limits::LEASE.least.unsigned_abs());
        parameters["lease"] = json!(limits::LEASE.least);
    }

    check_extremes(harness, settings, &parameters)
}

/// `parameters` has the `limits` and the lease of the settings. A node that refuses them starts
/// again without them, so that the refusal hides no crash on another option.
fn check_extremes(
    harness: &UdpHarness<'_>,
    settings: NodeSettings,
    parameters: &Value,
) -> Result<(), CaseError> {
    let mut result = Ok(());
    let has_parameters = *parameters != json!({});
    if has_parameters {
        match harness.start_with_extremes(settings.clone(), parameters) {
            Err(refusal @ CaseError::Skipped(_)) => result = Err(refusal),
            node => return check_entries_unless_refused(harness, &*node?),
        }
    }

    let settings = NodeSettings { limits: Vec::new(), lease_ms: None, ..settings };
    let node = harness.start_unless_declined(settings)?.ok_or_else(refused_option)?;
    check_entries_unless_refused(harness, &node).and(result)
}

fn refused_option() -> CaseError {
    CaseError::Skipped("the node refuses an extreme value of an option".into())
}

fn check_entries_unless_refused(harness: &UdpHarness<'_>, node: &Node) -> Result<(), CaseError> {
    let result = check_entries(harness, node);

    // A node may answer its first PING before it writes its entries and exits. These settings are
    // valid, so an abort stays a crash.
    let Some(exit) = node.process().exit() else { return result };
    exit.correct_stage(Stage::Running, Stage::Starting);
    if exit.is_crash() { result } else { Err(refused_option()) }
}

/// The traffic checker compares the node's datagrams with the other settings.
fn check_entries(harness: &UdpHarness<'_>, node: &Node) -> Result<(), CaseError> {
    let peer = join_reader(harness, node)?;
    for (key, value) in &node.settings().set {
        let held = json!(peer.poll_until(|| peer.fetch_entry(key), Option::is_some)?);
        let expected = format!("the entry {} of the command line", short(&json!({key: value})));
        expect("MGP1-STO-008", expected).that(json_equal(&held["value"], value), short(&held))?;
    }
    Ok(())
}
