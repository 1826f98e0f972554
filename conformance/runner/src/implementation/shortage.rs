//! Notices when the machine lacks something that a test case needs, which says nothing about the node.
//!
//! One shortage can break any case that is running, in many ways, so cases do not handle it. Whoever
//! meets a shortage records it here, and the runner repeats the attempts that did not pass meanwhile.

use std::fmt;
use std::io::{self, ErrorKind};
use std::mem::discriminant;
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Mutex, Once, RwLock};
use std::thread;
use std::time::Instant;

use super::memory;
use crate::lock;

/// How many more threads a machine must allow to count as having room. A JVM starts about 20.
const SPARE_THREADS: usize = 32;

/// The latest shortage of each kind, oldest first. They are process-wide, because the limits are
/// too.
static LATEST: Mutex<Vec<(Instant, Shortage)>> = Mutex::new(Vec::new());

/// What the machine lacked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortage {
    #[cfg_attr(not(unix), allow(dead_code, reason = "only Unix limits open files"))]
    Files,
    Threads,
    /// The kernel has killed a node, whose last known size was this many bytes.
    #[cfg_attr(not(unix), allow(dead_code, reason = "only Linux kills processes for memory"))]
    Memory(u64),
    /// Another program has the address of a node.
    Port(SocketAddr),
}

impl Shortage {
    /// Makes this the latest shortage, which [`Self::since`] returns.
    pub(crate) fn record(self) -> Self {
        let mut latest = lock(&LATEST);
        latest.retain(|(_, other)| discriminant(other) != discriminant(&self));
        latest.push((Instant::now(), self));
        self
    }

    /// Returns the latest shortage, if there has been one since that time.
    pub(crate) fn since(time: Instant) -> Option<Self> {
        lock(&LATEST).last().filter(|(then, _)| *then >= time).map(|(_, shortage)| *shortage)
    }

    /// Returns whether this shortage has occurred since that time.
    pub(crate) fn has_occurred_since(self, time: Instant) -> bool {
        lock(&LATEST).iter().any(|(then, shortage)| *shortage == self && *then >= time)
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Files => f.write_str(
                "the suite has reached the limit on open files; raise it to 1024 or more with \
                 `ulimit -n`",
            ),
            Self::Threads => f.write_str(
                "the suite has reached the limit on processes and threads; raise it with \
                 `ulimit -u`, or with --pids-limit for a container",
            ),
            Self::Memory(size) => write!(
                f,
                "the kernel killed the node for lack of memory: {}, and the node had reached at \
                 least {}; raise the limit, or make the node smaller",
                memory::describe_limit(),
                memory::mebibytes(*size)
            ),
            Self::Port(address) => write!(
                f,
                "another process listens on the node's address {address}; stop programs that use \
                 UDP ports from 20000 to 31999, and keep the node from running as a daemon"
            ),
        }
    }
}

/// Records and returns the shortage behind a failure to open a socket or to start a thread or process.
pub(crate) fn note(error: &io::Error) -> Option<Shortage> {
    #[cfg(unix)]
    {
        use rustix::io::Errno;
        if matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE)) {
            return Some(Shortage::Files.record());
        }
    }
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::OutOfMemory)
        .then(|| Shortage::Threads.record())
}

/// Opens a socket, and records a shortage that prevents it.
pub(crate) fn bind(address: impl Into<SocketAddr>) -> io::Result<UdpSocket> {
    UdpSocket::bind(address.into()).inspect_err(|error| _ = note(error))
}

/// Records and returns a shortage if the machine is close to its limit on threads. A node that cannot
/// start a thread only crashes, and trying is the one way to find that limit on every system.
pub(crate) fn check_threads() -> Option<Shortage> {
    static ONE_CHECK: Mutex<()> = Mutex::new(());
    let _turn = lock(&ONE_CHECK);

    // The threads wait at this gate, so that all of them exist at the same time.
    let gate = RwLock::new(());
    thread::scope(|scope| {
        let _closed = gate.write();
        let spawn = |_| thread::Builder::new().spawn_scoped(scope, || drop(gate.read())).map(drop);
        (0..SPARE_THREADS).try_for_each(spawn).err().and_then(|error| note(&error))
    })
}

/// Raises the soft limit on open files, which is only 256 on macOS.
pub(crate) fn raise_file_limit() {
    static RAISED: Once = Once::new();
    RAISED.call_once(|| {
        #[cfg(unix)]
        {
            use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
            // macOS refuses more, and some runtimes start slowly if they inherit a huge limit.
            const WANTED: u64 = 10_240;
            let limit = getrlimit(Resource::Nofile);
            let wanted = limit.maximum.unwrap_or(WANTED).min(WANTED);
            if limit.current.is_some_and(|current| current < wanted) {
                // With the old limit, fewer cases run at once.
                let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), ..limit });
            }
        }
    });
}
