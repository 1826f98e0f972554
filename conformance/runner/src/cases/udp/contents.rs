//! Chapter 7: which heartbeats and recent entries a node puts into its probes and answers.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use rand::RngExt;
use serde_json::{Value, json};

use super::own_data::start_with_largest_metadata;
use super::sync::send_until_stored;
use super::{Case, declare};
use crate::cases::seed::Seed;
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::store::{Entry, MAX_ENTRY_SIZE};
use crate::spec::message::{entry, registration, tombstone, wall_ms};
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer, relying_on_probe_types};
use crate::verdict::CaseError;

pub(super) fn cases(seed: Seed) -> Vec<Case> {
    vec![newest_heartbeats(seed), recent_entries(seed)]
}

fn newest_heartbeats(seed: Seed) -> Case {
    let case = declare(
        "MGP1-DIS-002/newest-heartbeats",
        "leaves out the newest heartbeats when not all of them fit",
    );
    case.over_udp(relying_on_probe_types(move |harness| {
        let node = harness.start_node(NodeSettings::patient())?;
        let times = node.timing;
        if times.suspect_timeout < 3_000 {
            return Err(CaseError::Skipped("the command has no {failure_timeout_ms}".to_owned()));
        }
        let watcher = harness.join_member("watcher", &node)?;
        let Crowd { active, silent } =
            harness.in_any_order(|| join_crowd(harness, &node, &watcher, seed))?;
        // Heartbeats count tenths of a second, so the two groups must be several tenths apart.
        harness.sleep_ms(400);
        let refreshed = wall_ms();
        active.iter().try_for_each(|member| harness.join(member))?;
        // A member that was SUSPECT is ALIVE again only after the node's next tick.
        let window = wall_ms() + times.gossip_interval / 2
            ..refreshed + times.suspect_timeout - times.gossip_interval;
        harness.sleep_until(window.start);

        // Periodic GOSSIPs can go to closed ports. Most nodes send the same GOSSIP to an
        // unverified member, but that probe may also have no heartbeats at all.
        let mut gossips = Vec::new();
        let has_heartbeats = |(_, gossip): &(SocketAddr, ReceivedDatagram)| {
            gossip.get("data/heartbeats").as_object().is_some_and(|ages| !ages.is_empty())
        };
        watcher.configure(|behaviour| behaviour.updated += 1);
        harness.wait_longer(Duration::from_millis(times.suspect_timeout), || {
            watcher.send("GOSSIP", json!({}));
            harness.sleep_ms(times.gossip_interval / 2);
            gossips.clear();
            for member in active.iter().chain(&silent).chain([&watcher]) {
                let probes = member.all_probes().into_iter();
                let probes =
                    probes.filter(|it| it.kind() == "GOSSIP" && window.contains(&it.sent_at()));
                gossips.extend(probes.map(|gossip| (member.address(), gossip)));
            }
            Ok(gossips.iter().any(has_heartbeats) || wall_ms() > window.end)
        })?;
        if gossips.is_empty() {
            return Err(CaseError::disturbed("a GOSSIP while the members are still ALIVE"));
        }
        gossips.retain(has_heartbeats);
        if gossips.is_empty() {
            let why = "no periodic GOSSIP arrived, and the node's other probes have no heartbeats";
            return Err(CaseError::Skipped(why.to_owned()));
        }
        gossips.iter().try_for_each(|(recipient, gossip)| {
            let mut others = active.iter().map(UdpPeer::address).filter(|it| it != recipient);
            let missing = others.find(|address| gossip.heartbeat(*address).is_none());
            let ages = gossip.get("data/heartbeats").as_object().into_iter().flatten();
            let oldest = ages.filter_map(|(_, age)| age.as_u64()).max().unwrap_or_default();
            let newest_missing = (gossip.sent_at() - refreshed) / 100 + 1;
            let is_wrong = oldest > newest_missing + 1;
            expect("MGP1-DIS-002", "the newest heartbeats in a GOSSIP that has no room for all")
                .showing(gossip)
                .none(missing.filter(|_| is_wrong), |missing| {
                    format!(
                        "none of {missing}, which would be at most {newest_missing}, but \
                         heartbeats of up to {oldest}"
                    )
                })
        })
    }))
}

