//! The agent: service discovery for applications that do not embed a node.
//!
//! It adds HTTP and DNS `servers` to the `run` of [`cli`]. They answer from the catalog in
//! `services`. The `commands`, such as `register` and `follow`, reach an agent through `client`.
//!
//! The agent uses the library through its public paths, as any application would. The exceptions are
//! atomic steps on the node's task, and the hidden items of `mumbai-gossip-proto`.

mod arguments;
mod client;
mod commands;
mod dns;
mod http;
mod open_files;
mod reads;
mod servers;
mod services;
mod settings;
mod token;

use std::ffi::OsString;
use std::io::{self, BufWriter, IsTerminal};
use std::process::ExitCode;

use clap::{Arg, ArgMatches, Command};

use crate::cli::error::CliError;
use crate::cli::secret_output::print_secret;
use crate::cli::{self, check_output};

/// Runs the `mumbai-gossip` binary. The first argument is the name of the binary.
pub fn main(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    cli::parse_and_execute(command(), arguments, execute)
}

fn command() -> Command {
    let from = Arg::new("from")
        .long("from")
        .value_name("FILE")
        .help("Print the token that clients read from this file, instead of a new token");
    let token = Command::new("token").about("Print a new token for the HTTP API").arg(from);
    cli::command([vec![token], commands::commands()].concat())
}

fn execute(matches: &ArgMatches, command: Command) -> Result<(), CliError> {
    let output = || BufWriter::new(io::stdout().lock());
    match matches.subcommand() {
        Some(("run", arguments)) => cli::run::run(&cli::settings(arguments)?, servers::run_node),
        Some(("validate", arguments)) => {
            cli::validate::validate(&cli::settings(arguments)?, servers::check)
        }
        Some(("token", arguments)) => check_output(print_secret(output(), &token_text(arguments)?)),
        Some((name, _)) if commands::has(name) => check_output(commands::run(matches, output())?),
        _ => cli::execute(matches, command),
    }
}

/// The output of `token`.
fn token_text(arguments: &ArgMatches) -> Result<String, CliError> {
    // Scripts store this output as a secret, and a line feed would end up in the clients' header.
    let end = if io::stdout().is_terminal() { "\n" } else { "" };
    let token = match arguments.get_one::<String>("from") {
        Some(path) => token::first_in(path).map_err(CliError::usage)?,
        None => hex::encode(rand::random::<[u8; 32]>()),
    };
    Ok(format!("{token}{end}"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_arguments_are_sound() {
        super::command().debug_assert();
    }

    #[test]
    fn the_help_lists_related_commands_together() {
        let help = super::command().render_help().to_string();
        let list = help.lines().skip_while(|line| *line != "Commands:").skip(1);
        let names = list.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        let names: Vec<_> = names.filter(|name| !name.is_empty()).collect();

        let expected = "run validate keygen token members get set delete watch \
                        services register follow retire decode completions";
        assert!(names.join(" ").starts_with(expected), "{names:?}");
    }

    #[test]
    fn every_command_and_argument_has_help_text() {
        for command in super::command().get_subcommands() {
            let name = command.get_name();
            assert!(command.get_about().is_some(), "{name}");
            for argument in command.get_arguments() {
                assert!(argument.get_help().is_some(), "{name} {}", argument.get_id());
            }
        }
    }
}
