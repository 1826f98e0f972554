//! The commands that use a running node.

use std::io::{self, Write};
use std::time::Duration;

use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};
use hyper::Method;
use serde_json::Value;

use super::error::CliError;
use super::settings::http_address;
use super::{follow, register};
use crate::client::{Client, ClientError, Lines, encoded, path};
use crate::terminal::printable;
use crate::text::json_or_text;
use crate::token::Token;

/// Silence after which `watch` gives up: the node sends a comment every 10 seconds.
const SILENCE: Duration = Duration::from_secs(30);

#[derive(Debug, Subcommand)]
enum Action {
    /// Lists the members of the cluster
    Members {
        /// Prints JSON
        #[arg(long)]
        json: bool,
    },
    /// Prints the value of a key, or all keys with their values
    Get {
        key: Option<String>,
        /// Only keys that begin with this text
        #[arg(long, value_name = "TEXT", default_value = "", conflicts_with = "key")]
        prefix: String,
        /// Exit status for a missing key, without a message; otherwise 1, as for other errors
        #[arg(long, value_name = "STATUS", requires = "key")]
        missing_status: Option<u8>,
    },
    /// Writes a value for all nodes; one that is not JSON is a string
    Set {
        key: String,
        #[arg(allow_negative_numbers = true)]
        value: String,
        /// Readers see the value only while the node that you ask is a member
        #[arg(long)]
        register: bool,
        /// Registers the value; the node deletes it unless this is repeated within that time
        #[arg(long, value_name = "SECONDS")]
        ttl: Option<u32>,
    },
    /// Deletes a key for all nodes
    Delete {
        key: String,
        /// Exit status for a missing key, without a message; otherwise 1, as for other errors
        #[arg(long, value_name = "STATUS")]
        missing_status: Option<u8>,
    },
    /// Prints members and entries, and then each change, as lines of JSON
    Watch {
        /// Only keys that begin with this text
        #[arg(default_value = "")]
        prefix: String,
    },
    /// Runs a service, and registers a key while it runs and passes its check
    Register(register::Options),
    /// Keeps a file current that a template makes of the keys, such as the configuration of a proxy
    Follow(follow::Options),
}

// The node that a command uses. A documentation comment would replace the help of each command.
#[derive(Debug, Args)]
struct Server {
    /// Port or HOST:PORT of `run --http`; may be repeated: the next one is used when one is away
    #[arg(long, value_name = "ADDRESS", default_value = "7100")]
    http: Vec<String>,
    /// File with the token of the node [default: the one in MUMBAI_GOSSIP_HTTP_TOKEN]
    #[arg(long, value_name = "FILE")]
    http_token_file: Option<String>,
}

pub(super) fn commands() -> Vec<Command> {
    let all = Action::augment_subcommands(Command::new(""));
    all.get_subcommands().cloned().map(Server::augment_args).collect()
}

/// Carries out the command that `matches` names. The inner error is that of the output.
pub(super) fn run(matches: &ArgMatches, output: impl Write) -> Result<io::Result<()>, CliError> {
    let action = Action::from_arg_matches(matches).map_err(CliError::usage)?;
    let server = matches.subcommand().map(|(_, arguments)| Server::from_arg_matches(arguments));
    let server = server.transpose().map_err(CliError::usage)?;
    let Some(server) = server else {
        return Err(CliError::usage("a command is missing"));
    };
    let addresses = server.http.iter().map(|text| http_address(text)).collect::<Result<_, _>>()?;
    let token = Token::find(server.http_token_file.as_deref()).map_err(CliError::usage)?;
    let client = Client::new(addresses, token);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(CliError::failure)?.block_on(carry_out(&client, action, output))
}

async fn carry_out(
    client: &Client,
    action: Action,
    mut output: impl Write,
) -> Result<io::Result<()>, CliError> {
    let text = match action {
        Action::Members { json: true } => client.get("/members").await?.to_string(),
        Action::Members { json: false } => table(&client.get("/members").await?),
        Action::Get { key: Some(key), missing_status, .. } => client
            .get(&path(&key))
            .await
            .map_err(|error| or_missing(error, missing_status))?
            .to_string(),
        Action::Get { key: None, prefix, .. } => {
            let entries = client.get(&format!("/keys?prefix={}", encoded(&prefix))).await?;
            format!("{entries:#}")
        }
        Action::Set { key, value, register, ttl } => {
            let ttl = ttl.map(|ttl| format!("&ttl={ttl}")).unwrap_or_default();
            let path = format!("{}?register={register}{ttl}", path(&key));
            let json = json_or_text(&value).map_err(CliError::usage)?.to_string();
            drop(client.request(Method::PUT, &path, json).await?);
            return Ok(Ok(()));
        }
        Action::Delete { key, missing_status } => {
            let deleted = client.request(Method::DELETE, &path(&key), String::new()).await;
            drop(deleted.map_err(|error| or_missing(error, missing_status))?);
            return Ok(Ok(()));
        }
        Action::Watch { prefix } => return watch(client, &prefix, output).await,
        Action::Register(options) => {
            drop(output);
            return register::run(client, options).await.map(Ok);
        }
        Action::Follow(options) => return follow::run(client, options).await.map(Ok),
    };
    Ok(writeln!(output, "{}", printable(&text)).and_then(|()| output.flush()))
}

async fn watch(
    client: &Client,
    prefix: &str,
    mut output: impl Write,
) -> Result<io::Result<()>, CliError> {
    let path = format!("/events?prefix={}", encoded(prefix));
    let mut lines = Lines::new(client.request(Method::GET, &path, String::new()).await?, SILENCE);
    while let Some(text) = lines.next().await.map_err(|why| client.failure(why))? {
        for data in text.lines().filter_map(|line| line.strip_prefix("data: ")) {
            if let Err(why) = writeln!(output, "{}", printable(data)) {
                return Ok(Err(why));
            }
        }
        if let Err(why) = output.flush() {
            return Ok(Err(why));
        }
    }
    Err(CliError::failure("the node has stopped"))
}

/// Applies `--missing-status`.
fn or_missing(error: ClientError, missing_status: Option<u8>) -> CliError {
    match (error, missing_status) {
        (ClientError::UnknownKey(_), Some(status)) => CliError { status, line: String::new() },
        (error, _) => error.into(),
    }
}

/// The members as aligned columns.
fn table(members: &Value) -> String {
    let mut rows = vec![["NODE", "ADDRESS", "STATE", "SILENT", "METADATA"].map(str::to_owned)];
    for member in members.as_array().into_iter().flatten() {
        let text = |name: &str| member[name].as_str().unwrap_or_default().to_owned();
        let silence = match member["self"].as_bool() {
            Some(true) => "-".to_owned(),
            _ => format!("{:.1} s", member["silence"].as_f64().unwrap_or_default()),
        };
        let metadata = member["metadata"].to_string();
        rows.push([text("id"), text("address"), text("state"), silence, metadata]);
    }
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let [id, address, state, silence] = [0, 1, 2, 3].map(width);
    let line = |row: &[String; 5]| {
        let [a, b, c, d, e] = row;
        format!("{a:id$}  {b:address$}  {c:state$}  {d:>silence$}  {e}")
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}
