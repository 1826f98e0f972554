//! The `follow` command.

use std::fs;
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::agent::{Agent, List};
use crate::process::{Process, program};
use crate::until;

#[test]
fn a_template_with_a_misspelt_name_is_refused() {
    for rest in ["", "listen 80 default_server;", "# set adresses", "{% set adresses_2 = 1 %}"] {
        let list = List::of(&["{% for a in adresses %}{{ a }}{% endfor %}", rest].concat());
        let line = list.follow(&Agent::new(), &[]).told("mumbai-gossip");
        assert!(line.ends_with("`adresses` is not a variable; use addresses, entries, prefix"));
        assert!(!list.path("list").exists());
    }
}

#[tokio::test]
async fn a_template_may_set_a_variable_in_a_branch() {
    let list = List::of("{% if prefix %}{%- set  a=1 %}{% endif %}{{ a | default(2) }}");
    let agent = Agent::new();
    let _processes = (agent.start(&[]), list.follow(&agent, &[]));
    list.becomes("1").await;
}

#[tokio::test]
async fn an_unready_agent_creates_a_missing_file_but_replaces_a_file_only_once_it_is_ready() {
    let agent = Agent::new();
    let seed = Agent::new();
    let list = List::new();
    let old = List::new();
    fs::write(old.path("list"), "[b:1]").unwrap();
    let _node = agent.start(&["--seed", &seed.address()]);

    let _follow_list = list.follow(&agent, &[]);
    let follow_old = old.follow(&agent, &[]);
    follow_old.told("has not finished its initial sync");
    // A proxy cannot start without its file.
    list.becomes("[]").await;
    old.becomes("[b:1]").await;

    let _seed = seed.start(&["--set", "api/1=a:1"]);
    list.becomes("[a:1]").await;
    old.becomes("[a:1]").await;
}

#[tokio::test]
async fn the_file_does_not_become_empty_while_an_agent_is_down() {
    let agent = Agent::new();
    let other = Agent::new();
    let list = List::new();
    let fast =
        ["--gossip-interval-ms=200", "--suspect-timeout-ms=700", "--failure-timeout-ms=1200"];
    let _node = agent.start(&fast);

    // A node without `--http` has no lease.
    let away = ["run", "--id=away", "--register=api/1=a:1", "--seed", &agent.address()];
    let away = Process::spawn(program(&[&away[..], &fast].concat()));

    // The command appends each version of the file to a log. The next change waits for the command.
    let command = format!("cat {0} >> {0}.all", list.path("list").display());
    until("it is registered", async || agent.value() == "a:1").await;
    let _follow = list.follow(&agent, &["--exec", &command]);
    list.becomes("[a:1]").await;

    drop(away);
    until("the node hides it", async || agent.value().is_empty()).await;

    let _node =
        other.start(&[&["--set", "api/2=b:1", "--seed", &agent.address()], &fast[..]].concat());
    let all = || fs::read_to_string(list.path("list.all")).unwrap_or_default();
    until("another service comes", async || all().ends_with("[b:1]")).await;
    assert_eq!(all(), "[a:1][b:1]");
}

#[tokio::test]
async fn a_new_node_sees_the_services_of_an_agent_that_has_just_crashed() {
    let [first, away, new] = [(); 3].map(|()| Agent::new());
    let _first = first.start(&[]);
    let agent = away.start(&["--seed", &first.address()]);
    away.set("a:1");
    until("it is registered", async || first.value() == "a:1").await;

    drop(agent);
    let _new = new.start(&["--seed", &first.address()]);
    assert_eq!(new.value(), "a:1");
}

#[tokio::test]
async fn the_file_of_a_previous_run_stays_until_services_have_had_time_to_register() {
    let agent = Agent::new();
    let list = List::new();
    fs::write(list.path("list"), "[a:1]").unwrap();

    let started = Instant::now();
    let _processes = (agent.start(&[]), list.follow(&agent, &[]));
    list.becomes("[]").await;
    // A slow machine only makes it later.
    assert!(started.elapsed() >= Duration::from_secs(10));
}

