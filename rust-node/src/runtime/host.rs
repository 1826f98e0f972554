//! Runs a node's task, and lets the node finish its stop if the application does not wait for it.
//!
//! The task runs on the application's runtime, where a call costs least. That runtime cannot be
//! relied on once the [`Node`](super::Node) is dropped: it may be shutting down, be blocked by the
//! drop itself, or have paused its clock. So the task then *moves* to a thread with a runtime of
//! its own, and leaves the cluster from there. The same happens if the runtime shuts down first.
//!
//! The process may exit right afterwards, so somebody has to wait for that thread. Waiting blocks
//! the other nodes on the runtime, which may be the very peers that must confirm the writes.
//! Therefore the last node of a runtime waits for all of them.

use std::cell::Cell;
use std::fmt;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::mpsc as std_mpsc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::{Duration, Instant};

use tokio::runtime::{self, Handle, Runtime};
use tokio::sync::mpsc;

use super::task::Task;
use super::workers::{Exiting, Workers};

/// The longest wait for moved nodes. It covers the longest stop and the final save, and matters
/// only if the file system hangs.
const MAX_WAIT: Duration = Duration::from_secs(30);

/// The groups of the runtimes that have nodes.
static GROUPS: Mutex<Vec<(runtime::Id, Weak<Group>)>> = Mutex::new(Vec::new());
/// A channel for each dropped node, on any runtime. It closes when that node has stopped.
static DROPPED: Mutex<Vec<mpsc::Sender<()>>> = Mutex::new(Vec::new());

thread_local! {
    /// Whether this thread is running a node's task, which can run the application's closures.
    static IS_IN_TASK: Cell<bool> = const { Cell::new(false) };
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The dropped nodes that may still hold their ports and state directories.
pub(super) fn dropped_nodes() -> Vec<mpsc::Sender<()>> {
    let mut dropped = lock(&DROPPED);
    dropped.retain(|finished| !finished.is_closed());
    dropped.clone()
}

/// What is left to do until a node has stopped.
pub(super) struct Run {
    /// `None` once the node has left, was killed or has panicked.
    task: Option<Task>,
    workers: Arc<Workers>,
    exiting: Exiting,
    /// Dropping this lets [`Node::stopped`](super::Node::stopped) return.
    _running: Arc<mpsc::Receiver<()>>,
}

impl Run {
    pub(super) fn new(task: Task, workers: Arc<Workers>, running: Arc<mpsc::Receiver<()>>) -> Self {
        Self { task: Some(task), workers, exiting: Exiting::default(), _running: running }
    }

    /// Runs the task, and then waits for the threads. If this is cancelled, another call continues.
    async fn finish(&mut self) {
        if let Some(task) = &mut self.task {
            tokio::select! {
                () = until_panic(task.run()) => {}
                never = self.workers.retry_delayed() => match never {},
            }
        }
        self.task = None;
        self.exiting.join(&self.workers).await;
    }

    /// Leaves the cluster on a runtime that this thread creates.
    fn finish_here(mut self) -> std::io::Result<()> {
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        self.task = self.task.take().map(|task| move_task(task, &runtime)).transpose()?;
        runtime.block_on(self.finish());
        Ok(())
    }
}

fn move_task(task: Task, runtime: &Runtime) -> std::io::Result<Task> {
    let _context = runtime.enter();
    let mut task = task.on_current_runtime()?;
    task.stop();
    Ok(task)
}

/// Runs a future until it finishes or panics. The panic hook reports a panic.
async fn until_panic(future: impl Future<Output = ()>) {
    let mut future = pin!(future);
    poll_fn(|context| {
        catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context))).unwrap_or(Poll::Ready(()))
    })
    .await;
}

/// The nodes of one runtime. Dropping the group waits for the nodes that have moved.
#[derive(Default)]
struct Group {
    /// Each channel closes when its node has stopped.
    moved: Mutex<Vec<std_mpsc::Receiver<()>>>,
}

impl Group {
    fn of_current_runtime() -> Arc<Self> {
        let id = Handle::current().id();
        let mut groups = lock(&GROUPS);
        groups.retain(|(_, group)| group.strong_count() > 0);

        let mut own = groups.iter().filter(|(other, _)| *other == id);
        own.find_map(|(_, group)| group.upgrade()).unwrap_or_else(|| {
            let group = Arc::default();
            groups.push((id, Arc::downgrade(&group)));
            group
        })
    }

