//! The commands that use a running node.

use std::cell::Cell;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Method, Request, Response, StatusCode, header};
use hyper_util::rt::TokioIo;
use percent_encoding::{NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde_json::Value;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpStream, ToSocketAddrs};
use tokio::time::timeout;

use super::lines::Lines;
use super::settings::http_address;
use super::{CliError, follow, register};
use crate::http::Token;
use crate::text::json_or_text;
use mumbai_gossip::wire::Reason;

/// Time in which a node accepts a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time in which a node responds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The same if another node can answer: a registration lasts for 15 seconds without one.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(6);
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
    let client = Client {
        addresses: server.http.iter().map(|text| http_address(text)).collect::<Result<_, _>>()?,
        current: Cell::new(0),
        token: Token::find(server.http_token_file.as_deref()).map_err(CliError::usage)?,
        missing_status: match action {
            Action::Get { missing_status, .. } | Action::Delete { missing_status, .. } => {
                missing_status
            }
            _ => None,
        },
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(CliError::failure)?.block_on(client.carry_out(action, output))
}

/// The nodes that a command can use.
pub(super) struct Client {
    addresses: Vec<SocketAddr>,
    /// The one that it uses now.
    current: Cell<usize>,
    token: Option<Token>,
    missing_status: Option<u8>,
}

impl Client {
    async fn carry_out(
        &self,
        action: Action,
        mut output: impl Write,
    ) -> Result<io::Result<()>, CliError> {
        let text = match action {
            Action::Members { json: true } => self.get("/members").await?.to_string(),
            Action::Members { json: false } => table(&self.get("/members").await?),
            Action::Get { key: Some(key), .. } => self.get(&path(&key)).await?.to_string(),
            Action::Get { key: None, prefix, .. } => {
                let entries = self.get(&format!("/keys?prefix={}", encoded(&prefix))).await?;
                format!("{entries:#}")
            }
            Action::Set { key, value, register, ttl } => {
                let ttl = ttl.map(|ttl| format!("&ttl={ttl}")).unwrap_or_default();
                let path = format!("{}?register={register}{ttl}", path(&key));
                let json = json_or_text(&value).map_err(CliError::usage)?.to_string();
                drop(self.request(Method::PUT, &path, json).await?);
                return Ok(Ok(()));
            }
            Action::Delete { key, .. } => {
                drop(self.request(Method::DELETE, &path(&key), String::new()).await?);
                return Ok(Ok(()));
            }
            Action::Watch { prefix } => return self.watch(&prefix, output).await,
            Action::Register(options) => {
                drop(output);
                return register::run(self, options).await.map(Ok);
            }
            Action::Follow(options) => return follow::run(self, options).await.map(Ok),
        };
        Ok(writeln!(output, "{}", printable(&text)).and_then(|()| output.flush()))
    }

    pub(super) async fn get(&self, path: &str) -> Result<Value, CliError> {
        self.json(self.request(Method::GET, path, String::new()).await?).await
    }

    /// The value of a key, if there is one.
    pub(super) async fn value(&self, key: &str) -> Result<Option<Value>, CliError> {
        let response = self.response(Method::GET, &path(key), String::new()).await?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        self.json(self.read(response).await?).await.map(Some)
    }

    async fn json(&self, body: Incoming) -> Result<Value, CliError> {
        let text = timeout(RESPONSE_TIMEOUT, body.collect()).await;
        let text = text.map_err(|_| self.failure("the response did not end"))?;
        let text = text.map_err(|why| self.failure(why))?.to_bytes();
        serde_json::from_slice(&text).map_err(|why| self.failure(why))
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.addresses[self.current.get()]
    }

    /// Uses the next node from now on.
    pub(super) fn turn(&self) {
        self.current.set((self.current.get() + 1) % self.addresses.len());
    }

    /// Returns when the node refuses or ends an idle connection, as it does when it stops.
    pub(super) async fn disconnected(&self) {
        if let Ok(mut stream) = TcpStream::connect(self.address()).await {
            // A node sends nothing unasked.
            let _ = stream.read_u8().await;
        }
    }

