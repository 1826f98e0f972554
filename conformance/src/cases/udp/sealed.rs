//! Chapter 15: nodes with keys, and what hosts without the key achieve.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::forged_datagrams::{Network, datagram};
use super::{Case, Level, fail};
use crate::implementation::NodeSettings;
use crate::implementation::node::key_file::KeyFile;
use crate::oracle::frame::deflate;
use crate::oracle::sealed::{key_line, own_key};
use crate::oracle::{Key, Plain};
use crate::spec::message::{entry, tombstone, wall_ms};
use crate::spec::parameters;
use crate::udp::{Node, Peer, Received, Timeout, UdpHarness};
use crate::verdict::CaseError;

/// The key that the node does not have. It has 0 and 1.
const UNKNOWN: u8 = 2;
/// How long a node program may take to use a changed key file (MGP1-SEA-013).
const KEY_CHANGE: Duration = Duration::from_secs(5);

pub(super) fn cases() -> Vec<Case> {
    vec![
        Case::udp(
            "MGP1-SEA-013/key-rotation",
            &["MGP1-SEA-001", "MGP1-SEA-002", "MGP1-SEA-005", "MGP1-SEA-016"],
            "loses members while its keys change",
            key_rotation,
        ),
        Case::udp(
            "MGP1-SEA-014/unusable-key-file",
            &["MGP1-SEA-013"],
            "loses its keys, or members, while its key file is half written or missing",
            unusable_key_file,
        ),
        Case::udp(
            "MGP1-SEA-012/invalid-key-files",
            &[],
            "starts without its key file, or with an invalid one",
            invalid_key_files,
        ),
        Case::udp(
            "MGP1-SEA-011/key-file",
            &["MGP1-SEA-001"],
            "does not understand a key file with comments and empty lines",
            key_file,
        ),
        Case::udp(
            "MGP1-SEA-018/legacy",
            &[],
            "starts although it cannot receive version 0 with these settings",
            legacy,
        ),
        Case::udp(
            "MGP1-SEA-003/plain",
            &["MGP1-SEA-001", "MGP1-SEA-017"],
            "does not send and accept what its setting for plain datagrams says",
            plain,
        ),
        Case::udp(
            "MGP1-SEA-006/flood",
            &["MGP1-ERR-004"],
            "loses members in a flood of datagrams with its key id and a wrong tag",
            flood,
        )
        .at_level(Level::Flood),
        Case::udp(
            "MGP1-SEA-003/forged-datagrams",
            &["MGP1-ERR-002"],
            "answers a host without the key, or believes anything that it sends",
            forged_datagrams,
        )
        .at_level(Level::Flood),
        Case::udp(
            "MGP1-SEA-003/message-types",
            &["MGP1-ERR-002"],
            "accepts a plain message of some type",
            message_types,
        ),
        Case::udp(
            "MGP1-SEA-008/time-window",
            &["MGP1-SEA-010"],
            "accepts old datagrams for ever, or does not mention a wrong clock",
            time_window,
        ),
        Case::udp(
            "MGP1-SEA-009/replayed-datagrams",
            &["MGP1-LIV-004", "MGP1-STO-006", "MGP1-DIS-006"],
            "lets a host without the key change or flood something by repeating datagrams",
            replayed_datagrams,
        ),
        Case::udp(
            "MGP1-SEA-006/changed-datagrams",
            &["MGP1-SEA-004", "MGP1-SEA-005", "MGP1-ERR-002"],
            "accepts a datagram that was changed, cut or extended on its way",
            changed_datagrams,
        ),
        Case::udp(
            "MGP1-SEA-005/other-keys",
            &["MGP1-ERR-002"],
            "accepts a datagram that is sealed with another key",
            unknown_key,
        ),
        Case::udp(
            "MGP1-SEA-007/one-header-for-two-frames",
            &["MGP1-ERR-002"],
            "accepts datagrams of a node that uses a key and nonce twice",
            one_header,
        ),
        Case::udp(
            "MGP1-SEA-009/invalid-frames",
            &["MGP1-ERR-002", "MGP1-ERR-004"],
            "trusts what is sealed: a text that inflates to megabytes, invalid JSON, a second seal",
            invalid_frames,
        ),
        Case::udp(
            "MGP1-SEA-009/reflected-datagram",
            &["MGP1-ENV-006"],
            "answers its own probe when it is sent back",
            reflected_datagram,
        ),
    ]
}

