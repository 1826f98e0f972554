//! Chapter 15: nodes with keys, and what hosts without the key achieve.

use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::forged_datagrams::{AttackedNode, datagram};
use super::{Case, Level, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::implementation::node::key_file::KeyFile;
use crate::oracle::frame::deflate;
use crate::oracle::sealed::{HIDDEN_KEY, key_line, own_key};
use crate::oracle::{Key, Plain};
use crate::spec::message::{entry, tombstone, wall_ms};
use crate::spec::parameters;
use crate::udp::{Node, ReceivedDatagram, Timeout, UdpHarness, UdpPeer, relying_on_probe_types};
use crate::verdict::{CaseError, LoggedDatagram};

/// The key that the node does not have. It has 0 and 1.
pub(super) const UNKNOWN: u8 = 2;
/// How long a node program may take to use a changed key file: the 5 seconds of MGP1-SEA-013, and a
/// tick of a node with the default `gossipInterval`.
pub(super) const KEY_CHANGE: Duration = Duration::from_millis(5_250);
/// The period of the warnings of MGP1-SEA-010 and MGP1-SEA-017, in milliseconds.
const MINUTE: u64 = 60_000;
/// How many more datagrams with the same problem follow a warning.
const REPETITIONS: usize = 20;

pub(super) fn cases() -> Vec<Case> {
    vec![
        key_rotation(),
        unusable_key_file(),
        missing_key_file(),
        plain_warning("MGP1-SEA-017/warning", Plain::Accept),
        plain_warning("MGP1-SEA-017/warning-while-sending-plain", Plain::Send),
        invalid_key_files(),
        key_file(),
        legacy(),
        plain(),
        flood(),
        forged_datagrams(),
        message_types(),
        time_window(),
        replayed_datagrams(),
        changed_datagrams(),
        unknown_key(),
        one_header(),
        invalid_frames(),
        reflected_datagram(),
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

/// Sends a PING in each of these datagrams. Returns the description and the datagram of the first
/// PING that the node answered.
fn answered(
    harness: &UdpHarness<'_>,
    peer: &UdpPeer,
    datagrams: &[(String, Change)],
) -> Result<Option<(String, LoggedDatagram)>, CaseError> {
    let mark = peer.mark();
    let token = format!("{:016x}", rand::random::<u64>());
    let mut sent = Vec::new();
    for (index, (what, change)) in datagrams.iter().enumerate() {
        let ping_id = json!(format!("{token}-{index}"));
        let ping = peer.message("PING", json!({"pingId": ping_id}));
        harness.in_any_order(|| peer.send_unsealed(&change(ping.to_string().as_bytes())));
        sent.extend(peer.last_sent().map(|logged| (ping_id, what.clone(), logged)));
    }
    // A node that answers nothing must not pass.
    peer.probe("PING", json!({}))?;
    let received = peer.received_since(mark);
    let is_answered = |ping_id: &Value| {
        received.iter().any(|it| it.kind() == "PONG" && it.get("data/pingId") == ping_id)
    };
    Ok(sent
        .into_iter()
        .find(|(ping_id, ..)| is_answered(ping_id))
        .map(|(_, what, logged)| (what, logged)))
}

/// Fails if the node answers a PING in one of these datagrams.
fn check_rejected(
    harness: &UdpHarness<'_>,
    requirement: &str,
    datagrams: &[(String, Change)],
) -> Result<(), CaseError> {
    let peer = harness.member("sealed", &*shared_node(harness)?)?;
    check_not_answered(harness, &peer, requirement, datagrams)
}

fn check_not_answered(
    harness: &UdpHarness<'_>,
    peer: &UdpPeer,
    requirement: &str,
    datagrams: &[(String, Change)],
) -> Result<(), CaseError> {
    let (what, datagram) = answered(harness, peer, datagrams)?.unzip();
    expect(requirement, format!("no answer to {}", what.unwrap_or_default()))
        .showing(&datagram)
        .that(datagram.is_none(), "a PONG")
}

/// A description, and the datagram that it describes.
fn datagram_of(what: &str, change: impl Fn(&[u8]) -> Vec<u8> + 'static) -> (String, Change) {
    (what.to_owned(), Box::new(change))
}

fn seal(key: &Key, frame: &[u8]) -> Vec<u8> {
    key.seal(frame, wall_ms())
}

fn changed_datagrams() -> Case {
    let case = declare(
        "MGP1-SEA-006/changed-datagrams",
        "accepts a datagram that was changed, cut or extended on its way",
    );
    case.over_udp(|harness| {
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
        check_rejected(
            harness,
            "MGP1-SEA-006",
            &flipped.chain(cut).chain(others).collect::<Vec<_>>(),
        )
    })
}

fn unknown_key() -> Case {
    let case =
        declare("MGP1-SEA-005/other-keys", "accepts a datagram that is sealed with another key");
    case.over_udp(|harness| {
        let datagrams = [
            datagram_of("a datagram that is sealed with an unknown key", |text| {
                seal(&own_key(UNKNOWN), text)
            }),
            datagram_of(
                "a datagram with the id of a known key that is sealed with another",
                |text| {
                    let mut datagram = seal(&own_key(UNKNOWN), text);
                    datagram[1..5].copy_from_slice(&own_key(0).id());
                    datagram
                },
            ),
        ];
        check_rejected(harness, "MGP1-SEA-005", &datagrams)
    })
}

fn one_header() -> Case {
    let case = declare(
        "MGP1-SEA-007/one-header-for-two-frames",
        "accepts datagrams of a node that uses a key and nonce twice",
    );
    case.over_udp(|harness| {
        let second = datagram_of("a datagram with the time and salt of another frame", |text| {
            let (key, now) = (own_key(0), wall_ms());
            let first = key.seal(b"{}", now);
            key.seal_with_salt(text, now, first[11..21].try_into().expect("10 bytes"))
        });
        check_rejected(harness, "MGP1-SEA-007", &[second])
    })
}

fn invalid_frames() -> Case {
    let case = declare(
        "MGP1-SEA-009/invalid-frames",
        "trusts what is sealed: a text that inflates to megabytes, invalid JSON, a second seal",
    );
    case.over_udp(|harness| {
        let sealed = |frame: &[u8]| seal(&own_key(0), frame);
        let datagrams = [
            datagram_of("a sealed text that inflates to 1 MB", move |text| {
                let padding = vec![b' '; 1_000_000];
                sealed(&deflate(&[text, &padding].concat(), 9))
            }),
            datagram_of("sealed invalid JSON", move |text| sealed(&text[..text.len() - 1])),
            datagram_of("a sealed datagram in a sealed datagram", move |text| {
                sealed(&sealed(text))
            }),
            datagram_of("a sealed frame of an unknown kind", move |text| {
                sealed(&[b"\n", text].concat())
            }),
        ];
        check_rejected(harness, "MGP1-SEA-009", &datagrams)
    })
}

fn time_window() -> Case {
    let case = declare(
        "MGP1-SEA-008/time-window",
        "accepts old datagrams for ever, or warns of a wrong clock never or too often",
    )
    .also(&["MGP1-SEA-010"]);
    case.over_udp(|harness| {
        const HOURS_7: i64 = -25_200_000;
        // The distance from the edge of the window, which is far longer than any delay in sending.
        const MARGIN: i64 = 20_000;
        let node = harness.start_node(with_keys(&[0, 1]))?;
        let peer = harness.member("clock", &node)?;
        let window = parameters::default("sealWindow").cast_signed();
        let at = |offset: i64| {
            datagram_of(&format!("a datagram from {offset} ms after now"), move |text| {
                own_key(0).seal(text, wall_ms().saturating_add_signed(offset))
            })
        };
        // The node warns only if the source is not a member (MGP1-SEA-010).
        let other = harness.silent_peer("wrong-clock", node.address)?;
        let ping = other.message("PING", json!({"pingId": "late"})).to_string();
        let earlier_log = node.process().log_tail();
        let send_old_ping = || other.send_unsealed(&at(HOURS_7).1(ping.as_bytes()));
        send_old_ping();
        check_not_answered(
            harness,
            &peer,
            "MGP1-SEA-008",
            &[at(HOURS_7), at(-window - 1), at(window + MARGIN)],
        )?;
        for offset in [MARGIN - window, window - 1] {
            let answer =
                peer.read_until(|| answered(harness, &peer, &[at(offset)]), Option::is_some)?;
            let expected = format!("an answer to a datagram from {offset} ms after now");
            expect("MGP1-SEA-008", expected).some(answer, "none")?;
        }
        let is_logged = harness.wait_until(|| {
            // A busy node may drop datagrams of hosts that are not members (chapter 14).
            send_old_ping();
            let log = node.process().log_tail();
            Ok(mentions_seven_hours(log.strip_prefix(&earlier_log).unwrap_or(&log)))
        })?;
        let expected = "a warning with the difference of 25200 s after a datagram from 7 hours ago";
        expect("MGP1-SEA-010", expected).that(is_logged, node.process().log_tail())?;
        let lines = count_new_lines(harness, &node, mentions_seven_hours, send_old_ping)?;
        check_is_not_repeated("MGP1-SEA-010", &node, lines)
    })
}

/// Calls `send` repeatedly, and returns how many matching lines the node writes meanwhile.
fn count_new_lines(
    harness: &UdpHarness<'_>,
    node: &Node,
    is_match: fn(&str) -> bool,
    send: impl Fn(),
) -> Result<usize, CaseError> {
    let count =
        || node.process().log().unwrap_or_default().lines().filter(|it| is_match(it)).count();
    let (pacer, interval) = (harness.pacer(node)?, node.timing.gossip_interval);
    // An earlier warning may have several lines.
    pacer.wait(interval / 2)?;
    let before = count();
    for _ in 0..REPETITIONS {
        send();
        pacer.wait(interval / 4)?;
    }
    Ok(count().saturating_sub(before))
}

/// A few lines prove nothing, because a node may log other things, and the minute may be over.
fn check_is_not_repeated(requirement: &str, node: &Node, lines: usize) -> Result<(), CaseError> {
    let log = node.process().log_tail();
    expect(requirement, "at most one warning per minute").that(
        lines < REPETITIONS / 4,
        format!("{lines} more lines for {REPETITIONS} more datagrams; {log}"),
    )
}

/// MGP1-SEA-017 leaves the wording to the node, so any output counts as the warning.
fn plain_warning(id: &str, plain: Plain) -> Case {
    let case = declare(id, "accepts plain datagrams without a warning, or warns of each one");
    case.over_udp(move |harness| {
        let node = harness.start_node(NodeSettings { plain, ..with_keys(&[0]) })?;
        // This peer never becomes a member, so the node has nothing else to log.
        let peer = harness.silent_peer("plain-warning", node.address)?;
        let ping = || peer.message("PING", json!({"pingId": "plain"})).to_string().into_bytes();
        let send_plain = || peer.send_unsealed(&ping());
        let send_sealed = || peer.send_unsealed(&seal(&own_key(0), &ping()));
        let logs_any_datagram = count_new_lines(harness, &node, |_| true, send_sealed)? > 1;

        let before = node.process().log_tail();
        // A node may leave its first warning to a timer that runs once per minute.
        let limit = Duration::from_millis(MINUTE + node.timing.gossip_interval);
        let (started, step) = (Instant::now(), Duration::from_millis(100));
        while node.process().log_tail() == before && started.elapsed() < limit + 10 * step {
            harness.ensure_unblocked()?;
            send_plain();
            std::thread::sleep(step);
        }
        expect("MGP1-SEA-017", "a warning within a minute of accepting plain datagrams")
            .that(node.process().log_tail() != before, "no output")?;
        if logs_any_datagram {
            return Ok(());
        }
        let lines = count_new_lines(harness, &node, |_| true, send_plain)?;
        check_is_not_repeated("MGP1-SEA-017", &node, lines)
    })
}

/// MGP1-SEA-010 leaves the unit and the format of the time difference to the node.
fn mentions_seven_hours(log: &str) -> bool {
    let log = log.replace([',', '_'], "").to_lowercase();
    let begins_a_number = |at: usize| !log[..at].ends_with(|it: char| it.is_ascii_digit());
    let forms = ["7h", "7 h", "7.0h", "7.0 h", "7.00 h", "7:00:0", "420m", "420 m"];
    log.contains("25200")
        || forms.iter().any(|form| log.match_indices(form).any(|(at, _)| begins_a_number(at)))
}

/// Messages from a member, one of each type, have no effect if they are plain.
fn message_types() -> Case {
    let case = declare("MGP1-SEA-003/message-types", "accepts a plain message of some type");
    case.over_udp(|harness| {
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
        let is_member = peer.is_member()?;
        let expected = "a member that stays verified after a plain MEMBERSHIP message";
        expect("MGP1-SEA-003", expected).that(is_member, "an answer without heartbeats")?;
        let is_answer = |received: &&ReceivedDatagram| {
            received.get("data/prefix") == "abc"
                || received.kind() == "PONG"
                    && received
                        .get("data/pingId")
                        .as_str()
                        .is_some_and(|id| id.starts_with("plain-"))
        };
        let answer = peer.received_since(mark).iter().find(is_answer).cloned();
        expect("MGP1-SEA-003", "no answer to a plain message")
            .showing(&answer)
            .none(answer.as_ref(), |answer| format!("a {}", answer.kind()))?;
        expect("MGP1-SEA-003", "no entry of a plain message")
            .none(peer.read("plain-types")?, |entry| entry.to_string())?;
        // A plain answer makes no member.
        let newcomer = harness.silent_peer("plain-pong", node.address)?;
        newcomer.probe("PING", json!({}))?;
        let probe = newcomer.wait_since(0, ReceivedDatagram::is_probe);
        let probe = expect("MGP1-LIV-005", "a PING to a new sender after its PING")
            .some(probe, "no probe")?;
        let data = json!({"pingId": probe.get("data/pingId"), "metadata": {}});
        newcomer.send_unsealed(newcomer.message("PONG", data).to_string().as_bytes());
        let is_member = newcomer.is_member()?;
        expect("MGP1-SEA-003", "no member after a plain PONG").that(!is_member, "a member")
    })
}

/// All forged datagrams of chapter 12 are without effect, because they are plain.
fn forged_datagrams() -> Case {
    let case = declare(
        "MGP1-SEA-003/forged-datagrams",
        "answers a host without the key, or believes anything that it sends",
    )
    .at_level(Level::Flood);
    case.over_udp(relying_on_probe_types(|harness| {
        let attacked = AttackedNode::new(harness, shared_node(harness)?)?;
        let mark = attacked.watcher.mark();
        for (sender, _, message) in attacked.forged() {
            harness.in_any_order(|| sender.send_unsealed(&datagram(&message)));
        }
        let times = attacked.node.timing;
        harness.sleep_until(wall_ms() + times.failure_timeout + times.gossip_interval);
        let received = attacked.outsiders.iter().flat_map(|peer| peer.received_since(0)).next();

        let expected = "nothing sent to hosts that only plain datagrams come from or name";
        expect("MGP1-SEA-003", expected)
            .showing(&received)
            .none(received.as_ref(), |received| format!("a {}", received.kind()))?;
        let changes = |received: &ReceivedDatagram| received.entry("numbers").is_some();
        expect("MGP1-SEA-003", "no entry of a plain datagram")
            .that(!attacked.watcher.received_since(mark).iter().any(changes), "an entry")?;
        attacked.check_all_alive(harness, "plain datagrams")
    }))
}

fn flood() -> Case {
    let case = declare(
        "MGP1-SEA-006/flood",
        "loses members in a flood of datagrams with its key id and a wrong tag",
    )
    .also(&["MGP1-ERR-002"])
    .at_level(Level::Flood);
    case.over_udp(|harness| {
        const DATAGRAMS: usize = 20_000;
        let node = harness.start_node(with_keys(&[0, 1]))?;
        let (peer, other) = (harness.member("flood-1", &node)?, harness.member("flood-2", &node)?);
        let attacker = harness.silent_peer("attacker", node.address)?;
        let pacer = harness.member("flood-3", &node)?;
        let mut datagram = seal(&own_key(0), &vec![b'x'; 1_300]);
        for count in 0..DATAGRAMS {
            datagram[11..19].copy_from_slice(&count.to_be_bytes());
            harness.in_any_order(|| attacker.send_unsealed(&datagram));
            if count % 40 == 0 {
                // Wait for the node, because a full socket would drop the answers of the members.
                harness.in_any_order(|| pacer.probe("PING", json!({})))?;
                std::thread::sleep(Duration::from_millis(
                    node.timing.gossip_interval.min(600) / 25,
                ));
            }
            // A busy machine can make a member SUSPECT for a moment, whatever the node receives.
            let are_alive = || Ok(peer.sees_alive(&other)? && other.sees_alive(&peer)?);
            if count % 1_000 == 999 {
                let expected = "all members to stay ALIVE in a flood of datagrams with wrong tags";
                expect("MGP1-SEA-006", expected)
                    .that(harness.wait_until(are_alive)?, "an answer without one of them")?;
            }
        }
        let reply = attacker.received_since(0).into_iter().next();
        expect("MGP1-ERR-002", "nothing sent to the attacker")
            .showing(&reply)
            .none(reply.as_ref(), |reply| format!("a {}", reply.kind()))
    })
}

fn reflected_datagram() -> Case {
    let case =
        declare("MGP1-SEA-009/reflected-datagram", "answers its own probe when it is sent back")
            .also(&["MGP1-ENV-006"]);
    case.over_udp(|harness| {
        let peer = harness.member("mirror", &*shared_node(harness)?)?;
        let probe = peer.wait_since(peer.mark(), ReceivedDatagram::is_probe);
        let probe =
            expect("MGP1-DIS-001", "a GOSSIP with a `pingId` to a member").some(probe, "none")?;
        let mark = peer.mark();
        peer.send_unsealed(&probe.bytes);
        let answer = peer.probe("PING", json!({})).ok();
        expect("MGP1-SEA-009", "an answer to a sealed PING after the reflected datagram")
            .some(answer, "none")?;
        let id = probe.get("data/pingId");
        let pong = peer
            .received_since(mark)
            .into_iter()
            .find(|it| it.kind() == "PONG" && it.get("data/pingId") == id);
        expect("MGP1-ENV-006", "no answer to a probe of the node itself")
            .showing(&probe)
            .showing(&pong)
            .that(pong.is_none(), "a PONG")
    })
}

/// An attacker repeats recorded datagrams: at once and later, from the address of their sender and
/// from its own, and at a node that did not get them before.
fn replayed_datagrams() -> Case {
    let case = declare(
        "MGP1-SEA-009/replayed-datagrams",
        "lets a host without the key change or flood something by repeating datagrams",
    )
    .also(&["MGP1-STO-006", "MGP1-DIS-006"]);
    case.over_udp(|harness| {
        const KEYS: [&str; 2] = ["replayed", "replayed-deleted"];
        let (node, other_node) = (shared_node(harness)?, harness.start_node(with_keys(&[0, 1]))?);
        let peer = harness.member("replayed", &node)?;
        // At the other node, the sender of the datagrams and the attacker are not members.
        let sender = harness.silent_peer("sender", other_node.address)?;
        let attackers =
            [&node, &other_node].map(|node| harness.silent_peer("attacker", node.address));
        let [attacker, other_attacker] = attackers;
        let (attacker, other_attacker) = (attacker?, other_attacker?);

        let started = wall_ms();
        let entries = |value: u64| {
            KEYS.map(|key| (key.to_owned(), entry(json!(value), started + value, "replayed")))
                .into_iter()
                .collect::<Value>()
        };
        let recorded = |peer: &UdpPeer| {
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
        expect("MGP1-SEA-009", "an answer to the sealed PING when it first arrives")
            .some(peer.answer("replayed-ping").ok(), "none")?;
        // The replayed datagrams must not undo these later writes.
        let write = || {
            // The node ignores them if it handles the MEMBERSHIP message only just before.
            harness.join(&peer)?;
            peer.send_entries(json!({
                KEYS[0]: entry(json!(2), started + 2, "replayed"),
                KEYS[1]: tombstone(started + 2, "replayed"),
            }));
            peer.read(KEYS[0])
        };
        peer.read_until(write, |held| json!(held)["value"] == 2)?;
        let check = |when: &str| -> Result<(), CaseError> {
            harness.join(&peer)?;
            let (written, deleted) = (json!(peer.read(KEYS[0])?), json!(peer.read(KEYS[1])?));
            let expected = format!("no change of entries by datagrams that are repeated {when}");
            expect("MGP1-STO-006", expected).that(
                written["value"] == 2 && deleted["deleted"] == true,
                format!("{written}, {deleted}"),
            )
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
        // Each replay of the two probes earns its attacker two answers. The node also probes the
        // sender that the datagrams name.
        for (name, peer, most) in
            [("attacker", &attacker, 4), ("attacker", &other_attacker, 2), ("sender", &sender, 7)]
        {
            let received = peer.received_since(0);
            let is_small = |received: &ReceivedDatagram| matches!(received.kind(), "PING" | "PONG");
            let kinds: Vec<&str> = received.iter().map(ReceivedDatagram::kind).collect();
            let expected =
                format!("at most {most} PINGs and PONGs to the {name} of repeated datagrams");
            expect("MGP1-DIS-006", expected)
                .that(received.len() <= most && received.iter().all(is_small), kinds.join(", "))?;
        }
        Ok(())
    })
}

fn key_file() -> Case {
    let case = declare(
        "MGP1-SEA-011/key-file",
        "does not understand a key file with comments and empty lines",
    )
    .also(&["MGP1-SEA-001"]);
    case.over_udp(|harness| {
        let keys = format!(
            "# second key\r\n\r\n \t{} # new\n{}",
            key_line(1).trim().to_uppercase(),
            key_line(0).trim()
        );
        let key_file = Some(KeyFile::with_text(&keys));
        // The key file is the cause of a refusal only if the node starts with a simple key file.
        shared_node(harness)?;
        let node = harness.start_node(NodeSettings { key_file, ..NodeSettings::default() });
        let refusal = node.as_ref().err().filter(|error| matches!(error, CaseError::Suite(_)));
        let expected = "a node that starts with a key file that has comments, an empty line, CR LF, \
            leading spaces and tabs, upper-case hex digits and no final line feed";
        expect("MGP1-SEA-011", expected)
            .none(refusal, CaseError::to_string)?;
        let node = node?;
        let peer = harness.member("key-file", &node)?;
        peer.change(|behaviour| behaviour.key = Some(0));
        peer.probe("PING", json!({})).map(drop)
    })
}

/// Checks that the node exits at its start. A crash is not a refusal.
fn check_refused(
    harness: &UdpHarness<'_>,
    requirement: &str,
    what: &str,
    settings: NodeSettings,
) -> Result<(), CaseError> {
    let is_started = harness.is_started(settings)?;
    expect(requirement, format!("a program that exits at once with {what}"))
        .that(!is_started, "it started")
}

pub(super) fn nine_keys() -> String {
    (0..9).map(|byte| format!("{}\n", hex::encode([byte; 32]))).collect()
}

fn invalid_key_files() -> Case {
    let case = declare(
        "MGP1-SEA-012/invalid-key-files",
        "starts without its key file, or with an invalid one",
    );
    case.over_udp(|harness| {
        // An exit counts as a refusal only if the node starts with a valid key file.
        shared_node(harness)?;
        let key = key_line(0);
        // A node that may use plaintext is the most likely to continue without keys.
        let mode = |plain| if harness.has_placeholder("plain") { plain } else { Plain::Refuse };
        for (what, text, plain) in [
            ("a key file without keys", "# none\n", Plain::Accept),
            ("a key file with half a key", &key[..32], Plain::Refuse),
            ("a key file with an invalid line after a key", &format!("{key}key\n"), Plain::Refuse),
            ("a key file with a key twice", &key.repeat(2), Plain::Refuse),
            ("a key file with 9 keys", &nine_keys(), Plain::Refuse),
        ] {
            let key_file = Some(KeyFile::with_text(text));
            let settings = NodeSettings { key_file, plain: mode(plain), ..NodeSettings::default() };
            check_refused(harness, "MGP1-SEA-012", what, settings)?;
        }
        let settings = NodeSettings { plain: mode(Plain::Send), ..with_keys(&[0]) };
        settings.key_file.iter().for_each(KeyFile::delete);
        check_refused(harness, "MGP1-SEA-012", "a key file that is missing", settings)
    })
}

fn legacy() -> Case {
    let case = declare(
        "MGP1-SEA-018/legacy",
        "starts although it cannot receive version 0 with these settings",
    )
    .needs_profile("legacy");
    case.over_udp(|harness| {
        let settings = || NodeSettings { legacy: true, ..with_keys(&[0]) };
        harness.start_node(NodeSettings { plain: Plain::Accept, ..settings() })?;
        let what = "keys and version 0, but without plain datagrams";
        check_refused(harness, "MGP1-SEA-018", what, settings())
    })
}

fn plain() -> Case {
    let case = declare(
        "MGP1-SEA-003/plain",
        "does not send and accept what its setting for plain datagrams says",
    )
    .also(&["MGP1-SEA-001"]);
    case.over_udp(|harness| {
        for (plain, name) in [(Plain::Send, "send"), (Plain::Accept, "accept")] {
            let node = harness.start_node(NodeSettings { plain, ..with_keys(&[0, 1]) })?;
            let peer = harness.member(name, &node)?;
            let as_it_is = [datagram_of("a plain datagram", <[u8]>::to_vec)];
            let answer =
                peer.read_until(|| answered(harness, &peer, &as_it_is), Option::is_some)?;
            let expected = format!("an answer to a plain PING with `plain` = {name}");
            expect("MGP1-SEA-003", expected).some(answer, "none")?;
        }
        Ok(())
    })
}

/// A node with a key file, and two members that must stay ALIVE while the file changes.
pub(super) struct Rotation<'a> {
    harness: &'a UdpHarness<'a>,
    node: Arc<Node>,
    peers: [UdpPeer; 2],
}

impl<'a> Rotation<'a> {
    fn start(harness: &'a UdpHarness<'a>) -> Result<Self, CaseError> {
        Self::of(harness, &harness.start_node(with_keys(&[0]))?)
    }

    pub(super) fn of(harness: &'a UdpHarness<'a>, node: &Arc<Node>) -> Result<Self, CaseError> {
        let peers = [harness.member("rotation-1", node)?, harness.member("rotation-2", node)?];
        let rotation = Self { harness, node: Arc::clone(node), peers };
        rotation.seal_with(0);
        Ok(rotation)
    }

    fn seal_with(&self, key: u8) {
        self.peers.iter().for_each(|peer| peer.change(|behaviour| behaviour.key = Some(key)));
    }

    pub(super) fn change_keys(&self, text: &str) {
        self.harness.change_keys(&self.node, text);
    }

    /// Waits for a condition while members write all the time, and none may become SUSPECT.
    pub(super) fn wait(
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
                        return Err(CaseError::violated(
                            "MGP1-SEA-014",
                            expected,
                            "the process exited",
                        ));
                    }
                    Err(CaseError::Violated(failure)) if failure.requirement == "MGP1-LIV-001" => {
                        Some("no answer to datagrams with the key that it had")
                    }
                    Err(other) => return Err(other),
                };

            expect("MGP1-SEA-013", expected).none(actual, |actual| actual)?;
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
    pub(super) fn opens(&self, key: u8) -> Result<bool, CaseError> {
        let datagram = datagram_of("", move |text| seal(&own_key(key), text));
        answered(self.harness, &self.peers[0], &[datagram]).map(|answered| answered.is_some())
    }

    /// Makes the key file unusable, and checks that the node warns and keeps its keys.
    pub(super) fn check_warns(&self, state: &str, spoil: impl FnOnce()) -> Result<(), CaseError> {
        let log = || self.node.process().log_tail();
        // The lines about the new members must not pass for the warning.
        self.harness.pacer(&self.node)?.wait(2 * self.node.timing.gossip_interval)?;
        let before = log();
        spoil();
        let while_ = format!("the key file is {state}");
        let warns = self.wait(KEY_CHANGE, &while_, || Ok(log() != before))?;
        expect("MGP1-SEA-014", format!("a warning about a key file that is {state}"))
            .that(warns, "no output")
    }

    /// Checks that the node still follows its key file after an error.
    fn check_recovers(&self) -> Result<(), CaseError> {
        self.change_keys(&[0, 1].map(key_line).concat());
        let opens = self.wait(KEY_CHANGE, "the key file is corrected", || self.opens(1))?;
        let expected = "a node that uses a new key 5 s after its key file was corrected";
        expect("MGP1-SEA-013", expected).that(opens, "no answer to datagrams with that key")
    }

    pub(super) fn seals_with(&self, key: u8) -> Result<bool, CaseError> {
        let pong = self.peers[0].probe("PING", json!({}))?;
        Ok(pong.bytes.get(1..5) == Some(&own_key(key).id()[..]))
    }
}

fn key_rotation() -> Case {
    let case = declare("MGP1-SEA-013/key-rotation", "loses members while its keys change").also(&[
        "MGP1-SEA-001",
        "MGP1-SEA-002",
        "MGP1-SEA-005",
        "MGP1-SEA-016",
    ]);
    case.over_udp(|harness| {
        let rotation = Rotation::start(harness)?;
        rotation.change_keys(&[0, 1].map(key_line).concat());
        let opens = rotation.wait(KEY_CHANGE, "a key is added", || rotation.opens(1))?;
        let expected = "a node that opens datagrams with a key 5 s after it was added to the file";
        expect("MGP1-SEA-013", expected).that(opens, "no answer")?;
        rotation.change_keys(&[1, 0].map(key_line).concat());
        let seals =
            rotation.wait(KEY_CHANGE, "the first key changes", || rotation.seals_with(1))?;
        let expected = "a node that seals with the first key 5 s after the file changed";
        expect("MGP1-SEA-013", expected).that(seals, "another key id")?;
        rotation.seal_with(1);
        rotation.change_keys(&key_line(1));
        let is_removed = rotation
            .wait(KEY_CHANGE, "a key is removed", || rotation.opens(0).map(|opens| !opens))?;
        let expected = "no answer to datagrams with a key 5 s after it was removed from the file";
        expect("MGP1-SEA-005", expected).that(is_removed, "a PONG")?;
        let output = rotation.node.process().log_tail();
        expect("MGP1-SEA-016", "output of the node without its keys")
            .that(!output.contains(HIDDEN_KEY), "a key")
    })
}

fn unusable_key_file() -> Case {
    let case = declare(
        "MGP1-SEA-014/unusable-key-file",
        "loses its keys while its key file is half written, or ignores the corrected file",
    )
    .also(&["MGP1-SEA-013"]);
    case.over_udp(|harness| {
        // Far less than the second of MGP1-SEA-013, because a busy machine delays the next version.
        const LIFETIME: Duration = Duration::from_millis(300);
        let rotation = Rotation::start(harness)?;
        rotation.check_warns("half written", || {
            rotation.change_keys(&format!("{}{}", key_line(0), &key_line(1)[..40]));
        })?;
        // Each version of the file is valid, but the node must not use any, because no two reads
        // that are a second apart find the same text.
        let next_version = Cell::new(Instant::now());
        rotation.wait(KEY_CHANGE / 2, "the key file changes all the time", || {
            if Instant::now() >= next_version.get() {
                next_version.set(Instant::now() + LIFETIME);
                rotation.change_keys(&format!("{}# {}", key_line(UNKNOWN), rand::random::<u64>()));
            }
            Ok(false)
        })?;
        rotation.check_recovers()
    })
}

/// This case has a node of its own, because a node may limit the rate of its warnings.
fn missing_key_file() -> Case {
    let case = declare(
        "MGP1-SEA-014/missing-key-file",
        "loses its keys or stays silent while its key file is missing, or ignores the new file",
    )
    .also(&["MGP1-SEA-013"]);
    case.over_udp(|harness| {
        let rotation = Rotation::start(harness)?;
        rotation
            .check_warns("missing", || rotation.node.key_file.iter().for_each(KeyFile::delete))?;
        rotation.wait(KEY_CHANGE / 2, "the key file is missing", || Ok(false))?;
        rotation.check_recovers()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_difference_counts_in_any_common_format() {
        for log in ["-25,200,003 ms", "25200 s", "off by -7h0m0.002s", "PT7H", "7 hours", "7:00:00"]
        {
            assert!(mentions_seven_hours(log), "{log}");
        }
        for log in ["17:00:00 rejected a datagram: seal.time", "the clock is 17 hours off"] {
            assert!(!mentions_seven_hours(log), "{log}");
        }
    }
}
