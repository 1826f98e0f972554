//! Which members have announced their departure, and so whom a stopping node can still wait for.

use core::net::SocketAddr;

use super::Members;
use crate::protocol::time::Wall;
use crate::wire::Message;

impl Members {
    pub(in crate::protocol) fn has_departed(&self, address: SocketAddr) -> bool {
        self.members.get(&address).is_some_and(|member| member.has_departed)
    }

    /// Whether any live member is staying in the cluster.
    pub(in crate::protocol) fn has_staying_live_member(&self) -> bool {
        self.members.values().any(|member| member.is_live() && !member.has_departed)
    }

    /// Whether any member may answer again. A DEAD member that has not announced its departure
    /// may only be partitioned.
    pub(in crate::protocol) fn may_hear_from_any(&self) -> bool {
        self.members.values().any(|member| !member.legacy && !member.has_departed)
    }

    /// Whether any member or removed member may still be running.
    pub(in crate::protocol) fn may_have_peers(&self) -> bool {
        self.members.values().any(|member| !member.legacy && !member.has_left())
            || self.remembered.may_be_running()
    }

    /// Whether this node has members, and all of them have announced their departure.
    pub(in crate::protocol) fn have_all_departed(&self) -> bool {
        !self.may_hear_from_any() && self.members.values().any(|member| member.has_departed)
    }

    /// Records an authentic leave message, unless it is from a previous run of the member.
    pub(in crate::protocol) fn set_departed(&mut self, message: &Message) {
        if let Some(member) = self.members.get_mut(&message.address)
            && member.identity.updated.0 <= message.updated
        {
            member.has_departed = true;
            member.left_run = Some(Wall(message.updated));
        }
    }
}
