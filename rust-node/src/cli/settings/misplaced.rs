//! Finds settings that stand below a `[section]`, where TOML takes them for data.

use std::collections::BTreeMap;

use clap::Command;
use toml::de::DeTable;

use super::Settings;

/// A key that has the name of a setting, but that TOML assigns to the `[section]` above it.
#[derive(Debug)]
pub(super) struct Misplaced {
    /// The file and the line.
    place: String,
    pub(super) key: String,
}

impl Misplaced {
    pub(super) fn describe(&self, is_encrypted: bool) -> String {
        let Self { place, key } = self;
        let effect = match key.as_str() {
            "key_file" | "key-file" if !is_encrypted => ", and this node is unencrypted",
            _ => "",
        };
        format!(
            "{place}: `{key}` is below a [section], so it is data and not a setting{effect}; \
             move it above the first [section], or write the table inline if it is data"
        )
    }
}

/// The keys of a file that look like settings but are in a table. A key counts only if it starts
/// its line, because appending a line cannot put a key into an inline table.
pub(super) fn find_misplaced(path: &str, text: &str) -> Vec<Misplaced> {
    let Ok(file) = DeTable::parse(text) else { return Vec::new() };
    let command = Settings::arguments(Command::new(""));
    let is_setting = |key: &str| {
        let flag = key.replace('_', "-");
        key != "config" && command.get_arguments().any(|it| it.get_long() == Some(&flag))
    };
    let mut found = BTreeMap::new();
    let mut values: Vec<_> = file.get_ref().values().collect();
    while let Some(value) = values.pop() {
        values.extend(value.get_ref().as_array().into_iter().flat_map(|items| items.iter()));
        for (key, value) in value.get_ref().as_table().into_iter().flatten() {
            let before = text[..key.span().start].trim_end_matches([' ', '\t']);
            if before.ends_with('\n') && is_setting(key.get_ref()) {
                found.insert(before.lines().count() + 1, key.get_ref().to_string());
            }
            values.push(value);
        }
    }
    let place = |line| format!("{path}: line {line}");
    found.into_iter().map(|(line, key)| Misplaced { place: place(line), key }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let warnings: Vec<_> = with_file(Settings::default(), &text).warnings().collect();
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
}
