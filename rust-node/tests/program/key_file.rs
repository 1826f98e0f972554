//! The program with a key file: `keygen`, `run --key-file` and errors.

use std::fs;
use std::net::UdpSocket;
use std::process::Output;
use std::time::{SystemTime, UNIX_EPOCH};

use mumbai_gossip::sealed::Keyring;
use mumbai_gossip::{Config, Node};
use serde_json::{Value, json};

use crate::process::{Process, program};
use crate::{DEADLINE, until};

fn keygen() -> String {
    String::from_utf8(program(&["keygen"]).output().unwrap().stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_nodes_follow_their_key_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("keys");
    let old = keygen();
    let new = keygen();
    let new_id = new.parse::<Keyring>().unwrap().first();
    fs::write(&path, &old).unwrap();

    let mut config = Config::new("a", "127.0.0.1:0".parse().unwrap());
    config.keyring = Some(Keyring::from_file(&path).unwrap());
    let node = Node::start(config).await.unwrap();
    let seed = node.local_addr().to_string();
    let process =
        Process::start(&["--key-file", path.to_str().unwrap(), "--seed", &seed, "--set", "k=1"]);
    until("the entry arrives", async || node.get("k").await.unwrap().is_some()).await;

    // The new key alone: the nodes hear each other again when both have read it.
    fs::write(&path, &new).unwrap();
    until("both use the new key", async || {
        let counters = node.status().await.unwrap().counters;
        counters.accepted_by_key().any(|(key, _)| key == Some(new_id))
    })
    .await;

    let log = process.log();
    assert!(log.contains(&new_id.to_string()), "{log}");
    assert!(log.contains("gossip is encrypted"), "{log}");
    for line in [&old, &new] {
        assert!(!log.contains(&line[..64]), "the log shows a key");
    }
    tokio::time::timeout(DEADLINE, node.stop()).await.unwrap().unwrap();
}

#[test]
fn a_node_warns_about_a_key_in_a_comment_without_showing_it() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("keys");
    let new = keygen();
    fs::write(&path, keygen().trim_end().to_owned() + &new).unwrap();

    let mut process = Process::start(&["--key-file", path.to_str().unwrap()]);
    let lines = process.log_lines();
    loop {
        let line = lines.recv_timeout(DEADLINE).expect("a warning");
        assert!(!line.contains(&new[..64]), "the log shows a key");
        if line.contains("line 1 has a key in its comment") {
            break;
        }
    }
}

#[test]
fn a_key_file_below_a_section_keeps_the_node_from_starting() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("config.toml");
    fs::write(&path, "log = 'off'\n[metadata]\nkey_file = 'keys'").unwrap();

    let output = program(&["run", "--id=a", "--config", path.to_str().unwrap()]).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8(output.stderr).unwrap().contains("line 3: `key_file` is below"));
}

fn wall() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
    now.try_into().unwrap()
}

fn message(kind: &str, sender: &UdpSocket, ping_id: &Value) -> Vec<u8> {
    let address = sender.local_addr().unwrap().to_string();
    let data = json!({"pingId": ping_id, "metadata": {}});
    let message = json!({
        "protocolVersion": 1, "type": kind, "senderId": "x", "address": address,
        "updated": 5, "timestamp": wall(), "data": data,
    });
    message.to_string().into_bytes()
}

#[test]
fn plain_datagrams_and_wrong_clocks_are_logged() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("keys");
    let line = keygen();
    fs::write(&path, &line).unwrap();
    let keyring: Keyring = line.parse().unwrap();
    let keys = ["--key-file", path.to_str().unwrap(), "--plain", "accept"];
    let mut process = Process::start(&keys);
    let [member, other] = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());

    // The node probes the sender of a PING, which becomes a member by its answer.
    member.send_to(&message("PING", &member, &json!("p")), process.address).unwrap();
    member.set_read_timeout(Some(DEADLINE)).unwrap();
    let mut buffer = [0; 1_400];
    let probe = loop {
        let bytes = member.recv(&mut buffer).unwrap();
        let (frame, _) = keyring.open(&buffer[..bytes], wall(), 300_000).unwrap();
        let received: Value = serde_json::from_slice(&frame).unwrap();
        if received["type"] == "PING" {
            break received;
        }
    };

    let answer = message("PONG", &member, &probe["data"]["pingId"]);
    member.send_to(&keyring.seal(&answer, wall()), process.address).unwrap();
    for sender in [&member, &other] {
        let late = keyring.seal(&message("PING", sender, &json!("p")), wall() - 400_000);
        sender.send_to(&late, process.address).unwrap();
    }

    let lines = process.log_lines();
    let mut plain = None;
    let mut clock = None;
    while plain.is_none() || clock.is_none() {
        let line = lines.recv_timeout(DEADLINE).expect("a warning for each problem");
        assert!(!line.contains("seal.time"), "a second line for one clock: {line}");
        if line.contains(": plain 1") {
            plain = Some(line);
        } else if line.contains("seconds=-40") {
            clock = Some(line);
        }
    }

    let other = other.local_addr().unwrap().to_string();
    assert!(clock.unwrap().contains(&other), "old datagrams of a member say nothing of its clock");
}

