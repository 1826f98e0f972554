//! One node's first member, heartbeats and metadata, and the addresses that it accepts.

use std::net::{Ipv6Addr, SocketAddr};

use serde_json::{Map, Value, json};

use crate::cases::adapter::shared::codec::{check_decoding, message_from_peer};
use crate::cases::{Case, Level, Needs, declare};
use crate::checks::expect;
use crate::implementation::{Adapter, AdapterError::Refused};
use crate::spec::awkward;
use crate::spec::fixtures::{numbered_peers, one_peer};
use crate::verdict::CaseError;
use crate::virtual_time::{TimelineRunner, WALL, config, run_timeline, sent_instead};

/// The id of the case that must pass before any cluster runs.
pub(crate) const PREREQUISITE_OF_CLUSTERS: &str = "MGP1-LIV-002/time-in-transit";

/// Nearly every other case needs a member, so the runner skips them if this case fails.
pub(crate) fn first_member() -> Case {
    /// A node probes its seed every 500 ms (MGP1-LIV-014), and the seed answers at once.
    const JOIN_TIME: u64 = 2_000;

    let case = declare("MGP1-LIV-003/first-member", "does not add a seed that answers its probe")
        .also(&["MGP1-LIV-014"])
        .at_level(Level::Basic)
        .describe(format!(
            "A node with default settings has one seed, which answers each probe at once. The node \
             must probe the seed. After {JOIN_TIME} ms, it must list the seed as a member."
        ));
    case.through_adapter(Needs::Core, |adapter| {
        let peers = one_peer();
        run_timeline(adapter, "MGP1-LIV-003", &Map::new(), WALL, &peers, |runner| {
            runner.advance(JOIN_TIME)?;

            let probe = runner.sent.iter().find(|sent| sent.is_probe());
            expect("MGP1-LIV-014", "a probe to the seed")
                .because("a node probes its seeds from its start, until it has joined")
                .some_or(probe, sent_instead(&runner.sent))?;

            let members = runner.ask("state", json!({}))?["members"].take();
            let is_member = members.get(peers[0].address.to_string()).is_some();
            let expected = "a seed that has answered a probe to be a member";
            runner
                .expect(expected)
                .because("the seed has answered each probe at once, with its pingId")
                .that(is_member, format!("the members {members}"))
        })
    })
}

/// A node that fails here violates MGP1-LIV-002 in every cluster, because datagrams take time
/// there. The runner therefore skips the clusters if this case fails.
pub(crate) fn time_in_transit() -> Case {
    const RULE: &str = "MGP1-LIV-002";
    /// Five tenths of a second, so a node that adds this time finds the heartbeat clearly older.
    const TRANSIT: u64 = 500;

    let case = declare(
        PREREQUISITE_OF_CLUSTERS,
        "adds a probe's time in transit to its heartbeats instead of comparing the numbers",
    )
    .describe(format!(
        "A node with default settings has the members p1 and p2. At 2000 ms, p1 sends a GOSSIP \
         with a `pingId` and no heartbeats, and reads the heartbeat of p2 from the answer. In the \
         same millisecond, p1 sends a second probe with that same number for p2, and a `timestamp` \
         that is {TRANSIT} ms old. The answer must have no heartbeat for p2, because the node \
         compares only the numbers and does not add the time in transit."
    ));
    case.through_adapter(Needs::Core, |adapter| {
        let peers = numbered_peers(2);
        let prober = peers[0].address;
        let other = peers[1].address.to_string();

        let result = run_timeline(adapter, RULE, &Map::new(), WALL, &peers, |runner| {
            let first = exchange_heartbeats(runner, prober, json!({}), 0)?;
            let Some(age) = first[&other].as_u64() else {
                return Err(CaseError::Skipped("an answer lacks a heartbeat".to_owned()));
            };

            let answered = exchange_heartbeats(runner, prober, json!({&other: age}), TRANSIT)?;

            let repeated = answered[&other].as_u64();
            runner
                .expect("no heartbeat for which the probe has an equal number")
                .none(repeated, |repeated| format!("{other}: {repeated}; the probe had {age}"))
        });

        match result {
            // Other cases report any other fault, which need not spoil the clusters.
            Err(CaseError::Violated(violation)) if violation.requirement != RULE => {
                let reason = format!("the node violates {}", violation.requirement);
                Err(CaseError::skipped_despite(&violation, &reason))
            }
            result => result,
        }
    })
}

