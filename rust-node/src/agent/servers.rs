//! Runs a node together with its HTTP and DNS servers.

use std::future::pending;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use super::dns::Sockets;
use super::http::{Access, Server};
use super::services::{Directory, Timeouts};
use crate::cli::error::{CliError, stop_result};
use crate::cli::log::warn;
use crate::cli::run::Running;
use crate::cli::settings::Settings;
use crate::cli::shutdown;
use mumbai_gossip::{Config, Node};

pub(super) async fn run_node(
    settings: &Settings,
    listen: SocketAddr,
    config: Config,
) -> Result<(), CliError> {
    // Bind first, so that a port in use is reported before the node joins the cluster.
    let listeners = Listeners::bind(settings, &config).await?;
    let mut running = Running::start(settings, listen, config).await?;
    let (agent, addresses) = listeners.serve(&running.node, &running.id, settings).await?;

    running.until_signal(&addresses).await?;
    agent.stop(&running.node).await
}

/// Checks the settings of the servers, without opening a port.
pub(super) fn check(settings: &Settings) -> Result<(), CliError> {
    settings.http()?;
    settings.dns()?;
    Ok(())
}

/// The sockets of the optional servers.
struct Listeners {
    http: Option<(TcpListener, Access)>,
    dns: Option<Sockets>,
    advertised_ip: IpAddr,
    timeouts: Timeouts,
}

impl Listeners {
    async fn bind(settings: &Settings, config: &Config) -> Result<Self, CliError> {
        let timeouts = Timeouts::new(settings.isolation_timeout(), &config.parameters);
        let advertised_ip = config.address.ip().to_canonical();
        let mut listeners = Self { http: None, dns: None, advertised_ip, timeouts };
        if let Some((address, access)) = settings.http()? {
            let failure =
                |error| CliError::failure(format!("cannot serve HTTP at {address}: {error}"));
            listeners.http = Some((bind_tcp(address).map_err(failure)?, access));
        }
        if let Some(address) = settings.dns()? {
            let failure =
                |error| CliError::failure(format!("cannot serve DNS at {address}: {error}"));
            listeners.dns = Some(Sockets::bind(address).await.map_err(failure)?);
        }
        Ok(listeners)
    }

    /// Starts the servers. Also returns the lines that announce their addresses.
    async fn serve(
        self,
        node: &Arc<Node>,
        id: &str,
        settings: &Settings,
    ) -> Result<(Agent, String), CliError> {
        let mut agent = Agent { server: None, http_drain: settings.http_drain() };
        let mut lines = String::new();
        if !settings.has_servers() {
            return Ok((agent, lines));
        }

        let directory = Directory::start(Arc::clone(node), id, self.advertised_ip, self.timeouts);
        if let Some((listener, access)) = self.http {
            access.follow_files(warn);
            let lease = settings.lease();
            let started =
                Server::start(listener, Arc::clone(node), directory.clone(), access, lease);
            let started = started.await.map_err(CliError::failure)?;
            lines += &format!("serving http://{}\n", started.address());
            agent.server = Some(started);
        }

        if let Some(sockets) = self.dns {
            let address = sockets.address().map_err(CliError::failure)?;
            lines += &format!("answering DNS queries at {address}\n");
            tokio::spawn(sockets.serve(directory));
        }
        Ok((agent, lines))
    }
}

/// Binds `[::]` as `0.0.0.0` on a host without IPv6.
fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    let is_any_ipv6 = address.is_ipv6() && address.ip().is_unspecified();
    match TcpListener::bind(address) {
        Err(error) if is_any_ipv6 && error.kind() != io::ErrorKind::AddrInUse => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port()))
        }
        result => result,
    }
}

/// The running servers.
struct Agent {
    server: Option<Server>,
    /// The value of `--http-drain`.
    http_drain: Option<Duration>,
}

impl Agent {
    /// Stops a node and its HTTP server. Fails if a write that a client relies on may be lost.
    async fn stop(self, node: &Node) -> Result<(), CliError> {
        let Some(server) = self.server else {
            return stop_result(node.stop().await);
        };

        if self.http_drain.is_none() {
            server.await_deregistrations().await;
        }
        server.drain();
        drain(node, self.http_drain.unwrap_or_default()).await;

        // Peers learn of the shutdown before any client does.
        let stopped = node.stop().await;
        let result = match stopped {
            Err(loss) if loss.keys().iter().any(|key| server.has_acknowledged(key)) => {
                Err(CliError::failure(loss))
            }
            stopped => stop_result(stopped),
        };
        server.stop().await;
        result
    }
}

/// Waits for load balancers to notice the shutdown, unless a second signal arrives.
async fn drain(node: &Node, time: Duration) {
    let second_signal = async {
        // Some supervisors send the first signal twice.
        tokio::time::sleep(Duration::from_secs(1)).await;
        match shutdown::requested() {
            Ok(signal) => signal.await,
            Err(_) => pending().await,
        }
    };

    tokio::select! {
        () = tokio::time::sleep(time) => {}
        () = node.stopped() => {}
        _ = second_signal => {}
    }
}
