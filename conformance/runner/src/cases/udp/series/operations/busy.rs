//! Keeps a node busy with seeded steps that do not wait for each other to settle, so that races,
//! leaks and stale caches show. The [history](crate::oracle::model::history) checks what the node
//! sends. The steps check only what it fails to do, and allow for the loss of any datagram.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use super::crowd::Crowd;
use super::expected::{Effect, Limits};
use super::generator::{Carrier, Generator};
use super::{Run, describe, invalid, limit_requirement};
use crate::cases::seed::Seed;
use crate::cases::udp::shared::sync::starts_exchange;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::implementation::node::key_file::KeyFile;
use crate::oracle::store::{Entry, path};
use crate::oracle::{self, json_equal, sealed};
use crate::spec::message::{entry, wall_ms};
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::{CaseError, LoggedDatagram};

/// The average time for a step of a fast node, so that its timers get their turn.
const PACE: Duration = Duration::from_millis(12);
/// How often a datagram is sent before its loss no longer explains a missing effect.
const COPIES: usize = 4;
/// A retry slows its steps down like its timers, but by at most this factor.
const MAX_PACE_FACTOR: u64 = 4;
/// How many further entries test a neighbor that has missed a broadcast. It may miss [`COPIES`] of
/// them through packet loss. A neighbor that has lost its place is only one of the random members,
/// and so misses more.
const FURTHER_ENTRIES: usize = 4 * COPIES;
/// How many of the last steps a failure shows.
const SHOWN_STEPS: usize = 6;
/// How many members on each side of the node get every broadcast (MGP1-DIS-003).
const NEIGHBORS: usize = 2;
/// The number of members that never leave: the `member`, `agent` and `answerer` of the senders.
const SENDERS: usize = 3;
const SMALL_LIMITS: Limits = Limits { max_entries: 3, max_tombstones: 4 };

#[derive(Clone, Copy, PartialEq, Eq)]
enum Setup {
    Usual,
    /// The store and the member list are so small that they are full most of the time.
    SmallLimits,
    /// The node has encryption keys.
    Keys,
}

impl Setup {
    /// The number of members that come and go.
    fn crowd_size(self) -> usize {
        if self == Self::Usual { 10 } else { 3 }
    }

    fn describe(self, steps: u32) -> String {
        let crowd = self.crowd_size();
        let Limits { max_entries, max_tombstones } = SMALL_LIMITS;
        let broadcasts = if self == Self::SmallLimits { "" } else { "broadcast new entries, " };
        let special = match self {
            Self::Usual => String::new(),
            Self::SmallLimits => format!(
                "It also has a `maxEntries` of {max_entries}, a `maxTombstones` of \
                 {max_tombstones} and, if its command takes one, a `maxMembers` of {}. ",
                SENDERS + crowd
            ),
            Self::Keys => {
                "It also has two keys, and some invalid datagrams have a bad seal. ".into()
            }
        };
        format!(
            "A node has a `syncInterval` of two `gossipInterval`s, a `deadRetention` of at least 2 \
             s, a `rememberedRetention` of 1 s, and a `suspectTimeout` of 35 and a \
             `failureTimeout` of 60 `gossipInterval`s, as far as its command takes them. \
             {special}The random seed determines {steps} steps, about {} ms apart, in which peers \
             send competing entries, SYNC requests, invalid datagrams and late datagrams, while \
             {crowd} members join, leave, crash, restart and move. The node must hold the entries \
             that chapter 6 prescribes, {broadcasts}answer no invalid probe, admit each peer that \
             answers, and have heartbeats for its ALIVE members. All that it sends must be \
             consistent with what it has received.",
            PACE.as_millis()
        )
    }
}

