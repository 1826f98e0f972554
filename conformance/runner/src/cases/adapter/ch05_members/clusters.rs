//! Chapter 5 in whole clusters: forged datagrams, false suspicions, id conflicts and clock skew.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde_json::json;
use simulation::time::Micros;

use crate::cases::{Case, Needs, declare};
use crate::cluster::{Cluster, FORGERIES, Setup, send_forgeries};
use crate::verdict::CaseError;

const HOUR: i64 = 3_600_000;
/// By less than this many milliseconds, a reported clock difference may be off. A correct node is
/// off by at most a round trip, which takes about 10 ms here. A wrong sign or unit is off by far
/// more.
const SKEW_TOLERANCE: u64 = 1_000;

pub(crate) fn no_eviction() -> Case {
    let case = declare(
        "MGP1-LIV-003/forged-datagrams-evict-nobody",
        "removes a member because of forged heartbeats, leave messages, identities or answers",
    )
    .also(&["MGP1-LIV-009", "MGP1-LIV-011"])
    .describe(
        "A cluster has six nodes whose timeouts and intervals are a tenth of the defaults. It gets \
         one forged datagram of each kind, then one node is killed, and the cluster gets 5,000 \
         more within a second. They are GOSSIPs with false heartbeats or entries, probes that name \
         invented addresses, and GOSSIPs, MEMBERSHIP messages and unsolicited PONGs in the names \
         of members, some with a false `updated` or `timestamp`. The other five nodes must list no \
         forged member, mark the killed node DEAD, and never mark each other DEAD. A write must \
         then reach all five within 2.4 s.",
    );
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut cluster =
            Cluster::joined(adapter, Setup::of_nodes(6).random_seed(1).ten_times_faster())?;

        for kind in 0..FORGERIES {
            send_forgeries(&mut cluster, Some(kind), 1, Micros::millis(1))?;
        }
        let dead = 5;
        cluster.kill(dead)?;
        send_forgeries(&mut cluster, None, 5_000, Micros::seconds(1))?;

        cluster.expect_all_alive("after forged datagrams")?;
        cluster.run_for(cluster.detection_time())?;
        check_no_forged_members(&mut cluster)?;
        check_detected_as_dead(&mut cluster, dead)?;

        cluster.set(0, "key", 1)?;
        cluster.expect_convergence("MGP1-DIS-003", "key", json!(1))?;

        let wrong_death = cluster.wrong_deaths.first();
        let expected = "no live member DEAD so far";
        let actual = wrong_death.map_or_default(|report| report.event.to_string());
        cluster.expect_that(wrong_death.is_none(), "MGP1-LIV-011", expected, &actual)
    })
}

fn check_no_forged_members(cluster: &mut Cluster<'_>) -> Result<(), CaseError> {
    let real: BTreeSet<SocketAddr> = cluster.nodes().iter().map(|node| node.address).collect();
    let listed = cluster.nodes().iter().flat_map(|node| node.members.keys());
    let forged: BTreeSet<_> = listed.filter(|address| !real.contains(address)).collect();

    let expected = "only members that have answered a probe";
    let actual = format!("the members {forged:?}");
    cluster.expect_that(forged.is_empty(), "MGP1-LIV-003", expected, &actual)
}

/// Checks that each node before the node `dead` lists that node as DEAD, or not at all.
fn check_detected_as_dead(cluster: &mut Cluster<'_>, dead: usize) -> Result<(), CaseError> {
    let address = cluster.nodes()[dead].address;
    let is_unaware = |state: &String| state != "DEAD";
    let survivors = &cluster.nodes()[..dead];
    let unaware = survivors.iter().find(|node| node.members.get(&address).is_some_and(is_unaware));

    let actual = unaware
        .map_or_default(|node| format!("{} lists it as {}", node.id, node.members[&address]));
    cluster.expect_that(unaware.is_none(), "MGP1-LIV-009", "all call the killed node DEAD", &actual)
}

pub(crate) fn idle_cluster() -> Case {
    let case = declare("MGP1-LIV-012/calm-cluster", "calls healthy members SUSPECT").describe(
        "Twelve nodes with default settings form a cluster on a network without loss, with a \
         median latency of 5 ms. They then run for 30 s without writes or faults. No node may mark \
         a member SUSPECT at any time, because it must probe a silent member before \
         `suspectTimeout`.",
    );
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut cluster = Cluster::joined(adapter, Setup::of_nodes(12).random_seed(8))?;
        cluster.run_for(Micros::seconds(30))?;

        let expected = "no healthy member called SUSPECT";
        let actual = format!("{} changes to SUSPECT", cluster.suspicions);
        cluster.expect_that(cluster.suspicions == 0, "MGP1-LIV-012", expected, &actual)
    })
}

