//! The entries from which services are listed: those that the node shows, plus the registrations
//! that it hides only because this agent is isolated.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;

use super::isolation::{Connectivity, Peer, Timeouts};
use mumbai_gossip::wire::Entry;
use mumbai_gossip::{Event, Node, NodeError, Subscription};

/// The longest time between two updates of the tracker.
const TICK: Duration = Duration::from_millis(250);
/// Events that can queue up between two updates. A full store can be hidden all at once.
const MAX_EVENTS: usize = 1 << 18;

type Entries = BTreeMap<String, Arc<Entry>>;

/// What the agent currently believes about its isolation.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Isolation {
    pub(crate) is_cut_off: bool,
    /// Hidden registrations that are still listed as services.
    pub(crate) retained: Entries,
}

/// A handle to the directory. Each clone waits for changes on its own.
#[derive(Debug, Clone)]
pub(crate) struct Directory {
    node: Arc<Node>,
    isolation: watch::Receiver<Arc<Isolation>>,
    updates: mpsc::Sender<oneshot::Sender<()>>,
}

impl Directory {
    /// Starts tracking the node's peers on the caller's runtime.
    pub(crate) fn start(node: Arc<Node>, timeouts: Timeouts) -> Self {
        let (published, isolation) = watch::channel(Arc::default());
        let (updates, requests) = mpsc::channel(64);
        let tracker = Tracker {
            events: node.subscribe().limit(MAX_EVENTS),
            node: Arc::clone(&node),
            timeouts,
            connectivity: Connectivity::Connected,
            removed: BTreeMap::new(),
            published,
        };
        tokio::spawn(tracker.run(requests));
        Self { node, isolation, updates }
    }

    pub(crate) async fn is_loaded(&self) -> Result<bool, NodeError> {
        self.node.is_loaded().await
    }

    /// The visible and retained entries whose keys start with `prefix`, ordered by key.
    pub(crate) async fn entries(&self, prefix: &str) -> Result<Vec<Arc<Entry>>, NodeError> {
        // An entry can move between the node and the tracker at any moment. Reading the tracker
        // both before and after the node catches a move in either direction.
        let before = Arc::clone(&self.isolation.borrow());
        let visible = self.node.visible_entries(prefix).await?;
        let after = self.isolation().await?;
        if before.retained.is_empty() && after.retained.is_empty() {
            return Ok(visible);
        }
        let retained = before.retained.values().chain(after.retained.values());
        let all = retained.filter(|entry| entry.key.starts_with(prefix)).chain(&visible);
        let by_key: BTreeMap<_, _> = all.map(|entry| (&entry.key, entry)).collect();
        Ok(by_key.into_values().cloned().collect())
    }

    /// The isolation state, taking into account everything that the node has reported so far.
    pub(crate) async fn isolation(&self) -> Result<Arc<Isolation>, NodeError> {
        let (updated, wait) = oneshot::channel();
        self.updates.send(updated).await.map_err(|_| NodeError::Stopped)?;
        wait.await.map_err(|_| NodeError::Stopped)?;
        Ok(Arc::clone(&self.isolation.borrow()))
    }

    /// Waits until the isolation state changes.
    pub(crate) async fn changed(&mut self) -> Result<(), NodeError> {
        self.isolation.changed().await.map_err(|_| NodeError::Stopped)
    }
}

/// The task that follows the node's events.
struct Tracker {
    node: Arc<Node>,
    events: Subscription<Event>,
    timeouts: Timeouts,
    connectivity: Connectivity,
    /// Registrations that readers stopped seeing recently or during an outage, and since when.
    removed: BTreeMap<String, (Arc<Entry>, Instant)>,
    published: watch::Sender<Arc<Isolation>>,
}

