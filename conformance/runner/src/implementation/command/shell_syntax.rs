//! Warns about shell syntax in a command, which the suite passes to the program as plain arguments.
//!
//! It is only a warning, because a program such as `find` can take `;` as an argument.

use super::template::join_lines;
use crate::text::shorten;

/// Longer operators come before their prefixes.
const OPERATORS: [&str; 9] = ["&&", "||", "$(", "&", "|", ";", ">", "<", "`"];
/// How much of a command's line the warning quotes.
const QUOTED_LENGTH: usize = 60;

/// Warns if the command has a shell operator, or a line that looks like a second command.
pub(super) fn warn(command: &str) {
    let command = join_lines(command, !cfg!(windows));
    let (effect, alternative) = match (operator(&command), second_command(&command)) {
        (Some(operator), _) => (format!("`{operator}` is passed on as an argument"), ""),
        (None, Some(line)) => (
            format!("the line `{}` is passed on as arguments", shorten(line, QUOTED_LENGTH)),
            ", or end the previous line with a backslash if you meant arguments",
        ),
        (None, None) => return,
    };

    let first_line = command.trim().lines().next().unwrap_or_default();
    let start = shorten(first_line.trim_end(), QUOTED_LENGTH);
    crate::warnings::warn(&format!(
        "`{start}` runs without a shell, so {effect}; use `sh -c '…'` or a script{alternative}"
    ));
}

/// Returns the first shell operator outside of quotes.
fn operator(command: &str) -> Option<&'static str> {
    unquoted(command)
        .find_map(|rest| OPERATORS.into_iter().find(|operator| rest.starts_with(operator)))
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
