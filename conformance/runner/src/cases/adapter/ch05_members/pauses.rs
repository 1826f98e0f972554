//! Pauses that end with a datagram. A timeline vector cannot express that, because each of its steps
//! begins with a tick.

use std::net::SocketAddr;

use serde_json::{Map, Value, json};

use crate::cases::{Case, Needs, declare};
use crate::checks::expect;
use crate::spec::fixtures::{Expect, numbered_peers, one_peer};
use crate::spec::message::entry;
use crate::verdict::CaseError;
use crate::virtual_time::{TimelineRunner, WALL, run_timeline, sent_instead};

const PAUSE_START: u64 = 1_000;
const PAUSE_END: u64 = 21_000;
/// How long after the pause the members must still be ALIVE. A node that counts the pause changes
/// their states within a tick, which is 250 ms. For a correct node, the first timeout to expire is
/// the `verifyTimeout` of 2,000 ms.
const WATCH_TIME: u64 = 500;

/// The datagram that ends the pause.
struct FirstDatagram {
    from: SocketAddr,
    kind: &'static str,
    data: Value,
}

pub(crate) fn cases() -> Vec<Case> {
    vec![members_survive(), probes_expire()]
}

fn members_survive() -> Case {
    let case = declare(
        "MGP1-LIV-013/datagram-before-the-tick",
        "notices a pause only if its tick comes before the datagrams that have been waiting",
    )
    .describe(format!(
        "A node with default settings has three members. At {PAUSE_START} ms, p2 sends a GOSSIP \
         and p3 a MEMBERSHIP message, both stop answering, and the node is paused until \
         {PAUSE_END} ms. Before its next tick, it gets one datagram: a PING, a GOSSIP with an \
         entry or an unsolicited PONG from p1, or a PING from a non-member, each tried on a new \
         node. The pause must not count as silence, so p2 and p3 must still be ALIVE {WATCH_TIME} \
         ms later, and the node must report no change of their states."
    ));
    case.through_adapter(Needs::Core, |adapter| {
        let peers = numbered_peers(3);
        let [member, healthy, unverified] = [0, 1, 2].map(|index| peers[index].address);
        let stranger = SocketAddr::from(([127, 0, 0, 1], 9_050));
        let entries = json!({"k": entry(json!(1), WALL, "p1")});
        let datagrams = [
            FirstDatagram { from: member, kind: "PING", data: json!({"pingId": "a"}) },
            FirstDatagram { from: member, kind: "GOSSIP", data: json!({"localData": entries}) },
            FirstDatagram { from: stranger, kind: "PING", data: json!({"pingId": "a"}) },
            FirstDatagram { from: member, kind: "PONG", data: json!({"pingId": "unsolicited"}) },
        ];

        for datagram in datagrams {
            run_timeline(adapter, "MGP1-LIV-013", &Map::new(), WALL, &peers, |runner| {
                check_pause(runner, [healthy, unverified], datagram)
            })?;
        }
        Ok(())
    })
}

/// One member is healthy when the pause begins, and one has just become unverified. Neither answers
/// afterward, so that an answer cannot undo a wrong change of its state.
fn check_pause(
    runner: &mut TimelineRunner<'_>,
    [healthy, unverified]: [SocketAddr; 2],
    datagram: FirstDatagram,
) -> Result<(), CaseError> {
    let alive = json!({
        healthy.to_string(): {"state": "ALIVE"},
        unverified.to_string(): {"state": "ALIVE"},
    });
    runner.play(json!({
        "at": PAUSE_START,
        "silence": ["p2", "p3"],
        "requirement": "MGP1-LIV-003",
        "expect": {"members": alive},
    }))?;
    runner.receive_now(healthy, "GOSSIP", json!({}))?;
    runner.receive_now(unverified, "MEMBERSHIP", json!({}))?;

    runner.pause_until(PAUSE_END);
    runner.receive_now(datagram.from, datagram.kind, datagram.data)?;
    runner.play(json!({"at": PAUSE_END, "paused": true}))?;

    let changes =
        [healthy, unverified].map(|address| json!({"event": "member", "address": address}));
    runner.play(
        json!({"at": PAUSE_END + WATCH_TIME, "expect": {"members": alive, "notEvents": changes}}),
    )
}

fn probes_expire() -> Case {
    /// The time within which a node sends its only member a GOSSIP, even if that timer is late.
    const GOSSIP_TIME: u64 = 1_500;

    let case = declare(
        "MGP1-LIV-004/answer-before-the-tick",
        "lets probes expire only in its tick, and so accepts a PONG that has waited through a pause",
    )
    .describe(format!(
        "A node with default settings has one member, which stops answering at {PAUSE_START} ms. \
         After its next probe, the node is paused until {PAUSE_END} ms. Before its next tick, it \
         gets the PONG for that probe. The probe is far older than `failureTimeout`, so the node \
         must reject the PONG."
    ));
    case.through_adapter(Needs::Core, |adapter| {
        run_timeline(adapter, "MGP1-LIV-004", &Map::new(), WALL, &one_peer(), |runner| {
            runner.play(json!({"at": PAUSE_START, "silence": ["p1"], "expect": {}}))?;
            let probe = runner.wait_for(GOSSIP_TIME, |runner| {
                let probe = runner.sent.iter().find(|sent| sent.is_probe()).cloned();
                expect("MGP1-DIS-001", "a GOSSIP to the only member")
                    .some_or(probe, sent_instead(&runner.sent))
            })?;

            runner.pause_until(PAUSE_END);
            let ping_id = &probe.message["data"]["pingId"];
            runner.receive_now(probe.to, "PONG", json!({"pingId": ping_id}))?;

            let outcome = Some(json!({"verdict": "rejected", "reason": "pong.unsolicited"}));
            runner.check(&Expect { outcome, ..Expect::default() })
        })
    })
}