impl Tracker {
    /// Runs until the node stops or every handle is dropped.
    async fn run(mut self, mut requests: mpsc::Receiver<oneshot::Sender<()>>) -> Option<()> {
        let mut next_tick = Instant::now();
        loop {
            let pause = next_tick.saturating_duration_since(Instant::now());
            let request = match timeout(pause, requests.recv()).await {
                Ok(request) => Some(request?),
                Err(_) => None,
            };
            let now = Instant::now();
            let has_news = self.take_events(now);
            let is_tick = next_tick <= now;
            if is_tick {
                next_tick = now + TICK;
                self.forget_old_removals(now);
            }
            let has_timer = !matches!(self.connectivity, Connectivity::Connected);
            if has_news || is_tick && has_timer {
                self.update(now, has_news).await.ok()?;
            }
            if let Some(updated) = request {
                // The caller may have gone away.
                let _ = updated.send(());
            }
        }
    }

    /// Applies the queued events. Returns whether any of them can affect the isolation state.
    fn take_events(&mut self, now: Instant) -> bool {
        let mut has_news = false;
        while let Some(Some(event)) = self.events.next().now_or_never() {
            has_news |= match event {
                Ok(Event::Entry { key, before: Some(entry), after: None }) if entry.registered => {
                    self.removed.insert(key, (entry, now));
                    true
                }
                Ok(Event::Entry { key, .. }) => self.removed.remove(&key).is_some(),
                Ok(Event::Member(_)) | Err(_) => true,
                Ok(_) => false,
            };
        }
        has_news
    }

    fn forget_old_removals(&mut self, now: Instant) {
        if self.connectivity.outage().is_none() {
            self.removed.retain(|_, (_, since)| now - *since <= self.timeouts.together);
        }
    }

    async fn update(&mut self, now: Instant, has_news: bool) -> Result<(), NodeError> {
        let peers = self.peers().await?;
        let before = mem::replace(&mut self.connectivity, Connectivity::Connected);
        let (kind, was_cut_off) = (mem::discriminant(&before), before.is_cut_off());
        self.connectivity = before.next(&peers, now, self.timeouts);
        let has_changed = kind != mem::discriminant(&self.connectivity);
        if has_changed {
            self.log(was_cut_off);
        }
        // A deletion of a hidden key causes no event, and deletions arrive as soon as a peer does.
        let is_recovering = matches!(self.connectivity, Connectivity::Recovering { .. });
        if has_news || has_changed || is_recovering {
            let retained = self.retained().await?;
            let isolation = Isolation { is_cut_off: self.connectivity.is_cut_off(), retained };
            if **self.published.borrow() != isolation {
                self.published.send_replace(Arc::new(isolation));
            }
        }
        Ok(())
    }

    async fn peers(&self) -> Result<Vec<Peer>, NodeError> {
        let members = self.node.members().await?;
        let departed = self.node.departed_members().await?;
        let peers = members.into_iter().map(|(address, member)| Peer {
            id: member.id,
            state: member.state,
            silence: member.silence,
            has_departed: departed.contains(&address),
        });
        Ok(peers.collect())
    }

    /// The removed registrations of the lost peers, except for those that were deleted.
    async fn retained(&self) -> Result<Entries, NodeError> {
        let mut retained = Entries::new();
        let Some(outage) = self.connectivity.outage() else { return Ok(retained) };
        for (key, (entry, _)) in &self.removed {
            // A key that has just become visible again has its event still in the queue.
            if outage.peers.contains(&entry.source_node)
                && (self.node.is_hidden(key).await?
                    || self.node.visible_entry(key).await?.is_some())
            {
                retained.insert(key.clone(), Arc::clone(entry));
            }
        }
        Ok(retained)
    }

    fn log(&self, was_cut_off: bool) {
        match &self.connectivity {
            Connectivity::Isolated(outage) => tracing::warn!(
                "this node is isolated: it lost all {} peers at once; keeping their services in \
                 DNS, /targets and follow for up to {} s; check this host's network",
                outage.peers.len(),
                self.timeouts.retention.as_secs()
            ),
            Connectivity::Expired => tracing::warn!(
                "this node is isolated and --isolation-timeout has passed: dropping the services \
                 of its peers; check this host's network"
            ),
            _ if was_cut_off => tracing::info!("this node is no longer isolated"),
            _ => {}
        }
    }
}
