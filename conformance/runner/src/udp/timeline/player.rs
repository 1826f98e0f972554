//! Plays the steps of a timeline in real time, and checks what a peer can see of each.

mod catch_up;

use std::ops::Range;

use serde_json::{Map, Value, json};

use super::clock::{Clock, Punctuality};
use super::eligibility::{is_visible, is_wholly_visible};
use super::reading::{self, Intrusion, Observation, Subject};
use super::script::Script;
use super::stage::{self, HANDLING, Stage};
use super::{Layout, Link, Play, PlayOptions, Signal};
use crate::checks;
use crate::spec::fixtures::{Arrival, Expect, PeerSpec, TimelineStep, WaitingTimeline, one_peer};
use crate::spec::message::without;
use crate::verdict::{CaseError, Violation};
use crate::virtual_time::{SentDatagram, Sighting, TimelinePeers, check_sent, flattened};

/// An expectation may hold this many milliseconds before or after its time.
const SLACK: u64 = 100;
/// The pause between two readings of a step that waits, in milliseconds.
const POLL_INTERVAL: u64 = 25;
/// How long a node that answers PINGs may take to send its first datagram, in milliseconds.
const START_TIMEOUT: u64 = 3_000;
/// How long a new node may be slow, in milliseconds.
const WARM_UP: u64 = 400;
/// How long a step waits for the leave message after SIGTERM, in milliseconds. A node may take longer,
/// but the states of its members would change meanwhile.
const LEAVE_TIMEOUT: u64 = 1_000;
/// Until when a node may make the writes of its command line. Timelines with writes allow for that.
const WRITE_TIMEOUT: u64 = 500;
/// After a longer stall, in milliseconds, an ALIVE sender can be DEAD before the node reads its
/// input.
const MAX_STALL: u64 = 2_400;
/// How many of the steps before a failure the report shows.
const SHOWN_STEPS: usize = 8;

/// Plays a timeline whose addresses are those of `layout`.
pub(super) fn play(
    script: &Script,
    requirement: &str,
    applies: &dyn Fn(&str) -> bool,
    layout: &Layout,
    link: &mut dyn Link,
    options: PlayOptions,
) -> Play {
    let began = first_datagram(layout, link).and_then(|first| {
        let [updated, origin] =
            ["updated", "timestamp"].map(|it| first.message[it].as_u64().unwrap_or_default());
        Ok((script.at_time(updated, origin).parse()?, first, updated, origin))
    });
    let (vector, first, updated, origin) = match began {
        Ok(began) => began,
        Err(error) => {
            return Play {
                result: Err(error),
                step: 0,
                punctuality: Punctuality::OnTime,
                has_failed_regardless: false,
                checks: 0,
                clock_lag: 0,
            };
        }
    };
    let observer = layout.observer.map(|address| PeerSpec {
        id: "observer".to_owned(),
        address,
        ..one_peer().remove(0)
    });
    let peers = Vec::from_iter(vector.timeline.peers.iter().cloned().chain(observer));
    // A runtime such as the JVM is slow at first, which is harmless long before the first step.
    let first_step = vector.timeline.steps.first().map_or(0, |step| step.at);
    let warm_up = if first_step >= 2 * WARM_UP && !layout.depends_on_start { WARM_UP } else { 0 };
    let mut clock = Clock::new(origin, warm_up);
    if layout.depends_on_start {
        clock.note_delay(origin.saturating_sub(updated));
    }
    let mut stage = Stage::new(link, layout, TimelinePeers::new(&peers, updated), clock, options);
    stage.receive(SentDatagram { at: 0, ..first });
    let mut player = Player {
        stage,
        vector: &vector,
        requirement,
        applies,
        first_read: options.first_step,
        untimed_steps: script.untimed_steps(),
        postponed: 0,
        hidden_wait: 0,
        drift: 0,
        last_input: 0,
        checked: (0, 0),
        windows: Vec::new(),
        checks: 0,
        confirmed: 0,
        step: 0,
        failed_window: None,
    };
    let played = player.run(warm_up, options.is_patient);
    let has_failed_regardless = matches!(played, Err(Halt::DespiteDelays(_)));
    let result = played
        .map_err(|(Halt::Ordinary(error) | Halt::DespiteDelays(error))| player.explain(error));
    Play {
        result,
        step: player.step,
        punctuality: player.stage.clock().punctuality(),
        has_failed_regardless,
        checks: player.checks,
        clock_lag: player.stage.further_lag.unwrap_or_default(),
    }
}

