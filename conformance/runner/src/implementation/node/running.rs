//! A node that is already running. The suite neither starts nor stops it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::ready::{identify, still_answers};
use super::{Exit, Launcher, NodeProcess, NodeSettings, NotLaunched, Timing};

/// The intervals of a node with the defaults of chapter 11, in milliseconds.
const GOSSIP_INTERVAL: u64 = 1_000;

/// Why cases that need another node are skipped.
const NEEDS_A_START: &str =
    "the case must start a node; give its command after `--` instead of --target";

/// The only node of an implementation.
#[derive(Debug, Clone)]
pub struct RunningNode {
    id: String,
    address: SocketAddr,
}

impl RunningNode {
    /// Finds the node that answers at `address`.
    ///
    /// # Errors
    /// What arrived instead, and what to try.
    pub fn find(address: SocketAddr) -> Result<Self, String> {
        Ok(Self { id: identify(address)?, address })
    }
}

impl Launcher for RunningNode {
    fn launch(&self, settings: &NodeSettings) -> Result<Box<dyn NodeProcess>, NotLaunched> {
        if settings.listen != self.address {
            return Err(NotLaunched::NotOffered(NEEDS_A_START.to_owned()));
        }
        if !still_answers(self.address) {
            return Err(NotLaunched::Failed(format!("{} no longer answers", self.address)));
        }
        Ok(Box::new(self.clone()))
    }

    fn timing(&self, _: &NodeSettings) -> Timing {
        Timing::scaled(GOSSIP_INTERVAL)
    }

    fn crashes(&self) -> Vec<Arc<Exit>> {
        match self.clone().unexpected_exit() {
            Some(how) => vec![Arc::new(Exit::presumed(self.address, self.id.clone(), how))],
            None => Vec::new(),
        }
    }

    fn running(&self) -> Option<(String, SocketAddr)> {
        Some((self.id.clone(), self.address))
    }
}

impl NodeProcess for RunningNode {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn is_running(&mut self) -> bool {
        still_answers(self.address)
    }

    fn terminate(&mut self, _: Duration) -> Option<i32> {
        None
    }

    fn kill(&mut self) {}

    fn log_tail(&self) -> String {
        "the node's output is not available with --target".to_owned()
    }
}
