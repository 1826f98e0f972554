//! Chapter 17 in virtual time: the `run` field of messages, and the size of datagrams.

use std::collections::BTreeSet;
use std::net::{Ipv6Addr, SocketAddr};

use rand::RngExt;
use serde_json::{Map, Value, json};

use crate::cases::datagram_size::{SAFE_SIZE, check_largest, check_sizes};
use crate::cases::seed::Seed;
use crate::cases::{Case, Declaration, Needs, declare, noise};
use crate::checks::expect;
use crate::implementation::Adapter;
use crate::oracle::{sealed, varying_bits};
use crate::spec::fixtures::{numbered_peers, one_peer};
use crate::spec::message::{entry, registration};
use crate::verdict::CaseError;
use crate::virtual_time::{SentDatagram, TimelineRunner, WALL, config, run_timeline};

pub(crate) fn cases(seed: Seed) -> Vec<Case> {
    let mut cases = Vec::from(runs_in_messages());
    cases.push(random_runs(seed));
    cases.extend(large_stores(seed));
    cases.push(many_members(seed));
    cases
}

fn runs_in_messages() -> [Case; 2] {
    let plain = declare(
        "MGP1-NET-001/run",
        "leaves the `run` out of some type of message, or changes it while it runs",
    );
    let with_keys = declare("MGP1-NET-001/sealed", "leaves the `run` out of sealed messages");
    [
        same_run_everywhere(plain, "default settings", Map::new()),
        same_run_everywhere(
            with_keys.needs_profile("sealed"),
            "one key",
            config(json!({"keys": sealed::key_line(0)})),
        ),
    ]
}

fn same_run_everywhere(case: Declaration, setup: &str, settings: Map<String, Value>) -> Case {
    let case = case.describe(format!(
        "A node with {setup} has one member. At 1 s and at 12 s, its wall clock jumps a minute \
         ahead, it writes a key, and it gets a PING from a non-member, and a GOSSIP with a \
         `pingId` and a SYNC request from the member. At 13 s it leaves. Every message that it \
         sends must have the same `run`, of 11 to 36 characters of the node id alphabet."
    ));
    case.through_adapter(Needs::Core, move |adapter| {
        let peers = one_peer();
        let member = peers[0].address;
        let stranger = SocketAddr::from(([127, 0, 0, 1], 9050));

        run_timeline(adapter, "MGP1-NET-001", &settings, WALL, &peers, |runner| {
            for at in [1_000, 12_000] {
                let write = json!({"key": "k", "value": at});
                runner.play(json!({"at": at, "stepWall": 60_000, "set": write}))?;
                runner.receive_now(stranger, "PING", json!({"pingId": "a"}))?;
                runner.receive_now(member, "GOSSIP", json!({"pingId": "b"}))?;
                runner.receive_now(member, "SYNC", json!({"prefix": "", "digests": {}}))?;
            }
            runner.play(json!({"at": 13_000, "leave": true}))?;

            check_same_run(runner)
        })
    })
}

/// Checks that all messages of the node have the same valid `run`.
fn check_same_run(runner: &TimelineRunner<'_>) -> Result<(), CaseError> {
    let first = runner.sent.first().and_then(|sent| sent.extensions.run.as_deref());
    for sent in &runner.sent {
        let message = format!("a {} at {} ms", sent.kind(), sent.at);
        let run = runner
            .expect("a `run` of 11 to 36 node id characters in this message")
            .showing(sent)
            .some(sent.extensions.run.as_deref(), format!("{message} without a valid one"))?;

        let first = first.unwrap_or(run);
        runner
            .expect(format!("the `run` {first:?} of its first message"))
            .showing(sent)
            .that(run == first, format!("{message} with {run:?}"))?;
    }
    Ok(())
}

