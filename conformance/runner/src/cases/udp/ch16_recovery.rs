//! Chapter 16 over UDP. The suite cannot change the clock of a process, so MGP1-REC-007 and
//! MGP1-REC-012 need an adapter. For the other rules about clocks, the peers' clocks are wrong.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cases::udp::shared::entries::send_until_stored;
use crate::cases::udp::shared::leases::{accepts_item, node_and_reader, unsynchronized_node};
use crate::cases::udp::shared::own_data::unless_own_tombstones;
use crate::cases::udp::shared::sync::starts_exchange;
use crate::cases::udp::shared::timing::{HOUR, LEAVE_TIMEOUT};
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::implementation::node::Patience;
use crate::oracle::store::path;
use crate::spec::message::{entry, registration, tombstone, wall_ms};
use crate::udp::{
    Behaviour, Node, Pacer, ReceivedDatagram, UdpHarness, UdpPeer, relying_on_probe_types,
};
use crate::verdict::CaseError;

const TWO_DAYS: u64 = 48 * HOUR;
pub(crate) fn cases() -> Vec<Case> {
    vec![
        unanswered(),
        repeats_until_answered(),
        fast_partners(),
        both_triggers(),
        suspect_answers(),
        older_newcomer(),
        probes_after_a_death(),
        dropped_at_once(),
        equal_timestamps(),
        backdated_tombstone(),
        fast_partner(),
        slow_partner(),
    ]
}

/// A synchronized node whose periodic exchanges are rare, and members that respond to SYNC.
struct QuietCluster {
    node: Arc<Node>,
    pacer: Pacer,
    members: Vec<UdpPeer>,
}

impl QuietCluster {
    fn start(harness: &UdpHarness<'_>, patience: Patience) -> Result<Self, CaseError> {
        // A node without seeds is synchronized at its start (MGP1-SYN-007).
        let settings =
            NodeSettings { patience, sync_intervals: Some(10_000), ..Default::default() };
        let node = harness.start_node(settings)?;
        let member = |number| {
            let peer = harness.peer(&format!("member-{number}"), node.address)?;
            peer.start_responding_to_sync();
            harness.join(&peer).map(|()| peer)
        };
        let members = (0..5).map(member).collect::<Result<_, _>>()?;
        let pacer = harness.pacer(&node)?;
        // Lets the first exchange pass (MGP1-SYN-008).
        pacer.wait(2 * node.timing.gossip_interval)?;
        Ok(Self { node, pacer, members })
    }

    /// Checks that the node starts an exchange with `member` soon after `mark`.
    fn expect_exchange(
        &self,
        requirement: &str,
        member: &UdpPeer,
        seen: usize,
        cause: &str,
    ) -> Result<(), CaseError> {
        // On a busy machine, four members that were SUSPECT for a moment can be queued first.
        let interval = self.node.timing.gossip_interval;
        let is_asked = self
            .pacer
            .wait_until(6 * interval, || member.received_since(seen).iter().any(starts_exchange))?;
        let expected = format!("a SYNC request to a member within {interval} ms after {cause}");
        expect(requirement, expected).that(is_asked, format!("none in {} ms", 6 * interval))
    }
}

fn both_triggers() -> Case {
    let case = declare(
        "MGP1-REC-001/both-triggers",
        "does not sync with a DEAD member that answers, or with one whose digests differ",
    );
    case.over_udp(relying_on_probe_types(|harness| {
        let cluster = QuietCluster::start(harness, Patience::Long)?;
        let requester = &cluster.members[4];
        let seen = requester.received_count();
        requester.fetch_sync_response(|| {
            requester.send_sync_request("", &json!({"0": "0123456789abcdef"}))
        })?;
        cluster.expect_exchange(
            "MGP1-REC-001",
            requester,
            seen,
            "its request with other digests",
        )?;

        // A node that picks a random partner is unlikely to pick the right one every time.
        for member in &cluster.members[2..4] {
            make_dead(harness, &cluster.node, member)?;
            let seen = member.received_count();
            member.start_answering();
            harness.join(member)?;
            cluster.expect_exchange(
                "MGP1-REC-001",
                member,
                seen,
                "it answered while it was DEAD",
            )?;
        }
        Ok(())
    }))
}

