//! Tells the output of `mumbai-gossip token` from other text. No rule can tell a password from an
//! error message, so by default an agent accepts only generated tokens.

use super::flaws::is_generated;

/// Which tokens a process accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TokenFormat {
    Any,
    /// Only the format of `mumbai-gossip token`.
    Generated,
}

impl TokenFormat {
    pub(super) fn check(self, secrets: &[String]) -> Result<(), &'static str> {
        if self == Self::Any || secrets.iter().all(|secret| is_generated(secret)) {
            return Ok(());
        }
        Err(
            "a token must be 64 hexadecimal digits; generate one with `mumbai-gossip token`, or pass \
             --http-strict-tokens=false if it is a secret from another generator",
        )
    }
}

/// The warning for a reload that puts other text in place of a generated token, or beside it.
pub(super) fn warning_about_change(old: &[String], new: &[String]) -> Option<&'static str> {
    let has_generated = |secrets: &[String]| secrets.iter().any(|secret| is_generated(secret));
    let adds_other = new.iter().any(|secret| !is_generated(secret) && !old.contains(secret));
    if has_generated(old) && (adds_other || !has_generated(new)) {
        return Some(
            "unlike the previous token, a token that is now valid does not have the format of \
             `mumbai-gossip token`; check that it is a secret",
        );
    }
    None
}
