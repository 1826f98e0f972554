//! Finds the tokens in the text of a file or an environment variable.
//!
//! ```text
//! # A comment runs to the end of its line.
//! THE-TOKEN-THAT-CLIENTS-SEND also-accept=A-TOKEN-THAT-IS-BEING-ROTATED
//! ```
//!
//! A token with a [`Flaw`] is refused, whereas a [`Remark`] only causes a warning.

use std::fmt::Display;

use super::flaws::{self, ALSO_ACCEPT, Flaw, Remark};

/// The tokens in a text.
#[derive(Debug, PartialEq)]
pub(super) struct Contents<'a> {
    /// The primary token, and then the further tokens.
    tokens: Vec<Token<'a>>,
    has_ignored_words: bool,
}

#[derive(Debug, PartialEq)]
struct Token<'a> {
    text: &'a str,
    role: Role,
    flaw: Option<Flaw>,
}

#[derive(Debug, PartialEq)]
enum Role {
    /// The token that clients send.
    Primary,
    /// A value of `also-accept=`.
    Further,
}

impl<'a> Token<'a> {
    /// Checks a token, given the words that follow it in the text.
    fn new(text: &'a str, role: Role, following: &[&str]) -> Self {
        Self { text, role, flaw: flaws::flaw(text, following) }
    }

    /// Describes a problem so that the reader can tell which token has it.
    fn describe(&self, problem: impl Display) -> String {
        match self.role {
            Role::Primary => problem.to_string(),
            Role::Further => format!("after `{ALSO_ACCEPT}`, {problem}"),
        }
    }
}

/// The secrets to use, and the warnings about them.
#[derive(Default)]
pub(super) struct Loaded {
    pub(super) secrets: Vec<String>,
    pub(super) warnings: Vec<String>,
}

/// The primary token is the first word that is not in a comment.
pub(super) fn parse(text: &str) -> Result<Contents<'_>, Flaw> {
    let words: Vec<_> = text.lines().flat_map(words).collect();
    let (first, following) = words.split_first().ok_or(Flaw::Missing)?;

    let mut tokens = vec![Token::new(first, Role::Primary, following)];
    for (at, word) in words.iter().enumerate().skip(1) {
        if let Some(further) = word.strip_prefix(ALSO_ACCEPT) {
            tokens.push(Token::new(further, Role::Further, &words[at + 1..]));
        }
    }
    Ok(Contents { has_ignored_words: words.len() > tokens.len(), tokens })
}

/// The words of a line up to its comment.
fn words(line: &str) -> impl Iterator<Item = &str> {
    line.trim_start_matches('\u{feff}').split_whitespace().take_while(|word| !word.starts_with('#'))
}

impl Contents<'_> {
    /// The secrets that replace `current`. Fails if a token has a flaw, because a template that has
    /// lost its secret must not open the API to whoever knows the template.
    pub(super) fn load(&self, current: &[String]) -> Result<Loaded, String> {
        let mut loaded = Loaded::default();
        for token in &self.tokens {
            // The shell's `>>` joins its text to a token without a final line feed. Both stay
            // valid, because running clients send the old token, and new ones the joined text.
            if let Some(old) = self.extended_by(token.text, current) {
                let why = token.describe(Remark::Appended);
                loaded.secrets.push(old.clone());
                loaded.warnings.push(why + "; the old token is valid until a restart");
            } else if let Some(flaw) = token.flaw {
                return Err(token.describe(flaw));
            } else if let Some(remark) = flaws::remark(token.text) {
                loaded.warnings.push(token.describe(remark));
            }
            loaded.secrets.push(token.text.to_owned());
        }

        if self.has_ignored_words {
            loaded.warnings.push(Remark::Ignored.to_string());
        }
        Ok(loaded)
    }

    /// The current secret that is missing from the text, because `token` joins it to a comment, to
    /// `also-accept=` or to the output of the command `token`. Any other suffix makes a new token,
    /// which must revoke the current secret.
    fn extended_by<'c>(&self, token: &str, current: &'c [String]) -> Option<&'c String> {
        let is_appended = |suffix: &str| {
            suffix.starts_with('#')
                || suffix.starts_with(ALSO_ACCEPT)
                || flaws::is_generated(suffix)
        };
        let is_in_text = |secret: &str| self.tokens.iter().any(|listed| listed.text == secret);
        let mut missing = current.iter().filter(|old| !is_in_text(old));
        missing.find(|old| token.strip_prefix(*old).is_some_and(is_appended))
    }
}

#[cfg(test)]
mod tests {
    use rand::prelude::*;

    use super::*;
    use crate::agent::token::first_word;

    const TOKEN: &str = "0123456789#abcdef";
    const OTHER: &str = "another-token-of-ours";
    const BANNER: &str = "####################\r\n# Managed by Ansible\n";

    /// The secrets, and the number of warnings.
    fn at_startup(text: &str) -> (Vec<String>, usize) {
        let Loaded { secrets, warnings } = parse(text).unwrap().load(&[]).unwrap();
        (secrets, warnings.len())
    }

    /// The secrets that replace [`TOKEN`], and whether there is a warning.
    fn at_reload(text: &str) -> Result<(Vec<String>, bool), String> {
        let contents = parse(text).map_err(|why| why.to_string())?;
        let Loaded { secrets, warnings } = contents.load(&[TOKEN.to_owned()])?;
        Ok((secrets, !warnings.is_empty()))
    }

    #[test]
    fn comments_and_empty_lines_are_skipped() {
        let text = format!("\u{feff}{BANNER}\n  #an-old-token-of-ours\n{TOKEN} # new\n# end");
        assert_eq!(at_startup(&text), (vec![TOKEN.into()], 0));
    }

