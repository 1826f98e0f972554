//! Shares the catalog between the servers, and makes the writes that depend on it.
//!
//! The catalog is *current* once it has applied the node's events. Notes and hidden keys cause no
//! events, so their latest changes are certain to be there only once it is also *surveyed*.
//!
//! An instance is *missing* if it has lost its key although nobody stopped it. A key is *in
//! maintenance* while it has a permanent value without an address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, OwnedMutexGuard};

use super::catalog::{MemberHost, Overrides};
use super::instance::{Instance, Retirement};
use super::notes::{self, Cause, Failure, Note};
use super::partition::Timeouts;
use super::tracker::{Condition, Need, Tracker, unix_seconds};
use super::{Address, CheckStatus};
use mumbai_gossip::protocol::{Machine, Now};
use mumbai_gossip::wire::{Entry, Reason};
use mumbai_gossip::{Node, NodeError};

/// The longest time for which the node's events wait.
const TICK: Duration = Duration::from_millis(250);

/// What a forced deletion does to a key that is in maintenance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Maintenance {
    Keep,
    End,
}

/// A handle to the catalog. Each query first applies everything that the node has reported.
#[derive(Debug, Clone)]
pub(crate) struct Directory {
    node: Arc<Node>,
    tracker: Arc<Mutex<Tracker>>,
    /// The crashes of instances in maintenance. The deletion that ends a maintenance would cancel a
    /// note, so the note is written afterward.
    deferred: Arc<Mutex<BTreeMap<String, Failure>>>,
}

impl Directory {
    /// Starts following the node on the caller's runtime.
    pub(crate) fn start(node: Arc<Node>, id: &str, ip: IpAddr, timeouts: Timeouts) -> Self {
        let tracker = Tracker::new(Arc::clone(&node), id, ip, timeouts);
        let directory =
            Self { node, tracker: Arc::new(Mutex::new(tracker)), deferred: Arc::default() };

        tokio::spawn(directory.clone().keep_current());
        directory
    }

    /// Runs until an update fails, as it does once the node has stopped.
    async fn keep_current(self) -> Result<(), NodeError> {
        loop {
            self.note_deferred_failures().await?;
            drop(self.current().await?);
            tokio::time::sleep(TICK).await;
        }
    }

    async fn current(&self) -> Result<OwnedMutexGuard<Tracker>, NodeError> {
        let mut tracker = Arc::clone(&self.tracker).lock_owned().await;
        // The update has its own task, because it must finish even if the caller is canceled.
        let update = tokio::spawn(async move { tracker.update().await.map(|()| tracker) });
        update.await.map_err(|_| NodeError::Stopped)?
    }

    /// Whether the node is ready. The node responds only after it has published the events of
    /// earlier writes, so a query that follows this call sees those writes.
    pub(crate) async fn is_loaded(&self) -> Result<bool, NodeError> {
        self.node.is_loaded().await
    }

    /// The entries of the served instances whose keys start with `prefix`, ordered by key.
    pub(crate) async fn served(&self, prefix: &str) -> Result<Vec<Arc<Entry>>, NodeError> {
        Ok(self.current().await?.catalog.served(prefix))
    }

    /// The addresses of the served instances whose keys are `path` or lie below it.
    pub(crate) async fn addresses(&self, path: &str) -> Result<Vec<Address>, NodeError> {
        Ok(self.current().await?.catalog.addresses(path))
    }

    pub(crate) async fn overrides(&self, prefix: &str) -> Result<Overrides, NodeError> {
        Ok(self.current().await?.catalog.overrides(prefix))
    }

    pub(crate) async fn instances(&self, prefix: &str) -> Result<Vec<Instance>, NodeError> {
        let tracker = self.current().await?;
        let mut instances = tracker.catalog.instances(prefix, unix_seconds());

        if tracker.condition.is_partitioned {
            for own in instances.iter_mut().filter(|instance| instance.host == tracker.id) {
                own.detail += if own.detail.is_empty() { "" } else { "; " };
                own.detail += "this agent is cut off, so most peers do not know this state";
            }
        }
        Ok(instances)
    }

