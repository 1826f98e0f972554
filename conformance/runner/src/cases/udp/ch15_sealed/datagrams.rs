//! Which datagrams a node with keys sends and accepts, and what hosts without the key achieve.

use std::net::Ipv4Addr;
use std::ops::Range;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::cases::udp::shared::forgery::{AttackedNode, datagram};
use crate::cases::udp::shared::keys::{
    CustomPing, KEY_ID, NO_WARNING, UNKNOWN_KEY, note_talkative_node, ping_as, seal,
    send_and_find_answered, shared_node, with_keys,
};
use crate::cases::udp::shared::members::check_stayed_alive;
use crate::cases::{Case, Level, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::implementation::command::tail::LineCounter;
use crate::oracle::Plain;
use crate::oracle::frame::deflate;
use crate::oracle::sealed::own_key;
use crate::spec::message::{entry, tombstone, wall_ms};
use crate::spec::parameters;
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer, excused_if_members_get_pings};
use crate::verdict::CaseError;

/// The period of the warnings of MGP1-SEA-010 and MGP1-SEA-017, in milliseconds.
const MINUTE: u64 = 60_000;
/// How many more datagrams with the same problem follow a warning.
const REPETITIONS: usize = 20;
/// The length of a sealed datagram's header, and the bytes of the header that hold the salt.
const HEADER_LENGTH: usize = 21;
const SALT: Range<usize> = 11..HEADER_LENGTH;
/// The keys of the two entries in replayed datagrams.
const OVERWRITTEN: &str = "replayed";
const DELETED: &str = "replayed-deleted";

/// A member seals PINGs, and then flips a bit or changes the length. The node must answer none.
pub(super) fn changed_datagrams() -> Case {
    let case = declare(
        "MGP1-SEA-006/changed-datagrams",
        "accepts a datagram that was changed, cut or extended on its way",
    );
    case.over_udp(|harness| {
        let mut datagrams = Vec::new();
        // Every byte of the header, and some of the frame.
        for place in (0..HEADER_LENGTH).chain((HEADER_LENGTH..150).step_by(10)) {
            let what = format!("a datagram with another bit in byte {place}");
            datagrams.push(ping_as(&what, move |text| {
                let mut datagram = sealed(text);
                datagram[place] ^= 1 << (place % 8);
                datagram
            }));
        }
        // The key id ends after 5 bytes and the header after 21. Header and tag together have 37.
        for length in [1, 5, 20, 21, 36, 37, 38, 100] {
            let what = format!("the first {length} bytes of a datagram");
            datagrams.push(ping_as(&what, move |text| sealed(text)[..length].to_vec()));
        }
        datagrams.extend([
            ping_as("a datagram with another last bit", |text| {
                let mut datagram = sealed(text);
                *datagram.last_mut().expect("it has a tag") ^= 1;
                datagram
            }),
            ping_as("a datagram without its last byte", |text| {
                let datagram = sealed(text);
                datagram[..datagram.len() - 1].to_vec()
            }),
            ping_as("a datagram with an additional byte", |text| [sealed(text), vec![0]].concat()),
        ]);

        check_rejected(harness, "MGP1-SEA-006", &datagrams)
    })
}

/// A member seals PINGs with a key that the node lacks. The node must answer none.
pub(super) fn unknown_key() -> Case {
    let case =
        declare("MGP1-SEA-005/other-keys", "accepts a datagram that is sealed with another key");
    case.over_udp(|harness| {
        let datagrams = [
            ping_as("a datagram that is sealed with an unknown key", |text| {
                seal(UNKNOWN_KEY, text)
            }),
            ping_as("a datagram with the id of a known key that is sealed with another", |text| {
                let mut datagram = seal(UNKNOWN_KEY, text);
                datagram[KEY_ID].copy_from_slice(&own_key(0).id());
                datagram
            }),
        ];
        check_rejected(harness, "MGP1-SEA-005", &datagrams)
    })
}

