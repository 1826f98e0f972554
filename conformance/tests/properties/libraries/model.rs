//! Which entries a key may end with, by `docs/guarantees.md`.
//!
//! All nodes share one clock, and the steps of a program are milliseconds apart. A write therefore
//! beats the writes of all earlier steps, unless it is lost. The model only needs to know which
//! nodes certainly hold each write, and not what was delivered when.
//!
//! A write is *safe* if it cannot have been lost. The *winners* of a key are the writes that no
//! safe write certainly beats, and a quiet cluster must show one of them.

use std::collections::BTreeSet;

use conformance_runner::oracle::json_equal;
use serde_json::{Value, json};

use super::application::Language;
use super::failure::{Failure, Rule};
use super::reading::Entry;

/// A write that a node has accepted.
#[derive(Debug, Clone)]
pub struct Write {
    pub writer: Language,
    pub key: String,
    pub content: Content,
    pub step: usize,
    /// The threads of one step are concurrent.
    pub thread: usize,
    /// The last step in which the write can get its timestamp, or `None` while that is open. A node
    /// renews its registrations when it becomes ready.
    pub dated_by: Option<usize>,
    /// The nodes that certainly hold the write or a later one. Without any, it may be lost.
    pub holders: BTreeSet<Language>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Content {
    Value(Value),
    Deletion,
    Registration(Value, Visibility),
}

/// Whether readers see a registration once the cluster is quiet.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Visibility {
    /// The run that wrote it is still going on.
    Live,
    /// That run has ended, and every peer was there to start its lease.
    Leased,
    /// That run has ended, and a peer may have missed its lease, so the nodes can disagree.
    Uncertain,
    /// That run has ended without a lease, or the lease has expired.
    Gone,
}

impl Content {
    pub fn value(&self) -> Option<&Value> {
        match self {
            Self::Deletion | Self::Registration(_, Visibility::Gone) => None,
            Self::Value(value) | Self::Registration(value, _) => Some(value),
        }
    }

    pub fn is_registration(&self) -> bool {
        matches!(self, Self::Registration(..))
    }

    fn is_uncertain(&self) -> bool {
        matches!(self, Self::Registration(_, Visibility::Uncertain))
    }
}

#[derive(Default)]
pub struct Model {
    /// In the order in which they took effect.
    writes: Vec<Write>,
    /// The writes to nodes that have never been started.
    queued: Vec<Write>,
}

impl Model {
    pub fn write(&mut self, write: Write) {
        self.writes.push(write);
    }

    /// Records a write to a node before its first start. It replaces the node's queued write to the
    /// same key, unless the two are concurrent.
    pub fn queue(&mut self, write: Write) {
        self.queued.retain(|other| {
            let is_concurrent = other.step == write.step && other.thread != write.thread;
            other.writer != write.writer || other.key != write.key || is_concurrent
        });
        self.queued.push(write);
    }

    /// A node's queued writes get their timestamps when it starts.
    pub fn start(&mut self, node: Language, step: usize) {
        for write in self.queued.extract_if(.., |write| write.writer == node) {
            let dated_by = write.dated_by.and(Some(step));
            self.writes.push(Write { step, dated_by, ..write });
        }
    }

    /// A node forgets all registrations and leases when it ends. `own` is what becomes of the
    /// registrations that it wrote.
    pub fn end(&mut self, node: Language, own: Visibility) {
        for write in &mut self.writes {
            let Content::Registration(_, visibility) = &mut write.content else { continue };
            write.holders.remove(&node);
            *visibility = match *visibility {
                Visibility::Live | Visibility::Leased if write.writer == node => own,
                Visibility::Leased => Visibility::Uncertain,
                unchanged => unchanged,
            };
        }
    }

    /// A new object lacks the old object's queue.
    pub fn lose_queue(&mut self, node: Language) {
        self.queued.retain(|write| write.writer != node);
    }

    /// All nodes are ready, and show the same entries for the keys in `shown`. Showing nothing
    /// proves less, because a node may lack the key's tombstone.
    pub fn settle(&mut self, step: usize, nodes: &[Language], shown: &[String]) {
        for write in &mut self.writes {
            write.dated_by.get_or_insert(step);
            if shown.contains(&write.key) && !write.holders.is_empty() {
                write.holders.extend(nodes);
            }
        }
    }

    /// Returns the writes to a key that have taken effect.
    pub fn history(&self, key: &str) -> Vec<&Write> {
        self.writes.iter().filter(|write| write.key == key).collect()
    }

    /// Whether all nodes must end with the same entry for a key.
    pub fn requires_agreement(&self, key: &str) -> bool {
        !self.winners(key).iter().any(|write| write.content.is_uncertain())
    }

    /// Checks the entry that a node shows for a key.
    pub fn check(&self, node: Language, key: &str, found: Option<&Entry>) -> Result<(), Failure> {
        let winners = self.winners(key);
        let has_safe_write = self.history(key).iter().any(|write| self.is_safe(write));
        let may_hide_key =
            |write: &&Write| write.content.value().is_none() || write.content.is_uncertain();
        let may_be_absent = !has_safe_write || winners.iter().any(may_hide_key);
        let allowed: Vec<(Language, &Value)> = winners
            .iter()
            .filter_map(|write| Some((write.writer, write.content.value()?)))
            .collect();

        let is_allowed = match found {
            None => may_be_absent,
            Some(entry) => allowed.iter().any(|(writer, value)| {
                entry.writer == writer.node_id() && json_equal(&entry.value, value)
            }),
        };
        Rule::Winner.require(is_allowed, || {
            let or_absent = if may_be_absent { ", or no entry" } else { "" };
            let found = json!(found);
            let allowed = json!(allowed);
            format!("{node:?} has {found} for {key:?}, but may only have {allowed}{or_absent}")
        })
    }

    /// Returns the writes to a key that no safe write certainly beats.
    fn winners(&self, key: &str) -> Vec<&Write> {
        let history = self.history(key);
        let mut winners = Vec::new();
        for (index, &write) in history.iter().enumerate() {
            let beats = |later: &&Write| {
                let is_same_thread = (later.step, later.thread) == (write.step, write.thread);
                is_same_thread || write.dated_by.is_some_and(|step| later.step > step)
            };
            if !history[index + 1..].iter().any(|later| self.is_safe(later) && beats(later)) {
                winners.push(write);
            }
        }
        winners
    }

    /// Whether a write cannot have been lost. A later registration can replace every copy of the
    /// write, and then be lost itself.
    fn is_safe(&self, write: &Write) -> bool {
        let may_have_erased = |other: &&Write| {
            other.content.is_registration()
                && other.holders.is_empty()
                && other.dated_by.is_none_or(|step| step >= write.step)
        };
        !write.holders.is_empty() && !self.history(&write.key).iter().any(may_have_erased)
    }
}
