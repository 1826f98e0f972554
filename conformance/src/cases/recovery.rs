//! Chapter 16: scenarios after which nodes can lose entries or never rest.

use std::net::SocketAddr;

use serde_json::{Map, Value, json};
use simulation::time::Micros;

use super::clusters::case;
use super::{Case, Needs};
use crate::cluster::{Cluster, Scenario, Setup};
use crate::implementation::Adapter;
use crate::oracle::store::path;
use crate::spec::fixtures::{PeerSpec, one_peer};
use crate::spec::requirements::RequirementId;
use crate::verdict::CaseError;
use crate::virtual_time::{TimelineRunner, WALL, run_timeline};

const TWO_DAYS: i64 = 2 * 86_400_000;

/// A case that replays files of `scenarios/recovery`.
macro_rules! scenarios {
    ($id:literal, $also:expr, $fault:literal, $($file:literal),+) => {
        case($id, $also, $fault, |adapter| {
            let files = [$(include_str!(concat!("../../scenarios/recovery/", $file, ".toml"))),+];
            files.into_iter().try_for_each(|file| replay(adapter, $id, file))
        })
    };
}

pub(super) fn cases() -> Vec<Case> {
    let mut cases = vec![
        scenarios!(
            "MGP1-REC-001/partition-ends",
            &["MGP1-REC-002"],
            "loses what a member wrote during a partition, if it stops soon after",
            "partition-ends"
        ),
        scenarios!(
            "MGP1-REC-002/write-and-stop",
            &[],
            "leaves before others have its last write",
            "write-and-stop"
        ),
        scenarios!(
            "MGP1-REC-003/full-lists",
            &["MGP1-REC-004"],
            "sends old tombstones to others for ever",
            "full-lists"
        ),
        scenarios!(
            "MGP1-REC-005/two-writers",
            &[],
            "deletes the registration of another node when it restarts",
            "two-writers"
        ),
        scenarios!(
            "MGP1-REC-006/slow-clock",
            &[],
            "reports that it is synchronized although its clock makes it skip all entries",
            "slow-clock"
        ),
        scenarios!(
            "MGP1-REC-007/fast-clock",
            &[],
            "keeps entries to itself that it wrote while its clock was fast",
            "fast-clock",
            "fast-clock-restart"
        ),
        case(
            "MGP1-REC-007/values",
            &[],
            "drops an entry or a tombstone that it wrote while its clock was fast",
            own_writes_arrive,
        ),
        scenarios!(
            "MGP1-REC-012/two-fast-clocks",
            &[],
            "keeps entries to itself that it received while its clock was fast",
            "two-fast-clocks"
        ),
        case(
            "MGP1-REC-012/values",
            &["MGP1-REC-007"],
            "loses the newest value of a key when two clocks are wrong",
            |adapter| {
                for wrong in [writer_is_gone, writer_goes_on, clocks_are_slow] {
                    newest_value_stays(adapter, wrong)?;
                }
                Ok(())
            },
        ),
        case(
            "MGP1-REC-013/oldest-is-fast",
            &[],
            "is never synchronized, because it always asks the one member whose clock is fast",
            oldest_is_fast,
        ),
        Case::adapter(
            "MGP1-REC-001/two-return",
            &[],
            "compares its store with only one of the members that return together",
            Needs::Core,
            |adapter| members_return(adapter, "MGP1-REC-001", &["p2", "p3"], 11_000, 19_000),
        ),
        Case::adapter(
            "MGP1-REC-009/short-partition",
            &[],
            "loses what a member wrote during a partition that ended before it was DEAD",
            Needs::Core,
            |adapter| members_return(adapter, "MGP1-REC-009", &["p2"], 4_500, 7_000),
        ),
        Case::adapter(
            "MGP1-REC-001/other-digests",
            &[],
            "does not ask a member whose request shows other entries",
            Needs::Core,
            other_digests,
        ),
        Case::adapter(
            "MGP1-REC-010/rounds",
            &[],
            "leaves without its last writes, if their first broadcasts are lost",
            Needs::Core,
            rounds,
        ),
        scenarios!(
            "MGP1-REC-010/short-partition",
            &["MGP1-REC-002"],
            "loses writes for which its probes have no room, if it stops after a partition",
            "many-writes",
            "displaced-write"
        ),
        scenarios!(
            "MGP1-REC-011/two-slow-clocks",
            &[],
            "reports that it is synchronized without entries, if its partner has a slow clock too",
            "two-slow-clocks"
        ),
        scenarios!(
            "MGP1-REC-014/last-holder",
            &[],
            "loses the entries of the one member that was away while all others restarted",
            "last-holder",
            "last-holder-slow-clock"
        ),
    ];
    cases.push(Case::adapter(
        "MGP1-REC-004/least-path",
        &[],
        "drops another one of several tombstones with the same timestamp",
        Needs::Core,
        |adapter| {
            let config = Map::from_iter([("maxTombstones".to_owned(), json!(2))]);
            run_timeline(adapter, "MGP1-REC-004", &config, WALL, &one_peer(), |runner| {
                let mut keys: Vec<String> = (0..6).map(|number| format!("key-{number}")).collect();
                for key in &keys {
                    runner.command("set", json!({"key": key, "value": 1}))?;
                }
                runner.advance(100)?;
                runner.tick(100)?;
                for key in &keys {
                    runner.command("delete", json!({"key": key}))?;
                }
                runner.advance(5_000)?;
                keys.sort_by_key(|key| path(key));
                let state = runner.ask("state", json!({}))?;
                let held =
                    state["entries"].as_object().into_iter().flat_map(|entries| entries.keys());
                let mut held: Vec<&String> = held.collect();
                held.sort_by_key(|key| path(key));
                if held.iter().copied().eq(&keys[4..]) {
                    return Ok(());
                }
                Err(runner
                    .failed(format!("the tombstones of {:?}", &keys[4..]), format!("{held:?}")))
            })
        },
    ));
    cases.push(Case::adapter(
        "MGP1-REC-008/recent-death",
        &[],
        "finds a separated member late, because it seldom looks for it",
        Needs::Core,
        recent_death,
    ));
    cases
}

