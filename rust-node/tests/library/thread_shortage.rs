//! A node in a process that cannot start more threads.

use std::fs;
use std::net::UdpSocket;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};

use mumbai_gossip::sealed::Keyring;
use mumbai_gossip::{Node, StartError};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::json;

use crate::process::{in_own_process, with_files};
use crate::{config, soon, start, until};

/// The bytes that the process can still map: enough for a node, but not for a stack of 2 MiB.
const HEADROOM: u64 = 3 << 19;

/// Makes the system refuse threads until it is dropped. It limits the address space, because the
/// limit on threads does not apply to root.
struct Shortage {
    previous: Rlimit,
    /// These threads occupy the stacks that the C library has kept from earlier threads.
    holders: Vec<(mpsc::Sender<()>, JoinHandle<()>)>,
}

impl Shortage {
    fn begin() -> Self {
        let status = fs::read_to_string("/proc/self/status").unwrap();
        let size = status.lines().find_map(|line| line.strip_prefix("VmSize:")).unwrap();
        let kibibytes: u64 = size.trim_end_matches("kB").trim().parse().unwrap();

        let previous = getrlimit(Resource::As);
        let current = Some(1024 * kibibytes + HEADROOM);
        setrlimit(Resource::As, Rlimit { current, ..previous }).unwrap();

        let hold = || {
            let (release, released) = mpsc::channel();
            let holder = thread::Builder::new().spawn(move || released.recv().unwrap()).ok()?;
            Some((release, holder))
        };
        Self { previous, holders: std::iter::from_fn(hold).take(100).collect() }
    }
}

impl Drop for Shortage {
    fn drop(&mut self) {
        setrlimit(Resource::As, self.previous).unwrap();
        for (release, holder) in self.holders.drain(..) {
            release.send(()).unwrap();
            holder.join().unwrap();
        }
    }
}

#[test]
fn a_start_without_a_thread_for_the_state_fails_and_leaves_nothing_open() {
    in_own_process(async || {
        let address = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let builder = with_files().listen(address);

        let shortage = Shortage::begin();
        let error = soon(builder.clone().start()).await.unwrap_err();
        drop(shortage);
        assert!(matches!(error, StartError::State(_)), "{error}");
        assert!(error.to_string().contains("limits on threads"), "{error}");

        builder.start().await.unwrap();
    });
}

#[test]
fn seed_names_are_resolved_once_a_thread_is_available() {
    in_own_process(async || {
        let seed = start().await;
        let name = format!("localhost:{}", seed.local_addr().port());

        let shortage = Shortage::begin();
        let node = Node::builder(config("b")).seed(name).start().await.unwrap();
        drop(shortage);

        until(async || node.statistics().await.unwrap().alive == 1).await;
    });
}

#[test]
fn a_key_file_is_followed_once_a_thread_is_available() {
    in_own_process(async || {
        fs::write("keys", "1".repeat(64)).unwrap();
        let mut first = config("a");
        first.keyring = Some(Keyring::from_file("keys").unwrap());

        let shortage = Shortage::begin();
        let node = Node::start(first).await.unwrap();
        drop(shortage);
        fs::write("keys", "2".repeat(64)).unwrap();

        let mut config = config("b");
        config.keyring = Some(Keyring::from_file("keys").unwrap());
        config.seeds.push(node.local_addr());
        let _peer = Node::start(config).await.unwrap();
        until(async || node.statistics().await.unwrap().alive == 1).await;
    });
}

#[test]
fn a_stop_saves_the_state_without_a_new_thread() {
    in_own_process(async || {
        let node = with_files().start().await.unwrap();

        let _shortage = Shortage::begin();
        node.try_set("last-write", json!(1)).await.unwrap();
        soon(node.stop()).await.unwrap();
        assert!(fs::read_to_string("state/state.json").unwrap().contains("last-write"));
    });
}

#[test]
fn a_node_that_is_dropped_without_a_thread_leaves_on_its_runtime() {
    in_own_process(async || {
        let peer = start().await;
        let node = Node::builder(config("b")).seed(peer.local_addr().to_string());
        let node = node.start().await.unwrap();
        node.try_set("last-write", json!(1)).await.unwrap();

        let _shortage = Shortage::begin();
        drop(node);
        until(async || peer.get("last-write").await.unwrap().is_some()).await;
    });
}
