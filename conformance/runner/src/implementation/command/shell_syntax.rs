//! Refuses shell syntax in a command, because the program would get it as plain arguments.

use super::template::{TemplateError, join_lines};
use crate::text::shorten;

/// Longer operators come before their prefixes.
const OPERATORS: [&str; 10] = ["&&", "||", "$(", "${", "&", "|", ";", ">", "<", "`"];
/// How much of a command's line an error quotes.
const QUOTED_LENGTH: usize = 60;

/// Refuses a shell operator, an expansion, and a line that looks like a second command.
pub(super) fn check(command: &str) -> Result<(), TemplateError> {
    let command = join_lines(command, !cfg!(windows));
    if let Some(syntax) = operator(&command).or_else(|| expansion(&command)) {
        return Err(TemplateError::ShellSyntax(syntax.to_owned()));
    }
    match second_command(&command) {
        Some(line) => Err(TemplateError::SecondCommand(shorten(line, QUOTED_LENGTH))),
        None => Ok(()),
    }
}

/// Returns the first shell operator outside of quotes.
fn operator(command: &str) -> Option<&'static str> {
    // On Windows, a semicolon separates the parts of a path list.
    let operators = OPERATORS.into_iter().filter(|operator| !(cfg!(windows) && *operator == ";"));
    unquoted(command).find_map(|rest| operators.clone().find(|operator| rest.starts_with(operator)))
}

/// Returns the first `$NAME` or `~/` outside of quotes that begins a word, a value or a part of a
/// path. Elsewhere these characters are ordinary, as in the Java class `Node$Main`.
fn expansion(command: &str) -> Option<&str> {
    let is_in_name = |character: char| character.is_ascii_alphanumeric() || character == '_';
    unquoted(command).find_map(|rest| {
        let before = command[..command.len() - rest.len()].chars().next_back();
        if before.is_some_and(is_in_name) {
            return None;
        }
        if rest.starts_with("~/") {
            return Some("~/");
        }
        let after_name = rest.strip_prefix('$')?.trim_start_matches(is_in_name);
        Some(&rest[..rest.len() - after_name.len()]).filter(|variable| *variable != "$")
    })
}

/// Returns the first later line that starts with neither an option nor a placeholder.
fn second_command(command: &str) -> Option<&str> {
    unquoted(command.trim_start())
        .filter_map(|rest| Some(rest.strip_prefix('\n')?.lines().next()?.trim()))
        .find(|line| !line.is_empty() && !line.starts_with(['-', '{']))
}

/// Yields the rest of the command from each character that is neither quoted nor escaped.
fn unquoted(command: &str) -> impl Iterator<Item = &str> {
    let mut quote = None;
    let mut is_escaped = false;
    command.char_indices().filter_map(move |(place, character)| {
        match (character, quote) {
            _ if is_escaped => is_escaped = false,
            (_, Some(open)) if character == open => quote = None,
            ('\\', None | Some('"')) if !cfg!(windows) => is_escaped = true,
            ('\'' | '"', None) => quote = Some(character),
            (_, None) => return Some(&command[place..]),
            (_, Some(_)) => {}
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_operator_outside_of_quotes_and_comments_counts() {
        let find = |command| operator(&join_lines(command, true));
        assert_eq!(find("mkdir -p out && make"), Some("&&"));
        assert_eq!(find("cd src;make 'all'"), Some(";"));
        assert_eq!(find("./node 2>log"), Some(">"));
        assert_eq!(find("# Don't skip this.\nmkdir -p out && make"), Some("&&"));
        assert_eq!(find("./node --tag a#b | cat"), Some("|"));
        assert_eq!(find(r#"sh -c 'a && b' "c | d" "it's;" {id}"#), None);
        assert_eq!(find("./node # needs Ruby >= 3; see `README`\n  --id {id}"), None);
    }

    #[test]
    fn a_variable_or_a_home_directory_counts_unless_it_is_quoted_or_within_a_name() {
        assert_eq!(expansion("./node --log=$LOG_DIR/x"), Some("$LOG_DIR"));
        assert_eq!(expansion("./node --config ~/node.conf"), Some("~/"));
        assert_eq!(expansion(r#"java Node$Main '$A' "~/b" \$C $ old~/x"#), None);
    }

    #[test]
    fn a_refusal_says_how_to_write_the_word_literally() {
        let advice = check("find . -exec rm {} ;").unwrap_err().to_string();
        assert!(advice.contains("as in ';'"), "{advice}");
        assert_eq!(check("find . -exec rm {} ';'"), Ok(()));
    }

    #[test]
    fn a_later_line_counts_unless_it_is_continued_or_starts_with_an_option_or_a_placeholder() {
        let find = |text| second_command(&join_lines(text, true)).map(str::to_owned);
        assert_eq!(find("rm -f log\nCC=clang make").unwrap(), "CC=clang make");
        assert_eq!(find("rm -f log\n  tools/build.py").unwrap(), "tools/build.py");
        assert_eq!(find("mkdir out\n    make all\n    ").unwrap(), "make all");
        assert_eq!(find("make -j4\n    ./node {id}").unwrap(), "./node {id}");
        assert_eq!(find("mkdir out\n    cd out").unwrap(), "cd out");
        assert_eq!(find("mkdir out\n'./my node' {id}").unwrap(), "'./my node' {id}");
        assert_eq!(find("mkdir out\nmake\n").unwrap(), "make");
        assert_eq!(find("\n  cd src\n\n  ./node {id}\n").unwrap(), "./node {id}");
        assert_eq!(find("# It's slow.\nmkdir out\r\nmake").unwrap(), "make");

        for command in [
            "make \\\nall",
            "# Build the node.\nmake\n# Nothing else.\n",
            "./node\n--id {id}\n{seed}",
            "sh -c '\nmkdir out\nmake\n'",
        ] {
            assert_eq!(find(command), None, "{command}");
        }
    }
}
