//! Finds the tokens in the text of a file or an environment variable.

use super::first_word;
use super::flaws::{self, ALSO_ACCEPT, Guessable, Invalid, Remark};

/// What a text says.
#[derive(Debug, PartialEq)]
pub(super) struct Contents<'a> {
    /// The token that clients send.
    first: &'a str,
    flaw: Option<Guessable>,
    /// The values of `also-accept=`, which may be invalid.
    further: Vec<&'a str>,
    remark: Option<Remark>,
}

/// The first token is the first word that is not in a comment. It may start with `#` only if
/// nothing follows it but a `# comment` on the same line.
pub(super) fn parse(text: &str) -> Result<Contents<'_>, Invalid> {
    let lines: Vec<_> = text.lines().map(words).filter(|words| !words.is_empty()).collect();
    let Some((&first, rest)) = lines.first().and_then(|words| words.split_first()) else {
        return lone_comment(text).ok_or(Invalid::Missing);
    };
    let is_ordinary = |word: &&str| !word.starts_with(ALSO_ACCEPT);
    let rest: Vec<_> = rest.iter().copied().filter(is_ordinary).collect();
    flaws::check(first, &rest)?;
    let has_ignored = lines[1..].iter().flatten().any(is_ordinary)
        || rest.iter().any(|word| flaws::check(word, &[]).is_ok());
    Ok(Contents {
        first,
        flaw: flaws::guessable(first, &rest),
        further: lines.iter().flatten().filter_map(|it| it.strip_prefix(ALSO_ACCEPT)).collect(),
        remark: flaws::remark(first).or(has_ignored.then_some(Remark::Ignored)),
    })
}

/// The words of a line up to its comment.
fn words(line: &str) -> Vec<&str> {
    let words = line.trim_start_matches('\u{feff}').split_whitespace();
    words.take_while(|word| !word.starts_with('#')).collect()
}

fn lone_comment(text: &str) -> Option<Contents<'_>> {
    let first = first_word(text);
    let is_banner = !first.contains(char::is_alphanumeric) && text.split_whitespace().count() > 1;
    let is_alone = text.trim_start_matches('\u{feff}').trim().lines().count() == 1
        && text.split_whitespace().nth(1).is_none_or(|word| word.starts_with('#'));
    let contents =
        Contents { first, flaw: Some(Guessable::Comment), further: Vec::new(), remark: None };
    (flaws::check(first, &[]).is_ok() && is_alone && !is_banner).then_some(contents)
}

/// Why the value of `also-accept=` must not be accepted.
fn check_further(token: &str) -> Result<(), String> {
    let flaw = match flaws::check(token, &[]) {
        Err(invalid) => Some(invalid.to_string()),
        Ok(()) => flaws::guessable(token, &[]).map(|flaw| flaw.to_string()),
    };
    flaw.map_or(Ok(()), |flaw| Err(format!("after `{ALSO_ACCEPT}`, {flaw}")))
}

