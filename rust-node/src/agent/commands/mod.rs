//! The commands that use a running node through its HTTP API.

mod exit;
mod follow;
#[cfg(unix)]
mod init;
mod problem;
mod register;
mod shell;
mod signals;
mod table;
#[cfg(unix)]
mod tty;
mod watch;

use std::collections::BTreeSet;
use std::io::{self, Write};

use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};
use hyper::Method;
use serde_json::Value;

use crate::agent::arguments::host_and_port;
use crate::agent::client::{Client, ClientError, Written, encoded, is_https, path};
use crate::agent::services::{Address, Retirement};
use crate::agent::token::Token;
use crate::cli::error::CliError;
use crate::cli::terminal::{changes_layout, escape, queue_reports, report};
use crate::cli::text::json_or_text;

/// The advice for an `https://` address.
const NO_TLS: &str = "client commands do not support TLS; use an agent on this host, or open a \
    tunnel with `ssh -L` or stunnel and pass its local port to --http";

/// What `set` and `delete` say if no peer has confirmed their write.
const UNCONFIRMED: &str = "stored on this agent only; it will spread when a peer is reachable";

#[derive(Debug, Subcommand)]
enum Action {
    /// List the members of the cluster
    Members {
        /// Print JSON instead of a table
        #[arg(long)]
        json: bool,
    },
    /// Print the value of a key, or all keys and their values
    Get {
        /// Key to read; omit it to list keys
        key: Option<String>,
        /// List only keys that start with this prefix
        #[arg(long, value_name = "TEXT", default_value = "", conflicts_with = "key")]
        prefix: String,
        /// Exit silently with this status if the key does not exist
        #[arg(long, value_name = "STATUS", requires = "key")]
        missing_status: Option<u8>,
    },
    /// Write a value to the cluster
    Set {
        /// Key to write
        key: String,
        /// JSON value; anything else is stored as a string
        #[arg(allow_negative_numbers = true)]
        value: String,
        /// Keep the value visible only while the node is a live member
        #[arg(long)]
        register: bool,
        /// Register the value, and delete it unless it is set again within this time
        #[arg(long, value_name = "SECONDS")]
        ttl: Option<u32>,
        /// Exit with status 1 unless a peer confirms the write within two seconds
        #[arg(long)]
        wait: bool,
    },
    /// Delete a key from the cluster
    Delete {
        /// Key to delete
        key: String,
        /// Also remove an instance that is failing or unreachable
        #[arg(long)]
        force: bool,
        /// Exit silently with this status if the key does not exist
        #[arg(long, value_name = "STATUS")]
        missing_status: Option<u8>,
        /// Exit with status 1 unless a peer confirms the deletion within two seconds
        #[arg(long)]
        wait: bool,
    },
    /// Print the members and entries, and then every change, as JSON lines
    Watch {
        /// Watch only keys that start with this prefix
        #[arg(default_value = "")]
        prefix: String,
    },
    /// List the instances of services, with the reason why each is or is not served
    Services {
        /// List only instances whose keys start with this prefix
        #[arg(default_value = "")]
        prefix: String,
        /// Print JSON instead of a table
        #[arg(long)]
        json: bool,
    },
    /// Run a service, and keep it registered while it is healthy
    Register(register::Options),
    /// Render a template to a file whenever the keys change
    Follow(follow::Options),
    /// Remove the instances of a host that is gone for good, and stop waiting for the host
    Retire {
        /// Node id of the host, as in the HOST column of `services`
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        host: String,
    },
}

// The node that a command uses. A documentation comment would replace each command's own help.
#[derive(Debug, Args)]
struct Server {
    /// Port, HOST:PORT or http:// URL of the node's HTTP API; repeat the flag to fail over between nodes
    #[arg(long, value_name = "ADDRESS", default_value = "7100", value_parser = agent_address)]
    http: Vec<String>,
    /// File that contains the node's token [default: the value of MUMBAI_GOSSIP_HTTP_TOKEN]
    #[arg(long, value_name = "FILE")]
    http_token_file: Option<String>,
    /// Host header to send, by which a proxy chooses the site [default: the host from --http]
    #[arg(long, value_name = "HOST")]
    host_header: Option<String>,
}

