//! Changes as server-sent events.
//!
//! A stream begins with a `state` event, which has all members and entries. Each change then causes
//! a `member` or a `key` event. The `state` event is repeated if the client has missed changes, and
//! when the node becomes ready.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::iter;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures_util::{StreamExt, stream};
use serde::Serialize;
use serde_json::Value;
use tokio::time::{Instant, sleep, sleep_until};

use super::entries::EntriesText;
use super::json::text;
use super::members;
use super::shared::Shared;
use super::streams::Place;
use crate::agent::services::Overrides;
use crate::agent::token::REVOKED;
use mumbai_gossip::wire::Entry;
use mumbai_gossip::{KeyChange, MemberChange, Missed, Node, NodeError, State, Subscription};

/// An idle stream gets a comment after this time, because a connection without traffic may be dead.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// The number of changes that can be queued for a client, so that clients that read nothing cannot
/// use up the node's memory. A client that misses changes gets the whole state again.
const MAX_WAITING: usize = 1_000;

/// The time between two checks for changes of the catalog that cause no event in the node.
const CATALOG_CHECK: Duration = Duration::from_millis(500);

/// The comment before a `key` event whose entry is only hidden, and not deleted.
const HIDDEN: &str = ": hidden\n\n";

type Parts = Box<dyn Iterator<Item = String> + Send>;

/// The state of one client's stream.
struct Changes {
    shared: Arc<Shared>,
    prefix: String,
    /// How the client's entries differ from the visible ones, if it asked for the served entries.
    overrides: Option<Overrides>,
    keys: Subscription<KeyChange>,
    members: Subscription<MemberChange>,
    /// A `state` event is due, because none has been sent yet or the client has missed changes.
    is_incomplete: bool,
    /// Whether the node was ready at the last `state` event.
    was_loaded: bool,
    /// The rest of a `state` event.
    snapshot: Parts,
}

/// The events of one client. They end when the node stops, when the client loses its place, or when
/// its token is `revoked`.
pub(super) fn stream(
    shared: Arc<Shared>,
    prefix: String,
    retains: bool,
    place: Place,
    revoked: impl Future<Output = ()> + Send + 'static,
) -> Body {
    let changes = Changes {
        keys: shared.node.watch_keys(&prefix).limit(MAX_WAITING),
        members: shared.node.watch_members().limit(MAX_WAITING),
        overrides: retains.then(Overrides::new),
        shared,
        prefix,
        is_incomplete: true,
        was_loaded: false,
        snapshot: Box::new(iter::empty()),
    };

    // The state is `None` after the message that the token was revoked, which ends the stream.
    let events = stream::unfold(Some((changes, Box::pin(revoked))), async |open| {
        let (mut changes, mut revoked) = open?;
        // An event that has begun is finished, so that the client can parse it.
        let part = match changes.snapshot.next() {
            Some(part) => part,
            None => tokio::select! {
                biased;
                () = &mut revoked => return Some((format!("{REVOKED}\n\n"), None)),
                part = changes.next() => part?,
            },
        };
        Some((part, Some((changes, revoked))))
    });
    Body::from_stream(events.map(Ok::<_, Infallible>).take_until(place))
}

impl Changes {
    /// The next event, or the next part of one.
    async fn next(&mut self) -> Option<String> {
        let keep_alive_at = Instant::now() + KEEP_ALIVE;
        loop {
            if let Some(part) = self.snapshot.next() {
                return Some(part);
            }
            if self.is_incomplete {
                self.was_loaded = self.shared.loaded().await.ok()?;
                self.snapshot = self.snapshot().await.ok()?;
                self.is_incomplete = false;
                continue;
            }

            let event = tokio::select! {
                change = self.members.next() => change?.map(member_event),
                change = self.keys.next() => match change? {
                    Ok(change) => Ok(self.key_events(Some(change)).await.ok()?),
                    Err(missed) => Err(missed),
                },
                Ok(()) = self.shared.node.loaded(), if !self.was_loaded => {
                    self.is_incomplete = true;
                    continue;
                }
                () = sleep(CATALOG_CHECK), if self.overrides.is_some() => {
                    Ok(self.key_events(None).await.ok()?)
                }
                () = sleep_until(keep_alive_at) => Ok(":\n\n".to_owned()),
            };

            match event {
                Ok(event) if event.is_empty() => {}
                Ok(event) => return Some(event),
                Err(Missed(_)) => self.is_incomplete = true,
            }
        }
    }