impl Contents<'_> {
    /// The secrets for a process that starts, and the warnings. A guessable first token works,
    /// because it did in earlier releases.
    pub(super) fn at_startup(&self) -> (Vec<String>, Vec<String>) {
        let doubt = self.flaw.map(|it| it.to_string()).or(self.remark.map(|it| it.to_string()));
        let (mut secrets, mut warnings) = (vec![self.first.to_owned()], Vec::from_iter(doubt));
        for token in &self.further {
            match check_further(token) {
                Ok(()) => secrets.push((*token).to_owned()),
                Err(why) => warnings.push(format!("{why}; not accepting that token")),
            }
        }
        (secrets, warnings)
    }

    /// The secrets that replace `current`, and a warning. Fails if a new token is guessable, because
    /// a template that has lost its secret must not open the API to whoever knows the template.
    pub(super) fn at_reload(
        &self,
        current: &[String],
    ) -> Result<(Vec<String>, Option<String>), String> {
        let is_new = |token: &str| !current.iter().any(|it| it == token);
        if let Some(flaw) = self.flaw.filter(|_| is_new(self.first) && !self.extends(current)) {
            return Err(flaw.to_string());
        }
        self.further.iter().filter(|it| is_new(it)).try_for_each(|it| check_further(it))?;
        let (mut secrets, mut warning) = (Vec::new(), self.remark.map(|it| it.to_string()));
        for token in self.tokens() {
            // `>>` joins its text to a token that has no line feed after it. Running clients have the
            // token itself, whereas a command that starts now reads the joined text.
            if let Some(before) = self.extended_by(token, current) {
                secrets.push(before.clone());
                let remark = Remark::Appended;
                warning = Some(format!("{remark}; the previous token works only until a restart"));
            }
            secrets.push(token.to_owned());
        }
        Ok((secrets, warning))
    }

    fn tokens(&self) -> impl Iterator<Item = &str> {
        [self.first].into_iter().chain(self.further.iter().copied())
    }

    fn extends(&self, current: &[String]) -> bool {
        self.extended_by(self.first, current).is_some()
    }

    /// The current secret that is missing from the text, because `token` joins it to a comment, to
    /// `also-accept=` or to the output of the command `token`. Any other suffix makes a new token,
    /// which must revoke the current secret.
    fn extended_by<'c>(&self, token: &str, current: &'c [String]) -> Option<&'c String> {
        let is_generated = |it: &str| it.len() == 64 && it.bytes().all(|b| b.is_ascii_hexdigit());
        let is_appended =
            |it: &str| it.starts_with('#') || it.starts_with(ALSO_ACCEPT) || is_generated(it);
        current.iter().find(|old| {
            token.strip_prefix(*old).is_some_and(is_appended) && self.tokens().all(|it| it != *old)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: &str = "0123456789#abcdef";
    const OTHER: &str = "another-token-of-ours";
    const BANNER: &str = "####################\r\n# Managed by Ansible\n";

    /// The secrets, and the number of warnings.
    fn at_startup(text: &str) -> (Vec<String>, usize) {
        let (secrets, warnings) = parse(text).unwrap().at_startup();
        (secrets, warnings.len())
    }

    fn at_reload(text: &str) -> Result<(Vec<String>, bool), String> {
        let reloaded = parse(text).map_err(|why| why.to_string())?.at_reload(&[TOKEN.to_owned()]);
        reloaded.map(|(secrets, warning)| (secrets, warning.is_some()))
    }

    #[test]
    fn comments_and_empty_lines_are_skipped() {
        let text = format!("\u{feff}{BANNER}\n  #an-old-token-of-ours\n{TOKEN} # new\n# end");
        assert_eq!(at_startup(&text), (vec![TOKEN.into()], 0));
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
    fn each_kind_of_unusable_text_has_its_own_error() {
        for (text, error) in [
            ("\n", Invalid::Missing),
            ("// ours\n0123456789abcdef", Invalid::OtherComment),
            ("Bearer 0123456789abcdef", Invalid::Header),
            ("Authorization: Bearer 0123456789abcdef", Invalid::Header),
            ("also-accept=0123456789abcdef", Invalid::OnlyFurtherToken),
            ("“0123456789abcdef”", Invalid::NotAscii),
            ("secret", Invalid::Short(6)),
        ] {
            assert_eq!(parse(text), Err(error));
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
        for second in ["", "short", "${THE_PREVIOUS_TOKEN}"] {
            let text = format!("{OTHER} {ALSO_ACCEPT}{second}");
            assert_eq!(at_startup(&text), (vec![OTHER.into()], 1));
            assert!(at_reload(&text).is_err());
        }
    }

    #[test]
    fn a_guessable_text_works_at_startup_with_a_warning_but_is_not_reloaded() {
        for text in [
            "################\n",
            "#0123456789abcdef # ours",
            "${GOSSIP_HTTP_TOKEN}",
            "{{.Values.gossip.token}}",
            "{{.Values.gossip.token | quote}}",
            "\"{{gossip_http_token}}\"",
            "%GOSSIP_HTTP_TOKEN%",
            "<your-token-goes-here>",
            "__gossip_token__",
            "REPLACE_WITH_YOUR_TOKEN",
            "MUMBAI_GOSSIP_HTTP_TOKEN=",
            "GOSSIP_TOKEN=$THE_TOKEN_OF_OURS",
            "op://vault/gossip/token",
            r#"{"errors":["permission denied"]}"#,
            "<html><head><title>502 Bad Gateway</title></head>",
            "AccessDeniedException",
            "/usr/local/bin/fetch: line 3: vault: command not found",
            "2026-01-05T10:00:00Z ERROR no such secret",
        ] {
            assert_eq!(at_startup(text), (vec![first_word(text).into()], 1), "{text}");
            assert!(at_reload(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_tokens_of_other_generators_are_reloaded_without_a_warning() {
        for text in [
            "q83vEjRWeJq8/e8SNFZ4+g==",
            "qwertyuiopasdfghjkl=",
            "3f2504e0-4f89-41d3-9a0c-0305e82c3301 from Vault",
            "eyJhbGciOiJIUzI1NiJ9.e30.ZRrHA1JJJW8opsbCGfG_HACGpVUMN_a9IV7pAx_Zmeo",
            "{p@ss=w0rd!%Xk9]<:;\"",
            "CorrectHorseBatteryStaple",
        ] {
            assert_eq!(at_reload(text), Ok((vec![first_word(text).into()], false)), "{text}");
        }
    }

    #[test]
    fn quotes_a_name_or_a_joined_comment_stay_part_of_the_token_with_a_warning() {
        for text in [format!("'{OTHER}'"), format!("TOKEN={OTHER}"), "1f".repeat(32) + "#new"] {
            assert_eq!(at_startup(&text), (vec![text.clone()], 1));
            assert_eq!(at_reload(&text), Ok((vec![text], true)));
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

    #[test]
    fn a_guessable_token_that_is_in_use_can_be_rotated() {
        let current = ["$6$a-token-of-ours".to_owned()];
        for (first, second) in [(&*current[0], OTHER), (OTHER, &current[0])] {
            let text = format!("{first} {ALSO_ACCEPT}{second}");
            assert_eq!(parse(&text).unwrap().at_reload(&current).unwrap().0, [first, second]);
        }
    }
}
