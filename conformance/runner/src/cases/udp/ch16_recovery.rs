//! Chapter 16 (`REC`): recovery from outages, shutdowns, full stores and clock skew.
//!
//! The suite cannot change the clock of a process, so MGP1-REC-007 and MGP1-REC-012 need an
//! adapter. For the other rules about clocks, the peers' clocks are wrong.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cases::udp::shared::entries::send_until_stored;
use crate::cases::udp::shared::leases::{ask_if_accepted, node_and_reader, unsynchronized_node};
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
    Behaviour, Node, Pacer, ReceivedDatagram, UdpHarness, UdpPeer, excused_if_members_get_pings,
};
use crate::verdict::CaseError;

const TWO_DAYS: u64 = 48 * HOUR;
const MAX_TOMBSTONES: u8 = 2;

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

/// One member sends a SYNC request whose digests differ from the node's. Two more members become
/// DEAD and answer again. The node should promptly start an exchange with each of the three.
fn both_triggers() -> Case {
    let case = declare(
        "MGP1-REC-001/both-triggers",
        "does not sync with a DEAD member that answers, or with one whose digests differ",
    );
    case.over_udp(excused_if_members_get_pings(|harness| {
        let cluster = QuietCluster::start(harness, Patience::Long)?;
        let requester = &cluster.members[4];
        let seen = requester.received_count();

        let other_digests = json!({"0": "0123456789abcdef"});
        requester.fetch_sync_response(|| requester.send_sync_request("", &other_digests))?;
        let cause = "its request with other digests";
        cluster.check_exchange("MGP1-REC-001", requester, seen, cause)?;

        // A node that picks a random partner is unlikely to pick the right one every time.
        for member in &cluster.members[2..4] {
            make_dead(harness, &cluster.node, member)?;
            let seen = member.received_count();
            member.start_answering();
            harness.join(member)?;
            let cause = "it answered while it was DEAD";
            cluster.check_exchange("MGP1-REC-001", member, seen, cause)?;
        }
        Ok(())
    }))
}

/// Two members in turn stay silent until they are SUSPECT, and then answer a probe. The node should
/// promptly start an exchange with each.
fn suspect_answers() -> Case {
    let case =
        declare("MGP1-REC-009/suspect-answers", "does not sync with a SUSPECT member that answers");
    case.over_udp(|harness| {
        let cluster = QuietCluster::start(harness, Patience::LongWhileSuspect)?;
        let watcher = &cluster.members[0];
        let silence = Duration::from_millis(cluster.node.timing.suspect_timeout);

        for member in &cluster.members[3..] {
            member.stop_answering();
            let is_suspect = harness.wait_longer(silence, || Ok(!watcher.ask_if_alive(member)?))?;
            expect("MGP1-LIV-008", "a silent member to become SUSPECT")
                .that(is_suspect, "a heartbeat of it")?;

            // The member sends nothing else, because any other message would make it ALIVE too.
            let seen = member.received_count();
            member.start_answering();
            member.wait_since(seen, ReceivedDatagram::is_probe);
            let cause = "it answered while it was SUSPECT";
            cluster.check_exchange("MGP1-REC-009", member, seen, cause)?;
        }
        Ok(())
    })
}

/// A peer joins that has been running for an hour. A second has been running for two, although its
/// fast clock gives it the greatest `updated`. The node should start an exchange with each.
fn older_newcomer() -> Case {
    let case = declare(
        "MGP1-REC-014/older-newcomer",
        "does not sync with a new member that has been running the longest",
    );
    case.over_udp(|harness| {
        let cluster = QuietCluster::start(harness, Patience::Long)?;
        let mut newcomers = Vec::new();
        for (skew, uptime) in [(0, HOUR), (3 * HOUR, 2 * HOUR)] {
            let newcomer = harness.peer("newcomer", cluster.node.address)?;
            newcomer.configure(|behaviour| {
                behaviour.clock = skew.cast_signed();
                behaviour.updated = behaviour.updated + skew - uptime;
                behaviour.sync = Some(json!({}));
            });
            harness.join(&newcomer)?;
            let cause = format!("it joined, having run for {} h", uptime / HOUR);
            cluster.check_exchange("MGP1-REC-014", &newcomer, 0, &cause)?;
            newcomers.push(newcomer);
        }
        Ok(())
    })
}

