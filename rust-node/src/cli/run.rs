//! `run`: runs a node, and optionally its HTTP and DNS servers.

use std::collections::BTreeSet;
use std::future::pending;
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use super::error::CliError;
use super::log::{Log, warn};
use super::settings::{Settings, with_flags};
use super::{flag_names, signals, systemd};
use crate::dns::Sockets;
use crate::http::{Access, Server};
use crate::services::{Directory, Timeouts};
use mumbai_gossip::protocol::ConfigError;
use mumbai_gossip::sealed::Plain;
use mumbai_gossip::wire::Reason;
use mumbai_gossip::{
    Config, Node, NodeBuilder, NodeError, StartError, StateError, StopError, WriteError,
};

/// Runs a node until a signal tells it to leave (MGP1-LIV-020).
pub(super) fn run(settings: Settings) -> Result<(), CliError> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(CliError::failure)?;
    let (listen, config, log) = prepare(&settings)?;

    let result = runtime.block_on(run_node(&settings, listen, config));
    drop(runtime);
    log.flush();
    result
}

/// Starts the log with the warnings about the settings. Returns the address to listen on, and the
/// configuration of the node.
pub(super) fn prepare(settings: &Settings) -> Result<(SocketAddr, Config, Log), CliError> {
    let level = settings.log_level()?;
    let format = settings.log_format()?;
    let (listen, config) = settings.node()?;
    // Keys that a state directory restores can be written again even if they exceed the limit.
    if settings.state_dir.is_none() {
        check_key_count(settings, config.parameters.max_entries)?;
    }

    let log = Log::start(level, format, &config.node_id);
    if let Some(line) = settings.ambiguous_name(config.address.ip()) {
        warn(&line);
    }
    Ok((listen, config, log))
}

/// Fails if the keys of `--set` and `--register` would not fit even into an empty store.
pub(super) fn check_key_count(settings: &Settings, max_entries: u64) -> Result<(), CliError> {
    let keys = settings.set.iter().chain(&settings.register).map(|(key, _)| key);
    let count = keys.collect::<BTreeSet<_>>().len();
    // A limit of 0 is invalid by itself, and gets its own error.
    if max_entries > 0 && count as u64 > max_entries {
        return Err(CliError::usage(format!(
            "--set and --register name {count} keys, but --max-entries is {max_entries}; \
             raise it on all nodes"
        )));
    }
    Ok(())
}

async fn run_node(settings: &Settings, listen: SocketAddr, config: Config) -> Result<(), CliError> {
    // Bind first, so that a port in use is reported before the node joins the cluster.
    let listeners = Listeners::bind(settings).await?;
    let shutdown = signals::shutdown().map_err(CliError::failure)?;

    let id = config.node_id.clone();
    let encryption = describe_encryption(&config);
    let timeouts = Timeouts::new(settings.isolation_timeout(), &config.parameters);
    let node = Arc::new(start(settings, listen, config).await?);
    let (server, addresses) = listeners.serve(&node, &id, timeouts, settings.lease()).await?;
    tracing::info!("{encryption}");
    // The node keeps running if standard output is closed.
    let _ =
        write!(io::stdout(), "mumbai-gossip {id} listening on {}\n{addresses}", node.local_addr());

    tokio::select! {
        signal = shutdown => tracing::info!("received {signal}; leaving the cluster"),
        () = node.stopped() => return Err(CliError::failure("the node stopped after an error")),
        () = async { systemd::report_start(&node).await; pending().await } => {}
    }

    systemd::report_stop();
    let stopped = match server {
        Some(server) => stop_agent(&node, server, settings.http_drain()).await,
        None => node.stop().await,
    };
    match stopped {
        // MGP1-LIV-020 requires status 0, unless the disk has failed.
        Err(loss @ StopError::Unconfirmed { .. }) => warn(&loss.to_string()),
        stopped => stopped.map_err(CliError::failure)?,
    }
    Ok(())
}

/// Stops a node and its HTTP server. `http_drain` is the value of `--http-drain`.
async fn stop_agent(
    node: &Node,
    server: Server,
    http_drain: Option<Duration>,
) -> Result<(), StopError> {
    if http_drain.is_none() {
        server.await_deregistrations().await;
    }
    server.drain();
    drain(node, http_drain.unwrap_or_default()).await;

    // Peers learn of the shutdown before any client does.
    let stopped = node.stop_as_agent().await;
    server.stop().await;
    stopped
}

pub(super) fn describe_encryption(config: &Config) -> &'static str {
    if config.keyring.is_none() {
        return "gossip is not encrypted, because no key file is set";
    }
    match config.plain {
        Plain::Send => "gossip is not encrypted, because `plain` is `send`",
        Plain::Accept => "gossip is encrypted, but plaintext is accepted too",
        Plain::Refuse => "gossip is encrypted",
    }
}