/// A member seals a PING with the right key but another frame's salt. The node must not answer.
pub(super) fn one_header() -> Case {
    let case = declare(
        "MGP1-SEA-007/one-header-for-two-frames",
        "accepts datagrams of a node that uses a key and nonce twice",
    );
    case.over_udp(|harness| {
        let second = ping_as("a datagram with the time and salt of another frame", |text| {
            let key = own_key(0);
            let now = wall_ms();
            let first = key.seal(b"{}", now);
            key.seal_with_salt(text, now, first[SALT].try_into().expect("10 bytes"))
        });
        check_rejected(harness, "MGP1-SEA-007", &[second])
    })
}

/// A member sends PINGs in invalid frames with valid seals. The node must answer none.
pub(super) fn invalid_frames() -> Case {
    let case = declare(
        "MGP1-SEA-009/invalid-frames",
        "trusts what is sealed: a text that inflates to megabytes, invalid JSON, a second seal",
    );
    case.over_udp(|harness| {
        let datagrams = [
            ping_as("a sealed text that inflates to 1 MB", |text| {
                let padding = vec![b' '; 1_000_000];
                sealed(&deflate(&[text, &padding].concat(), 9))
            }),
            ping_as("sealed invalid JSON", |text| sealed(&text[..text.len() - 1])),
            ping_as("a sealed datagram in a sealed datagram", |text| sealed(&sealed(text))),
            ping_as("a sealed frame of an unknown kind", |text| sealed(&[b"\n", text].concat())),
        ];
        check_rejected(harness, "MGP1-SEA-009", &datagrams)
    })
}

/// Fails under the requirement `id` if the shared node answers one of these PINGs from a member.
fn check_rejected(
    harness: &UdpHarness<'_>,
    id: &str,
    pings: &[CustomPing],
) -> Result<(), CaseError> {
    let peer = harness.join_member("sealed", &*shared_node(harness)?)?;
    check_not_answered(harness, &peer, id, pings)
}

fn check_not_answered(
    harness: &UdpHarness<'_>,
    peer: &UdpPeer,
    requirement: &str,
    datagrams: &[CustomPing],
) -> Result<(), CaseError> {
    let (what, datagram) = send_and_find_answered(harness, peer, datagrams)?.unzip();
    expect(requirement, format!("no answer to {}", what.unwrap_or_default()))
        .showing(&datagram)
        .that(datagram.is_none(), "a PONG")
}

/// Seals a frame correctly, with the node's first key.
fn sealed(frame: &[u8]) -> Vec<u8> {
    seal(0, frame)
}