/// Returns the node's first datagram, whose `timestamp` is the time of the first step.
fn first_datagram(layout: &Layout, link: &mut dyn Link) -> Result<SentDatagram, CaseError> {
    let end = link.wall() + START_TIMEOUT;
    while link.wall() < end && !link.is_blocked() {
        if layout.seeds.is_empty() {
            let ping =
                layout.own_message(layout.barrier, "PING", link.wall(), json!({"pingId": "start"}));
            link.send(layout.barrier, &layout.datagram(&ping));
        }
        if let Some(first) =
            link.receive(link.wall() + SLACK).and_then(|(to, it)| stage::decode(to, it, 0))
        {
            return Ok(first);
        }
    }
    Err(CaseError::Suite("the node sent nothing to its seeds".to_owned()))
}

/// Why the player has stopped before the end of the timeline.
enum Halt {
    /// If this is a violation, it counts only if the attempt was on time.
    Ordinary(CaseError),
    /// An entry was still wrong after the node had time to catch up.
    DespiteDelays(CaseError),
}

impl From<CaseError> for Halt {
    fn from(error: CaseError) -> Self {
        Self::Ordinary(error)
    }
}

/// The datagrams that the patterns of one step are about.
struct Window {
    step: usize,
    expect: Expect,
    /// The places in [`Stage::seen`], and the times of the script.
    places: Range<usize>,
    times: Range<u64>,
}

struct Player<'a> {
    stage: Stage<'a>,
    vector: &'a WaitingTimeline,
    requirement: &'a str,
    /// Returns whether the node claims the profile of a requirement.
    applies: &'a dyn Fn(&str) -> bool,
    /// The first step that is checked.
    first_read: usize,
    /// Up to this step, no delay excuses a wrong entry.
    untimed_steps: usize,
    /// How long the steps with `within` have waited.
    postponed: u64,
    /// How much longer those steps might have waited if a peer could see all that they expect.
    hidden_wait: u64,
    /// The most that an input has been behind its time, because earlier inputs had to settle.
    drift: u64,
    /// The time of the last input.
    last_input: u64,
    /// The place in [`Stage::seen`] and the time at which the last `expect` ended.
    checked: (usize, u64),
    /// Windows that are checked once no further datagram can belong to them.
    windows: Vec<Window>,
    /// How many expectations were visible enough to fail.
    checks: usize,
    /// How many of the current step's expectations about the state have been seen to hold.
    confirmed: usize,
    /// The index of the step that is being played or checked.
    step: usize,
    /// The times of the window whose check has failed.
    failed_window: Option<Range<u64>>,
}

