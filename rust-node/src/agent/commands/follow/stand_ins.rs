//! The registrations that were hidden last. They stand in for a list without services.
//!
//! An agent *hides* a registration when its node is unreachable, although the service may still be
//! running. A file that lists such services is more useful than a file that lists none.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::item::Item;

/// Registrations that are hidden within this time of each other count as hidden together.
pub(super) const TOGETHER: Duration = Duration::from_secs(1);

/// Whether a key has an address. An instance in maintenance, for example, has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Service,
    Other,
}

impl Kind {
    /// Returns `Service` if any of the items is a service.
    pub(super) fn of<'a>(items: impl IntoIterator<Item = &'a Arc<Item>>) -> Self {
        if items.into_iter().any(|item| item.is_service()) { Self::Service } else { Self::Other }
    }
}

/// Registrations of one kind that were hidden together.
#[derive(Debug, Default)]
struct Group {
    items: BTreeMap<String, Arc<Item>>,
    hidden_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct StandIns {
    services: Group,
    others: Group,
}

impl StandIns {
    /// Only a change to a service makes the hidden services obsolete.
    fn superseded_by(&mut self, kind: Kind) -> Vec<&mut Group> {
        match kind {
            Kind::Service => vec![&mut self.others, &mut self.services],
            Kind::Other => vec![&mut self.others],
        }
    }

    /// Drops the stand-ins that a change to a key of this kind makes obsolete.
    pub(super) fn supersede(&mut self, kind: Kind) {
        for group in self.superseded_by(kind) {
            group.items.clear();
        }
    }

    /// Adds a registration. It supersedes the registrations that were hidden clearly earlier.
    pub(super) fn add(&mut self, item: Arc<Item>, now: Instant) {
        let kind = Kind::of([&item]);
        for group in self.superseded_by(kind) {
            let previous = group.hidden_at.replace(now);
            if previous.is_some_and(|previous| now - previous > TOGETHER) {
                group.items.clear();
            }
        }

        self.remove(&item.key);
        let group = if kind == Kind::Service { &mut self.services } else { &mut self.others };
        group.items.insert(item.key.clone(), item);
    }

    /// Returns whether the key was a stand-in.
    pub(super) fn remove(&mut self, key: &str) -> bool {
        self.services.items.remove(key).is_some() || self.others.items.remove(key).is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.services.items.is_empty() && self.others.items.is_empty()
    }

    /// Returns the stand-ins that belong in the file beside the `served` items.
    pub(super) fn beside(
        &self,
        served: &BTreeMap<String, Arc<Item>>,
    ) -> BTreeMap<&String, &Arc<Item>> {
        let mut needed = BTreeMap::new();
        if Kind::of(served.values()) == Kind::Other {
            needed.extend(&self.services.items);
        }
        if served.is_empty() {
            needed.extend(&self.others.items);
        }
        needed
    }
}
