//! The command line: `run`, `keygen`, `decode`, and the commands that use a running node.
//!
//! Exit status 0 for success, 2 for wrong usage, and 1 for errors that may pass, such as a taken
//! port, a full disk or a name service that fails.
//! Errors are one line on standard error. `--missing-status` chooses a status for a missing key.

mod commands;
mod error;
mod follow;
mod log;
mod register;
mod run;
mod settings;
mod signals;
mod systemd;

use std::ffi::OsString;
use std::io::{self, BufRead, BufWriter, IsTerminal, Write};
use std::process::ExitCode;

use clap::{Arg, Command, FromArgMatches, value_parser};
use serde_json::json;

use crate::terminal::report;
use error::CliError;
use mumbai_gossip::sealed::new_key;
use mumbai_gossip::wire::{self, DecodeOptions};
use settings::Settings;

/// Runs the command line. The first argument is the name of the binary.
pub fn main(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    match dispatch(arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(CliError { status, line }) => {
            if !line.is_empty() {
                report(&line);
            }
            ExitCode::from(status)
        }
    }
}

fn command() -> Command {
    let legacy = Arg::new("legacy")
        .long("legacy")
        .value_name("BOOL")
        .num_args(0..=1)
        .default_missing_value("true")
        .default_value("false")
        .value_parser(value_parser!(bool))
        .help("Accepts version 0 messages too");
    Command::new("mumbai-gossip")
        .version(env!("CARGO_PKG_VERSION"))
        .about("A gossip node: membership, failure detection and a key/value store over UDP")
        .subcommand_required(true)
        .subcommand(
            Settings::arguments(Command::new("run"))
                .about("Runs a node until SIGINT or SIGTERM, on which it leaves")
                .long_about(None),
        )
        .subcommand(
            Command::new("keygen")
                .about("Prints a new key, as a line for the file of `run --key-file`"),
        )
        .subcommand(
            Command::new("token")
                .about("Prints a new token for the HTTP API, without a newline for files"),
        )
        .subcommand(
            Command::new("decode")
                .about("Reads datagrams, one per line in hexadecimal, and writes their meanings")
                .arg(legacy),
        )
        .subcommands(commands::commands())
}

fn dispatch(arguments: impl IntoIterator<Item = OsString>) -> Result<(), CliError> {
    let matches = match command().try_get_matches_from(arguments) {
        Ok(matches) => matches,
        Err(why) if !why.use_stderr() => {
            let _ = why.print();
            return Ok(());
        }
        Err(why) => return Err(CliError::usage(one_line(&why.to_string()))),
    };
    let mut output = BufWriter::new(io::stdout().lock());
    let written = match matches.subcommand() {
        Some(("decode", arguments)) => {
            decode(io::stdin().lock(), output, arguments.get_flag("legacy"))
        }
        Some(("keygen", _)) => writeln!(output, "{}", new_key()).and_then(|()| output.flush()),
        Some(("token", _)) => {
            // A newline would become a part of the header in which clients send it.
            let end = if io::stdout().is_terminal() { "\n" } else { "" };
            let token = hex::encode(rand::random::<[u8; 32]>());
            write!(output, "{token}{end}").and_then(|()| output.flush())
        }
        Some(("run", arguments)) => {
            drop(output);
            let flags = Settings::from_arg_matches(arguments).map_err(CliError::usage)?;
            return run::run(flags.with_parameters(arguments).with_file()?);
        }
        _ => commands::run(&matches, output)?,
    };
    match written {
        // The reader of the output may stop early, as `head` does.
        Err(why) if why.kind() != io::ErrorKind::BrokenPipe => Err(CliError::failure(why)),
        _ => Ok(()),
    }
}

/// The first paragraph of a longer message, without its label, and the first tip.
fn one_line(message: &str) -> String {
    let lines = message.lines().map(str::trim);
    let tip = lines.clone().find_map(|line| line.strip_prefix("tip: "));
    let tip = tip.map(|tip| format!("; {tip}")).unwrap_or_default();
    let first: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let line = first.join(" ");
    format!("{}{tip}; see --help", line.trim_start_matches("error: "))
}

/// Answers each line of hexadecimal digits with one line (MGP1-ERR-005).
fn decode(input: impl BufRead, mut output: impl Write, legacy: bool) -> io::Result<()> {
    let accept = DecodeOptions { cluster: None, legacy };
    for (number, line) in input.split(b'\n').enumerate() {
        match hex::decode(line?.trim_ascii_end()) {
            Ok(datagram) => {
                writeln!(output, "{}", wire::outcome_json(&wire::decode(&datagram, accept)))?;
            }
            Err(why) => {
                let error = format!("line {} is not hexadecimal: {why}", number + 1);
                writeln!(output, "{}", json!({"error": error}))?;
            }
        }
    }
    output.flush()
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_line_gets_one_answer() {
        let mut out = Vec::new();
        super::decode(&b"\nxyz\r\n7B\n20"[..], &mut out, false).unwrap();
        let out = String::from_utf8(out).unwrap();
        let lines: Vec<_> = out.lines().collect();
        assert_eq!(lines[0], r#"{"reason":"size.empty","verdict":"rejected"}"#);
        assert!(lines[1].contains("line 2 is not hexadecimal"), "{}", lines[1]);
        assert_eq!(lines[2], r#"{"reason":"json.syntax","verdict":"rejected"}"#);
        assert_eq!(lines[3], r#"{"reason":"frame.unknown","verdict":"rejected"}"#);
    }

    #[test]
    fn the_arguments_are_sound() {
        super::command().debug_assert();
    }
}
