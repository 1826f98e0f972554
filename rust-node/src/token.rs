//! The token that authenticates clients of the HTTP API.

use std::fmt;

const VARIABLE: &str = "MUMBAI_GOSSIP_HTTP_TOKEN";
const READ_VARIABLE: &str = "MUMBAI_GOSSIP_HTTP_READ_TOKEN";
/// Shortest token, in characters.
const MIN_TOKEN: usize = 16;

/// The secret that clients send in `Authorization: Bearer …`.
#[derive(Clone)]
pub(crate) struct Token(String);

impl Token {
    /// The token in a file, otherwise that of the environment, if there is one.
    pub(crate) fn find(file: Option<&str>) -> Result<Option<Self>, String> {
        Self::read(file, VARIABLE)
    }

    /// The same for an agent's read-only token.
    pub(crate) fn find_read_only(file: Option<&str>) -> Result<Option<Self>, String> {
        Self::read(file, READ_VARIABLE)
    }

    fn read(file: Option<&str>, variable: &str) -> Result<Option<Self>, String> {
        let (text, source) = match file {
            Some(path) => (crate::text::read(path)?, path),
            None => match std::env::var(variable) {
                Ok(text) if !text.trim().is_empty() => (text, variable),
                _ => return Ok(None),
            },
        };
        let token = without_comment(&text);
        if token.len() < MIN_TOKEN || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(format!(
                "{source}: a token must have at least {MIN_TOKEN} printable ASCII characters; \
                 generate one with `mumbai-gossip token`"
            ));
        }
        Ok(Some(Self(token.to_owned())))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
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
