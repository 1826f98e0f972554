//! Plays the steps of a timeline in real time, and checks what a peer can see of each.
//!
//! Each step goes through three phases:
//!
//! 1. `inputs` waits for the step's time, and gives the node the step's datagram or signal.
//! 2. `state` reads the node's members and entries until they are as expected.
//! 3. `windows` notes which of the node's datagrams the step's patterns are about. That *window* is
//!    checked later, once no further datagram can belong to it.
//!
//! Once an attempt is late, `catch_up` plays only the *untimed* steps, whose expected entries do
//! not depend on time.

mod catch_up;
mod explanation;
mod inputs;
mod state;
mod windows;

use std::ops::Range;

use serde_json::json;

use self::windows::{Mark, Window};
use super::clock::{Clock, Punctuality};
use super::eligibility::is_wholly_visible;
use super::narration::{Narration, medium};
use super::peers::{self, HANDLING, LivePeers};
use super::reading;
use super::script::UdpTimeline;
use super::{AttemptSetup, Link, Play, PlayOptions};
use crate::spec::fixtures::{Expect, PeerSpec, Timeline, one_peer};
use crate::verdict::CaseError;
use crate::virtual_time::{Claim, FirstProbes, Playback, Process, SentDatagram, TimelinePeers};

/// An expectation may hold this many milliseconds before or after its time.
const SLACK: u64 = 100;
/// How long a node that answers PINGs may take to send its first datagram, in milliseconds.
const START_TIMEOUT: u64 = 3_000;
/// How long a new node may be slow, in milliseconds.
const WARM_UP: u64 = 400;

/// Plays a timeline whose addresses are those of `setup`.
pub(super) fn play(
    script: &UdpTimeline,
    requirement: &str,
    applies: &dyn Fn(&str) -> bool,
    setup: &AttemptSetup,
    link: &mut dyn Link,
    options: PlayOptions,
) -> Play {
    let played = play_from_first_datagram(script, requirement, applies, setup, link, options);
    played.unwrap_or_else(|error| Play {
        result: Err(error),
        step: 0,
        punctuality: Punctuality::OnTime,
        has_failed_regardless: false,
        checks: 0,
        clock_lag: 0,
        narration: None,
    })
}

/// Works like [`play`], but fails if the timeline cannot even begin.
fn play_from_first_datagram(
    script: &UdpTimeline,
    requirement: &str,
    applies: &dyn Fn(&str) -> bool,
    setup: &AttemptSetup,
    link: &mut dyn Link,
    options: PlayOptions,
) -> Result<Play, CaseError> {
    let first = first_datagram(setup, link)?;
    let updated = first.message["updated"].as_u64().unwrap_or_default();
    let origin = first.message["timestamp"].as_u64().unwrap_or_default();
    let mut vector = script.at_time(updated, origin)?.timeline;
    vector.wall = updated;
    let first_step_at = origin + options.clock_lag;
    let log_offset = link.log_start().map_or(0, |start| first_step_at.saturating_sub(start));

    // A runtime such as the JVM is slow at first, which is harmless long before the first step.
    let first_step = vector.steps.first().map_or(0, |step| step.at);
    let warm_up = if first_step >= 2 * WARM_UP && !setup.depends_on_start { WARM_UP } else { 0 };
    let mut clock = Clock::new(origin, warm_up);
    if setup.depends_on_start {
        clock.note_delay(origin.saturating_sub(updated));
    }

    let observer = setup.observer.map(|address| PeerSpec {
        id: "observer".to_owned(),
        address,
        ..one_peer().remove(0)
    });
    let peers = Vec::from_iter(vector.peers.iter().cloned().chain(observer));
    let mut peers =
        LivePeers::new(link, setup, TimelinePeers::new(&peers, updated), clock, options);
    peers.receive(SentDatagram { at: 0, ..first });

    let mut player = Player {
        peers,
        vector: &vector,
        requirement,
        applies,
        first_checked_step: options.first_step,
        untimed_steps: script.untimed_steps(),
        postponed: 0,
        hidden_wait: 0,
        drift: 0,
        last_input: 0,
        checked: Mark { place: 0, time: 0, reached: 0 },
        windows: Vec::new(),
        checks: 0,
        confirmed: 0,
        step: 0,
        failed_window: None,
        playback: Playback::default(),
        held: Vec::new(),
    };
    let played = player.run(warm_up, options.is_patient);
    player.note_end();

    let has_failed_regardless = matches!(played, Err(Halt::DespiteDelays(_)));
    let result = played
        .map_err(|(Halt::Ordinary(error) | Halt::DespiteDelays(error))| player.explain(error));
    let mut play = Play {
        result,
        step: player.step,
        punctuality: player.peers.clock().punctuality(),
        has_failed_regardless,
        checks: player.checks,
        clock_lag: player.peers.further_lag.unwrap_or_default(),
        narration: None,
    };

    let process = Process {
        address: setup.node,
        first_timestamp: origin,
        gets_answers_twice: options.is_patient,
    };
    let narration = Narration {
        rule: requirement.to_owned(),
        medium: medium(script, Some(process)),
        playback: player.playback,
        script: vector,
        log_offset,
    };
    if let Err(CaseError::Violated(violation)) = &mut play.result {
        violation.trace = narration.own_failure(violation);
    }
    Ok(Play { narration: Some(narration), ..play })
}

