//! Adds and removes known failures in the text of an implementation file, and keeps the rest of the
//! text as it is.
//!
//! A file has its entries either *inline*, as in `known_failures = [{ … }]`, or as
//! `[[known_failures]]` tables.

use std::ops::Range;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::{Fields, Known};
use crate::implementation::KnownFailure;

/// The field `known_failures`, with the places of the list and of each entry.
type KnownList = Spanned<Vec<Spanned<Known>>>;

fn fields_of(text: &str) -> Result<Fields, String> {
    toml::from_str(text).map_err(|error| error.message().to_owned())
}

fn newline(text: &str) -> &'static str {
    if text.contains("\r\n") { "\r\n" } else { "\n" }
}

/// Adds known failures to the text of an implementation file, in the form that the file already
/// uses. The function only inserts text, so comments and layout survive.
pub(crate) fn add_known_failures(text: &str, entries: &[KnownFailure]) -> Result<String, String> {
    if entries.is_empty() {
        return fields_of(text).map(|_| text.to_owned());
    }

    let is_inline = |list: &KnownList| {
        list.get_ref().first().is_none_or(|first| text[first.span()].starts_with('{'))
    };
    let changed = match fields_of(text)?.known_failures.filter(is_inline) {
        Some(list) => add_inline(text, &list, entries),
        None => add_tables(text, entries),
    };

    // Never return a text that cannot be read back.
    fields_of(&changed).map(|_| changed)
}

/// Removes the known failures at these positions in the file's list, which must be in ascending
/// order. Comments above and below an entry stay.
pub(crate) fn remove_known_failures(text: &str, positions: &[usize]) -> Result<String, String> {
    let file = DeTable::parse(text).map_err(|error| error.message().to_owned())?;
    let list = file.get_ref().get("known_failures").and_then(|list| list.get_ref().as_array());

    let mut changed = text.to_owned();
    for entry in positions.iter().rev().filter_map(|position| list?.get(*position)) {
        let extent = extent_of(entry, &changed);
        changed.replace_range(with_own_lines(&changed, extent), "");
    }
    fields_of(&changed).map(|_| changed)
}

/// Returns the place of a table with all its fields, or of an inline entry with its comma.
fn extent_of(entry: &Spanned<DeValue<'_>>, text: &str) -> Range<usize> {
    let fields = entry.get_ref().as_table().into_iter().flat_map(DeTable::values);
    let end = fields.map(|field| field.span().end).fold(entry.span().end, usize::max);

    let after_comma = text[end..].trim_start().strip_prefix(',');
    entry.span().start..after_comma.map_or(end, |rest| text.len() - rest.len())
}

/// Extends a place to whole lines, with one blank line above them, unless those lines have more than
/// a comment beside it.
fn with_own_lines(text: &str, place: Range<usize>) -> Range<usize> {
    let above = text[..place.start].trim_end_matches([' ', '\t']);
    let rest_of_line = text[place.end..].split_inclusive('\n').next().unwrap_or_default();
    let is_last_in_line = rest_of_line.trim().is_empty() || rest_of_line.trim().starts_with('#');
    let Some(without_break) = above.strip_suffix(newline(text)).filter(|_| is_last_in_line) else {
        return place;
    };

    let start = if without_break.ends_with('\n') { without_break.len() } else { above.len() };
    start..place.end + rest_of_line.len()
}

/// Inserts one line for each entry before the closing bracket of `list`.
fn add_inline(text: &str, list: &KnownList, entries: &[KnownFailure]) -> String {
    let bracket = list.span().end - 1;
    let line_start = if text[..bracket].ends_with('\n') { "" } else { "\n" };
    let lines = entries.iter().map(|entry| format!("  {{ {} }},\n", fields(entry).join(", ")));
    let added = line_start.to_owned() + &lines.collect::<String>();
    let mut changed = text.to_owned();
    changed.insert_str(bracket, &added.replace('\n', newline(text)));

    // The entry that was the last needs a comma now.
    if let Some(end) = list.get_ref().last().map(|last| last.span().end) {
        let has_comma = |line: &str| line.trim_start().starts_with(',');
        if !text[end..bracket].lines().any(has_comma) {
            changed.insert(end, ',');
        }
    }
    changed
}

/// Appends one table for each entry.
fn add_tables(text: &str, entries: &[KnownFailure]) -> String {
    let line_start = if text.ends_with('\n') { "" } else { "\n" };
    let tables =
        entries.iter().map(|entry| format!("\n[[known_failures]]\n{}\n", fields(entry).join("\n")));
    let added = line_start.to_owned() + &tables.collect::<String>();
    text.to_owned() + &added.replace('\n', newline(text))
}

/// Returns the `key = value` pairs of a known failure.
fn fields(entry: &KnownFailure) -> Vec<String> {
    let pair = |key: &str, value: &str| format!("{key} = {}", toml::Value::from(value));
    let mut pairs = vec![pair("case", &entry.case)];
    if let Some(id) = &entry.requirement {
        pairs.push(pair("requirement", id));
    }
    if entry.crashes {
        pairs.push("crashes = true".to_owned());
    }
    pairs.push(pair("reason", &entry.reason));
    pairs
}
