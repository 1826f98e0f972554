//! Chapter 17 (`NET`): the `run` field, members behind NAT, and datagram sizes. A second socket
//! imitates NAT by sending a member's messages from another source address.

use rand::RngExt;
use serde_json::{Value, json};

use crate::cases::datagram_size::{SAFE_SIZE, check_sizes};
use crate::cases::seed::Seed;
use crate::cases::udp::shared::entries::send_until_stored;
use crate::cases::udp::shared::options::PATIENT;
use crate::cases::udp::shared::timing::HEARTBEAT_UNIT;
use crate::cases::{Case, declare, noise};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::implementation::node::key_file::KeyFile;
use crate::spec::message::{entry, wall_ms};
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;
use crate::verdict::MessageKind;

/// The valid `run` of the member behind NAT.
const RUN: &str = "run-of-the-member";
/// The entries of the cases about sizes have so many lengths that some datagram gets nearly full.
const BATCHES: usize = 24;
const ENTRIES_PER_BATCH: usize = 12;

pub(crate) fn cases(seed: Seed) -> Vec<Case> {
    vec![
        every_message(),
        each_start(),
        behind_nat(),
        without_proof(),
        where_replies_go(),
        heartbeat_keeps_aging(),
        full_datagrams(seed),
        full_sealed_datagrams(seed),
    ]
}

fn every_message() -> Case {
    let case = declare(
        "MGP1-NET-001/every-message",
        "leaves the `run` out of some type of message, or changes it while it runs",
    )
    .describe(
        "A peer joins, sends an entry, requests it by SYNC, sends a PING, and waits for a GOSSIP \
         with a `pingId`. Every message that the peer gets from the node must have a `run` of 11 \
         to 36 characters of the node id alphabet. The `run` must be the same in all of them.",
    );
    case.over_udp(|harness| {
        let node = harness.shared_node()?;
        let member = harness.join_member("run", &node)?;

        let (key, entries) = new_entry(&member, "run");
        send_until_stored(&member, &key, || member.send_entries(entries.clone()))?;
        member.ping_and_wait()?;
        member.wait_for(|message| message.is_gossip_probe());

        check_same_run(&member.all_received()).map(drop)
    })
}

/// The second node shows messages that the shared node need not send to one member.
fn each_start() -> Case {
    /// The fewest places in which the two `run`s must differ. The chance that two random `run`s
    /// differ in fewer is at most about one in a million. A counter, or 20 random bits in hex,
    /// differs in fewer.
    const MIN_DIFFERENCES: usize = 7;

    let case = declare(
        "MGP1-NET-001/each-start",
        "chooses the same `run`, or nearly the same, at each start",
    )
    .describe(format!(
        "A peer joins a node and notes its `run`. The suite then starts a second node, whose \
         member sends an entry, and stops that node with SIGTERM after a `gossipInterval`. All \
         messages of the second node, including any broadcast, SYNC request and MEMBERSHIP \
         message, must have one valid `run`. The two `run`s must differ in at least \
         {MIN_DIFFERENCES} places."
    ));
    case.over_udp(|harness| {
        let first =
            check_same_run(&harness.join_member("run", &*harness.shared_node()?)?.all_received())?;

        let node = harness.start_node(NodeSettings::default())?;
        let member = harness.join_member("run", &node)?;
        let (key, entries) = new_entry(&member, "run");
        send_until_stored(&member, &key, || member.send_entries(entries.clone()))?;

        harness.pacer(&node)?.wait(node.timing.gossip_interval)?;
        node.process().terminate(harness.timeout());
        // The wait is short, because a node without the profile `membership` need not send this.
        let brief_wait = harness.timeout() / 4;
        member.wait_within(0, brief_wait, |message| message.kind().is_leave());
        let second = check_same_run(&member.all_received())?;

        let differences = first.chars().zip(second.chars()).filter(|(a, b)| a != b).count();
        let expected = "a new `run` with 64 random bits at each start";
        expect("MGP1-NET-001", expected)
            .that(differences >= MIN_DIFFERENCES, format!("{first:?} and then {second:?}"))
    })
}

