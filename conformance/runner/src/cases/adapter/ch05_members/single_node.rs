//! One node's first member, heartbeats and metadata.

use std::net::Ipv6Addr;

use serde_json::{Map, Value, json};

use crate::cases::adapter::shared::codec::{compare, message};
use crate::cases::{Case, Level, Needs, declare};
use crate::checks::expect;
use crate::implementation::{Adapter, AdapterError};
use crate::spec::awkward;
use crate::spec::fixtures::{numbered_peers, one_peer};
use crate::verdict::CaseError;
use crate::virtual_time::{TimelineRunner, WALL, run_timeline};

/// The id of the case that must pass before any cluster runs.
pub(crate) const PREREQUISITE_OF_CLUSTERS: &str = "MGP1-LIV-002/time-in-transit";

/// A node with this fault violates MGP1-LIV-002 in every cluster, because datagrams take time there.
/// The runner therefore skips the clusters if this case fails.
pub(crate) fn time_in_transit() -> Case {
    const RULE: &str = "MGP1-LIV-002";
    let case = declare(
        PREREQUISITE_OF_CLUSTERS,
        "adds a probe's time in transit to its heartbeats instead of comparing the numbers",
    );
    case.through_adapter(Needs::Core, |adapter| {
        let peers = numbered_peers(2);
        let other = peers[1].address.to_string();
        // Returns the heartbeat of the second peer in the answer to a probe of the first.
        let answer_to = |runner: &mut TimelineRunner<'_>, heartbeats: Value, transit: u64| {
            let data = json!({"pingId": format!("after-{transit}-ms"), "heartbeats": heartbeats});
            let timestamp = runner.now().wall - transit;
            let message = json!({"type": "GOSSIP", "timestamp": timestamp, "data": data});
            let receive = json!({"from": peers[0].address, "message": message});
            runner.play(json!({"at": 2_000, "receive": receive}))?;
            let answer = runner.sent.iter().rfind(|sent| sent.kind() == "PONG");
            Ok::<_, CaseError>(
                answer.and_then(|it| it.message["data"]["heartbeats"][&other].as_u64()),
            )
        };
        let result = run_timeline(adapter, RULE, &Map::new(), WALL, &peers, |runner| {
            let age = answer_to(runner, json!({}), 0)?;
            let age = age.ok_or(CaseError::Skipped("an answer lacks a heartbeat".to_owned()))?;
            let repeated = answer_to(runner, json!({&other: age}), 500)?;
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

pub(crate) fn addresses_at_limits() -> Case {
    let case = declare(
        "MGP1-MSG-003/addresses-at-limits",
        "misjudges an address beside a forbidden range, or with some pattern of zeros",
    );
    case.through_adapter(Needs::Codec, check_addresses)
}

fn check_addresses(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    let mut addresses =
        Vec::from_iter(awkward::hosts().into_iter().map(|host| format!("{host}:1")));
    // Each pattern of zeros, in its canonical form and with all eight groups.
    for zeros in 0..=u8::MAX {
        let groups: [u16; 8] = std::array::from_fn(|place| u16::from(zeros >> place & 1));
        let in_full = groups.map(|group| group.to_string()).join(":");
        addresses.extend([format!("[{}]:1", Ipv6Addr::from(groups)), format!("[{in_full}]:1")]);
    }
    addresses.chunks(16).try_for_each(|addresses| {
        let heartbeats: Value = addresses.iter().map(|address| (address, 1)).collect();
        let gossip = message("GOSSIP", json!({"heartbeats": heartbeats})).to_string();
        compare(adapter, "MGP1-MSG-003", gossip.as_bytes(), &format!("the heartbeats {heartbeats}"))
    })
}

/// Nearly every other case needs a member, so the runner skips them if this case fails.
pub(crate) fn first_member() -> Case {
    let case = declare("MGP1-LIV-003/first-member", "does not add a seed that answers its probe")
        .also(&["MGP1-LIV-014"])
        .at_level(Level::Basic);
    case.through_adapter(Needs::Core, |adapter| {
        let peers = one_peer();
        run_timeline(adapter, "MGP1-LIV-003", &Map::new(), WALL, &peers, |runner| {
            runner.advance(2_000)?;
            let probe = runner.sent.iter().find(|sent| sent.is_probe());
            expect("MGP1-LIV-014", "a probe to the seed").some(probe, "none")?;
            let members = runner.ask("state", json!({}))?["members"].take();
            let is_member = members.get(peers[0].address.to_string()).is_some();
            runner
                .expect("a seed that has answered a probe to be a member")
                .that(is_member, format!("the members {members}"))
        })
    })
}

/// The limit for metadata is 512 bytes, not 512 characters.
pub(crate) fn metadata() -> Case {
    let case = declare("MGP1-MSG-004/metadata", "a node whose every answer is rejected");
    case.through_adapter(Needs::Core, |adapter| {
        const RULE: &str = "MGP1-MSG-004";
        let start = |adapter: &mut dyn Adapter, text: String| {
            // `{"m":"…"}` has eight bytes beside the text.
            let config = json!({"metadata": {"m": text}});
            let config = config.as_object().cloned().unwrap_or_default();
            run_timeline(adapter, RULE, &config, WALL, &one_peer(), |_| Ok(()))
        };
        start(adapter, "x".repeat(504))?;
        for text in ["x".repeat(505), "é".repeat(253)] {
            let expected = format!("`create` refused with {} bytes of metadata", text.len() + 8);
            let has_started = match start(adapter, text) {
                Err(CaseError::Adapter(AdapterError::Refused { code, .. }))
                    if code == "bad-request" =>
                {
                    false
                }
                started => started.map(|()| true)?,
            };
            expect(RULE, expected).that(!has_started, "it started")?;
        }
        Ok(())
    })
}
