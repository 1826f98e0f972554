//! A bug in one caller's code affects neither the node nor other callers.

use std::pin::pin;
use std::sync::{Arc, mpsc};
use std::task::{Context, Wake, Waker};
use std::thread;

use mumbai_gossip::Node;
use serde_json::json;

use crate::{DEADLINE, config, soon, start};

struct OnWake<F>(F);

impl<F: Fn()> Wake for OnWake<F> {
    fn wake(self: Arc<Self>) {
        (self.0)();
    }
}

/// Polls a future once, so that the node runs `on_wake` when the future can continue.
fn park(future: std::pin::Pin<&mut impl Future>, on_wake: impl Fn() + Send + Sync + 'static) {
    let waker = Waker::from(Arc::new(OnWake(on_wake)));
    assert!(future.poll(&mut Context::from_waker(&waker)).is_pending());
}

#[tokio::test]
async fn a_panic_in_a_condition_reaches_only_its_caller() {
    let node = Arc::new(start().await);
    node.try_set("k", json!(1)).await.unwrap();

    let shared = Arc::clone(&node);
    let caller = tokio::spawn(async move { shared.delete_if("k", |_| panic!("a bug")).await });
    let outcome = soon(caller).await;

    assert_eq!(node.get("k").await, Ok(Some(json!(1))));
    assert_eq!(outcome.unwrap_err().into_panic().downcast_ref(), Some(&"a bug"));
}

#[tokio::test]
async fn a_subscriber_whose_waker_panics_affects_no_other_subscriber() {
    let node = start().await;
    let mut broken = node.watch_keys("");
    let mut healthy = node.watch_keys("");

    park(pin!(broken.next()), || panic!("a bug"));
    node.try_set("k", json!(1)).await.unwrap();
    assert_eq!(soon(healthy.next()).await.unwrap().unwrap().key, "k");
    assert_eq!(soon(broken.next()).await.unwrap().unwrap().key, "k");

    park(pin!(broken.next()), || panic!("a bug"));
    soon(node.stop()).await.unwrap();
    assert_eq!(soon(healthy.next()).await, None);
}

#[tokio::test]
async fn a_caller_whose_waker_panics_does_not_stop_the_node() {
    let node = start().await;
    let mut write = pin!(node.try_set("k", json!(1)));
    park(write.as_mut(), || panic!("a bug"));
    assert_eq!(soon(node.get("k")).await, Ok(Some(json!(1))));
}

#[test]
fn a_waker_can_subscribe() {
    let (done, is_done) = mpsc::channel();
    // A deadlock would block the runtime, so the deadline is checked from another thread.
    thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let node = Arc::new(Node::start(config("a")).await.unwrap());
            let mut changes = node.watch_keys("");
            let shared = Arc::clone(&node);
            park(pin!(changes.next()), move || drop(shared.watch_members()));
            node.try_set("k", json!(1)).await.unwrap();
            done.send(node.get("k").await).unwrap();
        });
    });

    assert_eq!(is_done.recv_timeout(DEADLINE), Ok(Ok(Some(json!(1)))));
}
