//! A node in a process that cannot start more threads.

use std::assert_matches;
use std::net::UdpSocket;
use std::{fs, thread};

use mumbai_gossip::sealed::Keyring;
use mumbai_gossip::{Node, StartError};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::json;

use crate::process::{in_own_process_with, with_files};
use crate::{config, soon, start, until};

/// The bytes of each thread's stack. This is more than the 40 MiB of stacks that glibc keeps for
/// reuse, so a joined thread leaves no stack for a new thread.
const STACK_SIZE: u64 = 64 << 20;
/// The bytes that the process can still map: plenty for a node, but too few for a stack.
const HEADROOM: u64 = STACK_SIZE / 2;

/// Runs `test` in a process of its own, in which only a new stack exceeds [`HEADROOM`].
fn with_large_stacks(test: impl AsyncFnOnce()) {
    let stack_size = STACK_SIZE.to_string();
    let variables = [
        ("RUST_MIN_STACK", stack_size.as_str()),
        // With more arenas, a thread that is still starting could map 64 MiB for its own arena
        // after the shortage has measured the process. The next allocation would then abort.
        ("MALLOC_ARENA_MAX", "1"),
        // A backtrace needs more memory than the shortage leaves, so a failing test would hang.
        ("RUST_BACKTRACE", "0"),
    ];
    in_own_process_with(&variables, test);
}

/// Makes the system refuse threads until it is dropped. It limits the address space, because the
/// limit on threads does not apply to root.
struct Shortage {
    previous: Rlimit,
}

impl Shortage {
    fn begin() -> Self {
        let status = fs::read_to_string("/proc/self/status").unwrap();
        let size = status.lines().find_map(|line| line.strip_prefix("VmSize:")).unwrap();
        let kibibytes: u64 = size.trim_end_matches("kB").trim().parse().unwrap();

        let previous = getrlimit(Resource::As);
        let current = Some(1024 * kibibytes + HEADROOM);
        setrlimit(Resource::As, Rlimit { current, ..previous }).unwrap();

        thread::Builder::new().spawn(|| ()).expect_err("the system still allows threads");
        Self { previous }
    }
}

impl Drop for Shortage {
    fn drop(&mut self) {
        setrlimit(Resource::As, self.previous).unwrap();
    }
}

#[test]
fn a_start_without_a_thread_for_the_state_fails_and_leaves_nothing_open() {
    with_large_stacks(async || {
        let address = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let builder = with_files().listen(address);

        let shortage = Shortage::begin();
        let error = soon(builder.clone().start()).await.unwrap_err();
        drop(shortage);
        assert_matches!(error, StartError::State(_), "{error}");
        assert!(error.to_string().contains("limits on threads"), "{error}");

        builder.start().await.unwrap();
    });
}

#[test]
fn seed_names_are_resolved_once_a_thread_is_available() {
    with_large_stacks(async || {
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
    with_large_stacks(async || {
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
    with_large_stacks(async || {
        let node = with_files().start().await.unwrap();

        let _shortage = Shortage::begin();
        node.try_set("last-write", json!(1)).await.unwrap();
        soon(node.stop()).await.unwrap();
        assert!(fs::read_to_string("state/state.json").unwrap().contains("last-write"));
    });
}

#[test]
fn a_node_that_is_dropped_without_a_thread_leaves_on_its_runtime() {
    with_large_stacks(async || {
        let peer = start().await;
        let node = Node::builder(config("b")).seed(peer.local_addr().to_string());
        let node = node.start().await.unwrap();
        node.try_set("last-write", json!(1)).await.unwrap();

        let _shortage = Shortage::begin();
        drop(node);
        until(async || peer.get("last-write").await.unwrap().is_some()).await;
    });
}
