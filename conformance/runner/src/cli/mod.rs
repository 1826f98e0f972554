//! The command line.

mod explain;
mod help;
mod implementations;
mod init;
mod interop;
mod last_failures;
mod list;
mod observe;
mod output;
mod own_nodes;
mod partial_results;
#[cfg(test)]
mod reference;
mod related;
mod replay;
mod reruns;
mod run;
mod search;
mod sequences;
mod simulate;
mod smoke;
mod spec;
mod stdout;
mod test_options;
mod times;

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::SystemTime;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::exit_status::{Conclusion, UNUSABLE_INPUT};
use crate::implementation::node::placeholders;
use crate::report::about::About;
use crate::report::{Screen, printable};
use implementations::ImplementationOptions;
pub use stdout::print;

const NAME: &str = "mumbai-conformance";

const EXIT_STATUS: &str = "\
Exit status of every command (the first that applies):
  2  the options or a file cannot be used as written
  1  a MUST is violated, a known failure now passes, or --fail-on-retry applies
  3  work that you asked for was not done, such as a named node, pattern or claimed profile
     without a result, or a test case that a time limit cut off
  4  a test case was inconclusive
  0  everything that you named was checked, and only known failures violate a MUST";

/// Test an implementation of the Mumbai Gossip Protocol and report the requirements that it violates
///
/// Example: mumbai-conformance run -- ./my-node --id {id} --host {host} --port {port} --seed {seed}
#[derive(Debug, Parser)]
#[command(name = NAME, version)]
#[command(override_usage = "mumbai-conformance [COMMAND] [OPTIONS]")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Write a commented implementation file
    Init(init::Init),
    /// Check that the suite can start and reach a node or an adapter
    #[command(after_help = placeholders::help())]
    Smoke(ImplementationOptions),
    /// Run the test cases and print the verdicts (the default command)
    #[command(after_help = run_help())]
    Run {
        #[command(flatten)]
        selection: Box<run::Selection>,
        #[command(flatten)]
        output: output::Output,
    },
    /// Print a requirement and its test cases, or what one test case does, then run those cases
    Explain(explain::Explain),
    /// Print a requirement, a chapter of the specification, or a manual page
    Spec(spec::Spec),
    /// List the test cases and the bugs they detect, the requirements, or what is not checked
    List(list::ListOptions),
    /// Rerun the test cases that `--bundle` saved, and compare the results
    Replay(replay::Replay),
    /// Run a node in real clusters with the reference nodes
    #[command(after_help = interop::NOTES)]
    Interop(Box<interop::Interop>),
    /// Check generated input sequences against the model of the specification
    #[command(after_help = sequences::NOTES)]
    Sequences(Box<sequences::Sequences>),
    /// Run random fault schedules in virtual time until one violates an invariant
    Search(search::SearchOptions),
    /// Run a cluster in virtual time, without a network
    #[command(subcommand)]
    Simulate(simulate::Simulate),
    /// Check a packet capture of a running cluster
    #[command(after_help = observe::NOTES)]
    Observe(observe::Observe),
    /// Write the specification, test vectors, JSON schemas and Wireshark dissector to a directory
    Export(spec::Export),
    /// Print a completion script for a shell
    Completions {
        /// The shell that will load the script
        shell: clap_complete::Shell,
    },
}

/// Runs the command of this process and returns its exit status.
pub fn main() -> ExitCode {
    let result = parse(std::env::args_os().collect()).and_then(|command| match command {
        Command::Run { selection, output } => run::main(*selection, &output),
        Command::Replay(replay) => replay::main(&replay),
        Command::Smoke(options) => smoke::main(&options),
        Command::Interop(options) => interop::main(&options),
        Command::Observe(observe) => observe::main(&observe),
        Command::Simulate(simulate) => simulate::main(&simulate),
        Command::Search(options) => search::main(&options),
        Command::Sequences(options) => sequences::main(&options),
        Command::Init(init) => init::main(&init),
        Command::List(list) => list::main(&list),
        Command::Spec(spec) => spec::main(&spec),
        Command::Export(export) => spec::export(&export),
        Command::Explain(explain) => explain::main(&explain),
        Command::Completions { shell } => Ok(print_completions(shell)),
    });
    conclude(NAME, result)
}