/// Settings of a node with these keys.
fn with_keys(keys: &[u8]) -> NodeSettings {
    NodeSettings { key_file: Some(KeyFile::new(keys)), ..NodeSettings::default() }
}

/// The node that most of these cases share.
fn shared_node(harness: &UdpHarness<'_>) -> Result<Arc<Node>, CaseError> {
    harness.shared_node_with("sealed", with_keys(&[0, 1]))
}

/// Makes a datagram from the JSON text of a PING.
type Change = Box<dyn Fn(&[u8]) -> Vec<u8>>;

/// Sends a PING in each of these datagrams, and returns the first description whose PING was
/// answered.
fn answered(peer: &Peer, datagrams: &[(String, Change)]) -> Result<Option<String>, CaseError> {
    let mark = peer.mark();
    let token = format!("{:016x}", rand::random::<u64>());
    let ping_id = |index: usize| json!(format!("{token}-{index}"));
    for (index, (_, change)) in datagrams.iter().enumerate() {
        let ping = peer.message("PING", json!({"pingId": ping_id(index)}));
        peer.send_unsealed(&change(ping.to_string().as_bytes()));
    }
    // Once it answers this one, it has read the others.
    peer.probe("PING", json!({}))?;
    let received = peer.received_since(mark);
    let is_answered = |index: usize| {
        received.iter().any(|received| {
            received.kind() == "PONG" && *received.get("data/pingId") == ping_id(index)
        })
    };
    Ok((0..datagrams.len())
        .find(|index| is_answered(*index))
        .map(|index| datagrams[index].0.clone()))
}

/// Fails if the node answers a PING in one of these datagrams.
fn check_rejected(
    harness: &UdpHarness<'_>,
    requirement: &str,
    datagrams: &[(String, Change)],
) -> Result<(), CaseError> {
    let peer = harness.member("sealed", &*shared_node(harness)?)?;
    match answered(&peer, datagrams)? {
        Some(what) => fail(requirement, format!("no answer to {what}"), "a PONG"),
        None => Ok(()),
    }
}

/// A description, and the datagram that it describes.
fn datagram_of(what: &str, change: impl Fn(&[u8]) -> Vec<u8> + 'static) -> (String, Change) {
    (what.to_owned(), Box::new(change))
}

fn seal(key: &Key, frame: &[u8]) -> Vec<u8> {
    key.seal(frame, wall_ms())
}

fn changed_datagrams(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let valid = |text: &[u8]| seal(&own_key(0), text);
    // Every byte of the header, and some of the frame and the tag.
    let flipped = (0..21).chain((21..150).step_by(10)).map(|place| {
        datagram_of(&format!("a datagram with another bit in byte {place}"), move |text| {
            let mut datagram = valid(text);
            datagram[place] ^= 1 << (place % 8);
            datagram
        })
    });
    let cut = [1, 5, 20, 21, 36, 37, 38, 100].into_iter().map(|length| {
        datagram_of(&format!("the first {length} bytes of a datagram"), move |text| {
            valid(text)[..length].to_vec()
        })
    });
    let others = [
        datagram_of("a datagram with another last bit", move |text| {
            let mut datagram = valid(text);
            *datagram.last_mut().expect("it has a tag") ^= 1;
            datagram
        }),
        datagram_of("a datagram without its last byte", move |text| {
            let datagram = valid(text);
            datagram[..datagram.len() - 1].to_vec()
        }),
        datagram_of("a datagram with an additional byte", move |text| {
            [valid(text), vec![0]].concat()
        }),
    ];
    check_rejected(harness, "MGP1-SEA-006", &flipped.chain(cut).chain(others).collect::<Vec<_>>())
}