#[tokio::test]
async fn follow_switches_to_the_next_agent_when_its_agent_hangs() {
    let first = Agent::new();
    let second = Agent::new();
    let list = List::new();
    let hanging = first.start(&["--set", "api/1=a:1"]);
    let follow = list.follow(&first, &["--http", &second.port]);
    list.becomes("[a:1]").await;

    let _node = second.start(&["--set", "api/1=b:1"]);
    hanging.signal("STOP");
    follow.told(&format!("{}: no data for 15 s; trying {}", first.port, second.address()));
    list.becomes("[b:1]").await;
}

#[tokio::test]
async fn the_read_only_token_is_enough_to_follow_but_not_to_write() {
    let agent = Agent::new();
    let list = List::new();
    let [full, read_only] = ["f", "e"].map(|name| {
        fs::write(list.path(name), name.repeat(64)).unwrap();
        list.path(name).display().to_string()
    });

    let flags = ["--http-read-token-file", &read_only, "--set=api/1=a:1"];
    for other in [&[][..], &["--http-token-file", &read_only]] {
        let error = agent.says("run", &[&["--id=a"], &flags[..], other].concat());
        assert!(error.contains("needs a different token for writing"), "{error}");
    }

    let _node = agent.start(&[&flags[..], &["--http-token-file", &full]].concat());
    let _follow = list.follow(&agent, &["--http-token-file", &read_only]);
    list.becomes("[a:1]").await;

    let refusal = agent.says("delete", &["api/1", "--http-token-file", &read_only]);
    assert!(refusal.contains("read-only"));

    assert_eq!(agent.says("delete", &["api/1", "--http-token-file", &full]), "");
    list.becomes("[]").await;
}

#[tokio::test]
async fn an_output_that_is_a_symbolic_link_stays_a_link() {
    let agent = Agent::new();
    let list = List::new();
    std::os::unix::fs::symlink("real", list.path("list")).unwrap();
    let _processes = (agent.start(&[]), list.follow(&agent, &[]));
    list.becomes("[]").await;

    agent.set("a:1");
    list.becomes("[a:1]").await;
    assert!(list.path("list").is_symlink());
}