    /// Says why a key has no visible entry, if it ever had one.
    pub(crate) async fn explain(&self, key: &str) -> Result<Option<String>, NodeError> {
        let wanted = key.to_owned();
        let stored =
            self.node.call(move |machine, _| machine.stored_entry(&wanted).cloned()).await?;
        let now = unix_seconds();
        let instance = self.current().await?.catalog.instance(key, now);

        let deletion = stored.filter(|entry| entry.deleted).map(|tombstone| {
            let deleted_at = Duration::from_millis(tombstone.timestamp).as_secs();
            let age = super::duration_text(now.saturating_sub(deleted_at));
            format!("{} deleted it {age} ago", tombstone.source_node)
        });
        Ok(instance.map(|instance| instance.summary()).or(deletion))
    }

    pub(crate) async fn condition(&self) -> Result<Condition, NodeError> {
        Ok(self.current().await?.condition)
    }

    /// Says why a key is missing, if its instance is failing or unreachable.
    pub(crate) async fn explain_outage(&self, key: &str) -> Result<Option<String>, NodeError> {
        let catalog = &self.current().await?.catalog;
        if !catalog.is_missing(key) {
            return Ok(None);
        }
        Ok(catalog.instance(key, unix_seconds()).map(|instance| instance.summary()))
    }

    /// Makes a write unless the key is in maintenance. Returns whether it did. A client cannot do
    /// this by itself, because maintenance could begin between its read and its write.
    pub(crate) async fn unless_in_maintenance(
        &self,
        key: String,
        write: impl FnOnce(&mut Machine, Now, &str) -> Result<(), Reason> + Send + 'static,
    ) -> Result<bool, NodeError> {
        let guarded = self.node.write(move |machine, now| {
            if is_in_maintenance(machine, &key) {
                return Ok(false);
            }
            write(machine, now, &key).map(|()| true)
        });
        guarded.await
    }

    /// Deletes a key, if it exists, and tells all agents that its instance has failed. A failure
    /// does not end maintenance.
    pub(crate) async fn fail(&self, key: String, failure: Failure) -> Result<(), NodeError> {
        let has_room = self.tracker.lock().await.has_room_for_note(&key);
        let own_id = self.tracker.lock().await.id.clone();

        let fail = self.unless_in_maintenance(key, move |machine, now, key| {
            notes::record_failure(machine, &own_id, now, key, failure, has_room);
            Ok(())
        });
        fail.await.map(drop)
    }

    /// Takes the report that an instance with an address has failed, or else has stopped, if a value
    /// without an address has replaced the instance. Returns whether that is so.
    pub(crate) async fn defer_if_in_maintenance(
        &self,
        key: &str,
        failure: Option<&Failure>,
    ) -> Result<bool, NodeError> {
        let mut deferred = self.deferred.lock().await;
        let entry = self.node.entry_now(key).await?;
        let is_in_maintenance =
            entry.is_some_and(|entry| Address::of(&entry.value.to_value()).is_none());

        // A service whose check fails is still running, and repeats its report by itself.
        match failure.filter(|failure| is_in_maintenance && failure.cause != Cause::Check) {
            Some(crash) => deferred.insert(key.to_owned(), crash.clone()),
            None => deferred.remove(key),
        };
        Ok(is_in_maintenance)
    }

    /// Notes the crashes whose maintenance has ended, unless the key has a new instance.
    async fn note_deferred_failures(&self) -> Result<(), NodeError> {
        let mut deferred = self.deferred.lock().await;
        for (key, failure) in deferred.clone() {
            let has_room = self.tracker.lock().await.has_room_for_note(&key);
            let own_id = self.tracker.lock().await.id.clone();

            let ended = self.node.call(move |machine, now| {
                match machine.get(&key) {
                    Some(entry) if Address::of(&entry.value.to_value()).is_none() => return None,
                    Some(_) => {}
                    None => notes::record_failure(machine, &own_id, now, &key, failure, has_room),
                }
                Some(key)
            });
            if let Some(key) = ended.await? {
                deferred.remove(&key);
            }
        }
        Ok(())
    }

