//! Queues events for each subscriber, so that a slow subscriber never blocks the node.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};

use futures_core::Stream;
use serde_json::Value;
use thiserror::Error;

use super::calls::isolate_waker;
use crate::protocol::{Event, MemberChange};
use crate::wire::Entry;

/// Events that can wait for one subscriber, unless it sets another limit.
const CAPACITY: usize = 10_000;

/// A key's visible value changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyChange {
    /// The key.
    pub key: String,
    /// The previous value, or `None` if the key did not exist.
    pub before: Option<Value>,
    /// The new value, or `None` if the key no longer exists.
    pub after: Option<Value>,
}

/// The subscriber was too slow, so this many items were dropped at this point in the stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error(
    "{0} changes were dropped because the subscriber was too slow; read the current state again"
)]
pub struct Missed(pub u64);

/// A stream of the changes or events that happen after it was created. It ends when the node stops.
///
/// A slow subscriber never blocks the node. Once 10,000 items are queued, the oldest are dropped,
/// and the subscriber receives [`Missed`] in their place. Use [`limit`](Self::limit) to change that
/// number. Items that arrive while reads [wait](super::Node#reads-while-the-node-loads) for the load
/// do not count, because the subscriber may be waiting in such a read.
#[derive(Debug)]
#[must_use = "a subscription is a stream: call `next`"]
pub struct Subscription<T> {
    queue: Arc<Queue>,
    /// Converts a queued event to an item.
    read: fn(Event) -> Option<T>,
}

impl<T> Subscription<T> {
    /// Sets the maximum number of queued items. A limit of 0 is treated as 1.
    pub fn limit(self, most: usize) -> Self {
        self.queue.lock().limit = most.max(1);
        self
    }

    /// Returns the next item, or `None` once the node has stopped and the queue is empty. This
    /// method is cancel safe: dropping its future loses no item.
    pub async fn next(&mut self) -> Option<Result<T, Missed>> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl<T> Stream for Subscription<T> {
    type Item = Result<T, Missed>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            let mut waiting = self.queue.lock();
            if waiting.missed > 0 {
                let missed = std::mem::take(&mut waiting.missed);
                return Poll::Ready(Some(Err(Missed(missed))));
            }

            let Some(event) = waiting.pop() else {
                if waiting.is_closed {
                    return Poll::Ready(None);
                }
                waiting.waker = Some(context.waker().clone());
                return Poll::Pending;
            };

            // The node must not wait while a value is parsed.
            drop(waiting);
            if let Some(item) = (self.read)(event) {
                return Poll::Ready(Some(Ok(item)));
            }
        }
    }
}

/// What a subscriber wants.
#[derive(Debug)]
enum Topic {
    All,
    Members,
    Keys { prefix: String },
}

impl Topic {
    fn includes(&self, event: &Event) -> bool {
        match (self, event) {
            (Topic::All, _) | (Topic::Members, Event::Member(_)) => true,
            (Topic::Keys { prefix }, Event::Entry { key, before, after }) => {
                let value_before = before.as_ref().map(|entry| &entry.value);
                let value_after = after.as_ref().map(|entry| &entry.value);
                key.starts_with(prefix) && value_before != value_after
            }
            _ => false,
        }
    }
}

#[derive(Debug)]
struct Queue {
    topic: Topic,
    waiting: Mutex<Waiting>,
}

#[derive(Debug)]
struct Waiting {
    events: VecDeque<Event>,
    limit: usize,
    /// Grows with each event that arrives while reads wait, and shrinks with each that is taken.
    extra_room: usize,
    missed: u64,
    is_closed: bool,
    waker: Option<Waker>,
}

impl Waiting {
    fn pop(&mut self) -> Option<Event> {
        self.extra_room = self.extra_room.saturating_sub(1);
        self.events.pop_front()
    }
}

/// Whether reads wait for the load when an event arrives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reads {
    Waiting,
    Prompt,
}