/// Delivers a probe that was sent `transit` ms ago, and returns the heartbeats in the last answer.
fn exchange_heartbeats(
    runner: &mut TimelineRunner<'_>,
    from: SocketAddr,
    heartbeats: Value,
    transit: u64,
) -> Result<Value, CaseError> {
    let data = json!({"pingId": format!("after-{transit}-ms"), "heartbeats": heartbeats});
    let timestamp = runner.now().wall - transit;
    let message = json!({"type": "GOSSIP", "timestamp": timestamp, "data": data});
    runner.play(json!({"at": 2_000, "receive": {"from": from, "message": message}}))?;

    let answer = runner.sent.iter().rfind(|sent| sent.kind().is_pong());
    Ok(answer.map_or(Value::Null, |pong| pong.message["data"]["heartbeats"].clone()))
}

pub(crate) fn addresses_at_limits() -> Case {
    let case = declare(
        "MGP1-MSG-003/addresses-at-limits",
        "misjudges an address beside a forbidden range, or with some pattern of zeros",
    )
    .describe(
        "The decoder gets GOSSIPs with up to 16 heartbeats each. Their addresses are the IPv4 \
         hosts at and beside 0.0.0.0, 255.255.255.255 and both ends of the multicast range, and \
         the 256 IPv6 hosts whose groups are 0 or 1, each in the form of RFC 5952 and with all \
         eight groups. The decoder must skip exactly the heartbeats with invalid addresses, with \
         the reason `heartbeat.invalid`, and keep the others.",
    );
    case.through_adapter(Needs::Codec, |adapter| {
        let mut addresses = Vec::from_iter(awkward::hosts().iter().map(|host| format!("{host}:1")));
        // Each pattern of zeros, in its canonical form and with all eight groups.
        for bits in 0..=u8::MAX {
            let groups: [u16; 8] = std::array::from_fn(|place| u16::from((bits >> place) & 1));
            let in_full = groups.map(|group| group.to_string()).join(":");
            addresses.extend([format!("[{}]:1", Ipv6Addr::from(groups)), format!("[{in_full}]:1")]);
        }

        for chunk in addresses.chunks(16) {
            let heartbeats: Value = chunk.iter().map(|address| (address, 1)).collect();
            let gossip = message_from_peer("GOSSIP", json!({"heartbeats": heartbeats})).to_string();
            let what = format!("the heartbeats {heartbeats}");
            check_decoding(adapter, "MGP1-MSG-003", gossip.as_bytes(), &what)?;
        }
        Ok(())
    })
}

pub(crate) fn metadata() -> Case {
    let case = declare(
        "MGP1-MSG-004/metadata",
        "starts with more than 512 bytes of metadata, or refuses exactly 512",
    )
    .describe(
        "A node must start with metadata of 512 bytes in canonical form, which is one field with a \
         string of 504 times `x`. It must refuse to start with 505 times `x`, which makes 513 \
         bytes. It must also refuse 253 times `é`, which makes 514 bytes but far fewer characters. \
         The adapter shows a refusal with the error `bad-request`.",
    );
    case.through_adapter(Needs::Core, |adapter| {
        const RULE: &str = "MGP1-MSG-004";
        const OVERHEAD: usize = r#"{"m":""}"#.len();
        const LONGEST: usize = 512 - OVERHEAD;
        let start = |adapter: &mut dyn Adapter, text: String| {
            let config = config(json!({"metadata": {"m": text}}));
            run_timeline(adapter, RULE, &config, WALL, &one_peer(), |_| Ok(()))
        };

        start(adapter, "x".repeat(LONGEST))?;

        for text in ["x".repeat(LONGEST + 1), "é".repeat(LONGEST / "é".len() + 1)] {
            let size = text.len() + OVERHEAD;
            let has_started = match start(adapter, text) {
                Ok(()) => true,
                Err(CaseError::Adapter(Refused { code, .. })) if code == "bad-request" => false,
                Err(error) => return Err(error),
            };
            expect(RULE, format!("`create` refused with {size} bytes of metadata"))
                .that(!has_started, "it started")?;
        }
        Ok(())
    })
}
