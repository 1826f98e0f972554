//! Chapter 16: scenarios after which a cluster can lose entries or resend them forever.

use serde_json::json;
use simulation::time::Micros;

use crate::cases::{Case, Needs, declare};
use crate::checks::expect;
use crate::cluster::{Cluster, Invariant, Scenario, Setup};
use crate::implementation::Adapter;
use crate::spec::requirements::RequirementId;
use crate::verdict::CaseError;

const TWO_DAYS: i64 = 2 * 86_400_000;
/// The node that writes the key in `MGP1-REC-012/values`.
const WRITER: usize = 3;
/// The time for an entry to reach all nodes after a clock is corrected: three `syncInterval`s. The
/// next exchange starts within one, and the node then broadcasts the entry (MGP1-REC-007). A node
/// that drops the entry, or keeps its date, never delivers it.
const REWRITE_SECONDS: u64 = 30;
/// Like [`REWRITE_SECONDS`], with one more `reconnectInterval` for a partition that has just
/// healed.
const CONVERGENCE_SECONDS: u64 = 40;

/// Declares a case that replays files of `scenarios/recovery`. In these files, a node that violates
/// the case's requirement also violates `$invariant`.
macro_rules! scenarios {
    ($id:literal, $fault:literal, $invariant:expr, $($file:literal),+) => {{
        let case = declare($id, $fault);
        // Writes survive their writer only through the optional operation `stop`.
        let case = if $invariant == Invariant::Survival { case.may_skip() } else { case };
        case.through_adapter(Needs::Cluster, |adapter| {
            $(
                let text = include_str!(concat!("../../../../../scenarios/recovery/", $file, ".toml"));
                replay(adapter, $id, $invariant, $file, text)?;
            )+
            Ok(())
        })
    }};
}

pub(crate) fn cases() -> Vec<Case> {
    let mut cases = scenario_cases();
    cases.extend([own_writes_arrive(), newest_value_stays(), oldest_is_fast()]);
    cases
}

fn scenario_cases() -> Vec<Case> {
    vec![
        scenarios!(
            "MGP1-REC-001/partition-ends",
            "loses what a member wrote during a partition, if it stops soon after",
            Invariant::Survival,
            "partition-ends"
        ),
        scenarios!(
            "MGP1-REC-002/write-and-stop",
            "leaves before others have its last write",
            Invariant::Survival,
            "write-and-stop"
        ),
        scenarios!(
            "MGP1-REC-003/full-lists",
            "sends old tombstones to others forever",
            Invariant::Quiet,
            "full-lists"
        ),
        scenarios!(
            "MGP1-REC-005/two-writers",
            "deletes the registration of another node when it restarts",
            Invariant::Registration,
            "two-writers"
        ),
        scenarios!(
            "MGP1-REC-006/slow-clock",
            "reports that it is synchronized although its clock makes it skip all entries",
            Invariant::InitialSync,
            "slow-clock"
        ),
        scenarios!(
            "MGP1-REC-007/fast-clock",
            "keeps entries to itself that it wrote while its clock was fast",
            Invariant::Convergence,
            "fast-clock",
            "fast-clock-restart"
        ),
        scenarios!(
            "MGP1-REC-012/two-fast-clocks",
            "keeps entries to itself that it received while its clock was fast",
            Invariant::Convergence,
            "two-fast-clocks"
        ),
        scenarios!(
            "MGP1-REC-010/short-partition",
            "loses writes for which its probes have no room, if it stops after a partition",
            Invariant::Survival,
            "many-writes",
            "displaced-write"
        ),
        scenarios!(
            "MGP1-REC-011/two-slow-clocks",
            "reports that it is synchronized without entries, if its partner has a slow clock too",
            Invariant::InitialSync,
            "two-slow-clocks"
        ),
        scenarios!(
            "MGP1-REC-014/last-holder",
            "loses the entries of the one member that was away while all others restarted",
            Invariant::Survival,
            "last-holder",
            "last-holder-slow-clock"
        ),
    ]
}