/// Lets a member leave, and waits until it is DEAD: then its probes are PINGs.
fn make_dead(harness: &UdpHarness<'_>, node: &Node, member: &UdpPeer) -> Result<(), CaseError> {
    member.stop_answering();
    let seen = member.received_count();
    let is_dead = harness.wait_longer(Duration::from_millis(node.timing.verify_timeout), || {
        member.send("MEMBERSHIP", json!({}));
        let is_ping = |message: &ReceivedDatagram| message.kind() == "PING";
        Ok(member.wait_within(seen, harness.timeout() / 40, is_ping).is_some())
    })?;
    expect("MGP1-LIV-010", "a member that left and does not answer to be DEAD")
        .that(is_dead, "no PING to it")
}

fn suspect_answers() -> Case {
    let case =
        declare("MGP1-REC-009/suspect-answers", "does not sync with a SUSPECT member that answers");
    case.over_udp(|harness| {
        let cluster = QuietCluster::start(harness, Patience::LongWhileSuspect)?;
        let (watcher, times) = (&cluster.members[0], cluster.node.timing);
        for member in &cluster.members[3..] {
            member.stop_answering();
            let is_suspect = harness
                .wait_longer(Duration::from_millis(times.suspect_timeout), || {
                    Ok(!watcher.ask_if_alive(member)?)
                })?;
            expect("MGP1-LIV-008", "a silent member to become SUSPECT")
                .that(is_suspect, "a heartbeat of it")?;
            // The member sends nothing else, because any other message would make it ALIVE too.
            let seen = member.received_count();
            member.start_answering();
            member.wait_since(seen, ReceivedDatagram::is_probe);
            cluster.expect_exchange(
                "MGP1-REC-009",
                member,
                seen,
                "it answered while it was SUSPECT",
            )?;
        }
        Ok(())
    })
}

fn older_newcomer() -> Case {
    let case = declare(
        "MGP1-REC-014/older-newcomer",
        "does not sync with a new member that has been running the longest",
    );
    case.over_udp(|harness| {
        let cluster = QuietCluster::start(harness, Patience::Long)?;
        // The second newcomer has been running even longer, although its fast clock gives it the greatest `updated`.
        let mut newcomers = Vec::new();
        for (clock, running) in [(0, HOUR), (3 * HOUR, 2 * HOUR)] {
            let newcomer = harness.peer("newcomer", cluster.node.address)?;
            newcomer.configure(|behaviour| {
                behaviour.clock = clock.cast_signed();
                behaviour.updated = behaviour.updated + clock - running;
                behaviour.sync = Some(json!({}));
            });
            harness.join(&newcomer)?;
            let cause = format!("it joined, having run for {} h", running / HOUR);
            cluster.expect_exchange("MGP1-REC-014", &newcomer, 0, &cause)?;
            newcomers.push(newcomer);
        }
        Ok(())
    })
}

