//! Shares the process's limit on open files between the agent's servers.
//!
//! A server that has no file left cannot accept a connection, so it could not even close an idle
//! connection in favor of a health check. The node could not save its state either.

use std::sync::LazyLock;

/// The files that are left to the node itself: sockets, event loops, state, keys and name lookups.
const RESERVED: usize = 32;
/// The number of HTTP connections that are served at once, if the limit allows it.
const HTTP: usize = 256;
/// The same for DNS. Clients connect only after a truncated UDP response.
const DNS: usize = 64;
/// A server needs room for one event stream and one request, however low the limit is.
const MIN_CONNECTIONS: usize = 2;

/// The files that the servers may use together.
static AVAILABLE: LazyLock<usize> =
    LazyLock::new(|| raise_limit(RESERVED + HTTP + DNS).saturating_sub(RESERVED));

pub(crate) fn http_connections() -> usize {
    share(HTTP)
}

pub(crate) fn dns_connections() -> usize {
    share(DNS)
}

fn share(wanted: usize) -> usize {
    (wanted * *AVAILABLE / (HTTP + DNS)).max(MIN_CONNECTIONS)
}

/// Raises the soft limit toward `wanted`, and returns how many of the wanted files it allows.
#[cfg(unix)]
fn raise_limit(wanted: usize) -> usize {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    let allowed = |limit: Option<u64>| limit.unwrap_or(u64::MAX).min(wanted as u64);
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: Some(allowed(maximum)), maximum };
    let is_raised =
        allowed(current) < allowed(maximum) && setrlimit(Resource::Nofile, raised).is_ok();
    usize::try_from(allowed(if is_raised { maximum } else { current })).unwrap_or(wanted)
}

#[cfg(not(unix))]
fn raise_limit(wanted: usize) -> usize {
    wanted
}