    /// Sends a request to the first node that answers. Returns the body of the response, unless it
    /// is an error.
    pub(super) async fn request(
        &self,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<Incoming, CliError> {
        self.read(self.response(method, path, body).await?).await
    }

    /// The response of the first node that answers, whatever its status.
    pub(super) async fn response(
        &self,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<Response<Incoming>, CliError> {
        let mut first_error = None;
        for _ in 0..self.addresses.len() {
            match self.send(&method, path, &body).await {
                Ok(response) => return Ok(response),
                Err(why) => {
                    first_error.get_or_insert(why);
                    self.turn();
                }
            }
        }
        Err(first_error.unwrap_or_else(|| CliError::usage("no node is named")))
    }

    async fn connect(&self) -> Result<SendRequest<Body>, CliError> {
        let connected = timeout(CONNECT_TIMEOUT, connect(self.address())).await;
        let timed_out = |_| std::io::Error::from(std::io::ErrorKind::TimedOut);
        connected.map_err(timed_out).flatten().map_err(|why| {
            CliError::failure(format!(
                "no node serves HTTP at {}: {why}; start one with `run --http`, or name its address \
                 with --http",
                self.address()
            ))
        })
    }

    async fn send(
        &self,
        method: &Method,
        path: &str,
        body: &str,
    ) -> Result<Response<Incoming>, CliError> {
        let mut sender = self.connect().await?;
        let mut request = Request::builder().method(method).uri(path);
        request = request.header(header::HOST, self.address().to_string());
        if let Some(token) = &self.token {
            let authorization = format!("Bearer {}", token.as_str());
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let request = request.body(Body::from(body.to_owned())).map_err(CliError::failure)?;
        let has_others = self.addresses.len() > 1;
        let limit = if has_others { FIRST_RESPONSE_TIMEOUT } else { RESPONSE_TIMEOUT };
        let response = timeout(limit, sender.send_request(request)).await;
        let response = response.map_err(|_| self.failure("no response"))?;
        response.map_err(|why| self.failure(why))
    }

    pub(super) async fn read(&self, response: Response<Incoming>) -> Result<Incoming, CliError> {
        let (status, body) = (response.status(), response.into_body());
        if status.is_success() {
            return Ok(body);
        }
        let text = body.collect().await.map_err(|why| self.failure(why))?.to_bytes();
        let error: Value = serde_json::from_slice(&text).unwrap_or_default();
        if status == StatusCode::UNAUTHORIZED {
            return Err(CliError::failure(match self.token {
                Some(_) => "the node has another token: use the file of its --http-token-file",
                None => "the node needs its token: add --http-token-file FILE",
            }));
        }
        // Other servers also answer with status 404.
        if let Some(status) = self.missing_status
            && error["reason"] == Reason::EntryUnknown.code()
        {
            return Err(CliError { status, line: String::new() });
        }
        Err(CliError::failure(error["error"].as_str().unwrap_or(&status.to_string())))
    }

    fn failure(&self, why: impl ToString) -> CliError {
        CliError::failure(format!("the node at {} failed: {}", self.address(), why.to_string()))
    }

    async fn watch(
        &self,
        prefix: &str,
        mut output: impl Write,
    ) -> Result<io::Result<()>, CliError> {
        let path = format!("/events?prefix={}", encoded(prefix));
        let mut lines = Lines::new(self.request(Method::GET, &path, String::new()).await?, SILENCE);
        while let Some(text) = lines.next().await.map_err(|why| self.failure(why))? {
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
}

async fn connect(address: impl ToSocketAddrs) -> std::io::Result<SendRequest<Body>> {
    let stream = TcpStream::connect(address).await?;
    let (sender, connection) =
        handshake(TokioIo::new(stream)).await.map_err(std::io::Error::other)?;
    tokio::spawn(connection);
    Ok(sender)
}

/// The status of a page of any server.
pub(super) async fn get(host: &str, path: &str) -> std::io::Result<StatusCode> {
    let request = Request::builder().uri(path).header(header::HOST, host).body(Body::empty());
    let request = request.map_err(std::io::Error::other)?;
    let response = connect(host).await?.send_request(request).await;
    Ok(response.map_err(std::io::Error::other)?.status())
}

pub(super) fn encoded(text: &str) -> PercentEncode<'_> {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}

pub(super) fn path(key: &str) -> String {
    format!("/keys/{}", encoded(key))
}

/// JSON in which no character controls the terminal. Those below U+0020 are escaped already.
pub(crate) fn printable(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    for c in json.chars() {
        match c {
            // Also those that break lines or turn the direction of the text.
            '\u{7f}'..='\u{9f}'
            | '\u{61c}'
            | '\u{200e}'..='\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}' => text.push_str(&format!("\\u{:04x}", u32::from(c))),
            _ => text.push(c),
        }
    }
    text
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
