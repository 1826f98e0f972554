//! Plays the timelines of one implementation over UDP, as fast as the machine allows.
//!
//! Running nodes are cheap, but a node that starts can take a whole CPU and make the others late. The
//! pause between two starts therefore grows when attempts are late and shrinks when they are not,
//! which decides how many timelines run at once. Late timelines are played again in further rounds.

use std::cmp::Reverse;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use super::capacity::{Seat, Standing};
use super::retry::{Next, TimelineAttempts};
use super::{Doubt, Omission, Outcome};
use crate::cases::Case;
use crate::implementation::node::start_limit::{Permit, Permits, STARTS};
use crate::implementation::shortage;
use crate::lock;
use crate::verdict::Verdict;

/// How often a timeline may be late before it counts as not played.
const ROUNDS: u32 = 10;
/// After this many late attempts in a row, a further round would only waste time.
const HOPELESS: usize = 20;
const MAX_PAUSE: Duration = Duration::from_millis(1_000);

/// What the schedule needs from the run.
pub(super) trait TimelineRun: Sync {
    /// Returns the outcome of all further timelines, if none of them may start.
    fn objection(&self) -> Option<Outcome>;
    /// Makes one attempt, as [`timeline::attempt`](crate::udp::timeline::attempt) describes.
    fn attempt(&self, case: &Case, step: &mut usize, start: Permit<'_>) -> (Outcome, Doubt);
    /// Completes the final outcome of a timeline.
    fn finish(&self, case: &Case, outcome: Outcome) -> Outcome;
}

/// The timelines of one implementation.
pub(super) struct Schedule<'a, S> {
    run: &'a S,
    deadline: Instant,
    jobs: &'a Permits,
    pace: Mutex<Pace>,
}

/// What one attempt needs from the machine.
type Turn = (Seat, Permit<'static>);

/// A timeline, and how far it has got.
struct Entry<'a> {
    case: &'a Case,
    attempts: TimelineAttempts,
    shortages: usize,
    outcome: Option<Outcome>,
}

impl<'a, S: TimelineRun> Schedule<'a, S> {
    pub(super) fn new(run: &'a S, jobs: &'a Permits, deadline: Instant) -> Self {
        Self { run, deadline, jobs, pace: Mutex::default() }
    }

    /// Returns an outcome for each timeline, in their order.
    pub(super) fn play(&self, cases: &[&Case]) -> Vec<Outcome> {
        let entry = |case| Entry {
            case,
            attempts: TimelineAttempts::default(),
            shortages: 0,
            outcome: None,
        };
        let mut entries = Vec::from_iter(cases.iter().copied().map(entry));
        for round in 0..ROUNDS {
            let mut open = Vec::from_iter(entries.iter_mut().filter(|it| it.outcome.is_none()));
            open.sort_by_cached_key(|entry| Reverse(entry.case.timeline_duration()));
            lock(&self.pace).begin_round(round);
            let is_worthwhile = |_: &&mut Entry<'_>| round == 0 || !lock(&self.pace).is_hopeless();
            thread::scope(|scope| {
                for entry in open.into_iter().take_while(is_worthwhile) {
                    // A thread that only waits for its turn would count against the system's limit.
                    let job = self.jobs.acquire();
                    let turn = match self.wait_for_turn(entry) {
                        Ok(turn) => turn,
                        Err(outcome) => {
                            drop(job);
                            entry.outcome = Some(self.run.finish(entry.case, *outcome));
                            continue;
                        }
                    };
                    let play = move || {
                        let outcome = self.play_until_late(entry, turn);
                        // `finish` can wait for a written case, which needs a job too.
                        drop(job);
                        entry.outcome = outcome.map(|it| self.run.finish(entry.case, it));
                    };
                    if let Err(error) = thread::Builder::new().spawn_scoped(scope, play) {
                        shortage::note(&error);
                    }
                }
            });
        }
        let outcome = |Entry { case, attempts, outcome, .. }| {
            outcome.unwrap_or_else(|| self.run.finish(case, attempts.unmeasured()))
        };
        entries.into_iter().map(outcome).collect()
    }

    /// Waits until the timeline's node may start, or else returns the timeline's outcome.
    fn wait_for_turn(&self, entry: &mut Entry<'_>) -> Result<Turn, Box<Outcome>> {
        let (duration, shortages) = (entry.case.timeline_duration(), entry.shortages);
        let mut check = || {
            let is_too_late = Instant::now() + duration >= self.deadline;
            let reason = || "the timeline did not fit into --run-timeout".to_owned();
            let out_of_time = is_too_late.then(|| Outcome::omitted(Omission::OutOfTime, reason()));
            let objection = self.run.objection().or(out_of_time);
            objection.map_or(Ok(()), |outcome| Err(Box::new(entry.attempts.end_with(outcome))))
        };
        check()?;
        let turn = (Seat::take(shortages), STARTS.acquire());
        check().map(|()| turn)
    }

    /// Makes attempts until they decide, or until one is late.
    fn play_until_late(&self, entry: &mut Entry<'_>, mut turn: Turn) -> Option<Outcome> {
        loop {
            let (seat, mut start) = turn;
            start.set_pause(lock(&self.pace).pause);
            let (outcome, doubt) = self.run.attempt(entry.case, &mut entry.attempts.step, start);
            let (is_late, has_passed) =
                (doubt == Doubt::Disturbed, outcome.verdict == Verdict::Pass);
            if is_late || has_passed {
                lock(&self.pace).adapt(is_late);
            }
            match seat.leave(has_passed) {
                Standing::Counts => match entry.attempts.add(outcome, doubt) {
                    Next::Now => {}
                    Next::Later => return None,
                    Next::Done(outcome) => return Some(*outcome),
                },
                Standing::Impossible(shortage) => return Some(Outcome::lacking(shortage)),
                Standing::Repeat => entry.shortages += 1,
            }
            turn = match self.wait_for_turn(entry) {
                Ok(turn) => turn,
                Err(outcome) => return Some(*outcome),
            };
        }
    }
}

/// The pause between two starts.
#[derive(Default)]
struct Pace {
    pause: Duration,
    shortest: Duration,
    late_in_a_row: usize,
}

impl Pace {
    /// Each round is calmer than the one before, because its timelines have been late that often.
    fn begin_round(&mut self, round: u32) {
        self.shortest = MAX_PAUSE * round / ROUNDS;
        self.pause = self.shortest;
        if round == 1 {
            self.late_in_a_row = 0;
        }
    }

    /// A late attempt wastes one start, but a pause delays every start. The pause therefore settles
    /// where about one attempt in four is late.
    fn adapt(&mut self, is_late: bool) {
        (self.pause, self.late_in_a_row) = if is_late {
            (self.pause * 5 / 4 + Duration::from_millis(5), self.late_in_a_row + 1)
        } else {
            (self.pause * 11 / 12, 0)
        };
        self.pause = self.pause.clamp(self.shortest, MAX_PAUSE);
    }

    fn is_hopeless(&self) -> bool {
        self.late_in_a_row >= HOPELESS
    }
}