fn random_runs(seed: Seed) -> Case {
    const RULE: &str = "MGP1-NET-001";
    const STARTS: usize = 64;
    /// So few samples do not show every character in every place. With 64 random bits, 57 to 64
    /// bits vary, depending on the alphabet. A `run` with 48 random bits in hex or Base64 stays
    /// below this bound.
    const MIN_VARYING_BITS: f64 = 54.0;
    /// The period of the probes to a seed (MGP1-LIV-014), after which the node has sent a message.
    const FIRST_MESSAGE_TIME: u64 = 500;

    let case = declare(
        "MGP1-NET-001/random-bits",
        "repeats the `run` of an earlier start, or chooses it with too few random bits",
    )
    .describe(format!(
        "The suite starts {STARTS} nodes that differ only in their `randomSeed`, and reads the \
         `run` of each node's first message. Each `run` must be valid, and no two may be equal. At \
         least {MIN_VARYING_BITS} bits must vary, as estimated from the number of different \
         characters at each place."
    ));
    case.through_adapter(Needs::Core, move |adapter| {
        let mut runs = BTreeSet::new();
        for start in 0..STARTS {
            let settings = config(json!({"randomSeed": seed.number(&format!("run {start}"))}));
            run_timeline(adapter, RULE, &settings, WALL, &one_peer(), |runner| {
                runner.advance(FIRST_MESSAGE_TIME)?;

                let first = runner.sent.first();
                let run = first.and_then(|sent| sent.extensions.run.clone());
                let actual = if first.is_some() { "a message without one" } else { "no message" };
                let expected = "a first message with a valid `run`";
                let run = runner.expect(expected).showing(&first).some(run, actual)?;
                let is_new = runs.insert(run.clone());
                runner.expect("a new `run` at each start").that(is_new, format!("{run:?} twice"))
            })?;
        }

        let runs: Vec<&str> = runs.iter().map(String::as_str).collect();
        let bits = varying_bits(&runs);
        let actual =
            format!("an estimate of {bits:.0} bits from {STARTS} starts, as in {:?}", &runs[..2]);
        let expected = format!(
            "a `run` with 64 random bits, of which an estimate must find {MIN_VARYING_BITS}"
        );
        expect(RULE, expected).that(bits >= MIN_VARYING_BITS, actual)
    })
}

fn large_stores(seed: Seed) -> [Case; 4] {
    let case_with = |case: Declaration, setup: &str, settings: Value, limit: usize| {
        let case = case.describe(format!(
            "A node with {setup} has one member, which has a lease. Every 400 ms, 24 times, the \
             member sends 12 new entries whose values are random strings of 20 to 404 characters, \
             one of them a registration. Each time it also sends a GOSSIP with a `pingId`, and \
             SYNC requests with empty `digests` for the empty prefix and for one digit. The node \
             should send no datagram of more than {limit} bytes."
        ));
        let settings = config(settings);
        case.through_adapter(Needs::Core, move |adapter| {
            check_large_store(adapter, seed, &settings, limit)
        })
    };
    [
        case_with(
            declare(
                "MGP1-NET-005/large-store",
                "sends broadcasts, probes, answers or SYNC responses that some networks lose",
            ),
            "default settings",
            json!({}),
            SAFE_SIZE,
        ),
        case_with(
            declare(
                "MGP1-NET-005/configured-default",
                "sends large datagrams if maxPacketSize is explicitly set to its default",
            ),
            "`maxPacketSize` explicitly set to its default of 1400",
            json!({"maxPacketSize": 1_400}),
            SAFE_SIZE,
        ),
        case_with(
            declare(
                "MGP1-NET-005/smallest-packet-size",
                "uses 1,232 bytes although maxPacketSize is smaller",
            ),
            "a `maxPacketSize` of 1150",
            json!({"maxPacketSize": 1_150}),
            1_150,
        ),
        case_with(
            declare("MGP1-NET-005/sealed", "does not count the bytes that sealing adds")
                .needs_profile("sealed"),
            "one key and the default `maxPacketSize`",
            json!({"keys": sealed::key_line(0)}),
            SAFE_SIZE,
        ),
    ]
}