fn unknown_key(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let datagrams = [
        datagram_of("a datagram that is sealed with an unknown key", |text| {
            seal(&own_key(UNKNOWN), text)
        }),
        datagram_of("a datagram with the id of a known key that is sealed with another", |text| {
            let mut datagram = seal(&own_key(UNKNOWN), text);
            datagram[1..5].copy_from_slice(&own_key(0).id());
            datagram
        }),
    ];
    check_rejected(harness, "MGP1-SEA-005", &datagrams)
}

fn one_header(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let second = datagram_of("a datagram with the time and salt of another frame", |text| {
        let (key, now) = (own_key(0), wall_ms());
        let first = key.seal(b"{}", now);
        key.seal_with_salt(text, now, first[11..21].try_into().expect("10 bytes"))
    });
    check_rejected(harness, "MGP1-SEA-007", &[second])
}

fn invalid_frames(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let sealed = |frame: &[u8]| seal(&own_key(0), frame);
    let datagrams = [
        datagram_of("a sealed text that inflates to 1 MB", move |text| {
            let padding = vec![b' '; 1_000_000];
            sealed(&deflate(&[text, &padding].concat(), 9))
        }),
        datagram_of("sealed invalid JSON", move |text| sealed(&text[..text.len() - 1])),
        datagram_of("a sealed datagram in a sealed datagram", move |text| sealed(&sealed(text))),
        datagram_of("a sealed frame of an unknown kind", move |text| {
            sealed(&[b"\n", text].concat())
        }),
    ];
    check_rejected(harness, "MGP1-SEA-009", &datagrams)
}

fn time_window(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    const HOURS_7: i64 = -25_200_000;
    // Sealing and sending take less.
    const MARGIN: i64 = 20_000;
    let node = harness.start_node(with_keys(&[0, 1]))?;
    let peer = harness.member("clock", &node)?;
    let window = parameters::default("sealWindow").cast_signed();
    let at = |offset: i64| {
        datagram_of(&format!("a datagram from {offset} ms after now"), move |text| {
            own_key(0).seal(text, wall_ms().saturating_add_signed(offset))
        })
    };
    // Not from a member: an old datagram of a member says nothing about its clock.
    let other = harness.silent_peer("wrong-clock", node.address)?;
    let ping = other.message("PING", json!({"pingId": "late"})).to_string();
    other.send_unsealed(&at(HOURS_7).1(ping.as_bytes()));
    if let Some(what) = answered(&peer, &[at(HOURS_7), at(-window - 1), at(window + MARGIN)])? {
        return fail("MGP1-SEA-008", format!("no answer to {what}"), "a PONG");
    }
    for offset in [MARGIN - window, window - 1] {
        if answered(&peer, &[at(offset)])?.is_none() {
            let expected = format!("an answer to a datagram from {offset} ms after now");
            return fail("MGP1-SEA-008", expected, "none");
        }
    }
    // 25,200 seconds, or 25,200,000 milliseconds.
    let is_logged = || Ok(node.process().log_tail().replace([',', '_'], "").contains("25200"));
    if harness.wait_until(is_logged)? {
        return Ok(());
    }
    let expected = "a warning with the difference of 25200 s after a datagram from 7 hours ago";
    fail("MGP1-SEA-010", expected, node.process().log_tail())
}

