//! Plays every playable timeline on a state machine in virtual time, with random delays.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::json;

use super::{AttemptSetup, Link, Play, PlayOptions, Punctuality, Signal, UdpTimeline, player};
use crate::implementation::Adapter;
use crate::implementation::adapter::in_process::RustInProcess;
use crate::oracle::{self, frame, sealed};
use crate::spec::fixtures::Vector;
use crate::spec::message::with;
use crate::udp::timeline::playable;
use crate::verdict::CaseError;
use crate::virtual_time::{AdapterNode, Effects, Now};

/// The wall clock at the node's start. It differs from that of the timelines, as in a real run.
const START: u64 = 1_800_000_000_000;
/// How long a stopping node waits for its writes to be confirmed, in milliseconds.
const STOP_TIMEOUT: u64 = 5_000;
/// How long a new node may read nothing, in milliseconds. The random seed selects one time.
const WARM_UPS: [u64; 4] = [0, 0, 150, 350];
const NO_DELAY: Delays = Delays { max_delay: 0, seed: 0 };

/// The longest delay of a datagram in milliseconds, and the random seed that selects each delay.
struct Delays {
    max_delay: u64,
    seed: u64,
}

/// A datagram on its way, with the address of its peer.
enum Event {
    ToNode(SocketAddr, Vec<u8>),
    FromNode(SocketAddr, Vec<u8>),
}

/// The fault that the link injects into the datagrams for the node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    DropFirst,
    /// Drops everything that is sent from this time on.
    DropFrom(u64),
    /// Drops every answer to a probe that is sent before this time.
    DropAnswersUntil(u64),
    /// The node stalls for this long before it reads entries.
    Stall(u64),
    /// Drops every datagram with entries, after the same stall.
    StallAndDropEntries(u64),
}

/// A network that delays each datagram by up to `max_delay` milliseconds, and so reorders them.
struct VirtualLink<'a> {
    adapter: &'a mut dyn Adapter,
    node: AdapterNode,
    addresses: BTreeSet<SocketAddr>,
    mono: u64,
    random: ChaCha8Rng,
    max_delay: u64,
    /// No datagram arrives before this time.
    warm_up: u64,
    fault: Fault,
    /// The datagrams on their way, by their time of arrival and their number.
    queue: BTreeMap<(u64, usize), Event>,
    sent: usize,
    process: ProcessState,
}

/// What the runtime around a state machine would be doing.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ProcessState {
    Running,
    Paused,
    /// It leaves once its writes are confirmed, or at this time.
    Stopping(u64),
    Exited,
}

impl VirtualLink<'_> {
    fn post(&mut self, event: Event) {
        self.sent += 1;
        let arrival = self.mono.max(self.warm_up) + self.random.random_range(0..=self.max_delay);
        self.queue.insert((arrival, self.sent), event);
    }

    fn now(&self) -> Now {
        Now { wall: self.wall(), mono: self.mono }
    }

    fn apply_effects(&mut self, effects: Effects) {
        for sent in effects.sent {
            if self.addresses.contains(&sent.to) {
                self.post(Event::FromNode(sent.to, sent.bytes));
            }
        }
        if let ProcessState::Stopping(deadline) = self.process
            && (!self.node.has_unsent_entries || self.mono >= deadline)
        {
            self.process = ProcessState::Exited;
            let now = self.now();
            let effects = self.node.command(self.adapter, now, "leave", json!({}));
            self.apply_effects(effects.unwrap());
        }
    }
}

