//! The open connections, and which of them is closed when there are too many.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::task::JoinHandle;

use crate::agent::open_files;

/// Whether a connection has had a request, and whether one is in progress.
#[derive(Debug, Default)]
pub(super) struct Activity {
    has_requested: AtomicBool,
    is_busy: AtomicBool,
}

impl Activity {
    /// Records that a request's headers have arrived. The connection is busy until the returned
    /// guard is dropped.
    pub(super) fn begin(self: &Arc<Self>) -> Busy {
        self.has_requested.store(true, Ordering::Relaxed);
        self.is_busy.store(true, Ordering::Relaxed);
        Busy(Arc::clone(self))
    }

    pub(super) fn has_requested(&self) -> bool {
        self.has_requested.load(Ordering::Relaxed)
    }
}

/// A request that has no complete response yet.
#[derive(Debug)]
pub(super) struct Busy(Arc<Activity>);

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.is_busy.store(false, Ordering::Relaxed);
    }
}

#[derive(Debug)]
struct Connection {
    client: IpAddr,
    activity: Arc<Activity>,
    task: JoinHandle<()>,
}

/// The open connections, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Connections(Vec<Connection>);

impl Connections {
    /// Makes room for a new connection. Returns false if it must be refused.
    ///
    /// Idle connections are closed first, starting with the client that has the most connections. A
    /// busy connection is closed only in favor of a client that has fewer. So no client can lock
    /// out others, such as the probes of Kubernetes.
    pub(super) fn make_room(&mut self, client: IpAddr) -> bool {
        self.0.retain(|connection| !connection.task.is_finished());
        if self.0.len() < open_files::http_connections() {
            return true;
        }

        let mut counts = HashMap::from([(client, 0_usize)]);
        for connection in &self.0 {
            *counts.entry(connection.client).or_default() += 1;
        }
        let rank = |connection: &Connection| {
            let is_idle = !connection.activity.is_busy.load(Ordering::Relaxed);
            (is_idle, counts[&connection.client])
        };

        // `max_by_key` returns the last of equal elements, which here is the oldest connection.
        let newest_first = self.0.iter().map(rank).enumerate().rev();
        let Some((index, (is_idle, count))) = newest_first.max_by_key(|(_, rank)| *rank) else {
            return true;
        };

        let gives_way = is_idle || count > counts[&client] + 1;
        if gives_way {
            self.0.remove(index).task.abort();
        }
        gives_way
    }

    pub(super) fn add(&mut self, client: IpAddr, activity: Arc<Activity>, task: JoinHandle<()>) {
        self.0.push(Connection { client, activity, task });
    }

    /// Waits until all connections are closed.
    pub(super) async fn ended(self) {
        for connection in self.0 {
            // An error means that the task was aborted, which also closes its connection.
            let _ = connection.task.await;
        }
    }
}