/// Messages from a member, one of each type, have no effect if they are plain.
fn message_types(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let node = shared_node(harness)?;
    let peer = harness.member("plain-types", &node)?;
    let mark = peer.mark();
    let entries = json!({"plain-types": entry(json!(1), wall_ms(), "plain-types")});
    for (kind, data) in [
        ("PING", json!({"pingId": "plain-ping"})),
        ("GOSSIP", json!({"pingId": "plain-gossip", "localData": entries})),
        ("SYNC", json!({"prefix": "abc", "digests": {}})),
        ("SYNC", json!({"prefix": "", "localData": entries})),
        ("MEMBERSHIP", json!({})),
    ] {
        peer.send_unsealed(peer.message(kind, data).to_string().as_bytes());
    }
    if !peer.is_member()? {
        let expected = "a member that stays verified after a plain MEMBERSHIP message";
        return fail("MGP1-SEA-003", expected, "an answer without heartbeats");
    }
    let is_answer = |received: &&Received| {
        received.get("data/prefix") == "abc"
            || received.kind() == "PONG"
                && received.get("data/pingId").as_str().is_some_and(|id| id.starts_with("plain-"))
    };
    if let Some(answer) = peer.received_since(mark).iter().find(is_answer) {
        return fail(
            "MGP1-SEA-003",
            "no answer to a plain message",
            format!("a {}", answer.kind()),
        );
    }
    if let Some(entry) = peer.read("plain-types")? {
        return fail("MGP1-SEA-003", "no entry of a plain message", entry.to_string());
    }
    // A plain answer makes no member.
    let newcomer = harness.silent_peer("plain-pong", node.address)?;
    newcomer.send_probe("PING", json!({}));
    let Some(probe) = newcomer.wait_since(0, Received::is_probe) else {
        return fail("MGP1-LIV-005", "a PING to a new sender after its PING", "no probe");
    };
    let data = json!({"pingId": probe.get("data/pingId"), "metadata": {}});
    newcomer.send_unsealed(newcomer.message("PONG", data).to_string().as_bytes());
    if newcomer.is_member()? {
        return fail("MGP1-SEA-003", "no member after a plain PONG", "a member");
    }
    Ok(())
}

/// All forged datagrams of chapter 12 are without effect, because they are plain.
fn forged_datagrams(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let network = Network::new(harness, shared_node(harness)?)?;
    let mark = network.watcher.mark();
    for (sender, _, message) in network.forged() {
        sender.send_unsealed(&datagram(&message));
    }
    let times = network.node.timing;
    harness.sleep_until(wall_ms() + times.failure_timeout + times.gossip_interval);
    let received = network.outsiders.iter().flat_map(|peer| peer.received_since(0)).next();
    if let Some(received) = received {
        let expected = "nothing sent to hosts that only plain datagrams come from or name";
        return fail("MGP1-SEA-003", expected, format!("a {}", received.kind()));
    }
    let changes = |received: &Received| received.entry("numbers").is_some();
    if network.watcher.received_since(mark).iter().any(changes) {
        return fail("MGP1-SEA-003", "no entry of a plain datagram", "an entry");
    }
    network.check_all_alive(harness, "plain datagrams")
}

fn flood(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    const DATAGRAMS: usize = 20_000;
    let node = harness.start_node(with_keys(&[0, 1]))?;
    let (peer, other) = (harness.member("flood-1", &node)?, harness.member("flood-2", &node)?);
    let attacker = harness.silent_peer("attacker", node.address)?;
    let pacer = harness.member("flood-3", &node)?;
    let mut datagram = seal(&own_key(0), &vec![b'x'; 1_300]);
    for count in 0..DATAGRAMS {
        datagram[11..19].copy_from_slice(&count.to_be_bytes());
        attacker.send_unsealed(&datagram);
        if count % 40 == 0 {
            // No faster than it reads: a full socket would drop the answers of the members.
            pacer.probe("PING", json!({}))?;
            std::thread::sleep(Duration::from_millis(node.timing.gossip_interval.min(600) / 25));
        }
        // A busy machine can make a member SUSPECT for a moment, whatever the node receives.
        let are_alive = || Ok(peer.sees_alive(&other)? && other.sees_alive(&peer)?);
        if count % 1_000 == 999 && !harness.wait_until(are_alive)? {
            let expected = "all members to stay ALIVE in a flood of datagrams with wrong tags";
            return fail("MGP1-SEA-006", expected, "an answer without one of them");
        }
    }
    match attacker.received_since(0).first() {
        Some(it) => {
            fail("MGP1-ERR-002", "nothing sent to the attacker", format!("a {}", it.kind()))
        }
        None => Ok(()),
    }
}

