//! Chapter 9 for a node with a cluster name, which may accept version 0 or reject it.

use std::net::SocketAddr;

use serde_json::{Value, json};

use crate::cases::{Case, Needs, declare};
use crate::checks::expect;
use crate::verdict::CaseError;
use crate::virtual_time::{TimelineRunner, WALL, config, run_timeline};

const RULE: &str = "MGP1-LEG-001";
const SENDER: &str = "127.0.0.1:9050";

pub(crate) fn named_cluster() -> Case {
    let case = declare(
        "MGP1-LEG-001/named-cluster",
        "turns `legacy` off, or half accepts version 0, if it has a cluster name",
    )
    .describe(
        "A node with `legacy` and the cluster name \"blue\" gets a version 0 PING or GOSSIP in \
         either dialect, each on a new node. It may reject the message, but only with the reason \
         `cluster.mismatch`, and then without any effect. If it accepts the message, it must list \
         the sender, answer the PING and store the entry of the GOSSIP. In either case, it must \
         still reject a version 1 PING without `cluster`.",
    );
    case.through_adapter(Needs::Core, |adapter| {
        let config = config(json!({"legacy": true, "cluster": "blue"}));
        for message in messages() {
            run_timeline(adapter, RULE, &config, WALL, &[], |runner| {
                check_version_0(runner, &message)?;
                check_version_1(runner)
            })?;
        }
        Ok(())
    })
}

/// A version 0 message, and what must hold after a node has accepted it.
struct OldMessage {
    text: Value,
    requirement: &'static str,
    effect: Value,
}

fn messages() -> [OldMessage; 4] {
    let seconds = WALL / 1_000;
    let java = |kind: &str, data: Value| json!({"type": kind, "senderId": "old", "timestamp": WALL, "data": data});
    let python = |kind: &str, data: Value| json!({"message_type": kind, "sender_id": "old", "timestamp": seconds, "data": data});

    let ping = |text, data: Value| {
        let effect = json!({"sent": [{"to": SENDER, "message": {"data": data}}]});
        OldMessage { text, requirement: "MGP1-LEG-005", effect }
    };
    let gossip = |text| {
        let effect = json!({"entries": {"k": {"value": 1, "sourceNode": "v0"}}});
        OldMessage { text, requirement: "MGP1-LEG-003", effect }
    };
    let entries = |timestamp: u64| json!({"k": {"value": 1, "timestamp": timestamp}});

    [
        ping(java("PING", json!({"pingId": "q"})), json!({"pingId": "q"})),
        ping(python("ping", json!({"ping_id": "q"})), json!({"ping_id": "q"})),
        gossip(java("GOSSIP", json!({"localData": entries(WALL)}))),
        gossip(python("gossip", json!({"local_state": entries(seconds)}))),
    ]
}

fn check_version_0(runner: &mut TimelineRunner<'_>, message: &OldMessage) -> Result<(), CaseError> {
    let sender: SocketAddr = SENDER.parse().expect("the constant is an address");
    runner.deliver(sender, message.text.to_string().as_bytes())?;

    let outcome = runner.outcome().cloned().unwrap_or_default();
    let is_accepted = outcome["verdict"] == "accepted";
    expect(RULE, "a version 0 message to be accepted, or rejected as `cluster.mismatch`")
        .that(is_accepted || outcome["reason"] == "cluster.mismatch", outcome.to_string())?;

    let at = runner.now().mono;
    let step = |requirement: &str, expect: &Value| json!({"at": at, "requirement": requirement, "expect": expect});
    if is_accepted {
        runner.play(step(message.requirement, &message.effect))?;
        runner.play(step("MGP1-LEG-004", &json!({"members": {SENDER: {"state": "ALIVE"}}})))
    } else {
        let nothing = json!({"counts": {"members": 0, "entries": 0}, "notSent": [{"to": SENDER}]});
        runner.play(step("MGP1-ERR-002", &nothing))
    }
}

fn check_version_1(runner: &mut TimelineRunner<'_>) -> Result<(), CaseError> {
    let ping = json!({"type": "PING", "data": {"pingId": "q"}});
    runner.play(json!({
        "at": runner.now().mono,
        "receive": {"from": "127.0.0.1:9051", "message": ping},
        "requirement": "MGP1-ENV-004",
        "expect": {"outcome": {"verdict": "rejected", "reason": "cluster.mismatch"}},
    }))
}
