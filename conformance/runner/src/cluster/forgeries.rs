//! Forged datagrams for the nodes of a cluster.

use std::net::SocketAddr;

use serde_json::{Value, json};
use simulation::random::Stream;
use simulation::time::Micros;

use super::Cluster;
use crate::journal::unlisted;
use crate::spec::message::{entry, envelope};
use crate::verdict::CaseError;

/// The number of kinds of forged datagrams.
pub const FORGERIES: u32 = 8;

/// The greatest integer that a JSON number holds exactly.
const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;

/// Returns a forged datagram for one node of the cluster, and its UDP source. The *victim* is
/// another node, and an *arbitrary* number is an extreme one or the current time.
///
/// | `kind` | Claimed sender | Message |
/// |---|---|---|
/// | 0 | the attacker | GOSSIP with arbitrary heartbeats for all nodes |
/// | 1 | the attacker | GOSSIP with an entry |
/// | 2 | an invented address | GOSSIP with a `pingId`, and a heartbeat for that address |
/// | 3 | the victim's id at an invented address | PING |
/// | 4 | the victim with an arbitrary `updated` | empty GOSSIP |
/// | 5 | the victim | MEMBERSHIP |
/// | 6 | the victim with an arbitrary `updated` | PONG with fresh heartbeats for all nodes |
/// | 7 | the victim | like 0, with an arbitrary timestamp |
pub(crate) fn forgery(
    cluster: &Cluster<'_>,
    kind: u32,
    target: usize,
    random: &mut Stream,
) -> (SocketAddr, Vec<u8>) {
    let nodes = cluster.nodes();
    let victim = &nodes[random.other(nodes.len() as u32, target as u32) as usize];
    let attacker = SocketAddr::from(([10, 9, 0, 1], 9_100));
    let invented = SocketAddr::from(([10, 9, 1, 1], 1_024 + random.below(60_000) as u16));
    let wall = cluster.wall();
    let arbitrary = [0, 1, wall, MAX_SAFE_INTEGER][random.below(4) as usize];
    let heartbeats = |age: u64| {
        nodes.iter().map(|node| (node.address.to_string(), json!(age))).collect::<Value>()
    };
    let token = format!("{:016x}", random.bits());
    let victim_id = victim.id.as_str();

    let (address, id, updated) = match kind {
        0 | 1 => (attacker, "x", 0),
        2 => (invented, "x", 0),
        3 => (invented, victim_id, arbitrary),
        4 | 6 => (victim.address, victim_id, arbitrary),
        _ => (victim.address, victim_id, victim.updated),
    };

    let (name, data) = match kind {
        1 => ("GOSSIP", json!({"localData": {"key": entry(json!("forged"), wall, "x")}})),
        2 => ("GOSSIP", json!({"pingId": token, "heartbeats": {invented.to_string(): 1}})),
        3 => ("PING", json!({"pingId": token})),
        4 => ("GOSSIP", json!({})),
        5 => ("MEMBERSHIP", json!({})),
        6 => ("PONG", json!({"pingId": token, "heartbeats": heartbeats(1)})),
        _ => ("GOSSIP", json!({"heartbeats": heartbeats(arbitrary.max(1))})),
    };
    let timestamp = if kind == 7 { arbitrary } else { wall };
    let text = envelope(name, id, address, updated, timestamp, data).to_string();

    // Half of the UDP sources are forged, too.
    let source = if random.below(2) == 0 { address } else { attacker };
    (source, text.into_bytes())
}

/// Sends `count` forged datagrams to the nodes in turn, evenly distributed over `time`. `kind`
/// selects one of [`FORGERIES`]; `None` means all.
pub fn send_forgeries(
    cluster: &mut Cluster<'_>,
    kind: Option<u32>,
    count: usize,
    time: Micros,
) -> Result<(), CaseError> {
    let mut random = Stream::new(1, "send_forgeries");
    if count > 1 {
        cluster
            .log_text(format!("{count} forged datagrams reach the nodes in turn, within {time}"));
    }

    for number in 0..count {
        let target = number % cluster.nodes().len();
        let kind = kind.unwrap_or_else(|| random.below(FORGERIES));
        let (from, bytes) = forgery(cluster, kind, target, &mut random);
        let mut deliver = || cluster.deliver(from, target, &bytes);
        if count > 1 { unlisted(deliver) } else { deliver() }?;
        cluster.run_for(Micros(time.0 / count as u64))?;
    }
    Ok(())
}
