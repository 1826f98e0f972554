//! Parses a settings file, and says where its mistakes are.

use clap::{Arg, Command};
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

use super::Settings;
use crate::cli::secrets::HIDDEN;
use crate::cli::text::check_integers;
use mumbai_gossip::protocol::Parameters;

/// The most levels of tables and lists in a value. No node stores a value that is half as deep.
const MAX_DEPTH: usize = 80;

impl Settings {
    pub(super) fn from_toml(text: &str) -> Result<Self, String> {
        check_depth(text)?;
        check_keys(text)?;
        toml::from_str(text).map_err(|error| describe_error(text, &error))
    }
}

/// Adds the line number to an error of the parser, and advice if the line has a backslash.
fn describe_error(text: &str, error: &toml::de::Error) -> String {
    let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
    let index = before.matches('\n').count();
    let remedy = match text.lines().nth(index) {
        Some(line) if line.contains('\\') => r"; write a path with \ in single quotes",
        _ => "",
    };
    format!("line {}: {}{remedy}", index + 1, error.message())
}

/// The parser limits brackets and the dots of a key separately, but their product can overflow the
/// stack.
fn check_depth(text: &str) -> Result<(), String> {
    let mut depth = 0;
    // The depth directly inside each open bracket.
    let mut open = Vec::new();

    for token in Source::new(text).lex() {
        match token.kind() {
            TokenKind::Dot => depth += 1,
            TokenKind::LeftCurlyBracket | TokenKind::LeftSquareBracket => {
                depth += 1;
                open.push(depth);
            }
            TokenKind::RightCurlyBracket | TokenKind::RightSquareBracket => drop(open.pop()),
            TokenKind::Comma | TokenKind::Newline => depth = open.last().copied().unwrap_or(0),
            _ => {}
        }

        if depth > MAX_DEPTH {
            let line = text[..token.span().start()].matches('\n').count() + 1;
            return Err(format!(
                "line {line}: a value is nested more than {MAX_DEPTH} levels deep; flatten it"
            ));
        }
    }
    Ok(())
}

/// Reports the first key that is unknown or has an invalid value.
fn check_keys(text: &str) -> Result<(), String> {
    // The caller reports syntax errors.
    let Ok(table) = text.parse::<toml::Table>() else { return Ok(()) };
    let command = Settings::arguments(Command::new(""));
    let flags: Vec<_> = command.get_arguments().filter_map(Arg::get_long).collect();

    for (key, value) in &table {
        let at_key = |why: String| format!("line {}: {why}", line_of(text, key));
        check_name(key, value, &flags).map_err(at_key)?;
        for (name, field) in value.as_table().into_iter().flatten() {
            check_field(name, field)
                .map_err(|why| format!("line {}: {why}", line_of(text, name)))?;
        }
        check_kind(key, value).map_err(at_key)?;
    }
    Ok(())
}

/// The number of the first line that starts with a key, or else 1.
fn line_of(text: &str, key: &str) -> usize {
    let starts_with_key = |line: &str| {
        let rest = line.trim_start_matches([' ', '\t', '"', '[']).strip_prefix(key);
        rest.is_some_and(|rest| rest.starts_with([' ', '\t', '"', ']', '=', '.']))
    };
    text.lines().position(starts_with_key).map_or(1, |at| at + 1)
}

/// Fails unless a key is one of the `flags` in `snake_case`. A file cannot name another file.
fn check_name(key: &str, value: &toml::Value, flags: &[&str]) -> Result<(), String> {
    let is_setting = key != "config" && flags.contains(&key.replace('_', "-").as_str());
    if is_setting && !key.contains('-') {
        return Ok(());
    }

    let remedy = if is_setting {
        format!("; write `{}`", key.replace('-', "_"))
    } else if value.is_table() {
        "; settings need no section".to_owned()
    } else {
        String::new()
    };
    Err(format!("unknown key `{key}`{remedy}"))
}

/// Fails if JSON cannot represent a field of a table, such as an entry of `[set]`.
fn check_field(name: &str, value: &toml::Value) -> Result<(), String> {
    if has_no_json(value) {
        return Err(format!("write `{name}` in quotes: JSON has no {value}"));
    }
    let json = serde_json::to_string(value).unwrap_or_default();
    check_integers(&json).map_err(|why| format!("`{name}`: {why}"))
}

/// Fails if a value does not have the type of its setting.
fn check_kind(key: &str, value: &toml::Value) -> Result<(), String> {
    let is_parameter = Parameters::TABLE.iter().any(|(parameter, ..)| super::key(parameter) == key);
    if is_parameter && value.as_integer().is_none_or(i64::is_negative) {
        return Err(format!("`{key}` must be a number of 0 or more, not {value}"));
    }

    if let Some(expected) = other_kind(key, value) {
        // A secret may stand in place of its file.
        let value = if key.ends_with("_file") { HIDDEN.to_owned() } else { value.to_string() };
        return Err(format!("`{key}` must be {expected}, not {value}"));
    }
    Ok(())
}

/// Describes the type that a key expects, if the value is not valid for the key. Trying a sample of
/// each type avoids a second list of keys.
fn other_kind(key: &str, value: &toml::Value) -> Option<&'static str> {
    let takes = |value: &toml::Value| {
        toml::Table::from_iter([(key.to_owned(), value.clone())]).try_into::<Settings>().is_ok()
    };
    if takes(value) {
        return None;
    }

    // The first sample that fits decides, so the number that is too large for a port precedes 0.
    let kinds = [
        ("".into(), "a quoted string"),
        (65_536.into(), "a number of 0 or more"),
        (0.into(), "a number from 0 to 65535"),
        (true.into(), "true or false"),
        (toml::Table::new().into(), "a table such as {key = 1}"),
        (toml::Value::Array(Vec::new()), r#"a list such as ["HOST:PORT"]"#),
    ];
    kinds.into_iter().find(|(sample, _)| takes(sample)).map(|(_, kind)| kind)
}

/// Whether a value contains anything that JSON cannot represent.
fn has_no_json(value: &toml::Value) -> bool {
    match value {
        toml::Value::Datetime(_) => true,
        toml::Value::Float(number) => !number.is_finite(),
        toml::Value::Array(items) => items.iter().any(has_no_json),
        toml::Value::Table(members) => members.values().any(has_no_json),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_in_a_file_says_where_and_what_to_write() {
        for (line, said) in [
            ("http = 7100", "`http` must be a quoted string, not 7100"),
            ("seed = 'x:1'", r#"`seed` must be a list such as ["HOST:PORT"]"#),
            ("port = '1'", "`port` must be a number from 0 to 65535"),
            ("lease_ms = '15s'", "`lease_ms` must be a number of 0 or more"),
            ("legacy = 1", "`legacy` must be true or false"),
            ("set = ['a=1']", "`set` must be a table"),
            ("[set]\na = 1234567890123456789", "`a`: 1234567890123456789 has more digits"),
            ("[metadata]\na = [1234567890123456789]", "write it as a string"),
            (&format!("set.a = {}1", "{a.a.a = ".repeat(30)), "more than 80 levels deep"),
            (r#"key_file = "C:\Users\a""#, "in single quotes"),
        ] {
            let error = Settings::from_toml(&format!("id = 'a'\n{line}")).unwrap_err();
            let place = format!("line {}: ", 1 + line.lines().count());
            assert!(error.starts_with(&place), "{error}");
            assert!(error.contains(said), "{error}");
        }
    }
}
