//! Warns about shell syntax in a command, which the suite passes to the program as plain arguments.
//!
//! It is only a warning, because a program such as `find` can take `;` as an argument.

use std::collections::BTreeSet;
use std::sync::Mutex;

use super::template::join_lines;
use crate::lock;

/// Longer operators come before their prefixes.
const OPERATORS: [&str; 9] = ["&&", "||", "$(", "&", "|", ";", ">", "<", "`"];

/// The warnings so far. The suite can read a command more than once.
static WARNED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

pub(super) fn warn_about_operator(command: &str) {
    if let Some(operator) = find_unquoted(command, &OPERATORS) {
        warn(command, &format!("`{operator}` is passed on as an argument"));
    }
}

/// Only for a command that is usually short, because a long command may span lines on purpose.
pub(crate) fn warn_about_second_line(command: &str) {
    if find_unquoted(command.trim(), &["\n"]).is_some() {
        warn(command, "the later lines are passed on as arguments");
    }
}

fn warn(command: &str, effect: &str) {
    let start = crate::text::shorten(command.trim().lines().next().unwrap_or_default(), 60);
    let warning = format!(
        "warning: `{start}` runs without a shell, so {effect}; use `sh -c '…'` or a script"
    );
    if lock(&WARNED).insert(warning.clone()) {
        eprintln!("{}", crate::text::printable(&warning));
    }
}

/// Returns the first of these texts that is neither quoted nor escaped.
fn find_unquoted(command: &str, texts: &[&'static str]) -> Option<&'static str> {
    let has_escapes = !cfg!(windows);
    let command = join_lines(command, has_escapes);
    let (mut quote, mut characters) = (None, command.char_indices());
    while let Some((place, character)) = characters.next() {
        match (character, quote) {
            (_, Some(open)) if character == open => quote = None,
            ('\\', None | Some('"')) if has_escapes => drop(characters.next()),
            ('\'' | '"', None) => quote = Some(character),
            (_, None) => {
                if let Some(text) = texts.iter().find(|it| command[place..].starts_with(**it)) {
                    return Some(text);
                }
            }
            (_, Some(_)) => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unquoted_operator_counts() {
        let find = |command| find_unquoted(command, &OPERATORS);
        assert_eq!(find("mkdir -p out && make"), Some("&&"));
        assert_eq!(find("cd src;make 'all'"), Some(";"));
        assert_eq!(find("./node 2>log"), Some(">"));
        assert_eq!(find(r#"sh -c 'a && b' "c | d" "it's;" {id}"#), None);
    }

    #[test]
    fn a_continued_line_is_no_second_line() {
        assert_eq!(find_unquoted("make \\\n all", &["\n"]), None);
        assert_eq!(find_unquoted("mkdir out\nmake", &["\n"]), Some("\n"));
    }
}