#[test]
fn a_node_without_keys_names_the_remedy_for_sealed_datagrams() {
    let mut process = Process::start(&[]);
    let sender = UdpSocket::bind("127.0.0.1:0").unwrap();
    let datagram = keygen().parse::<Keyring>().unwrap().seal(b"{}", wall());
    sender.send_to(&datagram, process.address).unwrap();

    let lines = process.log_lines();
    while !lines.recv_timeout(DEADLINE).expect("a warning").contains("--key-file") {}
}

#[cfg(unix)]
#[test]
fn a_key_file_that_blocks_does_not_keep_a_node_from_exiting() {
    use std::process::Command;
    use std::sync::mpsc;
    use std::thread;
    use std::time::{Duration, Instant};

    let folder = tempfile::tempdir().unwrap();
    let [path, pipe] = ["keys", "pipe"].map(|name| folder.path().join(name));
    fs::write(&path, keygen()).unwrap();

    let mut process = Process::start(&["--key-file", path.to_str().unwrap()]);
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    fs::rename(&pipe, &path).unwrap();

    // A pipe opens for writing when the node opens it for reading. Then the node waits for text.
    let (send, opened) = mpsc::channel();
    thread::spawn(move || send.send(fs::OpenOptions::new().write(true).open(path)));
    let _pipe = opened.recv_timeout(DEADLINE).expect("the node reads the pipe").unwrap();

    let id = process.child.id().to_string();
    assert!(Command::new("kill").arg(id).status().unwrap().success());
    let end = Instant::now() + DEADLINE;
    while process.child.try_wait().unwrap().is_none() {
        assert!(Instant::now() < end, "the node still runs");
        thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn an_error_is_one_line_that_names_the_file_and_a_remedy() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("keys");
    let file = path.to_str().unwrap();
    let run = |arguments: &[&str]| {
        let Output { status, stderr, .. } =
            program(&[&["run", "--id", "a"], arguments].concat()).output().unwrap();
        let error = String::from_utf8(stderr).unwrap();
        assert_eq!(status.code(), Some(2), "{error}");
        assert_eq!(error.lines().count(), 1, "{error}");
        error
    };

    let missing = run(&["--key-file", file]);
    assert!(missing.contains(&format!("{file}: ")), "{missing}");

    for (text, expected) in [
        (String::new(), "there is no key: add one"),
        (format!("# cluster\n{}", &keygen()[1..]), "line 2 is not a key: use the 64 hex digits"),
        (format!("{}\r", &keygen()[..64]), "line 1 is not a key"),
        (keygen().repeat(2), "line 2 has a second key with the id"),
        ((0..9).map(|_| keygen()).collect(), "line 9 has one key more than the 8 allowed: remove"),
    ] {
        fs::write(&path, text).unwrap();
        let error = run(&["--key-file", file]);
        assert!(error.contains(&format!("{file}: {expected}")), "{error}");
    }

    let key = &keygen()[..64];
    assert!(!run(&["--key-file", key]).contains(key), "the error shows a key");

    fs::write(&path, keygen()).unwrap();
    assert!(run(&["--key-file", file, "--plain", "no"]).contains("send, accept or refuse"));
    assert!(run(&["--key-file", file, "--legacy"]).contains("`legacy`"));
    assert!(run(&["--plain", "accept"]).contains("--key-file"));
}

#[cfg(unix)]
#[test]
fn a_new_secret_is_private_and_a_file_that_is_appended_to_keeps_its_mode() {
    use std::os::unix::fs::PermissionsExt;

    for (command, contents, mode) in
        [("keygen", "", 0o600), ("token", "", 0o600), ("keygen", "# old\n", 0o644)]
    {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, contents).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
        let output = fs::File::options().append(true).open(&file).unwrap();

        assert!(program(&[command]).stdout(output).status().unwrap().success());
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, mode, "{command}");
    }
}