impl Server {
    /// A proxy would route the header of another agent's name to its default site.
    fn check_host_header(&self) -> Result<(), &'static str> {
        let addresses = self.http.iter().filter_map(|address| address.rsplit_once(':'));
        let hosts: BTreeSet<_> = addresses.map(|(host, _)| host).collect();
        if self.host_header.is_some() && hosts.len() > 1 {
            return Err("--host-header applies to every --http, so all must name the same host");
        }
        Ok(())
    }
}

impl From<ClientError> for CliError {
    fn from(error: ClientError) -> Self {
        Self::failure(error)
    }
}

pub(super) fn commands() -> Vec<Command> {
    let all = Action::augment_subcommands(Command::new(""));
    // Each command has got its place in this list, and must get a new place in the whole help.
    let unplaced = all.get_subcommands().map(|command| command.clone().display_order(None));
    unplaced.map(Server::augment_args).collect()
}

pub(super) fn has(name: &str) -> bool {
    Action::has_subcommand(name)
}

/// Runs the command that `matches` names. The inner error is an error in writing to `output`.
pub(super) fn run(matches: &ArgMatches, output: impl Write) -> Result<io::Result<()>, CliError> {
    let action = Action::from_arg_matches(matches).map_err(CliError::usage)?;
    let (_, arguments) = matches.subcommand().ok_or_else(|| CliError::usage("missing command"))?;
    let server = Server::from_arg_matches(arguments).map_err(CliError::usage)?;
    server.check_host_header().map_err(CliError::usage)?;

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(CliError::failure)?;
    #[cfg(unix)]
    if init::is_pid_1() {
        let status = runtime.block_on(init::supervise()).map_err(CliError::failure)?;
        return CliError::exit_like(status).map(Ok);
    }

    // A blocked log must not hold up a key's renewal, a forwarded signal or a file's update.
    if matches!(action, Action::Register(_) | Action::Follow(_)) {
        queue_reports();
    }

    let token = Token::find(server.http_token_file.as_deref()).map_err(CliError::usage)?;
    let client = Client::new(server.http, token, server.host_header);
    let result = runtime.block_on(execute(client, action, output));
    // Do not wait for a name lookup that hangs.
    runtime.shutdown_background();
    result
}

async fn execute(
    mut client: Client,
    action: Action,
    mut output: impl Write,
) -> Result<io::Result<()>, CliError> {
    // `members` and `services` explain a partition, so they stay with an agent that is cut off.
    // `register` chooses by itself, because it must know which agent comes first.
    if !matches!(action, Action::Members { .. } | Action::Services { .. } | Action::Register(_)) {
        client.prefer_connected().await;
    }

    let text = match action {
        Action::Members { json: true } => members(&mut client).await?.to_string(),
        Action::Members { json: false } => table::members(&members(&mut client).await?),
        Action::Services { prefix, json } => {
            let instances = client.get(&format!("/services?prefix={}", encoded(&prefix))).await?;
            if json {
                instances.to_string()
            } else {
                table::services(serde_json::from_value(instances).map_err(CliError::failure)?)
            }
        }
        Action::Get { key: Some(key), missing_status, .. } => {
            or_missing(client.get(&path(&key)).await, missing_status)?.to_string()
        }
        Action::Get { key: None, prefix, .. } => {
            format!("{:#}", client.get(&format!("/keys?prefix={}", encoded(&prefix))).await?)
        }
        Action::Set { key, value, register, ttl, wait } => {
            let value = json_or_text(&value).map_err(CliError::usage)?;
            let ttl = ttl.map(|ttl| format!("ttl={ttl}"));
            let flags = [register.then_some("register"), ttl.as_deref(), wait.then_some("wait")];

            client.prefers_confirmation = true;
            let written = client.write(&key, &query(&flags), Some(&value)).await?;
            return check_confirmation(written, wait).map(Ok);
        }
        Action::Delete { key, force, missing_status, wait } => {
            let flags = [force.then_some("force"), wait.then_some("wait")];

            client.prefers_confirmation = true;
            let written = client.write(&key, &query(&flags), None).await;
            return check_confirmation(or_missing(written, missing_status)?, wait).map(Ok);
        }
        Action::Retire { host } => retire(&mut client, &host).await?,
        Action::Watch { prefix } => return watch::run(client, &prefix, output).await,
        Action::Register(options) => return register::run(client, options).await.map(Ok),
        Action::Follow(options) => return follow::run(client, options).await.map(Ok),
    };

    Ok(writeln!(output, "{}", printable(&text)).and_then(|()| output.flush()))
}

