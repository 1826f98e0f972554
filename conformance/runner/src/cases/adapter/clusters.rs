//! Cases about whole clusters, of one implementation and of several.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde_json::{Map, Value, json};
use simulation::time::Micros;

use crate::cases::{Case, Needs, declare};
use crate::cluster::{Cluster, FORGERIES, Setup, send_forgeries};
use crate::oracle::store::path;
use crate::spec::fixtures::numbered_peers;
use crate::spec::message::envelope;
use crate::verdict::CaseError;
use crate::virtual_time::{TimelineRunner, WALL, run_timeline};

/// The id of the case that must pass before any cluster runs.
pub(crate) const PREREQUISITE_OF_CLUSTERS: &str = "MGP1-LIV-002/time-in-transit";

pub(super) fn cases() -> Vec<Case> {
    vec![
        time_in_transit(),
        idle_cluster(),
        newcomer(),
        no_eviction(),
        no_impersonation(),
        deleted_keys(),
        full_stores(),
        wrong_clocks(),
        no_amplification(),
        registrations(),
    ]
}

/// A node with this fault violates MGP1-LIV-002 in every cluster, because datagrams take time there.
/// The runner therefore skips the clusters if this case fails.
fn time_in_transit() -> Case {
    const RULE: &str = "MGP1-LIV-002";
    let case = declare(
        PREREQUISITE_OF_CLUSTERS,
        "adds a probe's time in transit to its heartbeats instead of comparing the numbers",
    );
    case.through_adapter(Needs::Core, |adapter| {
        let peers = numbered_peers(2);
        let other = peers[1].address.to_string();
        // Returns the heartbeat of the second peer in the answer to a probe of the first.
        let answer_to = |runner: &mut TimelineRunner<'_>, heartbeats: Value, transit: u64| {
            let data = json!({"pingId": format!("after-{transit}-ms"), "heartbeats": heartbeats});
            let timestamp = runner.now().wall - transit;
            let message = json!({"type": "GOSSIP", "timestamp": timestamp, "data": data});
            let receive = json!({"from": peers[0].address, "message": message});
            runner.play(json!({"at": 2_000, "receive": receive}))?;
            let answer = runner.sent.iter().rfind(|sent| sent.kind() == "PONG");
            Ok::<_, CaseError>(
                answer.and_then(|it| it.message["data"]["heartbeats"][&other].as_u64()),
            )
        };
        let result = run_timeline(adapter, RULE, &Map::new(), WALL, &peers, |runner| {
            let age = answer_to(runner, json!({}), 0)?;
            let age = age.ok_or(CaseError::Skipped("an answer lacks a heartbeat".to_owned()))?;
            let repeated = answer_to(runner, json!({&other: age}), 500)?;
            runner
                .expect("no heartbeat for which the probe has an equal number")
                .none(repeated, |repeated| format!("{other}: {repeated}; the probe had {age}"))
        });
        match result {
            // Other cases report any other fault, which need not spoil the clusters.
            Err(CaseError::Violated(violation)) if violation.requirement != RULE => {
                let reason = format!("the node violates {}", violation.requirement);
                Err(CaseError::skipped_despite(&violation, &reason))
            }
            result => result,
        }
    })
}

