//! Chapter 18 (`LEA`): registrations that outlive their writer. A peer cannot see what the node's
//! readers see, but the `leases` of the node's messages have an item `[time, cutoff]` per writer.
//!
//! The timestamps of MGP1-LEA-003 matter only when the clock of the node goes back, so that part of
//! the requirement needs an adapter.
//!
//! Leases that must not expire last an hour, so that a busy machine cannot change a result.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cases::udp::shared::entries::send_until_stored;
use crate::cases::udp::shared::leases::{
    DEADLINE_INTERVALS, NODE_WITH_READER, ask_if_accepted, describe_item, fetch_item_for,
    node_and_reader, unsynchronized_node,
};
use crate::cases::udp::shared::options::PATIENT;
use crate::cases::udp::shared::timing::{HOUR, latest_time};
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::LeaseItem;
use crate::spec::message::{registration, wall_ms, with};
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::{CaseError, MessageKind};

/// A lease that has to expire during a case, in `gossipInterval`s. The suite waits 20 for that.
const SHORT_LEASE_INTERVALS: u64 = 3;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        live_writer(),
        countdown(),
        last_answer(),
        cutoff_after_restart(),
        new_address(),
        own_lease(),
        new_node(),
    ]
}

fn live_writer() -> Case {
    let case = declare(
        "MGP1-LEA-004/live-writer",
        "does not name the lease of a live writer in its responses, answers or probes",
    )
    .describe(format!(
        "A member announces a `lease` of an hour in its answers, and sends a registration that is \
         dated at its `updated`. It requests the registration by SYNC, and then keeps renewing it, \
         so that it is a recent entry in the node's answers and probes. The SYNC response, an \
         answer and a probe that carry the registration must each have an item for the member's id \
         in `leases`. That item must be the whole lease, {HOUR}, and the member's `updated`. With \
         keys, the GOSSIP that follows with the entries stands for the answer and the probe. \
         {PATIENT}"
    ));
    case.over_udp(|harness| {
        let node = harness.start_node(NodeSettings::patient())?;
        let agent = Agent::join(harness, &node, json!(HOUR))?;
        check_named_in_response(&agent.peer, &agent)?;

        for (kind, place) in
            [(MessageKind::Pong, "an answer"), (MessageKind::GossipProbe, "a probe")]
        {
            let message = wait_for_registration_in(harness, &agent, kind)?;
            let expected = format!("a recent registration in {place}");
            let message = expect("MGP1-LEA-004", expected)
                .some(message, format!("no {kind} with that registration"))?;
            let item = message.extensions.leases.get(&agent.id).copied();
            check_named(item, &agent, place)?;
        }
        Ok(())
    })
}

/// Waits for a message of this kind that brings the agent its own registration.
fn wait_for_registration_in(
    harness: &UdpHarness<'_>,
    agent: &Agent,
    kind: MessageKind,
) -> Result<Option<ReceivedDatagram>, CaseError> {
    /// The agent renews its registration this often within the timeout, which keeps it recent.
    const RENEWALS: u32 = 40;

    let Agent { peer, id, .. } = agent;
    let item = |message: &ReceivedDatagram| message.extensions.leases.get(id).copied();
    let carries_registration = |message: &ReceivedDatagram| {
        // With keys, recent entries travel in a GOSSIP that looks like a broadcast (MGP1-SEA-002).
        let is_sealed_follow_up =
            peer.has_keys() && message.kind().is_gossip() && item(message).is_some();
        message.entry(id).is_some() && (message.kind() == kind || is_sealed_follow_up)
    };

    let mut found = None;
    harness.wait_until(|| {
        peer.send_entries(json!({id: registration(json!(1), wall_ms(), id)}));
        peer.fetch_heartbeats()?;
        found = peer.wait_within(0, harness.timeout() / RENEWALS, carries_registration);
        Ok(found.is_some())
    })?;
    Ok(found)
}

