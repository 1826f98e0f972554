"""Runs the functions in the Rust library's README, which the doctests only compile."""

import re

import pytest

from support import ROOT, free_port, run
from support.readme_project import PAGE, SHARED_TARGET, write_project
from support.releases import CHECKOUT

# The tests to append to the example that defines each function.
CALLERS = {
    "report_members": """
#[tokio::test]
async fn reports() {
    use mumbai_gossip::Config;

    let config = |id| {
        let mut config = Config::new(id, "127.0.0.1:0".parse().unwrap());
        config.parameters.gossip_interval = 50;
        config.parameters.suspect_timeout = 1_000;
        config.parameters.failure_timeout = 2_000;
        config.parameters.verify_timeout = 200;
        config
    };
    let node = Node::start(config("a")).await.unwrap();
    let mut changes = node.watch_members();
    let mut wait_for = async |state| while changes.next().await.unwrap().unwrap().after != Some(state) {};

    let peers = async {
        for id in ["leaver", "crasher"] {
            let peer = Node::builder(config(id)).seed(node.local_addr().to_string()).start().await.unwrap();
            wait_for(State::Alive).await;
            peer.loaded().await.unwrap();
            if id == "leaver" { peer.stop().await.unwrap() } else { peer.kill().await }
            wait_for(State::Dead).await;
        }
        // The node answers in order, so `report_members` gets its last answer before the stop.
        node.members().await.unwrap();
        node.stop().await.unwrap();
    };
    let both = async { tokio::join!(biased; report_members(&node), peers) };
    tokio::time::timeout(std::time::Duration::from_secs(40), both).await.unwrap();
}
""",
    "describe": """
#[tokio::test]
async fn describes() {
    use mumbai_gossip::Node;

    let mut config = Config::new("a", "127.0.0.1:0".parse().unwrap());
    describe(&mut config).unwrap();
    let node = Node::start(config).await.unwrap();
    let peer = Node::builder(Config::new("b", "127.0.0.1:0".parse().unwrap()));
    let peer = peer.seed(node.local_addr().to_string()).start().await.unwrap();
    tokio::time::timeout(std::time::Duration::from_secs(40), peer.loaded()).await.unwrap().unwrap();
    assert_eq!(peer.members().await.unwrap()[&node.local_addr()].metadata.to_value()["role"], "api");
}
""",
    "join": """
#[tokio::test]
async fn joins() {
    let port = env::var("SEED").unwrap().replace("localhost:", "").parse().unwrap();
    let mut config = Config::new("seed", SocketAddr::from(([127, 0, 0, 1], port)));
    config.keyring = Some(Keyring::from_file("cluster.key").unwrap());
    let seed = Node::start(config).await.unwrap();
    seed.try_set("k", 1.into()).await.unwrap();

    let node = join().await.unwrap();
    tokio::time::timeout(std::time::Duration::from_secs(40), node.loaded()).await.unwrap().unwrap();
    assert_eq!(node.get("k").await.unwrap(), Some(1.into()));
    node.stop().await.unwrap();
}
""",
    "a_crashed_worker_disappears": "",
}
# This program causes a member change, a key change and a warning.
LOGGING_PROGRAM = """
use mumbai_gossip::{Config, Node};

#[tokio::main]
async fn main() {
    INSTALL_SUBSCRIBER;
    let config = |id| Config::new(id, "127.0.0.1:0".parse().unwrap());
    let seed = Node::start(config("seed")).await.unwrap();
    let node = Node::builder(config("a")).seed(seed.local_addr().to_string()).start().await.unwrap();
    tokio::time::timeout(std::time::Duration::from_secs(40), node.loaded()).await.unwrap().unwrap();

    seed.kill().await;
    node.try_set("some/key", 1.into()).await.unwrap();
    assert!(!node.stop_confirmed(std::time::Duration::ZERO).await);
}
"""


@pytest.mark.binaries
def test_rust_log_selects_what_the_page_says(tmp_path):
    section = (ROOT / PAGE).read_text().split("\n## Logging\n")[1].split("\n## ")[0]
    [dependency] = re.findall(r"`(tracing-subscriber = .+?)`", section)
    [call] = re.findall(r"`(tracing_subscriber::.+?)`", section)
    [setting] = re.findall(r"`RUST_LOG=(.+?)`", section)
    write_project(tmp_path, CHECKOUT, dependency)
    (tmp_path / "src/main.rs").write_text(LOGGING_PROGRAM.replace("INSTALL_SUBSCRIBER", call))

    def logged(level):
        command = ["cargo", "run", *SHARED_TARGET]
        return run(*command, cwd=tmp_path, RUST_LOG=setting.replace("warn", level)).stdout

    assert logged("off") == ""
    problem, member_change, key_change = "recent writes may be lost", "ALIVE", "some/key"
    lines = [problem, member_change, key_change]
    for level, expected in {"warn": [problem], "info": [problem, member_change], "debug": lines}.items():
        log = logged(level)
        assert [line for line in lines if line in log] == expected, log


@pytest.mark.binaries
def test_the_functions_run_with_the_dependencies_that_the_page_lists(tmp_path):
    write_project(tmp_path, CHECKOUT)
    (tmp_path / "cluster.key").write_text("1" * 64)

    _program, *examples = CHECKOUT.code_blocks(PAGE, "rust")
    modules = [f"mod {name} {{\n{code}{CALLERS[name]}}}\n" for name, code in zip(CALLERS, examples, strict=True)]
    (tmp_path / "src/lib.rs").write_text("".join(modules).replace("9100", "0"))

    command = ["cargo", "test", "--lib", *SHARED_TARGET, "--", "--show-output"]
    printed = run(*command, cwd=tmp_path, NODE_ID="a", NODE_IP="127.0.0.1", SEED=f"localhost:{free_port()}").stdout
    assert f"{len(examples)} passed" in printed
    assert "leaver is up\nleaver left\ncrasher is up\ncrasher crashed or is unreachable\n" in printed
    assert (tmp_path / "state/state.json").exists()