/// A member seals PINGs with times outside and inside `sealWindow`. The node must answer only the
/// PINGs inside. Non-members send PINGs from seven hours ago, and the node must warn of the time
/// difference, but not again for each PING or source.
pub(super) fn time_window() -> Case {
    let case = declare(
        "MGP1-SEA-008/time-window",
        "accepts old datagrams for ever, or warns of a wrong clock never, or for each datagram or source",
    )
    .also(&["MGP1-SEA-010"]);
    case.over_udp(|harness| {
        // Slightly more, so that a coarse clock does not make the difference 6 h 59 min.
        const SEVEN_HOURS_AGO: i64 = -25_200_200;
        // How far the node's clock may lag because it advances in steps. Vectors check the exact edges.
        const CLOCK_STEP: i64 = 1_000;
        // The distance from the edge of the window, which is far longer than any delay in sending.
        const MARGIN: i64 = 20_000;
        let node = harness.start_node(with_keys(&[0, 1]))?;
        let peer = harness.join_member("clock", &node)?;
        let window = parameters::default("sealWindow").cast_signed();
        // The node warns only if the source is not a member (MGP1-SEA-010).
        let other = harness.silent_peer("wrong-clock", node.address)?;
        let ping = other.build_message("PING", json!({"pingId": "late"})).to_string();
        let warnings = node.count_lines(mentions_seven_hours);
        let send_old_ping = || other.send_raw(&sealed_at(SEVEN_HOURS_AGO, ping.as_bytes()));

        send_old_ping();
        let outside_window =
            [SEVEN_HOURS_AGO, -window - CLOCK_STEP, window + MARGIN].map(ping_sealed_at);
        check_not_answered(harness, &peer, "MGP1-SEA-008", &outside_window)?;

        for offset in [MARGIN - window, window - CLOCK_STEP] {
            let send = || send_and_find_answered(harness, &peer, &[ping_sealed_at(offset)]);
            let answer = peer.poll_until(send, Option::is_some)?;
            let expected = format!("an answer to a datagram from {offset} ms after now");
            expect("MGP1-SEA-008", expected).some(answer, "none")?;
        }

        let is_logged = harness.wait_until(|| {
            // A busy node may drop datagrams of hosts that are not members (docs/results.md).
            send_old_ping();
            Ok(warnings.count() > 0)
        })?;
        let expected = "a warning with the difference of 25200 s after a datagram from 7 hours ago";
        expect("MGP1-SEA-010", expected)
            .that(is_logged, format!("{NO_WARNING}; {}", node.process().log_tail()))?;

        let source = |number| {
            let host = Ipv4Addr::new(127, 0, 0, number).into();
            // On a system with one loopback address, only the ports differ.
            (harness.peer_on(host, "wrong-clock", node.address))
                .or_else(|_| harness.peer("wrong-clock", node.address))
        };
        let sources = (2..12).map(source).collect::<Result<Vec<_>, _>>()?;
        let repeated = count_new_lines(harness, &node, &warnings, |number| {
            sources[number % sources.len()].send_raw(&sealed_at(SEVEN_HOURS_AGO, ping.as_bytes()));
        })?;
        check_is_not_repeated("MGP1-SEA-010", &node, repeated, 0)
    })
}

/// Seals a frame with a time that is `offset` milliseconds after now.
fn sealed_at(offset: i64, frame: &[u8]) -> Vec<u8> {
    own_key(0).seal(frame, wall_ms().saturating_add_signed(offset))
}

fn ping_sealed_at(offset: i64) -> CustomPing {
    ping_as(&format!("a datagram from {offset} ms after now"), move |text| sealed_at(offset, text))
}

/// MGP1-SEA-010 leaves the unit and the format of the time difference to the node.
fn mentions_seven_hours(log: &str) -> bool {
    let log = log.replace([',', '_'], "").to_lowercase();
    let begins_a_number = |at: usize| !log[..at].ends_with(|it: char| it.is_ascii_digit());
    let forms = ["7h", "7 h", "7.0h", "7.0 h", "7.00 h", "7:00:0", "420m", "420 m", "25201"];
    log.contains("25200")
        || forms.iter().any(|form| log.match_indices(form).any(|(at, _)| begins_a_number(at)))
}

