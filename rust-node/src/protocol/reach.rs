//! Warnings about what keeps nodes apart: networks that lose datagrams, a full member list, and a
//! full store.

use std::net::SocketAddr;

use super::Config;

/// How many `gossipInterval` a node waits for others to accept it, and for their entries.
const PATIENCE: u64 = 30;
/// The time between two warnings of one kind, in milliseconds: about this node, about others, and
/// about the member list and the store, which stay full.
const PAUSES: [u64; 4] = [60_000, 60_000, 600_000, 600_000];

/// Whether others accept this node, and what to tell its operator.
#[derive(Debug)]
pub(super) struct Reach {
    address: SocketAddr,
    patience: u64,
    /// When this node last had no live member.
    alone: u64,
    /// When a member last answered as to a member, or there was none.
    accepted: u64,
    /// When the next warning of each kind is due.
    due: [u64; 4],
    max_members: u64,
    max_entries: u64,
    warnings: Vec<String>,
}

impl Reach {
    pub(super) fn new(config: &Config, now: u64) -> Self {
        Self {
            address: config.address,
            patience: PATIENCE.saturating_mul(config.parameters.gossip_interval),
            alone: now,
            accepted: now,
            due: [0; 4],
            max_members: config.parameters.max_members,
            max_entries: config.parameters.max_entries,
            warnings: Vec::new(),
        }
    }

    /// A member has accepted this node.
    pub(super) fn accepted(&mut self, now: u64) {
        self.accepted = now;
    }

    /// This node was paused.
    pub(super) fn postpone(&mut self, pause: u64) {
        self.alone += pause;
        self.accepted += pause;
    }

    /// The entries of a member are ignored: it uses an earlier release and sends from another
    /// address than its own.
    pub(super) fn misplaced(&mut self, id: &str, own: SocketAddr, from: SocketAddr, now: u64) {
        let text = || {
            format!(
                "ignored the entries of {id}, because they come from {from} and not from {own}: \
                 update that node"
            )
        };
        self.warn(1, text, now);
    }

    /// A node answered, but there is no room for it (MGP1-LIV-007).
    pub(super) fn refused(&mut self, id: &str, address: SocketAddr, now: u64) {
        let max = self.max_members;
        let text = || {
            format!(
                "the member list is full with {max} members, so {id} at {address} was refused: \
                 start all nodes with a larger --max-members"
            )
        };
        self.warn(2, text, now);
    }

    /// No new key fits into the store (MGP1-STO-011).
    pub(super) fn full(&mut self, now: u64) {
        let max = self.max_entries;
        let text = || {
            format!(
                "the store is full with {max} entries, so new keys are refused: delete some, or \
                 start all nodes with a larger --max-entries"
            )
        };
        self.warn(3, text, now);
    }

    pub(super) fn check(&mut self, has_members: bool, is_synchronized: bool, now: u64) {
        if !has_members {
            (self.alone, self.accepted) = (now, now);
        }
        let address = self.address;
        if now.saturating_sub(self.accepted) >= self.patience {
            let text = || {
                format!(
                    "the other nodes ignore this one, because they cannot reach it at {address}: \
                     check --advertise, port mappings and firewalls; if they can, update them or \
                     raise their --max-members"
                )
            };
            self.warn(0, text, now);
        } else if !is_synchronized && now.saturating_sub(self.alone) >= self.patience {
            let text = "the entries of the cluster do not arrive: the network may lose large \
                        datagrams; start all nodes with --max-packet-size 1150";
            self.warn(0, || text.to_owned(), now);
        }
    }

    fn warn(&mut self, kind: usize, text: impl FnOnce() -> String, now: u64) {
        if now >= self.due[kind] {
            self.due[kind] = now + PAUSES[kind];
            self.warnings.push(text());
        }
    }

    pub(super) fn take(&mut self) -> Vec<String> {
        std::mem::take(&mut self.warnings)
    }
}
