//! What an agent says before it has finished its initial sync.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use crate::agent::Agent;
use crate::until;

fn status(agent: &Agent, name: &str, arguments: &[&str]) -> Option<i32> {
    agent.command(name, arguments).output().unwrap().status.code()
}

#[tokio::test]
async fn an_agent_serves_what_it_has_but_claims_no_absence_until_it_is_ready() {
    let [agent, seed] = [(); 2].map(|()| Agent::new());
    let _node = agent.start(&["--seed", &seed.address()]);

    agent.set("a:1");
    assert_eq!(agent.value(), "a:1");
    for path in ["/keys/absent", "/keys", "/keys?prefix=absent", "/services", "/targets"] {
        let response = agent.get(path);
        assert!(response.contains(" 503 ") && response.contains("retry-after"), "{response}");
    }
    for name in ["get", "delete"] {
        assert_eq!(status(&agent, name, &["absent", "--missing-status=42"]), Some(1));
    }
    assert!(agent.says("members", &[]).contains("may be incomplete"));
    assert!(agent.says("retire", &["absent"]).contains("initial sync"));
    assert_eq!(status(&agent, "delete", &["api/1"]), Some(0));

    let _seed = seed.start(&[]);
    let is_missing = async || status(&agent, "get", &["absent", "--missing-status=42"]) == Some(42);
    until("the agent knows that the key is missing", is_missing).await;
}

#[tokio::test]
async fn an_agent_lists_the_keys_that_it_has_restored_from_a_run_with_peers() {
    let [agent, seed] = [(); 2].map(|()| Agent::new());
    let state = tempfile::tempdir().unwrap();
    let flags = ["--seed", &seed.address(), "--state-dir", state.path().to_str().unwrap()];
    let peer = seed.start(&["--set=api/1=a:1"]);
    let mut node = agent.start(&flags);
    until("the agent has synced", async || agent.value() == "a:1").await;
    node.signal("TERM");
    node.child.wait().unwrap();
    drop(peer);

    let _node = agent.start(&flags);
    assert!(agent.says("get", &["--prefix=api/"]).contains("a:1"));
    assert!(agent.says("get", &["--prefix=absent/"]).contains("initial sync"));
}

#[test]
fn after_a_long_absence_an_agent_serves_no_key_while_a_peer_may_send_its_deletion() {
    let [agent, seed] = [(); 2].map(|()| Agent::new());
    let state = tempfile::tempdir().unwrap();
    let saved = serde_json::json!({
        "cluster": "",
        "entries": {"api/1": {"sourceNode": "a", "timestamp": 8, "value": "a:1"}},
        "members": [seed.address()],
        "updated": 5,
        "version": 1,
    });
    fs::write(state.path().join("state.json"), saved.to_string()).unwrap();
    let lock = File::create(state.path().join("lock")).unwrap();
    lock.set_modified(SystemTime::now() - Duration::from_hours(49)).unwrap();

    // This peer answers, but takes minutes to ask for the agent's keys.
    let _peer = seed.start(&[
        "--gossip-interval-ms=600000",
        "--suspect-timeout-ms=2000000",
        "--failure-timeout-ms=4000000",
        "--verify-timeout-ms=600000",
        "--reconnect-interval-ms=600000",
        "--sync-interval-ms=600000",
    ]);
    let mut node = agent.start(&["--state-dir", state.path().to_str().unwrap()]);
    for path in ["/keys/api/1", "/keys", "/ready"] {
        let response = agent.get(path);
        assert!(response.contains(" 503 "), "{response}");
    }

    node.signal("TERM");
    node.child.wait().unwrap();
    let absence = lock.metadata().unwrap().modified().unwrap().elapsed().unwrap();
    assert!(absence >= Duration::from_hours(49), "a restart now would skip the wait");
}