/// A peer keeps sending plain PINGs to a node that has keys but accepts plaintext. The node must
/// warn within a minute, but not of each PING. MGP1-SEA-017 leaves the wording to the node, so any
/// output counts.
pub(super) fn plain_warning(id: &str, plain: Plain) -> Case {
    let case = declare(id, "accepts plain datagrams without a warning, or warns of each one");
    case.over_udp(move |harness| {
        let node = harness.start_node(NodeSettings { plain, ..with_keys(&[0]) })?;
        // This peer never becomes a member, so the node has nothing else to log.
        let peer = harness.silent_peer("plain-warning", node.address)?;
        let ping =
            || peer.build_message("PING", json!({"pingId": "plain"})).to_string().into_bytes();
        let send_plain = || peer.send_raw(&ping());
        let send_sealed = || peer.send_raw(&sealed(&ping()));
        let began = Instant::now();
        let lines = node.count_lines(|_| true);
        let writes_within = |limit: Duration, send: &dyn Fn()| {
            let (before, started) = (lines.count(), Instant::now());
            while lines.count() == before && started.elapsed() < limit {
                harness.ensure_unblocked()?;
                send();
                std::thread::sleep(Duration::from_millis(100));
            }
            Ok::<_, CaseError>(lines.count() > before)
        };

        // Lines about the start, or about a new sender, must not pass for the warning.
        count_new_lines(harness, &node, &lines, |_| send_sealed())?;
        // A node may leave its first warning to a timer that runs once per minute.
        let limit = Duration::from_millis(MINUTE + node.timing.gossip_interval + 1_000);
        expect("MGP1-SEA-017", "a warning within a minute of accepting plain datagrams")
            .that(writes_within(limit, &send_plain)?, NO_WARNING)?;

        let unrelated = count_new_lines(harness, &node, &lines, |_| send_sealed())?;
        // A periodic line would come again within the time that the node has been running. After a
        // minute, however, the next line can be the next required warning.
        if writes_within(began.elapsed().min(Duration::from_secs(5)), &send_sealed)? {
            note_talkative_node("plain datagrams (MGP1-SEA-017)");
        }
        let repeated = count_new_lines(harness, &node, &lines, |_| send_plain())?;
        check_is_not_repeated("MGP1-SEA-017", &node, repeated, unrelated)
    })
}

/// Calls `send` [`REPETITIONS`] times in five `gossipInterval`s, and counts the lines in that time.
fn count_new_lines(
    harness: &UdpHarness<'_>,
    node: &Node,
    lines: &LineCounter,
    send: impl Fn(usize),
) -> Result<usize, CaseError> {
    let pacer = harness.pacer(node)?;
    let interval = node.timing.gossip_interval;
    // An earlier warning may have several lines.
    pacer.wait(interval / 2)?;
    let before = lines.count();
    for number in 0..REPETITIONS {
        send(number);
        pacer.wait(interval / 4)?;
    }
    Ok(lines.count() - before)
}

/// Compares the `lines` after datagrams that have a problem with the `unrelated` lines after as many
/// good datagrams. A few more lines prove nothing, because logs vary, and the minute may be over.
fn check_is_not_repeated(
    requirement: &str,
    node: &Node,
    lines: usize,
    unrelated: usize,
) -> Result<(), CaseError> {
    let log = node.process().log_tail();
    let actual = format!("{lines} more lines for {REPETITIONS} more datagrams; {log}");
    expect(requirement, "no new warning for each datagram or source")
        .that(lines < 2 * unrelated + REPETITIONS / 4, actual)
}

/// Messages from a member, one of each type, have no effect if they are plain.
pub(super) fn message_types() -> Case {
    let case = declare("MGP1-SEA-003/message-types", "accepts a plain message of some type");
    case.over_udp(|harness| {
        let node = shared_node(harness)?;
        let peer = harness.join_member("plain-types", &node)?;
        let seen = peer.received_count();
        let entries = json!({"plain-types": entry(json!(1), wall_ms(), "plain-types")});
        let send_plain =
            |kind, data| peer.send_raw(peer.build_message(kind, data).to_string().as_bytes());

        for (kind, data) in [
            ("PING", json!({"pingId": "plain-ping"})),
            ("GOSSIP", json!({"pingId": "plain-gossip", "localData": entries})),
            ("SYNC", json!({"prefix": "abc", "digests": {}})),
            ("SYNC", json!({"prefix": "", "localData": entries})),
        ] {
            send_plain(kind, data);
        }
        // An answer would verify the member again, and so hide the effect of this message.
        peer.stop_answering();
        send_plain("MEMBERSHIP", json!({}));
        let is_member = peer.ask_if_member()?;
        peer.start_answering();

        let expected = "a member that stays verified after a plain MEMBERSHIP message";
        expect("MGP1-SEA-003", expected).that(is_member, "an answer without heartbeats")?;
        let is_answer = |received: &&ReceivedDatagram| {
            let ping_id = received.get("data/pingId").as_str().unwrap_or_default();
            received.get("data/prefix") == "abc"
                || received.kind() == "PONG" && ping_id.starts_with("plain-")
        };
        let answer = peer.received_since(seen).iter().find(is_answer).cloned();
        expect("MGP1-SEA-003", "no answer to a plain message")
            .showing(&answer)
            .none(answer.as_ref(), |answer| format!("a {}", answer.kind()))?;
        expect("MGP1-SEA-003", "no entry of a plain message")
            .none(peer.fetch_entry("plain-types")?, |entry| entry.to_string())?;
        check_plain_pong_is_ignored(harness, &node)
    })
}

