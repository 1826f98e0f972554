//! What the reference nodes log as real processes, and how they load a full store.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use conformance_runner::implementation::{Implementation, built_in};
use conformance_runner::implementation::{NodeProcess, NodeSettings};
use conformance_runner::udp::{DatagramLog, UdpPeer};
use mumbai_gossip::{Config, Node as RustNode};
use serde_json::json;

/// Long enough for a starved machine; on an idle one each step takes a few rounds of 100 ms.
const DEADLINE: Duration = Duration::from_secs(30);
/// How long a peer waits for an answer before it retries.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// A node process, and a scripted peer of it.
struct Node {
    process: Box<dyn NodeProcess>,
    peer: UdpPeer,
}

impl Node {
    fn start(kind: &Implementation, seeds: Vec<SocketAddr>) -> Result<Self, String> {
        let settings = NodeSettings { id: kind.name.clone(), seeds, ..NodeSettings::default() };
        let process = kind.launcher()?.launch(&settings).map_err(|error| error.to_string())?;

        let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let log = DatagramLog::new(Arc::default());
        let peer = UdpPeer::bind("peer", any, process.address(), RETRY_AFTER, log);
        Ok(Self { process, peer: peer.map_err(|error| error.to_string())? })
    }
}

fn eventually(what: &str, holds: impl FnMut() -> bool) -> Result<(), String> {
    within(DEADLINE, what, holds)
}

fn within(limit: Duration, what: &str, mut holds: impl FnMut() -> bool) -> Result<(), String> {
    let began = Instant::now();
    while !holds() {
        if began.elapsed() > limit {
            return Err(format!("{what}: not within {} s", limit.as_secs()));
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

/// Defines the tests for one reference node in a module of its name, so that `--skip` can leave
/// out a language whose toolchain is missing.
macro_rules! tests_for {
    ($($language:ident),*) => {$(
        mod $language {
            #[test]
            fn logs_name_a_node_with_the_same_id_and_a_member_with_a_wrong_clock()
            -> Result<(), String> {
                super::check_warnings(&super::reference(stringify!($language))?)
            }

            #[test]
            #[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
            fn a_newcomer_loads_a_full_store() -> Result<(), String> {
                super::load_a_full_store(&super::reference(stringify!($language))?)
            }
        }
    )*};
}

tests_for!(rust, java, python);

fn reference(name: &str) -> Result<Implementation, String> {
    let found = built_in().into_iter().find(|implementation| implementation.name == name);
    found.ok_or_else(|| format!("this checkout has no {name} node"))
}

/// Starts two nodes with one id, and gives the first node a peer whose clock is a minute ahead.
fn check_warnings(kind: &Implementation) -> Result<(), String> {
    const SAME_ID: [&str; 2] = ["this node's id", "has the same id"];

    let first = Node::start(kind, Vec::new())?;
    let second = Node::start(kind, vec![first.process.address()])?;
    first.peer.configure(|peer| peer.clock = 60_000);

    let logs = |node: &Node, address: SocketAddr, words: &[&str]| {
        let is_warning = |line: &str| {
            line.contains(&address.to_string()) && words.iter().any(|word| line.contains(word))
        };
        eventually(&format!("{address} with {words:?} in the log of {}", kind.name), || {
            // Asking makes the peer a member. A node need not answer a stranger at once.
            let _ = node.peer.fetch_heartbeats();
            node.process.log_tail().lines().any(is_warning)
        })
        .map_err(|why| format!("{why}\n{}", node.process.log_tail()))
    };

    logs(&first, second.process.address(), &SAME_ID)?;
    logs(&second, first.process.address(), &SAME_ID)?;
    logs(&first, first.peer.address(), &["clock differs", "the clock of"])?;
    Ok(())
}

/// Loads as many keys as a node holds by default. Run with `--nocapture` to see the time.
fn load_a_full_store(kind: &Implementation) -> Result<(), String> {
    const KEYS: usize = 65_536;
    const LIMIT: Duration = Duration::from_secs(60);

    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let executor = tokio::runtime::Runtime::new().map_err(|error| error.to_string())?;
    let full = executor.block_on(async {
        let full = RustNode::start(Config::new("full", any)).await.expect("a node");
        for number in 0..KEYS {
            full.try_set(format!("key-{number}"), json!(number)).await.expect("room for the key");
        }
        full
    });

    let settings = NodeSettings {
        id: kind.name.clone(),
        seeds: vec![full.local_addr()],
        gossip_interval_ms: 1_000,
        ..NodeSettings::default()
    };

    let launcher = kind.launcher()?;
    let began = Instant::now();
    let mut node = launcher.launch(&settings).map_err(|error| error.to_string())?;

    within(LIMIT, &format!("{} synchronized", kind.name), || {
        node.log_tail().lines().any(|line| line.ends_with("synchronized"))
    })?;
    let time = began.elapsed().as_secs_f64();
    println!("{}: {KEYS} keys {time:.1} s after its start", kind.name);

    let log = DatagramLog::new(Arc::default());
    let peer = UdpPeer::bind("peer", any, node.address(), RETRY_AFTER, log);
    let peer = peer.map_err(|error| error.to_string())?;

    // Whatever is missing now was missing when the node called itself synchronized.
    for number in (0..KEYS).rev().step_by(2_048) {
        let key = format!("key-{number}");
        let mut held = None;
        eventually(&format!("an answer of {}", kind.name), || {
            held = peer.fetch_entry(&key).ok();
            held.is_some()
        })?;

        let value = held.flatten().map(|entry| entry["value"].clone());
        assert_eq!(value, Some(json!(number)), "{key} at {}", kind.name);
    }

    assert_eq!(node.terminate(DEADLINE), Some(0), "{} leaves in good order", kind.name);
    executor.block_on(full.stop());
    Ok(())
}
