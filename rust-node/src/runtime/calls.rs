//! Calls to the machine, which belongs to the node's task.

use std::panic::{AssertUnwindSafe, catch_unwind};

use tokio::sync::oneshot;

use crate::protocol::{Machine, Now};

/// A call that is queued for the task.
pub(super) type Call = Box<dyn FnOnce(&mut Machine, Now) + Send>;

/// Returns a call, and the channel on which its result arrives.
pub(super) fn prepare<T: Send + 'static>(
    call: impl FnOnce(&mut Machine, Now) -> T + Send + 'static,
) -> (Call, oneshot::Receiver<T>) {
    let (answer, answered) = oneshot::channel();
    let call = Box::new(move |machine: &mut Machine, now| {
        let result = call(machine, now);
        // Sending fails if the caller was cancelled, and otherwise runs the caller's waker.
        isolate_waker(|| drop(answer.send(result)));
    });
    (call, answered)
}

/// Runs code that wakes an application's task. A waker is the application's code, so its panic
/// must not stop the node.
pub(super) fn isolate_waker(wake: impl FnOnce()) {
    if catch_unwind(AssertUnwindSafe(wake)).is_err() {
        tracing::error!("a task's waker panicked, so that task may not be woken");
    }
}
