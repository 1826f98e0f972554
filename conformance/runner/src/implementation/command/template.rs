//! A command with placeholders: `./my-node --id {id} --port {port} --seed {seed}`.
//!
//! A placeholder can have no value, one or several. A word whose placeholder has no value is
//! omitted, one with several values is repeated, and so is the flag before it. `{{name}}` stands for
//! the text `{name}`.

use std::collections::BTreeMap;

/// A command line that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    /// The command has no words.
    #[error("the command is empty")]
    Empty,
    /// A quote that is never closed, or a backslash at the end.
    #[error("the command has a quote that is never closed: {0}")]
    OpenQuote(String),
    /// An operator or an expansion that only a shell understands.
    #[error(
        "the command runs without a shell, so `{0}` would not work; use `sh -c '…'` or a script, or put it in quotes, as in '{0}', to pass it on as text"
    )]
    ShellSyntax(String),
    /// A later line that does not look like arguments.
    #[error(
        "the command runs without a shell, so the line `{0}` would not run; use `sh -c '…'` or a script, or end the previous line with a backslash to pass it on as arguments"
    )]
    SecondCommand(String),
    /// A placeholder where the suite fills none.
    #[error(
        "only the command of a node has placeholders; remove {{{0}}}, or write {{{{{0}}}}} for the text {{{0}}}"
    )]
    Misplaced(String),
    /// A placeholder that does not exist.
    #[error(
        "the command has the unknown placeholder {{{name}}}; write {{{{{name}}}}} for the text {{{name}}}, or use one of {known}"
    )]
    UnknownPlaceholder {
        /// The unknown name.
        name: String,
        /// The names that exist.
        known: String,
    },
    /// A required placeholder is missing.
    #[error(
        "the command has no {{{0}}}; each node that the suite starts needs its own, as in `./my-node --id {{id}} --port {{port}}`"
    )]
    Missing(&'static str),
    /// A word has several placeholders, and one of them does not have exactly one value.
    #[error(
        "`{0}` has several placeholders, and one of them does not have exactly one value; if it is the whole command, remove the quotes around it"
    )]
    Ambiguous(String),
}

/// The values of each placeholder: none, one or several.
pub type Values = BTreeMap<&'static str, Vec<String>>;

/// Stands for a backslash, which is not an escape in the paths of Windows.
const BACKSLASH: &str = "\u{f05c}";

/// Splits a command line into words as a POSIX shell does. On Windows a backslash is not an
/// escape, except at the end of a line.
///
/// # Errors
/// [`TemplateError::OpenQuote`] and [`TemplateError::Empty`].
pub fn split(command: &str) -> Result<Vec<String>, TemplateError> {
    split_with(command, !cfg!(windows))
}

fn split_with(command: &str, has_escapes: bool) -> Result<Vec<String>, TemplateError> {
    let joined = join_lines(command, has_escapes);
    let words = if has_escapes {
        shlex::split(&joined)
    } else {
        let words = shlex::split(&joined.replace('\\', BACKSLASH));
        words.map(|words| words.iter().map(|word| word.replace(BACKSLASH, "\\")).collect())
    };
    let words = words.ok_or_else(|| TemplateError::OpenQuote(command.to_owned()))?;
    if words.is_empty() { Err(TemplateError::Empty) } else { Ok(words) }
}

/// Removes each backslash that continues a line, together with the line break. `shlex` would turn
/// the pair into an empty word. Outside of single quotes, CRLF counts as a line break. Comments are
/// removed too, because a quote in a comment opens no string.
pub(super) fn join_lines(command: &str, has_escapes: bool) -> String {
    let mut joined = String::new();
    let mut rest = command;
    // The quote character of the string that `rest` is in.
    let mut quote = None;
    let mut starts_word = true;

    while let Some(character) = rest.chars().next() {
        let mut length = character.len_utf8();
        let continuation = ["\\\n", "\\\r\n"].iter().find_map(|ending| rest.strip_prefix(ending));
        match (character, quote, continuation) {
            // The string ends.
            ('\'', Some('\''), _) | ('"', Some('"'), _) => quote = None,
            // Nothing is special between single quotes.
            (_, Some('\''), _) => {}
            (_, _, Some(next_line)) => {
                rest = next_line;
                continue;
            }
            ('\r', None, _) if rest.starts_with("\r\n") || rest == "\r" => {
                rest = &rest[1..];
                continue;
            }
            ('#', None, _) if starts_word => {
                rest = after_comment(rest);
                continue;
            }
            // The escaped character is copied together with its backslash.
            ('\\', _, _) if has_escapes => {
                length += rest[1..].chars().next().map_or(0, char::len_utf8)
            }
            ('\'' | '"', None, _) => quote = Some(character),
            _ => {}
        }

        starts_word = matches!(character, ' ' | '\t' | '\n');
        joined.push_str(&rest[..length]);
        rest = &rest[length..];
    }
    joined
}

