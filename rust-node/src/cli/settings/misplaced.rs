//! Finds settings that stand below a `[section]`, where TOML takes them for data.

use clap::{Arg, Command};
use toml::de::DeTable;

use super::Settings;
use crate::cli::sections::section_keys;

/// A key that has the name of a setting, but that TOML assigns to the `[section]` above it.
#[derive(Debug)]
pub(super) struct Misplaced {
    /// The file and the line.
    place: String,
    pub(super) key: String,
}

impl Misplaced {
    pub(super) fn disables_encryption(&self, has_key_file: bool) -> bool {
        !has_key_file && setting_name(&self.key) == "key_file"
    }

    pub(super) fn describe(&self, has_key_file: bool) -> String {
        let Self { place, key } = self;
        let effect = if self.disables_encryption(has_key_file) {
            ", and this node is unencrypted"
        } else {
            ""
        };
        format!(
            "{place}: `{key}` is below a [section], so it is data and not a setting{effect}; \
             move it above the first [section] as `{}`, or write the table inline if it is data",
            setting_name(key)
        )
    }
}

/// The setting that a key stands for. `key_file` may have a typo, because its loss opens the node.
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
        _ => ["host", "port", "cluster", "metadata"].contains(&key),
    }
}

/// The keys in sections that look like a setting which the file lacks.
pub(super) fn find_misplaced(path: &str, text: &str) -> Vec<Misplaced> {
    let Ok(file) = DeTable::parse(text) else { return Vec::new() };
    let command = Settings::arguments(Command::new(""));
    let flags = command.get_arguments().filter_map(Arg::get_long).filter(|flag| *flag != "config");
    let mut unset: Vec<_> = flags.map(|flag| flag.replace('-', "_")).collect();
    unset.retain(|name| file.get_ref().keys().all(|key| key.get_ref() != name));
    section_keys(text, file.get_ref())
        .into_iter()
        .filter(|it| unset.contains(&setting_name(it.key)) && !is_usual_data(&it.section, it.key))
        .map(|it| Misplaced { place: format!("{path}: line {}", it.line), key: it.key.to_owned() })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Settings {
        fn problems(&self) -> impl Iterator<Item = String> {
            self.alerts().chain(self.warnings())
        }
    }

    fn with_file(flags: Settings, text: &str) -> Settings {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let config = file.path().to_str().map(str::to_owned);
        Settings { config, ..flags }.with_file().unwrap()
    }

    #[test]
    fn a_setting_below_a_section_gets_a_warning_with_its_line() {
        for section in ["[metadata]", "[set]", "[register.'api/1']", "[[set.list]]"] {
            let text =
                format!("port = 1\n{section}\nzone = 'a'\n\n key_file = 'k'\r\n'fanout' = 2");
            let warnings: Vec<_> = with_file(Settings::default(), &text).problems().collect();
            let [key_file, fanout] = &warnings[..] else { panic!("{warnings:?}") };
            assert!(key_file.contains("line 5: `key_file`") && key_file.contains("unencrypted"));
            assert!(fanout.contains("line 6: `fanout`") && !fanout.contains("unencrypted"));
        }
    }

    #[test]
    fn a_node_with_another_key_file_is_not_called_unencrypted() {
        let flags = Settings { key_file: Some("k".into()), ..Settings::default() };
        let warning = with_file(flags, "[set]\nkey_file = 'k'").warnings().next().unwrap();
        assert!(!warning.contains("unencrypted"), "{warning}");
    }

    #[test]
    fn data_that_cannot_be_a_misplaced_setting_gets_no_warning() {
        let text = "metadata.port = 1\nregister = {port = 1}\n[set]\napi = {port = 1}\n\
                    # port = 1\ntext = '''\nport = 1\n'''\n[set.seed]";
        assert_eq!(with_file(Settings::default(), text).warnings().next(), None);
    }

    #[test]
    fn an_id_below_a_section_is_named_instead_of_reported_missing() {
        let error = with_file(Settings::default(), "[set]\nid = 'a'").node().unwrap_err().line;
        assert!(error.contains("line 2: `id` is below a [section]"), "{error}");
    }

    #[test]
    fn a_correct_file_gets_no_warning() {
        for text in [
            "[register.'api/1']\nhost = 'h'\nport = 1",
            "[metadata]\ncluster = 'c'\nkey_field = 1",
            "port = 1\n[metadata]\nport = 2",
            "[set.a]\nid = 1",
            "set = {\nport = 1,\na = {\nlog = 1}}",
        ] {
            assert_eq!(with_file(Settings::default(), text).problems().next(), None);
        }
    }

    #[test]
    fn a_misspelled_key_file_is_recognized() {
        for key in ["keyfile", "Key-File", "key_flie", "keys_file", "key_fil"] {
            let settings = with_file(Settings::default(), &format!("[metadata]\n{key} = 'k'"));
            assert!(settings.alerts().any(|alert| alert.contains("as `key_file`")), "{key}");
        }
    }
}