/// The sockets of the optional servers.
struct Listeners {
    http: Option<(TcpListener, Access)>,
    dns: Option<Sockets>,
}

impl Listeners {
    async fn bind(settings: &Settings) -> Result<Self, CliError> {
        let mut listeners = Self { http: None, dns: None };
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

    /// Starts the servers. Returns the HTTP server, and the lines that announce their addresses.
    async fn serve(
        self,
        node: &Arc<Node>,
        id: &str,
        timeouts: Timeouts,
        lease: Duration,
    ) -> Result<(Option<Server>, String), CliError> {
        let mut server = None;
        let mut lines = String::new();
        if self.http.is_none() && self.dns.is_none() {
            return Ok((server, lines));
        }

        let directory = Directory::start(Arc::clone(node), id, timeouts);
        if let Some((listener, access)) = self.http {
            access.follow_files(warn);
            let started =
                Server::start(listener, Arc::clone(node), directory.clone(), access, lease);
            let started = started.await.map_err(CliError::failure)?;
            lines += &format!("serving http://{}\n", started.address());
            server = Some(started);
        }

        if let Some(sockets) = self.dns {
            let address = sockets.address().map_err(CliError::failure)?;
            lines += &format!("answering DNS queries at {address}\n");
            tokio::spawn(sockets.serve(directory));
        }
        Ok((server, lines))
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

pub(super) fn builder(settings: &Settings, listen: SocketAddr, config: Config) -> NodeBuilder {
    let mut builder = Node::builder(config).listen(listen).lease(settings.lease());
    if settings.allows_unencrypted() {
        builder = builder.allow_unencrypted();
    }
    for seed in &settings.seed {
        builder = builder.seed(seed);
    }
    if let Some(directory) = &settings.state_dir {
        builder = builder.state_dir(directory);
    }
    builder
}

async fn start(settings: &Settings, listen: SocketAddr, config: Config) -> Result<Node, CliError> {
    let max_entries = config.parameters.max_entries;
    let node = builder(settings, listen, config).start().await.map_err(start_error)?;
    if let Err(error) = write(&node, settings).await {
        // The refused write is the error to report, and a failed save is logged.
        let _ = node.stop().await;
        check_key_count(settings, max_entries)?;
        return Err(error);
    }
    Ok(node)
}

pub(super) fn start_error(error: StartError) -> CliError {
    match &error {
        StartError::Config(ConfigError::Parameter(parameter)) => with_flags(parameter),
        StartError::Config(ConfigError::Unencrypted(host)) => CliError::usage(format!(
            "cannot listen on {host} without an encryption key, because anyone who can reach it \
             could read and write the store; create a key with `mumbai-gossip keygen` and pass it \
             with --key-file, or pass --allow-unencrypted on a trusted network"
        )),
        StartError::Config(_)
        | StartError::State(StateError::Cluster { .. } | StateError::Damaged { .. }) => {
            CliError::usage(error)
        }
        // A newer version wrote the state file.
        StartError::State(StateError::Access { why, .. })
            if why.kind() == io::ErrorKind::InvalidData =>
        {
            CliError::usage(error)
        }
        StartError::Bind { .. } | StartError::State(_) => CliError::failure(error),
    }
}

/// Waits for load balancers to notice the shutdown, unless a second signal arrives.
async fn drain(node: &Node, time: Duration) {
    let second_signal = async {
        // Some supervisors send the first signal twice.
        tokio::time::sleep(Duration::from_secs(1)).await;
        match signals::shutdown() {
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

/// Writes the entries of `--set` and `--register`.
async fn write(node: &Node, settings: &Settings) -> Result<(), CliError> {
    for (key, value) in &settings.set {
        node.try_set(key.as_str(), value.clone()).await.map_err(write_error)?;
    }
    for (key, value) in &settings.register {
        node.try_register(key.as_str(), value.clone()).await.map_err(write_error)?;
    }
    Ok(())
}

pub(super) fn write_error(error: WriteError) -> CliError {
    let mut line = flag_names::translate(&error.to_string());
    if let NodeError::Refused(reason) = error.kind {
        line += &format!(" ({reason})");
    }

    match error.kind {
        // A later start can succeed if keys are deleted, or the clock is set, in the meantime.
        NodeError::Stopped
        | NodeError::Refused(Reason::EntryCapacity | Reason::EntryFuture | Reason::EntryExpired) => {
            CliError::failure(line)
        }
        NodeError::Refused(_) => CliError::usage(line),
    }
}