impl Player<'_> {
    fn run(&mut self, warm_up: u64, is_patient: bool) -> Result<(), Halt> {
        let seeds = &self.stage.layout.seeds;
        let are_probed =
            |stage: &Stage<'_>| seeds.iter().all(|seed| stage.peers.probed().any(|to| to == *seed));
        self.stage.run_until(self.stage.layout.tick, are_probed);
        self.stage.settle()?;
        if is_patient && !self.stage.answers.is_empty() {
            self.stage.repeat_answers()?;
        }
        self.stage.wait_until(warm_up);
        self.check_writes()?;
        for index in 0..self.vector.waits.len() {
            if self.stage.clock().is_late() {
                return self.play_untimed(index);
            }
            self.step = index;
            let result = self.play_step(index);
            if self.stage.clock().is_late() || result.is_err() && !self.is_on_time() {
                self.check_entries_once_caught_up()?;
            }
            // A datagram that is missing at an earlier step can be the cause, so report it first.
            self.check_windows().and(result)?;
        }
        if let Some(last) = self.windows.last() {
            self.stage.wait_until(last.times.end + self.slack_after() + HANDLING);
            // A node that has been paused must first send what is overdue.
            self.stage.settle()?;
        }
        Ok(self.check_windows()?)
    }

    fn is_on_time(&self) -> bool {
        self.stage.clock().punctuality() == Punctuality::OnTime
    }

    /// The timeline does not apply to a node that delays the writes of its command line.
    fn check_writes(&mut self) -> Result<(), CaseError> {
        let mut writes = self.vector.timeline.steps.iter().filter_map(|step| step.set.as_ref());
        let Some(last) = writes.next_back() else { return Ok(()) };
        let stored = [(Subject::StoredEntry(last.key.clone()), json!({}))];
        while let [Observation::Contradicts { .. }] =
            reading::read(&mut self.stage, &stored, Intrusion::None)?[..]
        {
            let now = self.stage.clock().planned();
            if self.stage.clock().is_late() {
                break;
            } else if now >= WRITE_TIMEOUT {
                let reason = "the node does not write {set} and {register} at its start";
                return Err(CaseError::Skipped(reason.to_owned()));
            }
            self.stage.wait_until(now + POLL_INTERVAL);
        }
        Ok(())
    }

    /// How long after its time an expectation may hold.
    fn slack_after(&self) -> u64 {
        SLACK + self.drift + self.hidden_wait
    }

    fn requirement_of(&self, step: usize) -> &str {
        self.vector.timeline.steps[step].requirement.as_deref().unwrap_or(self.requirement)
    }

    fn play_step(&mut self, index: usize) -> Result<(), CaseError> {
        let vector = self.vector;
        let (step, within) = (&vector.timeline.steps[index], vector.waits[index]);
        let mut at = step.at + self.postponed;
        self.confirmed = 0;
        let mut pending = step.expect.as_ref().map(reading::expectations).unwrap_or_default();
        if index < self.first_read && within == 0 {
            pending.clear();
        }
        let changes_peers =
            !(step.silence.is_empty() && step.speak.is_empty() && step.change.is_empty());
        let has_input = changes_peers || step.receive.is_some();
        // The state may have been as expected until just now.
        let is_about_timer = step.receive.is_none() && within == 0 && !step.paused;
        let has_time = at > self.last_input.max(self.stage.clock().planned()) + SLACK;
        if is_about_timer && has_time && !pending.is_empty() {
            self.stage.wait_until(at - SLACK);
            let observations = self.look(&mut pending)?;
            keep_contradicted(&mut pending, &observations);
        }
        if step.paused {
            self.pause_until(at)?;
        }
        self.stage.wait_until(at);
        if has_input {
            self.give_input(step, at)?;
        }
        if step.stop || step.leave {
            self.stage.signal(Signal::Terminate);
        }
        if step.leave {
            at += self.wait_for_leave(at)?;
        }
        let Some(expect) = &step.expect else { return Ok(()) };
        // A node may use up its time even if it need not wait, so only the opposite can be checked.
        if expect.unsent == Some(true) && !self.stage.clock().is_late() {
            self.checks += 1;
            if self.stage.is_gone() {
                let expected = "a node that is still waiting for an answer after SIGTERM";
                return Err(CaseError::violated(
                    self.requirement_of(index),
                    expected,
                    "it has left",
                ));
            }
        }
        let waited = self.wait_for(expect, pending, at, within)?;
        self.postponed += waited;
        let (place, time) =
            std::mem::replace(&mut self.checked, (self.stage.seen.len(), at + waited));
        self.add_window(expect.clone(), place..self.checked.0, time..self.checked.1);
        if index >= self.first_read && !(self.applies)(self.requirement_of(index)) {
            self.confirm_precondition(expect)?;
        }
        if index + 1 == vector.waits.len() {
            self.watch_dead_members(expect);
        } else if !is_wholly_visible(expect, self.stage.layout.has_legacy_members) {
            // The later steps count from an event that may be still to come, such as the removal
            // of a DEAD member. Postponing them instead would fail a punctual node.
            self.hidden_wait += within - waited;
        }
        Ok(())
    }

    /// A node need not meet a precondition from a profile that it does not claim, so the player must
    /// have seen all of it hold. The runner turns a violation of such a profile into a skip.
    fn confirm_precondition(&self, expect: &Expect) -> Result<(), CaseError> {
        if !is_wholly_visible(expect, self.stage.layout.has_legacy_members)
            || self.confirmed < reading::expectations(expect).len()
        {
            let requirement = self.requirement_of(self.step);
            return Err(CaseError::violated(requirement, "a precondition", "no confirmation"));
        }
        let mut windows = self.windows.iter().filter(|it| it.step == self.step);
        windows.try_for_each(|window| self.check_window(window))
    }

    fn pause_until(&mut self, at: u64) -> Result<(), CaseError> {
        self.stage.signal(Signal::Pause);
        let paused = self.stage.now();
        self.stage.wait_until(at);
        let has_run = self.stage.seen.last().is_some_and(|it| it.datagram.at > paused + SLACK);
        self.stage.signal(Signal::Resume);
        if has_run {
            return Err(CaseError::Skipped("SIGSTOP does not reach the node".to_owned()));
        }
        self.stage.settle()
    }

    /// Waits for the first leave message, and postpones the later steps. Returns how long it waited.
    fn wait_for_leave(&mut self, at: u64) -> Result<u64, CaseError> {
        self.stage.run_until(self.stage.now() + LEAVE_TIMEOUT, Stage::is_gone);
        if !self.stage.is_gone() {
            let reason = format!("the node does not leave within {LEAVE_TIMEOUT} ms of SIGTERM");
            return Err(CaseError::Skipped(reason));
        }
        let waited = self.stage.now().saturating_sub(at);
        self.postponed += waited;
        self.stage.wait_until(at + waited + HANDLING);
        Ok(waited)
    }

    fn add_window(&mut self, expect: Expect, places: Range<usize>, times: Range<u64>) {
        if self.step >= self.first_read && !(expect.sent.is_empty() && expect.not_sent.is_empty()) {
            self.windows.push(Window { step: self.step, expect, places, times });
        }
    }

    fn give_input(&mut self, step: &TimelineStep, at: u64) -> Result<(), CaseError> {
        self.stage.peers.change(step)?;
        let Stage { peers, answering_peers, .. } = &mut self.stage;
        answering_peers.retain(|address| peers.get(*address).is_some_and(|peer| peer.answers));
        (self.last_input, self.drift) =
            (at, self.drift.max(self.stage.clock().planned().saturating_sub(at)));
        let Some(arrival) = &step.receive else { return Ok(()) };
        if !self.continues_greetings(self.step) {
            self.stage.let_replies_settle();
        }
        self.stage.measure_delay();
        let named = arrival.message.as_ref().and_then(|it| it["address"].as_str()?.parse().ok());
        let (sender, began) = (named.unwrap_or(arrival.from), self.stage.now());
        if self.step < self.untimed_steps
            && !self.is_on_time()
            && self.stage.peers.get(sender).is_some()
        {
            // A late node may not have the sender as a member, and would rightly ignore its
            // entries.
            let member = [(Subject::Member(sender), json!({"state": "ALIVE"}))];
            if self.read_once_caught_up(&member)? != [Observation::Holds] {
                self.untimed_steps = 0;
            }
        }
        self.stage.sender = Some(arrival.from);
        let datagram = self.datagram(step, arrival)?;
        self.stage.deliver(arrival.from, datagram);
        if !self.continues_greetings(self.step + 1) {
            self.stage.settle()?;
            self.stage.sender = None;
        }
        if self.stage.now() > began + MAX_STALL {
            self.untimed_steps = 0;
        }
        Ok(())
    }

    /// Returns whether a step and the one before it are empty GOSSIPs of different peers at the same
    /// time. Their order does not matter, and a long series of them must not take long.
    fn continues_greetings(&self, index: usize) -> bool {
        let greeter = |step: &TimelineStep| {
            let arrival = step.receive.as_ref().filter(|arrival| is_greeting(arrival))?;
            self.stage.peers.get(arrival.from).map(|peer| peer.address)
        };
        let steps = &self.vector.timeline.steps;
        let Some([first, second]) = index.checked_sub(1).and_then(|it| steps.get(it..=index))
        else {
            return false;
        };
        // Until the host has a member, the node probes only one of its addresses (MGP1-DIS-006).
        !self.stage.answers.is_empty()
            && first.at == second.at
            && first.expect.is_none()
            && greeter(first).zip(greeter(second)).is_some_and(|(one, other)| one != other)
    }

    /// Returns the datagram of a step, and notes what it tells the node about its sender.
    fn datagram(&mut self, step: &TimelineStep, arrival: &Arrival) -> Result<Vec<u8>, CaseError> {
        let Some(message) = &arrival.message else {
            let digits = arrival.datagram.as_deref().unwrap_or_default();
            return hex::decode(digits).map_err(|why| CaseError::Invalid(why.to_string()));
        };
        let requirement = self.requirement_of(self.step);
        let message =
            self.stage.peers.fill_in(message, arrival.from, self.stage.wall(), requirement)?;
        let outcome = step.expect.as_ref().and_then(|expect| expect.outcome.as_ref());
        let is_rejected = outcome.is_some_and(|it| it["verdict"] == "rejected");
        if let Some(address) =
            message["address"].as_str().and_then(|it| it.parse().ok()).filter(|_| !is_rejected)
        {
            self.stage.sender = Some(address);
            let has_restarted = self
                .stage
                .answers
                .get(&address)
                .is_some_and(|it| it["updated"] != message["updated"]);
            if message["type"] == "PONG" {
                self.stage.note_answer(address, &message);
            }
            if has_restarted || message["type"] == "PONG" || message["type"] == "MEMBERSHIP" {
                self.stage.uncertain_peers.insert(address);
            }
        }
        Ok(self.stage.layout.datagram(&message))
    }

    /// Reads the state, and removes the expectations that hold. Returns the observations about the rest.
    fn look(&mut self, pending: &mut Vec<(Subject, Value)>) -> Result<Vec<Observation>, CaseError> {
        if pending.is_empty() {
            return Ok(Vec::new());
        }
        let intrusion = self.intrusion();
        let mut observations = reading::read(&mut self.stage, pending, intrusion)?;
        self.checks += observations.iter().filter(|it| **it != Observation::Invisible).count();
        self.confirmed += observations.iter().filter(|it| **it == Observation::Holds).count();
        let mut holds = observations.iter().map(|it| *it == Observation::Holds);
        pending.retain(|_| holds.next() == Some(false));
        observations.retain(|it| *it != Observation::Holds);
        Ok(observations)
    }

    fn intrusion(&self) -> Intrusion {
        let steps = &self.vector.timeline.steps;
        let step = &steps[self.step];
        let counts_datagrams = step.expect.as_ref().is_some_and(|it| !it.sent.is_empty());
        match steps.get(self.step + 1) {
            _ if counts_datagrams && self.stage.clock().planned() < step.at + self.postponed => {
                Intrusion::None
            }
            None if !counts_datagrams => Intrusion::Join,
            Some(next) if next.at < step.at + 3 * self.stage.layout.tick + SLACK => Intrusion::None,
            _ => Intrusion::Probe,
        }
    }

    /// Reads the state until it is as expected. Returns how much of `within` that has taken.
    fn wait_for(
        &mut self,
        expect: &Expect,
        mut pending: Vec<(Subject, Value)>,
        at: u64,
        within: u64,
    ) -> Result<u64, CaseError> {
        // Without a visible sign, the step has to allow for the slowest correct node.
        let has_sign = is_visible(&Expect { not_sent: Vec::new(), ..expect.clone() });
        // A slow reply must not be taken for a reply to the next input.
        let step = &self.vector.timeline.steps[self.step];
        let reply_time = if step.receive.is_some() || step.leave { self.slack_after() } else { 0 };
        let mut time = at;
        while !self.stage.clock().is_late() {
            let observations = self.look(&mut pending)?;
            let is_sent = || {
                let (places, times) = (self.checked.0..self.stage.seen.len(), self.checked.1..time);
                let expect = Expect { sent: expect.sent.clone(), ..Expect::default() };
                self.check_window(&Window { step: self.step, expect, places, times }).is_ok()
            };
            let has_happened = || has_sign && pending.is_empty() && is_sent();
            let awaits_event = time < at + within && !has_happened();
            let awaits_reply = time < at + reply_time && !is_sent();
            let is_waiting = awaits_event || awaits_reply;
            let is_over = time >= at + within + self.slack_after();
            if !is_waiting {
                keep_contradicted(&mut pending, &observations);
                match observations
                    .into_iter()
                    .find(|it| matches!(it, Observation::Contradicts { .. }))
                {
                    Some(Observation::Contradicts { expected, actual, evidence }) if is_over => {
                        let violation =
                            Violation::new(self.requirement_of(self.step), expected, actual);
                        return Err(Violation { evidence, ..violation }.into());
                    }
                    Some(_) => {}
                    None => return Ok(within.min(time - at)),
                }
            }
            time = self.stage.clock().planned().max(time + POLL_INTERVAL);
            self.stage.wait_until(time);
        }
        Ok(0)
    }

    /// A question cannot tell a DEAD member from an unverified one, but only the unverified member
    /// gets GOSSIPs (MGP1-LIV-012).
    fn watch_dead_members(&mut self, expect: &Expect) {
        let is_hidden = |address| {
            self.stage.uncertain_peers.contains(address)
                && self.stage.peers.get(*address).is_some_and(|it| !it.answers)
        };
        let expectations = reading::expectations(expect);
        let unwanted = expectations.iter().filter_map(|(subject, wanted)| match subject {
            Subject::Member(address)
                if (wanted.is_null() || wanted["state"] == "DEAD") && is_hidden(address) =>
            {
                Some(json!({"to": address, "message": {"type": "GOSSIP"}}))
            }
            _ => None,
        });
        let not_sent = Vec::from_iter(unwanted);
        if !not_sent.is_empty() {
            let (place, time) = self.checked;
            let end = time + 3 * self.stage.layout.tick + SLACK + self.slack_after();
            self.stage.wait_until(end);
            self.add_window(
                Expect { not_sent, ..Expect::default() },
                place..self.stage.seen.len(),
                time..end,
            );
        }
    }

    fn check_windows(&mut self) -> Result<(), CaseError> {
        if self.stage.clock().is_late() {
            return Ok(());
        }
        let (now, slack) = (self.stage.clock().planned(), self.slack_after() + HANDLING);
        for window in Vec::from_iter(self.windows.extract_if(.., |it| it.times.end + slack <= now))
        {
            self.checks += 1;
            if let Err(error) = self.check_window(&window) {
                (self.step, self.failed_window) = (window.step, Some(window.times.clone()));
                return Err(error.map_actual(|it| format!("{it}{}", self.nearest_miss(&window))));
            }
        }
        Ok(())
    }

    /// A timer's datagram near an edge of the window may count or not.
    fn check_window(
        &self,
        Window { step, expect, places, times }: &Window,
    ) -> Result<(), CaseError> {
        let after = self.slack_after();
        let surely = times.start + after..times.end.saturating_sub(SLACK);
        let possibly = times.start.saturating_sub(SLACK)..=times.end + after;
        let sightings = self.stage.seen.iter().enumerate().filter_map(|(place, seen)| {
            let (datagram, is_inside) = (&seen.datagram, places.contains(&place));
            let is_certain = is_inside && (seen.is_reaction || surely.contains(&datagram.at));
            let is_possible = is_inside || !seen.is_reaction && possibly.contains(&datagram.at);
            is_possible.then(|| Sighting {
                datagram,
                readings: readings(datagram, after),
                is_certain,
            })
        });
        let sightings = Vec::from_iter(sightings);
        // A timeline over UDP checks only a part of its requirement, so it earns no credit.
        checks::record(|| check_sent(self.requirement_of(*step), expect, &sightings, &Value::Null))
            .0
    }

    /// Says when the node last sent an expected datagram before the end of a window that has failed.
    fn nearest_miss(&self, window: &Window) -> String {
        let check = |pattern: &Value, places: Range<usize>, times: Range<u64>| {
            let expect = Expect { sent: vec![pattern.clone()], ..Expect::default() };
            self.check_window(&Window { step: window.step, expect, places, times }).is_ok()
        };
        let Window { expect, places, times, .. } = window;
        let missed = expect.sent.iter().find(|it| !check(it, places.clone(), times.clone()));
        let Some(pattern) = missed.map(|it| without(it.clone(), "count")) else {
            return String::new();
        };
        let never = u64::MAX / 2..u64::MAX / 2;
        let last = (0..places.end).rfind(|place| check(&pattern, *place..place + 1, never.clone()));
        last.map_or_else(String::new, |place| {
            format!("; the last match was sent at {} ms", self.stage.seen[place].datagram.at)
        })
    }

    /// Adds the time, the steps and the last inputs to a violation.
    fn explain(&self, error: CaseError) -> CaseError {
        let steps = &self.vector.timeline.steps[..=self.step];
        let at = steps[self.step].at;
        let when = match &self.failed_window {
            Some(Range { start, end }) if start < end => format!("between {start} and {end} ms"),
            _ => format!("at {at} ms"),
        };
        let mut violation = match error.map_actual(|it| format!("{when}: {it}")) {
            CaseError::Violated(violation) => violation,
            error => return error,
        };
        let described = Vec::from_iter(steps.iter().filter_map(describe));
        violation.steps = described[described.len().saturating_sub(SHOWN_STEPS)..].to_vec();
        let inputs = steps.iter().filter(|step| step.receive.is_some()).count();
        let delivered = self.stage.evidence.iter().take(inputs).skip(inputs.saturating_sub(2));
        violation.evidence.splice(0..0, delivered.cloned());
        CaseError::Violated(violation)
    }
}