/// Returns the exit status of a command, after reporting unusable input or lost output.
pub fn conclude(binary: &str, result: Result<Conclusion, String>) -> ExitCode {
    ExitCode::from(match result {
        Ok(conclusion) => conclusion.and(stdout::finish()).exit_status(),
        Err(mistake) => {
            warn(&format!("{binary}: {mistake}"));
            UNUSABLE_INPUT
        }
    })
}

/// Says why a command with usable input could not do its work.
fn give_up(why: &str) -> Conclusion {
    warn(&format!("{NAME}: {}", printable(why)));
    Conclusion::INCOMPLETE
}

/// Parses the arguments, with `run` as the default command. Exits after help or a usage error.
fn parse(mut arguments: Vec<OsString>) -> Result<Command, String> {
    let is_for_run = |first: &OsString| {
        first.as_encoded_bytes().starts_with(b"-")
            && !["-h", "--help", "-V", "--version"].iter().any(|own| first == own)
    };
    if arguments.get(1).is_none_or(is_for_run) {
        arguments.insert(arguments.len().min(1), "run".into());
    }

    let takes_node = arguments.get(1).is_some_and(|command| {
        ["run", "smoke", "interop", "explain"].iter().any(|name| command == name)
    });
    let matches = help::command().try_get_matches_from(arguments);
    let mistake = match matches.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => return Ok(cli.command),
        Err(mistake) => mistake,
    };

    // Two common mistakes get better advice than clap gives.
    match mistake.get(ContextKind::InvalidArg) {
        Some(ContextValue::String(word))
            if takes_node
                && mistake.kind() == ErrorKind::UnknownArgument
                && !word.starts_with('-') =>
        {
            Err(match Cli::command().find_subcommand(word) {
                Some(_) => format!("put the command `{word}` before its options"),
                None => format!("put `--` before the command of the node: -- {word} …"),
            })
        }
        _ if mistake.use_stderr() => mistake.exit(),
        _ => {
            stdout::remember(mistake.print());
            std::process::exit(stdout::finish().exit_status().into())
        }
    }
}

/// Describes the run that this process is about to start.
fn about_this_run(seed: u64) -> About {
    let arguments =
        std::env::args_os().skip(1).map(|argument| argument.to_string_lossy().into_owned());
    About::this_process(seed, SystemTime::now(), arguments.collect())
}

fn run_help() -> String {
    format!("{}\n{EXIT_STATUS}", placeholders::help())
}

fn print_completions(shell: clap_complete::Shell) -> Conclusion {
    print(&mumbai_gossip::cli::completions::script(shell, Cli::command()));
    Conclusion::PASSED
}