/// Counts the probes of a member that died a few seconds ago. Another one keeps the node from being
/// alone.
fn recent_death(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    let peers = peers(2);
    let lost = peers[1].address;
    run_timeline(adapter, "MGP1-REC-008", &Map::new(), WALL, &peers, |runner| {
        runner.play(json!({"at": 3_000, "silence": ["p2"]}))?;
        runner.advance(12_000)?;
        runner.sent.clear();
        runner.advance(42_000)?;
        let count = runner.sent.iter().filter(|sent| sent.to == lost).count();
        if count >= 8 {
            return Ok(());
        }
        let expected = "a PING to a member that died a few seconds ago every 3 s";
        Err(runner.failed(expected, format!("{count} in 30 s")))
    })
}

/// These members are silent from 1 s until `back`. Each must get a request before `end`.
fn members_return(
    adapter: &mut dyn Adapter,
    requirement: &str,
    away: &[&str],
    back: u64,
    end: u64,
) -> Result<(), CaseError> {
    let peers = peers(3);
    run_timeline(adapter, requirement, &Map::new(), WALL, &peers, |runner| {
        let mut waiting: Vec<_> = peers.iter().filter(|peer| away.contains(&&*peer.id)).collect();
        for at in (100..=end).step_by(100) {
            let is_away = (1_000..back).contains(&at);
            runner.play(json!({"at": at, if is_away { "silence" } else { "speak" }: away}))?;
            for sent in std::mem::take(&mut runner.sent) {
                let is_lost = is_away && waiting.iter().any(|peer| peer.address == sent.to);
                if sent.message["type"] == "SYNC" && !is_lost {
                    waiting.retain(|peer| at < back || peer.address != sent.to);
                    sync(runner, sent.to, json!({"prefix": "", "localData": {}, "more": ""}))?;
                }
            }
        }
        let Some(peer) = waiting.first() else { return Ok(()) };
        let expected = format!("a SYNC request to {}, which answers again from {back} ms", peer.id);
        Err(runner.failed(expected, "none"))
    })
}

