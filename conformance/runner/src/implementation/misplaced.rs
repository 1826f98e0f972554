//! Finds fields of a TOML file that stand below a `[section]`, where TOML takes them for its data.

use std::collections::BTreeMap;
use std::fmt;

use mumbai_gossip::cli::sections::section_keys;
use serde::de::DeserializeOwned;
use toml::de::DeTable;

/// Returns the line of the first of these fields that stands in or below a table with one of the
/// `free_form` names, and what to do about it.
pub(crate) fn first(text: &str, fields: &[&str], free_form: &[&str]) -> Option<(usize, String)> {
    let (line, key) = find(text, fields, free_form).pop_first()?;
    let advice = format!(
        "`{key}` is below a [section], so it is data and not a setting; move it above that \
         [section], or if it is data, write the table inline, as in {{ {key} = … }}"
    );
    Some((line, advice))
}

/// Returns the misplaced keys by line number.
fn find(text: &str, fields: &[&str], free_form: &[&str]) -> BTreeMap<usize, String> {
    let Ok(file) = DeTable::parse(text) else { return BTreeMap::new() };
    section_keys(text, file.get_ref())
        .into_iter()
        .filter(|found| {
            fields.contains(&found.key) && found.section.iter().any(|name| free_form.contains(name))
        })
        .map(|found| (found.line, found.key.to_owned()))
        .collect()
}

/// An error that keeps the field names which serde offers instead of an unknown field.
#[derive(Debug, thiserror::Error)]
#[error("expected one of {0:?}")]
struct ExpectedFields(&'static [&'static str]);

impl serde::de::Error for ExpectedFields {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self(&[])
    }

    fn unknown_field(_: &str, expected: &'static [&'static str]) -> Self {
        Self(expected)
    }
}

/// Returns the field names of a struct that denies unknown fields.
pub(crate) fn field_names<T: DeserializeOwned>() -> &'static [&'static str] {
    let unknown = serde::de::value::MapDeserializer::new([("?", "")].into_iter());
    match T::deserialize(unknown) {
        Err(ExpectedFields(names)) => names,
        Ok(_) => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<usize> {
        find(text, &["loss"], &["value"]).into_keys().collect()
    }

    #[test]
    fn a_field_in_or_below_a_free_form_section_is_found_with_its_line() {
        assert_eq!(lines("loss = 1\n[value]\na = 1\r\n loss = 1\n[value.b]\n'loss' = 1"), [4, 6]);
        assert_eq!(lines("[[events]]\n[events.write.value]\nloss = 1"), [3]);
    }

    #[test]
    fn a_field_name_in_an_inline_table_a_fixed_table_or_a_string_is_not_misplaced() {
        assert!(lines("value = {\nloss = 1,\n}\nevents = [{ value = {\nloss = 1 } }]").is_empty());
        assert!(lines("value = { loss = 1 }\n[[events]]\nloss = 1").is_empty());
        assert!(lines("[value]\ntext = '''\nloss = 1\n'''\n# loss = 1").is_empty());
    }
}