fn check_plain_pong_is_ignored(harness: &UdpHarness<'_>, node: &Node) -> Result<(), CaseError> {
    let newcomer = harness.silent_peer("plain-pong", node.address)?;
    newcomer.ping_and_wait()?;
    let probe = newcomer.wait_for(ReceivedDatagram::is_probe);
    let probe =
        expect("MGP1-LIV-005", "a PING to a new sender after its PING").some(probe, "no probe")?;

    let data = json!({"pingId": probe.get("data/pingId"), "metadata": {}});
    newcomer.send_raw(newcomer.build_message("PONG", data).to_string().as_bytes());
    let is_member = newcomer.ask_if_member()?;
    expect("MGP1-SEA-003", "no member after a plain PONG").that(!is_member, "a member")
}

/// Sends the forgeries of `shared/forgery.rs` in plaintext, so they must have no effect.
pub(super) fn forged_datagrams() -> Case {
    let case = declare(
        "MGP1-SEA-003/forged-datagrams",
        "answers a host without the key, or loses members because of its datagrams",
    )
    .at_level(Level::Flood);
    case.over_udp(excused_if_members_get_pings(|harness| {
        let attacked = AttackedNode::new(harness, shared_node(harness)?)?;

        for (sender, _, message) in attacked.forged() {
            harness.in_any_order(|| sender.send_raw(&datagram(&message)));
        }
        let timing = attacked.node.timing;
        harness.sleep_ms(timing.failure_timeout + timing.gossip_interval);
        let received = attacked.outsiders.iter().flat_map(|peer| peer.all_received()).next();

        let expected = "nothing sent to hosts that only plain datagrams come from or name";
        expect("MGP1-SEA-003", expected)
            .showing(&received)
            .none(received.as_ref(), |received| format!("a {}", received.kind()))?;
        attacked.check_all_alive(harness, "plain datagrams")
    }))
}

/// A non-member floods the node with datagrams that have the node's key id and a wrong tag. The
/// node must keep its members ALIVE, and send nothing back.
pub(super) fn flood() -> Case {
    let case = declare(
        "MGP1-SEA-006/flood",
        "loses members in a flood of datagrams with its key id and a wrong tag",
    )
    .also(&["MGP1-ERR-002"])
    .at_level(Level::Flood);
    case.over_udp(excused_if_members_get_pings(|harness| {
        const DATAGRAMS: usize = 20_000;
        let node = harness.start_node(with_keys(&[0, 1]))?;
        let members = harness.join_members(&["flood-1", "flood-2"], &node)?;
        let attacker = harness.silent_peer("attacker", node.address)?;
        let pacer = harness.join_member("flood-3", &node)?;
        let mut datagram = sealed(&vec![b'x'; 1_300]);
        let pause = Duration::from_millis(node.timing.gossip_interval.min(600) / 25);

        for count in 0..DATAGRAMS {
            // A changed salt makes each datagram different, and its tag wrong.
            datagram[SALT][..8].copy_from_slice(&count.to_be_bytes());
            harness.in_any_order(|| attacker.send_raw(&datagram));
            if count % 40 == 0 {
                // Wait for the node, because a full socket would drop the answers of the members.
                harness.in_any_order(|| pacer.ping_and_wait())?;
                std::thread::sleep(pause);
            }
            if count % 1_000 == 999 {
                let after = "a flood of datagrams with wrong tags";
                check_stayed_alive(harness, "MGP1-SEA-006", &pacer, &members, after)?;
            }
        }

        let reply = attacker.all_received().into_iter().next();
        expect("MGP1-ERR-002", "nothing sent to the attacker")
            .showing(&reply)
            .none(reply.as_ref(), |reply| format!("a {}", reply.kind()))
    }))
}

