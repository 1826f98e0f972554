//! Finds settings that stand below a `[section]`, where TOML takes them for data, or in a comment.

use std::collections::BTreeSet;

use clap::{Arg, Command};
use toml::de::DeTable;
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

use super::Settings;
use crate::cli::sections::{SectionKey, section_keys};

/// A key that has the name of a setting, but that TOML assigns to the `[section]` above it.
#[derive(Debug)]
pub(super) struct Misplaced {
    /// The file and the line.
    place: String,
    key: String,
    /// Whether the key is at the end of a comment instead.
    is_in_comment: bool,
}

impl Misplaced {
    /// Whether the line is probably meant as it stands. An `id` is usual as data, and a comment is
    /// usual as an example, if the setting comes from elsewhere.
    pub(super) fn is_harmless(&self, settings: &Settings) -> bool {
        if self.is_in_comment {
            settings.key_file.is_some()
        } else {
            self.key == "id" && settings.id.is_some()
        }
    }

    pub(super) fn describe(&self) -> String {
        let Self { place, key, is_in_comment } = self;
        if *is_in_comment {
            return format!(
                "{place}: `{key}` is part of a comment, so this node would be unencrypted; \
                 move it to a line of its own above the first [section]"
            );
        }
        format!(
            "{place}: `{key}` is below a [section], so it is data and not a setting; \
             move it above the first [section] as `{}`, or write the table inline if it is data",
            setting_name(key)
        )
    }
}

/// The setting that a key stands for. A typo in `key_file` is recognized too, because a node that
/// lacks this setting runs unencrypted.
fn setting_name(key: &str) -> String {
    let letters = key.to_ascii_lowercase().replace(['_', '-'], "");
    match strsim::osa_distance(&letters, "keyfile") {
        0 | 1 => "key_file".to_owned(),
        _ => key.replace('-', "_"),
    }
}

/// Whether a key is usual at this place: as a field of a service, or as a label of the node.
fn is_usual_data(section: &[&str], key: &str) -> bool {
    match section {
        ["metadata"] => key == "cluster",
        [_] => false,
        _ => ["host", "port", "cluster", "metadata", "http"].contains(&key),
    }
}

/// The values that have a certificate, in which a `key_file` is that certificate's private key.
fn values_with_certificates<'a>(keys: &'a [SectionKey<'a>]) -> BTreeSet<&'a [&'a str]> {
    let is_certificate = |field: &&SectionKey<'_>| {
        field.section.len() > 1 && field.key.to_ascii_lowercase().contains("cert")
    };
    keys.iter().filter(is_certificate).map(|field| &field.section[..]).collect()
}

/// Whether a line looks as if `key_file = "…"` was appended to a comment that had no line break.
/// After a space, the setting is probably an example, unless it ends the file.
fn has_appended_key_file(line: &str, is_last: bool) -> bool {
    let parts = line.split_once('#').and_then(|(_, comment)| comment.split_once("key_file"));
    let Some((before, after)) = parts else { return false };

    let before = if is_last { before.trim_end() } else { before };
    let follows_text = before.ends_with(|last: char| !last.is_whitespace() && !"#_".contains(last));
    let assigns_string =
        after.trim_start().starts_with('=') && after.trim_end().ends_with(['"', '\'']);
    follows_text && assigns_string
}

/// The numbers of the lines in which a comment has swallowed `key_file`.
fn commented_key_files(text: &str) -> Vec<usize> {
    // A line of a multi-line string can look like a comment, so ask the lexer.
    let comments = Source::new(text).lex().filter(|token| token.kind() == TokenKind::Comment);
    let comment_ends: BTreeSet<_> = comments.map(|comment| comment.span().end()).collect();

    let mut numbers = Vec::new();
    let mut start = 0;
    for (number, line) in (1..).zip(text.split_inclusive('\n')) {
        let end = start + line.trim_end_matches(['\r', '\n']).len();
        start += line.len();
        let is_last = || text[end..].trim_start().is_empty();
        if comment_ends.contains(&end) && has_appended_key_file(line, is_last()) {
            numbers.push(number);
        }
    }
    numbers
}

