//! What systemd learns about the node (`Type=notify`).

use std::time::Duration;

use mumbai_gossip::Node;

/// How long a start may wait for the node to be ready. A new cluster takes six seconds. A host that
/// boots first, or alone, would otherwise be restarted forever.
const LOADING: Duration = Duration::from_secs(8);

/// Reports the node as started when `/ready` would report it as ready, or after [`LOADING`].
pub(super) async fn report_start(node: &Node) {
    if tokio::time::timeout(LOADING, node.loaded()).await.is_err() {
        notify("READY=1\nSTATUS=running, but not ready yet");
    }
    if node.loaded().await.is_ok() {
        notify("READY=1\nSTATUS=running");
    }
}

pub(super) fn report_stop() {
    notify("STOPPING=1");
}

/// Sends a message of the protocol of `sd_notify(3)`, if this process is a service that wants it.
#[cfg(target_os = "linux")]
fn notify(message: &str) {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::ffi::OsStrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    let Some(path) = std::env::var_os("NOTIFY_SOCKET") else {
        return;
    };

    let address = match path.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name),
        None => SocketAddr::from_pathname(&path),
    };
    let sent = address
        .and_then(|address| UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address));
    if let Err(why) = sent {
        tracing::warn!(%why, ?path, "cannot notify systemd");
    }
}

#[cfg(not(target_os = "linux"))]
fn notify(_: &str) {}
