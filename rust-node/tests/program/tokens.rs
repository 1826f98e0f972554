//! Token files that change while an agent and its clients run.

use std::fs;

use crate::agent::Agent;
use crate::until;

#[tokio::test]
async fn an_agent_and_its_running_clients_switch_to_a_replaced_token() {
    const OLD: &str = "the-old-token-of-ours";
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, OLD).unwrap();
    let flags = ["--http-token-file", file.path().to_str().unwrap()];
    let agent = Agent::new();
    let _node = agent.start(&flags);
    let _service = agent.register_with("a:1", &flags, "cat");
    let is_registered = async || agent.says("get", &flags).contains("a:1");
    until("the service is registered", is_registered).await;

    fs::write(&file, "####################\nthe-new-token-of-ours").unwrap();
    until("the new token works", is_registered).await;
    let old = agent.command("get", &[]).env("MUMBAI_GOSSIP_HTTP_TOKEN", OLD).output().unwrap();
    assert!(!old.status.success());
    assert_eq!(agent.says("delete", &["api/1", flags[0], flags[1]]), "");
    until("the service is registered again", is_registered).await;
}