pub(crate) fn no_impersonation() -> Case {
    /// The first process is a seed of the second, so the two probe each other at once, and a report
    /// may wait for one tick. The limit only ends the wait for a node that never reports.
    const REPORT_SECONDS: u64 = 5;

    let case = declare(
        "MGP1-LIV-021/one-id-twice",
        "lets a second process with the same id replace the first",
    )
    .describe(format!(
        "Five nodes with default settings form a cluster. A sixth joins with the id of node 1 and \
         a clock that is an hour slow, so its `updated` is earlier. Within {REPORT_SECONDS} s, \
         each of the two must report an id conflict with the other's address. All six must then \
         list each other as ALIVE, a write must reach all of them, and no node may mark a member \
         DEAD."
    ));
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut cluster = Cluster::joined(adapter, Setup::of_nodes(5).random_seed(2))?;
        let first = 1;
        let id = cluster.nodes()[first].id.clone();
        let first_address = cluster.nodes()[first].address.to_string();

        let second = cluster.join(Some(&id), -HOUR)?;
        let second_address = cluster.nodes()[second].address.to_string();

        let reported_after = cluster.run_until(Micros::seconds(REPORT_SECONDS), |cluster| {
            Ok(has_reported_conflict(cluster, first, &second_address)
                && has_reported_conflict(cluster, second, &first_address))
        })?;
        let expected =
            format!("both report the address of the other one within {REPORT_SECONDS} s");
        let both_report = reported_after.is_some();
        let actual = match (
            has_reported_conflict(&cluster, first, &second_address),
            has_reported_conflict(&cluster, second, &first_address),
        ) {
            (true, _) => format!("no report by the process at {second_address}"),
            (false, true) => format!("no report by the process at {first_address}"),
            (false, false) => "no report by either process".to_owned(),
        };
        cluster.expect_that(both_report, "MGP1-LIV-021", &expected, &actual)?;
        cluster.expect_all_alive("after a second process has come")?;

        cluster.set(0, "key", 1)?;
        cluster.expect_convergence("MGP1-DIS-003", "key", json!(1))?;
        cluster.run_for(cluster.detection_time())?;

        let changes = (0..=second).flat_map(|node| cluster.reports_of(node, "member"));
        let death =
            changes.into_iter().find(|event| event["to"] == "DEAD").map(ToString::to_string);
        let expected = "no member DEAD so far";
        cluster.expect_that(death.is_none(), "MGP1-LIV-011", expected, &death.unwrap_or_default())
    })
}

fn has_reported_conflict(cluster: &Cluster<'_>, node: usize, address: &str) -> bool {
    cluster.reports_of(node, "idConflict").any(|event| event["address"] == address)
}

pub(crate) fn wrong_clocks() -> Case {
    /// Only an answer shows a clock, and a node probes one of its four members at random each
    /// second. The chance that a correct node misses a member for this long is below one in a
    /// million.
    const REPORT_SECONDS: u64 = 60;

    let case = declare(
        "MGP1-LIV-023/wrong-clocks-are-named",
        "does not report the wrong clock of a member",
    )
    .describe(format!(
        "Four nodes with default settings form a cluster. A fifth joins with a clock that is an \
         hour slow, and the clock of node 1 jumps a minute ahead. Within {REPORT_SECONDS} s, each \
         node must report the address of every member whose clock differs from its own. The \
         reported difference, the member's clock minus the node's, must be off by less than \
         {SKEW_TOLERANCE} ms."
    ));
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut cluster = Cluster::joined(adapter, Setup::of_nodes(4).random_seed(5))?;

        cluster.join(None, -HOUR)?;
        cluster.step_clock(1, 60_000);

        let limit = Micros::seconds(REPORT_SECONDS);
        cluster.run_until(limit, |cluster| Ok(unreported_skew(cluster).is_none()))?;
        let unreported = unreported_skew(&cluster);
        let (reporter, other) = unreported.unwrap_or_default();
        let [node, other] = [reporter, other].map(|number| &cluster.nodes()[number]);
        let skew = other.clock - node.clock;
        let expected =
            format!("{} to report the clock difference {skew} ms of {}", node.id, other.id);
        let address = other.address.to_string();
        let reports = cluster.reports_of(reporter, "clockSkew");
        let actual = match reports.filter(|event| event["address"] == address).last() {
            Some(event) => format!("a report with the difference {}", event["difference"]),
            None => format!("no report with that address in {REPORT_SECONDS} s"),
        };
        cluster.expect_that(unreported.is_none(), "MGP1-LIV-023", &expected, &actual)
    })
}

/// Finds a node, and a member whose clock skew that node has not reported correctly.
fn unreported_skew(cluster: &Cluster<'_>) -> Option<(usize, usize)> {
    for (node_number, node) in cluster.nodes().iter().enumerate() {
        for (member_number, member) in cluster.nodes().iter().enumerate() {
            let skew = member.clock - node.clock;
            let address = member.address.to_string();
            let is_reported = cluster.reports_of(node_number, "clockSkew").any(|event| {
                let difference = event["difference"].as_i64().unwrap_or_default();
                event["address"] == address && difference.abs_diff(skew) < SKEW_TOLERANCE
            });
            if skew != 0 && !is_reported {
                return Some((node_number, member_number));
            }
        }
    }
    None
}