impl Link for VirtualLink<'_> {
    fn wall(&self) -> u64 {
        START + self.mono
    }

    fn send(&mut self, from: SocketAddr, datagram: &[u8]) {
        let is_lost = match self.fault {
            Fault::None => false,
            Fault::Stall(time) | Fault::StallAndDropEntries(time) => {
                let has_entries = datagram.windows(10).any(|bytes| bytes == b"sourceNode");
                let stall = if has_entries { time } else { 0 };
                self.warm_up = self.warm_up.max(self.mono + stall);
                has_entries && self.fault != Fault::Stall(time)
            }
            Fault::DropFirst => {
                self.fault = Fault::None;
                true
            }
            Fault::DropFrom(time) => self.mono >= time,
            Fault::DropAnswersUntil(time) => {
                let decoded = oracle::decode(&sealed::readable(datagram));
                self.mono < time && decoded.kind().is_pong()
            }
        };

        if !is_lost && self.process != ProcessState::Paused {
            self.post(Event::ToNode(from, datagram.to_vec()));
        }
    }

    fn signal(&mut self, signal: Signal) {
        match signal {
            Signal::Pause => self.process = ProcessState::Paused,
            Signal::Resume => self.process = ProcessState::Running,
            Signal::Terminate => {
                self.process = ProcessState::Stopping(self.mono + STOP_TIMEOUT);
                let now = self.now();
                let effects = self.node.stop(self.adapter, now);
                self.apply_effects(effects.unwrap());
            }
        }
    }

    fn has_exited(&self) -> bool {
        self.process == ProcessState::Exited
    }

    fn receive(&mut self, until: u64) -> Option<(SocketAddr, Vec<u8>)> {
        loop {
            // Advance to the next arrival or tick, but not beyond the end of the wait.
            let arrival = self.queue.first_key_value().map_or(u64::MAX, |((time, _), _)| *time);
            let is_running = !matches!(self.process, ProcessState::Paused | ProcessState::Exited);
            let wake = if is_running { self.node.wake.unwrap_or(u64::MAX) } else { u64::MAX };
            let end = self.mono.max(until.saturating_sub(START));
            self.mono = self.mono.max(arrival.min(wake).min(end));

            let now = self.now();
            let effects = if wake <= self.mono {
                self.node.tick(self.adapter, now)
            } else if arrival > self.mono {
                return None;
            } else {
                match self.queue.pop_first()?.1 {
                    Event::FromNode(to, datagram) => return Some((to, datagram)),
                    Event::ToNode(..) if !is_running => continue,
                    Event::ToNode(from, datagram) => {
                        self.node.datagram(self.adapter, now, from, &datagram)
                    }
                }
            };
            self.apply_effects(effects.unwrap());
        }
    }
}

/// Returns the playable timeline with this id.
fn timeline(id: &str) -> Vector<UdpTimeline> {
    playable().into_iter().find(|vector| vector.id == id).unwrap()
}

/// Plays a timeline against the Rust node's state machine.
fn play(vector: &Vector<UdpTimeline>, delays: Delays, fault: Fault, options: PlayOptions) -> Play {
    let Delays { max_delay, seed } = delays;
    let adapter = &mut RustInProcess::default();
    let moved =
        BTreeMap::from_iter(vector.data.addresses().into_iter().map(|address| (address, address)));
    let [barrier, observer] =
        ["127.0.0.1:50000", "127.0.0.253:50000"].map(|text| text.parse().unwrap());
    let (setup, script, settings) = AttemptSetup::new(vector, &moved, barrier, observer).unwrap();

    let mut config = json!({
        "nodeId": "iut", "host": "127.0.0.1", "port": 9000,
        "randomSeed": seed, "seeds": settings.seeds,
    });
    config.as_object_mut().unwrap().extend(script.timeline.config.clone());

    // A process takes a while from reading its clock to sending, and the suite to notice the process.
    let start_time = max_delay * 20 * (seed % 4);
    let created = Now { wall: START - start_time, mono: 0 };
    let (mut node, mut effects) = AdapterNode::create(adapter, &config, created).unwrap();
    for (writes, registered) in [(&settings.set, false), (&settings.register, true)] {
        for (key, value) in writes {
            let write = json!({"key": key, "value": value, "registered": registered});
            effects.sent.extend(node.command(adapter, created, "set", write).unwrap().sent);
        }
    }

    // The first datagrams leave only at `START`, which becomes the time of the first step.
    for sent in &mut effects.sent {
        let text = frame::text_of(&sealed::readable(&sent.bytes)).unwrap().1.to_vec();
        let message = serde_json::from_slice(&text).unwrap();
        sent.bytes = setup.datagram(&with(message, "timestamp", json!(START)));
    }

    let addresses = moved.into_keys().chain([barrier, observer]).collect();
    let random = ChaCha8Rng::seed_from_u64(seed);
    let mut link = VirtualLink {
        adapter,
        node,
        addresses,
        mono: 0,
        random,
        max_delay,
        warm_up: WARM_UPS[seed as usize % WARM_UPS.len()],
        fault,
        queue: BTreeMap::new(),
        sent: 0,
        process: ProcessState::Running,
    };
    link.apply_effects(effects);
    if setup.seeds.is_empty() {
        link.receive(START + start_time);
    }

    let play =
        player::play(&script, &vector.requirements[0], &|_| true, &setup, &mut link, options);
    link.node.destroy(link.adapter).unwrap();
    play
}

