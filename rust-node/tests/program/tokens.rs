//! Token files that change while an agent and its clients run.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Instant;

use tempfile::NamedTempFile;

use crate::agent::{Agent, List, Running};
use crate::process::program;
use crate::{DEADLINE, until};

/// Lets the tests use tokens that say what they are for.
const ANY_TOKEN: &str = "--http-strict-tokens=false";

struct TokenFile(NamedTempFile);

impl TokenFile {
    fn new(text: &str) -> Self {
        let file = Self(NamedTempFile::new().unwrap());
        file.write(text);
        file
    }

    fn write(&self, text: &str) {
        fs::write(&self.0, text).unwrap();
    }

    fn path(&self) -> &str {
        self.0.path().to_str().unwrap()
    }

    fn flag(&self) -> [&str; 2] {
        ["--http-token-file", self.path()]
    }
}

fn accepts(agent: &Agent, token: &str) -> bool {
    let mut command = agent.command("members", &[]);
    command.env("MUMBAI_GOSSIP_HTTP_TOKEN", token).output().unwrap().status.success()
}

/// The lines of an event stream after its first event.
fn events(agent: &Agent, token: &str) -> impl Iterator<Item = String> + use<> {
    let mut stream = TcpStream::connect(agent.address()).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    write!(stream, "GET /events HTTP/1.0\r\nauthorization: Bearer {token}\r\n\r\n").unwrap();

    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.starts_with("data: ")));

    // The stream's keep-alive comments prevent the socket's read timeout.
    let end = Instant::now() + DEADLINE;
    lines
        .inspect(move |_| assert!(Instant::now() < end, "the stream is open after {DEADLINE:?}"))
        .filter(|line| !["", ":"].contains(&line.as_str()))
}

#[test]
fn the_token_command_finds_the_token_of_a_file_below_its_comments() {
    let file = TokenFile::new("\u{feff}##################\r\n# Ours\r\nthe-old-token-of-ours\r\n");
    let output = program(&["token", "--from", file.path()]).output().unwrap();
    assert_eq!(output.stdout, b"the-old-token-of-ours");
}

#[test]
fn the_token_command_prints_nothing_from_a_file_without_a_token() {
    for text in ["####################", r#"{"error":"permission denied"}"#] {
        let file = TokenFile::new(text);
        let output = program(&["token", "--from", file.path()]).output().unwrap();
        assert!(!output.status.success(), "{output:?}");
        assert!(output.stdout.is_empty(), "{output:?}");
    }
}

#[tokio::test]
async fn an_agent_and_its_running_clients_switch_to_a_replaced_token() {
    const OLD: &str = "the-old-token-of-ours";
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, OLD).unwrap();
    let flags = ["--http-token-file", file.path().to_str().unwrap()];
    let agent = Agent::new();
    let _node = agent.start(&[flags[0], flags[1], ANY_TOKEN]);
    let _service = agent.register_with("a:1", &flags, "cat");
    let is_registered = async || agent.says("get", &flags).contains("a:1");
    until("the service is registered", is_registered).await;

    fs::write(&file, "####################\nthe-new-token-of-ours").unwrap();
    until("the new token works", is_registered).await;
    let old = agent.command("get", &[]).env("MUMBAI_GOSSIP_HTTP_TOKEN", OLD).output().unwrap();
    assert!(!old.status.success());
    assert_eq!(agent.says("delete", &["api/1", flags[0], flags[1]]), "");
    until("the service is registered again", is_registered).await;
}

#[tokio::test]
async fn register_and_follow_work_at_every_step_of_a_rotation_of_both_tokens() {
    let [old, new] = [
        ["old-token-for-writing", "old-token-for-reading"],
        ["new-token-for-writing", "new-token-for-reading"],
    ];
    let [at_agent, at_clients] = [(); 2].map(|()| old.map(TokenFile::new));
    let agent = Agent::new();
    let list = List::new();
    let [full, read_only] = &at_agent;
    let _node = agent.start(&[
        ANY_TOKEN,
        "--http-token-file",
        full.path(),
        "--http-read-token-file",
        read_only.path(),
    ]);
    let register = agent.register_with("a:1", &at_clients[0].flag(), "cat");
    let follow = list.follow(&agent, &at_clients[1].flag());
    list.becomes("[a:1]").await;

    let mut round = 0;
    // `register` must write the key again, and `follow` must see a new one.
    let mut clients_work = async || {
        round += 1;
        let run = |name, words: &[&str]| agent.says(name, &[words, &full.flag()].concat());
        assert_eq!(run("delete", &["api/1"]), "");
        assert_eq!(run("set", &["api/2", &format!("b:{round}")]), "");
        list.becomes(&format!("[a:1 b:{round}]")).await;
        until("the key is back", async || run("get", &["api/1"]).contains("a:1")).await;
    };

    // A file's first token is the one that a client sends.
    let write = |files: &[TokenFile; 2], first: [&str; 2], second: [&str; 2]| {
        for (index, file) in files.iter().enumerate() {
            file.write(&format!("{} also-accept={}", first[index], second[index]));
        }
    };

    write(&at_agent, old, new);
    until("the new tokens work", async || new.iter().all(|token| accepts(&agent, token))).await;
    clients_work().await;

    write(&at_clients, new, old);
    clients_work().await;

    write(&at_agent, new, old);
    clients_work().await;

    for (file, token) in at_agent.iter().zip(new) {
        file.write(token);
    }
    until("the old tokens fail", async || !old.iter().any(|token| accepts(&agent, token))).await;
    clients_work().await;

    let said: Vec<_> = register.log.try_iter().chain(follow.log.try_iter()).collect();
    assert!(!said.iter().any(|line| line.contains("token") || line.contains("lost")), "{said:?}");
}