fn probes_after_a_death() -> Case {
    let case = declare(
        "MGP1-REC-008/probes-after-a-death",
        "probes a member that has just died only every reconnectInterval",
    );
    case.over_udp(relying_on_probe_types(|harness| {
        const PROBES: u64 = 5;
        let node = harness.start_node(NodeSettings::patient())?;
        let interval = node.timing.gossip_interval;
        // Without a live member, MGP1-LIV-018 would apply.
        let _live = harness.join_member("live", &node)?;
        let (dead, pacer) = (harness.join_member("dead", &node)?, harness.pacer(&node)?);
        make_dead(harness, &node, &dead)?;
        dead.ping_and_wait()?;
        let seen = dead.received_count();
        let count = || dead.probes_since(seen).len() as u64;
        let limit = (3 * PROBES + 4) * interval;
        let expected = format!("a PING every {} ms to a member that has just died", 3 * interval);
        let is_probed = pacer.wait_until(limit, || count() >= PROBES)?;
        expect("MGP1-REC-008", &expected)
            .showing(&dead)
            .that(is_probed, format!("{} in {limit} ms", count()))?;
        let probes = dead.probes_since(seen);
        let span = probes[probes.len() - 1].sent_at().saturating_sub(probes[0].sent_at());
        // The first PING may still be a reaction to the member's own messages.
        expect("MGP1-REC-008", &expected)
            .showing(&dead)
            .that(span >= 6 * interval, format!("{} in {span} ms", probes.len()))
    }))
}

/// A node that was told to leave, and whose only member does not confirm the node's write.
struct LeavingNode {
    node: Arc<Node>,
    pacer: Pacer,
    member: UdpPeer,
    /// The member's datagram count and the wall clock just before the signal.
    seen: usize,
    signaled: u64,
}

impl LeavingNode {
    fn start(harness: &UdpHarness<'_>) -> Result<Self, CaseError> {
        if cfg!(not(unix)) {
            return Err(CaseError::Skipped("this system has no SIGTERM".to_owned()));
        }
        let set = vec![("last".to_owned(), json!(1))];
        let node = harness.start_node(NodeSettings { set, ..NodeSettings::patient() })?;
        let member = harness.peer("member", node.address)?;
        // An answer without heartbeats keeps the member ALIVE, but confirms nothing.
        member.configure(|behaviour| behaviour.heartbeats = Value::Null);
        harness.join(&member)?;
        let pacer = harness.pacer(&node)?;
        // By then, the entry is no longer recent.
        pacer.wait(4 * node.timing.gossip_interval)?;
        node.process().wait_until_signals_arrive();
        let (seen, signaled) = (member.received_count(), wall_ms());
        node.process().terminate(Duration::ZERO);
        Ok(Self { node, pacer, member, seen, signaled })
    }

    /// How many milliseconds after the signal the node sent its leave message, if it has.
    fn left_after(&self) -> Option<u64> {
        let received = self.member.received_since(self.seen);
        let leave = received.iter().find(|message| message.kind() == "MEMBERSHIP")?;
        Some(leave.sent_at().saturating_sub(self.signaled))
    }

    /// How long the node waits is only a SHOULD, but it must leave and exit in the end.
    fn check_leaves(&self, harness: &UdpHarness<'_>) -> Result<(), CaseError> {
        let limit = Duration::from_millis(3 * LEAVE_TIMEOUT);
        let has_exited = harness.wait_longer(limit, || Ok(!self.node.process().is_running()))?;
        let expected = "exit status 0 after SIGTERM, even if no member confirms the last write";
        // A second signal would cut the wait short, but the process has exited by now.
        let status = has_exited.then(|| self.node.process().terminate(Duration::ZERO)).flatten();
        let status = expect("MGP1-LIV-020", expected).some(status, "it is still running")?;
        let has_left = harness.wait_briefly(|| self.left_after().is_some());
        expect("MGP1-LIV-019", "a MEMBERSHIP message, even if no member confirms the last write")
            .that(has_left, format!("an exit with status {status} without one"))?;
        expect("MGP1-LIV-020", expected).that(status == 0, format!("status {status}"))
    }

    /// Checks that the node has not left long before its five seconds are over.
    fn check_has_waited(&self) -> Result<(), CaseError> {
        let early = self.left_after().filter(|after| *after < LEAVE_TIMEOUT * 4 / 5);
        expect("MGP1-REC-002", "a leaving node to wait 5 s for an answer with `heartbeats`")
            .showing(&self.member)
            .none(early, |after| format!("a MEMBERSHIP message after {after} ms"))
    }
}

