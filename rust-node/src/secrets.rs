//! Keeps secrets out of errors. An error quotes the argument that caused it, and that argument may
//! be an encryption key or a token in the wrong place.

/// What a message shows in place of a secret.
pub(crate) const HIDDEN: &str = "<hidden>";

/// Hides the credentials in addresses, and the words that look like generated secrets.
pub(crate) fn hide(message: &str) -> String {
    let is_delimiter = |c: char| c.is_whitespace() || "`'\"".contains(c);
    let message: String = message.split_inclusive(is_delimiter).map(hide_credentials).collect();
    let is_in_word = |c: char| c.is_ascii_alphanumeric() || "+/._-".contains(c);
    let hide_word = |part: &str| {
        let word = part.trim_end_matches(|c| !is_in_word(c));
        if is_generated(word) { part.replacen(word, HIDDEN, 1) } else { part.to_owned() }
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

/// Hexadecimal or Base64. An absolute path stays, because it may contain the id of a container.
fn is_generated(word: &str) -> bool {
    let is_random = |run: &str| {
        let has = |kind: fn(&u8) -> bool| run.as_bytes().iter().any(kind);
        let is_mixed =
            has(u8::is_ascii_digit) && has(u8::is_ascii_lowercase) && has(u8::is_ascii_uppercase);
        let is_hexadecimal = run.bytes().all(|byte| byte.is_ascii_hexdigit());
        (is_mixed && run.len() >= 16) || (is_hexadecimal && run.len() >= 32)
    };
    !word.starts_with('/') && word.split(|c: char| !c.is_ascii_alphanumeric()).any(is_random)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_secrets_and_credentials_are_hidden() {
        for (message, shown) in [
            (format!("not `{} # 0a1b`", "1f".repeat(32)), "not `<hidden> # 0a1b`"),
            ("read pUqJrVyVRj5jsiYEkM/tFQ+WyJIv4s3X=: no".into(), "read <hidden>=: no"),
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
            "/run/{}/Prod1.toml: @hostname größer [::1]:1 1234567890123456789",
            "1f".repeat(32)
        );
        assert_eq!(hide(&message), message);
    }
}
