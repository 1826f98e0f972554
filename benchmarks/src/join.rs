//! The time in which a new process loads the store of another one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use conformance_runner::implementation::NodeSettings;
use conformance_runner::implementation::built_in;
use conformance_runner::oracle::store::{Entry, path};
use conformance_runner::spec::message::{entry, wall_ms};
use conformance_runner::udp::{DatagramLog, UdpPeer};
use serde_json::{Map, Value, json};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
const TIME_LIMIT: Duration = Duration::from_secs(300);
/// Entries in one datagram: far below the 16,384 bytes of the longest text.
const BATCH: usize = 100;

pub fn measure(name: &str, keys: usize) -> Result<(), String> {
    let kind = built_in().into_iter().find(|kind| kind.name == name);
    let launcher = kind.ok_or_else(|| format!("there is no {name}"))?.launcher()?;
    let start = |id: &str, seeds: Vec<SocketAddr>| {
        let settings = NodeSettings {
            id: id.to_owned(),
            seeds,
            gossip_interval_ms: 1_000,
            ..NodeSettings::default()
        };
        launcher.launch(&settings).map_err(|error| error.to_string())
    };
    let watch = |node: SocketAddr| {
        let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        UdpPeer::bind("watcher", any, node, ANSWER_TIMEOUT, DatagramLog::new(Arc::default()))
            .map_err(|error| error.to_string())
    };

    let now = wall_ms();
    let entries: Vec<(String, Value)> = (0..keys)
        .map(|number| (format!("key-{number}"), entry(json!(number), now, "writer")))
        .collect();
    let mut digests = BTreeMap::<String, u64>::new();
    for (key, value) in &entries {
        let digest = Entry::check(key, value).expect("a valid entry").digest(key);
        let digest = u64::from_str_radix(&digest, 16).expect("sixteen hex digits");
        *digests.entry(path(key)[..1].to_owned()).or_default() ^= digest;
    }
    let digests: Value = digests
        .into_iter()
        .map(|(digit, digest)| (digit, json!(format!("{digest:016x}"))))
        .collect();

    let first = start("first", Vec::new())?;
    let writer = watch(first.address())?;
    until(|| writer.ask_if_member() == Ok(true))?;
    until(|| {
        for batch in entries.chunks(BATCH) {
            writer.send_entries(Value::Object(batch.iter().cloned().collect::<Map<_, _>>()));
            // The answer shows that the node has read everything that was sent before.
            let _ = writer.probe_and_wait("PING", json!({}));
        }
        holds(&writer, &digests)
    })?;
    let began = Instant::now();
    let second = start("second", vec![first.address()])?;
    let started = began.elapsed();
    let reader = watch(second.address())?;
    // The node ignores a request from an unverified sender, and the timeout would count as load
    // time.
    until(|| reader.ask_if_member() == Ok(true))?;
    until(|| holds(&reader, &digests))?;
    let all = began.elapsed();
    println!(
        "{name}: {keys} keys after {:.1} s, {:.1} s of these to start the process",
        all.as_secs_f64(),
        started.as_secs_f64()
    );
    Ok(())
}

/// Whether a node's store has exactly these digests.
fn holds(peer: &UdpPeer, digests: &Value) -> bool {
    // A response says nothing about a digit below which the node has no entries, so ask for all
    // first.
    let all = digests.as_object().map(|digests| digests.keys().cloned().collect());
    differing_digits(peer, &json!({})) == all
        && differing_digits(peer, digests).is_some_and(|digits| digits.is_empty())
}

/// The first digits of the paths below which a node has entries that differ from these digests.
fn differing_digits(peer: &UdpPeer, digests: &Value) -> Option<BTreeSet<String>> {
    let mark = peer.received_count();
    peer.send("SYNC", json!({"prefix": "", "digests": digests}));
    let response = peer.wait_since(mark, |reply| reply.kind().is_sync_response())?;
    let named = response.get("data/more").as_str()?.chars().map(String::from);
    let sent = response.get("data/localData").as_object()?.keys();
    Some(named.chain(sent.map(|key| path(key)[..1].to_owned())).collect())
}

fn until(mut holds: impl FnMut() -> bool) -> Result<(), String> {
    let began = Instant::now();
    while !holds() {
        if began.elapsed() > TIME_LIMIT {
            return Err(format!("the store was not complete within {} s", TIME_LIMIT.as_secs()));
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}
