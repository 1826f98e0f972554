//! An agent that loses most or all of its peers.

use crate::agent::{Agent, List};
use crate::process::{Process, program};
use crate::until;

pub const FAST: [&str; 3] =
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
    let log = node.log_lines();
    let list = List::new();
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
async fn retiring_the_lost_hosts_ends_a_partition_and_their_instances_return_with_them() {
    let (agent, _node, peers) = cluster(&[]).await;
    let list = List::new();
    let _follow = list.follow(&agent, &[]);
    list.becomes("[a:1 b:1]").await;
    let is_connected = || agent.get("/ready?connected").contains(" 200 ");

    // The second round shows that a host that has returned counts again.
    for _ in 0..2 {
        for peer in &peers {
            peer.signal("STOP");
        }
        until_hidden(&agent).await;
        assert_eq!(targets(&agent), 2);
        assert!(!is_connected());

        for id in ["a", "b"] {
            assert_eq!(
                agent.says("retire", &[id]),
                format!("retired {id}; instances removed: 1\n")
            );
        }
        assert_eq!(targets(&agent), 0);
        assert!(is_connected());
        assert_eq!(agent.says("services", &[]).matches("its host was retired").count(), 2);

        list.becomes("[]").await;

        for peer in &peers {
            peer.signal("CONT");
        }
        list.becomes("[a:1 b:1]").await;
    }
}

#[tokio::test]
async fn hosts_that_are_retired_before_they_stop_cause_no_partition_and_no_outage() {
    let (agent, _node, peers) = cluster(&[]).await;
    for id in ["a", "b"] {
        assert!(agent.says("retire", &[id]).ends_with("once it stops: 1\n"));
    }
    assert_eq!(targets(&agent), 2);

    drop(peers);
    until_hidden(&agent).await;

    let late = Agent::new();
    let _late = late.start(&["--seed", &agent.address()]);
    for agent in [&agent, &late] {
        let removed = async || agent.says("services", &[]).matches("deregistered").count() == 2;
        until("both are removed", removed).await;
        assert_eq!(targets(agent), 0);
        assert!(agent.get("/metrics").contains("_partitioned 0\n"));
    }
}

#[tokio::test]
async fn retention_can_be_turned_off() {
    let (agent, _node, peers) = cluster(&["--isolation-timeout=0"]).await;
    drop(peers);
    until_hidden(&agent).await;
    assert_eq!(targets(&agent), 0);
}

#[tokio::test]
async fn an_agent_is_not_isolated_if_a_peer_has_left_cleanly() {
    let (agent, _node, [crashing, mut leaving]) = cluster(&[]).await;
    leaving.signal("TERM");
    leaving.child.wait().unwrap();

    drop(crashing);
    until_hidden(&agent).await;
    assert_eq!(targets(&agent), 0);
    assert!(agent.get("/metrics").contains("\nmumbai_gossip_isolated 0\n"));
}

#[tokio::test]
async fn a_partitioned_agent_keeps_a_service_until_a_reachable_peer_has_an_instance() {
    let (agent, _node, peers) = cluster(&[]).await;
    let partner = Agent::new();
    let list = List::new();
    let _partner = partner.start(&[&FAST[..], &["--seed", &agent.address()]].concat());
    let _follow = list.follow(&agent, &[]);
    list.becomes("[a:1 b:1]").await;
    until("the partner is a member", async || agent.get("/members").contains(&partner.port)).await;

    drop(peers);
    until_hidden(&agent).await;
    assert_eq!(targets(&agent), 2);
    let metrics = agent.get("/metrics");
    assert!(metrics.contains("_isolated 0\n"), "{metrics}");
    assert!(metrics.contains("_partitioned 1\n"), "{metrics}");

    partner.set("c:1");
    list.becomes("[c:1]").await;
    assert_eq!(targets(&agent), 1);

    partner.says("delete", &["api/1"]);
    list.becomes("[a:1 b:1]").await;
}

#[tokio::test]
async fn clients_leave_an_agent_that_is_cut_off_but_keep_the_service_registered_there() {
    let (agent, _node, peers) = cluster(&[]).await;
    let other = Agent::new();
    let list = List::new();
    let _other = other.start(&[]);
    let mut register = agent.register_with("c:1", &["--http", &other.port], "exec cat");
    let _follow = list.follow(&agent, &["--http", &other.port]);
    list.becomes("[a:1 b:1 c:1]").await;

    drop(peers);
    register.told("has lost most of its peers");
    list.becomes("[c:1]").await;

    agent.says("delete", &["api/1"]);
    until("it is renewed at both", async || agent.value() == "c:1" && other.value() == "c:1").await;

    register.process.signal("TERM");
    register.status().await;
    assert_eq!(agent.value(), "");
    assert_eq!(other.value(), "");
}

#[tokio::test]
async fn an_agent_that_restarts_during_a_partition_keeps_serving_what_its_partner_serves() {
    let (agent, _node, peers) = cluster(&[]).await;
    let partner = Agent::new();
    let list = List::new();
    let seed = agent.address();
    let flags = [&FAST[..], &["--seed", &seed]].concat();
    let first_run = partner.start(&flags);
    until("the partner has both", async || targets(&partner) == 2).await;

    drop(peers);
    until_hidden(&agent).await;
    // The keys vanish up to one update before the agent notes the partition for its peers.
    assert!(agent.get("/metrics").contains("_partitioned 1\n"));

    drop(first_run);
    let _second_run = partner.start(&flags);
    until("it is ready", async || partner.get("/ready").contains(" 200 ")).await;
    assert_eq!(targets(&partner), 2);
    assert!(partner.get("/metrics").contains("_partitioned 1\n"));
    assert!(partner.get("/keys").ends_with("{}\n"), "no reader sees the notes");

    let _follow = list.follow(&partner, &[]);
    list.becomes("[a:1 b:1]").await;

    // The partner's confirmation counts, although the partner is cut off too.
    assert_eq!(agent.says("delete", &["api/a", "--force", "--wait"]), "");
    assert!(agent.command("delete", &["api/b", "--force"]).output().unwrap().status.success());
    list.becomes("[]").await;
    until("nothing is left to wait for", async || {
        partner.get("/ready?connected").contains(" 200 ")
    })
    .await;
}