fn countdown() -> Case {
    let case = declare(
        "MGP1-LEA-001/countdown",
        "ends a lease too early or never, or when it removes the DEAD member",
    )
    .also(&["MGP1-LEA-004"])
    .describe(format!(
        "A node with a `deadRetention` of at least 100 ms has two members with one registration \
         each, and `lease`s of an hour and of {SHORT_LEASE_INTERVALS} `gossipInterval`s. Both send \
         a MEMBERSHIP message and stop answering, and a third member keeps requesting their \
         registrations by SYNC. The item in `leases` for the long lease must keep its writer's \
         `updated` as the cutoff, and must count down, but no faster than time passes, even after \
         the node has removed the DEAD member. The item for the short lease must disappear, or \
         have the time 0. {PATIENT}"
    ));
    case.over_udp(|harness| {
        let (node, reader) = node_and_reader(harness)?;
        let timing = node.timing;
        let long = Agent::join(harness, &node, json!(HOUR))?;
        let short_lease = SHORT_LEASE_INTERVALS * timing.gossip_interval;
        let short = Agent::join(harness, &node, json!(short_lease))?;
        check_named_in_response(&reader, &long)?;

        let left = wall_ms();
        long.leave();
        short.leave();

        // A command without {dead_retention_ms} keeps the member for longer than this case waits.
        let until_removed =
            latest_time(timing.dead_retention.min(timing.failure_timeout), timing.gossip_interval);
        let delay = Duration::from_millis(timing.verify_timeout + until_removed);
        let has_counted_down = harness.wait_longer(delay, || {
            harness.sleep_ms(timing.gossip_interval / 4);
            let remaining = check_still_running(&reader, &long, left)?;
            Ok(remaining + until_removed <= HOUR)
        })?;
        let expected = "the remaining time of a running lease in `leases`";
        let why = format!(
            "the member has left and has not answered, so it is DEAD after \
            `verifyTimeout`, and its lease of {HOUR} ms counts down from then"
        );
        expect("MGP1-LEA-004", expected)
            .because(why)
            .that(has_counted_down, describe_item(fetch_item(&reader, &long)?))?;

        let has_expired = harness.wait_until(|| Ok(fetch_item(&reader, &short)?.is_none()))?;
        let expected = format!("a lease of {short_lease} ms to expire");
        let why = format!(
            "the member has left and has not answered, so it is DEAD after \
            `verifyTimeout`, and its lease has run out {short_lease} ms later"
        );
        expect("MGP1-LEA-001", expected)
            .because(why)
            .that(has_expired, describe_item(fetch_item(&reader, &short)?))?;

        if timing.dead_retention > timing.failure_timeout {
            // The node has not removed the DEAD member yet, so that part of the lease is unchecked.
            return Err(harness.skip_for_default_of("dead_retention_ms"));
        }
        Ok(())
    })
}

/// Checks the one-hour lease of an agent that left at the time `left`. Returns the remaining time.
fn check_still_running(reader: &UdpPeer, agent: &Agent, left: u64) -> Result<u64, CaseError> {
    /// The milliseconds by which the node's clock may have outrun the suite's. A correct node
    /// starts the countdown only when the agent is DEAD, so it has counted less than the time since
    /// `left`. A lease that ends early or runs fast fails.
    const CLOCK_TOLERANCE: u64 = 10;

    let item = fetch_item(reader, agent)?;
    let elapsed = wall_ms() - left;
    let expected = format!("a running lease with its member's cutoff {}", agent.started);
    expect("MGP1-LEA-001", expected)
        .observed_if(item.is_some())
        .that(item.is_none_or(|item| item.cutoff == agent.started), describe_item(item))?;

    let running = item.filter(|item| item.time + elapsed + CLOCK_TOLERANCE >= HOUR);
    let expected = format!("a lease of {HOUR} ms to keep running after its member left");
    let why = format!(
        "the lease starts only when the member is DEAD, and outlasts its removal, \
        so at most {elapsed} ms of it have passed"
    );
    let running = expect("MGP1-LEA-001", expected).because(why).some(
        running,
        format!("{}, {elapsed} ms after the member began to leave", describe_item(item)),
    )?;
    Ok(running.time)
}