/// Returns whether a datagram only makes its sender known: a GOSSIP with no content and no own envelope.
fn is_greeting(arrival: &Arrival) -> bool {
    let Some(Value::Object(message)) = &arrival.message else { return false };
    message.iter().all(|(name, value)| match name.as_str() {
        "type" => value == "GOSSIP",
        "data" => value.as_object().is_some_and(Map::is_empty),
        _ => false,
    })
}

/// Drops the expectations that may hold now, because a later reading could not refute that.
fn keep_contradicted(pending: &mut Vec<(Subject, Value)>, observations: &[Observation]) {
    let mut observations = observations.iter();
    pending.retain(|_| matches!(observations.next(), Some(Observation::Contradicts { .. })));
}

/// Returns a datagram, followed by copies whose ages and countdowns differ by up to `slack`.
fn readings(datagram: &SentDatagram, slack: u64) -> Vec<Value> {
    let exact = flattened(datagram);
    let shifted = |by: i64| {
        let mut reading = exact.clone();
        let shift = |value: &mut Value, by: i64| {
            *value = json!(value.as_u64().unwrap_or_default().saturating_add_signed(by))
        };
        if let Some(Value::Object(ages)) = reading.pointer_mut("/data/heartbeats") {
            ages.values_mut().for_each(|age| shift(age, by / 100));
        }
        if let Some(Value::Object(items)) = reading.get_mut("leases") {
            items.values_mut().filter_map(|item| item.get_mut(0)).for_each(|time| shift(time, by));
        }
        reading
    };
    let tenths = (1..=slack.div_ceil(100).cast_signed()).flat_map(|it| [-100 * it, 100 * it]);
    std::iter::once(0).chain(tenths).map(shifted).collect()
}

/// Describes the inputs of a step, unless it has none.
fn describe(step: &TimelineStep) -> Option<String> {
    let silent = step.silence.iter().map(|id| format!("{id} stops answering"));
    let speaking = step.speak.iter().map(|id| format!("{id} answers again"));
    let changed =
        step.change.iter().map(|(address, it)| format!("{address} changes to {}", json!(it)));
    let sent = step.receive.iter().map(|Arrival { from, message, .. }| {
        let kind = message.as_ref().and_then(|it| it["type"].as_str()).unwrap_or("datagram");
        format!("a {kind} from {from}")
    });
    let resumed = step.paused.then(|| "SIGCONT, after SIGSTOP at the previous step".to_owned());
    let written =
        step.set.iter().map(|it| format!("{:?} is written, but already at the start", it.key));
    let signal = (step.stop || step.leave).then(|| "SIGTERM".to_owned());
    let of_peers = silent.chain(speaking).chain(changed).chain(sent);
    let actions = Vec::from_iter(resumed.into_iter().chain(of_peers).chain(written).chain(signal));
    (!actions.is_empty()).then(|| format!("at {} ms: {}", step.at, actions.join("; ")))
}