/// Returns the `run` of these messages, which must all have the same one.
fn check_same_run(messages: &[ReceivedDatagram]) -> Result<String, CaseError> {
    let mut first = None;
    for message in messages {
        let run = message.extensions.run.as_ref();
        let expected = "a `run` of 11 to 36 node id characters in this message";
        let actual = format!("a {} without a valid one", message.kind());
        let run = expect("MGP1-NET-001", expected).showing(message).some(run, actual)?;

        let first = *first.get_or_insert(run);
        let expected = format!("the `run` {first:?} of its earlier messages");
        expect("MGP1-NET-001", expected)
            .showing(message)
            .that(run == first, format!("a {} with {run:?}", message.kind()))?;
    }
    Ok(first.cloned().unwrap_or_default())
}

fn behind_nat() -> Case {
    let case = declare(
        "MGP1-NET-002/behind-nat",
        "ignores the answers, entries or leave message of a member behind NAT",
    )
    .describe(
        "A peer has a `run`, and a second socket that sends in the peer's name, as NAT would. The \
         second socket answers the node's probe of the peer, which must make the peer a member \
         because of the `pingId`. It then sends a GOSSIP with an entry, which the node must store \
         because of the `run`. Finally it sends a MEMBERSHIP message while the peer answers no \
         probes. That must make the member unverified, so the answers to its GOSSIPs have no \
         `heartbeats`.",
    );
    case.over_udp(|harness| {
        let node = harness.shared_node()?;
        // The node probes a host without members more slowly.
        let _neighbor = harness.join_member("neighbor", &node)?;
        let [member, nat] = with_nat(harness, &node, json!(RUN))?;
        member.stop_answering();

        let has_joined = harness.wait_until(|| {
            if let Some(probe) = member.all_probes().last() {
                nat.send("PONG", json!({"pingId": probe.get("data/pingId")}));
            }
            member.ask_if_member()
        })?;
        let expected = "a PONG with the `pingId` of an open probe to make its sender a member, \
            whatever its source address";
        expect("MGP1-NET-002", expected)
            .that(has_joined, "it gets answers without `heartbeats`")?;

        member.start_answering();
        let (key, entries) = new_entry(&nat, "proved");
        let is_stored = harness.wait_until(|| {
            nat.send_entries(entries.clone());
            Ok(member.fetch_entry(&key)?.is_some())
        })?;
        let expected = "the entries of a GOSSIP with the member's `run` to be stored";
        expect("MGP1-NET-002", expected).that(is_stored, "no entry")?;

        member.stop_answering();
        // Datagrams can be lost. The member's own probes keep it from dying of its silence.
        let leave = || {
            nat.send("MEMBERSHIP", json!({}));
            member.ask_if_member()
        };
        let is_verified = member.poll_until(leave, |is_verified| !is_verified)?;
        let expected = "a MEMBERSHIP message with the member's `run` to make it unverified";
        expect("MGP1-NET-002", expected)
            .that(!is_verified, "it still gets answers with `heartbeats`")
    })
}

