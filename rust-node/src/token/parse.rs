//! Finds the token in the text of a file or an environment variable.

use super::without_comment;

/// Shortest token, in characters.
const MIN_TOKEN: usize = 16;

/// Why a token may not be what the user meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Doubt {
    #[error(
        "the only token starts with `#` like a comment; replace it with the output of `mumbai-gossip token`"
    )]
    Comment,
    #[error("the token starts with `$`, but variables are not expanded; write the token itself")]
    Variable,
    #[error("only the first token is used; remove the other lines, or start them with `#`")]
    FurtherLines,
}

/// Returns the first word that is not in a comment. A token may start with `#` only if
/// nothing follows it but a `# comment` on the same line.
pub(super) fn parse(text: &str) -> Result<(&str, Option<Doubt>), String> {
    let words = text.lines().map(without_comment);
    let mut words = words.filter(|word| !word.is_empty() && !word.starts_with('#'));
    if let Some(token) = words.next().filter(|word| is_valid(word)) {
        let variable = token.starts_with('$').then_some(Doubt::Variable);
        return Ok((token, variable.or(words.next().map(|_| Doubt::FurtherLines))));
    }
    let first = without_comment(text);
    let is_banner = !first.contains(char::is_alphanumeric) && text.split_whitespace().count() > 1;
    let is_alone = text.trim_start_matches('\u{feff}').trim().lines().count() == 1
        && text.split_whitespace().nth(1).is_none_or(|word| word.starts_with('#'));
    if is_valid(first) && is_alone && !is_banner {
        return Ok((first, Some(Doubt::Comment)));
    }
    Err(format!(
        "a token must have at least {MIN_TOKEN} printable ASCII characters; \
         generate one with `mumbai-gossip token`"
    ))
}

fn is_valid(token: &str) -> bool {
    token.len() >= MIN_TOKEN && token.bytes().all(|byte| byte.is_ascii_graphic())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: &str = "0123456789#abcdef";
    const BANNER: &str = "####################\r\n# Managed by Ansible\n";

    #[test]
    fn comments_and_empty_lines_are_skipped() {
        let text = format!("\u{feff}{BANNER}\n  #an-old-token-of-ours\n{TOKEN} # new\n# end");
        assert_eq!(parse(&text), Ok((TOKEN, None)));
    }

    #[test]
    fn a_banner_is_no_token() {
        assert!(parse(BANNER).is_err() && parse(&format!("{BANNER}short")).is_err());
    }

    #[test]
    fn a_comment_with_further_words_is_no_token() {
        for rest in ["\nshort", "\n#end-of-managed-block", "\n# end", " do not edit"] {
            assert!(parse(&format!("#managed-by-ansible{rest}")).is_err(), "{rest}");
        }
    }

    #[test]
    fn a_doubtful_token_works_with_a_warning() {
        for (token, rest, doubt) in [
            ("################", "\n", Doubt::Comment),
            ("#0123456789abcdef", " # ours", Doubt::Comment),
            ("${GOSSIP_HTTP_TOKEN}", "", Doubt::Variable),
            (TOKEN, "\nanother-token-of-ours", Doubt::FurtherLines),
        ] {
            assert_eq!(parse(&format!("{token}{rest}")), Ok((token, Some(doubt))));
        }
    }
}
