//! The results of an interop run. The JSON report is the serialized form of these types.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::Serialize;

use crate::spec::requirements;
use crate::verdict::Violation;

/// The verdict of one cell of the matrix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// The nodes did everything that the scenario expects.
    Pass,
    /// The nodes did not.
    Fail,
    /// The scenario should have run, but could not.
    Error,
    /// A node does not support the scenario, or the nodes cannot even join each other.
    Skipped,
}

impl Status {
    /// Returns the name that reports use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pass => "pass",
            Self::Fail => "fail",
            Self::Error => "error",
            Self::Skipped => "skipped",
        }
    }
}

/// The result of one scenario in one cluster.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Cell {
    /// The names of the implementations in the cluster.
    pub nodes: Vec<String>,
    /// The name of the scenario.
    pub scenario: &'static str,
    /// The verdict.
    pub status: Status,
    /// How long all attempts took together.
    pub seconds: f64,
    /// Why the scenario did not pass.
    pub reason: Option<String>,
    /// Why the first attempt did not pass, if the scenario was retried with slower nodes.
    pub first_attempt: Option<String>,
    /// The command that runs this cell again.
    pub repeat: String,
    /// What the suite knows about a failure or an error.
    #[serde(flatten)]
    pub evidence: Evidence,
}

/// What the suite knows about a scenario that failed.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Evidence {
    /// The entries or member lists that differ from what was expected, one per line.
    pub differences: Vec<String>,
    /// The violated requirements. If there are none, the traffic does not show who is at fault.
    pub findings: Vec<Finding>,
    /// The output of each node.
    pub logs: Vec<Log>,
    /// The traffic in pcap format.
    #[serde(skip)]
    pub pcap: Vec<u8>,
    /// The file to which `pcap` was saved.
    pub capture: Option<PathBuf>,
}

/// The last lines that a node wrote.
#[derive(Debug, Clone, Serialize)]
pub struct Log {
    /// The node id.
    pub node: String,
    /// The node's address in the capture.
    pub address: SocketAddr,
    /// Standard error and standard output.
    pub text: String,
}

/// A requirement that one node violated.
#[derive(Debug, Clone, Serialize)]
pub struct Finding {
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
}

impl Finding {
    pub(super) fn new(implementation: &str, node: &str, violation: Violation) -> Self {
        let requirement = violation.requirement.as_str();
        Self {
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

/// What a scenario itself observed when a step failed.
#[derive(Debug, Default)]
pub(super) struct Failure {
    pub summary: String,
    pub differences: Vec<String>,
    pub findings: Vec<Finding>,
}

impl Failure {
    pub fn new(summary: impl Into<String>) -> Self {
        Self::default().titled(summary)
    }

    pub fn with_differences(differences: impl IntoIterator<Item = String>) -> Self {
        Self { differences: differences.into_iter().collect(), ..Self::default() }
    }

    /// Fails if there are any differences.
    pub fn unless_empty(differences: Vec<String>) -> Result<(), Self> {
        if differences.is_empty() { Ok(()) } else { Err(Self::with_differences(differences)) }
    }

    pub fn titled(self, summary: impl Into<String>) -> Self {
        Self { summary: summary.into(), ..self }
    }

    pub fn blaming(mut self, finding: Finding) -> Self {
        self.findings.push(finding);
        self
    }
}

/// An implementation that could not take part.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Unavailable {
    /// The name of the implementation.
    pub implementation: String,
    /// A missing toolchain, a failed build, or the output of a node that did not start.
    pub reason: String,
    /// False for a reference node that the suite added on its own, which is merely left out.
    pub is_required: bool,
}

/// The results of a whole run.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Matrix {
    /// All cells, ordered by cluster and then by scenario.
    pub cells: Vec<Cell>,
    /// The implementations that could not take part.
    pub unavailable: Vec<Unavailable>,
    /// How long the scenarios took, without builds.
    pub seconds: f64,
}

impl Matrix {
    /// Counts the cells with a status.
    pub fn count(&self, status: Status) -> usize {
        self.cells.iter().filter(|cell| cell.status == status).count()
    }

    /// Returns 1 if a scenario failed, 3 if something could not run or nothing did, and else 0.
    pub fn exit_status(&self) -> u8 {
        let is_incomplete = self.count(Status::Error) > 0
            || self.count(Status::Pass) == 0
            || self.unavailable.iter().any(|missing| missing.is_required);
        if self.count(Status::Fail) > 0 {
            1
        } else if is_incomplete {
            3
        } else {
            0
        }
    }
}
