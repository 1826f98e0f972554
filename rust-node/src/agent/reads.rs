//! Reads that neither wait nor fail while the node loads. The agent decides by itself what a miss
//! means at that time.

use std::sync::Arc;

use mumbai_gossip::wire::Entry;
use mumbai_gossip::{Node, NodeError};

impl Node {
    /// Like [`visible_entry`](Self::visible_entry), but does not wait for the load.
    pub(super) async fn entry_now(&self, key: &str) -> Result<Option<Arc<Entry>>, NodeError> {
        let key = key.to_owned();
        self.call(move |machine, _| machine.get(&key).cloned()).await
    }

    /// Like [`visible_entries`](Self::visible_entries), but does not wait for the load.
    pub(super) async fn entries_now(&self, prefix: &str) -> Result<Vec<Arc<Entry>>, NodeError> {
        let prefix = prefix.to_owned();
        self.call(move |machine, _| machine.entries(&prefix).cloned().collect()).await
    }
}
