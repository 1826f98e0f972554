//! Arranges the help: `-h` fits one screen and has what an author needs, and `--help` has
//! everything.

use clap::{Arg, Command, CommandFactory};

use super::Cli;

/// The commands that testing a node does not need.
const ADVANCED: [&str; 6] = ["sequences", "search", "simulate", "observe", "export", "completions"];

/// The id of an option that `-h` shows, and its text there.
type ShortOption = (&'static str, &'static str);

const NODE: ShortOption =
    ("command", "The command that starts your node, with {id}, {port} and {seed}");
const FILE: ShortOption = ("implementations", "Test the node of an implementation file");
const ADAPTER: ShortOption = ("adapter", "Test the adapter that this command starts");
const TARGET: ShortOption = ("target", "Test a running node, never a production node");
const HTML: ShortOption = ("html", "Write an HTML page with the details of each failure");
const JSON: ShortOption = ("json", "Write all results as JSON");

/// The commands whose options would not fit on one screen.
const SHORTENED: [(&str, &[ShortOption]); 6] = [
    (
        "run",
        &[
            NODE,
            FILE,
            TARGET,
            ("cases", "Select test cases, as in 'MGP1-FRM-*'"),
            ("skipped", "Leave out test cases"),
            ("failed", "Rerun the test cases that failed"),
            ("max_failures", "Stop after N failures"),
            HTML,
            JSON,
        ],
    ),
    ("smoke", &[NODE, FILE, ADAPTER, TARGET]),
    (
        "interop",
        &[NODE, FILE, ("only_mine", "Leave out the clusters without your node"), HTML, JSON],
    ),
    (
        "explain",
        &[
            ("id", "A requirement or a test case"),
            ("no_run", "Only print the test cases"),
            NODE,
            FILE,
        ],
    ),
    (
        "sequences",
        &[
            FILE,
            ADAPTER,
            ("time", "Stop after this long"),
            ("count", "Stop after N sequences"),
            ("replay", "Play the sequence in this file instead"),
        ],
    ),
    (
        "observe",
        &[
            ("capture", "A pcap or pcapng file"),
            ("ports", "Check only this UDP port"),
            ("key_file", "Decrypt datagrams with this key file"),
        ],
    ),
];

/// Returns the parser of the command line, with its help arranged.
pub(super) fn command() -> Command {
    let suite = Cli::command();
    let is_advanced = |command: &Command| ADVANCED.contains(&command.get_name());

    // clap has only one list of commands, so a second parser renders the second list.
    let advanced = Command::new("advanced")
        .subcommands(suite.get_subcommands().filter(|command| is_advanced(command)).cloned())
        .subcommand_help_heading("Advanced commands")
        .disable_help_subcommand(true)
        .disable_help_flag(true)
        .help_template("{all-args}")
        .render_help();

    suite
        .after_help(format!("Advanced commands:\n  {}", ADVANCED.join(", ")))
        .after_long_help(format!("{}\n{}", advanced.ansi(), super::EXIT_STATUS))
        .mut_subcommands(|command| {
            let is_hidden = is_advanced(&command);
            shorten(command).hide(is_hidden)
        })
}

fn shorten(command: Command) -> Command {
    let Some((_, shown)) = SHORTENED.iter().find(|(name, _)| *name == command.get_name()) else {
        return command;
    };

    let arrange = |option: Arg| match shown.iter().find(|(id, _)| option.get_id() == id) {
        Some((_, short)) => {
            let long = option.get_long_help().or(option.get_help()).cloned().unwrap_or_default();
            option.long_help(long).help(*short)
        }
        None => option.hide_short_help(true),
    };

    let notes = command.get_after_help().cloned().unwrap_or_default();
    command.mut_args(arrange).after_long_help(notes).after_help("--help lists all options.")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn help(words: &str) -> String {
        let words = std::iter::once(super::super::NAME).chain(words.split_whitespace());
        command().term_width(80).try_get_matches_from(words).unwrap_err().to_string()
    }

    #[test]
    fn the_short_help_fits_one_screen() {
        for (name, shown) in SHORTENED.into_iter().chain([("", &[][..])]) {
            let text = help(&format!("{name} -h"));
            assert!(text.lines().count() <= 24, "{text}");
            assert!(shown.iter().all(|(_, short)| text.contains(short)), "{text}");
        }
    }

    #[test]
    fn the_long_help_has_every_command_and_option() {
        let overview = help("--help");
        for command in Cli::command().get_subcommands() {
            let name = command.get_name();
            assert!(overview.contains(&format!("\n  {name} ")), "{name}: {overview}");

            let text = help(&format!("{name} --help"));
            let options = command.get_arguments().filter(|option| !option.is_hide_set());
            for flag in options.filter_map(Arg::get_long) {
                assert!(text.contains(&format!("--{flag}")), "{flag}: {text}");
            }
        }
    }
}
