//! A real Bash completes words with the scripts that both binaries print.
#![cfg(unix)]

use std::process::Command;

use conformance_runner::implementation::reference::REFERENCE_NODE_COMMAND;
use conformance_runner::implementation::test_paths::suite_binary;

/// Loads the script in `$SCRIPT`, and calls its function as Bash does for a tab after the arguments.
const COMPLETE: &str = r#"
eval "$SCRIPT"
registration=$(complete -p "$1")
function=${registration##*-F }
COMP_WORDS=("$@") COMP_CWORD=$(($# - 1)) COMP_LINE="$*" COMP_POINT=${#COMP_LINE}
"${function%% *}" "$1" "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD - 1]}"
echo "${COMPREPLY[*]}"
"#;

/// Returns what Bash offers for the last word of a line. `binary` selects the node or the suite.
fn offers(binary: &[&str], line: &str) -> String {
    let script =
        Command::new(suite_binary()).args(binary).args(["completions", "bash"]).output().unwrap();
    let mut bash = Command::new("bash");
    bash.args(["-c", COMPLETE, "bash"]).args(line.split(' '));
    let output = bash.env("SCRIPT", String::from_utf8(script.stdout).unwrap()).output().unwrap();
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

#[test]
fn bash_completes_the_suites_subcommands_and_their_options() {
    assert_eq!(offers(&[], "mumbai-conformance obs"), "observe");
    assert_eq!(offers(&[], "mumbai-conformance run --imp"), "--impl");
    assert_eq!(offers(&[], "mumbai-conformance simulate rep"), "replay");
    assert_eq!(offers(&[], "mumbai-conformance simulate replay --hel"), "--help");
}

#[test]
fn bash_completes_the_nodes_subcommands_and_their_options() {
    let node = [REFERENCE_NODE_COMMAND];
    assert_eq!(offers(&node, "mumbai-gossip keyg"), "keygen");
    assert_eq!(offers(&node, "mumbai-gossip run --adv"), "--advertise");
    assert_eq!(offers(&node, "mumbai-gossip completions fi"), "fish");
}