/// A member sends the node's own sealed probe back unchanged. The node must not answer that probe.
pub(super) fn reflected_datagram() -> Case {
    let case =
        declare("MGP1-SEA-009/reflected-datagram", "answers its own probe when it is sent back")
            .also(&["MGP1-ENV-006"]);
    case.over_udp(|harness| {
        let peer = harness.join_member("mirror", &*shared_node(harness)?)?;
        let probe = peer.wait_for_next(ReceivedDatagram::is_probe);
        let probe =
            expect("MGP1-DIS-001", "a GOSSIP with a `pingId` to a member").some(probe, "none")?;
        let seen = peer.received_count();

        peer.send_raw(&probe.bytes);
        let answer = peer.ping_and_wait().ok();
        expect("MGP1-SEA-009", "an answer to a sealed PING after the reflected datagram")
            .some(answer, "none")?;

        let id = probe.get("data/pingId");
        let is_answer = |it: &ReceivedDatagram| it.kind() == "PONG" && it.get("data/pingId") == id;
        let pong = peer.received_since(seen).into_iter().find(is_answer);
        expect("MGP1-ENV-006", "no answer to a probe of the node itself")
            .showing(&probe)
            .showing(&pong)
            .that(pong.is_none(), "a PONG")
    })
}

/// An attacker replays recorded datagrams: at once and later, from their sender's address and from
/// its own, and at a node that did not get them before. Later writes must remain, and non-members
/// must get only a few PINGs and PONGs.
pub(super) fn replayed_datagrams() -> Case {
    let case = declare(
        "MGP1-SEA-009/replayed-datagrams",
        "lets a host without the key change entries or flood a host by repeating datagrams",
    )
    .also(&["MGP1-STO-006", "MGP1-DIS-006"]);
    case.over_udp(|harness| {
        let node = shared_node(harness)?;
        let other_node = harness.start_node(with_keys(&[0, 1]))?;
        let peer = harness.join_member("replayed", &node)?;
        // At the other node, the sender of the datagrams and the attacker are not members.
        let sender = harness.silent_peer("sender", other_node.address)?;
        let attacker = harness.silent_peer("attacker", node.address);
        let other_attacker = harness.silent_peer("attacker", other_node.address);
        let [attacker, other_attacker] = [attacker?, other_attacker?];

        let started = wall_ms();
        let datagrams = sealed_messages_of_each_type(&peer, started + 1);
        datagrams.iter().for_each(|datagram| peer.send_raw(datagram));
        expect("MGP1-SEA-009", "an answer to the sealed PING when it first arrives")
            .some(peer.wait_for_answer("replayed-ping").ok(), "none")?;
        write_later(harness, &peer, started + 2)?;

        for when in ["at once", "later"] {
            for source in [&peer, &attacker] {
                datagrams.iter().for_each(|datagram| source.send_raw(datagram));
                harness.join(&peer)?;
                check_later_writes_remain(&peer, when)?;
            }
            harness.sleep_ms(2 * node.timing.gossip_interval);
        }
        for datagram in sealed_messages_of_each_type(&sender, started + 1) {
            other_attacker.send_raw(&datagram);
        }
        harness.sleep_ms(4 * node.timing.gossip_interval);

        // Each replay of the two probes earns its attacker two answers. The node also probes the
        // sender that the datagrams name.
        check_received_at_most(4, &attacker, "attacker")?;
        check_received_at_most(2, &other_attacker, "attacker")?;
        check_received_at_most(7, &sender, "sender")
    })
}

