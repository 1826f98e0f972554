//! Keeps the catalog in step with the node.
//!
//! The node's events report the changes of visible entries. A *survey* asks the node for the rest:
//! the member list, and the tombstones, notes and hidden registrations in its store.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{self, Discriminant};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use futures_util::FutureExt;

use super::catalog::Catalog;
use super::note_index::NoteIndex;
use super::notes::{FEW_FAILURES, MAX_FAILURES, Note};
use super::partition::{Connectivity, Peer, Timeouts};
use super::remains::Remains;
use super::retirement::Returns;
use crate::cli::terminal::one_line;
use mumbai_gossip::protocol::Machine;
use mumbai_gossip::{Diagnostics, Event, Missed, Node, NodeError, State, Subscription};
use mumbai_gossip_proto::internal::StoreChange;

/// The longest time between two surveys. Timeouts and changes to hidden keys cause no event.
const SURVEY: Duration = Duration::from_secs(1);
/// The time between two searches for instances to forget.
const CLEANUP: Duration = Duration::from_secs(10);
/// How often a survey is repeated if the node changes while it runs.
const MAX_SURVEYS: usize = 3;
/// Events that can queue up between two updates. A full store can be hidden all at once.
const MAX_EVENTS: usize = 1 << 18;
/// The number of changed instances that are logged in one `CLEANUP` interval.
const MAX_LOG_LINES: usize = 100;

/// The agent's own condition.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Condition {
    /// The agent has lost most of its peers at once, or they do not hear it.
    pub(crate) is_partitioned: bool,
    /// The agent is partitioned, and hears no peer at all.
    pub(crate) is_isolated: bool,
    /// A live peer has this agent's id.
    pub(crate) has_id_conflict: bool,
    /// That peer started first, so it deletes this agent's registrations.
    pub(crate) has_lost_id: bool,
    pub(crate) one_way_peers: usize,
    pub(crate) failed_saves: u64,
    pub(crate) unsaved_age: Duration,
}

/// What the tracker must ask the node for, because the node's events do not carry it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    Nothing,
    /// The member list, and changes to tombstones and hidden registrations.
    Survey,
    /// The visible entries as well.
    Reload,
}

#[derive(Debug)]
pub(super) struct Tracker {
    node: Arc<Node>,
    pub(super) id: String,
    /// The IP address that the node advertises.
    ip: IpAddr,
    events: Subscription<Event>,
    timeouts: Timeouts,
    pub(super) catalog: Catalog,
    notes: NoteIndex,
    returns: Returns,
    connectivity: Connectivity,
    pub(super) condition: Condition,
    need: Need,
    is_loaded: bool,
    next_survey: Instant,
    next_cleanup: Instant,
    /// The number of instances that have changed since the last cleanup.
    changes: usize,
}

impl Tracker {
    pub(super) fn new(node: Arc<Node>, id: &str, ip: IpAddr, timeouts: Timeouts) -> Self {
        Self {
            events: node.subscribe().limit(MAX_EVENTS),
            node,
            id: id.to_owned(),
            ip,
            timeouts,
            catalog: Catalog::new(id),
            notes: NoteIndex::default(),
            returns: Returns::default(),
            connectivity: Connectivity::Connected,
            condition: Condition::default(),
            need: Need::Reload,
            is_loaded: false,
            next_survey: Instant::now(),
            next_cleanup: Instant::now() + CLEANUP,
            changes: 0,
        }
    }

    pub(super) fn require(&mut self, need: Need) {
        self.need = self.need.max(need);
    }

    /// Dropping this future would lose changes, because the node reports each only once.
    pub(super) async fn update(&mut self) -> Result<(), NodeError> {
        let now = Instant::now();
        let was_loaded = self.is_loaded;
        // The first query after the initial sync must see all that the sync has brought.
        if self.next_survey <= now || !was_loaded {
            self.require(Need::Survey);
        }

        self.take_events();
        for _ in 0..MAX_SURVEYS {
            if self.need == Need::Nothing {
                break;
            }
            if self.need == Need::Reload {
                self.catalog.reload(&self.node.entries_now("").await?);
            }
            self.survey().await?;
            self.need = Need::Nothing;
            self.next_survey = now + SURVEY;
            self.take_events();
        }

        for key in self.catalog.evaluate(unix_seconds(), was_loaded) {
            self.log_instance(&key);
        }
        if self.next_cleanup <= now {
            self.next_cleanup = now + CLEANUP;
            self.clean_up();
        }
        Ok(())
    }

    /// Forgets old instances, and reports how many changes were not logged since the last call.
    fn clean_up(&mut self) {
        self.catalog.forget(unix_seconds());

        let more = mem::take(&mut self.changes).saturating_sub(MAX_LOG_LINES);
        if more > 0 {
            tracing::info!("{more} more instances changed; see `mumbai-gossip services`");
        }
    }