fn without_proof() -> Case {
    let case = declare(
        "MGP1-NET-002/without-proof",
        "lets a host write as a member although it does not know the member's `run`",
    )
    .describe(
        "A second socket sends entries in a member's name, in seven messages that do not prove \
         their `address`. Five are GOSSIPs: without a `run` for a member without one, with the \
         member's own invalid `run` of nine characters, without a `run` for a member that has one, \
         with the member's `run` in upper case, and with another member's `run`. The sixth is a \
         PONG with the right `run` and a `pingId` that the node never sent. The seventh is a \
         GOSSIP with the member's earlier `run`, after the member has restarted and answered \
         without one. The node must store none of the entries.",
    );
    case.over_udp(|harness| {
        let node = harness.shared_node()?;
        let [other, _] = with_nat(harness, &node, json!("run-of-another-member"))?;
        harness.join(&other)?;

        for (run_of_member, sent_run, what) in [
            (Value::Null, Value::Null, "a GOSSIP without a `run`, for a member without one,"),
            (json!("too-short"), json!("too-short"), "a GOSSIP with the member's invalid `run`"),
            (json!(RUN), Value::Null, "a GOSSIP without a `run`"),
            (json!(RUN), json!(RUN.to_uppercase()), "a GOSSIP with a wrong `run`"),
            (json!(RUN), other.behaviour().run, "a GOSSIP with the `run` of another member"),
        ] {
            let [member, forger] = with_nat(harness, &node, run_of_member)?;
            forger.configure(|behaviour| behaviour.run = sent_run);
            harness.join(&member)?;
            check_ignored(&member, &forger, "GOSSIP", what)?;
        }

        let [member, forger] = with_nat(harness, &node, json!(RUN))?;
        let what = "a PONG that has the right `run` but answers no probe";
        harness.join(&member)?;
        check_ignored(&member, &forger, "PONG", what)?;

        // The member restarts as a node without the profile.
        member.configure(|behaviour| behaviour.run = Value::Null);
        member.configure(|behaviour| behaviour.updated += 1);
        forger.configure(|behaviour| behaviour.updated += 1);
        let what = "a GOSSIP with the `run` of an earlier answer";
        harness.join(&member)?;
        check_ignored(&member, &forger, "GOSSIP", what)
    })
}

fn check_ignored(member: &UdpPeer, nat: &UdpPeer, kind: &str, what: &str) -> Result<(), CaseError> {
    let (key, entries) = new_entry(nat, kind);
    let ping_id = if kind == "PONG" { Some("never-sent") } else { None };
    nat.send(kind, json!({"pingId": ping_id, "localData": entries}));

    let is_ignored = member.fetch_entry(&key)?.is_none();
    let expected = format!("the entries of {what} from another source address to be ignored");
    expect("MGP1-NET-002", expected).that(is_ignored, "the node stored them")
}

fn where_replies_go() -> Case {
    /// The SYNC request is repeated this often within the timeout, because datagrams can be lost.
    const REQUESTS: u32 = 20;

    let case = declare(
        "MGP1-NET-003/where-replies-go",
        "sends a small reply to the member's address, or a large one to the source address",
    )
    .describe(
        "A member has a second socket that sends in its name and with its `run`, as NAT would. \
         That socket sends a PING, a GOSSIP with a `pingId` and a SYNC request, and then one \
         GOSSIP with a `pingId` and a new `updated`, and one with a wrong `run` too. Each probe \
         must get a PONG. A PONG without `heartbeats` or entries must go to the second socket, and \
         any other PONG to the member's `address`. The GOSSIP with the right `updated` and `run` \
         must get a PONG at the member's `address`, and the SYNC response must go there too.",
    );
    case.over_udp(|harness| {
        let node = harness.shared_node()?;
        let [member, nat] = with_nat(harness, &node, json!(RUN))?;
        let check_pong = |kind: &str| check_pong_destination(harness, &member, &nat, kind);

        let is_proved = harness.wait_until(|| {
            harness.join(&member)?;
            check_pong("PING")?;
            check_pong("GOSSIP")
        })?;
        let expected = "a PONG with heartbeats for a GOSSIP with the member's `run`";
        expect("MGP1-NET-002", expected).that(is_proved, "only answers without heartbeats")?;

        let prefix = "f".repeat(20);
        let has_response = harness.wait_until(|| {
            harness.join(&member)?;
            nat.send("SYNC", json!({"prefix": prefix, "digests": {}}));
            Ok(member.wait_for_sync_response(&prefix, 0, harness.timeout() / REQUESTS).is_some())
        })?;
        let expected = "the response to a SYNC request through NAT at the member's address";
        expect("MGP1-NET-002", expected)
            .that_or(has_response, member.lacks(MessageKind::SyncResponse))?;

        // The right `run` does not verify a member whose `updated` has changed.
        nat.configure(|behaviour| behaviour.updated += 1);
        check_pong("GOSSIP")?;
        nat.configure(|behaviour| behaviour.run = json!("run-of-somebody-else"));
        check_pong("GOSSIP").map(drop)
    })
}