/// Prints to standard error, and wraps the text in a terminal.
fn warn(text: &str) {
    eprintln!("{}", Screen::stderr().fill("", text).trim_end());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::{Invocation, Task};

    fn parsed(arguments: &[&str]) -> Result<Command, String> {
        parse([NAME].iter().chain(arguments).map(OsString::from).collect())
    }

    #[test]
    fn run_is_the_default_command_with_and_without_options() {
        for arguments in [&[][..], &["--impl", "rust"], &["--", "./node", "{id}", "{port}"]] {
            assert!(matches!(parsed(arguments), Ok(Command::Run { .. })), "{arguments:?}");
        }
    }

    #[test]
    fn a_misplaced_word_gets_advice_on_its_place() {
        assert!(parsed(&["run", "./node"]).unwrap_err().contains("-- ./node"));
        assert!(parsed(&["--seed", "2", "list"]).unwrap_err().contains("`list` before"));
    }

    #[test]
    fn an_option_that_would_have_no_effect_is_refused() {
        for arguments in [
            "run --max-failures 0",
            "interop --require-conformant",
            "smoke --run-timeout 1",
            "smoke --jobs 1",
            "sequences --run-timeout 1",
            "sequences --case-timeout 1",
            "sequences --max-failures 1",
            "sequences --count 0",
            "sequences --replay file --output directory",
            "search --jobs 0",
            "search --schedules 0",
            "explain MGP1-FRM-004 --no-run --impl rust",
            "list --requirements --case MGP1-FRM-004",
        ] {
            let words = std::iter::once(NAME).chain(arguments.split(' '));
            assert!(Cli::try_parse_from(words).is_err(), "{arguments}");
        }
    }

    /// Returns the invocation of a task on the only implementation that these arguments select.
    fn invocation(arguments: &[&str], task: Task) -> Invocation {
        let Ok(Command::Run { mut selection, output }) = parsed(arguments) else {
            panic!("{arguments:?}")
        };
        selection.adapt_to(&output);
        Invocation::of(&selection.implementations().unwrap().0[0], task)
    }

    const OPTIONS: &str = "run --seed 7 --sealed --graceful-stop --start-timeout 99 \
        --answer-timeout 77 --case-timeout 88 --jobs 3 --max-failures 50 --fail-on-retry";

    #[test]
    fn a_derived_command_selects_the_same_implementation_with_the_same_options() {
        for source in [
            &["--impl", "rust", "--case", "MGP1-LIV-*", "--skip", "*/over-udp"][..],
            &["--profile", "core,sealed", "--adapter", "a 'b c' {{d}}", "--", "n", "{id} {port};"],
            &["--name", "x", "--target", "127.0.0.1:9100"],
        ] {
            let arguments = [&Vec::from_iter(OPTIONS.split(' ')), source].concat();
            let original = invocation(&arguments, Task::WholeRun);
            let words = original.words();
            let words = Vec::from_iter(words.iter().map(String::as_str));
            assert_eq!(invocation(&words, Task::WholeRun), original);
        }
    }

    #[test]
    fn the_command_of_each_task_has_every_timeout_that_it_accepts_and_no_other() {
        let ids = || vec!["MGP1-LIV-009/dead".to_owned()];
        let scenario =
            Task::Scenario { name: "join".to_owned(), nodes: vec!["rust".to_owned(); 2] };
        let arguments = [&Vec::from_iter(OPTIONS.split(' ')), &["--impl", "rust"][..]].concat();

        for (task, timeouts) in [
            (Task::Cases(ids()), 3),
            (Task::CasesInOrder(ids()), 3),
            (Task::Failed, 3),
            (Task::Smoke, 2),
            (Task::Sequence("a.json".into()), 2),
            (scenario, 1),
            (Task::AllScenarios, 1),
            (Task::Schedule("a.toml".into()), 0),
        ] {
            let command = invocation(&arguments, task);
            assert_eq!(command.to_string().matches("-timeout ").count(), timeouts, "{command}");
            let words = std::iter::once(NAME.to_owned()).chain(command.words());
            assert!(Cli::try_parse_from(words).is_ok(), "{command}");
        }
    }

    #[test]
    fn every_command_and_argument_has_help_text() {
        let mut commands = vec![Cli::command()];
        let mut missing = Vec::new();
        while let Some(command) = commands.pop() {
            let name = command.get_name();
            if command.get_about().is_none() {
                missing.push(name.to_owned());
            }
            let arguments =
                command.get_arguments().filter(|argument| argument.get_help().is_none());
            missing.extend(arguments.map(|argument| format!("{name} {}", argument.get_id())));
            commands.extend(command.get_subcommands().cloned());
        }
        assert_eq!(missing, [""; 0]);
    }
}