    /// Whether a failure of the instance at `key` may get a new note.
    pub(super) fn has_room_for_note(&self, key: &str) -> bool {
        self.notes.has_room(key)
    }

    fn apply_journal(&mut self, journal: Vec<StoreChange>) {
        let before = self.notes.failure_count;
        for change in journal {
            match self.notes.apply(&change) {
                Some(key) => self.catalog.question(key),
                None => self.catalog.notice(&change.entry),
            }
        }

        let reached = |limit| before < limit && self.notes.failure_count >= limit;
        let advice = "delete the keys of short-lived instances before they expire";
        if reached(MAX_FAILURES) {
            tracing::warn!(
                "{MAX_FAILURES} failures were noted within a day, so further failed instances show \
                 as deregistered; {advice}"
            );
        } else if reached(MAX_FAILURES / 2) {
            tracing::warn!(
                "{} failures were noted within a day, so further failed instances show as \
                 deregistered if their service has had {FEW_FAILURES} failures; {advice}",
                MAX_FAILURES / 2
            );
        }
    }

    fn take_events(&mut self) {
        // Without `unconstrained`, Tokio could end the loop before the queue is empty.
        while let Some(Some(event)) = tokio::task::unconstrained(self.events.next()).now_or_never()
        {
            let needs_survey = match &event {
                Ok(Event::Entry { after: Some(entry), .. }) => self.catalog.show(entry),
                Ok(Event::Entry { key, .. }) => self.catalog.remove(key),
                Ok(_) => true,
                Err(Missed(_)) => {
                    self.require(Need::Reload);
                    continue;
                }
            };
            if needs_survey {
                self.require(Need::Survey);
            }
        }
    }

    async fn survey(&mut self) -> Result<(), NodeError> {
        let is_loaded = self.node.is_loaded().await?;
        let diagnostics = self.node.diagnostics().await?;
        let ip = self.ip;
        let timeouts = self.timeouts;
        let read = self.node.call(move |machine, now| {
            // Advance the clock first, so that the silences are current.
            machine.tick(now);
            (Peer::list(machine, ip, timeouts), machine.take_changes(), machine.started())
        });
        let (mut peers, journal, started) = read.await?;
        self.apply_journal(journal);
        self.is_loaded = is_loaded;

        // An agent that is cut off cannot tell on which side of a link the fault is.
        if self.connectivity.is_cut_off() {
            for peer in &mut peers {
                peer.is_one_way = false;
            }
        }

        let previous_state = mem::discriminant(&self.connectivity);
        self.follow_replacements(&peers, started).await?;
        let retired = self.follow_retirements(&peers).await?;
        self.follow_connectivity(&peers, &retired).await?;
        self.update_condition(&peers, &diagnostics, previous_state);

        self.catalog.set_peers(&peers, self.connectivity.outage(), unix_seconds());
        self.catalog.set_retired(retired);
        let questions = self.notes.questions(self.catalog.take_questions());
        let remains = self.node.call(|machine, _| Remains::read(machine, questions)).await?;
        self.catalog.explain_absences(&remains);
        Ok(())
    }

    /// Updates the condition. Logs the connectivity if it has left `previous_state`, or if this
    /// agent has become isolated.
    fn update_condition(
        &mut self,
        peers: &[Peer],
        diagnostics: &Diagnostics,
        previous_state: Discriminant<Connectivity>,
    ) {
        let is_partitioned = self.connectivity.is_cut_off();
        let has_id_conflict =
            peers.iter().any(|peer| peer.id == self.id && peer.state != State::Dead);
        let condition = Condition {
            is_partitioned,
            is_isolated: is_partitioned && peers.iter().all(|peer| peer.state != State::Alive),
            has_id_conflict,
            has_lost_id: !diagnostics.holds_id,
            one_way_peers: peers.iter().filter(|peer| peer.is_one_way).count(),
            failed_saves: diagnostics.failed_saves,
            unsaved_age: diagnostics.unsaved_age,
        };
        let before = mem::replace(&mut self.condition, condition);

        let has_become_isolated = condition.is_isolated && !before.is_isolated;
        if previous_state != mem::discriminant(&self.connectivity) || has_become_isolated {
            let is_mute = peers.iter().any(|peer| peer.is_unreached);
            self.log_connectivity(before.is_partitioned, is_mute);
        }
    }

    /// Notes each run that has taken the id of a retired host, including this agent's own run.
    async fn follow_replacements(
        &mut self,
        peers: &[Peer],
        own_start: u64,
    ) -> Result<(), NodeError> {
        let live = peers.iter().filter(|peer| peer.state != State::Dead);
        let runs = live.map(|peer| (&peer.id, peer.started));
        for (host, started) in runs.chain([(&self.id, own_start)]) {
            // A starting agent may still lack the note that cancels a retirement.
            if !self.is_loaded {
                continue;
            }

            let is_news = self.notes.record_replacement(host, started);
            if is_news {
                let host = host.clone();
                let write = move |machine: &mut Machine, now| {
                    Note::Replaced { host: &host, started }.write(machine, now);
                };
                self.node.call(write).await?;
            }
        }

        self.catalog.set_replaced(&self.notes.replaced);
        Ok(())
    }

