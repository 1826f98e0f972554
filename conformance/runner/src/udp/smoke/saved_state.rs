//! Finds a node that reloads the entries of an earlier process.
//!
//! The test cases assume a node without such entries, and would blame them on unrelated rules.

use std::time::Duration;

use serde_json::json;

use super::{STEP_TIMEOUT, bind_peer, start_problem};
use crate::implementation::smoke_steps::{Problem, StepResult, Steps, Success};
use crate::implementation::{Launcher, NodeProcess, NodeSettings};
use crate::udp::{Timeout, UdpPeer};
use crate::verdict::CaseError;

/// The pause between two questions whether the peer has become a member.
const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The most SYNC requests that the search sends. The first response that has a saved entry ends it,
/// so only a node with very many entries of its own reaches this limit.
const MAX_REQUESTS: usize = 64;

/// Starts another process with the id and the port of the first one, and sends it no entry. An
/// entry of another writer must then come from elsewhere.
pub(super) fn check(launcher: &dyn Launcher, settings: NodeSettings, steps: &mut Steps<'_>) {
    let id = settings.id.clone();
    match start_again(launcher, settings) {
        Ok((peer, mut node)) => {
            steps.advise("a new process has no received entries", check_entries(&peer, &id));
            node.terminate(STEP_TIMEOUT);
        }
        Err(problem) => steps.advise("a second process starts", Err(problem)),
    }
}

fn start_again(
    launcher: &dyn Launcher,
    mut settings: NodeSettings,
) -> Result<(UdpPeer, Box<dyn NodeProcess>), Problem> {
    let peer = bind_peer(settings.listen)?;
    settings.seeds.fill(peer.address());
    settings.is_stopping = Default::default();

    let node = launcher.launch(&settings).map_err(|why| start_problem(why.to_string()))?;
    Ok((peer, node))
}

fn check_entries(peer: &UdpPeer, node_id: &str) -> StepResult {
    join(peer);
    match find_received_entry(peer, node_id) {
        Ok(None) => Ok(Success::seeing("none in its SYNC responses")),
        Ok(Some(entry)) => Err(Problem::new(
            format!("{entry}, which the suite has not sent to this process"),
            "a start without the saved entries of an earlier process, because they make test cases \
             of unrelated rules fail; turn persistence off, or give each process a new directory",
            "`mumbai-conformance spec troubleshooting`, section what the suite assumes",
        )),
        Err(error) => Err(Problem::new(
            format!("the suite could not read the entries of a second process: {error}"),
            "a node that responds to SYNC as the first process did",
            "`mumbai-conformance spec MGP1-SYN-002`",
        )),
    }
}

/// Waits until the peer is a verified member, because only such a member gets SYNC responses.
fn join(peer: &UdpPeer) {
    let timeout = Timeout::after(STEP_TIMEOUT);
    let is_responding = || {
        let prefix = peer.send_sync_request("", &json!({}));
        peer.wait_for_sync_response(&prefix, 0, JOIN_POLL_INTERVAL).is_some()
    };

    while !is_responding() && !timeout.is_over() {
        // A node without a seed probes the sender of this message.
        peer.send_probe("GOSSIP", json!({}));
    }
}

/// Describes an entry that the node holds and has not written itself, if there is one.
fn find_received_entry(peer: &UdpPeer, node_id: &str) -> Result<Option<String>, CaseError> {
    let mut prefixes = vec![String::new()];
    for _ in 0..MAX_REQUESTS {
        let Some(prefix) = prefixes.pop() else { break };
        let response = peer.fetch_sync_response(|| peer.send_sync_request(&prefix, &json!({})))?;

        let mut entries = response.get("data/localData").as_object().into_iter().flatten();
        if let Some((key, entry)) = entries.find(|(_, entry)| entry["sourceNode"] != node_id) {
            return Ok(Some(format!("the entry {key:?} of the writer {}", entry["sourceNode"])));
        }

        let more = response.get("data/more").as_str().unwrap_or_default();
        prefixes.extend(more.chars().map(|digit| format!("{prefix}{digit}")));
    }
    Ok(None)
}