fn other_digests(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    let peers = peers(1);
    run_timeline(adapter, "MGP1-REC-001", &Map::new(), WALL, &peers, |runner| {
        runner.advance(2_000)?;
        sync(runner, peers[0].address, json!({"prefix": "", "localData": {}, "more": ""}))?;
        runner.advance(4_000)?;
        runner.sent.clear();
        sync(
            runner,
            peers[0].address,
            json!({"prefix": "", "digests": {"0": "0123456789abcdef"}}),
        )?;
        runner.advance(5_250)?;
        if runner.sent.iter().any(|sent| sent.message["data"]["digests"].is_object()) {
            return Ok(());
        }
        Err(runner.failed("a SYNC request after one with other digests at 4000 ms", "none"))
    })
}

/// The only member is silent from before the writes until after the node was told to stop.
fn rounds(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    run_timeline(adapter, "MGP1-REC-010", &Map::new(), WALL, &peers(1), |runner| {
        runner.play(json!({"at": 3_000, "silence": ["p1"]}))?;
        let keys: Vec<String> = (0..300).map(|number| format!("key-{number}")).collect();
        for key in &keys {
            runner.command("set", json!({"key": key, "value": 1}))?;
        }
        runner.play(json!({"at": 3_500}))?;
        runner.stop()?;
        runner.advance(4_200)?;
        runner.sent.clear();
        runner.advance(5_200)?;
        let entries = || runner.sent.iter().map(|sent| &sent.message["data"]["localData"]);
        match keys.iter().find(|key| !entries().any(|entries| entries[*key].is_object())) {
            Some(key) => Err(runner.failed(
                "all writes again in each second after `stop`, because nobody has answered",
                format!("no GOSSIP with {key}"),
            )),
            None => Ok(()),
        }
    })
}

fn sync(runner: &mut TimelineRunner<'_>, from: SocketAddr, data: Value) -> Result<(), CaseError> {
    let receive = json!({"from": from, "message": {"type": "SYNC", "data": data}});
    runner.play(json!({"at": runner.now().mono, "receive": receive}))
}

/// Peers with the ids `p1`, `p2` and so on.
fn peers(count: u16) -> Vec<PeerSpec> {
    let peer = |number| {
        let mut peer = one_peer().remove(0);
        peer.id = format!("p{number}");
        peer.address.set_port(9000 + number);
        peer
    };
    (1..=count).map(peer).collect()
}

/// One node writes and deletes while its clock is fast. Its peers skip both until it is corrected.
fn own_writes_arrive(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    let mut cluster = Cluster::joined(adapter, Setup::new(3, 1))?;
    cluster.run(Micros::seconds(2))?;
    for writer in 0..3 {
        let (written, deleted) = (format!("written-{writer}"), format!("deleted-{writer}"));
        cluster.step_clock(writer, TWO_DAYS);
        cluster.set(writer, &written, "new")?;
        cluster.set(writer, &deleted, "old")?;
        cluster.delete(writer, &deleted)?;
        cluster.run(Micros::seconds(2))?;
        cluster.step_clock(writer, -TWO_DAYS);
        cluster.agree_within(Micros::seconds(30), "MGP1-REC-007", &written, json!("new"))?;
        // Readers cannot tell a tombstone from a missing key, so look into the stores.
        let mut lacking = Vec::new();
        for _ in 0..30 {
            lacking.clear();
            for node in cluster.up() {
                if cluster.state(node)?["entries"][&deleted]["deleted"] != true {
                    lacking.push(cluster.nodes()[node].id.clone());
                }
            }
            if lacking.is_empty() {
                break;
            }
            cluster.run(Micros::seconds(1))?;
        }
        let expected = format!("a tombstone for {deleted:?} at all nodes within 30 s");
        let actual = format!("none at {}", lacking.join(", "));
        cluster.must(lacking.is_empty(), "MGP1-REC-007", &expected, &actual)?;
    }
    Ok(())
}