/// Returns the text from the first line break that no backslash continues.
fn after_comment(text: &str) -> &str {
    let ends_line = |end: &usize| !text[..*end].trim_end_matches('\r').ends_with('\\');
    text.match_indices('\n').map(|(end, _)| end).find(ends_line).map_or("", |end| &text[end..])
}

/// Fills the placeholders of a command that [`split`] has split.
///
/// # Errors
/// [`TemplateError::UnknownPlaceholder`] and [`TemplateError::Ambiguous`].
pub fn fill(words: &[String], values: &Values) -> Result<Vec<String>, TemplateError> {
    let mut filled: Vec<String> = Vec::new();
    for (index, word) in words.iter().enumerate() {
        let names = placeholders(word);
        if let Some(unknown) = names.iter().find(|name| !values.contains_key(name.as_str())) {
            return Err(TemplateError::UnknownPlaceholder {
                name: unknown.clone(),
                known: values.keys().copied().collect::<Vec<_>>().join(", "),
            });
        }

        let count = |name: &String| values[name.as_str()].len();
        match names.as_slice() {
            names if names.iter().all(|name| count(name) == 1) => {
                filled.push(substitute(word, |name| &values[name][0]));
            }
            [name] => {
                // The flag has already been copied once, but each value needs its own.
                let flag = flag_before(words, index).cloned();
                if flag.is_some() {
                    filled.pop();
                }
                for value in &values[name.as_str()] {
                    filled.extend(flag.clone());
                    filled.push(substitute(word, |_| value));
                }
            }
            _ => return Err(TemplateError::Ambiguous(word.clone())),
        }
    }
    Ok(filled)
}

/// The flag that belongs to the word at `index`: `--seed` before `{seed}`. `--seed={seed}` has no
/// flag before it.
fn flag_before(words: &[String], index: usize) -> Option<&String> {
    let before = words.get(index.checked_sub(1)?)?;
    let is_flag = before.starts_with('-') && placeholders(before).is_empty();
    (is_flag && !words[index].starts_with('-')).then_some(before)
}

/// A part of a word.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Piece<'a> {
    Text(&'a str),
    /// A name in braces.
    Placeholder(&'a str),
    /// A name in double braces.
    Escaped(&'a str),
}

/// Divides a word into text and names in braces. Braces around other text, such as JSON, stay text,
/// and so does a shell's variable such as `${HOME}`.
pub(crate) fn pieces(word: &str) -> Vec<Piece<'_>> {
    let mut pieces = Vec::new();
    let mut rest = word;
    while let Some(open) = rest.find('{') {
        let (before, braces) = rest.split_at(open);
        let is_variable = |name: &str| before.ends_with('$') && !is_lowercase(name);
        let (piece, after) = if let Some((name, after)) = name_between(braces, "{{", "}}") {
            (Piece::Escaped(name), after)
        } else if let Some((name, after)) = name_between(braces, "{", "}")
            && !is_variable(name)
        {
            (Piece::Placeholder(name), after)
        } else {
            (Piece::Text("{"), &braces[1..])
        };
        pieces.extend([Piece::Text(before), piece]);
        rest = after;
    }
    pieces.push(Piece::Text(rest));
    pieces
}

/// If the text begins with a name between these delimiters, returns the name and the remaining text.
/// Any spelling counts as a name, so that a misspelled placeholder cannot reach the node as text.
fn name_between<'a>(text: &'a str, open: &str, close: &str) -> Option<(&'a str, &'a str)> {
    let (name, after) = text.strip_prefix(open)?.split_once(close)?;
    let is_name = name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    is_name.then_some((name, after))
}

/// Returns whether a name is spelled as all real placeholders are.
fn is_lowercase(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
}

