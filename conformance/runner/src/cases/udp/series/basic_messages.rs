//! Does the node accept one plain message of each type? These cases run first
//! ([`Level::Basic`]). If one of them fails, the cases that rely on it are skipped.

use serde_json::json;

use crate::cases::{Case, Level, declare};
use crate::checks::expect;
use crate::spec::message::{entry, tombstone, wall_ms};
use crate::udp::blockers::Scope;
use crate::verdict::Topic;

/// Each case relies on the behavior that the cases before it check.
pub(crate) fn cases() -> Vec<Case> {
    vec![plain_ping(), plain_pong(), plain_sync(), plain_gossip()]
}

fn plain_ping() -> Case {
    let case = declare(
        "MGP1-LIV-001/plain-ping",
        "answers no PING, or from another port, or to its `address` instead of its source",
    )
    .also(&["MGP1-ENV-002"])
    .at_level(Level::Basic)
    .describe(
        "A peer that never answers probes sends a PING. A second peer sends a PING whose `address` \
         names a third socket. The node must answer each with a PONG that has the same `pingId`. \
         The PONG must go to the UDP source address of the PING, and come from the node's own \
         address.",
    );
    case.over_udp(|harness| {
        let node = harness.shared_node()?;
        // A sender that never becomes a member must get an answer too.
        harness.silent_peer("stranger", node.address)?.ping_and_wait()?;

        let peer = harness.peer("ping", node.address)?;
        let elsewhere = harness.silent_peer("elsewhere", node.address)?;
        peer.configure(|behaviour| behaviour.address = elsewhere.address());
        let answered = peer.ping_and_wait();

        let pong_elsewhere =
            elsewhere.all_received().into_iter().find(|message| message.kind().is_pong());
        let misdirected = if answered.is_err() { pong_elsewhere } else { None };
        let expected = format!("the answer to a PING at its UDP source address {}", peer.address());
        let actual = format!("an answer at {}, the `address` in the PING", elsewhere.address());
        expect("MGP1-LIV-001", expected)
            .because(
                "an answer goes to the UDP source of its probe, whatever `address` the probe has",
            )
            .showing(&misdirected)
            .showing(&peer)
            .that(misdirected.is_none(), actual)?;
        answered.map(drop)
    })
}

fn plain_pong() -> Case {
    let case = declare("MGP1-LIV-003/plain-pong", "does not add a peer that answers its probe")
        .also(&["MGP1-LIV-001", "MGP1-LIV-002", "MGP1-LIV-005"])
        .at_level(Level::Basic)
        .describe(
            "A new peer sends a GOSSIP with a `pingId`, which the node must answer. The node must \
             also probe the peer, and the peer answers that probe. That makes the peer a member, \
             so the answer to one of its next GOSSIPs must have `heartbeats`.",
        );
    case.over_udp(|harness| harness.join_member("pong", &*harness.shared_node()?).map(drop))
}

fn plain_sync() -> Case {
    let case = declare("MGP1-SYN-002/plain-sync", "does not respond to SYNC")
        .basic_for(Scope::SyncRequests)
        .describe(
            "A member sends a SYNC request with empty `digests`. Its prefix is the first 16 or \
             more digits of the path of the key `nothing`, which nobody wrote. The node must send \
             a response for the same prefix, without an entry for that key.",
        );
    case.over_udp(|harness| {
        let node = harness.shared_node()?;
        let held = harness.join_member("sync", &node)?.fetch_entry("nothing")?;
        expect("MGP1-SYN-003", "no entry for a key that nobody wrote")
            .none(held, |entry| entry.to_string())
    })
}

fn plain_gossip() -> Case {
    let case = declare(
        "MGP1-STO-006/plain-gossip",
        "ignores the entries of a member, or leaves them out of its SYNC responses",
    )
    .also(&["MGP1-SYN-003", "MGP1-SYN-004"])
    .basic_for(Scope::Entries)
    .describe(
        "A member sends an entry for the key `plain`, and then a tombstone for the key `deleted`, \
         each in a GOSSIP without a `pingId`. After each, it sends a SYNC request with empty \
         `digests` for the first 16 or more digits of that key's path. The response must contain \
         the entry, and not merely name its digit in `more`. A node that ignores the tombstone \
         altogether passes, because other cases report that.",
    );
    case.over_udp(|harness| {
        let node = harness.shared_node()?;
        let peer = harness.join_member("gossip", &node)?;
        let now = wall_ms();
        let plain = entry(json!(1), now, "gossip");

        for (key, sent) in [("plain", plain), ("deleted", tombstone(now, "gossip"))] {
            peer.send_entries(json!({key: sent}));
            let gossip = peer.last_sent();
            let read = || peer.fetch_sync_response(|| peer.send_entry_request(key));
            let response = peer.poll_for_effect(read, |response| response.entry(key).is_some())?;

            let is_in_response = response.entry(key).is_some();
            // A node that has stored the entry passes it on in its broadcast or its probes.
            let is_stored = is_in_response
                || peer.all_received().iter().any(|message| message.entry(key).is_some());
            // Few cases need tombstones, so a node that ignores them must not block the rest.
            if !is_stored && key == "deleted" {
                continue;
            }

            let is_deferred =
                response.get("data/more").as_str().is_some_and(|more| !more.is_empty());
            for (requirement, holds) in [
                ("MGP1-STO-006", is_stored),
                ("MGP1-SYN-004", is_in_response || !is_deferred),
                ("MGP1-SYN-003", is_in_response),
            ] {
                let expected = format!("the entry {key:?} that a member sent, in a SYNC response");
                let why = "the entry is new and from a verified member, so the node \
                    stores it; the request has no digests, and this entry alone \
                    fits into a response";
                expect(requirement, expected)
                    .because(why)
                    .about(Topic::Key(key.to_owned()))
                    .showing(&response)
                    .showing(&gossip)
                    .that(holds, response.get("data").to_string())?;
            }
        }
        Ok(())
    })
}
