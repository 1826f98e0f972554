//! How a process and the library report writes that would be lost.

use std::net::{SocketAddr, UdpSocket};
use std::sync::mpsc::{self, TryRecvError};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use mumbai_gossip::protocol::{Machine, Now};
use mumbai_gossip::wire::Reason;
use mumbai_gossip::{Config, Node, NodeError};

use crate::process::Process;
use crate::until;

/// Half an hour more than three days, so that latency does not change the number of hours.
const CLOCK_ERROR: Duration = Duration::from_secs(72 * 3_600 + 1_800);

/// A peer whose clock is behind. It runs until this is dropped.
pub struct SlowPeer {
    pub address: SocketAddr,
    _running: mpsc::Sender<()>,
}

impl SlowPeer {
    pub fn start(id: &str) -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(20))).unwrap();
        let address = socket.local_addr().unwrap();

        let began = Instant::now();
        let now = move || {
            let wall = (SystemTime::now() - CLOCK_ERROR).duration_since(UNIX_EPOCH).unwrap();
            Now { wall: wall.as_millis() as u64, mono: began.elapsed().as_millis() as u64 }
        };
        let mut machine = Machine::new(Config::new(id, address), now(), rand::random()).unwrap();

        let (running, stopped) = mpsc::channel();
        thread::spawn(move || {
            let mut buffer = [0; 2_000];
            while stopped.try_recv() == Err(TryRecvError::Empty) {
                match socket.recv_from(&mut buffer) {
                    Ok((length, from)) => drop(machine.receive(now(), from, &buffer[..length])),
                    Err(_) => machine.tick(now()),
                }
                for transmit in machine.take_effects().sent {
                    let _ = socket.send_to(&transmit.datagram, transmit.to);
                }
            }
        });
        Self { address, _running: running }
    }
}

#[tokio::test]
async fn a_node_with_a_wrong_clock_refuses_writes_and_deletions_but_not_registrations() {
    let peers = ["b", "c"].map(SlowPeer::start);
    let mut config = Config::new("a", "127.0.0.1:0".parse().unwrap());
    config.seeds = peers.iter().map(|peer| peer.address).collect();
    let node = Node::start(config).await.unwrap();
    until("both have answered", async || node.members().await.unwrap().len() == 2).await;

    let error = node.try_set("k", 1.into()).await.unwrap_err();
    assert_eq!(error.kind, NodeError::Refused(Reason::EntryFuture));
    assert!(error.to_string().contains("72 hours ahead of"), "{error}");
    assert_eq!(node.delete("k").await, Err(error.kind));

    node.try_register("service", 1.into()).await.unwrap();
    node.delete("service").await.unwrap();
    node.kill().await;
}

#[test]
fn a_process_that_loses_a_write_says_so_and_exits_with_status_0() {
    let seed = UdpSocket::bind("127.0.0.1:0").unwrap();
    let seed_address = seed.local_addr().unwrap().to_string();
    let mut process = Process::start(&["--seed", &seed_address, "--set=k=1"]);

    process.signal("TERM");
    assert!(process.child.wait().unwrap().success());
    assert!(process.log().contains(r#"1 of this node's writes before it stopped, such as "k""#));
}

#[cfg(unix)]
#[test]
fn an_agent_exits_with_status_1_only_if_it_loses_a_write_of_a_client() {
    let rows = [
        (["set", "k", "2"].as_slice(), 1),
        (&["delete", "k"], 1),
        (&["set", "service", "2", "--register"], 0),
    ];
    let nodes = rows.map(|(request, status)| {
        let [agent, peer] = [(); 2].map(|()| crate::agent::Agent::new());
        let node = agent.start(&["--seed", &peer.address(), "--set=k=1"]);
        (agent, node, request, status)
    });

    for (agent, node, request, _) in &nodes {
        assert!(agent.says(request[0], &request[1..]).contains("stored on this agent only"));
        node.signal("TERM");
    }
    for (_, mut node, request, status) in nodes {
        assert_eq!(node.child.wait().unwrap().code(), Some(status), "{request:?}");
        assert!(node.log().contains("writes may be lost"), "{request:?}");
    }
}

#[cfg(unix)]
#[test]
fn commands_say_whether_a_peer_has_their_write_and_fail_only_with_wait() {
    let [agent, peer] = [(); 2].map(|()| crate::agent::Agent::new());
    let run = |name, arguments: &[&str]| {
        let output = agent.command(name, arguments).output().unwrap();
        let log = String::from_utf8(output.stderr).unwrap();
        assert!(log.is_empty() || log.contains("stored on this agent only"), "{log}");
        (output.status.code().unwrap(), !log.is_empty())
    };
    // Each outcome is an exit status, and whether the command says anything.
    let silent = (0, false);
    let warned = (0, true);
    let failed = (1, true);

    let _node = agent.start(&[]);
    assert_eq!(run("set", &["alone", "1"]), silent);
    assert_eq!(run("set", &["alone", "2", "--wait"]), failed);

    let peer_node = peer.start(&["--seed", &agent.address()]);
    assert_eq!(peer.says("get", &["alone"]), "2\n");
    assert_eq!(run("set", &["k", "1", "--wait"]), silent);
    assert_eq!(run("delete", &["k", "--wait"]), silent);

    peer_node.signal("STOP");
    assert_eq!(run("set", &["k", "2"]), warned);
    assert_eq!(run("delete", &["k", "--wait"]), failed);
}
