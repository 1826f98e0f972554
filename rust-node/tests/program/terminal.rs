//! Commands that run in a terminal.

use std::fs;
use std::process::Command;

use crate::agent::{Agent, List, Running};
use crate::operation::ignores_hangup;
use crate::until;

/// Runs a shell command in a new terminal, which closes when the result is dropped.
fn in_terminal(directory: &List, script: &str) -> Running {
    let mut command = Command::new("script");
    let script = script.replace("mumbai-gossip", env!("CARGO_BIN_EXE_mumbai-gossip"));
    command.args(["-qc", &script, "/dev/null"]).env("SHELL", "/bin/sh");
    command.current_dir(directory.path("")).stderr(std::process::Stdio::piped());
    Running::start(command)
}

#[tokio::test]
async fn follow_reloads_on_sighup_and_exits_when_its_terminal_closes() {
    let agent = Agent::new();
    let list = List::new();
    let _node = agent.start(&[]);
    let follow =
        format!("mumbai-gossip follow --template template --output list --http {}", agent.port);
    let terminal = in_terminal(&list, &format!("echo $$ > pid; exec {follow}"));
    list.becomes("[]").await;

    let pid = list.read("pid").trim().to_owned();
    fs::write(list.path("template"), "reloaded").unwrap();
    assert!(Command::new("kill").args(["-HUP", &pid]).status().unwrap().success());
    list.becomes("reloaded").await;

    if ignores_hangup("self") {
        Command::new("kill").arg(&pid).status().unwrap();
    }
    drop(terminal);
    // A process that has exited has no executable, even before it is reaped.
    until("follow exits", async || fs::read_link(format!("/proc/{pid}/exe")).is_err()).await;
}

#[tokio::test]
async fn resizing_the_terminal_does_not_signal_the_service() {
    let directory = List::new();
    let service = "trap 'echo WINCH >> got' WINCH
        trap 'echo USR1 >> got; exit' USR1
        stty cols 99 < $1; sleep 1; kill -USR1 $PPID
        while kill -0 $PPID; do sleep 0.1; done";
    // `stty` runs in a background process group, which may change the terminal only if it ignores
    // SIGTTOU.
    fs::write(directory.path("service"), format!("trap '' TTOU\n{service}")).unwrap();

    let register = format!("mumbai-gossip register k v --http {}", Agent::new().port);
    let _terminal = in_terminal(&directory, &format!("exec {register} -- sh service $(tty)"));
    until("the service gets SIGUSR1", async || directory.read("got").contains("USR1")).await;
    assert_eq!(directory.read("got"), "USR1\n");
}
