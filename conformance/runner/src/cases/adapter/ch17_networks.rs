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
        same_run_everywhere(plain, Map::new()),
        same_run_everywhere(
            with_keys.needs_profile("sealed"),
            config(json!({"keys": sealed::key_line(0)})),
        ),
    ]
}

/// Makes the node send every type of message, before and after its wall clock is stepped.
fn same_run_everywhere(case: Declaration, settings: Map<String, Value>) -> Case {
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
            .expect("a `run` of 11 to 36 node id characters in every message")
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

/// Starts many nodes that differ only in their random seed. Each must choose a new, random `run`.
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
    );
    case.through_adapter(Needs::Core, move |adapter| {
        let mut runs = BTreeSet::new();
        for start in 0..STARTS {
            let settings = config(json!({"randomSeed": seed.number(&format!("run {start}"))}));
            run_timeline(adapter, RULE, &settings, WALL, &one_peer(), |runner| {
                runner.advance(FIRST_MESSAGE_TIME)?;

                let run = runner.sent.first().and_then(|sent| sent.extensions.run.clone());
                let run = runner.expect("a first message with a valid `run`").some(run, "none")?;
                let is_new = runs.insert(run.clone());
                runner.expect("a new `run` at each start").that(is_new, format!("{run:?} twice"))
            })?;
        }

        let runs: Vec<&str> = runs.iter().map(String::as_str).collect();
        let bits = varying_bits(&runs);
        let actual = format!("only {bits:.0} bits vary in {STARTS} starts, as in {:?}", &runs[..2]);
        expect(RULE, "a `run` with 64 random bits").that(bits >= MIN_VARYING_BITS, actual)
    })
}

fn large_stores(seed: Seed) -> [Case; 4] {
    let case_with = |case: Declaration, settings: Value, limit: usize| {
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
            json!({}),
            SAFE_SIZE,
        ),
        case_with(
            declare(
                "MGP1-NET-005/configured-default",
                "sends large datagrams if maxPacketSize is explicitly set to its default",
            ),
            json!({"maxPacketSize": 1_400}),
            SAFE_SIZE,
        ),
        case_with(
            declare(
                "MGP1-NET-005/smallest-packet-size",
                "uses 1,232 bytes although maxPacketSize is smaller",
            ),
            json!({"maxPacketSize": 1_150}),
            1_150,
        ),
        case_with(
            declare("MGP1-NET-005/sealed", "does not count the bytes that sealing adds")
                .needs_profile("sealed"),
            json!({"keys": sealed::key_line(0)}),
            SAFE_SIZE,
        ),
    ]
}

/// A member sends entries of many sizes, probes and SYNC requests, so that some datagram of each
/// type is nearly full. The node should send no datagram of more than `limit` bytes.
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

/// Members join one by one, so that the heartbeats grow past the limit in small steps. The first
/// member probes after each join. The node's datagrams should stay within `SAFE_SIZE`.
fn many_members(seed: Seed) -> Case {
    let case =
        declare("MGP1-NET-005/many-members", "limits the size of entries but not of heartbeats");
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