/// Returns the node's first datagram, whose `timestamp` is the time of the first step.
fn first_datagram(setup: &AttemptSetup, link: &mut dyn Link) -> Result<SentDatagram, CaseError> {
    let end = link.wall() + START_TIMEOUT;
    while link.wall() < end && !link.is_blocked() {
        if setup.seeds.is_empty() {
            let ping =
                setup.own_message(setup.barrier, "PING", link.wall(), json!({"pingId": "start"}));
            link.send(setup.barrier, &setup.datagram(&ping));
        }
        if let Some((to, bytes)) = link.receive(link.wall() + SLACK)
            && let Some(first) = peers::decode(to, bytes, 0)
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

/// One attempt at a timeline. Times are milliseconds since the first step.
struct Player<'a> {
    peers: LivePeers<'a>,
    vector: &'a Timeline,
    requirement: &'a str,
    /// Returns whether the node claims the profile of a requirement.
    applies: &'a dyn Fn(&str) -> bool,
    /// The first step that is checked.
    first_checked_step: usize,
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
    /// Where the last `expect` ended.
    checked: Mark,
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
    playback: Playback,
    /// The index of the step and of the claim, for each claim that a peer has seen hold.
    held: Vec<(usize, usize)>,
}

impl Player<'_> {
    fn run(&mut self, warm_up: u64, is_patient: bool) -> Result<(), Halt> {
        self.prepare(warm_up, is_patient)?;

        for index in 0..self.vector.steps.len() {
            if self.peers.clock().is_late() {
                return self.play_untimed(index);
            }

            self.step = index;
            let result = self.play_step(index);
            if self.peers.clock().is_late() || (result.is_err() && !self.is_on_time()) {
                self.check_entries_once_caught_up()?;
            }
            // A datagram that is missing at an earlier step can be the cause, so report it first.
            self.check_windows().and(result)?;
        }

        if let Some(last) = self.windows.last() {
            self.peers.wait_until(last.times.end + self.slack_after() + HANDLING);
            // A node that has been paused must first send what is overdue.
            self.peers.settle()?;
        }
        Ok(self.check_windows()?)
    }

    /// Lets the node meet its seeds, warm up, and make the writes of its command line.
    fn prepare(&mut self, warm_up: u64, is_patient: bool) -> Result<(), CaseError> {
        let seeds = &self.peers.setup.seeds;
        let are_probed = |peers: &LivePeers<'_>| {
            seeds.iter().all(|seed| peers.scripted.probed().any(|to| to == *seed))
        };
        self.peers.run_until(self.peers.setup.tick, are_probed);
        let to = self.peers.scripted.probed().collect();
        self.playback.first_probes = Some(FirstProbes { at_ms: self.peers.now(), to });
        self.peers.settle()?;
        if is_patient && !self.peers.answers.is_empty() {
            self.peers.repeat_answers()?;
        }

        self.peers.wait_until(warm_up);
        self.check_writes()
    }

    fn is_on_time(&self) -> bool {
        self.peers.clock().punctuality() == Punctuality::OnTime
    }

    /// How long after its time an expectation may hold.
    fn slack_after(&self) -> u64 {
        SLACK + self.drift + self.hidden_wait
    }

    fn requirement_of(&self, step: usize) -> &str {
        self.vector.steps[step].requirement.as_deref().unwrap_or(self.requirement)
    }

    /// Plays one step, and checks all of its expectations except for its window.
    fn play_step(&mut self, index: usize) -> Result<(), CaseError> {
        let vector = self.vector;
        let step = &vector.steps[index];
        let within = step.within;
        let at = step.at + self.postponed;

        self.confirmed = 0;
        let mut pending = step.expect.as_ref().map_or_default(reading::expectations);
        if index < self.first_checked_step && within == 0 {
            pending.clear();
        }
        self.look_ahead(&mut pending, at)?;

        let at = self.act(step, at)?;
        let Some(expect) = &step.expect else { return Ok(()) };
        // A node may use up its time even if it need not wait, so only the opposite can be checked.
        if expect.unsent == Some(true) && !self.peers.clock().is_late() {
            self.check_still_waiting()?;
        }

        let waited = self.wait_for(expect, pending, at, within)?;
        self.postponed += waited;
        let start = self.checked;
        self.checked = self.mark(at + waited);
        self.note_checked(self.checked.reached);
        self.add_window(expect.clone(), start, self.checked);

        if index >= self.first_checked_step && !(self.applies)(self.requirement_of(index)) {
            self.confirm_precondition(expect)?;
        }
        if index + 1 == vector.steps.len() {
            self.watch_dead_members(expect);
        } else if !is_wholly_visible(expect, self.peers.setup.has_legacy_members) {
            // The later steps count from an event that may be still to come, such as the removal
            // of a DEAD member. Postponing them instead would fail a punctual node.
            self.hidden_wait += within - waited;
        }
        Ok(())
    }

    fn check_still_waiting(&mut self) -> Result<(), CaseError> {
        let is_meant = |claim: &Claim<'_>| matches!(claim, Claim::Unsent(_));
        self.checks += 1;
        if self.peers.is_gone() {
            let expected = "a node that is still waiting for an answer after SIGTERM";
            let requirement = self.requirement_of(self.step);
            let mut error = CaseError::violated(requirement, expected, "it has left or exited");
            self.note_miss(self.peers.now(), &mut error, is_meant);
            return Err(error);
        }
        self.note_held(self.step, is_meant);
        Ok(())
    }

    /// A node need not meet a precondition from a profile that it does not claim, so the player must
    /// have seen all of it hold. The runner turns a violation of such a profile into a skip.
    fn confirm_precondition(&self, expect: &Expect) -> Result<(), CaseError> {
        if !is_wholly_visible(expect, self.peers.setup.has_legacy_members)
            || self.confirmed < reading::expectations(expect).len()
        {
            let requirement = self.requirement_of(self.step);
            return Err(CaseError::violated(requirement, "a precondition", "no confirmation"));
        }

        let mut windows = self.windows.iter().filter(|window| window.step == self.step);
        windows.try_for_each(|window| self.check_window(window))
    }
}