/// The members of a crowd whose sockets are still open.
#[derive(Default)]
struct Crowd {
    /// Members that keep answering.
    active: Vec<UdpPeer>,
    /// Members that only receive.
    silent: Vec<UdpPeer>,
}

/// Where the members of a crowd are.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Addresses {
    /// Random hosts keep the heartbeats from compressing well, so few members fill a GOSSIP.
    RandomHosts,
    /// The system has only one loopback host. Even consecutive ports take two bytes for each member.
    Ports,
}

/// Adds more members than a GOSSIP has room for.
fn join_crowd(
    harness: &UdpHarness<'_>,
    node: &Node,
    watcher: &UdpPeer,
    seed: Seed,
) -> Result<Crowd, CaseError> {
    const ACTIVE: usize = 30;
    let (addresses, members) = if harness.lacks_hosts(&[Ipv4Addr::new(127, 10, 10, 10)], node) {
        (Addresses::Ports, 660)
    } else {
        (Addresses::RandomHosts, 180)
    };
    let (mut random, mut crowd) = (seed.rng("crowd"), Crowd::default());
    let (mut heartbeats, mut refreshed) = (json!({}), wall_ms());
    for index in 0..members {
        // If the crowd fell silent while it is still joining, a slow node would have no time for
        // anything but the probes of MGP1-LIV-012.
        if wall_ms() > refreshed + node.timing.suspect_timeout / 8 {
            watcher.send("GOSSIP", json!({"heartbeats": heartbeats}));
            refreshed = wall_ms();
        }
        let host = match addresses {
            Addresses::RandomHosts => {
                let [a, b, c] = [(); 3].map(|()| random.random_range(10..=254));
                IpAddr::V4(Ipv4Addr::new(127, a, b, c))
            }
            Addresses::Ports => node.address.ip(),
        };
        let member =
            harness.peer_on(host, &format!("m{}", random.random::<u16>()), node.address)?;
        // `join` would make the node encode all heartbeats for each member.
        let probe = (0..8).find_map(|_| {
            member.send_probe("PING", json!({}));
            member.wait_within(0, harness.timeout() / 8, ReceivedDatagram::is_probe)
        });
        expect("MGP1-LIV-005", "a PING to a new sender after its PING").some(probe, "no probe")?;
        heartbeats[member.address().to_string()] = json!(1);
        // About 30 periodic GOSSIPs go to random members, and one of them must reach an open socket.
        if index % (members / ACTIVE) == 3 {
            crowd.active.push(member);
        } else if addresses == Addresses::Ports {
            // If the socket were closed, a peer of another case could get its port and its datagrams.
            member.stop_answering();
            crowd.silent.push(member);
        }
    }
    Ok(crowd)
}

fn recent_entries(seed: Seed) -> Case {
    let case = declare(
        "MGP1-LIV-002/kinds-and-sizes",
        "does not repeat some kind of entry, or sends no entry because a large one does not fit",
    )
    .also(&["MGP1-DIS-002"]);
    case.over_udp(move |harness| {
        let mut random = seed.rng("recent entries");
        // With the largest metadata, an answer of 1,232 bytes has no room for the largest entry.
        let text = |size| dense_noise(&mut random, size);
        let node = start_with_largest_metadata(harness, &NodeSettings::patient(), text)?;
        let member = harness.join_member("member", &node)?;
        let recent = RecentEntries { harness, node: &node, member };

        let now = wall_ms();
        recent.check_is_repeated("GOSSIP", "a tombstone", tombstone(now, "w"))?;
        recent.check_is_repeated("GOSSIP", "a registration", registration(json!(1), now, "w"))?;
        // A node that sends no requests may ignore responses.
        if harness.claims("anti-entropy") {
            recent.check_is_repeated("SYNC", "a synced entry", entry(json!(1), now, "w"))?;
        }
        let empty = Entry::read(&entry(json!(""), now, "w")).map(|it| it.canonical("a"));
        let room = MAX_ENTRY_SIZE - empty.unwrap_or_default().len();
        let large = [(); 2].map(|()| entry(json!(dense_noise(&mut random, room)), now, "w"));
        recent.check_small_entry_is_sent(large)
    })
}