    #[test]
    fn a_banner_is_no_token() {
        assert!(at_reload(BANNER).is_err());
        assert!(at_reload(&format!("{BANNER}short")).is_err());
    }

    #[test]
    fn a_comment_with_further_words_is_no_token() {
        for rest in ["\nshort", "\n#end-of-managed-block", "\n# end", " do not edit"] {
            assert!(at_reload(&format!("#managed-by-ansible{rest}")).is_err(), "{rest}");
        }
    }

    #[test]
    fn each_kind_of_unusable_text_has_its_own_error() {
        for (text, error) in [
            ("\n", Flaw::Missing),
            ("also-accept=0123456789abcdef", Flaw::OnlyFurtherToken),
            ("Bearer 0123456789abcdef", Flaw::Malformed),
            ("“0123456789abcdef”", Flaw::Malformed),
        ] {
            assert_eq!(at_reload(text), Err(error.to_string()));
        }
    }

    #[test]
    fn a_second_token_is_accepted_only_with_its_prefix_and_outside_comments() {
        for separator in [" ", "\r\n"] {
            let text = format!("{TOKEN}{separator}{ALSO_ACCEPT}{OTHER} # until Monday");
            assert_eq!(at_startup(&text), (vec![TOKEN.into(), OTHER.into()], 0));
            assert_eq!(at_reload(&text), Ok((vec![TOKEN.into(), OTHER.into()], false)));
            assert_eq!(at_startup(&format!("{TOKEN}{separator}{OTHER}")), (vec![TOKEN.into()], 1));
        }

        let commented = format!("{TOKEN} # {ALSO_ACCEPT}{OTHER}");
        assert_eq!(at_startup(&commented), (vec![TOKEN.into()], 0));
    }

    #[test]
    fn an_unusable_second_token_is_never_accepted() {
        for second in ["", "short", "${THE_PREVIOUS_TOKEN}", BANNER] {
            let text = format!("{OTHER} {ALSO_ACCEPT}{second}");
            assert!(at_reload(&text).is_err());
        }
    }

    #[test]
    fn a_comment_a_placeholder_or_an_error_page_is_no_token() {
        for text in [
            "################\n",
            "#0123456789abcdef # ours",
            "${GOSSIP_HTTP_TOKEN}",
            "{{.Values.gossip.token}}",
            "{{.Values.gossip.token | quote}}",
            "\"{{gossip_http_token}}\"",
            "%GOSSIP_HTTP_TOKEN%",
            "<your-token-goes-here>",
            "$(/usr/local/bin/fetch token)",
            "MUMBAI_GOSSIP_HTTP_TOKEN=",
            "GOSSIP_TOKEN=$THE_TOKEN_OF_OURS",
            r#"{"errors":["permission denied"]}"#,
            "<html><head><title>502 Bad Gateway</title></head>",
        ] {
            assert!(at_reload(text).is_err(), "{text}");
            assert!(at_reload(&format!("{OTHER} {ALSO_ACCEPT}{text}")).is_err(), "{text}");
        }
    }

    #[test]
    fn the_tokens_of_other_generators_are_reloaded_without_a_warning() {
        for text in [
            "q83vEjRWeJq8/e8SNFZ4+g==",
            "qwertyuiopasdfghjkl=",
            "3f2504e0-4f89-41d3-9a0c-0305e82c3301 # from Vault",
            "$Zq4hN8wLc2Vb7TyR1sd",
            "(r5!Gx$(Lp0@e)Wm^3zQ)",
            "<b7&Kd://u2{{Xs}}9+f>",
            "eyJhbGciOiJIUzI1NiJ9.e30.ZRrHA1JJJW8opsbCGfG_HACGpVUMN_a9IV7pAx_Zmeo",
            "{p@ss=w0rd!%Xk9]<:;\"",
            "CorrectHorseBatteryStaple",
        ] {
            assert_eq!(at_reload(text), Ok((vec![first_word(text).into()], false)), "{text}");
        }
    }

    #[test]
    fn a_random_password_replaces_the_old_token_unless_it_starts_a_comment() {
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..10_000 {
            let password: String = (0..20).map(|_| random.random_range('!'..='~')).collect();
            assert_eq!(at_reload(&password).is_err(), password.starts_with('#'), "{password}");
        }
    }

    #[test]
    fn a_token_with_a_note_replaces_the_old_token_with_a_warning() {
        assert_eq!(at_reload(&format!("{OTHER}! for ops")), Ok((vec![format!("{OTHER}!")], true)));
    }

    #[test]
    fn quotes_a_name_or_a_joined_comment_stay_part_of_any_token_with_a_warning() {
        for text in [format!("'{OTHER}'"), format!("TOKEN={OTHER}"), "1f".repeat(32) + "#new"] {
            assert_eq!(at_startup(&text), (vec![text.clone()], 1));
            assert_eq!(at_reload(&text), Ok((vec![text.clone()], true)));

            let both = format!("{TOKEN} {ALSO_ACCEPT}{text}");
            assert_eq!(at_startup(&both), (vec![TOKEN.into(), text.clone()], 1));
            assert_eq!(at_reload(&both), Ok((vec![TOKEN.into(), text], true)));
        }
    }

    #[test]
    fn appended_text_does_not_replace_the_token() {
        let generated = "1f".repeat(32);
        for appended in ["# rotated on Monday\n", "also-accept=another-token-of-ours", &generated] {
            let text = format!("{TOKEN}{appended}");
            assert_eq!(at_reload(&text), Ok((vec![TOKEN.into(), first_word(&text).into()], true)));
        }
    }

    #[test]
    fn a_new_token_that_starts_with_the_old_token_replaces_it() {
        let text = format!("{TOKEN}-8f3a9c1e77d2b640");
        assert_eq!(at_reload(&text), Ok((vec![text], false)));
    }
}
