//! Chapter 16: scenarios after which a cluster can lose entries or resend them forever.

use serde_json::json;
use simulation::time::Micros;

use crate::cases::{Case, Needs, declare};
use crate::checks::expect;
use crate::cluster::{Cluster, Invariant, Scenario, Setup};
use crate::implementation::Adapter;
use crate::spec::requirements::RequirementId;
use crate::verdict::{CaseError, Origin};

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
    ($id:literal, $fault:literal, $story:literal, $invariant:expr, $($file:literal),+) => {{
        let description = describe_scenarios(&[$($file),+], $story, $invariant);
        let case = declare($id, $fault).describe(description);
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
            "Of four nodes, node 1 is partitioned from 14 s to 26 s. It writes a key at 15 s, and \
             is told to stop at 30 s.",
            Invariant::Survival,
            "partition-ends"
        ),
        scenarios!(
            "MGP1-REC-002/write-and-stop",
            "leaves before others have its last write",
            "Of two nodes, node 1 writes a new key every 10 s, ten times. It is told to stop \
             directly after each write, so its MEMBERSHIP message can overtake the entry, and it \
             restarts 5 s later.",
            Invariant::Survival,
            "write-and-stop"
        ),
        scenarios!(
            "MGP1-REC-003/full-lists",
            "sends old tombstones to others forever",
            "Three nodes have a `maxTombstones` of 2. Node 0 writes six keys and deletes them \
             together, and then writes four more and deletes them 300 ms apart. Afterward, the \
             nodes may send at most 30 datagrams per node and second.",
            Invariant::Quiet,
            "full-lists"
        ),
        scenarios!(
            "MGP1-REC-005/two-writers",
            "deletes the registration of another node when it restarts",
            "Of three nodes, node 0 registers a key at 3 s. Node 2 is partitioned from 50 s to 68 \
             s, and registers the same key at 51 s. Node 0 is killed at 60 s, restarts 400 ms \
             later and deletes its old registration, which must not delete that of node 2.",
            Invariant::Registration,
            "two-writers"
        ),
        scenarios!(
            "MGP1-REC-006/slow-clock",
            "reports that it is synchronized although its clock makes it skip all entries",
            "Of three nodes, node 0 writes a key at 5 s. The clock of node 2 is two days slow from \
             19 s to 40 s. That node is killed at 20 s and restarts at 22 s, so it skips the entry \
             as future-dated.",
            Invariant::InitialSync,
            "slow-clock"
        ),
        scenarios!(
            "MGP1-REC-007/fast-clock",
            "keeps entries to itself that it wrote while its clock was fast",
            "In the first, one of three nodes has a clock that is 25 hours fast from 5 s to 15 s, \
             and writes a key at 10 s. In the second, node 1 is 41 hours fast from 13 s to 30 s, \
             writes a key and stops at 15 s, and restarts at 18 s. Only node 0, which is 17 hours \
             fast until 15.7 s, can accept that write.",
            Invariant::Convergence,
            "fast-clock",
            "fast-clock-restart"
        ),
        scenarios!(
            "MGP1-REC-012/two-fast-clocks",
            "keeps entries to itself that it received while its clock was fast",
            "Of three nodes, nodes 0 and 2 get clocks that are 28 hours fast at 4 s. Node 2 writes \
             a value and a registration at 6 s, which only node 0 accepts, and is killed at 8 s. \
             The clock of node 0 is corrected at 10 s.",
            Invariant::Convergence,
            "two-fast-clocks"
        ),
        scenarios!(
            "MGP1-REC-010/short-partition",
            "loses writes for which its probes have no room, if it stops after a partition",
            "In the first, one of two nodes writes 300 keys while it is partitioned from 1.6 s to \
             4 s, and is told to stop at 6 s. In the second, 12 nodes have a `fanout` of 1 and \
             lose 9% of their datagrams. Node 7 writes a key while it is partitioned from 2.2 s to \
             5.2 s, node 5 writes 122 keys at 4.2 s, and node 7 is told to stop at 7.2 s.",
            Invariant::Survival,
            "many-writes",
            "displaced-write"
        ),
        scenarios!(
            "MGP1-REC-011/two-slow-clocks",
            "reports that it is synchronized without entries, if its partner has a slow clock too",
            "Of four nodes, node 1 writes a key at 28 s, and the clock of node 0 is 47 hours slow \
             from 30 s to 50 s. Node 3 stops at 30 s, and restarts at 40 s with a clock that is \
             just over a day slow until 44 s. It therefore skips the entry, although the responses \
             of node 0 are not future-dated.",
            Invariant::InitialSync,
            "two-slow-clocks"
        ),
        scenarios!(
            "MGP1-REC-014/last-holder",
            "loses the entries of the one member that was away while all others restarted",
            "Three nodes have a `syncInterval` of 20 s, and node 1 writes a key at 0.9 s. Node 0 \
             is paused from 6 s to 10 s while the other two restart with empty stores, and is told \
             to stop at 13.5 s. In the second file, the clock of node 1 is also set back by 9 s \
             before its restart.",
            Invariant::Survival,
            "last-holder",
            "last-holder-slow-clock"
        ),
    ]
}

