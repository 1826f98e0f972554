//! The test cases.
//!
//! The cases in `udp` talk to node processes, and the cases in `adapter` run protocol code in
//! virtual time. Both directories follow the chapters of the specification, so
//! `MGP1-STO-010/expiry` is in `udp/ch06_store`. A procedure that makes cases for several chapters,
//! such as the golden vectors in `fixtures/`, is in `series`.
//!
//! A case is a function that [`declare`]s its id and the bug that it detects, and
//! [describes](Declaration::describe) itself. Its body sets up a node, sends something, and asserts
//! with [`expect`](crate::checks::expect):
//!
//! | code | the case fails |
//! |---|---|
//! | `expect(requirement, expected).that(condition, actual)?` | if the condition is false |
//! | `expect(requirement, expected).some(found, actual)?` | if nothing was found |
//! | `expect(requirement, expected).none(found, actual)?` | if something was found |
//!
//! `expected` and `actual` are the texts of the report. A `?` ends the case if that step has
//! failed. `at_level` only orders the cases and their failures, the most basic first. Times are in
//! milliseconds, and the id of the node under test is `iut`.
//!
//! A case passes only if it has evaluated an `expect` about each requirement that it declares.
//! Over UDP, repeat a read until a deadline, and return `CaseError::disturbed` if load has spoiled
//! a measurement, so that the runner retries the case. To repeat a case with other options, add it
//! to the table in `udp/series/deployments`.

mod adapter;
mod datagram_size;
mod declaration;
pub mod glob;
mod grid;
pub mod messages;
pub mod seed;
mod udp;
pub mod values;

use std::time::Duration;

use rand::RngExt;

pub(crate) use self::adapter::PREREQUISITE_OF_CLUSTERS;
pub use self::declaration::{Declaration, declare};
use self::seed::Seed;
pub(crate) use self::udp::single_vectors;
use crate::implementation::Adapter;
pub use crate::implementation::Needs;
use crate::spec::fixtures::Vector;
use crate::spec::requirements::reason_not_to_judge;
use crate::trace::Trace;
use crate::udp::UdpHarness;
use crate::udp::timeline::UdpTimeline;
use crate::verdict::{CaseError, Verdict};

/// One case. Its id is permanent: `MGP1-FRM-008/leading-newline`, the requirement it mainly tests
/// and a name.
pub struct Case {
    /// Permanent id.
    pub id: String,
    /// The requirements that the case is about, starting with the one in its id. A verdict credits
    /// only those that the case really checked.
    pub requirements: Vec<String>,
    /// The fault it is there to catch, in one line.
    pub detects: String,
    /// How the expectations under the first requirement follow from the inputs. A check's own reason
    /// takes precedence.
    pub why: Option<String>,
    /// What the suite does and expects.
    pub description: Description,
    /// Where the case is defined, as a path from the root of the repository.
    pub source: String,
    /// Profiles that a node must claim for the case to apply, besides that of the first
    /// requirement.
    pub profiles: Vec<&'static str>,
    /// How the case reaches the implementation.
    pub needs: Needs,
    /// How much it relies on what other cases test. Reports list failures in this order.
    pub level: Level,
    /// What the failure of this case holds back over UDP, if the case is basic.
    pub(crate) holds_back: crate::udp::blockers::Scope,
    /// Whether it disturbs a shared node, so that it must run after all other cases if there is
    /// only one node (`--target`).
    pub runs_last: bool,
    /// Whether it has no deadline under a second, so that other work does not disturb it.
    pub watches_slow_timers: bool,
    /// Whether a profile can be conformant although the case was skipped or ended in a warning.
    pub is_optional: bool,
    /// Whether it tests a feature that a node need not have. Skipping it does not lower a verdict,
    /// but failing it does.
    pub is_conditional: bool,
    /// Where its inputs come from.
    pub kind: CaseKind,
    /// The procedure.
    pub procedure: Procedure,
}

/// Where the inputs of a case come from. Its id shows that too, but only to people.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CaseKind {
    /// A procedure that is written in Rust.
    Procedure,
    /// One golden vector of `fixtures/`, played through an adapter.
    Vector,
    /// One golden vector, sent over UDP. Other cases send the same vectors, so such a case joins the
    /// suite only by its full id.
    VectorOverUdp,
    /// A timeline of `fixtures/`, played over UDP.
    TimelineOverUdp,
    /// A fixed batch of generated sequences.
    Sequences,
    /// The generated sequence with this number, which only the audit plays.
    FreshSequence(u64),
}

impl CaseKind {
    /// Returns whether the case plays one golden vector of `fixtures/`.
    pub fn is_golden_vector(self) -> bool {
        matches!(self, Self::Vector | Self::VectorOverUdp | Self::TimelineOverUdp)
    }