    /// The events for a change of the node's entries, and for all changes of the overrides.
    async fn key_events(&mut self, change: Option<KeyChange>) -> Result<String, NodeError> {
        let shared = &self.shared;
        let is_write = change.as_ref().is_some_and(|change| change.after.is_some());

        // Most changes are writes while nothing is overridden, and need not wait for the catalog.
        let (mut old, new) = match &mut self.overrides {
            Some(old) if !(is_write && old.is_empty()) => {
                let new = shared.directory.overrides(&self.prefix).await?;
                (std::mem::replace(old, new.clone()), new)
            }
            _ => Default::default(),
        };

        let mut events = String::new();
        if let Some(change) = change
            && !new.contains_key(&change.key)
        {
            old.remove(&change.key);
            if change.after.is_none() && shared.node.is_hidden(&change.key).await? {
                events += HIDDEN;
            }
            events += &key_event(change);
        }

        append_override_events(&mut events, &shared.node, &old, &new).await?;
        Ok(events)
    }

    /// The entries for a `state` event.
    async fn entries(&mut self) -> Result<Vec<Arc<Entry>>, NodeError> {
        let visible = self.shared.node.entries_now(&self.prefix).await?;
        let Some(overrides) = &mut self.overrides else { return Ok(visible) };
        *overrides = self.shared.directory.overrides(&self.prefix).await?;

        let visible = visible.iter().map(|entry| (&entry.key, Some(entry)));
        let overridden = overrides.iter().map(|(key, entry)| (key, entry.as_ref()));
        let mut all: BTreeMap<_, _> = visible.collect();
        all.extend(overridden);
        Ok(all.into_values().flatten().cloned().collect())
    }

    /// The parts of a `state` event, which has all members and entries.
    async fn snapshot(&mut self) -> Result<Parts, NodeError> {
        let shared = &self.shared;
        let incomplete = if self.was_loaded { "" } else { "\"complete\":false," };
        let members = text(&members::list(&shared.node, &shared.own).await?);
        let uptime = shared.serves_since.elapsed().as_secs();
        let begin = format!(
            ": uptime {uptime}\n\nevent: state\ndata: {{{incomplete}\"members\":{members},\"entries\":"
        );

        let entries = EntriesText::new(self.entries().await?);
        Ok(Box::new(iter::once(begin).chain(entries).chain(iter::once("}\n\n".to_owned()))))
    }
}

/// Appends a `key` event for each key whose value differs between the `old` and `new` overrides.
async fn append_override_events(
    events: &mut String,
    node: &Node,
    old: &Overrides,
    new: &Overrides,
) -> Result<(), NodeError> {
    let keys: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    for name in keys {
        if old.get(name) == new.get(name) {
            continue;
        }

        let visible = node.entry_now(name).await?;
        let value_with = |overrides: &Overrides| {
            let served = overrides.get(name).unwrap_or(&visible);
            served.as_ref().map(|entry| entry.value.to_value())
        };
        let before = value_with(old);
        let after = value_with(new);
        if before == after {
            continue;
        }

        // A visible registration is withheld only because its writer is unreachable.
        if new.get(name) == Some(&None) {
            events.push_str(HIDDEN);
        }
        events.push_str(&key_event(KeyChange { key: name.clone(), before, after }));
    }
    Ok(())
}

fn event(name: &str, data: &impl Serialize) -> String {
    format!("event: {name}\ndata: {}\n\n", text(data))
}

fn member_event(change: MemberChange) -> String {
    #[derive(Serialize)]
    struct Data {
        id: String,
        address: SocketAddr,
        #[serde(skip_serializing_if = "Option::is_none")]
        before: Option<&'static str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        after: Option<&'static str>,
    }

    let MemberChange { id, address, before, after } = change;
    let before = before.map(State::name);
    let after = after.map(State::name);
    event("member", &Data { id, address, before, after })
}

/// If the key has no entry, the field is left out, because `null` is a valid value.
fn key_event(change: KeyChange) -> String {
    #[derive(Serialize)]
    struct Data {
        key: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        before: Option<Value>,
        #[serde(skip_serializing_if = "Option::is_none")]
        after: Option<Value>,
    }

    let KeyChange { key, before, after } = change;
    event("key", &Data { key, before, after })
}