/// Sends a probe through NAT, and checks where its PONG goes. Returns whether the PONG went to the
/// member's address, which shows that it had heartbeats or entries.
fn check_pong_destination(
    harness: &UdpHarness<'_>,
    member: &UdpPeer,
    nat: &UdpPeer,
    kind: &str,
) -> Result<bool, CaseError> {
    let id = nat.send_probe(kind, json!({}));
    let is_answer = |reply: &ReceivedDatagram| reply.answers(&id);
    let answer_at = |peer: &UdpPeer| peer.all_received().into_iter().find(is_answer);
    harness.wait_until(|| Ok(answer_at(nat).is_some() || answer_at(member).is_some()))?;
    let at_source = answer_at(nat);
    let at_address = answer_at(member);

    expect("MGP1-LIV-001", format!("a PONG for a {kind}"))
        .that_or(at_source.is_some() || at_address.is_some(), nat.lacks(MessageKind::Pong))?;

    let is_large_at_source = at_source.as_ref().is_some_and(is_large);
    expect("MGP1-NET-003", "a PONG with heartbeats to go to the member's address")
        .showing(&at_source)
        .that(!is_large_at_source, "it went to the source address of the probe")?;

    let is_small_at_address = at_address.as_ref().is_some_and(|answer| !is_large(answer));
    expect("MGP1-NET-003", format!("the PONG for a {kind} to go to the probe's source address"))
        .showing(&at_address)
        .that(!is_small_at_address, "it has no heartbeats, but went to the `address`")?;
    Ok(at_address.is_some())
}

/// An answer that has entries may omit empty `heartbeats`.
fn is_large(answer: &ReceivedDatagram) -> bool {
    let entries = answer.get("data/localData").as_object();
    !answer.get("data/heartbeats").is_null() || entries.is_some_and(|entries| !entries.is_empty())
}

/// A heartbeat shows the last sign of life of a member long before the member is SUSPECT.
fn heartbeat_keeps_aging() -> Case {
    /// The tenths of a second by which the heartbeat must be older than the messages through NAT.
    /// The node rounds up and the suite rounds down, so a node that counts those messages stays
    /// within this margin. On a correct node, the heartbeat passes it after 300 ms.
    const ROUNDING_MARGIN: u64 = 2;

    let case = declare(
        "MGP1-NET-004/heartbeat-keeps-aging",
        "counts a message through NAT as a sign of life",
    )
    .describe(format!(
        "A node has two members, and a `suspectTimeout` of 35 and a `failureTimeout` of 60 \
         `gossipInterval`s if its command takes them. One member has a second socket that sends in \
         its name and with its `run`, and the node must store an entry from that socket. Then that \
         member stops answering, while the second socket keeps sending GOSSIPs, PINGs and SYNC \
         requests. These are no signs of life. The member's heartbeat, which the other member \
         reads from the node's answers, must therefore become more than {ROUNDING_MARGIN} tenths \
         of a second older than the latest of those messages."
    ));
    case.over_udp(|harness| {
        let node = harness.start_node(NodeSettings::patient())?;
        let watcher = harness.join_member("watcher", &node)?;
        let [member, nat] = with_nat(harness, &node, json!(RUN))?;

        // A node that ignores all messages through NAT would pass.
        let (key, entries) = new_entry(&nat, "aging");
        let is_proved = harness.wait_until(|| {
            harness.join(&member)?;
            nat.send_entries(entries.clone());
            Ok(watcher.fetch_entry(&key)?.is_some())
        })?;
        let expected = "the entries of a GOSSIP with the member's `run` to be stored";
        expect("MGP1-NET-002", expected).that(is_proved, "no entry")?;

        member.stop_answering();
        let mut age = None;
        let has_aged = harness.wait_until(|| {
            let sent = wall_ms();
            harness.in_any_order(|| {
                nat.send("GOSSIP", json!({}));
                nat.send_probe("PING", json!({}));
                nat.send_entry_request(&key);
            });
            let answer = watcher.fetch_heartbeats()?;
            age = answer.heartbeat(member.address());
            let age_of_messages = answer.sent_at().saturating_sub(sent) / HEARTBEAT_UNIT;
            Ok(age.is_some_and(|age| age > age_of_messages + ROUNDING_MARGIN))
        })?;

        let expected = "the heartbeat of a member to age while it only sends through NAT";
        let actual = age.map_or("no heartbeat for it".to_owned(), |age| {
            format!("the heartbeat {age} in the last answer")
        });
        expect("MGP1-NET-004", expected).that(has_aged, actual)
    })
}