fn reflected_datagram(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let peer = harness.member("mirror", &*shared_node(harness)?)?;
    let Some(probe) = peer.wait_since(peer.mark(), Received::is_probe) else {
        return fail("MGP1-DIS-001", "a GOSSIP with a `pingId` to a member", "none");
    };
    let mark = peer.mark();
    peer.send_unsealed(&probe.bytes);
    peer.probe("PING", json!({}))?;
    let id = probe.get("data/pingId");
    if peer
        .received_since(mark)
        .iter()
        .any(|received| received.kind() == "PONG" && received.get("data/pingId") == id)
    {
        return fail("MGP1-ENV-006", "no answer to a probe of the node itself", "a PONG");
    }
    Ok(())
}

/// An attacker repeats recorded datagrams: at once and later, from the address of their sender and
/// from its own, and at a node that did not get them before.
fn replayed_datagrams(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    const KEYS: [&str; 2] = ["replayed", "replayed-deleted"];
    let (node, other_node) = (shared_node(harness)?, harness.start_node(with_keys(&[0, 1]))?);
    let peer = harness.member("replayed", &node)?;
    // At the other node, the sender of the datagrams and the attacker are not members.
    let sender = harness.silent_peer("sender", other_node.address)?;
    let attackers = [&node, &other_node].map(|node| harness.silent_peer("attacker", node.address));
    let [attacker, other_attacker] = attackers;
    let (attacker, other_attacker) = (attacker?, other_attacker?);

    let started = wall_ms();
    let entries = |value: u64| {
        KEYS.map(|key| (key.to_owned(), entry(json!(value), started + value, "replayed")))
            .into_iter()
            .collect::<Value>()
    };
    let recorded = |peer: &Peer| {
        [
            ("PING", json!({"pingId": "replayed-ping"})),
            ("GOSSIP", json!({"pingId": "replayed-gossip", "localData": entries(1)})),
            ("GOSSIP", json!({"localData": entries(1)})),
            ("PONG", json!({"pingId": "replayed-pong", "metadata": {}, "heartbeats": {}})),
            ("SYNC", json!({"prefix": "", "localData": entries(1)})),
            ("SYNC", json!({"prefix": "", "digests": {}})),
            ("MEMBERSHIP", json!({})),
        ]
        .map(|(kind, data)| seal(&own_key(0), peer.message(kind, data).to_string().as_bytes()))
    };
    let datagrams = recorded(&peer);
    datagrams.iter().for_each(|datagram| peer.send_unsealed(datagram));
    // What has happened since then must stay.
    harness.join(&peer)?;
    peer.send_entries(json!({
        KEYS[0]: entry(json!(2), started + 2, "replayed"),
        KEYS[1]: tombstone(started + 2, "replayed"),
    }));
    let check = |when: &str| -> Result<(), CaseError> {
        harness.join(&peer)?;
        let (written, deleted) = (json!(peer.read(KEYS[0])?), json!(peer.read(KEYS[1])?));
        if written["value"] == 2 && deleted["deleted"] == true {
            return Ok(());
        }
        let expected = format!("no change of entries by datagrams that are repeated {when}");
        fail("MGP1-STO-006", expected, format!("{written}, {deleted}"))
    };
    for when in ["at once", "later"] {
        datagrams.iter().for_each(|datagram| peer.send_unsealed(datagram));
        check(when)?;
        datagrams.iter().for_each(|datagram| attacker.send_unsealed(datagram));
        check(when)?;
        harness.sleep_until(wall_ms() + 2 * node.timing.gossip_interval);
    }

    recorded(&sender).iter().for_each(|datagram| other_attacker.send_unsealed(datagram));
    harness.sleep_until(wall_ms() + 4 * node.timing.gossip_interval);
    // An attacker gets the answers to two probes, the first one twice. The sender is probed.
    for (name, peer, most) in
        [("attacker", &attacker, 4), ("attacker", &other_attacker, 2), ("sender", &sender, 7)]
    {
        let received = peer.received_since(0);
        let is_small = |received: &Received| matches!(received.kind(), "PING" | "PONG");
        if received.len() > most || !received.iter().all(is_small) {
            let kinds: Vec<&str> = received.iter().map(Received::kind).collect();
            let expected =
                format!("at most {most} PINGs and PONGs to the {name} of repeated datagrams");
            return fail("MGP1-DIS-006", expected, kinds.join(", "));
        }
    }
    Ok(())
}