impl Queue {
    fn new(topic: Topic) -> Self {
        let events = VecDeque::new();
        let waiting = Waiting {
            events,
            limit: CAPACITY,
            extra_room: 0,
            missed: 0,
            is_closed: false,
            waker: None,
        };
        Self { topic, waiting: Mutex::new(waiting) }
    }

    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, event: &Event, reads: Reads) {
        let mut waiting = self.lock();
        if reads == Reads::Waiting {
            waiting.extra_room += 1;
        }
        while waiting.events.len() >= waiting.limit.saturating_add(waiting.extra_room) {
            waiting.events.pop_front();
            waiting.missed += 1;
        }
        waiting.events.push_back(event.clone());
        wake(waiting);
    }

    fn close(&self) {
        let mut waiting = self.lock();
        waiting.is_closed = true;
        wake(waiting);
    }
}

/// Wakes the subscriber, without the lock that it will need.
fn wake(mut waiting: MutexGuard<'_, Waiting>) {
    let waker = waiting.waker.take();
    drop(waiting);
    if let Some(waker) = waker {
        isolate_waker(|| waker.wake());
    }
}

/// The subscribers of a node; `None` after it has stopped.
#[derive(Debug)]
pub(super) struct Subscribers(Mutex<Option<Vec<Weak<Queue>>>>);

impl Subscribers {
    pub(super) fn new() -> Self {
        Self(Mutex::new(Some(Vec::new())))
    }

    fn lock(&self) -> MutexGuard<'_, Option<Vec<Weak<Queue>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn all(&self) -> Subscription<Event> {
        self.subscribe(Topic::All, Some)
    }

    pub(super) fn members(&self) -> Subscription<MemberChange> {
        self.subscribe(Topic::Members, |event| match event {
            Event::Member(change) => Some(change),
            _ => None,
        })
    }

    pub(super) fn keys(&self, prefix: String) -> Subscription<KeyChange> {
        self.subscribe(Topic::Keys { prefix }, |event| match event {
            Event::Entry { key, before, after } => {
                let value = |entry: Option<Arc<Entry>>| entry.map(|entry| entry.value.to_value());
                Some(KeyChange { key, before: value(before), after: value(after) })
            }
            _ => None,
        })
    }

    fn subscribe<T>(&self, topic: Topic, read: fn(Event) -> Option<T>) -> Subscription<T> {
        let queue = Arc::new(Queue::new(topic));
        match &mut *self.lock() {
            Some(queues) => queues.push(Arc::downgrade(&queue)),
            None => queue.close(),
        }
        Subscription { queue, read }
    }

    pub(super) fn publish(&self, events: &[Event], reads: Reads) {
        let mut live = Vec::new();
        if let Some(queues) = &mut *self.lock() {
            queues.retain(|queue| queue.strong_count() > 0);
            live.extend(queues.iter().filter_map(Weak::upgrade));
        }

        // Adding runs the subscriber's waker, which may subscribe, so the list must be unlocked.
        for event in events {
            for queue in &live {
                if queue.topic.includes(event) {
                    queue.add(event, reads);
                }
            }
        }
    }

    /// Ends all subscriptions. Subscribers still receive the events that are queued.
    pub(super) fn close(&self) {
        let queues = self.lock().take();
        for queue in queues.iter().flatten().filter_map(Weak::upgrade) {
            queue.close();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::SocketAddr;

    fn conflict(port: u16) -> Event {
        Event::IdConflict { address: SocketAddr::from(([127, 0, 0, 1], port)) }
    }

    #[tokio::test]
    async fn a_subscriber_sets_how_much_can_wait() {
        let subscribers = Subscribers::new();
        let mut events = subscribers.all().limit(2);
        for port in 1..=5 {
            subscribers.publish(&[conflict(port)], Reads::Prompt);
        }
        assert_eq!(events.next().await, Some(Err(Missed(3))));
        assert_eq!(events.next().await, Some(Ok(conflict(4))));
    }

    #[tokio::test]
    async fn a_slow_subscriber_learns_how_much_it_missed() {
        let subscribers = Subscribers::new();
        let mut events = subscribers.all();
        for port in 1..=10_007 {
            subscribers.publish(&[conflict(port)], Reads::Prompt);
        }
        subscribers.close();

        assert_eq!(events.next().await, Some(Err(Missed(7))));
        for port in 8..=10_007 {
            assert_eq!(events.next().await, Some(Ok(conflict(port))));
        }
        assert_eq!(events.next().await, None);
        assert_eq!(subscribers.all().next().await, None, "the node has stopped");
    }
}
