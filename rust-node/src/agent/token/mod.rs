//! The token that authenticates clients of the HTTP API.

mod flaws;
mod format;
mod parse;
mod reload;

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use mumbai_gossip_proto::internal::shell_advice;
use tokio::sync::watch;

use crate::cli::terminal::report;
pub(crate) use format::TokenFormat;
use parse::Loaded;
pub(crate) use reload::follow;

pub(crate) const VARIABLE: &str = "MUMBAI_GOSSIP_HTTP_TOKEN";
pub(crate) const READ_VARIABLE: &str = "MUMBAI_GOSSIP_HTTP_READ_TOKEN";

/// The last line of an event stream whose token is no longer valid.
pub(crate) const REVOKED: &str = ": token revoked";

/// Tells the user about a problem. An agent has a log for that, and a client command does not.
pub(crate) type Warn = fn(&str);

/// The secrets that an agent accepts. Never empty, and clients send the first.
pub(crate) type Secrets = Arc<[String]>;

/// The secret that clients send in `Authorization: Bearer …`, and any further secrets that an agent
/// accepts during a rotation. All clones see a reload.
#[derive(Clone)]
pub(crate) struct Token {
    secrets: watch::Sender<Secrets>,
    /// The file to reload. A pipe can be read only once, so it does not count.
    file: Option<Arc<Source>>,
}

struct Source {
    path: String,
    format: TokenFormat,
    /// The text at startup, whose warnings have been given.
    first_text: String,
}

impl Token {
    /// The token of a client command. It follows its file, so that `register` and `follow` keep
    /// working when their agent reloads the same file.
    pub(crate) fn find(file: Option<&str>) -> Result<Option<Self>, String> {
        let token = Self::read(file, VARIABLE, TokenFormat::Any, report)?;
        follow(token.iter().cloned().collect(), report);
        Ok(token)
    }

    /// The token in a file, otherwise the token in an environment variable, if there is one.
    pub(crate) fn read(
        file: Option<&str>,
        variable: &str,
        format: TokenFormat,
        warn: Warn,
    ) -> Result<Option<Self>, String> {
        let (text, source) = match file {
            Some(path) => (read_file(path)?, path),
            None => match std::env::var(variable) {
                Ok(text) if !text.trim().is_empty() => (text, variable),
                _ => return Ok(None),
            },
        };

        let contents = parse::parse(&text).map_err(|why| format!("{source}: {why}"))?;
        let Loaded { secrets, warnings } =
            contents.load(&[]).map_err(|why| format!("{source}: {why}"))?;
        format.check(&secrets).map_err(|why| format!("{source}: {why}"))?;
        for warning in warnings {
            warn(&format!("{source}: {warning}"));
        }

        let file = match file {
            Some(path) if crate::cli::text::is_regular_file(path)? => {
                Some(Arc::new(Source { path: path.to_owned(), format, first_text: text }))
            }
            _ => None,
        };
        Ok(Some(Self { secrets: watch::Sender::new(secrets.into()), file }))
    }

    /// The secret that a client sends.
    pub(crate) fn current(&self) -> String {
        self.accepted().first().cloned().unwrap_or_default()
    }

    pub(crate) fn accepted(&self) -> Secrets {
        Arc::clone(&self.secrets.borrow())
    }

    pub(crate) fn accepts_any(&self, secrets: &[String]) -> bool {
        self.accepted().iter().any(|own| secrets.contains(own))
    }

    pub(crate) fn is_reloaded(&self) -> bool {
        self.file.is_some()
    }

    /// Reports each reload from now on.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Secrets> {
        self.secrets.subscribe()
    }
}

/// The secret that a client with this file would send.
pub(crate) fn first_in(path: &str) -> Result<String, String> {
    let token = Token::read(Some(path), VARIABLE, TokenFormat::Any, report)?;
    Ok(token.as_ref().map_or_default(Token::current))
}

/// Reads a token file. A passphrase can be a token, so an error does not repeat a long bare word.
fn read_file(path: &str) -> Result<String, String> {
    let is_bare_word = !path.contains(['/', '\\', '.']);
    if path.len() >= flaws::MIN_TOKEN && is_bare_word && !Path::new(path).exists() {
        let advice =
            shell_advice(path).unwrap_or("; pass the path of a file, not the token itself");
        return Err(format!("cannot read the token file, because its path does not exist{advice}"));
    }
    crate::cli::text::read(path)
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(…)")
    }
}

/// The first word, without a byte-order mark. Clients such as curl send a token file's whole line.
pub(crate) fn first_word(token: &str) -> &str {
    token.trim_start_matches('\u{feff}').split_whitespace().next().unwrap_or_default()
}