fn unanswered() -> Case {
    let case = declare(
        "MGP1-REC-002/unanswered",
        "leaves before a member has confirmed its last write, or waits forever",
    )
    .also(&["MGP1-LIV-019", "MGP1-LIV-020"]);
    case.over_udp(|harness| {
        let leaving = LeavingNode::start(harness)?;
        leaving.check_leaves(harness)?;
        let after = leaving.left_after().unwrap_or_default();
        expect("MGP1-REC-002", "a MEMBERSHIP message at most 5 s after SIGTERM")
            .that(after <= LEAVE_TIMEOUT + 2_000, format!("one after {after} ms"))?;
        leaving.check_has_waited()
    })
}

fn repeats_until_answered() -> Case {
    let case = declare(
        "MGP1-REC-010/repeats-until-answered",
        "does not repeat its writes before it leaves, or ignores the answer",
    )
    .also(&["MGP1-REC-002"]);
    case.over_udp(|harness| {
        let leaving = LeavingNode::start(harness)?;
        let interval = leaving.node.timing.gossip_interval;
        let count = || {
            let received = leaving.member.received_since(leaving.seen);
            received.iter().filter(|it| !it.is_probe() && it.entry("last").is_some()).count()
        };
        let has_left = || leaving.left_after().is_some();
        leaving.pacer.wait_until(3 * interval, || count() >= 3 || has_left())?;
        leaving.check_has_waited()?;
        let expected = format!("its last write in a broadcast every {} ms", interval / 2);
        expect("MGP1-REC-010", expected)
            .that(count() >= 3, format!("{} broadcasts after SIGTERM", count()))?;
        leaving.member.configure(|behaviour| behaviour.heartbeats = json!({}));
        // Leaving at once is only recommended, but the rounds must end. With keys, the write also
        // follows each probe in a GOSSIP of its own for as long as the write is recent.
        let intervals = if leaving.member.has_keys() { 5 } else { 2 };
        leaving.pacer.wait_until(intervals * interval, has_left)?;
        let before = count();
        leaving.pacer.wait_until(3 * interval, has_left)?;
        let further = count() - before;
        expect("MGP1-REC-010", "no further round once a member has answered a round")
            .showing(&leaving.member)
            .that(further == 0, format!("{further} broadcasts in {} ms", 3 * interval))
    })
}

/// The node that holds at most two tombstones. Cases take turns with it, and the newer tombstones
/// of each case evict those of the previous case.
fn small_store(harness: &UdpHarness<'_>) -> Result<Arc<Node>, CaseError> {
    let limits = vec![("max_tombstones", 2)];
    harness.shared_node_with("two tombstones", NodeSettings { limits, ..NodeSettings::patient() })
}

fn dropped_at_once() -> Case {
    let case = declare(
        "MGP1-REC-003/dropped-at-once",
        "passes on a tombstone that it has dropped at once",
    );
    case.over_udp(|harness| {
        let node = small_store(harness)?;
        let (_exclusive, sender) = (node.exclusive(), harness.join_member("member", &node)?);
        let (other, now) = (harness.join_member("other", &node)?, wall_ms());
        for key in ["kept-1", "kept-2"] {
            send_until_stored(&sender, key, || {
                sender.send_entries(json!({key: tombstone(now, "member")}))
            })?;
        }
        let replaced = json!({"replaced": entry(json!(1), now - 2_000, "member")});
        send_until_stored(&sender, "replaced", || sender.send_entries(replaced.clone()))?;
        let old = tombstone(now - 1_000, "member");
        sender.send_entries(json!({"dropped": old, "replaced": old}));
        other.fetch_heartbeats()?;
        // A later entry shows that the node has broadcast what it considers new.
        let marker = json!({"marker": entry(json!(1), now, "member")});
        send_until_stored(&sender, "marker", || sender.send_entries(marker.clone()))?;
        let broadcast = other.wait_for(|message| message.entry("marker").is_some());
        expect("MGP1-DIS-003", "a broadcast of a new entry").some(broadcast, "none")?;
        let value = || Ok(sender.fetch_entry("replaced")?.filter(|held| held["deleted"] == false));
        let value = sender.poll_until(value, Option::is_none)?;
        expect("MGP1-REC-003", "a tombstone that is dropped at once to delete an older value")
            .none(value, |held| held.to_string())?;
        let relayed = other.all_received().into_iter().find(|it| it.entry("dropped").is_some());
        expect("MGP1-REC-003", "a tombstone that is older than a full list not to be passed on")
            .showing(&relayed)
            .none(relayed.as_ref(), |message| format!("a {} with it", message.kind()))
    })
}