/// Replaces each placeholder of a word with its value, and double braces with single braces.
fn substitute<'a>(word: &str, value_of: impl Fn(&str) -> &'a String) -> String {
    let expand = |piece| match piece {
        Piece::Text(text) => text.to_owned(),
        Piece::Placeholder(name) => value_of(name).clone(),
        Piece::Escaped(name) => format!("{{{name}}}"),
    };
    pieces(word).into_iter().map(expand).collect()
}

/// Returns the names of the placeholders in a word, in order.
pub fn placeholders(word: &str) -> Vec<String> {
    let name = |piece| match piece {
        Piece::Placeholder(name) => Some(name.to_owned()),
        Piece::Text(_) | Piece::Escaped(_) => None,
    };
    pieces(word).into_iter().filter_map(name).collect()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn values() -> Values {
        BTreeMap::from([
            ("id", vec!["n1".into()]),
            ("host", vec!["127.0.0.1".into()]),
            ("port", vec!["9100".into()]),
            ("cluster", vec![]),
            ("seed", vec!["a:1".into(), "b:2".into()]),
        ])
    }

    fn filled(command: &str) -> Result<Vec<String>, TemplateError> {
        fill(&split(command)?, &values())
    }

    #[test]
    fn a_quote_in_a_comment_does_not_change_later_lines() {
        let words = split_with("# Don't log.\n./node \\\n a#b '#c' # d\n e", true).unwrap();
        assert_eq!(words, ["./node", "a#b", "#c", "e"]);
    }

    #[test]
    fn a_path_of_windows_keeps_its_backslashes() {
        let words = split_with(r#""C:\my nodes\n.exe" --id {id}"#, false).unwrap();
        assert_eq!(words, [r"C:\my nodes\n.exe", "--id", "{id}"]);
    }

    #[test]
    fn a_command_can_span_lines_as_in_a_shell() {
        for (command, words) in [
            ("n a \\\n  b\n", &["n", "a", "b"][..]),
            ("n a \\\r\n  b\r\n", &["n", "a", "b"]),
            ("n a\\\nb", &["n", "ab"]),
            ("n \"it's\" \\\n ''", &["n", "it's", ""]),
            ("n 'a\\\nb'", &["n", "a\\\nb"]),
            ("n a\\\\\nb", &["n", "a\\", "b"]),
        ] {
            assert_eq!(split_with(command, true).unwrap(), words, "{command:?}");
        }
    }

    #[test]
    fn placeholders_are_filled_repeated_or_omitted() {
        for (command, words) in [
            ("n --listen={host}:{port} {id}", "n --listen=127.0.0.1:9100 n1"),
            ("n --verbose --cluster {cluster} --id {id}", "n --verbose --id n1"),
            // This flag is joined to its value, so the one before it stays.
            ("n --verbose --cluster={cluster}", "n --verbose"),
            ("n --seed {seed}", "n --seed a:1 --seed b:2"),
            ("n --seed={seed} x", "n --seed=a:1 --seed=b:2 x"),
            (r#"n '{"a":1}' {}"#, r#"n {"a":1} {}"#),
            (r#"n '{"a":{"port":{port}}}'"#, r#"n {"a":{"port":9100}}"#),
            ("n {{id}}={id} %X{{requestId}}", "n {id}=n1 %X{requestId}"),
            ("sh -c 'n ${HOME} ${{dir}}'", "sh -c n ${HOME} ${dir}"),
        ] {
            assert_eq!(filled(command).unwrap().join(" "), words);
        }
    }

    #[test]
    fn a_wrong_command_is_an_error() {
        use TemplateError::{Ambiguous, Empty, OpenQuote, UnknownPlaceholder};
        assert_matches!(filled("run 'a"), Err(OpenQuote(_)));
        assert_matches!(filled("  "), Err(Empty));
        for unknown in ["prot", "key-file", "PORT", "nodeId", "seed1"] {
            let error = filled(&format!("n {{{unknown}}}")).unwrap_err();
            assert_matches!(&error, UnknownPlaceholder { name, .. } if name == unknown,
                "{error}"
            );
            assert!(error.to_string().contains(&["{{", unknown, "}}"].concat()), "{error}");
        }
        assert_matches!(filled("n {seed}-{id}"), Err(Ambiguous(_)));
    }
}