#[tokio::test]
async fn a_file_that_fails_validation_does_not_replace_the_old_one() {
    let agent = Agent::new();
    let list = List::new();
    let _node = agent.start(&["--set", "api/1=good:1"]);
    let follow =
        list.follow(&agent, &["--validate", r#"! grep bad "$1""#, "--exec", "cat list >> all"]);
    list.becomes("[good:1]").await;

    agent.set("bad:1");
    follow.told("not replacing list");
    assert_eq!(list.read("list"), "[good:1]");

    agent.set("better:1");
    until("only valid files are loaded", async || list.read("all") == "[good:1][better:1]").await;
    until("no hidden file is left", async || fs::read_dir(list.path("")).unwrap().count() == 3)
        .await;
}

#[tokio::test]
async fn once_writes_the_file_and_exits_with_the_outcome() {
    let agent = Agent::new();
    let list = List::new();
    assert_eq!(list.follow(&agent, &["--once"]).status().await, Some(1), "no node is running");

    let _node = agent.start(&["--set", "api/1=a:1"]);
    assert_eq!(list.follow(&agent, &["--once", "--validate=false"]).status().await, Some(1));
    assert!(!list.path("list").exists());

    assert_eq!(list.follow(&agent, &["--once", "--exec=touch ran"]).status().await, Some(0));
    assert_eq!(list.read("list"), "[a:1]");
    assert!(list.path("ran").exists());
}

#[tokio::test]
async fn once_writes_and_loads_a_file_without_a_skipped_service_but_fails() {
    let agent = Agent::new();
    let list = List::of("{% for entry in entries %}[{{ entry.name }}]{% endfor %}");
    let _node = agent.start(&["--set=api/a=a:1", "--set=api/b c=b:1"]);

    assert_eq!(list.follow(&agent, &["--once", "--exec=cp list loaded"]).status().await, Some(1));
    assert_eq!(list.read("loaded"), "[a]");
    assert_eq!(list.follow(&agent, &["--dry-run"]).status().await, Some(1));
}

#[tokio::test]
async fn the_next_run_repeats_a_command_that_failed_or_was_interrupted_but_no_other() {
    let agent = Agent::new();
    let _node = agent.start(&["--set=api/1=a:1"]);

    for unfinished in ["--exec=false", "--exec=kill -KILL $FOLLOW"] {
        let list = List::new();
        let mut first = Command::new("sh");
        first.args(["-c", r#"FOLLOW=$$ exec "$@""#, "sh", env!("CARGO_BIN_EXE_mumbai-gossip")]);
        first.args(["follow", "--template=template", "--output=list", "--once", unfinished]);
        first.args(["--http", &agent.port]).current_dir(list.path(""));
        assert!(!first.output().unwrap().status.success());

        for _ in 0..2 {
            let mut next = list.follow(&agent, &["--once", "--exec=cat list >> loaded"]);
            assert_eq!(next.status().await, Some(0));
            assert_eq!(list.read("loaded"), "[a:1]");
        }
    }
}

#[tokio::test]
async fn the_template_is_refused_as_the_output_under_any_name() {
    for link in [fs::hard_link, std::os::unix::fs::symlink] {
        let list = List::new();
        link(list.path("template"), list.path("list")).unwrap();
        let mut follow = list.follow(&Agent::new(), &[]);
        follow.told("is the template itself");
        assert_eq!(follow.status().await, Some(2));
    }
}

#[tokio::test]
async fn sighup_reloads_the_template_unless_it_is_invalid() {
    let agent = Agent::new();
    let list = List::new();
    let _node = agent.start(&["--set", "api/1=a:1"]);
    let follow = list.follow(&agent, &[]);
    list.becomes("[a:1]").await;

    fs::write(list.path("template"), "<{{ addresses[0] }}>").unwrap();
    follow.process.signal("HUP");
    list.becomes("<a:1>").await;

    fs::write(list.path("template"), "{{ entries | map(attribute='adress') | join }}").unwrap();
    follow.process.signal("HUP");
    follow.told("`adress` is not an attribute");
    agent.set("b:1");
    list.becomes("<b:1>").await;
}

#[tokio::test]
async fn the_file_keeps_its_mode_and_no_other_file_is_written() {
    let agent = Agent::new();
    let list = List::new();
    fs::write(list.path("other"), "precious").unwrap();
    fs::write(list.path("list"), "").unwrap();
    fs::set_permissions(list.path("list"), fs::Permissions::from_mode(0o640)).unwrap();
    std::os::unix::fs::symlink("other", list.path("list.new")).unwrap();

    let _processes = (agent.start(&[]), list.follow(&agent, &[]));
    list.becomes("[]").await;
    assert_eq!(list.read("other"), "precious");
    assert_eq!(list.path("list").metadata().unwrap().permissions().mode() & 0o777, 0o640);
}

#[tokio::test]
async fn a_stop_during_an_update_leaves_no_file_behind() {
    let agent = Agent::new();
    let list = List::new();
    let _node = agent.start(&[]);
    let mut follow = list.follow(&agent, &["--validate", "echo validating >&2; exec cat"]);
    follow.told("validating");

    follow.process.signal("TERM");
    assert_eq!(follow.status().await, None, "the signal kills it");
    assert_eq!(fs::read_dir(list.path("")).unwrap().count(), 1);
}

#[test]
fn a_dry_run_and_standard_output_add_to_a_log_instead_of_replacing_it() {
    let agent = Agent::new();
    let list = List::new();
    let _node = agent.start(&["--set", "api/1=a:1"]);

    for flags in [
        &["--dry-run", "--output=list", "--exec=touch ran"][..],
        &["--dry-run"],
        &["--once", "--output=-"],
        &["--once", "--output=/dev/stdout"],
    ] {
        let log = fs::File::options().create(true).append(true).open(list.path("log")).unwrap();
        let mut follow = agent.command("follow", &[&["--template=template"], flags].concat());
        assert!(follow.current_dir(list.path("")).stdout(log).status().unwrap().success());
    }

    assert_eq!(list.read("log"), "[a:1]".repeat(4));
    assert_eq!(fs::read_dir(list.path("")).unwrap().count(), 2);
}

#[tokio::test]
async fn a_command_that_hangs_is_killed_and_retried_despite_the_minimum_interval() {
    let agent = Agent::new();
    let list = List::new();
    let _node = agent.start(&[]);
    let flags = ["--validate=sleep 100", "--validate-timeout=0.1", "--once"];
    assert_eq!(list.follow(&agent, &flags).status().await, Some(1));

    let flags = ["--exec=printf x >> tries; sleep 100", "--exec-timeout=1", "--min-interval=600"];
    let follow = list.follow(&agent, &flags);
    follow.told("timed out after 1 s");
    until("it tries again", async || list.read("tries").len() > 1).await;
}

/// A script that waits until the test has seen `follow` exit.
const OUTLIVE_FOLLOW: &str =
    "until [ -e exited ] || [ ! -e template ]; do sleep 0.05; done; touch alive";

async fn assert_outlives_follow(list: &List) {
    fs::write(list.path("exited"), "").unwrap();
    until("the script is still running", async || list.path("alive").exists()).await;
}

#[tokio::test]
async fn a_daemon_survives_the_command_that_started_it_with_or_without_a_timeout() {
    let agent = Agent::new();
    let _node = agent.start(&[]);
    let exec = &*format!("--exec=({OUTLIVE_FOLLOW}) &");
    for flags in [&[exec, "--once"][..], &[exec, "--once", "--exec-timeout=0"]] {
        let list = List::new();
        assert_eq!(list.follow(&agent, flags).status().await, Some(0));
        assert_outlives_follow(&list).await;
    }
}

#[tokio::test]
async fn a_stop_lets_a_running_command_finish() {
    let agent = Agent::new();
    let list = List::new();
    let _node = agent.start(&[]);
    let exec = format!("--exec=echo reloading >&2; {OUTLIVE_FOLLOW}");
    let mut follow = list.follow(&agent, &[&exec]);
    follow.told("reloading");

    follow.process.signal("TERM");
    follow.status().await;
    assert_outlives_follow(&list).await;
}

#[test]
fn commands_time_out_after_a_minute_by_default() {
    let help = Agent::new().says("follow", &["--help"]);
    let help = Vec::from_iter(help.split_whitespace()).join(" ");
    assert_eq!(help.matches("0 means never [default: 60]").count(), 2, "{help}");
}

#[tokio::test]
async fn a_blocked_log_does_not_hold_up_the_file() {
    let (log, _reader) = UnixStream::pair().unwrap();
    log.set_nonblocking(true).unwrap();
    while (&log).write(b"x").is_ok() {}
    log.set_nonblocking(false).unwrap();

    let agent = Agent::new();
    let list = List::new();
    let _node = agent.start(&[]);
    // The failing command is reported after the first update.
    let flags = ["api/", "--template=template", "--output=list", "--exec=false"];
    let mut command = agent.command("follow", &flags);
    command.current_dir(list.path("")).stderr(OwnedFd::from(log));
    let _follow = Process::without_address(command.spawn().unwrap());

    list.becomes("[]").await;
    agent.set("a:1");
    list.becomes("[a:1]").await;
}

#[tokio::test]
async fn an_empty_template_creates_a_file_but_does_not_empty_one() {
    let agent = Agent::new();
    let list = List::of("");
    let _node = agent.start(&[]);
    assert_eq!(list.follow(&agent, &["--once"]).status().await, Some(0));
    list.becomes("").await;

    fs::write(list.path("list"), "[a:1]").unwrap();
    list.follow(&agent, &["--exec=touch ran"]).told("the template is empty");
    assert_eq!(list.read("list"), "[a:1]");
    assert!(!list.path("ran").exists());
}
