//! Replaces tokens when their files change.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use super::format::warning_about_change;
use super::parse::{Loaded, parse};
use super::{Source, Token, Warn};

/// The time between two reads. An agent and its clients can disagree on the token for this long.
const INTERVAL: Duration = Duration::from_millis(250);

/// Keeps tokens current, and different from each other, until the process exits.
pub(crate) fn follow(tokens: Vec<Token>, warn: Warn) {
    let mut files: Vec<_> = tokens.iter().filter_map(TokenFile::of).collect();
    if files.is_empty() {
        return;
    }

    // A file system can block, and requests must not wait for it.
    let started = thread::Builder::new().name("tokens".to_owned()).spawn(move || {
        loop {
            thread::sleep(INTERVAL);
            for file in &mut files {
                if let Some(warning) = file.check(&tokens) {
                    warn(&warning);
                }
            }
        }
    });
    if let Err(why) = started {
        warn(&format!("cannot watch the token file: {why}; restart after you change it"));
    }
}

struct TokenFile {
    source: Arc<Source>,
    token: Token,
    /// The text in use, whose warnings have been given.
    adopted: String,
    last_read: Option<Result<String, String>>,
    last_warning: Option<String>,
}

impl TokenFile {
    fn of(token: &Token) -> Option<Self> {
        let source = token.file.clone()?;
        let adopted = source.first_text.clone();
        Some(Self { source, token: token.clone(), adopted, last_read: None, last_warning: None })
    }

    /// Reads the file, and returns a warning if there is a new one. A text counts once two reads in
    /// a row have found it, because the file could be half written.
    fn check(&mut self, all: &[Token]) -> Option<String> {
        let read = crate::cli::text::read(&self.source.path);
        let previous_read = self.last_read.replace(read.clone())?;
        if previous_read != read {
            return None;
        }

        let path = self.source.path.clone();
        let adopt = |text: String| self.adopt(&text, all).map_err(|why| format!("{path}: {why}"));
        let warning = match read.and_then(adopt) {
            Ok(warning) => warning.map(|warning| format!("{path}: {warning}")),
            Err(why) => Some(format!("{why}; the old token is still valid for this process")),
        };

        if warning == self.last_warning {
            return None;
        }
        self.last_warning.clone_from(&warning);
        warning
    }

    /// Returns a warning about a text that was adopted.
    fn adopt(&mut self, text: &str, all: &[Token]) -> Result<Option<String>, String> {
        let current = self.token.accepted();
        let contents = parse(text).map_err(|why| why.to_string())?;
        let Loaded { secrets, mut warnings } = contents.load(&current)?;
        self.source.format.check(&secrets)?;
        if text == self.adopted {
            return Ok(None);
        }

        if let Some(warning) = warning_about_change(&current, &secrets) {
            warnings.push(warning.to_owned());
        }
        if secrets != *current {
            self.replace(secrets, all)?;
        }

        text.clone_into(&mut self.adopted);
        if warnings.is_empty() {
            return Ok(None);
        }
        Ok(Some(warnings.join("; ")))
    }

    fn replace(&self, secrets: Vec<String>, all: &[Token]) -> Result<(), String> {
        let mut others =
            all.iter().filter(|token| !token.secrets.same_channel(&self.token.secrets));
        if others.any(|other| other.accepts_any(&secrets)) {
            return Err("the read-only token must differ from the token for writing".to_owned());
        }

        let accepted = secrets.len();
        self.token.secrets.send_replace(secrets.into());
        tracing::info!(file = %self.source.path, accepted, "loaded a new token");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::NamedTempFile;

    use super::*;
    use crate::agent::token::{TokenFormat, first_word};

    const OLD: &str = "the-old-token-of-ours";
    const NEW: &str = "the-new-token-of-ours";

    fn file_with(secret: &str) -> (NamedTempFile, TokenFile) {
        let path = NamedTempFile::new().unwrap();
        fs::write(&path, secret).unwrap();
        let token =
            Token::read(path.path().to_str(), "", TokenFormat::Any, |_| {}).unwrap().unwrap();
        (path, TokenFile::of(&token).unwrap())
    }

    /// Reads the file often enough to notice a change and to repeat a warning.
    fn count_warnings(file: &mut TokenFile, all: &[Token]) -> usize {
        (0..4).filter_map(|_| file.check(all)).count()
    }

    #[test]
    fn a_half_written_token_is_not_used() {
        let (path, mut file) = file_with(OLD);
        for (text, used) in [(&NEW[..16], OLD), (NEW, OLD), (NEW, NEW)] {
            fs::write(&path, text).unwrap();
            assert_eq!(file.check(&[]), None);
            assert_eq!(file.token.current(), used);
        }
    }

    #[test]
    fn appended_text_keeps_the_token_and_warns_once() {
        for appended in ["# note", &format!("\n{NEW}")] {
            let (path, mut file) = file_with(OLD);
            fs::write(&path, format!("{OLD}{appended}")).unwrap();
            assert_eq!(count_warnings(&mut file, &[]), 1);
            assert_eq!(file.token.current(), OLD);
        }
    }

    #[test]
    fn other_text_replaces_a_generated_token_with_one_warning() {
        for (text, expected) in [
            ("AccessDeniedException", 1),
            ("$ANSIBLE_VAULT;1.1;AES256\n6231336539666234", 1),
            (&format!("{} also-accept=AccessDeniedException", "1f".repeat(32)), 1),
            (&"2e".repeat(32), 0),
        ] {
            let (path, mut file) = file_with(&"1f".repeat(32));
            fs::write(&path, text).unwrap();
            assert_eq!(count_warnings(&mut file, &[]), expected);
            assert_eq!(file.token.current(), first_word(text));
        }
    }

    #[test]
    fn a_token_of_the_other_kind_is_not_accepted_as_a_second_token() {
        let (path, mut file) = file_with(OLD);
        let all = [file.token.clone(), file_with(NEW).1.token];
        fs::write(&path, format!("{OLD} also-accept={NEW}")).unwrap();
        assert_eq!(count_warnings(&mut file, &all), 1);
        assert_eq!(*file.token.accepted(), [OLD]);
    }

    #[test]
    fn an_unusable_file_keeps_the_token_and_warns_once() {
        let others = [file_with(NEW).1.token];
        for text in
            [None, Some(""), Some("#managed-by-ansible"), Some("${THE_HTTP_TOKEN}"), Some(NEW)]
        {
            let (path, mut file) = file_with(OLD);
            match text {
                Some(text) => fs::write(&path, text).unwrap(),
                None => fs::remove_file(&path).unwrap(),
            }

            assert_eq!(count_warnings(&mut file, &others), 1, "{text:?}");
            assert_eq!(file.token.current(), OLD, "{text:?}");
        }
    }
}