fn last_answer() -> Case {
    let case = declare(
        "MGP1-LEA-001/last-answer",
        "keeps an earlier `lease`, takes one from a GOSSIP, or rejects or uses an invalid one",
    )
    .describe(format!(
        "A member announces a `lease` of an hour in its answers, and sends a registration that is \
         dated at its `updated`. It then sends a GOSSIP with a `lease` of two hours, which the \
         node must ignore. Next it restarts six times, and its answers have the `lease` 1800000, \
         the string `\"5000\"`, 3600000, none, -1 and 0.5. It must become a verified member each \
         time. When another member requests the registration by SYNC, the item in `leases` must \
         have the time of the last answer, or be absent or have the time 0 if that `lease` was \
         absent or invalid. {NODE_WITH_READER}"
    ));
    case.over_udp(|harness| {
        let (node, reader) = node_and_reader(harness)?;
        let agent = Agent::join(harness, &node, json!(HOUR))?;
        let gossip = with(agent.peer.build_message("GOSSIP", json!({})), "lease", json!(2 * HOUR));
        check_named_in_response(&reader, &agent)?;

        agent.peer.send_message(&gossip);
        let item = fetch_item(&reader, &agent)?;
        expect("MGP1-LEA-001", "a `lease` in a GOSSIP to be ignored")
            .that(item.is_some_and(|item| item.time <= HOUR), describe_item(item))?;

        let leases = [
            json!(HOUR / 2), // shorter than before
            json!("5000"),   // a string
            json!(HOUR),     // valid again
            Value::Null,     // absent
            json!(-1),       // negative
            json!(0.5),      // a fraction
        ];
        for lease in leases {
            let wanted = lease.as_u64();
            let restarted = agent.restart(harness, lease.clone());
            let is_invalid = wanted.is_none() && !lease.is_null();
            if is_invalid {
                let is_rejected = matches!(restarted, Err(CaseError::Violated(_)));
                let expected = format!("a PONG with the invalid `lease` {lease} to be an answer");
                expect("MGP1-LEA-001", expected)
                    .that(!is_rejected, "its sender did not become a verified member")?;
            }
            restarted?;

            let time = wanted.unwrap_or(0);
            let expected = format!("a lease of {time} ms after an answer whose `lease` is {lease}");
            check_item(&reader, &agent, |item| {
                expect("MGP1-LEA-001", &expected)
                    .that(item.map(|item| item.time) == wanted, describe_item(item))
            })?;
        }
        Ok(())
    })
}

