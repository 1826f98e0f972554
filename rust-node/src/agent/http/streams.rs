//! The open event streams, and which of them is closed when there are too many.
//!
//! A stream that nobody reads looks like any other while there are no events. So the limit is
//! shared fairly between clients instead, and a client that leaks streams loses only its own.

use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

use axum::http::HeaderValue;
use tokio::sync::oneshot;

use crate::agent::open_files;

/// The number of streams that are served at once. The other connections stay free for requests
/// that end.
pub(super) fn max_streams() -> usize {
    open_files::http_connections() / 2
}

/// What tells clients apart. Local programs all have the same address.
#[derive(Debug, PartialEq)]
pub(super) struct Owner {
    pub(super) address: IpAddr,
    pub(super) user_agent: Option<HeaderValue>,
    /// `follow` and `watch` have the same `User-Agent`, but only `follow` asks for `retain`.
    pub(super) retains: bool,
}

/// A stream's place, which it keeps until it drops this future or the future completes.
pub(super) type Place = oneshot::Receiver<()>;

/// The open streams, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Streams(Mutex<Vec<(Owner, oneshot::Sender<()>)>>);

impl Streams {
    /// Finds a place. If there is none, the client with the most streams gives up its oldest,
    /// provided that it then still has as many as `owner`.
    pub(super) fn admit(&self, owner: Owner) -> Option<Place> {
        let mut open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        open.retain(|(_, place)| !place.is_closed());

        if open.len() >= max_streams() {
            let count = |owner: &Owner| open.iter().filter(|(other, _)| other == owner).count();
            // `max_by_key` returns the last of equal elements, which here is the oldest.
            let (oldest, (busiest, _)) =
                open.iter().enumerate().rev().max_by_key(|(_, (other, _))| count(other))?;
            if count(busiest) <= count(&owner) + 1 {
                return None;
            }
            open.remove(oldest);
        }

        let (sender, place) = oneshot::channel();
        open.push((owner, sender));
        Some(place)
    }
}
