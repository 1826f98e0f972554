//! The token that authenticates clients of the HTTP API.

mod parse;
mod reload;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::terminal::report;
pub(crate) use reload::follow;

pub(crate) const VARIABLE: &str = "MUMBAI_GOSSIP_HTTP_TOKEN";
pub(crate) const READ_VARIABLE: &str = "MUMBAI_GOSSIP_HTTP_READ_TOKEN";

/// Tells the user about a problem. An agent has a log for that, and a client command does not.
pub(crate) type Warn = fn(&str);

/// The secret that clients send in `Authorization: Bearer …`. All clones see a reloaded secret.
#[derive(Clone)]
pub(crate) struct Token {
    secret: Arc<Mutex<Arc<str>>>,
    file: Option<Arc<str>>,
}

impl Token {
    /// The token of a client command. It follows its file, so that `register` and `follow` keep
    /// working when their agent reloads the same file.
    pub(crate) fn find(file: Option<&str>) -> Result<Option<Self>, String> {
        let token = Self::read(file, VARIABLE, report)?;
        follow(token.iter().cloned().collect(), report);
        Ok(token)
    }

    /// The token in a file, otherwise the token in an environment variable, if there is one.
    pub(crate) fn read(
        file: Option<&str>,
        variable: &str,
        warn: Warn,
    ) -> Result<Option<Self>, String> {
        let (text, source) = match file {
            Some(path) => (crate::text::read(path)?, path),
            None => match std::env::var(variable) {
                Ok(text) if !text.trim().is_empty() => (text, variable),
                _ => return Ok(None),
            },
        };
        let (secret, doubt) = parse::parse(&text).map_err(|why| format!("{source}: {why}"))?;
        if let Some(doubt) = doubt {
            warn(&format!("{source}: {doubt}"));
        }
        Ok(Some(Self { secret: Arc::new(Mutex::new(secret.into())), file: file.map(Arc::from) }))
    }

    /// The current secret.
    pub(crate) fn current(&self) -> Arc<str> {
        Arc::clone(&self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, Arc<str>> {
        self.secret.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(…)")
    }
}

/// Ignores a leading byte-order mark and the comment that `keygen` appends.
pub(crate) fn without_comment(token: &str) -> &str {
    token.trim_start_matches('\u{feff}').split_whitespace().next().unwrap_or_default()
}