fn cutoff_after_restart() -> Case {
    let case = declare(
        "MGP1-LEA-002/cutoff-after-restart",
        "does not carry registrations over a restart, or does so after the lease has expired",
    )
    .describe(format!(
        "A member announces a `lease` of an hour in its answers, and sends a registration that is \
         dated at its `updated`. Another member reads the cutoff from the `leases` of SYNC \
         responses. The writer restarts with a new `updated` while it is live, and again after it \
         has left and its lease has begun to run, and neither restart may raise the cutoff. Then \
         it restarts with a `lease` of one `gossipInterval`, leaves, and returns with the long \
         `lease` after the short one has expired. The cutoff must now be its new `updated`, and \
         stay so after one more restart. {NODE_WITH_READER}"
    ));
    case.over_udp(|harness| {
        let (node, reader) = node_and_reader(harness)?;
        let agent = Agent::join(harness, &node, json!(HOUR))?;
        check_named_in_response(&reader, &agent)?;

        let leave_and_wait_until = |what: &str, is_wanted: fn(Option<LeaseItem>) -> bool| {
            agent.leave();
            let delay = Duration::from_millis(node.timing.verify_timeout);
            let is_done =
                harness.wait_longer(delay, || Ok(is_wanted(fetch_item(&reader, &agent)?)))?;
            expect("MGP1-LEA-001", format!("the lease of a member that has left to {what}"))
                .that(is_done, describe_item(fetch_item(&reader, &agent)?))
        };

        let check_restart_carries_over = |when: &str| {
            agent.restart(harness, json!(HOUR))?;
            let item = fetch_item(&reader, &agent)?;
            let expected =
                format!("a cutoff of at most {} for a writer that restarts {when}", agent.started);
            expect("MGP1-LEA-002", expected)
                .that(item.is_some_and(|item| item.cutoff <= agent.started), describe_item(item))
        };

        check_restart_carries_over("while it is live")?;
        let is_counting_down = |item: Option<LeaseItem>| item.is_some_and(|item| item.time < HOUR);
        leave_and_wait_until("count down", is_counting_down)?;
        check_restart_carries_over("within its lease")?;

        // Shorten the lease, and let it expire.
        agent.restart(harness, json!(node.timing.gossip_interval))?;
        leave_and_wait_until("expire", |item| item.is_none())?;

        // The node stops naming a lease at once, but may end it only in its next tick.
        harness.pacer(&node)?.wait(node.timing.gossip_interval)?;
        let updated = agent.restart(harness, json!(HOUR))?;

        // A second restart must not bring back what is hidden.
        for _ in 0..2 {
            let expected =
                format!("the cutoff {updated} for a writer that returned after its lease");
            check_item(&reader, &agent, |item| {
                expect("MGP1-LEA-002", &expected)
                    .that(item.is_some_and(|item| item.cutoff == updated), describe_item(item))
            })?;
            agent.restart(harness, json!(HOUR))?;
        }
        Ok(())
    })
}

fn new_address() -> Case {
    let case = declare(
        "MGP1-LEA-002/new-address",
        "hides the registrations of an agent that restarts at another address",
    )
    .also(&["MGP1-LEA-004"])
    .describe(format!(
        "A member announces a `lease` of an hour in its answers, and sends a registration that is \
         dated at its `updated`. A second peer joins with the same id, a later `updated` and a \
         `lease` of two hours. When a third member requests the registration by SYNC, the item in \
         `leases` must have the time of two hours, and a cutoff no later than the first `updated`. \
         The first peer then restarts with a `lease` of 1 ms and leaves. After `verifyTimeout` and \
         two `gossipInterval`s, the same must still hold. {NODE_WITH_READER}"
    ));
    case.over_udp(|harness| {
        let (node, reader) = node_and_reader(harness)?;
        let agent = Agent::join(harness, &node, json!(HOUR))?;
        check_named_in_response(&reader, &agent)?;

        let moved = harness.peer(&agent.id, node.address)?;
        moved.configure(|behaviour| {
            behaviour.updated += 1;
            behaviour.lease = json!(2 * HOUR);
        });
        harness.join(&moved)?;

        let check = |when: &str| {
            let has_longest =
                |item: &Option<LeaseItem>| item.is_some_and(|item| item.time == 2 * HOUR);
            let item = reader.poll_until(|| fetch_item(&reader, &agent), has_longest)?;
            expect("MGP1-LEA-004", format!("the longest lease of the writer's id {when}"))
                .that(has_longest(&item), describe_item(item))?;
            expect("MGP1-LEA-002", format!("a cutoff of at most {} {when}", agent.started))
                .that(item.is_some_and(|item| item.cutoff <= agent.started), describe_item(item))
        };
        check("while the writer is a member at two addresses")?;

        // Once the first member is DEAD, its short running lease no longer hides a wrong cutoff.
        let timing = node.timing;
        agent.restart(harness, json!(1))?;
        agent.leave();
        harness.pacer(&node)?.wait(latest_time(timing.verify_timeout, timing.gossip_interval))?;
        check("after the member at the writer's first address has left")
    })
}

