//! Warns about shell syntax in a command, which the suite passes to the program as plain arguments.
//!
//! It is only a warning, because a program such as `find` can take `;` as an argument.

use std::path::Path;

use super::template::join_lines;
use crate::text::shorten;

/// Longer operators come before their prefixes.
const OPERATORS: [&str; 9] = ["&&", "||", "$(", "&", "|", ";", ">", "<", "`"];

/// Shell builtins, which a search of `PATH` would not find.
const BUILTINS: [&str; 5] = ["cd", "exec", "export", "set", "source"];

pub(super) fn warn(command: &str, is_on_path: impl Fn(&str) -> bool) {
    let command = join_lines(command, !cfg!(windows));
    let effect = match (operator(&command), second_command(&command, is_on_path)) {
        (Some(operator), _) => format!("`{operator}` is passed on as an argument"),
        (None, Some(line)) => format!("the line `{}` is passed on as arguments", shorten(line, 60)),
        (None, None) => return,
    };
    let start = shorten(command.trim().lines().next().unwrap_or_default().trim_end(), 60);
    crate::warnings::warn(&format!(
        "`{start}` runs without a shell, so {effect}; use `sh -c '…'` or a script"
    ));
}

fn operator(command: &str) -> Option<&'static str> {
    unquoted(command).find_map(|rest| OPERATORS.into_iter().find(|it| rest.starts_with(it)))
}

/// Returns a later line that starts with a program. The other lines of a long command hold its
/// arguments, however they are indented.
fn second_command(command: &str, is_on_path: impl Fn(&str) -> bool) -> Option<&str> {
    let command = command.trim_start();
    unquoted(command).filter(|rest| rest.starts_with('\n')).find_map(|rest| {
        let line = rest[1..].lines().next()?.trim();
        let word = line.split_whitespace().next()?.trim_matches(['\'', '"']);
        let previous = command[..command.len() - rest.len()].split_whitespace().next_back()?;
        let is_option_value = previous.starts_with('-') && !line.contains(' ');
        let is_local_program = word.starts_with("./")
            && !is_option_value
            && Path::new(word).extension().is_none_or(|extension| extension == "sh");
        (is_local_program || BUILTINS.contains(&word) || is_on_path(word)).then_some(line)
    })
}

/// Yields the rest of the command from each character that is neither quoted nor escaped.
fn unquoted(command: &str) -> impl Iterator<Item = &str> {
    let (mut quote, mut is_escaped) = (None, false);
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
    fn a_second_command_differs_from_further_arguments() {
        let is_on_path = |word: &str| ["mkdir", "make", "java"].contains(&word);
        let find = |text| second_command(&join_lines(text, true), is_on_path).map(str::to_owned);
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
            "g++ -o node\n    main.cpp\n",
            "g++ -o node\n./main.cpp\n",
            "\n  java -cp out\n  com.example.Main\n  --id {id}",
            "sandbox --rm\n-v a:b\nmy-image\n{id}",
            "./node --config\n./settings",
            "./node\n--id {id}\n{seed}",
            "sh -c '\nmkdir out\nmake\n'",
        ] {
            assert_eq!(find(command), None, "{command}");
        }
    }
}