fn describe_scenarios(names: &[&str], story: &str, invariant: Invariant) -> String {
    let files = Vec::from_iter(names.iter().map(|name| format!("{name}.toml"))).join(" and ");
    let statement = invariant.statement();
    format!(
        "The suite replays {files} from conformance/scenarios/recovery on a simulated cluster. \
         {story} The cluster must keep all invariants of a scenario, and this one in particular: \
         {statement}."
    )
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
            violation.origin = Origin::MayBeSymptom;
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

fn own_writes_arrive() -> Case {
    let case = declare(
        "MGP1-REC-007/values",
        "drops an entry or a tombstone that it wrote while its clock was fast",
    )
    .describe(format!(
        "Three nodes with default settings form a cluster. Each in turn gets a clock that is two \
         days fast, writes one key, and writes and deletes another, so its peers skip these \
         entries. After 2 s, its clock is corrected. All nodes must have the value within \
         {REWRITE_SECONDS} s, and then the tombstone within another {REWRITE_SECONDS} s."
    ));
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

fn newest_value_stays() -> Case {
    let case = declare(
        "MGP1-REC-012/values",
        "loses the newest value of a key when two clocks are wrong",
    )
    .describe(format!(
        "In three clusters of four nodes, node 3 writes one key, and all running nodes should have \
         its last value within {CONVERGENCE_SECONDS} s of the last fault. In the first, nodes 0 \
         and 3 are two days fast during the write, node 3 is killed, and then the clock of node 0 \
         is corrected. In the second, both are fast during a first write too, but node 0 has \
         received an answer with the fast clock of node 3 while its own clock was still right. \
         Node 0 is corrected, and 12 s later it is partitioned until node 3 has written a newer \
         value, has been corrected, and has passed that value to nodes 1 and 2. In the third, node \
         2 is partitioned and misses the second of two writes, node 3 is killed, and the clocks of \
         nodes 0 and 1 are two days slow for 20 s, until the partition heals."
    ));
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

fn oldest_is_fast() -> Case {
    /// Enough for two exchanges, even if each waits for a whole `syncInterval`. A node that keeps
    /// its first partner is never synchronized.
    const SYNC_SECONDS: u64 = 25;

    let case = declare(
        "MGP1-REC-013/oldest-is-fast",
        "is never synchronized, because it always asks the one member whose clock is fast",
    )
    .describe(format!(
        "Two nodes with default settings form a cluster. At 3 s, the clock of the node that \
         started first jumps two days ahead. A third node joins with a correct clock. An exchange \
         with the fast node is not complete, so the new node should choose the other member next. \
         It should report that it is synchronized within {SYNC_SECONDS} s."
    ));
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut cluster = Cluster::new(adapter, Setup::of_nodes(2).random_seed(1))?;
        cluster.run_for(Micros::seconds(3))?;
        let oldest = if cluster.nodes()[1].updated < cluster.nodes()[0].updated { 1 } else { 0 };
        cluster.step_clock(oldest, TWO_DAYS);

        let clock_skew = 0;
        let new = cluster.join(None, clock_skew)?;
        let limit = Micros::seconds(SYNC_SECONDS);
        let done = cluster.run_until(limit, |cluster| Ok(cluster.nodes()[new].is_synchronized))?;

        let expected = "a new node to become synchronized";
        let actual = format!("not after {SYNC_SECONDS} s");
        cluster.expect_that(done.is_some(), "MGP1-REC-013", expected, &actual)
    })
}