#[tokio::test]
async fn a_stream_closes_when_its_token_is_revoked_and_other_streams_stay_open() {
    let [full, old, new] =
        ["the-token-for-writing", "old-token-for-reading", "new-token-for-reading"];
    let files = [full, &format!("{old} also-accept={new}")].map(TokenFile::new);
    let agent = Agent::new();
    let _node = agent.start(&[
        ANY_TOKEN,
        "--http-token-file",
        files[0].path(),
        "--http-read-token-file",
        files[1].path(),
    ]);
    let [revoked, mut kept] = [old, new].map(|token| events(&agent, token));

    files[1].write(new);
    until("the old token fails", async || !accepts(&agent, old)).await;
    assert_eq!(agent.says("set", &["k", "1", "--http-token-file", files[0].path()]), "");
    assert_eq!(revoked.take(2).collect::<Vec<_>>(), [": token revoked"]);
    assert_eq!(kept.next().unwrap(), "event: key");
}

#[tokio::test]
async fn watch_waits_for_its_file_to_get_the_new_token_but_exits_if_it_has_no_file() {
    let [old, new] = ["the-old-token-of-ours", "the-new-token-of-ours"];
    let [at_agent, at_client] = [old, old].map(TokenFile::new);
    let agent = Agent::new();
    let output = List::new();
    let _node = agent.start(&["--http-token-file", at_agent.path(), ANY_TOKEN]);

    let [with_file, mut without] =
        [("with", &at_client.flag()[..]), ("without", &[])].map(|(name, flags)| {
            let mut command = agent.command("watch", flags);
            command
                .env("MUMBAI_GOSSIP_HTTP_TOKEN", old)
                .stdout(fs::File::create(output.path(name)).unwrap());
            Running::start(command)
        });
    until("both watch", async || {
        ["with", "without"].iter().all(|name| !output.read(name).is_empty())
    })
    .await;

    at_agent.write(new);
    with_file.told("rejected the token");
    assert_eq!(without.status().await, Some(1));

    assert_eq!(agent.says("set", &["later", "1", "--http-token-file", at_agent.path()]), "");
    at_client.write(new);
    until("it has reconnected", async || output.read("with").contains("later")).await;
}

#[test]
fn by_default_a_reload_takes_only_a_generated_token() {
    const ERROR: &str = "AccessDeniedException";
    let generate = || String::from_utf8(program(&["token"]).output().unwrap().stdout).unwrap();
    let old = generate();
    let new = generate();
    let agent = Agent::new();
    let file = TokenFile::new(&old);
    let flags = ["--id=a", "--http-token-file", file.path()];
    let node = Running::start(agent.command("run", &flags));
    node.told("synchronized");

    file.write(ERROR);
    node.told("the old token is still valid");
    assert!(accepts(&agent, &old));
    assert!(!accepts(&agent, ERROR));

    file.write(&new);
    node.told("loaded a new token");
    assert!(accepts(&agent, &new));
    assert!(!accepts(&agent, &old));
}

#[test]
fn by_default_any_other_token_is_a_usage_error_at_startup() {
    let first = "1f".repeat(32);
    let second = "2e".repeat(32);
    let other = "a-token-of-our-own";
    let both = format!("{first} also-accept={other}");

    for (full, read_only, status) in
        [(&*first, &*second, 0), (other, &second, 2), (&first, other, 2), (&both, &second, 2)]
    {
        let mut command = program(&["validate", "--id=a", "--http=0"]);
        command.env("MUMBAI_GOSSIP_HTTP_TOKEN", full);
        command.env("MUMBAI_GOSSIP_HTTP_READ_TOKEN", read_only);
        assert_eq!(command.output().unwrap().status.code(), Some(status), "{full}, {read_only}");
    }
}
