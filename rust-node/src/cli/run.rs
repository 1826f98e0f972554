//! `run`: a node as a process.

use std::future::pending;
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use super::error::CliError;
use super::log::Log;
use super::settings::{Settings, with_flags};
use super::{signals, systemd};
use crate::dns::Sockets;
use crate::http::{Server, refusal};
use mumbai_gossip::protocol::ConfigError;
use mumbai_gossip::wire::Reason;
use mumbai_gossip::{Config, Node, NodeError, StartError, StateError};

/// Runs a node until a signal ends it (MGP1-LIV-020).
pub(super) fn run(settings: Settings) -> Result<(), CliError> {
    let (level, format) = (settings.log_level()?, settings.log_format()?);
    let (listen, config) = settings.node()?;
    let log = Log::start(level, format, &config.node_id);
    let result = run_node(settings, listen, config);
    log.flush();
    result
}

fn run_node(settings: Settings, listen: SocketAddr, config: Config) -> Result<(), CliError> {
    // A taken port is reported before the node joins the cluster.
    let http = settings.http()?.map(|(address, access)| {
        let listener = TcpListener::bind(address)
            .or_else(|why| match address {
                // This host has no IPv6.
                SocketAddr::V6(all)
                    if all.ip().is_unspecified() && why.kind() != io::ErrorKind::AddrInUse =>
                {
                    TcpListener::bind((Ipv4Addr::UNSPECIFIED, all.port()))
                }
                _ => Err(why),
            })
            .map_err(|why| CliError::failure(format!("cannot serve HTTP at {address}: {why}")));
        listener.map(|listener| (listener, access))
    });
    let http = http.transpose()?;
    let dns = settings.dns()?;
    let lease = settings.lease();
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).enable_all().build();
    runtime.map_err(CliError::failure)?.block_on(async {
        let signal = signals::shutdown().map_err(CliError::failure)?;
        let dns = match dns {
            Some(address) => Some(Sockets::bind(address).await.map_err(|why| {
                CliError::failure(format!("cannot answer DNS queries at {address}: {why}"))
            })?),
            None => None,
        };
        let id = config.node_id.clone();
        let mut node = Node::builder(config).listen(listen).lease(lease);
        for seed in &settings.seed {
            node = node.seed(seed);
        }
        if let Some(directory) = &settings.state_dir {
            node = node.state_dir(directory);
        }
        let node = node.start().await.map_err(|why| match why {
            StartError::Config(ConfigError::Parameter(why)) => with_flags(&why),
            StartError::Config(_) | StartError::State(StateError::Cluster { .. }) => {
                CliError::usage(why)
            }
            // A later version wrote the state.
            StartError::State(StateError::Access { why: ref error, .. })
                if error.kind() == io::ErrorKind::InvalidData =>
            {
                CliError::usage(why)
            }
            StartError::Bind { .. } | StartError::State(_) => CliError::failure(why),
        })?;
        let drain = settings.http_drain();
        if let Some(path) = &settings.key_file {
            node.follow_key_file(path).map_err(CliError::usage)?;
        }
        if let Err(why) = write(&node, settings).await {
            node.stop().await;
            return Err(why);
        }
        let node = Arc::new(node);
        let mut server = None;
        if let Some((listener, access)) = http {
            let started = Server::start(listener, Arc::clone(&node), access, lease).await;
            server = Some(started.map_err(CliError::failure)?);
        }
        // The node also runs if standard output is closed.
        let _ = writeln!(io::stdout(), "mumbai-gossip {id} listening on {}", node.local_addr());
        if let Some(server) = &server {
            let _ = writeln!(io::stdout(), "serving http://{}", server.address());
        }
        if let Some(sockets) = dns {
            let address = sockets.address().map_err(CliError::failure)?;
            let _ = writeln!(io::stdout(), "answering DNS queries at {address}");
            tokio::spawn(sockets.serve(Arc::clone(&node)));
        }
        tokio::select! {
            () = signal => {}
            () = node.stopped() => return Err(CliError::failure("the node stopped after an error")),
            () = async { systemd::report_start(&node).await; pending().await } => {}
        }
        systemd::report_stop();
        if let Some(server) = &server {
            server.drain();
        }
        if server.is_some() && !drain.is_zero() {
            let second_signal = async {
                // Some supervisors send the first one twice.
                tokio::time::sleep(Duration::from_secs(1)).await;
                match signals::shutdown() {
                    Ok(signal) => signal.await,
                    Err(_) => pending().await,
                }
            };
            tokio::select! {
                () = tokio::time::sleep(drain) => {}
                () = node.stopped() => {}
                () = second_signal => {}
            }
        }
        // The other nodes learn it before any client does.
        node.stop().await;
        if let Some(server) = server {
            server.stop().await;
        }
        Ok(())
    })
}

async fn write(node: &Node, settings: Settings) -> Result<(), CliError> {
    let error = |key: &str, why: NodeError| {
        let advice = match why {
            NodeError::Refused(reason) => format!(": {}", refusal(reason)),
            NodeError::Stopped => String::new(),
        };
        let line = format!("key `{key}`: {why}{advice}");
        match why {
            // Somebody may delete keys, and the next start succeeds.
            NodeError::Stopped | NodeError::Refused(Reason::EntryCapacity) => {
                CliError::failure(line)
            }
            NodeError::Refused(_) => CliError::usage(line),
        }
    };
    for (key, value) in settings.set {
        node.set(key.as_str(), value).await.map_err(|why| error(&key, why))?;
    }
    for (key, value) in settings.register {
        node.register(key.as_str(), value).await.map_err(|why| error(&key, why))?;
    }
    Ok(())
}
