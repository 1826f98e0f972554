//! The HTTP server behind `run --http`.
//!
//! It has a thread of its own, so that no client delays the protocol.

mod access;
pub(crate) mod confirmation;
mod connections;
mod entries;
mod events;
mod failure;
mod json;
mod members;
mod metrics;
mod renewals;
mod routes;
mod shared;
mod streams;
mod targets;

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use axum::Router;
use http_body_util::BodyExt;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpStream;
use tokio::sync::{oneshot, watch};
use tokio_io_timeout::TimeoutStream;

use crate::agent::services::Directory;
use connections::{Activity, Connections};
use mumbai_gossip::Node;
use shared::Shared;

pub(crate) use access::Access;

/// How long a client may take to send the headers of its first request.
const FIRST_REQUEST: Duration = Duration::from_secs(5);
/// How long a connection may be idle. Many clients keep a connection for a minute, and would lose a
/// request that they send just as the node closes it.
const NEXT_REQUEST: Duration = Duration::from_secs(75);
/// The size limit of a connection's buffer, in bytes. The headers of a request must fit into it.
const BUFFER: usize = 1 << 16;
/// How long a client may take to read the next part of a response.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause after the listener has failed, for example because too many files are open.
const ERROR_PAUSE: Duration = Duration::from_millis(100);
/// How long a stopping server waits for responses that are under way.
const STOP_TIMEOUT: Duration = Duration::from_millis(500);

/// The time that services get to deregister when the node stops. It delays each restart of an agent.
const DEREGISTRATION: Duration = Duration::from_secs(1);
const DEREGISTRATION_CHECK: Duration = Duration::from_millis(10);

/// A running server. It serves until [`stop`](Self::stop).
#[derive(Debug)]
pub(crate) struct Server {
    address: SocketAddr,
    shared: Arc<Shared>,
    stop: watch::Sender<()>,
    stopped: oneshot::Receiver<()>,
}

impl Server {
    /// Serves a node on a thread of its own.
    pub(crate) async fn start(
        listener: TcpListener,
        node: Arc<Node>,
        directory: Directory,
        access: Access,
        lease: Duration,
    ) -> io::Result<Self> {
        let shared = Arc::new(Shared::new(node, directory, lease).await.map_err(io::Error::other)?);
        let router = routes::router(Arc::clone(&shared), access);
        let address = listener.local_addr()?;
        listener.set_nonblocking(true)?;

        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let expiring = Arc::clone(&shared);
        runtime.spawn(async move {
            expiring.renewals.expire(&expiring.directory, expiring.own.id()).await
        });

        let (stop, stopping) = watch::channel(());
        let (ended, stopped) = oneshot::channel();
        thread::Builder::new().name("http".to_owned()).spawn(move || {
            if let Err(why) = runtime.block_on(serve(listener, router, stopping)) {
                tracing::error!(%why, "the HTTP server has stopped");
            }
            // Dropping the runtime closes the remaining connections.
            drop(runtime);
            let _ = ended.send(());
        })?;
        Ok(Self { address, shared, stop, stopped })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Tells load balancers and clients to use another node: `/ready` fails, and each response
    /// closes its connection. Everything else works as before.
    pub(crate) fn drain(&self) {
        self.shared.is_draining.store(true, Ordering::Relaxed);
    }

    /// Waits briefly until no registration with a `ttl` is left. The containers of a pod get SIGTERM
    /// together, and a service that finds its agent gone would look like an outage.
    pub(crate) async fn await_deregistrations(&self) {
        let deadline = Instant::now() + DEREGISTRATION;
        while !self.shared.renewals.is_empty() && Instant::now() < deadline {
            tokio::time::sleep(DEREGISTRATION_CHECK).await;
        }
    }

    /// Whether a client has made the node's last write of this key.
    pub(crate) fn has_acknowledged(&self, key: &str) -> bool {
        !self.shared.startup_keys().contains(key)
    }

    /// Closes all connections, and returns when the port is free.
    pub(crate) async fn stop(self) {
        drop(self.stop);
        let _ = self.stopped.await;
    }
}

/// Accepts connections until the sender of `stopping` is dropped.
async fn serve(
    listener: TcpListener,
    router: Router,
    mut stopping: watch::Receiver<()>,
) -> io::Result<()> {
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let mut connections = Connections::default();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = stopping.changed() => break,
        };
        match accepted {
            Ok((stream, client)) if connections.make_room(client.ip()) => {
                let activity = Arc::<Activity>::default();
                let task = connection(
                    stream,
                    client.ip(),
                    router.clone(),
                    Arc::clone(&activity),
                    stopping.clone(),
                );
                connections.add(client.ip(), activity, tokio::spawn(task));
                // A connection that has made room releases its file only once its task has run.
                tokio::task::yield_now().await;
            }
            Ok((_, client)) => tracing::debug!(%client, "refused: too many connections"),
            Err(why) => {
                tracing::debug!(%why, "cannot accept a connection");
                tokio::time::sleep(ERROR_PAUSE).await;
            }
        }
    }

    drop(listener);
    let _ = tokio::time::timeout(STOP_TIMEOUT, connections.ended()).await;
    Ok(())
}

/// Serves one connection until it closes, times out, or the server stops.
async fn connection(
    stream: TcpStream,
    client: IpAddr,
    router: Router,
    activity: Arc<Activity>,
    mut stopping: watch::Receiver<()>,
) {
    let _ = stream.set_nodelay(true);
    let mut stream = TimeoutStream::new(stream);
    stream.set_write_timeout(Some(WRITE_TIMEOUT));

    let router = TowerToHyperService::new(router);
    let service = service_fn(|mut request: hyper::Request<_>| {
        request.extensions_mut().insert(client);
        let busy = activity.begin();
        let response = router.call(request);
        async move {
            // The closure makes the body own `busy`, so the connection is busy until the body ends.
            let keep = |body: axum::body::Body| {
                body.map_err(move |why| {
                    let _ = &busy;
                    why
                })
            };
            Ok::<_, Infallible>(response.await?.map(keep))
        }
    });

    // Completes if the client sends no request in time.
    let silent = async {
        tokio::time::sleep(FIRST_REQUEST).await;
        if activity.has_requested() {
            pending().await
        }
    };

    let mut connection = pin!(
        http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(NEXT_REQUEST)
            .max_buf_size(BUFFER)
            .serve_connection(TokioIo::new(Box::pin(stream)), service)
    );

    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = silent => return,
        _ = stopping.changed() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(why) = ended {
        tracing::trace!(%why, "a connection ended early");
    }
}
