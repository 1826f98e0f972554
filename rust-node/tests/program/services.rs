//! The commands that run services and write lists of them.

use std::fs;
use std::net::{TcpListener, UdpSocket};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

use crate::operation::ignores_hangup;
use crate::process::{Process, program};
use crate::{DEADLINE, until};

/// A command in a process group of its own, as a shell starts it.
struct Running {
    process: Process,
    log: Receiver<String>,
}

impl Running {
    fn start(mut command: Command) -> Self {
        // Services read their input, so they end with the test.
        let child = command.process_group(0).stdin(Stdio::piped()).spawn().unwrap();
        let mut process = Process(child, ([0; 4], 0).into());
        Self { log: process.log_lines(), process }
    }

    /// Waits for a line with this text on standard error.
    fn told(&self, about: &str) -> String {
        std::iter::from_fn(|| self.log.recv_timeout(DEADLINE).ok())
            .find(|line| line.contains(about))
            .unwrap_or_else(|| panic!("it says nothing about {about:?}"))
    }

    async fn status(&mut self) -> Option<i32> {
        until("it ends", async || self.process.0.try_wait().unwrap().is_some()).await;
        self.process.0.wait().unwrap().code()
    }
}

/// The port of an agent, which stays the same when that restarts.
struct Agent {
    port: String,
    /// Keeps other tests from choosing the port.
    _claim: UdpSocket,
}

impl Agent {
    fn new() -> Self {
        // Below the ports of clients, one of which could take it while the agent is away.
        let free = (30_000..31_000).find_map(|port: u16| {
            let _claim = UdpSocket::bind(("127.0.0.1", port + 1_000)).ok()?;
            TcpListener::bind(("127.0.0.1", port)).ok()?;
            UdpSocket::bind(("127.0.0.1", port)).ok()?;
            Some(Self { port: port.to_string(), _claim })
        });
        free.expect("a free port")
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    fn command(&self, name: &str, arguments: &[&str]) -> Command {
        program(&[&[name, "--http", &self.port], arguments].concat())
    }

    fn start(&self, flags: &[&str]) -> Process {
        let own = ["--id", &self.port, "--port", &self.port];
        Process::spawn(self.command("run", &[&own, flags].concat()))
    }

    fn value(&self) -> String {
        let output = self.command("get", &["api/1"]).output().unwrap();
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }

    fn set(&self, value: &str) {
        let set = self.command("set", &["api/1", value, "--ttl", "600"]).output().unwrap();
        assert!(set.status.success());
    }

    fn register(&self, value: &str, script: &str) -> Running {
        let arguments = ["api/1", value, "--ttl", "86400", "--", "sh", "-c", script];
        Running::start(self.command("register", &arguments))
    }
}

/// The folder of a template and its output.
struct List(TempDir);

impl List {
    fn new() -> Self {
        Self::of("[{{ addresses | join(' ') }}]")
    }