pub(crate) fn cases(seed: Seed, steps: u32) -> Vec<Case> {
    vec![
        case(
            seed,
            steps,
            "MGP1-STO-006/busy-node",
            "makes a rare mistake with entries or members under load",
            Setup::Usual,
        ),
        case(
            seed,
            steps,
            "MGP1-STO-012/busy-node",
            "miscounts its full store or member list after a while",
            Setup::SmallLimits,
        ),
        case(
            seed,
            steps,
            "MGP1-SEA-001/busy-node",
            "makes a rare mistake under load only if it has keys",
            Setup::Keys,
        ),
    ]
}

#[track_caller]
fn case(seed: Seed, steps: u32, id: &'static str, fault: &str, setup: Setup) -> Case {
    let steps = if setup == Setup::Usual { steps } else { steps / 2 };
    let case = declare(id, fault).describe(setup.describe(steps)).tolerating_load();
    case.over_udp(move |harness| {
        let mut node = BusyNode::start(harness, setup, seed, id)?;
        harness.in_any_order(|| node.play(steps)).map_err(|error| node.explain(error))
    })
}

/// A node under load, and what its peers have done to it so far.
struct BusyNode<'a> {
    run: Run<'a>,
    crowd: Crowd,
    generator: Generator,
    random: ChaCha8Rng,
    /// One line for each step so far.
    steps: Vec<String>,
    /// The keys whose entries the node has yet to be seen broadcasting.
    unrelayed: BTreeSet<String>,
    /// The invalid probes, by their `pingId`.
    invalid: BTreeMap<String, InvalidProbe>,
    /// The prefix and the digests of each earlier SYNC request. Repeating one shows a stale cache.
    requests: Vec<(String, Value)>,
    /// The peers that have got a PING since they stopped answering.
    dead: BTreeSet<SocketAddr>,
}

struct InvalidProbe {
    /// The requirement under which the node must reject the probe.
    requirement: &'static str,
    datagram: Option<LoggedDatagram>,
}

impl<'a> BusyNode<'a> {
    fn start(
        harness: &'a UdpHarness<'a>,
        setup: Setup,
        seed: Seed,
        name: &str,
    ) -> Result<Self, CaseError> {
        let mut settings = NodeSettings {
            sync_intervals: Some(2),
            dead_retention_ms: Some(2_000),
            ..NodeSettings::patient()
        };

        let crowd_size = setup.crowd_size();
        let mut limits = None;
        settings.limits.push(("remembered_retention_ms", 1_000));
        match setup {
            Setup::Usual => {}
            Setup::SmallLimits => {
                limits = Some(SMALL_LIMITS);
                settings.limits.push(("max_members", (SENDERS + crowd_size) as u64));
            }
            Setup::Keys => settings.key_file = Some(KeyFile::new(&[0, 1])),
        }

        settings.limits.retain(|(name, _)| harness.has_placeholder(name));
        if harness.has_placeholder("cluster") {
            settings.cluster = "0".to_owned();
        }

        let run = Run::start(harness, settings, limits)?;
        run.senders.answerer.configure(|behaviour| behaviour.answers = limits.is_some());
        Ok(Self {
            run,
            crowd: Crowd::new(crowd_size),
            generator: Generator::new(seed, name),
            random: seed.rng(&format!("steps of {name}")),
            steps: Vec::new(),
            unrelayed: BTreeSet::new(),
            invalid: BTreeMap::new(),
            requests: Vec::new(),
            dead: BTreeSet::new(),
        })
    }

    /// Takes the steps at a steady pace, or as fast as a slow node allows.
    fn play(&mut self, steps: u32) -> Result<(), CaseError> {
        let harness = self.run.harness;
        let began = Instant::now();
        // A retry must see the same timeouts expire, although its timers are slower.
        let pace = if harness.is_retry() {
            PACE * harness.slowdown().min(MAX_PACE_FACTOR) as u32
        } else {
            PACE
        };

        if self.run.limits.is_none() {
            self.crowd.lose_members(&self.run)?;
        }
        self.write()?;

        for step in 1..steps {
            harness.ensure_unblocked()?;
            self.check_history()?;
            self.take_random_step()?;
            std::thread::sleep((pace * step).saturating_sub(began.elapsed()));
        }

        self.check_inboxes()?;
        self.check_exchanges()
    }

