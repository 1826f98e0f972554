//! An agent that loses all its peers.

use crate::agent::{Agent, List};
use crate::process::{Process, program};
use crate::until;

const FAST: [&str; 3] =
    ["--gossip-interval-ms=200", "--suspect-timeout-ms=1500", "--failure-timeout-ms=3000"];

/// An agent with two peers, each of which has registered a service.
async fn cluster(flags: &[&str]) -> (Agent, Process, [Process; 2]) {
    let agent = Agent::new();
    let node = agent.start(&[&FAST, flags].concat());
    let peers = ["a", "b"].map(|id| {
        let service = format!("--register=api/{id}={id}:1");
        let arguments = ["run", "--id", id, &service, "--seed", &agent.address()];
        Process::spawn(program(&[&arguments[..], &FAST].concat()))
    });
    until("both are registered", async || targets(&agent) == 2).await;
    (agent, node, peers)
}

fn targets(agent: &Agent) -> usize {
    agent.get("/targets").matches("\"targets\"").count()
}

async fn until_hidden(agent: &Agent) {
    until("/keys hides both", async || agent.get("/keys").ends_with("{}\n")).await;
}

#[tokio::test]
async fn an_isolated_agent_keeps_its_services_for_a_bounded_time() {
    let (agent, mut node, peers) = cluster(&["--isolation-timeout=10"]).await;
    let (log, list) = (node.log_lines(), List::new());
    let _follow = list.follow(&agent, &[]);
    list.becomes("[a:1 b:1]").await;
    drop(peers);
    until_hidden(&agent).await;
    assert_eq!(targets(&agent), 2);
    let metrics = agent.get("/metrics");
    assert!(metrics.contains("\nmumbai_gossip_isolated 1\n"), "{metrics}");
    assert!(metrics.contains("\nmumbai_gossip_retained_registrations 2\n"), "{metrics}");
    assert!(agent.get("/ready").contains(" 200 "));
    assert_eq!(list.read("list"), "[a:1 b:1]");
    until("it warns", async || log.try_iter().any(|line| line.contains("is isolated"))).await;
    list.becomes("[]").await;
    until("/targets drops both", async || targets(&agent) == 0).await;
}

#[tokio::test]
async fn retention_can_be_turned_off() {
    let (agent, _node, peers) = cluster(&["--isolation-timeout=0"]).await;
    drop(peers);
    until_hidden(&agent).await;
    assert_eq!(targets(&agent), 0);
}

#[tokio::test]
async fn an_agent_is_not_isolated_if_a_peer_said_goodbye() {
    let (agent, _node, [crashing, mut leaving]) = cluster(&[]).await;
    leaving.signal("TERM");
    leaving.0.wait().unwrap();
    drop(crashing);
    until_hidden(&agent).await;
    assert_eq!(targets(&agent), 0);
    assert!(agent.get("/metrics").contains("\nmumbai_gossip_isolated 0\n"));
}