    /// Returns whether the case repeats over UDP what another case plays through an adapter.
    pub(crate) fn repeats_over_udp(self) -> bool {
        matches!(self, Self::VectorOverUdp | Self::TimelineOverUdp)
    }
}

/// What a case does and expects, as `explain` prints it before any run.
pub enum Description {
    /// The case has no description.
    None,
    /// A few sentences about a case that is written in Rust.
    Prose(String),
    /// Renders the lines of a vector or timeline.
    Script(Box<dyn Fn() -> Trace + Send + Sync>),
}

/// Asks an adapter.
type AdapterProcedure = Box<dyn Fn(&mut dyn Adapter) -> Verdict + Send + Sync>;

/// Talks to node processes.
type WireProcedure = Box<dyn Fn(&UdpHarness<'_>) -> Result<(), CaseError> + Send + Sync>;

/// How a case is carried out.
pub enum Procedure {
    /// Through an adapter (`codec` or `core`), in virtual time.
    Adapter(AdapterProcedure),
    /// Against node processes that the case starts itself, over UDP.
    Wire(WireProcedure),
    /// A timeline that also has a case of its own for adapters, played over UDP.
    Timeline(Box<Vector<UdpTimeline>>),
}

/// The end of the id of each case that plays a timeline, or sends a single vector, over UDP.
pub(crate) const OVER_UDP: &str = "/over-udp";

/// How much a case relies on what others test, the least first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// A plain message is accepted.
    Basic,
    /// Golden vectors of one rule about texts.
    Texts,
    /// Golden vectors of one rule about messages and entries.
    Entries,
    /// Golden vectors that need several rules: any message in any form.
    BroadVectors,
    /// What a node does.
    Behaviour,
    /// Many datagrams of an attacker.
    Flood,
    /// A timeline over UDP, which reads the node's state through several other rules.
    Timeline,
}

impl Case {
    /// Returns why the case does not apply to a node that claims these profiles.
    pub fn reason_not_to_apply(&self, claimed: &[String]) -> Option<String> {
        if let Some(reason) = reason_not_to_judge(self.requirements.first()?, claimed) {
            return Some(reason);
        }

        let is_claimed = |profile: &str| claimed.iter().any(|name| name == profile);
        let missing = self.profiles.iter().find(|profile| !is_claimed(profile))?;
        Some(format!("profile {missing} is not claimed"))
    }

    /// Returns the id of the adapter case whose timeline this case plays over UDP, if it does.
    pub fn timeline(&self) -> Option<&str> {
        match &self.procedure {
            Procedure::Timeline(vector) => Some(&vector.id),
            Procedure::Adapter(_) | Procedure::Wire(_) => None,
        }
    }

    /// Returns how long the case's timeline takes over UDP if no step waits, or zero.
    pub(crate) fn timeline_duration(&self) -> Duration {
        match &self.procedure {
            Procedure::Timeline(vector) => Duration::from_millis(vector.data.duration()),
            Procedure::Adapter(_) | Procedure::Wire(_) => Duration::ZERO,
        }
    }

    /// Returns whether the case applies to a node that claims these profiles.
    pub fn applies_to(&self, claimed: &[String]) -> bool {
        self.reason_not_to_apply(claimed).is_none()
    }
}

/// Random ASCII text that hardly compresses and needs no escapes in JSON.
fn noise(random: &mut impl rand::Rng, length: usize) -> String {
    let letters = std::iter::repeat_with(|| random.random_range('#'..='~'));
    letters.filter(|letter| *letter != '\\').take(length).collect()
}

/// The number of steps of the longest `busy-node` case.
const BUSY_STEPS: u32 = 1_500;
/// The number of steps of the `busy-node` cases in a quick run.
const QUICK_BUSY_STEPS: u32 = 200;

/// Every case of the suite. The random seed decides what the cases draw at random.
pub fn all(seed: u64) -> Vec<Case> {
    repeated(seed, 3, BUSY_STEPS)
}

/// Returns the cases for permitted variants. Timelines run with one random seed instead of three,
/// but the busy nodes get all their steps, because a rare false alarm needs much traffic.
pub fn for_variants(seed: u64) -> Vec<Case> {
    repeated(seed, 1, BUSY_STEPS)
}

/// Returns every case in a faster form. Timelines run with one random seed instead of three, and
/// the busy nodes get only their first steps.
pub fn quick(seed: u64) -> Vec<Case> {
    repeated(seed, 1, QUICK_BUSY_STEPS)
}

fn repeated(seed: u64, timeline_repetitions: usize, busy_steps: u32) -> Vec<Case> {
    let seed = Seed(seed);
    let mut cases = adapter::cases(seed, timeline_repetitions);
    cases.extend(udp::cases(seed, busy_steps));
    cases
}