fn key_file(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let keys = format!(
        "# second key\r\n\r\n \t{} # new\n{}",
        key_line(1).trim().to_uppercase(),
        key_line(0).trim()
    );
    let key_file = Some(KeyFile::with_text(&keys));
    // A program that never starts is another problem.
    shared_node(harness)?;
    let node = harness.start_node(NodeSettings { key_file, ..NodeSettings::default() });
    let node = node.map_err(|error| match error {
        CaseError::Suite(why) => {
            let expected = "a node that starts with comments and empty lines in its key file";
            CaseError::violated("MGP1-SEA-011", expected, why)
        }
        other => other,
    })?;
    let peer = harness.member("key-file", &node)?;
    peer.change(|behaviour| behaviour.key = Some(0));
    peer.probe("PING", json!({})).map(drop)
}

/// Fails unless the node program ends by itself.
fn check_refused(
    harness: &UdpHarness<'_>,
    requirement: &str,
    what: &str,
    settings: NodeSettings,
) -> Result<(), CaseError> {
    if harness.is_started(settings)? {
        return fail(requirement, format!("a program that ends at once with {what}"), "it started");
    }
    Ok(())
}

fn invalid_key_files(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    // A program that always ends shows nothing.
    shared_node(harness)?;
    let key = key_line(0);
    let nine: String = (0..9).map(|byte| format!("{}\n", hex::encode([byte; 32]))).collect();
    for (what, text) in [
        ("a key file without keys", "# none\n"),
        ("a key file with half a key", &key[..32]),
        ("a key file with an invalid line after a key", &format!("{key}key\n")),
        ("a key file with a key twice", &key.repeat(2)),
        ("a key file with 9 keys", &nine),
    ] {
        let key_file = Some(KeyFile::with_text(text));
        let settings = NodeSettings { key_file, ..NodeSettings::default() };
        check_refused(harness, "MGP1-SEA-012", what, settings)?;
    }
    let settings = with_keys(&[0]);
    settings.key_file.iter().for_each(KeyFile::delete);
    check_refused(harness, "MGP1-SEA-012", "a key file that is missing", settings)
}

fn legacy(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let settings = || NodeSettings { legacy: true, ..with_keys(&[0]) };
    harness.start_node(NodeSettings { plain: Plain::Accept, ..settings() })?;
    let what = "keys and version 0, but without plain datagrams";
    check_refused(harness, "MGP1-SEA-018", what, settings())
}

fn plain(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    for (plain, name) in [(Plain::Send, "send"), (Plain::Accept, "accept")] {
        let node = harness.start_node(NodeSettings { plain, ..with_keys(&[0, 1]) })?;
        let peer = harness.member(name, &node)?;
        let as_it_is = datagram_of("a plain datagram", <[u8]>::to_vec);
        if answered(&peer, &[as_it_is])?.is_none() {
            let expected = format!("an answer to a plain PING with `plain` = {name}");
            return fail("MGP1-SEA-003", expected, "none");
        }
    }
    Ok(())
}

/// The operator replaces key 0 with key 1, as chapter 15 says, and makes mistakes in between.
/// A node with a key file, and two members that must stay ALIVE while the file changes.
struct Rotation<'a> {
    harness: &'a UdpHarness<'a>,
    node: Arc<Node>,
    peers: [Peer; 2],
}

impl<'a> Rotation<'a> {
    fn start(harness: &'a UdpHarness<'a>) -> Result<Self, CaseError> {
        let node = harness.start_node(with_keys(&[0]))?;
        let peers = [harness.member("rotation-1", &node)?, harness.member("rotation-2", &node)?];
        let rotation = Self { harness, node, peers };
        rotation.seal_with(0);
        Ok(rotation)
    }

    fn seal_with(&self, key: u8) {
        self.peers.iter().for_each(|peer| peer.change(|behaviour| behaviour.key = Some(key)));
    }

