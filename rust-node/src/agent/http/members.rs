//! The members, this node included.

use std::net::SocketAddr;

use serde::Serialize;
use serde_json::Value;

use mumbai_gossip::{MemberStatus, Node, NodeError};

/// A member as `/members` lists it.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Member {
    id: String,
    address: SocketAddr,
    state: &'static str,
    /// Seconds since the last sign of life.
    silence: f64,
    metadata: Value,
    #[serde(rename = "self")]
    is_self: bool,
}

impl Member {
    fn peer(address: SocketAddr, status: MemberStatus) -> Self {
        Self {
            id: status.id,
            address,
            state: status.state.name(),
            silence: status.silence.as_secs_f64(),
            metadata: status.metadata.to_value(),
            is_self: false,
        }
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    /// The node itself.
    pub(super) async fn own(node: &Node) -> Result<Self, NodeError> {
        let status = node.status().await?;
        Ok(Self { is_self: true, ..Self::peer(status.address, status.own) })
    }
}

/// All members, ordered by address.
pub(super) async fn list(node: &Node, own: &Member) -> Result<Vec<Member>, NodeError> {
    let others = node.members().await?.into_iter();
    let others = others.map(|(address, status)| Member::peer(address, status));
    let mut members: Vec<_> = others.chain([own.clone()]).collect();
    members.sort_by_key(|member| member.address);
    Ok(members)
}