fn equal_timestamps() -> Case {
    let case = declare(
        "MGP1-REC-004/equal-timestamps",
        "breaks a tie between tombstones by key or by arrival",
    );
    case.over_udp(|harness| {
        let node = small_store(harness)?;
        let (_exclusive, member) = (node.exclusive(), harness.join_member("member", &node)?);
        let (keys, now): (Vec<String>, _) =
            ((0..8).map(|n| format!("key-{n}")).collect(), wall_ms());
        let mut wanted = keys.clone();
        wanted.sort_by_key(|key| path(key));
        let mut wanted = wanted.split_off(keys.len() - 2);
        wanted.sort();
        for key in &keys {
            member.send_entries(json!({key: tombstone(now, "member")}));
        }
        let mut held = Vec::new();
        // A node may apply its limits in its next tick.
        harness.wait_until(|| {
            held.clear();
            for key in &keys {
                held.extend(member.fetch_entry(key)?.map(|_| key.clone()));
            }
            Ok(held == wanted)
        })?;
        let requirement = if held.len() == wanted.len() { "MGP1-REC-004" } else { "MGP1-STO-013" };
        let expected = format!("the two tombstones with the greatest paths: {}", wanted.join(", "));
        let actual = format!("it holds {}", held.join(", "));
        unless_own_tombstones(&member, expect(requirement, expected).that(held == wanted, actual))
    })
}

fn backdated_tombstone() -> Case {
    let case = declare(
        "MGP1-REC-005/backdated-tombstone",
        "dates the deletion of a previous registration with its wall clock",
    );
    case.over_udp(|harness| {
        let (_node, member) = node_and_reader(harness)?;
        for (key, written) in [("past", wall_ms() - HOUR), ("ahead", wall_ms() + HOUR)] {
            let mut held = Value::Null;
            let is_deleted = harness.wait_until(|| {
                member.send_entries(json!({key: registration(json!(1), written, "iut")}));
                held = member.fetch_entry(key)?.unwrap_or_default();
                Ok(held["deleted"] == true)
            })?;
            let expected = "a tombstone for a registration of the node's previous run";
            expect("MGP1-STO-015", expected).that(is_deleted, held.to_string())?;
            let expected =
                format!("the timestamp {}, that of the registration plus one", written + 1);
            expect("MGP1-REC-005", expected)
                .that(held["timestamp"] == written + 1, held["timestamp"].to_string())?;
        }
        Ok(())
    })
}

/// No message says whether a node is synchronized. But a node with the profile `leases` stops
/// accepting items soon after it is (MGP1-LEA-005), and a peer can see that.
fn stays_unsynchronized(
    harness: &UdpHarness<'_>,
    requirement: &str,
    cause: &str,
    spoil: impl FnOnce(&mut Behaviour),
) -> Result<(), CaseError> {
    let (node, seed) = unsynchronized_node(harness)?;
    seed.configure(spoil);
    harness.join(&seed)?;
    let patience = Duration::from_millis(node.timing.sync_interval) + harness.timeout();
    let request = seed.wait_within(seed.received_count(), patience, starts_exchange);
    expect("MGP1-SYN-001", "a SYNC request every syncInterval").some(request, "none")?;
    harness.pacer(&node)?.wait(2 * node.timing.gossip_interval)?;
    let is_accepted = harness.wait_until(|| accepts_item(&seed, &seed))?;
    let expected = format!("a node that is not synchronized after {cause}");
    expect(requirement, expected)
        .that(is_accepted, "it has stopped accepting `leases`, like a synchronized node")
}

