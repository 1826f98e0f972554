//! What the suite knows about an interop scenario that did not pass. The JSON report has the
//! serialized form of these types.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::Serialize;

use crate::spec::requirements;
use crate::verdict::Violation;

/// The part of an [`Outcome`](crate::run::Outcome) that only `interop` has. Unless the scenario
/// failed or had an error, only `nodes`, `scenario` and `lacking` are filled.
#[derive(Debug, Clone, Default, Serialize)]
pub struct ClusterEvidence {
    /// The name of each node's implementation.
    pub nodes: Vec<String>,
    /// The name of the scenario.
    pub scenario: &'static str,
    /// The placeholders and profiles for lack of which the scenario was skipped.
    #[serde(skip)]
    pub lacking: Vec<String>,
    /// The entries or member lists that differ from what was expected, one per line.
    pub differences: Vec<String>,
    /// The violated requirements. If there are none, the traffic does not show who is at fault.
    pub findings: Vec<Blame>,
    /// The output of each node.
    pub logs: Vec<NodeLog>,
    /// The traffic in pcap format.
    #[serde(skip)]
    pub pcap: Vec<u8>,
    /// Whether the traffic is encrypted with the suite's test keys.
    #[serde(skip)]
    pub is_encrypted: bool,
    /// The file to which `pcap` is saved.
    pub capture: Option<PathBuf>,
}

/// The last lines that a node wrote.
#[derive(Debug, Clone, Serialize)]
pub struct NodeLog {
    /// The node id.
    pub node: String,
    /// The node's address in the capture.
    pub address: SocketAddr,
    /// Standard error and standard output.
    pub text: String,
}

/// A requirement that one node violated.
#[derive(Debug, Clone, Serialize)]
pub struct Blame {
    /// The name of the node's implementation.
    pub implementation: String,
    /// The node id.
    pub node: String,
    /// The id of the requirement.
    pub requirement: &'static str,
    /// The text of the requirement.
    pub rule: &'static str,
    /// What the requirement demands in this situation.
    pub expected: String,
    /// What the node did.
    pub actual: String,
    /// The number of the first packet in the capture that shows the violation, if known.
    pub packet: Option<u64>,
    /// Whether the violation is of a MUST, and no delay can explain it.
    #[serde(skip)]
    pub is_proven: bool,
}

impl Blame {
    pub(crate) fn new(implementation: &str, node: &str, violation: Violation) -> Self {
        let requirement = violation.requirement.as_str();
        Self {
            is_proven: violation.is_certain() && !violation.is_warning(),
            implementation: implementation.to_owned(),
            node: node.to_owned(),
            requirement,
            rule: requirements::find(requirement).map_or("", |rule| rule.sentence.as_str()),
            expected: violation.expected,
            actual: violation.actual,
            packet: None,
        }
    }
}