    /// Draws one step. Each range is that step's share in percent. Until all members have joined,
    /// the share of invalid datagrams goes to changes of the members.
    fn take_random_step(&mut self) -> Result<(), CaseError> {
        match self.random.random_range(0..100) {
            0..30 => self.write()?,
            30..50 => self.request_prefix()?,
            50..80 if self.crowd.is_complete() => self.send_invalid(),
            80..88 => self.check_heartbeats()?,
            88..96 => self.steps.extend(self.crowd.send_stale(&self.run, &mut self.random)),
            _ => self.change_members()?,
        }
        Ok(())
    }

    /// Fails if the history has found a violation. An answer to an invalid datagram is reported
    /// first, then a violation that is certain.
    fn check_history(&self) -> Result<(), CaseError> {
        let violations = self.run.harness.history_violations();
        let most_certain = violations.into_iter().min_by_key(|violation| !violation.is_certain());
        if let Some(violation) = most_certain {
            self.check_rejections()?;
            return Err(violation.into());
        }
        Ok(())
    }

    /// Adds the last steps to a failure.
    fn explain(&self, mut error: CaseError) -> CaseError {
        if let CaseError::Violated(violation) = &mut error {
            let omitted = self.steps.len().saturating_sub(SHOWN_STEPS);
            let last = self.steps.iter().enumerate().skip(omitted);
            violation.trace.notes =
                last.map(|(number, step)| format!("step {}: {step}", number + 1)).collect();
        }
        self.run.allow_for_own_writes(error)
    }

    fn write(&mut self) -> Result<(), CaseError> {
        match self.run.limits {
            Some(limits) => self.write_to_full_store(limits),
            None => self.write_rivals(),
        }
    }

    /// Sends rival entries back to back, and reads their keys directly afterward.
    fn write_rivals(&mut self) -> Result<(), CaseError> {
        let burst = self.generator.burst();
        let keys = Vec::from_iter(burst[0].entries.keys().cloned());
        let mut carriers = Vec::new();
        let mut has_sync_response = false;
        for mut operation in burst {
            operation.carrier = self.run.supported_carrier(operation.carrier);
            carriers.push(operation.carrier.description());
            has_sync_response |= operation.carrier == Carrier::SyncResponse;

            let datagram = self.run.senders.deliver(self.run.harness, &operation)?;
            if operation.carrier.ignored_under().is_some() {
                continue;
            }
            for (key, sent) in &operation.entries {
                if self.run.store.merge(key, sent) == Effect::New {
                    self.run.origins.insert(key.clone(), datagram.clone());
                    self.unrelayed.insert(key.clone());
                }
            }
        }

        self.steps.push(format!("entries in {}", carriers.join(", then in ")));
        // A node does not broadcast an entry that it has from a SYNC response.
        if has_sync_response {
            self.unrelayed.retain(|key| !keys.contains(key));
        }

        for key in &keys {
            let winner = self.run.store.get(key).map(|entry| json!({key: entry.to_value()}));
            self.check_entry(key, "MGP1-STO-006", winner)?;
        }
        Ok(())
    }

    /// In a full store, the result depends on the order of the entries. So the step waits for
    /// the entry's effect, or lets an entry without an effect settle.
    fn write_to_full_store(&mut self, limits: Limits) -> Result<(), CaseError> {
        const KEYS: usize = 20;
        let mut operation = self.generator.single_entry(KEYS, self.run.harness.claims("recovery"));
        operation.carrier = self.run.supported_carrier(operation.carrier);
        for (key, sent) in &operation.entries {
            let before = self.run.store.get(key).cloned();
            self.run.store.merge(key, sent);
            let evicted = self.run.store.evict(limits);

            self.steps.push(format!(
                "{sent} for {key} in {}",
                operation.carrier.description(),
                key = json!(key)
            ));
            let datagram = self.run.senders.deliver(self.run.harness, &operation)?;
            if self.run.store.get(key) == before.as_ref() {
                self.run.senders.member.wait_until_handled();
            }
            self.run.origins.insert(key.clone(), datagram.clone());

            let requirement = limit_requirement(Entry::read(sent).as_ref());
            self.check_entry(key, requirement, Some(json!({key: sent})))?;
            if let Some((evicted_key, requirement)) = evicted {
                self.run.check_dropped(&evicted_key, requirement, &datagram)?;
            }
            self.run.check_all_entries_fit()?;
        }
        Ok(())
    }

