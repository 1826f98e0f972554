//! How an agent explains its services.

use std::fs;
use std::io::Write;
use std::net::TcpStream;

use rustix::process::{Pid, Signal, kill_process};

use crate::agent::{Agent, List};
use crate::isolation::FAST;
use crate::process::{Process, program};
use crate::until;

async fn until_listed(agent: &Agent, text: &str) {
    until(text, async || agent.says("services", &[]).contains(text)).await;
}

#[tokio::test]
async fn another_host_sees_the_status_of_a_failing_check_and_its_output_only_on_request() {
    let observer = Agent::new();
    let host = Agent::new();
    let files = List::new();
    let _nodes = (observer.start(&[]), host.start(&["--seed", &observer.address()]));
    let check = format!("printf 'secret\\033\\n%05000d' 0; test -e {}", files.path("ok").display());

    for (flag, shown) in
        [("--publish-status", "status: 1\n"), ("--check-output=publish", "1: secret 000")]
    {
        let mut register =
            host.register_with("a:1", &["--check-command", &check, flag], "exec cat");
        until_listed(&observer, shown).await;

        let explanation = format!("api/1 on {} is failing: check command 1: exit", host.port);
        assert!(observer.says("get", &["api/1"]).contains(&explanation));
        let metric = "\nmumbai_gossip_service_instances{service=\"api\",state=\"failing\"} 1\n";
        assert!(observer.get("/metrics").contains(metric));
        assert!(observer.get("/targets").ends_with("[]\n"));

        fs::write(files.path("ok"), "").unwrap();
        until("only the service is left", async || {
            observer.get("/keys").ends_with("{\"api/1\":\"a:1\"}\n")
        })
        .await;

        register.process.signal("TERM");
        register.status().await;
        until_listed(&observer, "deregistered").await;
        fs::remove_file(files.path("ok")).unwrap();
    }
}

#[tokio::test]
async fn the_status_of_a_service_that_crashed_outlives_register() {
    let agent = Agent::new();
    let _node = agent.start(&[]);
    let mut register = agent.register_with("a:1", &["--publish-status"], "exit 3");
    assert_eq!(register.status().await, Some(3));
    until_listed(&agent, "the service exited (exit status: 3)").await;
}

#[tokio::test]
async fn a_service_that_crashed_during_its_maintenance_is_failing_afterward() {
    let [observer, host] = [(); 2].map(|()| Agent::new());
    let _nodes = (observer.start(&[]), host.start(&["--seed", &observer.address()]));
    until("the host is ready", async || host.get("/ready").contains("200 OK")).await;

    // Each row has a key, any flag of its maintenance value, and the exit statuses of its service.
    let rows = [
        ("api/1", None, &["3", "0"][..]),
        ("api/2", Some("--ttl=600"), &["0", "3"]),
        ("api/3", None, &["3"]),
    ];
    for (key, flag, statuses) in rows {
        host.says("set", &[key, "a:1"]);
        host.says("set", &[&[key, "maintenance"], flag.as_slice()].concat());
        for status in statuses {
            host.says("register", &[key, "a:1", "--no-check", "--", "sh", "-c", "exit $0", status]);
        }
        until(key, async || observer.says("services", &[key]).contains("maintenance")).await;
        assert_eq!(observer.says("delete", &[key]), "");
    }

    for key in ["api/2", "api/3"] {
        let crash = "the service exited with an error";
        until(key, async || observer.says("services", &[key]).contains(crash)).await;
    }
    assert!(!observer.says("services", &["api/1"]).contains("failing"));
}

#[tokio::test]
async fn a_crashed_host_a_deletion_and_a_typo_are_told_apart() {
    let agent = Agent::new();
    let mut node = agent.start(&[&FAST[..], &["--set=size=1"]].concat());
    let log = node.log_lines();
    let host = ["run", "--id=crashed", "--register=api/1=a:1", "--seed", &agent.address()];
    let host = Process::spawn(program(&[&host[..], &FAST].concat()));
    until_listed(&agent, "passing").await;

    drop(host);
    let explanation = "api/1 on crashed is unreachable: its agent is DEAD";
    until("the log explains it", async || log.try_iter().any(|line| line.contains(explanation)))
        .await;
    assert!(agent.says("get", &["api/1"]).contains(explanation));

    agent.says("delete", &["size"]);
    assert!(agent.says("get", &["size"]).contains(&format!("{} deleted it", agent.port)));
    assert_eq!(agent.says("get", &["aip/1"]), "mumbai-gossip: no such key\n");
}

#[tokio::test]
async fn a_new_agent_learns_of_a_killed_service_without_any_visible_key() {
    let host = Agent::new();
    let late = Agent::new();
    let _host = host.start(&[]);
    host.says("set", &["api/1", "a:1", "--ttl=1"]);
    until_listed(&host, "was not renewed").await;

    let _late = late.start(&["--seed", &host.address()]);
    until_listed(&late, "failing").await;
    assert!(late.get("/metrics").contains("{service=\"api\",state=\"failing\"} 1\n"));
    assert!(late.get("/keys").ends_with("{}\n"));
}

