//! What systemd learns about the node (`Type=notify`).

use std::time::Duration;

use mumbai_gossip::{Event, Node};

/// How long a start may wait for the node to be ready. A host that boots first, or alone,
/// would otherwise be restarted forever.
const LOADING: Duration = Duration::from_secs(5);

/// Reports the node as started when `/ready` would report it as ready, or after 5 seconds.
pub(super) async fn report_start(node: &Node) {
    let mut events = node.subscribe();
    let loaded = async {
        if node.is_synchronized().await != Ok(true) {
            while let Some(event) = events.next().await
                && event != Ok(Event::Synchronized)
            {}
        }

        // `loaded` polls, so it is used only for the short time after the initial sync.
        if node.loaded().await.is_err() {
            std::future::pending::<()>().await;
        }
    };

    let mut loaded = std::pin::pin!(loaded);
    if tokio::time::timeout(LOADING, loaded.as_mut()).await.is_err() {
        notify(match node.is_synchronized().await {
            Ok(true) => "READY=1\nSTATUS=running, but still discovering members",
            _ => "READY=1\nSTATUS=running, but the initial sync has not finished",
        });
        loaded.await;
    }
    notify("READY=1\nSTATUS=running");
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