fn fast_partners() -> Case {
    let case = declare(
        "MGP1-REC-013/fast-partners",
        "asks the same member again after its response was future-dated",
    );
    case.over_udp(|harness| {
        const EXCHANGES: usize = 13;
        const SYNC_INTERVALS: u64 = 2;
        let listen = harness.free_address()?;
        let partners = [harness.peer("one", listen)?, harness.peer("other", listen)?];
        for partner in &partners {
            partner.configure(|it| (it.clock, it.sync) = (TWO_DAYS.cast_signed(), Some(json!({}))));
        }
        let node = harness.start_node(NodeSettings {
            listen,
            seeds: partners.iter().map(UdpPeer::address).collect(),
            sync_intervals: Some(SYNC_INTERVALS),
            ..NodeSettings::patient()
        })?;
        let times = node.timing;
        if times.sync_interval > SYNC_INTERVALS * times.gossip_interval {
            return Err(CaseError::Skipped("the command has no {sync_interval_ms}".to_owned()));
        }
        partners.iter().try_for_each(|partner| harness.join(partner))?;
        let marks = partners.each_ref().map(UdpPeer::received_count);
        // The time and the partner of each exchange.
        let exchanges = || {
            let mut requests = Vec::new();
            for (partner, seen) in partners.iter().zip(marks) {
                let received = partner.received_since(seen).into_iter().filter(starts_exchange);
                requests.extend(received.map(|request| (request.sent_at(), partner.address())));
            }
            requests.sort_unstable();
            // A request is repeated if its response is late.
            requests.dedup_by(|next, last| {
                next.1 == last.1 && next.0 < last.0 + times.sync_interval * 3 / 4
            });
            requests
        };
        let limit = 2 * EXCHANGES as u64 * times.sync_interval;
        let are_enough =
            harness.pacer(&node)?.wait_until(limit, || exchanges().len() >= EXCHANGES)?;
        let expected = format!("an exchange every {} ms", times.sync_interval);
        expect("MGP1-SYN-001", expected)
            .that(are_enough, format!("{} in {limit} ms", exchanges().len()))?;
        // A very late response can still make one exchange look like two.
        let repeats = exchanges().windows(2).filter(|pair| pair[0].1 == pair[1].1).count();
        let expected = "the other member as the partner after each future-dated response";
        expect("MGP1-REC-013", expected).that(
            repeats <= 2,
            format!("the same partner {repeats} times in {EXCHANGES} exchanges"),
        )
    })
}

fn fast_partner() -> Case {
    let case = declare(
        "MGP1-REC-006/fast-partner",
        "is synchronized after an exchange whose last response is future-dated",
    )
    .needs_profile("leases");
    case.over_udp(|harness| {
        stays_unsynchronized(harness, "MGP1-REC-006", "a future-dated response", |seed| {
            seed.clock = TWO_DAYS.cast_signed();
            seed.sync = Some(json!({}));
        })
    })
}

fn slow_partner() -> Case {
    let case = declare(
        "MGP1-REC-011/slow-partner",
        "is synchronized although it skipped the entries of a partner that started in its future",
    )
    .needs_profile("leases");
    case.over_udp(|harness| {
        stays_unsynchronized(harness, "MGP1-REC-011", "skipping a future entry", |seed| {
            seed.updated += TWO_DAYS;
            let skipped = entry(json!(1), seed.updated, "seed");
            seed.sync = Some(json!({"localData": {"skipped": skipped}}));
        })
    })
}
