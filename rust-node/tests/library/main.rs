//! What an application can rely on when it embeds a `Node`.

mod exit;
mod isolation;
mod journal;
mod process;
mod saved_state;
mod shutdown;
#[cfg(target_os = "linux")]
mod thread_shortage;
mod values;
mod waits;

use std::net::UdpSocket;
use std::time::Duration;

use mumbai_gossip::{Config, Node};
use serde_json::json;

const DEADLINE: Duration = Duration::from_secs(60);

fn config(id: &str) -> Config {
    let mut config = Config::new(id, "127.0.0.1:0".parse().unwrap());
    config.parameters.gossip_interval = 50;
    config
}

async fn start() -> Node {
    Node::start(config("a")).await.unwrap()
}

/// Starts a node with a write that it cannot hand off, because its seed never answers.
async fn start_with_silent_seed() -> (Node, UdpSocket) {
    let seed = UdpSocket::bind("127.0.0.1:0").unwrap();
    let mut config = Config::new("a", "127.0.0.1:0".parse().unwrap());
    config.seeds.push(seed.local_addr().unwrap());
    let node = Node::start(config).await.unwrap();
    node.try_set("unsent", json!(1)).await.unwrap();
    (node, seed)
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, future).await.expect("the deadline has passed")
}

async fn until(mut holds: impl AsyncFnMut() -> bool) {
    soon(async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}