/// Runs a scenario, which must violate no invariant.
fn replay(
    adapter: &mut dyn Adapter,
    case: &str,
    invariant: Invariant,
    name: &str,
    text: &str,
) -> Result<(), CaseError> {
    let scenario: Scenario = toml::from_str(text).map_err(|error| {
        CaseError::Invalid(format!("conformance/scenarios/recovery/{name}.toml: {error}"))
    })?;
    let result = scenario.run(adapter)?;
    let tested = RequirementId::new(case.split('/').next().unwrap_or(case));

    if let Some(mut violation) = result.violation() {
        // The checker blames MGP1-REC-002 for any write that a stopping node takes with it. A case
        // about a SHOULD, such as MGP1-REC-010, reports that loss under its own requirement.
        let is_lost_at_stop = violation.requirement == "MGP1-REC-002";
        let tests_a_must = tested.requirement().keyword.is_absolute();
        if is_lost_at_stop && !tests_a_must {
            violation.requirement = tested;
            violation.may_be_symptom = true;
        }
        return Err(violation.into());
    }

    if result.coverage.checked(invariant) == 0 {
        let reason = format!("every check of the invariant `{}` was exempted", invariant.name());
        return Err(CaseError::Skipped(reason));
    }

    let failed = result.failed.iter().find(|check| check.invariant == invariant);
    expect(&tested, invariant.statement()).none(failed, |check| &check.actual)
}

/// Each node in turn writes and deletes while its clock is two days fast, so its peers skip both
/// changes. Once the clock is corrected, the entry and the tombstone must reach all nodes.
fn own_writes_arrive() -> Case {
    let case = declare(
        "MGP1-REC-007/values",
        "drops an entry or a tombstone that it wrote while its clock was fast",
    );
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut cluster = Cluster::joined(adapter, Setup::of_nodes(3).random_seed(1))?;
        cluster.run_for(Micros::seconds(2))?;

        for writer in 0..3 {
            let written = format!("written-{writer}");
            let deleted = format!("deleted-{writer}");
            cluster.step_clock(writer, TWO_DAYS);
            cluster.set(writer, &written, "new")?;
            cluster.set(writer, &deleted, "old")?;
            cluster.delete(writer, &deleted)?;
            cluster.run_for(Micros::seconds(2))?;
            cluster.step_clock(writer, -TWO_DAYS);

            let within = Micros::seconds(REWRITE_SECONDS);
            cluster.expect_convergence_within(within, "MGP1-REC-007", &written, json!("new"))?;
            wait_for_tombstones(&mut cluster, &deleted)?;
        }
        Ok(())
    })
}

/// Polls the nodes' stores, because readers cannot tell a tombstone from a missing key.
fn wait_for_tombstones(cluster: &mut Cluster<'_>, deleted: &str) -> Result<(), CaseError> {
    let mut lacking = Vec::new();
    for _ in 0..REWRITE_SECONDS {
        lacking.clear();
        for node in cluster.up() {
            if cluster.state(node)?["entries"][deleted]["deleted"] != true {
                lacking.push(cluster.nodes()[node].id.clone());
            }
        }
        if lacking.is_empty() {
            break;
        }
        cluster.run_for(Micros::seconds(1))?;
    }

    let expected = format!("a tombstone for {deleted:?} at all nodes within {REWRITE_SECONDS} s");
    let actual = format!("none at {}", lacking.join(", "));
    cluster.expect_that(lacking.is_empty(), "MGP1-REC-007", &expected, &actual)
}

/// Two of four clocks are wrong for a while. All running nodes should converge on the last write.
fn newest_value_stays() -> Case {
    let case =
        declare("MGP1-REC-012/values", "loses the newest value of a key when two clocks are wrong");
    case.through_adapter(Needs::Cluster, |adapter| {
        for scenario in [writer_is_gone, writer_goes_on, clocks_are_slow] {
            let mut cluster = Cluster::new(adapter, Setup::of_nodes(4).random_seed(1))?;
            cluster.run_for(Micros::seconds(3))?;

            scenario(&mut cluster)?;

            let within = Micros::seconds(CONVERGENCE_SECONDS);
            cluster.expect_convergence_within(within, "MGP1-REC-012", "key", json!("new"))?;
        }
        Ok(())
    })
}