/// A synchronized node whose periodic exchanges are rare, and five members that respond to SYNC.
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
        let mut members = Vec::new();
        for number in 0..5 {
            let peer = harness.peer(&format!("member-{number}"), node.address)?;
            peer.start_responding_to_sync();
            harness.join(&peer)?;
            members.push(peer);
        }
        let pacer = harness.pacer(&node)?;
        // Lets the first exchange pass (MGP1-SYN-008).
        pacer.wait(2 * node.timing.gossip_interval)?;
        Ok(Self { node, pacer, members })
    }

    /// Checks that the node soon starts an exchange with `member`, ignoring `seen` datagrams.
    fn check_exchange(
        &self,
        requirement: &str,
        member: &UdpPeer,
        seen: usize,
        cause: &str,
    ) -> Result<(), CaseError> {
        // On a busy machine, four members that were SUSPECT for a moment can be queued first.
        let interval = self.node.timing.gossip_interval;
        let has_request = || member.received_since(seen).iter().any(starts_exchange);
        let is_asked = self.pacer.wait_until(6 * interval, has_request)?;
        let expected = format!("a SYNC request to a member within {interval} ms after {cause}");
        expect(requirement, expected).that(is_asked, format!("none in {} ms", 6 * interval))
    }
}

/// A member leaves and becomes DEAD. The node should probe it every three `gossipInterval`s.
fn probes_after_a_death() -> Case {
    let case = declare(
        "MGP1-REC-008/probes-after-a-death",
        "probes a member that has just died only every reconnectInterval",
    );
    case.over_udp(excused_if_members_get_pings(|harness| {
        const PROBES: u64 = 5;
        let node = harness.start_node(NodeSettings::patient())?;
        let interval = node.timing.gossip_interval;
        // Without a live member, MGP1-LIV-018 would apply.
        let _live = harness.join_member("live", &node)?;
        let dead = harness.join_member("dead", &node)?;
        let pacer = harness.pacer(&node)?;

        make_dead(harness, &node, &dead)?;
        dead.ping_and_wait()?;
        let seen = dead.received_count();
        let count = || dead.probes_since(seen).len() as u64;

        // Three intervals for each probe, and four to spare.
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

/// The node gets SIGTERM, and its only member never confirms its last write. The node waits about
/// five seconds, sends a MEMBERSHIP message, and exits with status 0.
fn unanswered() -> Case {
    let case = declare(
        "MGP1-REC-002/unanswered",
        "leaves before a member has confirmed its last write, or waits forever",
    )
    .also(&["MGP1-LIV-019", "MGP1-LIV-020"]);
    case.over_udp(|harness| {
        const TOLERANCE: u64 = 2_000;
        let leaving = LeavingNode::start(harness)?;

        leaving.check_leaves(harness)?;
        let after = leaving.left_after().unwrap_or_default();
        expect("MGP1-REC-002", "a MEMBERSHIP message at most 5 s after SIGTERM")
            .that(after <= LEAVE_TIMEOUT + TOLERANCE, format!("one after {after} ms"))?;
        leaving.check_has_waited()
    })
}

/// The node gets SIGTERM. It should broadcast its last write in repeated rounds, and stop once its
/// member confirms the write with an answer that has `heartbeats`.
fn repeats_until_answered() -> Case {
    let case = declare(
        "MGP1-REC-010/repeats-until-answered",
        "does not repeat its writes before it leaves, or ignores the answer",
    )
    .also(&["MGP1-REC-002"]);
    case.over_udp(|harness| {
        let leaving = LeavingNode::start(harness)?;
        let interval = leaving.node.timing.gossip_interval;
        let rounds = || {
            let received = leaving.member.received_since(leaving.seen);
            received.iter().filter(|it| !it.is_probe() && it.entry("last").is_some()).count()
        };
        let has_left = || leaving.left_after().is_some();

        leaving.pacer.wait_until(3 * interval, || rounds() >= 3 || has_left())?;
        leaving.check_has_waited()?;
        let expected = format!("its last write in a broadcast every {} ms", interval / 2);
        expect("MGP1-REC-010", expected)
            .that(rounds() >= 3, format!("{} broadcasts after SIGTERM", rounds()))?;

        leaving.member.configure(|behaviour| behaviour.heartbeats = json!({}));
        // Leaving at once is only recommended, but the rounds must end. With keys, the write also
        // follows each probe in a GOSSIP of its own for as long as the write is recent.
        let intervals = if leaving.member.has_keys() { 5 } else { 2 };
        leaving.pacer.wait_until(intervals * interval, has_left)?;
        let before = rounds();
        leaving.pacer.wait_until(3 * interval, has_left)?;
        let further = rounds() - before;
        expect("MGP1-REC-010", "no further round once a member has answered a round")
            .showing(&leaving.member)
            .that(further == 0, format!("{further} broadcasts in {} ms", 3 * interval))
    })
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

        let seen = member.received_count();
        let signaled = wall_ms();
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
        let status = if has_exited { self.node.process().terminate(Duration::ZERO) } else { None };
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

/// A member fills the node's tombstone list, and then sends two older tombstones. The tombstone for
/// `replaced` must still delete that key's value, and the one for `dropped` must not be passed on.
fn dropped_at_once() -> Case {
    let case = declare(
        "MGP1-REC-003/dropped-at-once",
        "passes on a tombstone that it has dropped at once",
    );
    case.over_udp(|harness| {
        let node = small_store(harness)?;
        let _exclusive = node.exclusive();
        let sender = harness.join_member("member", &node)?;
        let other = harness.join_member("other", &node)?;
        let now = wall_ms();
        for key in ["kept-1", "kept-2"] {
            store(&sender, key, &tombstone(now, "member"))?;
        }
        store(&sender, "replaced", &entry(json!(1), now - 2_000, "member"))?;

        let old = tombstone(now - 1_000, "member");
        sender.send_entries(json!({"dropped": old, "replaced": old}));
        other.fetch_heartbeats()?;
        // A later entry shows that the node has broadcast what it considers new.
        store(&sender, "marker", &entry(json!(1), now, "member"))?;
        let broadcast = other.wait_for(|message| message.entry("marker").is_some());
        expect("MGP1-DIS-003", "a broadcast of a new entry").some(broadcast, "none")?;

        let fetch = || Ok(sender.fetch_entry("replaced")?.filter(|held| held["deleted"] == false));
        let value = sender.poll_until(fetch, Option::is_none)?;
        expect("MGP1-REC-003", "a tombstone that is dropped at once to delete an older value")
            .none(value, |held| held.to_string())?;
        let relayed = other.all_received().into_iter().find(|it| it.entry("dropped").is_some());
        expect("MGP1-REC-003", "a tombstone that is older than a full list not to be passed on")
            .showing(&relayed)
            .none(relayed.as_ref(), |message| format!("a {} with it", message.kind()))
    })
}

fn store(sender: &UdpPeer, key: &str, entry: &Value) -> Result<(), CaseError> {
    send_until_stored(sender, key, || sender.send_entries(json!({key: entry}))).map(drop)
}

/// A member sends eight tombstones with one timestamp to a node with room for two. The node must
/// keep the two whose keys have the greatest paths.
fn equal_timestamps() -> Case {
    let case = declare(
        "MGP1-REC-004/equal-timestamps",
        "breaks a tie between tombstones by key or by arrival",
    );
    case.over_udp(|harness| {
        let node = small_store(harness)?;
        let _exclusive = node.exclusive();
        let member = harness.join_member("member", &node)?;
        let keys: Vec<String> = (0..8).map(|n| format!("key-{n}")).collect();
        let now = wall_ms();
        let mut by_path = keys.clone();
        by_path.sort_by_key(|key| path(key));
        let mut wanted = by_path.split_off(keys.len() - usize::from(MAX_TOMBSTONES));
        wanted.sort();

        for key in &keys {
            member.send_entries(json!({key: tombstone(now, "member")}));
        }

        let mut held = Vec::new();
        // A node may apply its limits in its next tick.
        harness.wait_until(|| {
            held.clear();
            for key in &keys {
                if member.fetch_entry(key)?.is_some() {
                    held.push(key.clone());
                }
            }
            Ok(held == wanted)
        })?;
        let requirement = if held.len() == wanted.len() { "MGP1-REC-004" } else { "MGP1-STO-013" };
        let expected = format!("the two tombstones with the greatest paths: {}", wanted.join(", "));
        let actual = format!("it holds {}", held.join(", "));
        unless_own_tombstones(&member, expect(requirement, expected).that(held == wanted, actual))
    })
}

/// The node that holds at most two tombstones. Cases take turns with it, and the newer tombstones
/// of each case evict those of the previous case.
fn small_store(harness: &UdpHarness<'_>) -> Result<Arc<Node>, CaseError> {
    let limits = vec![("max_tombstones", MAX_TOMBSTONES.into())];
    harness.shared_node_with("two tombstones", NodeSettings { limits, ..NodeSettings::patient() })
}

/// A member sends registrations in the node's name, dated an hour back and an hour ahead. The node
/// must delete each with a tombstone that is dated 1 ms after the registration.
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

/// Two seeds respond to SYNC with clocks that are two days ahead, so no exchange is complete. The
/// node should alternate between the seeds.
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
            partner.configure(respond_with_fast_clock);
        }
        let node = harness.start_node(NodeSettings {
            listen,
            seeds: partners.iter().map(UdpPeer::address).collect(),
            sync_intervals: Some(SYNC_INTERVALS),
            ..NodeSettings::patient()
        })?;
        let timing = node.timing;
        if timing.sync_interval > SYNC_INTERVALS * timing.gossip_interval {
            return Err(harness.skip_for_default_of("sync_interval_ms"));
        }

        for partner in &partners {
            harness.join(partner)?;
        }
        let seen = partners.each_ref().map(UdpPeer::received_count);
        let exchanges = || exchange_partners(&partners, &seen, timing.sync_interval);
        let limit = 2 * EXCHANGES as u64 * timing.sync_interval;
        let are_enough =
            harness.pacer(&node)?.wait_until(limit, || exchanges().len() >= EXCHANGES)?;
        let expected = format!("an exchange every {} ms", timing.sync_interval);
        expect("MGP1-SYN-001", expected)
            .that(are_enough, format!("{} in {limit} ms", exchanges().len()))?;

        // A very late response can still make one exchange look like two.
        let repeats = exchanges().windows(2).filter(|pair| pair[0] == pair[1]).count();
        let expected = "the other member as the partner after each future-dated response";
        let actual = format!("the same partner {repeats} times in {EXCHANGES} exchanges");
        expect("MGP1-REC-013", expected).that(repeats <= 2, actual)
    })
}

fn exchange_partners(partners: &[UdpPeer], seen: &[usize], interval: u64) -> Vec<SocketAddr> {
    let mut requests = Vec::new();
    for (partner, seen) in partners.iter().zip(seen) {
        let received = partner.received_since(*seen).into_iter().filter(starts_exchange);
        requests.extend(received.map(|request| (request.sent_at(), partner.address())));
    }
    requests.sort_unstable();
    // A request is repeated if its response is late.
    requests.dedup_by(|(time, partner), (previous_time, previous_partner)| {
        partner == previous_partner && *time < *previous_time + interval * 3 / 4
    });
    requests.into_iter().map(|(_, partner)| partner).collect()
}

/// The only seed responds with a clock that is two days ahead. The node must stay unsynchronized.
fn fast_partner() -> Case {
    let case = declare(
        "MGP1-REC-006/fast-partner",
        "is synchronized after an exchange whose last response is future-dated",
    )
    .needs_profile("leases");
    case.over_udp(|harness| {
        let cause = "a future-dated response";
        check_stays_unsynchronized(harness, "MGP1-REC-006", cause, respond_with_fast_clock)
    })
}

fn respond_with_fast_clock(behaviour: &mut Behaviour) {
    behaviour.clock = TWO_DAYS.cast_signed();
    behaviour.sync = Some(json!({}));
}

/// The only seed's clock was set back, so its `updated` and the entry in its response are two days
/// ahead. The node skips the entry, and should stay unsynchronized.
fn slow_partner() -> Case {
    let case = declare(
        "MGP1-REC-011/slow-partner",
        "is synchronized although it skipped the entries of a partner that started in its future",
    )
    .needs_profile("leases");
    case.over_udp(|harness| {
        check_stays_unsynchronized(harness, "MGP1-REC-011", "skipping a future entry", |seed| {
            seed.updated += TWO_DAYS;
            let skipped = entry(json!(1), seed.updated, "seed");
            seed.sync = Some(json!({"localData": {"skipped": skipped}}));
        })
    })
}

/// No message says whether a node is synchronized. But a node with the profile `leases` stops
/// accepting items soon after it is (MGP1-LEA-005), and a peer can see that.
fn check_stays_unsynchronized(
    harness: &UdpHarness<'_>,
    requirement: &str,
    cause: &str,
    configure_seed: impl FnOnce(&mut Behaviour),
) -> Result<(), CaseError> {
    let (node, seed) = unsynchronized_node(harness)?;
    seed.configure(configure_seed);
    harness.join(&seed)?;
    let patience = Duration::from_millis(node.timing.sync_interval) + harness.timeout();
    let request = seed.wait_within(seed.received_count(), patience, starts_exchange);
    expect("MGP1-SYN-001", "a SYNC request every syncInterval").some(request, "none")?;
    harness.pacer(&node)?.wait(2 * node.timing.gossip_interval)?;

    let is_accepted = harness.wait_until(|| ask_if_accepted(&seed, &seed))?;
    let expected = format!("a node that is not synchronized after {cause}");
    expect(requirement, expected)
        .that(is_accepted, "it has stopped accepting `leases`, like a synchronized node")
}
