//! Which datagrams a node with keys sends and accepts, and what hosts without the key achieve.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::cases::udp::shared::forgery::{AttackedNode, datagram};
use crate::cases::udp::shared::keys::{
    Change, UNKNOWN_KEY, answered, datagram_of, seal, shared_node, with_keys,
};
use crate::cases::{Case, Level, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::Plain;
use crate::oracle::frame::deflate;
use crate::oracle::sealed::own_key;
use crate::spec::message::{entry, tombstone, wall_ms};
use crate::spec::parameters;
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer, relying_on_probe_types};
use crate::verdict::CaseError;

/// The period of the warnings of MGP1-SEA-010 and MGP1-SEA-017, in milliseconds.
const MINUTE: u64 = 60_000;
/// How many more datagrams with the same problem follow a warning.
const REPETITIONS: usize = 20;

/// Fails if the node answers a PING in one of these datagrams.
fn check_rejected(
    harness: &UdpHarness<'_>,
    requirement: &str,
    datagrams: &[(String, Change)],
) -> Result<(), CaseError> {
    let peer = harness.join_member("sealed", &*shared_node(harness)?)?;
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

pub(super) fn changed_datagrams() -> Case {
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

pub(super) fn unknown_key() -> Case {
    let case =
        declare("MGP1-SEA-005/other-keys", "accepts a datagram that is sealed with another key");
    case.over_udp(|harness| {
        let datagrams = [
            datagram_of("a datagram that is sealed with an unknown key", |text| {
                seal(&own_key(UNKNOWN_KEY), text)
            }),
            datagram_of(
                "a datagram with the id of a known key that is sealed with another",
                |text| {
                    let mut datagram = seal(&own_key(UNKNOWN_KEY), text);
                    datagram[1..5].copy_from_slice(&own_key(0).id());
                    datagram
                },
            ),
        ];
        check_rejected(harness, "MGP1-SEA-005", &datagrams)
    })
}

pub(super) fn one_header() -> Case {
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

pub(super) fn invalid_frames() -> Case {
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

pub(super) fn time_window() -> Case {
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
        let peer = harness.join_member("clock", &node)?;
        let window = parameters::default("sealWindow").cast_signed();
        let at = |offset: i64| {
            datagram_of(&format!("a datagram from {offset} ms after now"), move |text| {
                own_key(0).seal(text, wall_ms().saturating_add_signed(offset))
            })
        };
        // The node warns only if the source is not a member (MGP1-SEA-010).
        let other = harness.silent_peer("wrong-clock", node.address)?;
        let ping = other.build_message("PING", json!({"pingId": "late"})).to_string();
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
                peer.poll_until(|| answered(harness, &peer, &[at(offset)]), Option::is_some)?;
            let expected = format!("an answer to a datagram from {offset} ms after now");
            expect("MGP1-SEA-008", expected).some(answer, "none")?;
        }
        let is_logged = harness.wait_until(|| {
            // A busy node may drop datagrams of hosts that are not members (docs/results.md).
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
pub(super) fn plain_warning(id: &str, plain: Plain) -> Case {
    let case = declare(id, "accepts plain datagrams without a warning, or warns of each one");
    case.over_udp(move |harness| {
        let node = harness.start_node(NodeSettings { plain, ..with_keys(&[0]) })?;
        // This peer never becomes a member, so the node has nothing else to log.
        let peer = harness.silent_peer("plain-warning", node.address)?;
        let ping =
            || peer.build_message("PING", json!({"pingId": "plain"})).to_string().into_bytes();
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
pub(super) fn message_types() -> Case {
    let case = declare("MGP1-SEA-003/message-types", "accepts a plain message of some type");
    case.over_udp(|harness| {
        let node = shared_node(harness)?;
        let peer = harness.join_member("plain-types", &node)?;
        let seen = peer.received_count();
        let entries = json!({"plain-types": entry(json!(1), wall_ms(), "plain-types")});
        for (kind, data) in [
            ("PING", json!({"pingId": "plain-ping"})),
            ("GOSSIP", json!({"pingId": "plain-gossip", "localData": entries})),
            ("SYNC", json!({"prefix": "abc", "digests": {}})),
            ("SYNC", json!({"prefix": "", "localData": entries})),
            ("MEMBERSHIP", json!({})),
        ] {
            peer.send_unsealed(peer.build_message(kind, data).to_string().as_bytes());
        }
        let is_member = peer.ask_if_member()?;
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
        let answer = peer.received_since(seen).iter().find(is_answer).cloned();
        expect("MGP1-SEA-003", "no answer to a plain message")
            .showing(&answer)
            .none(answer.as_ref(), |answer| format!("a {}", answer.kind()))?;
        expect("MGP1-SEA-003", "no entry of a plain message")
            .none(peer.fetch_entry("plain-types")?, |entry| entry.to_string())?;
        // A plain answer makes no member.
        let newcomer = harness.silent_peer("plain-pong", node.address)?;
        newcomer.ping_and_wait()?;
        let probe = newcomer.wait_for(ReceivedDatagram::is_probe);
        let probe = expect("MGP1-LIV-005", "a PING to a new sender after its PING")
            .some(probe, "no probe")?;
        let data = json!({"pingId": probe.get("data/pingId"), "metadata": {}});
        newcomer.send_unsealed(newcomer.build_message("PONG", data).to_string().as_bytes());
        let is_member = newcomer.ask_if_member()?;
        expect("MGP1-SEA-003", "no member after a plain PONG").that(!is_member, "a member")
    })
}

/// All forged datagrams of chapter 12 are without effect, because they are plain.
pub(super) fn forged_datagrams() -> Case {
    let case = declare(
        "MGP1-SEA-003/forged-datagrams",
        "answers a host without the key, or believes anything that it sends",
    )
    .at_level(Level::Flood);
    case.over_udp(relying_on_probe_types(|harness| {
        let attacked = AttackedNode::new(harness, shared_node(harness)?)?;
        let seen = attacked.watcher.received_count();
        for (sender, _, message) in attacked.forged() {
            harness.in_any_order(|| sender.send_unsealed(&datagram(&message)));
        }
        let times = attacked.node.timing;
        harness.sleep_ms(times.failure_timeout + times.gossip_interval);
        let received = attacked.outsiders.iter().flat_map(|peer| peer.all_received()).next();

        let expected = "nothing sent to hosts that only plain datagrams come from or name";
        expect("MGP1-SEA-003", expected)
            .showing(&received)
            .none(received.as_ref(), |received| format!("a {}", received.kind()))?;
        let changes = |received: &ReceivedDatagram| received.entry("numbers").is_some();
        expect("MGP1-SEA-003", "no entry of a plain datagram")
            .that(!attacked.watcher.received_since(seen).iter().any(changes), "an entry")?;
        attacked.check_all_alive(harness, "plain datagrams")
    }))
}

pub(super) fn flood() -> Case {
    let case = declare(
        "MGP1-SEA-006/flood",
        "loses members in a flood of datagrams with its key id and a wrong tag",
    )
    .also(&["MGP1-ERR-002"])
    .at_level(Level::Flood);
    case.over_udp(|harness| {
        const DATAGRAMS: usize = 20_000;
        let node = harness.start_node(with_keys(&[0, 1]))?;
        let (peer, other) =
            (harness.join_member("flood-1", &node)?, harness.join_member("flood-2", &node)?);
        let attacker = harness.silent_peer("attacker", node.address)?;
        let pacer = harness.join_member("flood-3", &node)?;
        let mut datagram = seal(&own_key(0), &vec![b'x'; 1_300]);
        for count in 0..DATAGRAMS {
            datagram[11..19].copy_from_slice(&count.to_be_bytes());
            harness.in_any_order(|| attacker.send_unsealed(&datagram));
            if count % 40 == 0 {
                // Wait for the node, because a full socket would drop the answers of the members.
                harness.in_any_order(|| pacer.ping_and_wait())?;
                std::thread::sleep(Duration::from_millis(
                    node.timing.gossip_interval.min(600) / 25,
                ));
            }
            // A busy machine can make a member SUSPECT for a moment, whatever the node receives.
            let are_alive = || Ok(peer.ask_if_alive(&other)? && other.ask_if_alive(&peer)?);
            if count % 1_000 == 999 {
                let expected = "all members to stay ALIVE in a flood of datagrams with wrong tags";
                expect("MGP1-SEA-006", expected)
                    .that(harness.wait_until(are_alive)?, "an answer without one of them")?;
            }
        }
        let reply = attacker.all_received().into_iter().next();
        expect("MGP1-ERR-002", "nothing sent to the attacker")
            .showing(&reply)
            .none(reply.as_ref(), |reply| format!("a {}", reply.kind()))
    })
}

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
        peer.send_unsealed(&probe.bytes);
        let answer = peer.ping_and_wait().ok();
        expect("MGP1-SEA-009", "an answer to a sealed PING after the reflected datagram")
            .some(answer, "none")?;
        let id = probe.get("data/pingId");
        let pong = peer
            .received_since(seen)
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
pub(super) fn replayed_datagrams() -> Case {
    let case = declare(
        "MGP1-SEA-009/replayed-datagrams",
        "lets a host without the key change or flood something by repeating datagrams",
    )
    .also(&["MGP1-STO-006", "MGP1-DIS-006"]);
    case.over_udp(|harness| {
        const KEYS: [&str; 2] = ["replayed", "replayed-deleted"];
        let (node, other_node) = (shared_node(harness)?, harness.start_node(with_keys(&[0, 1]))?);
        let peer = harness.join_member("replayed", &node)?;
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
            .map(|(kind, data)| {
                seal(&own_key(0), peer.build_message(kind, data).to_string().as_bytes())
            })
        };
        let datagrams = recorded(&peer);
        datagrams.iter().for_each(|datagram| peer.send_unsealed(datagram));
        expect("MGP1-SEA-009", "an answer to the sealed PING when it first arrives")
            .some(peer.wait_for_answer("replayed-ping").ok(), "none")?;
        // The replayed datagrams must not undo these later writes.
        let write = || {
            // The node ignores them if it handles the MEMBERSHIP message only just before.
            harness.join(&peer)?;
            peer.send_entries(json!({
                KEYS[0]: entry(json!(2), started + 2, "replayed"),
                KEYS[1]: tombstone(started + 2, "replayed"),
            }));
            peer.fetch_entry(KEYS[0])
        };
        peer.poll_until(write, |held| json!(held)["value"] == 2)?;
        let check = |when: &str| -> Result<(), CaseError> {
            harness.join(&peer)?;
            let (written, deleted) =
                (json!(peer.fetch_entry(KEYS[0])?), json!(peer.fetch_entry(KEYS[1])?));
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
            harness.sleep_ms(2 * node.timing.gossip_interval);
        }

        recorded(&sender).iter().for_each(|datagram| other_attacker.send_unsealed(datagram));
        harness.sleep_ms(4 * node.timing.gossip_interval);
        // Each replay of the two probes earns its attacker two answers. The node also probes the
        // sender that the datagrams name.
        for (name, peer, most) in
            [("attacker", &attacker, 4), ("attacker", &other_attacker, 2), ("sender", &sender, 7)]
        {
            let received = peer.all_received();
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
            let as_it_is = [datagram_of("a plain datagram", <[u8]>::to_vec)];
            let answer =
                peer.poll_until(|| answered(harness, &peer, &as_it_is), Option::is_some)?;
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
