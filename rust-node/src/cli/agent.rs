//! What the agent adds to the command line: the servers of `run`, `token`, and the client commands.
//! `no_agent.rs` takes the place of this module in a build without the agent.

use std::future::pending;
use std::io::{self, IsTerminal, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use clap::{Arg, ArgMatches, Command};

use super::error::{CliError, stop_result};
use super::log::warn;
use super::secret_output::print_secret;
use super::settings::Settings;
use super::{commands, signals};
use crate::dns::Sockets;
use crate::http::{Access, Server};
use crate::services::{Directory, Timeouts};
use crate::token;
use mumbai_gossip::{Config, Node};

pub(super) fn commands() -> Vec<Command> {
    let from = Arg::new("from")
        .long("from")
        .value_name("FILE")
        .help("Print the token that clients read from this file, instead of a new token");
    let token = Command::new("token").about("Print a new token for the HTTP API").arg(from);
    [vec![token], commands::commands()].concat()
}

/// Runs one of `commands`. The inner error is an error in writing to `output`.
pub(super) fn run_command(
    matches: &ArgMatches,
    output: impl Write,
) -> Result<io::Result<()>, CliError> {
    match matches.subcommand() {
        Some(("token", arguments)) => Ok(print_secret(output, &token_text(arguments)?)),
        _ => commands::run(matches, output),
    }
}

/// The output of `token`.
fn token_text(arguments: &ArgMatches) -> Result<String, CliError> {
    // Scripts store this output as a secret, and a line feed would end up in the clients' header.
    let end = if io::stdout().is_terminal() { "\n" } else { "" };
    let token = match arguments.get_one::<String>("from") {
        Some(path) => token::first_in(path).map_err(CliError::usage)?,
        None => hex::encode(rand::random::<[u8; 32]>()),
    };
    Ok(format!("{token}{end}"))
}

/// Checks the settings of the servers, without opening a port.
pub(super) fn check(settings: &Settings) -> Result<(), CliError> {
    settings.http()?;
    settings.dns()?;
    Ok(())
}

/// The sockets of the optional servers.
pub(super) struct Listeners {
    http: Option<(TcpListener, Access)>,
    dns: Option<Sockets>,
    timeouts: Timeouts,
}

impl Listeners {
    pub(super) async fn bind(settings: &Settings, config: &Config) -> Result<Self, CliError> {
        let timeouts = Timeouts::new(settings.isolation_timeout(), &config.parameters);
        let mut listeners = Self { http: None, dns: None, timeouts };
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
    pub(super) async fn serve(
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

        let directory = Directory::start(Arc::clone(node), id, self.timeouts);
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
pub(super) struct Agent {
    server: Option<Server>,
    /// The value of `--http-drain`.
    http_drain: Option<Duration>,
}

impl Agent {
    /// Stops a node and its HTTP server. Fails if a write that a client relies on may be lost.
    pub(super) async fn stop(self, node: &Node) -> Result<(), CliError> {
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