/// Something goes wrong with the clocks of four nodes. The last write of node 3 is `new`.
fn newest_value_stays(
    adapter: &mut dyn Adapter,
    wrong: fn(&mut Cluster<'_>) -> Result<(), CaseError>,
) -> Result<(), CaseError> {
    let mut cluster = Cluster::new(adapter, Setup::new(4, 1))?;
    cluster.run(Micros::seconds(3))?;
    wrong(&mut cluster)?;
    cluster.agree_within(Micros::seconds(40), "MGP1-REC-012", "key", json!("new"))
}

fn step_clocks(
    cluster: &mut Cluster<'_>,
    nodes: &[usize],
    by: i64,
    seconds: u64,
) -> Result<(), CaseError> {
    nodes.iter().for_each(|node| cluster.step_clock(*node, by));
    cluster.run(Micros::seconds(seconds))
}

fn writer_is_gone(cluster: &mut Cluster<'_>) -> Result<(), CaseError> {
    step_clocks(cluster, &[0, 3], TWO_DAYS, 0)?;
    cluster.set(3, "key", "new")?;
    cluster.run(Micros::seconds(1))?;
    cluster.kill(3)?;
    step_clocks(cluster, &[0], -TWO_DAYS, 0)
}

fn writer_goes_on(cluster: &mut Cluster<'_>) -> Result<(), CaseError> {
    step_clocks(cluster, &[0, 3], TWO_DAYS, 4)?;
    cluster.set(3, "key", "old")?;
    cluster.run(Micros::seconds(1))?;
    step_clocks(cluster, &[0], -TWO_DAYS, 12)?;
    cluster.set(3, "key", "new")?;
    step_clocks(cluster, &[3], -TWO_DAYS, 0)
}

fn clocks_are_slow(cluster: &mut Cluster<'_>) -> Result<(), CaseError> {
    cluster.set(3, "key", "old")?;
    cluster.run(Micros::seconds(1))?;
    cluster.separate(&[2]);
    cluster.set(3, "key", "new")?;
    cluster.run(Micros::seconds(1))?;
    cluster.kill(3)?;
    step_clocks(cluster, &[0, 1], -TWO_DAYS, 20)?;
    cluster.rejoin(&[2]);
    step_clocks(cluster, &[0, 1], TWO_DAYS, 0)
}

fn oldest_is_fast(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    let mut cluster = Cluster::new(adapter, Setup::new(2, 1))?;
    cluster.run(Micros::seconds(3))?;
    let oldest = usize::from(cluster.nodes()[1].updated < cluster.nodes()[0].updated);
    cluster.step_clock(oldest, TWO_DAYS);
    let new = cluster.join(None, 0)?;
    let done =
        cluster.until(Micros::seconds(25), |cluster| Ok(cluster.nodes()[new].is_synchronized))?;
    cluster.must(done.is_some(), "MGP1-REC-013", "a new node is synchronized", "not after 25 s")
}

/// Runs a scenario, which must violate no invariant.
fn replay(adapter: &mut dyn Adapter, case: &str, file: &str) -> Result<(), CaseError> {
    let scenario: Scenario =
        toml::from_str(file).map_err(|error| CaseError::Invalid(error.to_string()))?;
    let Some(mut violation) = scenario.run(adapter)?.violation() else { return Ok(()) };
    // The checker blames MGP1-REC-002 for any write that a stopping node takes with it. The case
    // knows which other SHOULD would have saved the write. A MUST is never replaced.
    let own = RequirementId::new(case.split('/').next().unwrap_or(case));
    if violation.requirement == "MGP1-REC-002" && !own.requirement().keyword.is_absolute() {
        violation.requirement = own;
    }
    Err(violation.into())
}
