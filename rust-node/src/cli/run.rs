//! `run`: runs a node until a signal tells it to leave (MGP1-LIV-020).

use std::collections::BTreeSet;
use std::future::pending;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use super::error::{CliError, stop_result};
use super::log::{Log, warn};
use super::settings::{Settings, with_flags};
use super::{flag_names, shutdown, systemd};
use mumbai_gossip::protocol::ConfigError;
use mumbai_gossip::sealed::Plain;
use mumbai_gossip::wire::Reason;
use mumbai_gossip::{Config, Node, NodeBuilder, NodeError, StartError, StateError, WriteError};

/// Calls `run_node` with a runtime, the log, the address to listen on, and the node's configuration.
pub(crate) fn run(
    settings: &Settings,
    run_node: impl AsyncFnOnce(&Settings, SocketAddr, Config) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(CliError::failure)?;
    let (listen, config, log) = prepare(settings)?;

    let result = runtime.block_on(run_node(settings, listen, config));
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

/// Runs a node that has no servers.
pub(super) async fn run_node(
    settings: &Settings,
    listen: SocketAddr,
    config: Config,
) -> Result<(), CliError> {
    refuse_servers(settings)?;
    let mut running = Running::start(settings, listen, config).await?;
    running.until_signal("").await?;
    stop_result(running.node.stop().await)
}

pub(super) fn refuse_servers(settings: &Settings) -> Result<(), CliError> {
    if settings.has_servers() {
        return Err(CliError::usage(
            "this build has no agent; for --http, --dns and client commands, use the `mumbai-gossip` binary",
        ));
    }
    Ok(())
}

/// A node that has started and has written the entries of its settings.
pub(crate) struct Running {
    pub(crate) node: Arc<Node>,
    pub(crate) id: String,
    encryption: &'static str,
    shutdown: Pin<Box<dyn Future<Output = &'static str>>>,
}

impl Running {
    pub(crate) async fn start(
        settings: &Settings,
        listen: SocketAddr,
        config: Config,
    ) -> Result<Self, CliError> {
        let shutdown = Box::pin(shutdown::requested().map_err(CliError::failure)?);
        let id = config.node_id.clone();
        let encryption = describe_encryption(&config);
        let node = Arc::new(start(settings, listen, config).await?);
        Ok(Self { node, id, encryption, shutdown })
    }

    /// Prints the node's address and then `more_lines`, and waits until the node is asked to leave.
    pub(crate) async fn until_signal(&mut self, more_lines: &str) -> Result<(), CliError> {
        let Self { node, id, encryption, shutdown } = self;
        tracing::info!("{encryption}");
        let address = node.local_addr();
        // The node keeps running if standard output is closed.
        let _ = write!(io::stdout(), "mumbai-gossip {id} listening on {address}\n{more_lines}");

        tokio::select! {
            signal = shutdown => tracing::info!("received {signal}; leaving the cluster"),
            () = node.stopped() => return Err(CliError::failure("the node stopped after an error")),
            () = async { systemd::report_start(node).await; pending().await } => {}
        }

        systemd::report_stop();
        Ok(())
    }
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
        | NodeError::NotLoaded { .. }
        | NodeError::Refused(Reason::EntryCapacity | Reason::EntryFuture | Reason::EntryExpired) => {
            CliError::failure(line)
        }
        NodeError::Refused(_) => CliError::usage(line),
    }
}