/// Returns what is wrong with an attempt of a correct node.
fn problem_with(play: Play, max_delay: u64) -> Option<String> {
    match play.result {
        Err(error) if play.punctuality == Punctuality::OnTime || max_delay == 0 => {
            Some(format!("with delays of {max_delay} ms: {error}"))
        }
        _ if max_delay > 0 => None,
        _ if play.punctuality != Punctuality::OnTime => {
            Some("the player is late by itself".to_owned())
        }
        _ => (play.checks == 0).then(|| "no expectation is visible".to_owned()),
    }
}

/// A timeline that fails here needs `udp=not_over_udp(…)` in its script, or wider margins.
#[test]
fn a_correct_node_passes_every_playable_timeline_in_spite_of_delays() {
    let mut problems = Vec::new();
    let mut measured = BTreeSet::new();
    let vectors = playable();
    for vector in &vectors {
        let delays = [NO_DELAY, Delays { max_delay: 8, seed: 1 }, Delays { max_delay: 2, seed: 3 }];
        let problem = delays.into_iter().find_map(|Delays { max_delay, seed }| {
            let play =
                play(vector, Delays { max_delay, seed }, Fault::None, PlayOptions::default());
            if max_delay > 0 && play.punctuality == Punctuality::OnTime {
                measured.insert(&vector.id);
            }
            problem_with(play, max_delay)
        });
        problems.extend(problem.map(|problem| format!("{}: {problem}", vector.id)));
    }

    assert!(problems.is_empty(), "{}", problems.join("\n"));
    // A late attempt cannot fail, so this test would prove nothing if all delays made it late.
    let measured = measured.len();
    let all = vectors.len();
    assert!(2 * measured > all, "only {measured} of {all} timelines were on time with delays");
}

/// Plays a timeline that counts from a member's removal, on a node with other retention times than
/// the expected 2,000 and 4,000 ms. Returns a result for each phase of the node's probes.
fn play_with_retention(dead: u64, remembered: u64) -> [Result<(), CaseError>; 4] {
    let mut vector = timeline("MGP1-LIV-016/remembered-retention");
    vector.data.source["config"]["deadRetention"] = json!(dead);
    vector.data.source["config"]["rememberedRetention"] = json!(remembered);

    std::array::from_fn(|_| {
        // Each attempt is a quarter of a round later than the previous one.
        for step in vector.data.source["steps"].as_array_mut().unwrap() {
            step["at"] = json!(step["at"].as_u64().unwrap() + 250);
        }
        play(&vector, NO_DELAY, Fault::None, PlayOptions::default()).result
    })
}

#[test]
fn later_steps_allow_for_a_late_removal_that_no_peer_can_see() {
    for result in play_with_retention(2_250, 4_250) {
        result.unwrap();
    }
}

#[test]
fn a_hidden_removal_does_not_excuse_a_wrong_retention() {
    for remembered in [2_000, 6_000] {
        for result in play_with_retention(2_000, remembered) {
            assert_matches!(result, Err(CaseError::Violated(_)), "{remembered}: {result:?}");
        }
    }
}