fn sealed_messages_of_each_type(peer: &UdpPeer, written: u64) -> [Vec<u8>; 7] {
    let original = entry(json!(1), written, "replayed");
    let entries = json!({OVERWRITTEN: original, DELETED: original});
    [
        ("PING", json!({"pingId": "replayed-ping"})),
        ("GOSSIP", json!({"pingId": "replayed-gossip", "localData": entries})),
        ("GOSSIP", json!({"localData": entries})),
        ("PONG", json!({"pingId": "replayed-pong", "metadata": {}, "heartbeats": {}})),
        ("SYNC", json!({"prefix": "", "localData": entries})),
        ("SYNC", json!({"prefix": "", "digests": {}})),
        ("MEMBERSHIP", json!({})),
    ]
    .map(|(kind, data)| sealed(peer.build_message(kind, data).to_string().as_bytes()))
}

/// Makes the later writes, which the replayed datagrams must not undo.
fn write_later(harness: &UdpHarness<'_>, peer: &UdpPeer, written: u64) -> Result<(), CaseError> {
    let write = || {
        // The node ignores the writes if it handles the MEMBERSHIP message only just before.
        harness.join(peer)?;
        let newer = entry(json!(2), written, "replayed");
        peer.send_entries(json!({OVERWRITTEN: newer, DELETED: tombstone(written, "replayed")}));
        peer.fetch_entry(OVERWRITTEN)
    };
    peer.poll_until(write, |held| json!(held)["value"] == 2).map(drop)
}

fn check_later_writes_remain(peer: &UdpPeer, when: &str) -> Result<(), CaseError> {
    let written = json!(peer.fetch_entry(OVERWRITTEN)?);
    let deleted = json!(peer.fetch_entry(DELETED)?);
    let expected = format!("no change of entries by datagrams that are repeated {when}");
    expect("MGP1-STO-006", expected)
        .that(written["value"] == 2 && deleted["deleted"] == true, format!("{written}, {deleted}"))
}

fn check_received_at_most(most: usize, peer: &UdpPeer, name: &str) -> Result<(), CaseError> {
    let received = peer.all_received();
    let is_small = |received: &ReceivedDatagram| matches!(received.kind(), "PING" | "PONG");
    let kinds: Vec<&str> = received.iter().map(ReceivedDatagram::kind).collect();
    let expected = format!("at most {most} PINGs and PONGs to the {name} of repeated datagrams");
    expect("MGP1-DIS-006", expected)
        .that(received.len() <= most && received.iter().all(is_small), kinds.join(", "))
}

/// With `plain` set to `send` or `accept`, a node with keys must answer a plain PING. The traffic
/// checker checks whether the node seals its own datagrams.
pub(super) fn plain() -> Case {
    let case = declare(
        "MGP1-SEA-003/plain",
        "does not send and accept what its setting for plain datagrams says",
    )
    .also(&["MGP1-SEA-001"]);
    case.over_udp(|harness| {
        for (plain, name) in [(Plain::Send, "send"), (Plain::Accept, "accept")] {
            let node = harness.start_node(NodeSettings { plain, ..with_keys(&[0, 1]) })?;
            let peer = harness.join_member(name, &node)?;
            let pings = [ping_as("a plain datagram", |text| text.to_vec())];
            let send = || send_and_find_answered(harness, &peer, &pings);
            let answer = peer.poll_until(send, Option::is_some)?;
            let expected = format!("an answer to a plain PING with `plain` = {name}");
            expect("MGP1-SEA-003", expected).some(answer, "none")?;
        }
        Ok(())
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
