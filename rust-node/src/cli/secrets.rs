//! Keeps secrets out of errors. An error quotes the argument that caused it, and that argument may
//! be an encryption key or a token in the wrong place.

/// What a message shows in place of a secret.
pub(crate) const HIDDEN: &str = "<hidden>";
/// Half the hexadecimal digits of a key or a generated token, so that a damaged copy is hidden too.
const MIN_DIGITS: usize = 32;

/// Hides the credentials in addresses, and encryption keys and generated tokens outside paths.
pub(crate) fn hide(message: &str) -> String {
    let is_delimiter = |c: char| c.is_whitespace() || "`'\"".contains(c);
    let message: String = message.split_inclusive(is_delimiter).map(hide_credentials).collect();

    let is_in_word = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    let hide_word = |part: &str| {
        let word = part.trim_end_matches(|c| !is_in_word(c));
        if has_secret(word) { part.replacen(word, HIDDEN, 1) } else { part.to_owned() }
    };
    message.split_inclusive(|c| !is_in_word(c)).map(hide_word).collect()
}

/// Handles `SCHEME://CREDENTIALS@HOST` and `USER:PASSWORD@HOST`.
fn hide_credentials(word: &str) -> String {
    match word.rsplit_once('@') {
        Some((before, host)) if before.contains(':') => {
            let scheme = before.find("://").map_or("", |at| &before[..at + "://".len()]);
            format!("{scheme}{HIDDEN}@{host}")
        }
        _ => word.to_owned(),
    }
}

/// A path stays, because it may contain the id of a container.
fn has_secret(word: &str) -> bool {
    !word.contains('/')
        && word.split(|c: char| !c.is_ascii_hexdigit()).any(|digits| digits.len() >= MIN_DIGITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_secrets_and_credentials_are_hidden() {
        for (message, shown) in [
            (format!("not `{} # 0a1b`", "1f".repeat(32)), "not `<hidden> # 0a1b`"),
            (
                "`http://token@host:1` or me:p@ss@host".into(),
                "`http://<hidden>@host:1` or <hidden>@host",
            ),
        ] {
            assert_eq!(hide(&message), shown);
        }
    }

    #[test]
    fn paths_names_and_numbers_stay() {
        let message = format!(
            "/run/{}/Prod1.toml: ProductionCluster2026.toml @hostname größer [::1]:1 1234567890123456789",
            "1f".repeat(32)
        );
        assert_eq!(hide(&message), message);
    }
}