#[tokio::test]
async fn the_instance_of_a_retired_host_is_removed_everywhere_only_by_force() {
    let agent = Agent::new();
    let list = List::new();
    let _node = agent.start(&FAST);
    let host = ["run", "--id=retired", "--register=api/1=a:1", "--seed", &agent.address()];
    let host = Process::spawn(program(&[&host[..], &FAST].concat()));
    let _follow = list.follow(&agent, &[]);
    list.becomes("[a:1]").await;

    drop(host);
    until_listed(&agent, "unreachable").await;

    assert!(agent.says("delete", &["api/1"]).contains("use `delete --force`"));
    assert!(agent.command("delete", &["api/1", "--force"]).output().unwrap().status.success());
    assert!(agent.says("services", &[]).contains("deregistered"));
    list.becomes("[]").await;
    assert_eq!(agent.says("delete", &["api/1", "--force"]), "mumbai-gossip: no such key\n");
}

#[tokio::test]
async fn a_service_that_stops_together_with_its_agent_is_deregistered_even_if_it_was_failing() {
    for (check, state) in [("true", "passing"), ("false", "failing")] {
        let observer = Agent::new();
        let host = Agent::new();
        let _observer = observer.start(&[]);
        let node = host.start(&["--seed", &observer.address()]);
        let register = host.register_with("a:1", &["--check-command", check], "exec cat");
        until_listed(&observer, state).await;

        for process in [&node, &register.process] {
            kill_process(Pid::from_child(&process.child), Signal::TERM).unwrap();
        }
        until_listed(&observer, "deregistered").await;
    }
}

#[test]
fn keys_stay_text_in_the_table_and_in_the_metrics() {
    let agent = Agent::new();
    let _node = agent.start(&["--set", "a\"\\\n\u{1b}/1=a:1"]);
    let table = agent.says("services", &[]);
    assert_eq!(table.lines().count(), 2, "{table}");
    assert!(!table.contains('\u{1b}'), "{table}");
    assert!(agent.get("/metrics").contains("served_instances{service=\"a\\\"\\\\\\n\u{1b}\"} 1\n"));
}

#[tokio::test]
async fn a_clone_refuses_registrations_until_the_original_is_gone() {
    let original = Agent::new();
    let clone = Agent::new();
    let node = original.start(&FAST);
    let flags = ["--id", &original.port, "--seed", &original.address()];
    let _clone = Process::spawn(clone.command("run", &[&flags[..], &FAST].concat()));

    for agent in [&original, &clone] {
        until("it counts the conflict", async || agent.get("/metrics").contains("id_conflict 1\n"))
            .await;
    }

    original.set("a:1");
    let register = clone.register("b:1", "exec cat");
    register.told("another node has this node's id");
    assert_eq!(original.value(), "a:1");

    drop(node);
    register.told("registered api/1");
}

#[tokio::test]
async fn a_replacement_agent_publishes_a_one_time_registration_when_its_predecessor_is_gone() {
    let peer = Agent::new();
    let old = Agent::new();
    let new = Agent::new();
    let _peer = peer.start(&FAST);
    let seed = peer.address();
    let mut predecessor = old.start(&[&FAST[..], &["--seed", &seed]].concat());

    let flags = ["--id", &old.port, "--seed", &seed, "--seed", &old.address()];
    let _successor = Process::spawn(new.command("run", &[&flags[..], &FAST].concat()));
    until("it has lost the id", async || new.get("/ready?connected").contains("node's id")).await;

    assert_eq!(new.says("set", &["api/1", "a:1", "--register"]), "");
    until("the predecessor deletes it", async || new.value().is_empty()).await;

    predecessor.signal("TERM");
    predecessor.child.wait().unwrap();
    until("it is published", async || peer.value() == "a:1").await;
}

#[tokio::test]
async fn a_client_that_leaks_event_streams_does_not_lock_out_follow() {
    let agent = Agent::new();
    let list = List::new();
    let _node = agent.start(&["--set=api/1=a:1"]);
    let leak = |_| {
        let mut stream = TcpStream::connect(agent.address()).unwrap();
        stream.write_all(b"GET /events HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
        stream.peek(&mut [0]).unwrap();
        stream
    };
    let _leaked = Vec::from_fn(140, leak);

    let _follow = list.follow(&agent, &[]);
    list.becomes("[a:1]").await;
}

#[test]
fn retiring_an_unknown_host_fails_every_time_and_names_a_similar_host() {
    let agent = Agent::new();
    let _node = Process::spawn(agent.command("run", &["--id=web-1"]));
    let similar = "did you mean web-1?";

    for (name, advice) in
        [("WEB-1", similar), ("WEB-1", similar), ("127.0.0.1", similar), ("db", "use the node id")]
    {
        let output = agent.command("retire", &[name]).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        assert_eq!(output.stdout, b"");
        let warning = String::from_utf8(output.stderr).unwrap();
        assert!(warning.contains(&format!("knows no host {name}; {advice}")), "{warning}");
    }
    assert!(!agent.says("retire", &["web-1"]).contains("knows no host"));
}
