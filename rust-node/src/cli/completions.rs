//! Shell completion scripts, for this binary and for the conformance suite.

use clap::Command;
use clap_complete::Shell;

/// Returns the script that completes a command in a shell.
pub fn script(shell: Shell, mut command: Command) -> String {
    let name = command.get_name().to_owned();
    // The generator panics if it cannot write, so it must not write to a pipe.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, &name, &mut script);
    let script = String::from_utf8_lossy(&script);

    match shell {
        // The generator spells a hyphen in the binary's name in two ways, so the script would never
        // find the options of a subcommand (clap-rs/clap#6421).
        Shell::Bash => script.replace(&name.replace('-', "__subcmd__"), &name.replace('-', "__")),
        _ => script.into_owned(),
    }
}
