//! The command line of a node. The conformance suite embeds it, and the agent builds on it.
//!
//! The exit status is 0 for success, 2 for a usage error, and 1 for an error that may be temporary,
//! such as a port in use, a full disk or a failed name lookup. An error is one line on standard
//! error.

pub mod completions;
mod decode;
pub(crate) mod error;
mod flag_names;
pub(crate) mod log;
pub(crate) mod run;
pub(crate) mod secret_output;
pub(crate) mod secrets;
pub mod sections;
pub(crate) mod settings;
pub(crate) mod shutdown;
mod systemd;
pub(crate) mod terminal;
pub(crate) mod text;
pub(crate) mod validate;

use std::ffi::OsString;
use std::io::{self, BufWriter, Write};
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgMatches, Command, FromArgMatches, value_parser};
use clap_complete::Shell;

use error::CliError;
use mumbai_gossip::sealed::new_key;
use secret_output::print_secret;
use settings::Settings;
use terminal::{flush_reports, report};

const NAME: &str = "mumbai-gossip";
const STRAY_ARGUMENT: &str =
    "unexpected argument <hidden>; give each flag one value, and quote spaces; see --help";

/// Runs the command line. The first argument is the name of the binary.
pub fn main(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    parse_and_execute(command(Vec::new()), arguments, execute)
}

/// Calls `execute` unless the arguments are invalid or ask for help, and reports an error.
pub(crate) fn parse_and_execute(
    command: Command,
    arguments: impl IntoIterator<Item = OsString>,
    execute: fn(&ArgMatches, Command) -> Result<(), CliError>,
) -> ExitCode {
    let result = match command.clone().try_get_matches_from(arguments) {
        Ok(matches) => execute(&matches, command),
        Err(help) if !help.use_stderr() => check_output(help.print()),
        Err(why) => Err(CliError::usage(describe(why))),
    };

    let status = match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(CliError { status, line }) => {
            if !line.is_empty() {
                report(&secrets::hide(&line));
            }
            ExitCode::from(status)
        }
    };
    flush_reports();
    status
}

/// The commands of a node, with `more_commands` in the middle of the help.
pub(crate) fn command(more_commands: Vec<Command>) -> Command {
    let legacy = Arg::new("legacy")
        .long("legacy")
        .value_name("BOOL")
        .num_args(0..=1)
        .default_missing_value("true")
        .default_value("false")
        .value_parser(value_parser!(bool))
        .help("Also accept version 0 messages");
    let shell = Arg::new("shell")
        .value_name("SHELL")
        .required(true)
        .value_parser(value_parser!(Shell))
        .help("Shell to generate the script for");

    Command::new(NAME)
        .version(env!("CARGO_PKG_VERSION"))
        .about("A gossip node: membership, failure detection and a key/value store over UDP")
        .subcommand_required(true)
        .subcommand(
            Settings::arguments(Command::new("run"))
                .about("Run a node; on SIGINT, SIGTERM or SIGHUP, leave the cluster and exit")
                .long_about(None),
        )
        .subcommand(
            Settings::arguments(Command::new("validate"))
                .about("Check the settings of `run` and print them, without starting a node")
                .long_about(None),
        )
        .subcommand(
            Command::new("keygen")
                .about("Print a new encryption key, as a line for `run --key-file`"),
        )
        .subcommands(more_commands)
        .subcommand(
            Command::new("decode")
                .about("Read one hexadecimal datagram per line, and print each as JSON")
                .arg(legacy),
        )
        .subcommand(Command::new("completions").about("Print a shell completion script").arg(shell))
}

/// Runs the command of a node that `matches` names. `command` has parsed the arguments.
pub(crate) fn execute(matches: &ArgMatches, command: Command) -> Result<(), CliError> {
    let mut output = BufWriter::new(io::stdout().lock());
    let written = match matches.subcommand() {
        Some(("decode", arguments)) => {
            decode::run(io::stdin().lock(), output, arguments.get_flag("legacy"))
        }
        Some(("keygen", _)) => print_secret(output, &format!("{}\n", new_key())),
        Some(("completions", arguments)) => {
            let shell = arguments.get_one::<Shell>("shell");
            let script = shell.map(|shell| completions::script(*shell, command));
            write!(output, "{}", script.unwrap_or_default()).and_then(|()| output.flush())
        }
        Some(("run", arguments)) => {
            drop(output);
            return run::run(&settings(arguments)?, run::run_node);
        }
        Some(("validate", arguments)) => {
            return validate::validate(&settings(arguments)?, run::refuse_servers);
        }
        _ => return Err(CliError::usage("missing command; see --help")),
    };
    check_output(written)
}

pub(crate) fn check_output(written: io::Result<()>) -> Result<(), CliError> {
    match written {
        // The reader of the output may stop early, as `head` does.
        Err(why) if why.kind() != io::ErrorKind::BrokenPipe => Err(CliError::failure(why)),
        _ => Ok(()),
    }
}

pub(crate) fn settings(arguments: &ArgMatches) -> Result<Settings, CliError> {
    let flags = Settings::from_arg_matches(arguments).map_err(CliError::usage)?;
    flags.with_parameters(arguments).with_file()
}

/// Describes a usage error without a stray argument, and without the value of a flag that often
/// carries a password.
fn describe(mut error: clap::Error) -> String {
    let argument = error.get(ContextKind::InvalidArg).map_or_default(ToString::to_string);
    let is_check = ["--check <", "--check-header <"].iter().any(|flag| argument.starts_with(flag));
    let hidden = ContextValue::String(secrets::HIDDEN.to_owned());

    match error.kind() {
        ErrorKind::UnknownArgument if !is_flag(&argument) => return STRAY_ARGUMENT.to_owned(),
        ErrorKind::InvalidSubcommand => error.insert(ContextKind::InvalidSubcommand, hidden),
        ErrorKind::ValueValidation if is_check => error.insert(ContextKind::InvalidValue, hidden),
        _ => None,
    };
    one_line(&error.to_string())
}

/// `--NAME` or `-X`.
fn is_flag(argument: &str) -> bool {
    (argument.starts_with("--") && !argument.contains(char::is_whitespace))
        || (argument.starts_with('-') && argument.len() == 2)
}

/// Reduces one of clap's messages to its first paragraph and its first tip.
fn one_line(message: &str) -> String {
    let lines = message.lines().map(str::trim);
    let tip = lines.clone().find_map(|line| line.strip_prefix("tip: "));
    let tip = tip.map_or_default(|tip| format!("; {tip}"));

    let first: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let line = first.join(" ");
    format!("{}{tip}; see --help", line.trim_start_matches("error: "))
}
