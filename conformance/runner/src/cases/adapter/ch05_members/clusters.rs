//! Cases about whole clusters, of one implementation and of several.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde_json::json;
use simulation::time::Micros;

use crate::cases::{Case, Needs, declare};
use crate::cluster::{Cluster, FORGERIES, Setup, send_forgeries};
use crate::verdict::CaseError;

/// One node dies during ten rounds with a thousand forged datagrams each.
pub(crate) fn no_eviction() -> Case {
    let case = declare(
        "MGP1-LIV-003/forged-datagrams-evict-nobody",
        "removes a member because of forged heartbeats, leave messages, identities or answers",
    )
    .also(&["MGP1-LIV-009", "MGP1-LIV-011"]);
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut cluster = Cluster::joined(adapter, Setup::new(6, 1).ten_times_faster())?;
        for kind in (0..FORGERIES).map(Some) {
            send_forgeries(&mut cluster, kind, 1, Micros::millis(1))?;
        }
        let dead = 5;
        cluster.kill(dead)?;
        send_forgeries(&mut cluster, None, 5_000, Micros::seconds(1))?;
        cluster.expect_all_alive("after forged datagrams")?;
        cluster.run_for(cluster.detection_time())?;
        let real: BTreeSet<SocketAddr> = cluster.nodes().iter().map(|node| node.address).collect();
        let listed = cluster.nodes().iter().flat_map(|node| node.members.keys());
        let forged: BTreeSet<_> = listed.filter(|address| !real.contains(address)).collect();
        cluster.expect_that(
            forged.is_empty(),
            "MGP1-LIV-003",
            "only members that have answered a probe",
            &format!("the members {forged:?}"),
        )?;
        let address = cluster.nodes()[dead].address;
        let wrong_view = cluster.nodes()[..dead]
            .iter()
            .find(|node| node.members.get(&address).is_some_and(|state| state != "DEAD"));
        let wrong_view = wrong_view.map(|node| format!("{} does not", node.id)).unwrap_or_default();
        cluster.expect_that(
            wrong_view.is_empty(),
            "MGP1-LIV-009",
            "all call the killed node DEAD",
            &wrong_view,
        )?;
        cluster.set(0, "key", 1)?;
        cluster.expect_convergence("MGP1-DIS-003", "key", json!(1))?;
        let wrong = cluster.wrong_deaths.first().map(|report| report.event.to_string());
        cluster.expect_that(
            wrong.is_none(),
            "MGP1-LIV-011",
            "no live member DEAD at any time",
            &wrong.unwrap_or_default(),
        )
    })
}

/// Half a minute without events.
pub(crate) fn idle_cluster() -> Case {
    let case = declare("MGP1-LIV-012/calm-cluster", "calls healthy members SUSPECT");
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut cluster = Cluster::joined(adapter, Setup::new(12, 8))?;
        cluster.run_for(Micros::seconds(30))?;
        let actual = format!("{} times", cluster.suspicions);
        cluster.expect_that(
            cluster.suspicions == 0,
            "MGP1-LIV-012",
            "no healthy member called SUSPECT",
            &actual,
        )
    })
}

/// The addresses that the nodes treat as the holder of an id (MGP1-LIV-022).
fn holders(cluster: &mut Cluster<'_>, id: &str) -> Result<BTreeSet<String>, CaseError> {
    let mut holders = BTreeSet::new();
    for node in 0..cluster.nodes().len() {
        if !cluster.nodes()[node].is_up() {
            continue;
        }
        let state = cluster.state(node)?;
        let own = (&state["self"]["address"], &state["self"]);
        let own = own.0.as_str().map(|address| (address.to_owned(), own.1));
        let members = state["members"].as_object().into_iter().flatten();
        let all = members.map(|(address, member)| (address.clone(), member)).chain(own);
        let named = all.filter(|(_, member)| member["id"] == id && member["state"] != "DEAD");
        let least =
            named.min_by_key(|(address, member)| (member["updated"].as_u64(), address.clone()));
        holders.extend(least.map(|(address, _)| address));
    }
    Ok(holders)
}