    /// Deletes a registration that was not renewed, unless somebody has replaced it.
    pub(crate) async fn expire(&self, key: String, own_id: String) -> Result<(), NodeError> {
        let has_room = self.tracker.lock().await.has_room_for_note(&key);

        let expire = self.node.write(move |machine, now| {
            let own = machine
                .get(&key)
                .filter(|entry| entry.registered && entry.source_node == own_id)
                .ok_or(Reason::EntryUnknown)?;
            let Some(address) = Address::of(&own.value.to_value()) else {
                return machine.delete(now, &key);
            };

            let failure = Failure { cause: Cause::Expiry, address };
            notes::record_failure(machine, &own_id, now, &key, failure, has_room);
            Ok(())
        });
        expire.await
    }

    async fn surveyed(&self) -> Result<OwnedMutexGuard<Tracker>, NodeError> {
        self.tracker.lock().await.require(Need::Survey);
        self.current().await
    }

    /// Tells all agents that a host is gone for good. A full store refuses the note.
    pub(crate) async fn retire(&self, host: &str) -> Result<Retirement, NodeError> {
        let members = self.member_hosts().await?;
        let retirement = self.surveyed().await?.catalog.retirement(host, &members);

        let note = Note::Retired(host).key();
        let write = self.node.write(move |machine, now| {
            machine.check_clock(now)?;
            machine.write_tombstone(now, &note)
        });
        write.await?;
        self.tracker.lock().await.require(Need::Survey);
        Ok(retirement)
    }

    /// The members, followed by this node.
    async fn member_hosts(&self) -> Result<Vec<MemberHost>, NodeError> {
        let status = self.node.status().await?;
        let members = status.members.into_iter().chain([(status.address, status.own)]);
        let hosts =
            members.map(|(at, member)| MemberHost { id: member.id, ip: at.ip().to_string() });
        Ok(hosts.collect())
    }

    /// Deletes a key and its status, even if the instance is failing or unreachable.
    pub(crate) async fn force_delete(
        &self,
        key: String,
        maintenance: Maintenance,
    ) -> Result<(), NodeError> {
        // The block releases the lock on the tracker, which the second survey needs.
        let (is_missing, is_in_outage) = {
            let catalog = &self.surveyed().await?.catalog;
            (catalog.is_missing(&key), catalog.is_in_outage(&key))
        };

        let delete = self.node.write(move |machine, now| {
            if maintenance == Maintenance::Keep && is_in_maintenance(machine, &key) {
                return Ok(());
            }

            // A service that has failed has no key, and must still be able to deregister.
            if machine.stored_entry(&key).is_some_and(|entry| !entry.deleted) {
                machine.check_clock_to_delete(now, &key)?;
            }

            if is_missing {
                machine.force_delete(now, &key)?;
            } else {
                machine.delete(now, &key)?;
            }
            delete_check_status(machine, now, &key)
        });
        delete.await?;

        // The deletion has succeeded, even if the node stops now or has no room for the notes.
        let emptied = self.emptied_hosts().await.unwrap_or_default();
        if is_missing && is_in_outage {
            for host in &emptied {
                let _ = self.retire(host).await;
            }
        }
        Ok(())
    }

    async fn emptied_hosts(&self) -> Result<BTreeSet<String>, NodeError> {
        Ok(self.surveyed().await?.catalog.emptied_hosts())
    }
}

fn delete_check_status(machine: &mut Machine, now: Now, key: &str) -> Result<(), Reason> {
    let status = CheckStatus::key(key);
    if machine.stored_entry(&status).is_some_and(|status| !status.deleted) {
        machine.force_delete(now, &status)?;
    }
    Ok(())
}

fn is_in_maintenance(machine: &Machine, key: &str) -> bool {
    machine
        .get(key)
        .is_some_and(|entry| !entry.registered && Address::of(&entry.value.to_value()).is_none())
}