    fn of(template: &str) -> Self {
        let list = Self(tempfile::tempdir().unwrap());
        fs::write(list.path("template"), template).unwrap();
        list
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn follow(&self, agent: &Agent, flags: &[&str]) -> Running {
        let mut command =
            agent.command("follow", &["api/", "--template=template", "--output=list"]);
        command.args(flags).current_dir(&self.0);
        Running::start(command)
    }

    async fn becomes(&self, text: &str) {
        let path = self.path("list");
        until(text, async || fs::read_to_string(&path).is_ok_and(|found| found == text)).await;
    }
}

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

#[test]
fn a_check_that_can_never_pass_is_refused() {
    for url in ["http://127.0.0.1:99999/", "http:///health"] {
        let arguments = ["api/1", "a:1", "--check", url, "--", "true"];
        let output = Agent::new().command("register", &arguments).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{url}");
    }
}

#[tokio::test]
async fn a_list_is_written_when_its_node_loads_late() {
    let (agent, seed, list, old) = (Agent::new(), Agent::new(), List::new(), List::new());
    fs::write(old.path("list"), "[b:1]").unwrap();
    let _node = agent.start(&["--seed", &seed.address()]);
    let follow = [list.follow(&agent, &[]), old.follow(&agent, &[])];
    follow[1].told("waiting for the node to load");
    // A proxy cannot start without its file.
    list.becomes("[]").await;
    old.becomes("[b:1]").await;
    let _seed = seed.start(&["--set", "api/1=a:1"]);
    list.becomes("[a:1]").await;
    old.becomes("[a:1]").await;
}

#[tokio::test]
async fn a_list_does_not_become_empty_because_a_node_is_away() {
    let (agent, other, list) = (Agent::new(), Agent::new(), List::new());
    let fast =
        ["--gossip-interval-ms=200", "--suspect-timeout-ms=700", "--failure-timeout-ms=1200"];
    let _node = agent.start(&fast);
    // Without HTTP, it has no lease.
    let away = ["run", "--id=away", "--register=api/1=a:1", "--seed", &agent.address()];
    let away = Process::spawn(program(&[&away[..], &fast].concat()));
    // Its command runs after each change, and the next one waits for that.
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
async fn a_node_that_starts_while_an_agent_is_away_has_its_services_at_once() {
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
async fn the_list_of_an_earlier_run_stays_until_services_could_register_again() {
    let (agent, list) = (Agent::new(), List::new());
    fs::write(list.path("list"), "[a:1]").unwrap();
    let started = Instant::now();
    let _processes = (agent.start(&[]), list.follow(&agent, &[]));
    list.becomes("[]").await;
    // A slow machine only makes it later.
    assert!(started.elapsed() >= Duration::from_secs(10));
}

#[tokio::test]
async fn a_list_follows_the_next_node_when_one_hangs() {
    let (first, second, list) = (Agent::new(), Agent::new(), List::new());
    let hanging = first.start(&["--set", "api/1=a:1"]);
    let follow = list.follow(&first, &["--http", &second.port]);
    list.becomes("[a:1]").await;
    let _node = second.start(&["--set", "api/1=b:1"]);
    hanging.signal("STOP");
    follow.told(&format!("{}: it has fallen silent; trying {}", first.port, second.address()));
    list.becomes("[b:1]").await;
}

#[tokio::test]
async fn a_link_to_a_list_stays_a_link() {
    let (agent, list) = (Agent::new(), List::new());
    std::os::unix::fs::symlink("real", list.path("list")).unwrap();
    let _processes = (agent.start(&[]), list.follow(&agent, &[]));
    list.becomes("[]").await;
    agent.set("a:1");
    list.becomes("[a:1]").await;
    assert!(list.path("list").is_symlink());
}

#[tokio::test]
async fn a_node_that_restarts_gets_a_registration_again_whatever_its_ttl() {
    let agent = Agent::new();
    let node = agent.start(&[]);
    let register = agent.register("a:1", "exec cat");
    register.told("registered");
    drop(node);
    let _node = agent.start(&[]);
    until("it is registered again", async || agent.value() == "a:1").await;
}

#[tokio::test]
async fn a_key_belongs_to_the_later_program_while_that_has_it() {
    let agent = Agent::new();
    let _node = agent.start(&[]);
    let mut old = agent.register("a:1", "exec cat");
    // Repeated, because a renewal may be under way.
    let is_replaced = async || {
        agent.set("b:1");
        let said = r#"another program registers api/1, as "b:1": give each its own key"#;
        old.log.try_iter().any(|line| line.ends_with(said))
    };
    until("it sees its successor", &is_replaced).await;
    agent.command("delete", &["api/1"]).output().unwrap();
    until("it takes the free key", async || agent.value() == "a:1").await;
    until("it sees its next successor", &is_replaced).await;
    old.process.signal("TERM");
    assert_eq!(old.status().await, Some(143));
    assert_eq!(agent.value(), "b:1");
}

#[tokio::test]
async fn a_service_gets_signals_and_ctrl_c_only_after_its_key_is_gone() {
    let agent = Agent::new();
    let _node = agent.start(&[]);
    let script = format!(
        r#"for name in HUP QUIT USR1 USR2; do trap "echo got $name >&2" $name; done
        trap 'exec "{}" get api/1 --http {} --missing-status 7' TERM
        echo traps are registered >&2
        while kill -0 $PPID; do sleep 0.1; done"#,
        env!("CARGO_BIN_EXE_mumbai-gossip"),
        agent.port
    );
    let mut register = agent.register("a:1", &script);
    // The key and the traps, in any order.
    register.told("registered");
    register.told("registered");
    let hangup = (!ignores_hangup("self")).then_some("HUP");
    for name in hangup.into_iter().chain(["QUIT", "USR1", "USR2"]) {
        register.process.signal(name);
        register.told(&format!("got {name}"));
        assert_eq!(agent.value(), "a:1");
    }
    // A terminal sends it to the whole group.
    kill_process_group(Pid::from_child(&register.process.0), Signal::INT).unwrap();
    assert_eq!(register.status().await, Some(7));
}

#[tokio::test]
async fn a_value_that_no_node_takes_is_wrong_usage() {
    let agent = Agent::new();
    let _node = agent.start(&[]);
    for (value, said) in [(&*"x".repeat(700), "must fit into"), (r#"{"a":1,"a":2}"#, "twice")] {
        let mut register = agent.register(value, "exec cat");
        register.told(said);
        assert_eq!(register.status().await, Some(2));
    }
}

#[tokio::test]
async fn a_service_does_not_outlive_a_register_that_is_killed() {
    let agent = Agent::new();
    let register = agent.register("a:1", "exec cat");
    register.told("cannot register");
    register.process.signal("KILL");
    // The service has the same standard error.
    until("both end", async || register.log.try_recv() == Err(TryRecvError::Disconnected)).await;
}