    fn add(&self, stopped: std_mpsc::Receiver<()>) {
        let mut moved = lock(&self.moved);
        moved.retain(|stopped| stopped.try_recv() == Err(std_mpsc::TryRecvError::Empty));
        moved.push(stopped);
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let deadline = Instant::now() + MAX_WAIT;
        for stopped in lock(&self.moved).iter() {
            let _ = stopped.recv_timeout(deadline.saturating_duration_since(Instant::now()));
        }
    }
}

/// A run on the application's runtime.
struct Hosted {
    /// Runs [`Run::finish`], and holds the lock of `run` until it is dropped.
    future: Pin<Box<dyn Future<Output = ()> + Send>>,
    run: Arc<tokio::sync::Mutex<Run>>,
    /// Wakes the Tokio task, which ends once the run has moved.
    waker: Waker,
    group: Arc<Group>,
}

impl Hosted {
    /// Interrupts the run.
    fn into_run(self) -> (Option<Run>, Arc<Group>) {
        drop(self.future);
        (Arc::into_inner(self.run).map(tokio::sync::Mutex::into_inner), self.group)
    }
}

/// A handle to a run. The node has one, and the Tokio task has the other. Dropping either of them
/// moves a run that has not finished.
#[derive(Clone)]
pub(super) struct Host {
    hosted: Arc<Mutex<Option<Hosted>>>,
    /// Closes when the node has stopped.
    finished: mpsc::Sender<()>,
}

impl fmt::Debug for Host {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Host").finish_non_exhaustive()
    }
}

impl Host {
    /// Starts the run on the current runtime.
    pub(super) fn spawn(run: Run, finished: mpsc::Sender<()>) -> Self {
        let run = Arc::new(tokio::sync::Mutex::new(run));
        let shared = Arc::clone(&run);
        let future = Box::pin(async move { shared.lock().await.finish().await });
        let group = Group::of_current_runtime();
        let hosted = Hosted { future, run, waker: Waker::noop().clone(), group };

        let host = Self { hosted: Arc::new(Mutex::new(Some(hosted))), finished };
        let polled = host.clone();
        tokio::spawn(poll_fn(move |context| polled.poll(context)));
        host
    }

    fn poll(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut slot = lock(&self.hosted);
        let Some(hosted) = &mut *slot else { return Poll::Ready(()) };
        hosted.waker.clone_from(context.waker());

        IS_IN_TASK.set(true);
        let progress = hosted.future.as_mut().poll(context);
        IS_IN_TASK.set(false);

        let finished = slot.take_if(|_| progress.is_ready());
        drop(slot);
        if let Some((run, group)) = finished.map(Hosted::into_run) {
            // The last node's stop must not return before the moved nodes have stopped.
            drop(group);
            drop(run);
        }
        progress
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        lock(&DROPPED).push(self.finished.clone());

        // A task cannot interrupt itself. It notices that its node is gone, and leaves where it is.
        if IS_IN_TASK.get() || lock(&self.hosted).is_none() {
            return;
        }

        // The thread starts first, so that the run stays where it is if the system refuses one.
        let (handover, handed_over) = std_mpsc::channel::<Run>();
        let (running, stopped) = std_mpsc::channel();
        let spawned = thread::Builder::new().spawn(move || {
            if let Ok(Err(why)) = handed_over.recv().map(Run::finish_here) {
                warn_of_no_handoff(&why);
            }
            drop(running);
        });
        if let Err(why) = spawned {
            return warn_of_no_handoff(&why);
        }

        let Some(hosted) = lock(&self.hosted).take() else { return };
        hosted.waker.wake_by_ref();
        let (run, group) = hosted.into_run();
        if run.is_some_and(|run| handover.send(run).is_ok()) {
            group.add(stopped);
        }
    }
}

fn warn_of_no_handoff(why: &std::io::Error) {
    tracing::warn!(
        "recent writes may be lost: cannot hand them off in the background: {why}; call `stop` \
         before dropping the node"
    );
}