    /// Checks that a key gets its expected entry. `copy` is sent if the original seems to be lost.
    fn check_entry(
        &self,
        key: &str,
        requirement: &str,
        copy: Option<Value>,
    ) -> Result<(), CaseError> {
        let member = &self.run.senders.member;
        let wanted = self.run.store.get(key).map(Entry::to_value);
        let is_right =
            |response: &ReceivedDatagram| json_equal(&json!(response.entry(key)), &json!(wanted));
        let mut response = member.poll_until(|| self.run.fetch_key(key), is_right)?;

        let may_be_lost = copy.is_some() && !is_right(&response) && !self.has_received(key);
        let mut copies_sent = 1;
        while may_be_lost && !is_right(&response) && copies_sent < COPIES {
            member.probe_and_wait("GOSSIP", json!({"localData": copy}))?;
            response = member.poll_until(|| self.run.fetch_key(key), is_right)?;
            copies_sent += 1;
        }

        expect(
            requirement,
            format!("{} for the key {key}", describe(wanted.as_ref()), key = json!(key)),
        )
        .showing(&self.run.origins.get(key))
        .showing(&response)
        .that(is_right(&response), describe(response.entry(key)))?;
        self.run.check_lease(key, &response)
    }

    /// Whether the node has answered the probe that had the key's entry, so that it was not lost.
    fn has_received(&self, key: &str) -> bool {
        let Some(Some(origin)) = self.run.origins.get(key) else { return false };
        let probe = oracle::decode(&sealed::readable(&origin.bytes));
        let Some(probe) = probe.message() else { return false };
        let ping_id = &probe["data"]["pingId"];
        let is_answer = |answer: &ReceivedDatagram| {
            ping_id.is_string()
                && answer.get("data/pingId") == ping_id
                && answer.get("data/heartbeats").is_object()
        };
        self.run.senders.member.all_received().iter().any(is_answer)
    }

    /// Requests a prefix as a peer would that lacks some digits, or that has an older store.
    fn request_prefix(&mut self) -> Result<(), CaseError> {
        // The number of draws must not depend on the store, whose ties depend on the date.
        let [key_index, mask] = self.random.random::<[u32; 2]>();
        let entries = self.run.store.entries();
        let key = entries.keys().nth(key_index as usize % entries.len().max(1));
        let prefix_length = self.random.random_range(0..5);
        let prefix = path(key.map_or("", String::as_str))[..prefix_length].to_owned();

        let mut digests = self.run.store.digests(&prefix);
        // The mask has two bits for each digit, so about a quarter of the digits are left out.
        digests.retain(|digit, _| {
            u32::from_str_radix(digit, 16).is_ok_and(|place| (mask >> (2 * place)) & 0b11 != 0)
        });
        self.requests.push((prefix, json!(digests)));

        // The peer sends this request half of the time, and otherwise an earlier request.
        let age = if self.random.random_bool(0.5) { 1 } else { self.random.random_range(2..30) };
        let (prefix, digests) = &self.requests[self.requests.len().saturating_sub(age)];
        let peer = self.crowd.live().choose(&mut self.random).unwrap_or(&self.run.senders.member);
        self.steps.push(format!("{} requests the prefix {prefix:?}", peer.address()));
        peer.fetch_sync_response(|| peer.send_sync_request(prefix, digests)).map(drop)
    }