/// Escapes the control characters that JSON allows in strings. The result is equivalent JSON.
fn printable(json: &str) -> String {
    escape(json, |c| matches!(c, '\u{7f}'..='\u{9f}') || changes_layout(c))
}

/// The query string with the parameters that are present.
fn query(parameters: &[Option<&str>]) -> String {
    let present: Vec<_> = parameters.iter().flatten().copied().collect();
    if present.is_empty() { String::new() } else { format!("?{}", present.join("&")) }
}

/// Reports a write that no peer has confirmed. That is a failure only with `--wait`.
fn check_confirmation(written: Written, is_required: bool) -> Result<(), CliError> {
    let doubt = match written {
        Written::Unconfirmed => UNCONFIRMED,
        Written::AbsentAtNext => {
            "the deletion is unconfirmed, because one agent did not respond and the next one does \
             not have the key; check with `get` once the first agent is back"
        }
        Written::Stored if is_required => "stored, but the agent ignored --wait; upgrade it",
        Written::Stored | Written::Confirmed => return Ok(()),
    };

    if is_required {
        return Err(CliError::failure(doubt));
    }
    report(doubt);
    Ok(())
}

/// An agent that is not ready still lists its members, because that list helps to find the cause.
async fn members(client: &mut Client) -> Result<Value, ClientError> {
    let members = client.get("/members").await?;
    let is_alone = members.get(1).is_none();
    if is_alone && let Err(ClientError::Failed(reason)) = client.check_ready().await {
        report(&format!("the list may be incomplete, because the node is not ready: {reason}"));
    }
    Ok(members)
}

async fn retire(client: &mut Client, host: &str) -> Result<String, CliError> {
    let body = client.request(Method::DELETE, &format!("/hosts/{}", encoded(host)), "").await?;
    let Retirement { instances, live, unknown, similar } =
        serde_json::from_slice(&body).map_err(CliError::failure)?;

    if unknown {
        let advice = match similar {
            Some(id) => format!("did you mean {id}?"),
            None => "use the node id, as in the HOST column of `services`".to_owned(),
        };
        let agent = client.agent();
        return Err(CliError::failure(format!(
            "the node at {agent} knows no host {host}; {advice}"
        )));
    }

    let effect = if live { "instances to remove once it stops" } else { "instances removed" };
    Ok(format!("retired {host}; {effect}: {instances}"))
}

/// Turns a value of `--http` into `HOST:PORT`.
fn agent_address(text: &str) -> Result<String, String> {
    if is_https(text) {
        return Err(NO_TLS.to_owned());
    }

    // A URL without a port stands for port 80.
    if let Some(host) = text.strip_prefix("http://")
        && let Some(address) = Address::parse(&format!("{}:80", host.trim_end_matches('/')))
    {
        return Ok(address.to_string());
    }
    host_and_port(text)
}

/// Applies `--missing-status`.
fn or_missing<T>(result: Result<T, ClientError>, status: Option<u8>) -> Result<T, CliError> {
    result.map_err(|error| match (error, status) {
        (ClientError::UnknownKey(_), Some(status)) => CliError::silent(status),
        (error, _) => error.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_url_may_leave_out_the_port() {
        for (text, address) in [
            ("http://gossip.test/", "gossip.test:80"),
            ("http://[::1]", "[::1]:80"),
            ("http://gossip.test:81", "gossip.test:81"),
            ("http://7100", "127.0.0.1:7100"),
        ] {
            assert_eq!(agent_address(text).as_deref(), Ok(address));
        }

        for text in ["gossip.test", "http://", "http://gossip.test:x", "http://gossip.test/keys"] {
            assert!(agent_address(text).is_err(), "{text}");
        }
    }
}