/// The entries have so many sizes that some datagram of each type is nearly full.
fn check_large_store(
    adapter: &mut dyn Adapter,
    seed: Seed,
    settings: &Map<String, Value>,
    limit: usize,
) -> Result<(), CaseError> {
    let mut random = seed.rng("large store");
    let mut peers = one_peer();
    // A node with the profile `leases` then adds `leases` to its messages.
    peers[0].lease = json!(60_000);
    let member = peers[0].address;

    run_timeline(adapter, "MGP1-NET-005", settings, WALL, &peers, |runner| {
        for batch in 0..24 {
            runner.play(json!({"at": 1_000 + 400 * batch}))?;
            let mut entries = Map::new();
            for index in 0..12 {
                // Each batch can have longer values than the batch before it.
                let length = random.random_range(20..60 + 15 * batch);
                let value = json!(noise(&mut random, length));
                let build = if index == 0 { registration } else { entry };
                entries.insert(format!("key-{batch}-{index}"), build(value, WALL, "p1"));
            }

            runner.receive_now(member, "GOSSIP", json!({"localData": entries}))?;
            runner.receive_now(member, "GOSSIP", json!({"pingId": "q"}))?;
            let hex_digit = format!("{:x}", batch % 16);
            for prefix in ["", &hex_digit] {
                runner.receive_now(member, "SYNC", json!({"prefix": prefix, "digests": {}}))?;
            }
        }

        check_sent_sizes(&runner.sent, limit)
    })
}

fn many_members(seed: Seed) -> Case {
    let case = declare(
        "MGP1-NET-005/many-members",
        "limits the size of entries but not of heartbeats",
    )
    .describe(format!(
        "A node has the default `maxPacketSize` and one seed. The seed and 89 more peers, all with \
         random IPv6 addresses that hardly compress, each send a GOSSIP and answer the node's \
         probes. After each, the seed sends a GOSSIP with a `pingId` and no heartbeats, so the \
         heartbeats in the answers grow in small steps. Until 2.5 s, the node should send no \
         datagram of more than {SAFE_SIZE} bytes."
    ));
    case.through_adapter(Needs::Core, move |adapter| {
        let mut random = seed.rng("many members");
        let mut peers = numbered_peers(90);
        for peer in &mut peers {
            // Random addresses in 2001:db8::/32 hardly compress.
            let host = Ipv6Addr::from_bits((0x2001_0db8 << 96) | (random.random::<u128>() >> 32));
            peer.address = (host, 9100).into();
        }

        let first_member = peers[0].address;
        let settings = config(json!({"host": "2001:db8::1", "seeds": [first_member]}));

        run_timeline(adapter, "MGP1-NET-005", &settings, WALL, &peers, |runner| {
            for peer in &peers {
                runner.receive_now(peer.address, "GOSSIP", json!({}))?;
                runner.receive_now(first_member, "GOSSIP", json!({"pingId": "q"}))?;
            }
            runner.advance(2_500)?;

            check_sent_sizes(&runner.sent, SAFE_SIZE)
        })
    })
}

/// Checks that no datagram exceeds `limit`, and that the case has filled one. A node may decide by
/// the uncompressed size what fits, so a long text also counts as a full datagram.
fn check_sent_sizes(sent: &[SentDatagram], limit: usize) -> Result<(), CaseError> {
    let size = |sent: &SentDatagram| sent.bytes.len();
    // A correct node leaves less room than its next entry or heartbeat needs. This bound only
    // decides whether a pass says anything, and never causes a failure.
    let nearly_full = limit * 3 / 4;
    let has_filled_a_datagram =
        sent.iter().any(|sent| sent.message.to_string().len() > nearly_full);
    if has_filled_a_datagram {
        return check_largest(sent, size, limit);
    }
    check_sizes(sent, size, limit)
}