/// The keys in sections and comments that look like a setting which the file lacks.
pub(super) fn find_misplaced(path: &str, text: &str) -> Vec<Misplaced> {
    let Ok(file) = DeTable::parse(text) else { return Vec::new() };
    let command = Settings::arguments(Command::new(""));
    let flags = command.get_arguments().filter_map(Arg::get_long).filter(|flag| *flag != "config");
    let mut unset: Vec<_> = flags.map(|flag| flag.replace('-', "_")).collect();
    unset.retain(|name| file.get_ref().keys().all(|key| key.get_ref() != name));

    let misplaced = |line: usize, key: &str| Misplaced {
        place: format!("{path}: line {line}"),
        key: key.to_owned(),
        is_in_comment: false,
    };
    let mut found = Vec::new();

    let keys = section_keys(text, file.get_ref());
    let with_certificates = values_with_certificates(&keys);
    for key in &keys {
        let name = setting_name(key.key);
        let is_tls_key = name == "key_file" && with_certificates.contains(&key.section[..]);
        if unset.contains(&name) && !is_usual_data(&key.section, key.key) && !is_tls_key {
            found.push(misplaced(key.line, key.key));
        }
    }

    for line in commented_key_files(text) {
        found.push(Misplaced { is_in_comment: true, ..misplaced(line, "key_file") });
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The error for a file that comes with these flags.
    fn error_with(flags: Settings, text: &str) -> Option<String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let config = file.path().to_str().map(str::to_owned);
        let error = Settings { config, ..flags }.with_file().err()?;
        assert_eq!(error.status, 2);
        Some(error.line)
    }

    fn error(text: &str) -> Option<String> {
        error_with(Settings::default(), text)
    }

    #[test]
    fn a_setting_below_a_section_is_an_error_that_names_its_line() {
        for section in ["[metadata]", "[set]", "[register.'api/1']", "[[set.list]]"] {
            for (line, key) in [(" key_file = 'k'\r\n", "key_file"), ("'fanout' = 2", "fanout")] {
                let error = error(&format!("port = 1\n{section}\nzone = 'a'\n\n{line}")).unwrap();
                assert!(
                    error.contains(&format!("line 5: `{key}` is below a [section]")),
                    "{error}"
                );
            }
        }
    }

    #[test]
    fn an_id_below_a_section_is_an_error_only_if_the_node_has_no_other() {
        let text = "[set]\nid = 'a'";
        assert!(error(text).unwrap().contains("line 2: `id` is below a [section]"));
        assert_eq!(
            error_with(Settings { id: Some("b".into()), ..Settings::default() }, text),
            None
        );
    }

    #[test]
    fn data_that_resembles_a_setting_is_accepted() {
        for text in [
            "[register.'api/1']\nhost = 'h'\nport = 1",
            "[metadata]\ncluster = 'c'\nkey_field = 1",
            "port = 1\n[metadata]\nport = 2",
            "id = 'a'\n[set.a]\nid = 1",
            "[set.tls]\ncert_file = 'c'\nkeyfile = 'k'",
            "[register.'api/1']\nhttp = true",
            "# Example: key_file = 'k'\n# key_file = 'k'",
            "key_file = 'k'\n# endkey_file = 'k'",
            "set.a = '''\n# endkey_file = 'k'\n'''",
            "set = {\nport = 1,\na = {\nlog = 1}}",
            "metadata.port = 1\nregister = {port = 1}\n[set]\napi = {port = 1}\n# port = 1",
            "[set]\ntext = '''\nport = 1\n'''\n[set.seed]",
        ] {
            assert_eq!(error(text), None, "{text}");
        }
    }

    #[test]
    fn a_key_file_that_was_appended_to_a_comment_is_an_error() {
        for text in ["port = 1 # endkey_file = 'k'\nfanout = 2", "# end key_file='k'\n"] {
            let error = error(text).unwrap();
            assert!(error.contains("line 1: `key_file` is part of a comment"), "{error}");
        }
    }

    #[test]
    fn a_misspelled_key_file_is_recognized() {
        for key in ["keyfile", "Key-File", "key_flie", "keys_file", "key_fil"] {
            let error = error(&format!("[metadata]\n{key} = 'k'")).unwrap();
            assert!(error.contains("as `key_file`"), "{key}");
        }
    }
}
