//! Changes as server-sent events.

use std::convert::Infallible;
use std::iter;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures_util::future::OptionFuture;
use futures_util::stream;
use serde::Serialize;
use serde_json::Value;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::sleep;

use super::entries::EntriesText;
use super::json::text;
use super::members;
use super::shared::Shared;
use crate::services::Directory;
use mumbai_gossip::{KeyChange, MemberChange, Missed, NodeError, State, Subscription};

/// Pause after which a client gets a comment: a connection without traffic may be dead.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Changes that can wait for a client. One that misses some gets the whole state again, and many
/// clients that read nothing must not take the memory of the node.
const MAX_WAITING: usize = 1_000;

type Parts = Box<dyn Iterator<Item = String> + Send>;

/// What one client follows.
struct Changes {
    shared: Arc<Shared>,
    prefix: String,
    /// Set if the client asked for the registrations that an isolated agent retains.
    directory: Option<Directory>,
    keys: Subscription<KeyChange>,
    members: Subscription<MemberChange>,
    /// Changes are missing, or none has been sent yet.
    is_incomplete: bool,
    /// Whether the node had loaded the entries of the cluster at the last `state` event.
    was_loaded: bool,
    /// The rest of a `state` event.
    snapshot: Parts,
    _place: OwnedSemaphorePermit,
}

/// The events of one client. They end when the node stops.
pub(super) fn stream(
    shared: Arc<Shared>,
    prefix: String,
    retains: bool,
    place: OwnedSemaphorePermit,
) -> Body {
    let changes = Changes {
        keys: shared.node.watch_keys(&prefix).limit(MAX_WAITING),
        members: shared.node.watch_members().limit(MAX_WAITING),
        directory: retains.then(|| shared.directory.clone()),
        shared,
        prefix,
        is_incomplete: true,
        was_loaded: false,
        snapshot: Box::new(iter::empty()),
        _place: place,
    };
    Body::from_stream(stream::unfold(changes, async |mut changes| {
        changes.next().await.map(|part| (Ok::<_, Infallible>(part), changes))
    }))
}

impl Changes {
    /// The next event, or the next part of one.
    async fn next(&mut self) -> Option<String> {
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
                change = self.members.next() => change?.map(member),
                change = self.keys.next() => match change? {
                    Ok(change) if self.is_retained(&change).await => continue,
                    Ok(change) => Ok(key(&self.shared, change).await),
                    Err(missed) => Err(missed),
                },
                Ok(()) = self.shared.node.loaded(), if !self.was_loaded => {
                    self.is_incomplete = true;
                    continue;
                }
                Some(Ok(())) = OptionFuture::from(self.directory.as_mut().map(Directory::changed)) => {
                    self.is_incomplete = true;
                    continue;
                }
                () = sleep(KEEP_ALIVE) => Ok(":\n\n".to_owned()),
            };
            match event {
                Ok(event) => return Some(event),
                Err(Missed(_)) => self.is_incomplete = true,
            }
        }
    }

    /// Whether a change removes a key that this client should keep.
    async fn is_retained(&mut self, change: &KeyChange) -> bool {
        let Some(directory) = self.directory.as_ref().filter(|_| change.after.is_none()) else {
            return false;
        };
        directory.isolation().await.is_ok_and(|it| it.retained.contains_key(&change.key))
    }

    /// The parts of a `state` event, which has all members and entries.
    async fn snapshot(&mut self) -> Result<Parts, NodeError> {
        let shared = &self.shared;
        let incomplete = if self.was_loaded { "" } else { "\"complete\":false," };
        let members = text(&members::list(&shared.node, &shared.own).await?);
        // The uptime is a comment, because clients of the first release may refuse new fields.
        let uptime = shared.serves_since.elapsed().as_secs();
        let begin = format!(
            ": uptime {uptime}\n\nevent: state\ndata: {{{incomplete}\"members\":{members},\"entries\":"
        );
        let entries = EntriesText::new(match &self.directory {
            Some(directory) => directory.entries(&self.prefix).await?,
            None => shared.node.visible_entries(&self.prefix).await?,
        });
        Ok(Box::new(iter::once(begin).chain(entries).chain(iter::once("}\n\n".to_owned()))))
    }
}

fn event(name: &str, data: &impl Serialize) -> String {
    format!("event: {name}\ndata: {}\n\n", text(data))
}

fn member(change: MemberChange) -> String {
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
    let (before, after) = (before.map(State::name), after.map(State::name));
    event("member", &Data { id, address, before, after })
}

/// `null` is a value: without an entry, the field is missing.
async fn key(shared: &Shared, change: KeyChange) -> String {
    #[derive(Serialize)]
    struct Data {
        key: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        before: Option<Value>,
        #[serde(skip_serializing_if = "Option::is_none")]
        after: Option<Value>,
    }
    let KeyChange { key, before, after } = change;
    let is_hidden = after.is_none() && shared.node.is_hidden(&key).await == Ok(true);
    let comment = if is_hidden { ": hidden\n\n" } else { "" };
    comment.to_owned() + &event("key", &Data { key, before, after })
}