#[test]
fn a_node_that_hangs_fails_instead_of_counting_as_late() {
    let vector = timeline("MGP1-LIV-008/suspect");
    let play = play(&vector, NO_DELAY, Fault::DropFrom(1_000), PlayOptions::default());

    let Err(CaseError::Violated(violation)) = &play.result else { panic!("{:?}", play.result) };
    assert_eq!(violation.requirement, "MGP1-LIV-001");
    assert!(play.punctuality == Punctuality::OnTime);
}

/// Chapter 14 advises a busy node to drop datagrams of non-members, which its seeds still are.
#[test]
fn a_node_that_drops_the_first_answers_of_its_seeds_passes_a_patient_attempt() {
    let patient = PlayOptions { is_patient: true, ..PlayOptions::default() };
    let problem = |vector: Vector<UdpTimeline>| {
        let Play { result, punctuality, checks, .. } =
            play(&vector, NO_DELAY, Fault::DropAnswersUntil(1), patient);
        let has_passed = result.is_ok() && punctuality == Punctuality::OnTime && checks > 0;
        (!has_passed)
            .then(|| format!("{}: {result:?}, {punctuality:?}, {checks} checks", vector.id))
    };

    let problems = Vec::from_iter(playable().into_iter().filter_map(problem));
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn a_missing_datagram_is_reported_instead_of_a_later_consequence() {
    let vector = timeline("MGP1-LIV-008/heartbeat-in-an-answer");
    let play = play(&vector, NO_DELAY, Fault::DropFirst, PlayOptions::default());

    let Err(CaseError::Violated(violation)) = play.result else { panic!("{:?}", play.result) };
    assert_eq!(violation.requirement, "MGP1-LIV-012");
}

#[test]
fn no_stall_or_delay_makes_a_correct_node_fail_an_untimed_step() {
    let untimed =
        Vec::from_iter(playable().into_iter().filter(|vector| vector.data.untimed_steps() > 0));
    println!("{} timelines have untimed steps", untimed.len());
    assert!(untimed.len() > 10);

    let delays_and_stalls = [(0, 150), (0, 400), (3, 4_000), (100, 0), (900, 0), (3_000, 7_000)];
    for vector in untimed {
        for (seed, (max_delay, stall)) in (0..).zip(delays_and_stalls) {
            let delays = Delays { max_delay, seed };
            let play = play(&vector, delays, Fault::Stall(stall), PlayOptions::default());
            assert!(
                !play.has_failed_regardless,
                "{} {max_delay} {stall}: {:?}",
                vector.id, play.result
            );
        }
    }
}

#[test]
fn a_node_cannot_void_a_wrong_entry_by_stalling() {
    let vector = timeline("MGP1-STO-006/changes-of-kind");
    for stall in [100, 400, 2_000] {
        let fault = Fault::StallAndDropEntries(stall);
        let result = play(&vector, NO_DELAY, fault, PlayOptions::default()).into_result();
        assert_matches!(result, Err(CaseError::Violated(_)), "{stall}: {result:?}");
    }
}

#[test]
fn a_failure_marks_only_what_a_peer_has_seen() {
    let mut vector = timeline("MGP1-LIV-008/suspect");
    let member = |state: &str| json!({"127.0.0.1:9001": {"state": state}});
    vector.data.source["steps"] = json!([
        {"at": 1_000, "expect": {"members": member("ALIVE"), "counters": {"json.syntax": 0}}},
        {"at": 2_000, "expect": {"members": member("SUSPECT")}},
    ]);
    let play = play(&vector, NO_DELAY, Fault::None, PlayOptions::default());

    let Err(CaseError::Violated(violation)) = play.result else { panic!("{:?}", play.result) };
    let expected = [
        "ok     1000 ms  expect that the member p1 is ALIVE",
        "                expect that the counter json.syntax is 0 [not checked, because no peer can see it]",
        "FAIL   2000 ms  expect that the member p1 is SUSPECT",
    ];
    let lines = crate::notation::lines(&violation.trace);
    assert!(lines.ends_with(&expected.map(str::to_owned)), "{lines:#?}");
}
