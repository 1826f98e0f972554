//! Finds the keys below the `[section]`s of a TOML file. The conformance suite uses this too.

use toml::de::DeTable;

/// A key that TOML assigns to the `[section]` above it.
#[derive(Debug)]
pub struct SectionKey<'a> {
    /// The line number, from 1.
    pub line: usize,
    /// The parts of the section's name.
    pub section: Vec<&'a str>,
    /// The key itself.
    pub key: &'a str,
}

/// Returns the keys that appending a line could have put into a section, in the order of their lines.
/// Such a key starts its line and is not in an inline table. `file` is the parsed `text`.
pub fn section_keys<'a>(text: &str, file: &'a DeTable<'_>) -> Vec<SectionKey<'a>> {
    let mut found = Vec::new();
    let line_ends: Vec<_> = text.match_indices('\n').map(|(at, _)| at).collect();

    // The values that have yet to be searched, each with the name of its section.
    let mut values: Vec<_> =
        file.iter().map(|(key, value)| (vec![&**key.get_ref()], value)).collect();
    while let Some((section, value)) = values.pop() {
        if text[value.span()].starts_with('{') {
            continue;
        }

        let items = value.get_ref().as_array().into_iter().flat_map(|items| items.iter());
        values.extend(items.map(|item| (section.clone(), item)));

        for (key, value) in value.get_ref().as_table().into_iter().flatten() {
            let before = text[..key.span().start].trim_end_matches([' ', '\t']);
            let key = &**key.get_ref();
            if before.ends_with('\n') {
                found.push(SectionKey {
                    line: line_ends.partition_point(|end| *end < before.len()) + 1,
                    section: section.clone(),
                    key,
                });
            }
            values.push(([&section[..], &[key]].concat(), value));
        }
    }

    found.sort_by_key(|key| key.line);
    found
}