/// Only node 0 accepts a future-dated write. The writer dies before node 0 corrects its clock.
fn writer_is_gone(cluster: &mut Cluster<'_>) -> Result<(), CaseError> {
    step_clocks(cluster, &[0, WRITER], TWO_DAYS)?;
    cluster.set(WRITER, "key", "new")?;
    cluster.run_for(Micros::seconds(1))?;
    cluster.kill(WRITER)?;
    step_clocks(cluster, &[0], -TWO_DAYS)
}

/// Only node 0 accepts a future-dated write. It corrects its clock, and misses the next write.
fn writer_goes_on(cluster: &mut Cluster<'_>) -> Result<(), CaseError> {
    /// Node 0 learns the writer's clock only from an answer, and it probes members at random.
    const REPORT_WAIT: Micros = Micros::seconds(60);
    /// Longer than `syncInterval`, so that node 0 completes an exchange and could adopt "old".
    const EXCHANGE_WAIT: Micros = Micros::seconds(12);

    cluster.step_clock(WRITER, TWO_DAYS);
    cluster.run_until(REPORT_WAIT, |cluster| {
        Ok(cluster.reports_of(0, "clockSkew").next().is_some())
    })?;

    cluster.step_clock(0, TWO_DAYS);
    cluster.set(WRITER, "key", "old")?;
    cluster.run_for(Micros::seconds(1))?;
    step_clocks(cluster, &[0], -TWO_DAYS)?;
    cluster.run_for(EXCHANGE_WAIT)?;

    // Once the writer's clock is right, node 0 may adopt "old" before the writer rewrites "new".
    cluster.separate(&[0]);
    cluster.set(WRITER, "key", "new")?;
    cluster.step_clock(WRITER, -TWO_DAYS);
    cluster.run_until(Micros::seconds(CONVERGENCE_SECONDS), |cluster| {
        Ok(cluster.get(1, "key")?["value"] == "new" && cluster.get(2, "key")?["value"] == "new")
    })?;
    cluster.rejoin(&[0]);
    Ok(())
}

/// Only nodes 0 and 1 get the last write. Then their clocks fall behind, so it looks future-dated.
fn clocks_are_slow(cluster: &mut Cluster<'_>) -> Result<(), CaseError> {
    cluster.set(WRITER, "key", "old")?;
    cluster.run_for(Micros::seconds(1))?;

    cluster.separate(&[2]);
    cluster.set(WRITER, "key", "new")?;
    cluster.run_for(Micros::seconds(1))?;
    cluster.kill(WRITER)?;

    step_clocks(cluster, &[0, 1], -TWO_DAYS)?;
    cluster.run_for(Micros::seconds(20))?;
    cluster.rejoin(&[2]);
    step_clocks(cluster, &[0, 1], TWO_DAYS)
}

/// Steps the wall clocks of these nodes, and handles the events that are already due.
fn step_clocks(cluster: &mut Cluster<'_>, nodes: &[usize], by: i64) -> Result<(), CaseError> {
    for node in nodes {
        cluster.step_clock(*node, by);
    }
    cluster.run_for(Micros::ZERO)
}

/// A node joins two members, the older of which has a clock that is two days fast. The node should
/// still become synchronized, by choosing the other member as its partner.
fn oldest_is_fast() -> Case {
    /// Enough for two exchanges, even if each waits for a whole `syncInterval`. A node that keeps
    /// its first partner is never synchronized.
    const SYNC_SECONDS: u64 = 25;

    let case = declare(
        "MGP1-REC-013/oldest-is-fast",
        "is never synchronized, because it always asks the one member whose clock is fast",
    );
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut cluster = Cluster::new(adapter, Setup::of_nodes(2).random_seed(1))?;
        cluster.run_for(Micros::seconds(3))?;
        let oldest = if cluster.nodes()[1].updated < cluster.nodes()[0].updated { 1 } else { 0 };
        cluster.step_clock(oldest, TWO_DAYS);

        let clock_skew = 0;
        let new = cluster.join(None, clock_skew)?;
        let limit = Micros::seconds(SYNC_SECONDS);
        let done = cluster.run_until(limit, |cluster| Ok(cluster.nodes()[new].is_synchronized))?;

        let expected = "a new node is synchronized";
        let actual = format!("not after {SYNC_SECONDS} s");
        cluster.expect_that(done.is_some(), "MGP1-REC-013", expected, &actual)
    })
}