    /// Sends an invalid probe, which the node must not answer ([`Self::check_rejections`]).
    fn send_invalid(&mut self) {
        let member = &self.run.senders.member;
        let id = format!("invalid-{}", self.steps.len());
        let data =
            json!({"pingId": id, "localData": {"invalid": entry(json!(id), wall_ms(), "w")}});
        let key = member.has_keys().then(|| sealed::own_key(0));
        let probe = member.build_message("GOSSIP", data);

        if let Some((datagram, requirement)) = invalid::spoil(&mut self.random, &probe, key) {
            self.steps.push(format!("a datagram that {requirement} rejects"));
            member.send_raw(&datagram);
            self.invalid.insert(id, InvalidProbe { requirement, datagram: member.last_sent() });
        }
    }

    /// Checks that an answer has the heartbeat of a live member, if the probe's is old or invalid.
    fn check_heartbeats(&mut self) -> Result<(), CaseError> {
        let Some(peer) = self.crowd.live().choose(&mut self.random) else { return Ok(()) };
        let ages = json!([0, -1, 0.5, true, "1", null, 1_u64 << 32]);
        let age = ages.as_array().and_then(|ages| ages.choose(&mut self.random));
        let heartbeats = json!({
            peer.address().to_string(): age,
            self.run.senders.stranger.address().to_string(): 1,
        });
        self.steps.push(format!("a probe with the heartbeats {heartbeats}"));

        let member = &self.run.senders.member;
        let mut answer = None;
        let is_listed = self.run.harness.wait_until(|| {
            peer.send("GOSSIP", json!({}));
            let latest = member.probe_and_wait("GOSSIP", json!({"heartbeats": heartbeats}))?;
            let has_heartbeat = latest.heartbeat(peer.address()).is_some();
            answer = Some(latest);
            Ok(has_heartbeat)
        })?;

        expect("MGP1-LIV-002", format!("a heartbeat for {}, which is ALIVE", peer.address()))
            .showing(&member.last_sent())
            .showing(&answer)
            .that(is_listed, "answers without that heartbeat")
    }

    /// Checks the inboxes, changes one member, and empties the inboxes.
    fn change_members(&mut self) -> Result<(), CaseError> {
        self.check_inboxes()?;
        self.steps.push(self.crowd.change_one_member(&self.run, &mut self.random)?);

        let senders = &self.run.senders;
        for peer in self.crowd.live().chain([&senders.member, &senders.agent, &senders.answerer]) {
            self.dead.remove(&peer.address());
            peer.take_received();
        }

        // Only a DEAD member gets PINGs.
        for peer in self.crowd.gone() {
            if peer.take_received().last().is_some_and(|message| message.kind().is_ping()) {
                self.dead.insert(peer.address());
            }
        }
        Ok(())
    }

    /// Checks the datagrams since the last change of the members.
    fn check_inboxes(&mut self) -> Result<(), CaseError> {
        self.check_rejections()?;
        for key in std::mem::take(&mut self.unrelayed) {
            self.check_broadcast(&key)?;
        }
        Ok(())
    }

    /// Checks that the node has answered no invalid probe.
    fn check_rejections(&self) -> Result<(), CaseError> {
        for answer in self.run.senders.member.all_received() {
            let Some(ping_id) = answer.get("data/pingId").as_str() else { continue };
            let Some(probe) = self.invalid.get(ping_id) else { continue };
            expect(probe.requirement, "no answer to an invalid datagram")
                .showing(&probe.datagram)
                .showing(&answer)
                .that(false, "a PONG")?;
        }
        Ok(())
    }

    fn peers(&self) -> impl Iterator<Item = &UdpPeer> {
        let senders = &self.run.senders;
        let crowd = self.crowd.live().chain(self.crowd.gone());
        crowd.chain([&senders.member, &senders.agent, &senders.answerer])
    }