fn own_lease() -> Case {
    /// For how many `gossipInterval`s the registration must stay. A node that ignores its lease
    /// deletes it within one (MGP1-STO-015).
    const KEPT_INTERVALS: u64 = 3;

    let case = declare(
        "MGP1-LEA-001/own-lease",
        "does not announce its lease, or deletes its previous registrations at once or never",
    )
    .also(&["MGP1-LEA-003", "MGP1-LEA-004"])
    .may_skip()
    .describe(format!(
        "The suite starts a node with a lease of an hour, and later one with a lease of \
         {SHORT_LEASE_INTERVALS} `gossipInterval`s. Each must announce its `lease` in the answers \
         to a PING and to a GOSSIP, and then gets a registration with its own id that is dated an \
         hour back. After {KEPT_INTERVALS} intervals, the first node must still hold that \
         registration, and its SYNC response must have an item for its own id with the cutoff 0 \
         and a time of at most an hour. The second node must replace the registration with a \
         tombstone. Both nodes have a `suspectTimeout` of 35 and a `failureTimeout` of 60 \
         `gossipInterval`s if the command takes them."
    ));
    case.over_udp(|harness| {
        let is_deleted = |member: &UdpPeer| {
            Ok(member.fetch_entry("previous")?.is_some_and(|entry| entry["deleted"] == true))
        };

        let (node, member) = restarted_node(harness, HOUR)?;
        let interval = node.timing.gossip_interval;
        harness.pacer(&node)?.wait(KEPT_INTERVALS * interval)?;
        let is_gone = is_deleted(&member)?;
        let expected = "a node to keep the registrations of its previous run during its lease";
        expect("MGP1-LEA-003", expected).that(!is_gone, "a tombstone")?;

        let item = fetch_item_for(&member, "previous", "iut")?;
        let expected = "an item with the cutoff 0 for the node itself while it keeps them";
        let is_right = item.is_some_and(|item| item.cutoff == 0 && item.time <= HOUR);
        expect("MGP1-LEA-004", expected).that(is_right, describe_item(item))?;

        let (_node, member) = restarted_node(harness, SHORT_LEASE_INTERVALS * interval)?;
        let is_gone = harness.wait_until(|| is_deleted(&member))?;
        let expected = "a tombstone for a registration of the previous run after the lease";
        expect("MGP1-LEA-003", expected).that(is_gone, "no tombstone")
    })
}

/// Starts a node with this lease, checks that it announces the lease, and gives it a registration
/// of its previous run.
fn restarted_node(harness: &UdpHarness<'_>, lease: u64) -> Result<(Arc<Node>, UdpPeer), CaseError> {
    let settings = NodeSettings { lease_ms: Some(lease), ..NodeSettings::patient() };
    let node = harness.start_node(settings)?;
    let member = harness.join_member("member", &node)?;

    for kind in ["PING", "GOSSIP"] {
        let announced = member.probe_and_wait(kind, json!({}))?.extensions.lease;
        let expected = format!("the configured `lease` {lease} in the answer to a {kind}");
        expect("MGP1-LEA-001", expected)
            .that(announced == lease, format!("a lease of {announced} ms"))?;
    }

    let entries = json!({"previous": registration(json!(1), wall_ms() - HOUR, "iut")});
    send_until_stored(&member, "previous", || member.send_entries(entries.clone()))?;
    Ok((node, member))
}