/// A peer with this `run`, and a second socket that sends messages in the peer's name.
fn with_nat(harness: &UdpHarness<'_>, node: &Node, run: Value) -> Result<[UdpPeer; 2], CaseError> {
    let member = harness.peer("behind-nat", node.address)?;
    member.configure(|behaviour| behaviour.run = run);

    let nat = harness.peer("nat", node.address)?;
    let original = member.behaviour();
    nat.configure(|behaviour| *behaviour = original);
    nat.stop_answering();
    Ok([member, nat])
}

/// An entry under a key that no other case or attempt uses on the shared node.
fn new_entry(sender: &UdpPeer, name: &str) -> (String, Value) {
    let key = format!("nat-{name}-{}-{}", sender.address().port(), wall_ms());
    let entries = json!({&key: entry(json!(1), wall_ms(), "behind-nat")});
    (key, entries)
}

fn full_datagrams(seed: Seed) -> Case {
    let case = declare("MGP1-NET-005/full-datagrams", "sends datagrams that some networks lose")
        .describe(describe_full_datagrams("A node has the default `maxPacketSize`."));
    case.over_udp(move |harness| check_full_datagrams(harness, NodeSettings::patient(), seed))
}

fn full_sealed_datagrams(seed: Seed) -> Case {
    let case = declare("MGP1-NET-005/with-keys", "does not count the 37 bytes of a seal").describe(
        describe_full_datagrams(
            "A node has one key and the default `maxPacketSize`, which includes the seal.",
        ),
    );
    case.needs_profile("sealed").may_skip().over_udp(move |harness| {
        let settings =
            NodeSettings { key_file: Some(KeyFile::new(&[0])), ..NodeSettings::patient() };
        check_full_datagrams(harness, settings, seed)
    })
}

fn describe_full_datagrams(setup: &str) -> String {
    format!(
        "{setup} Its only member sends {BATCHES} GOSSIPs with {ENTRIES_PER_BATCH} new entries \
         each, whose values are random strings of 20 to 404 characters. After each, the member \
         sends a GOSSIP with a `pingId`, and SYNC requests with empty `digests` for the empty \
         prefix and for one digit. The node should send no datagram of more than {SAFE_SIZE} \
         bytes. {PATIENT}"
    )
}

fn check_full_datagrams(
    harness: &UdpHarness<'_>,
    settings: NodeSettings,
    seed: Seed,
) -> Result<(), CaseError> {
    let node = harness.start_node(settings)?;
    let member = harness.join_member("member", &node)?;
    let mut random = seed.rng("full datagrams");

    for batch in 0..BATCHES {
        // Each batch may have longer values than the one before.
        let mut entries = json!({});
        for index in 0..ENTRIES_PER_BATCH {
            let length = random.random_range(20..60 + 15 * batch);
            let value = json!(noise(&mut random, length));
            entries[format!("key-{batch}-{index}")] = entry(value, wall_ms(), "member");
        }

        let first_key = format!("key-{batch}-0");
        send_until_stored(&member, &first_key, || member.send_entries(entries.clone()))?;
        member.probe_and_wait("GOSSIP", json!({}))?;
        for prefix in [String::new(), format!("{:x}", batch % 16)] {
            member.fetch_sync_response(|| member.send_sync_request(&prefix, &json!({})))?;
        }
    }

    check_sizes(&member.all_received(), |message| message.bytes.len(), SAFE_SIZE)
}
