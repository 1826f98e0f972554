//! Ends attempts whose result is of no use anymore, because other cases have failed.

use std::sync::OnceLock;

use crate::oracle::{self, sealed};

/// The attempts that a failure holds back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    All,
    /// Attempts that read the node's state with a SYNC request.
    SyncRequests,
    /// Attempts that send the node an entry.
    Entries,
}

/// The first reason for each [`Scope`].
#[derive(Default)]
pub(crate) struct Blockers([OnceLock<String>; 3]);

impl Blockers {
    pub(crate) fn add(&self, scope: Scope, reason: String) {
        self.0[scope as usize].get_or_init(|| reason);
    }

    pub(crate) fn of(&self, scope: Scope) -> Option<&String> {
        self.0[scope as usize].get()
    }

    /// Returns why an attempt that sends this datagram is held back.
    pub(super) fn of_input(&self, datagram: &[u8]) -> Option<&String> {
        let requests = self.of(Scope::SyncRequests);
        let entries = self.of(Scope::Entries);
        if requests.is_none() && entries.is_none() {
            return None;
        }

        let decoded = oracle::decode(&sealed::readable(datagram));
        let data = &decoded.message()?["data"];
        let has_entries = data["localData"].as_object().is_some_and(|sent| !sent.is_empty());
        if decoded.kind().is_sync_request() && requests.is_some() {
            requests
        } else if has_entries {
            entries
        } else {
            None
        }
    }
}