    /// Returns the live members that are next to the node, whichever other members are DEAD by now.
    fn neighbors(&self) -> Vec<&UdpPeer> {
        let senders = &self.run.senders;
        let live = Vec::from_iter(self.crowd.live().chain([&senders.member, &senders.agent]));
        let mut ring = live.clone();
        ring.extend(self.crowd.gone().filter(|peer| !self.dead.contains(&peer.address())));
        ring.push(&senders.answerer);

        // The ring starts after the node, so the neighbors are at its two ends.
        let node_id = NodeSettings::default().id;
        ring.sort_by_key(|peer| {
            (peer.behaviour().id < node_id, peer.behaviour().id, peer.address().to_string())
        });

        let middle = NEIGHBORS..ring.len().saturating_sub(NEIGHBORS).max(NEIGHBORS);
        ring.drain(middle);
        ring.retain(|peer| live.iter().any(|member| member.address() == peer.address()));
        ring
    }

    /// Checks that the key's entry has been broadcast. Packet loss can explain that one member
    /// misses it, but not that all members do, or that a neighbor also misses many further entries.
    fn check_broadcast(&self, key: &str) -> Result<(), CaseError> {
        let harness = self.run.harness;
        let wanted = json!(self.run.store.get(key).map(Entry::to_value));
        let is_relayed =
            harness.wait_until(|| Ok(self.peers().any(|peer| has_got(peer, key, &wanted))))?;
        expect(
            "MGP1-DIS-003",
            format!("a broadcast of the new entry {wanted} for {key}", key = json!(key)),
        )
        .showing(&self.run.origins.get(key))
        .that(is_relayed, "no member has got a broadcast with exactly that entry")?;

        for peer in self.neighbors() {
            if harness.wait_briefly(|| has_got(peer, key, &wanted)) {
                continue;
            }

            let is_left_out = self.misses_further_broadcasts(peer);
            let id = peer.behaviour().id;
            let expected =
                format!("each broadcast to reach the neighbor {id:?} at {}", peer.address());
            let actual = format!("it missed this one, and more than {COPIES} further broadcasts");
            expect("MGP1-DIS-003", expected)
                .showing(&self.run.origins.get(key))
                .that(!is_left_out, actual)?;
        }
        Ok(())
    }

    /// Sends new entries, and returns whether a neighbor misses more of them than loss explains.
    fn misses_further_broadcasts(&self, neighbor: &UdpPeer) -> bool {
        let mut misses = 0;
        for number in 0..FURTHER_ENTRIES as u64 {
            let sent = entry(json!(1), wall_ms() + number, "w");
            self.run.senders.member.send_entries(json!({"ring entry": sent}));
            let wanted = json!(Entry::read(&sent).map(|entry| entry.to_value()));
            if !self.run.harness.wait_briefly(|| has_got(neighbor, "ring entry", &wanted)) {
                misses += 1;
            }
            if misses > COPIES {
                return true;
            }
        }
        false
    }

    /// Checks that no step has stopped the node's exchanges.
    fn check_exchanges(&self) -> Result<(), CaseError> {
        let Run { harness, timing, .. } = &self.run;
        let counts = Vec::from_iter(self.peers().map(|peer| (peer, peer.received_count())));
        let has_request = || {
            counts.iter().any(|(peer, seen)| peer.received_since(*seen).iter().any(starts_exchange))
        };
        if !harness.claims("anti-entropy") {
            return Ok(());
        }

        let delay = Duration::from_millis(timing.sync_interval + timing.suspect_timeout);
        let continues = harness.wait_longer(delay, || Ok(has_request()))?;
        expect("MGP1-SYN-001", "further exchanges after members have come and gone")
            .that(continues, "no request for the empty prefix")
    }
}

/// Returns whether a broadcast with this entry has reached the peer.
fn has_got(peer: &UdpPeer, key: &str, entry: &Value) -> bool {
    let has_entry = |message: &ReceivedDatagram| {
        message.is_broadcast() && message.entry(key).is_some_and(|held| json_equal(held, entry))
    };
    peer.wait_within(0, Duration::ZERO, has_entry).is_some()
}