    /// Cancels the retirement of each host that is not gone, and returns the other retired hosts.
    async fn follow_retirements(&mut self, peers: &[Peer]) -> Result<BTreeSet<String>, NodeError> {
        let mut retired = self.notes.retired_hosts();
        // A host that a starting agent has yet to meet is not absent.
        if self.is_loaded {
            for (host, retired_at) in self.returns.find(&retired, peers, unix_seconds() * 1_000) {
                tracing::info!("{host} is a live member, so it is no longer retired");
                retired.remove(&host);
                let write = move |machine: &mut Machine, now| {
                    Note::Returned { host: &host, retired_at }.write(machine, now);
                };
                self.node.call(write).await?;
            }
        }
        Ok(retired.into_keys().collect())
    }

    /// Updates the connectivity, and notes its changes for agents that start during a partition.
    async fn follow_connectivity(
        &mut self,
        peers: &[Peer],
        retired: &BTreeSet<String>,
    ) -> Result<(), NodeError> {
        // A retired host that has fallen silent is not part of an outage.
        let counts = |peer: &&Peer| peer.state == State::Alive || !retired.contains(&peer.id);
        let peers = &peers.iter().filter(counts).cloned().collect::<Vec<_>>();
        let is_gone = |id: &str| retired.contains(id) && peers.iter().all(|peer| peer.id != id);
        self.connectivity.forget(is_gone);

        let now = Instant::now();
        let timeouts = self.timeouts;

        // The hosts that agents have noted as lost, and how long ago.
        let mut noted = BTreeMap::new();
        for (id, lost_at) in self.notes.lost_hosts() {
            let age = Duration::from_secs(unix_seconds().saturating_sub(lost_at / 1_000));
            if !retired.contains(id) && id != self.id && age < timeouts.retention {
                noted.insert(id, age);
            }
        }

        let lost_before = self.lost_peers();
        let was_connected = self.is_connected();
        self.connectivity.adopt(&noted, peers, now, timeouts);
        self.connectivity = mem::take(&mut self.connectivity).next(peers, now, timeouts);

        let mut lost = &self.lost_peers() - &lost_before;
        lost.retain(|id| !noted.contains_key(id.as_str()));
        let has_healed = !was_connected && self.is_connected();
        if has_healed || !lost.is_empty() {
            let write = self.node.call(move |machine, now| {
                for id in &lost {
                    Note::Lost(id).write(machine, now);
                }
                if has_healed {
                    Note::Healed.write(machine, now);
                }
            });
            write.await?;
        }
        Ok(())
    }

    fn is_connected(&self) -> bool {
        matches!(self.connectivity, Connectivity::Connected)
    }

    fn lost_peers(&self) -> BTreeSet<String> {
        self.connectivity.outage().iter().flat_map(|outage| outage.peers.keys()).cloned().collect()
    }

    fn log_instance(&mut self, key: &str) {
        let instance = self.catalog.instance(key, unix_seconds());
        // Registrations without an address can be short-lived data, such as sessions.
        if let Some(instance) = instance.filter(|instance| instance.address.is_some()) {
            self.changes += 1;
            if self.changes <= MAX_LOG_LINES {
                tracing::info!(served = instance.served, "{}", one_line(&instance.summary()));
            }
        }
    }

    fn log_connectivity(&self, was_partitioned: bool, is_mute: bool) {
        let seconds = self.timeouts.retention.as_secs();
        match &self.connectivity {
            Connectivity::Partitioned(_) if is_mute => tracing::warn!(
                "this node is partitioned: most peers receive nothing from it; keeping their \
                 services for up to {seconds} s; check the firewall rules for outgoing gossip"
            ),
            Connectivity::Partitioned(outage) if self.condition.is_isolated => tracing::warn!(
                "this node is isolated: it lost all {} peers at once; keeping their services in \
                 DNS, /targets and follow for up to {seconds} s; check this host's network",
                outage.peers.len(),
            ),
            Connectivity::Partitioned(outage) => tracing::warn!(
                "this node is partitioned: it lost {} peers at once; keeping the services that \
                 only they have for up to {seconds} s; check the network",
                outage.peers.len(),
            ),
            Connectivity::Expired(_) => tracing::warn!(
                "this node is cut off and --isolation-timeout has passed: dropping the services \
                 of its lost peers; check the network"
            ),
            _ if was_partitioned => tracing::info!("this node is no longer cut off"),
            _ => {}
        }
    }
}

pub(super) fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