/// A node whose only recent entries are those that a check has just sent.
struct RecentEntries<'a> {
    harness: &'a UdpHarness<'a>,
    node: &'a Node,
    member: UdpPeer,
}

impl RecentEntries<'_> {
    /// Sends an entry in a message of this type, and checks that an answer and a probe repeat it.
    fn check_is_repeated(&self, kind: &str, key: &str, entry: Value) -> Result<(), CaseError> {
        self.wait_until_nothing_is_recent()?;
        let member = &self.member;
        let mut data = json!({"localData": {key: entry}});
        if kind == "SYNC" {
            data["prefix"] = json!("");
        }
        let mut sent = 0;
        let datagram = send_until_stored(member, key, || {
            sent = wall_ms();
            member.send(kind, data.clone());
        })?;
        let answer = member.fetch_heartbeats()?;
        let probe = member.wait_for_next(|it| it.is_gossip_probe());
        let probe = expect("MGP1-DIS-001", "a GOSSIP every gossipInterval").some(probe, "none")?;
        for (requirement, message) in [("MGP1-LIV-002", &answer), ("MGP1-DIS-002", &probe)] {
            let has_entry = self.has_any(message, sent, &[key])?;
            expect(requirement, format!("{key} that is recent in the next {}", message.kind()))
                .showing(&datagram)
                .showing(message)
                .that(has_entry, "a message without that entry")?;
        }
        Ok(())
    }

    /// Sends a small entry between two large ones, so that it is neither first nor last in any
    /// order.
    fn check_small_entry_is_sent(&self, [first, last]: [Value; 2]) -> Result<(), CaseError> {
        self.wait_until_nothing_is_recent()?;
        let (member, sent) = (&self.member, wall_ms());
        let small = entry(json!(1), first["timestamp"].as_u64().unwrap_or(sent), "w");
        for (key, entry) in [("a", first), ("b", small), ("c", last)] {
            send_until_stored(member, key, || member.send_entries(json!({key: entry})))?;
        }
        let answer = member.fetch_heartbeats()?;
        // The node may choose any recent entry, including one that it has written itself.
        let has_own = member.own_activity().entries.keys().any(|key| answer.entry(key).is_some());
        let has_entry = has_own || self.has_any(&answer, sent, &["b", "a", "c"])?;
        expect("MGP1-LIV-002", "at least one recent entry in an answer that has room for \"b\"")
            .showing(&answer)
            .that(has_entry, format!("an answer of {} bytes without entries", answer.bytes.len()))
    }

    /// Returns whether a message came with one of the entries that the suite sent at `sent`.
    fn has_any(
        &self,
        message: &ReceivedDatagram,
        sent: u64,
        keys: &[&str],
    ) -> Result<bool, CaseError> {
        let has_entry = keys.iter().any(|key| self.member.wait_for_entry_with(message, key));
        if !has_entry && message.sent_at() > sent + 5 * self.node.timing.gossip_interval / 2 {
            return Err(CaseError::disturbed("a message while the entry is still recent"));
        }
        Ok(has_entry)
    }

    fn wait_until_nothing_is_recent(&self) -> Result<(), CaseError> {
        self.harness.pacer(self.node)?.wait(7 * self.node.timing.gossip_interval / 2)
    }
}

/// Random text of exactly this many bytes in UTF-8. It uses most byte values, so it compresses even
/// less than random ASCII.
fn dense_noise(random: &mut impl rand::Rng, bytes: usize) -> String {
    let mut text = String::new();
    while text.len() < bytes {
        let letter = match random.random_range(0..10) {
            0..6 => random.random_range('#'..='~'),
            6..9 => random.random_range('\u{a1}'..='\u{7ff}'),
            _ => random.random_range('\u{3000}'..='\u{d7a3}'),
        };
        text.extend((letter != '\\' && text.len() + letter.len_utf8() <= bytes).then_some(letter));
    }
    text
}