fn new_node() -> Case {
    let case = declare(
        "MGP1-LEA-005/new-node",
        "ignores `leases` while it is new, or accepts them from any host or at any time",
    )
    .describe(format!(
        "A node's only seed answers probes but ignores SYNC requests, so the node is not \
         synchronized. After {DEADLINE_INTERVALS} `gossipInterval`s, the seed sends a registration \
         of an absent writer, with an item of an hour in `leases` between two invalid items. The \
         node must accept the item, and so name that writer in its own SYNC response with the \
         registration. It must ignore such an item from a non-member. If the node claims \
         `anti-entropy`, the seed then responds to SYNC requests, and the node must stop accepting \
         the seed's items for further writers. {PATIENT}"
    ));
    case.over_udp(|harness| {
        let (node, seed) = unsynchronized_node(harness)?;
        let is_accepted = ask_if_accepted(&harness.silent_peer("stranger", node.address)?, &seed)?;
        let expected = "the `leases` of an unverified sender to be ignored";
        expect("MGP1-LEA-005", expected).that(!is_accepted, "the node names that writer")?;

        // A node without this profile is never synchronized, so it has no deadline.
        if !harness.claims("anti-entropy") {
            return Ok(());
        }

        seed.start_responding_to_sync();
        let delay = Duration::from_millis(node.timing.sync_interval);
        let has_stopped = harness.wait_longer(delay, || {
            harness.sleep_ms(node.timing.gossip_interval);
            Ok(!ask_if_accepted(&seed, &seed)?)
        })?;
        let expected = "`leases` to be ignored from one gossipInterval after the first exchange";
        expect("MGP1-LEA-005", expected).that(has_stopped, "the node keeps accepting items")
    })
}

/// A member with a lease and one registration, whose key is the member's id.
struct Agent {
    peer: UdpPeer,
    id: String,
    /// The `updated` of its first run, and the `timestamp` of its registration.
    started: u64,
}

impl Agent {
    fn join(harness: &UdpHarness<'_>, node: &Node, lease: Value) -> Result<Self, CaseError> {
        let id = format!("agent-{:08x}", rand::random::<u32>());
        let peer = harness.peer(&id, node.address)?;
        let started = peer.behaviour().updated;
        peer.configure(|behaviour| behaviour.lease = lease);
        harness.join(&peer)?;

        let entries = json!({&id: registration(json!(1), started, &id)});
        send_until_stored(&peer, &id, || peer.send_entries(entries.clone()))?;
        Ok(Self { peer, id, started })
    }

    /// Makes the agent DEAD after `verifyTimeout`.
    fn leave(&self) {
        self.peer.stop_answering();
        self.peer.send("MEMBERSHIP", json!({}));
    }

    /// Starts a new run with this lease, and returns its `updated`.
    fn restart(&self, harness: &UdpHarness<'_>, lease: Value) -> Result<u64, CaseError> {
        let updated = wall_ms().max(self.peer.behaviour().updated + 1);
        self.peer.configure(|behaviour| {
            behaviour.updated = updated;
            behaviour.lease = lease;
            behaviour.answers = true;
        });
        harness.join(&self.peer)?;
        Ok(updated)
    }
}

fn fetch_item(reader: &UdpPeer, agent: &Agent) -> Result<Option<LeaseItem>, CaseError> {
    fetch_item_for(reader, &agent.id, &agent.id)
}

/// Reads the agent's item until it passes a check, because the node may still be handling an input.
fn check_item(
    reader: &UdpPeer,
    agent: &Agent,
    check: impl Fn(Option<LeaseItem>) -> Result<(), CaseError>,
) -> Result<(), CaseError> {
    let item = reader.poll_until(|| fetch_item(reader, agent), |item| check(*item).is_ok())?;
    check(item)
}

fn check_named_in_response(reader: &UdpPeer, agent: &Agent) -> Result<(), CaseError> {
    check_item(reader, agent, |item| check_named(item, agent, "a SYNC response"))
}

/// Checks the item of a live agent that has just joined, and whose lease lasts an hour.
fn check_named(item: Option<LeaseItem>, agent: &Agent, place: &str) -> Result<(), CaseError> {
    let wanted = LeaseItem { time: HOUR, cutoff: agent.started };
    // Only the cutoff is wrong if the node shows registrations from before the agent's start.
    let is_too_early = item.is_some_and(|item| item.time == HOUR && item.cutoff < agent.started);
    let requirement = if is_too_early { "MGP1-LEA-002" } else { "MGP1-LEA-004" };

    let expected = format!("the item {wanted} for a live writer in the `leases` of {place}");
    expect(requirement, expected).that(item == Some(wanted), describe_item(item))
}