    fn change_keys(&self, text: &str) {
        self.harness.change_keys(&self.node, text);
    }

    /// Waits for a condition while members write all the time, and none may become SUSPECT.
    fn wait(
        &self,
        time: Duration,
        while_: &str,
        condition: impl Fn() -> Result<bool, CaseError>,
    ) -> Result<bool, CaseError> {
        let [peer, other] = &self.peers;
        let timeout = Timeout::after(time);
        loop {
            let now = wall_ms();
            // Long enough to be compressed, which is forbidden here (MGP1-SEA-002).
            let value = json!([now, "x".repeat(300)]);
            peer.send_entries(json!({"rotation": entry(value, now, "rotation-1")}));
            let expected = format!("members that stay ALIVE while {while_}");
            let actual =
                match peer.sees_alive(other).and_then(|sees| Ok(sees && other.sees_alive(peer)?)) {
                    Ok(true) => None,
                    Ok(false) => Some("an answer without one of them"),
                    Err(CaseError::Violated(_)) if !self.node.process().is_running() => {
                        return fail("MGP1-SEA-014", expected, "the process ended");
                    }
                    Err(CaseError::Violated(failure)) if failure.requirement == "MGP1-LIV-001" => {
                        Some("no answer to datagrams with the key that it had")
                    }
                    Err(other) => return Err(other),
                };
            if let Some(actual) = actual {
                return fail("MGP1-SEA-013", expected, actual);
            }
            if condition()? {
                return Ok(true);
            }
            if timeout.is_over() {
                return Ok(false);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Whether the node opens datagrams that are sealed with that key.
    fn opens(&self, key: u8) -> Result<bool, CaseError> {
        let datagram = datagram_of("", move |text| seal(&own_key(key), text));
        answered(&self.peers[0], &[datagram]).map(|answered| answered.is_some())
    }

    fn seals_with(&self, key: u8) -> Result<bool, CaseError> {
        let pong = self.peers[0].probe("PING", json!({}))?;
        Ok(pong.bytes.get(1..5) == Some(&own_key(key).id()[..]))
    }
}

fn key_rotation(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let rotation = Rotation::start(harness)?;
    rotation.change_keys(&[0, 1].map(key_line).concat());
    if !rotation.wait(KEY_CHANGE, "a key is added", || rotation.opens(1))? {
        let expected = "a node that opens datagrams with a key 5 s after it was added to the file";
        return fail("MGP1-SEA-013", expected, "no answer");
    }
    rotation.change_keys(&[1, 0].map(key_line).concat());
    if !rotation.wait(KEY_CHANGE, "the first key changes", || rotation.seals_with(1))? {
        let expected = "a node that seals with the first key 5 s after the file changed";
        return fail("MGP1-SEA-013", expected, "another key id");
    }
    rotation.seal_with(1);
    rotation.change_keys(&key_line(1));
    let is_removed = || rotation.opens(0).map(|opens| !opens);
    if !rotation.wait(KEY_CHANGE, "a key is removed", is_removed)? {
        let expected = "no answer to datagrams with a key 5 s after it was removed from the file";
        return fail("MGP1-SEA-005", expected, "a PONG");
    }
    Ok(())
}

fn unusable_key_file(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let rotation = Rotation::start(harness)?;
    let log = || rotation.node.process().log_tail();
    let before = log();
    rotation.change_keys(&format!("{}{}", key_line(0), &key_line(1)[..40]));
    let warns = || Ok(log() != before);
    if !rotation.wait(KEY_CHANGE, "the key file is half written", warns)? {
        return fail("MGP1-SEA-014", "a warning about an invalid key file", "no output");
    }
    // No two reads find the same text, so it must not be used, although it is valid.
    rotation.wait(KEY_CHANGE / 2, "the key file changes all the time", || {
        rotation.change_keys(&format!("{}# {}", key_line(UNKNOWN), rand::random::<u64>()));
        Ok(false)
    })?;
    rotation.node.key_file.iter().for_each(KeyFile::delete);
    rotation.wait(KEY_CHANGE / 2, "the key file is missing", || Ok(false)).map(drop)
}