/// One node dies during ten rounds with a thousand forged datagrams each.
fn no_eviction() -> Case {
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
fn idle_cluster() -> Case {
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

/// A node joins, and the others hold more entries than a few datagrams can carry.
fn newcomer() -> Case {
    let case =
        declare("MGP1-SYN-007/newcomer", "reports that it is synchronized too early, or never");
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut cluster = Cluster::joined(adapter, Setup::new(2, 9))?;
        for number in 0..500 {
            cluster.set(number % 2, &format!("key-{number}"), number)?;
        }
        cluster.run_for(Micros::seconds(10))?;
        let node = cluster.join(None, 0)?;
        // The exchange starts within one `syncInterval`, and may last for ten (MGP1-SYN-006).
        let within =
            Micros::millis(11 * cluster.parameter("syncInterval")) + cluster.detection_time();
        let done = cluster.run_until(within, |cluster| {
            Ok(cluster.reports_of(node, "synchronized").next().is_some())
        })?;
        let expected = format!("synchronized within {within}, with all entries");
        let actual = done.map_or("not reported".to_owned(), |time| {
            format!("reported after {time}, and entries differ")
        });
        let holds = done.is_some() && cluster.all_equal()?;
        cluster.expect_that(holds, "MGP1-SYN-007", &expected, &actual)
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
fn no_impersonation() -> Case {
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

/// Ten times as many deleted keys as the limit; then a node returns with keys that were deleted
/// while it was away.
fn deleted_keys() -> Case {
    let case = declare(
        "MGP1-STO-011/deleted-keys-free-their-space",
        "keeps deleted keys for ever, or takes them back from a node that was away",
    )
    .also(&["MGP1-SYN-001"]);
    case.through_adapter(Needs::Cluster, |adapter| {
        const LIMIT: usize = 10;
        let setup = Setup::new(3, 3).ten_times_faster().with("maxEntries", LIMIT).with("fanout", 1);
        let mut cluster = Cluster::joined(adapter, setup)?;
        for number in 0..10 * LIMIT {
            let key = format!("key-{number}");
            let refusal =
                cluster.command(number % 3, "set", json!({"key": key, "value": number}))?;
            let expected =
                "a write to be accepted, because tombstones do not count toward maxEntries";
            let actual = format!("refused with {}", refusal.as_deref().unwrap_or_default());
            cluster.expect_that(refusal.is_none(), "MGP1-STO-011", expected, &actual)?;
            cluster.delete(number % 3, &key)?;
        }
        let keys = ["kept", "gone", "gone too"];
        for key in keys {
            cluster.set(0, key, 1)?;
            cluster.expect_convergence("MGP1-DIS-003", key, json!(1))?;
        }
        cluster.separate(&[2]);
        cluster.delete(0, keys[1])?;
        cluster.delete(1, keys[2])?;
        cluster.run_for(cluster.detection_time())?;
        cluster.rejoin(&[2]);
        cluster.expect_convergence("MGP1-SYN-001", keys[1], Value::Null)?;
        cluster.run_for(cluster.detection_time())?;
        cluster.expect_convergence("MGP1-STO-006", keys[1], Value::Null)?;
        cluster.expect_convergence("MGP1-STO-006", keys[2], Value::Null)?;
        cluster.expect_convergence("MGP1-STO-006", keys[0], json!(1))
    })
}

/// All nodes fill their stores while they are separated.
fn full_stores() -> Case {
    let case = declare(
        "MGP1-STO-012/full-stores-become-equal",
        "keeps other entries than its members when stores are full",
    )
    .needs_profile("anti-entropy");
    case.through_adapter(Needs::Cluster, |adapter| {
        const LIMIT: usize = 20;
        let setup = Setup::new(4, 4).ten_times_faster().with("maxEntries", LIMIT);
        let mut cluster = Cluster::joined(adapter, setup)?;
        let all: Vec<usize> = (0..4).collect();
        cluster.network().cut(&all, &all);
        let mut keys = Vec::from_iter((0..4 * LIMIT).map(|number| format!("key-{number}")));
        for (number, key) in keys.iter().enumerate() {
            cluster.set(number % 4, key, number)?;
        }
        cluster.network().heal(&all, &all);
        keys.sort_by_key(|key| path(key));
        cluster.run_until(Micros::seconds(60), |cluster| {
            for node in cluster.up() {
                let entries = cluster.state(node)?["entries"].take();
                if keys[..2 * LIMIT].iter().any(|key| entries.get(key).is_none()) {
                    return Ok(false);
                }
            }
            Ok(true)
        })?;
        // Nodes may relay dropped entries forever, and hold them until their next tick. So stop the
        // traffic, and wait for the last datagrams and the tick after them.
        cluster.network().cut(&all, &all);
        cluster.run_for(Micros::millis(cluster.parameter("gossipInterval")))?;
        let mut sizes = Vec::new();
        for node in all {
            sizes.push(cluster.state(node)?["entries"].as_object().map_or(0, serde_json::Map::len));
        }
        let expected = format!("all nodes hold the same {} entries", 2 * LIMIT);
        let holds = cluster.all_equal()? && sizes.iter().all(|size| *size == 2 * LIMIT);
        cluster.expect_that(holds, "MGP1-STO-012", &expected, &format!("{sizes:?} entries"))
    })
}

/// One clock is an hour slow from the start, another jumps ahead by a minute.
fn wrong_clocks() -> Case {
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

/// An attacker sends datagrams of each type that name hosts which never answer.
fn no_amplification() -> Case {
    let case = declare(
        "MGP1-DIS-006/no-amplification",
        "floods a third party because of forged datagrams",
    )
    .also(&["MGP1-DIS-005", "MGP1-DIS-007"]);
    case.through_adapter(Needs::Cluster, |adapter| {
        const KINDS: [&str; 5] = ["PING", "GOSSIP", "PONG", "MEMBERSHIP", "SYNC"];
        // Answers are as large as they can be.
        let metadata = json!({"about": "x".repeat(488)});
        let setup = Setup::new(12, 6).with("metadata", metadata);
        let mut cluster = Cluster::joined(adapter, setup)?;
        let mut sent = [0; 2 * KINDS.len()];
        for number in 0..12 {
            for (place, sent) in sent.iter_mut().enumerate() {
                let victim = SocketAddr::from(([10, 9, 2, place as u8], 1_024 + number));
                let attacker = SocketAddr::from(([10, 9, 0, 1], 9_100));
                let data =
                    json!({"pingId": format!("probe-{number}"), "prefix": "", "digests": {}});
                let text =
                    envelope(KINDS[place / 2], "x", victim, 0, cluster.wall(), data).to_string();
                // Either the UDP source is forged, too, or only the address in the message.
                let from = if place % 2 == 0 { victim } else { attacker };
                *sent += text.len() as u64;
                cluster.deliver(from, usize::from(number), text.as_bytes())?;
            }
        }
        cluster.run_for(Micros::seconds(60))?;
        for (place, sent) in sent.iter().enumerate() {
            let victim = std::net::IpAddr::from([10, 9, 2, place as u8]);
            let got = cluster.bytes_to_others.get(&victim).copied().unwrap_or_default();
            let actual = format!("{got} bytes after {} messages of {sent} bytes", KINDS[place / 2]);
            cluster.expect_that(
                got <= 10 * sent,
                "MGP1-DIS-006",
                "at most ten times as many bytes to a host that never answered",
                &actual,
            )?;
        }
        Ok(())
    })
}

/// A writer of each implementation is separated, returns, and restarts without its registration.
fn registrations() -> Case {
    let case = declare(
        "MGP1-STO-015/registrations-follow-their-writer",
        "shows registrations of a dead writer, or hides those of a live one",
    )
    .also(&["MGP1-STO-014"])
    .needs_profile("anti-entropy");
    case.through_adapter(Needs::Cluster, |adapter| {
        const NODES: usize = 4;
        let mut cluster = Cluster::joined(adapter, Setup::new(NODES, 7).ten_times_faster())?;
        for writer in 1..NODES {
            let key = format!("service-{writer}");
            cluster.register(writer, &key, "up")?;
            cluster.expect_convergence("MGP1-DIS-003", &key, json!("up"))?;
            cluster.separate(&[writer]);
            is_hidden(&mut cluster, writer, &key)?;
            cluster.rejoin(&[writer]);
            cluster.expect_convergence("MGP1-STO-014", &key, json!("up"))?;
            // One leaves, the others crash.
            if writer == 1 {
                cluster.leave(writer)?;
                is_hidden(&mut cluster, writer, &key)?;
            } else {
                cluster.kill(writer)?;
            }
            cluster.start(writer)?;
            // The writer may learn of the registration only in its first periodic exchange.
            let within =
                cluster.detection_time() + Micros::millis(cluster.parameter("syncInterval"));
            let deleted = cluster.run_until(within, |cluster| {
                (0..NODES).try_fold(true, |gone, node| {
                    Ok(gone && cluster.state(node)?["entries"][&key]["deleted"] == true)
                })
            })?;
            let expected = "the writer deletes its registration of an earlier start";
            cluster.expect_that(
                deleted.is_some(),
                "MGP1-STO-015",
                expected,
                "some node still holds it",
            )?;
        }
        Ok(())
    })
}

/// Checks that the other nodes hide the registration of an absent writer.
fn is_hidden(cluster: &mut Cluster<'_>, writer: usize, key: &str) -> Result<(), CaseError> {
    let others: Vec<usize> = (0..cluster.nodes().len()).filter(|node| *node != writer).collect();
    let hidden = cluster.run_until(cluster.detection_time(), |cluster| {
        others.iter().try_fold(true, |gone, node| Ok(gone && cluster.get(*node, key)?.is_null()))
    })?;
    let expected = "other nodes hide the registration when its writer is DEAD";
    cluster.expect_that(hidden.is_some(), "MGP1-STO-014", expected, "still visible")
}