/// A second process has the id of a node, and its clock makes it the older one. Then it is killed.
pub(crate) fn no_impersonation() -> Case {
    let case = declare(
        "MGP1-LIV-021/one-id-twice",
        "lets a second process with the same id replace the first",
    )
    .also(&["MGP1-LIV-022"]);
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut cluster = Cluster::joined(adapter, Setup::new(5, 2))?;
        let (first, id) = (1, cluster.nodes()[1].id.clone());
        let second = cluster.join(Some(&id), -3_600_000)?;
        let addresses = [first, second].map(|node| cluster.nodes()[node].address.to_string());
        let both = cluster.run_until(Micros::seconds(5), |cluster| {
            let reports = |node: usize, other: &String| {
                cluster.reports_of(node, "idConflict").any(|event| event["address"] == **other)
            };
            Ok(reports(first, &addresses[1]) && reports(second, &addresses[0]))
        })?;
        let expected = "both report the address of the other one within 5 s";
        cluster.expect_that(both.is_some(), "MGP1-LIV-021", expected, "one of them does not")?;
        cluster.expect_all_alive("after a second process has come")?;
        let held = holders(&mut cluster, &id)?;
        let expected = format!("{} is the holder of {id} at all nodes", addresses[1]);
        cluster.expect_that(
            held.iter().eq([&addresses[1]]),
            "MGP1-LIV-022",
            &expected,
            &format!("{held:?}"),
        )?;
        cluster.set(0, "key", 1)?;
        cluster.expect_convergence("MGP1-DIS-003", "key", json!(1))?;
        cluster.kill(second)?;
        cluster.run_for(cluster.detection_time())?;
        let held = holders(&mut cluster, &id)?;
        let expected = format!("{} is the holder of {id} again", addresses[0]);
        cluster.expect_that(
            held.iter().eq([&addresses[0]]),
            "MGP1-LIV-022",
            &expected,
            &format!("{held:?}"),
        )
    })
}

/// One clock is an hour slow from the start, another jumps ahead by a minute.
pub(crate) fn wrong_clocks() -> Case {
    let case = declare(
        "MGP1-LIV-023/wrong-clocks-are-named",
        "does not report the wrong clock of a member",
    );
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut cluster = Cluster::joined(adapter, Setup::new(4, 5))?;
        let behind = cluster.join(None, -3_600_000)?;
        cluster.step_clock(1, 60_000);
        let clocks: Vec<i64> = cluster.nodes().iter().map(|node| node.clock).collect();
        let named = |cluster: &Cluster<'_>, node: usize, other: usize| {
            let wanted = clocks[other] - clocks[node];
            let address = json!(cluster.nodes()[other].address.to_string());
            cluster.reports_of(node, "clockSkew").any(|event| {
                let difference = event["difference"].as_i64().unwrap_or_default();
                event["address"] == address && difference.abs_diff(wanted) < 1_000
            })
        };
        let pairs = (0..=behind).flat_map(|node| (0..=behind).map(move |other| (node, other)));
        let pairs: Vec<_> = pairs.filter(|(node, other)| clocks[*node] != clocks[*other]).collect();
        let missing = |cluster: &Cluster<'_>| {
            pairs.iter().find(|(node, other)| !named(cluster, *node, *other)).copied()
        };
        cluster.run_until(Micros::seconds(60), |cluster| Ok(missing(cluster).is_none()))?;
        let unreported = missing(&cluster);
        let (node, other) = unreported.unwrap_or_default();
        let expected = format!("{} and its difference reported", cluster.nodes()[other].id);
        let actual = format!("{} does not within a minute", cluster.nodes()[node].id);
        cluster.expect_that(unreported.is_none(), "MGP1-LIV-023", &expected, &actual)
    })
}
