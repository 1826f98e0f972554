//! Plays the timelines of one implementation over UDP, as fast as the machine allows.
//!
//! Running nodes are cheap, but a node that starts can take a whole CPU and make the others late. The
//! pause between two starts therefore grows while the players wake late, and shrinks while they are on
//! time, which decides how many timelines run at once. A late timeline goes to the end of the queue.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use crate::cases::Case;
use crate::implementation::node::start_limit::{Permit, Permits, STARTS};
use crate::implementation::shortage;
use crate::lock;
use crate::run::outcome::attempt::{AttemptResult, Cause, Leniency};
use crate::run::outcome::{Omission, Outcome};
use crate::run::retry::attempts::Attempts;
use crate::run::retry::capacity::Reservation;
use crate::run::retry::judgment::Circumstances;
use crate::udp::timeline::{PlayOptions, Wakeups, wakeups};

/// After this many late replays in a row, further replays would only waste time.
const MAX_LATE_REPLAYS: usize = 20;
/// If other programs make the players late, a longer pause would only make the run slow.
const MAX_PAUSE: Duration = Duration::from_millis(300);
const WITH_EXTRA_WAITS: Leniency = Leniency::Patience(true);
const WITHOUT_EXTRA_WAITS: Leniency = Leniency::Patience(false);

/// What the schedule needs from the run.
pub(super) trait TimelineRun: Sync {
    /// Returns the outcome of a timeline that must not start.
    fn skip_outcome(&self, case: &Case) -> Option<Outcome>;
    /// Makes one attempt, as [`timeline::attempt`](crate::udp::timeline::attempt) describes.
    fn attempt(
        &self,
        case: &Case,
        options: &mut PlayOptions,
        start: Permit<'_>,
    ) -> (Outcome, Circumstances);
    /// Returns the outcome of any timeline whose expectations do not apply to the node. This can
    /// wait for other cases.
    fn exemption(&self) -> Option<Outcome> {
        None
    }
    /// Completes the final outcome of a timeline.
    fn finish(&self, case: &Case, outcome: Outcome) -> Outcome;
}

/// The timelines of one implementation.
pub(super) struct Schedule<'a, S> {
    run: &'a S,
    deadline: Instant,
    jobs: &'a Permits,
    pace: Mutex<Pace>,
    late_replays_in_a_row: AtomicUsize,
}

/// What a timeline does once the machine has room for it.
enum NextAction {
    Play(Leniency, Reservation, Permit<'static>),
    /// The timeline gets no further attempt, with an outcome if the run has skipped that attempt.
    Finish(Option<Box<Outcome>>),
}

/// Why a timeline stops playing.
enum StopReason {
    /// An attempt was late, so the timeline goes to the end of the queue.
    Late,
    /// As for [`NextAction::Finish`].
    Finish(Option<Box<Outcome>>),
}

/// A timeline, and how far it has got.
struct Entry<'a> {
    case: &'a Case,
    attempts: Attempts,
    options: PlayOptions,
    outcome: Option<Outcome>,
}

impl Entry<'_> {
    fn late_attempts(&self) -> u32 {
        let late = self.attempts.results().filter(|result| is_late(*result));
        u32::try_from(late.count()).unwrap_or(u32::MAX)
    }
}

fn is_late(result: AttemptResult) -> bool {
    matches!(result, AttemptResult::Void(Cause::Late | Cause::Slow | Cause::Stall))
}

/// A timeline that waits for its turn. It carries the way back into the queue, so the queue stays open
/// exactly as long as any timeline can return to it.
struct Waiting<'a, 'c>(&'a mut Entry<'c>, mpsc::Sender<Self>);

impl<'a, S: TimelineRun> Schedule<'a, S> {
    pub(super) fn new(run: &'a S, jobs: &'a Permits, deadline: Instant) -> Self {
        let pace = Mutex::new(Pace { pause: Duration::ZERO, seen: wakeups() });
        Self { run, deadline, jobs, pace, late_replays_in_a_row: AtomicUsize::new(0) }
    }

    /// Returns an outcome for each timeline, in their order.
    pub(super) fn play(&self, cases: &[&Case]) -> Vec<Outcome> {
        let mut entries = Vec::from_iter(cases.iter().map(|case| {
            let attempts = Attempts::new(WITHOUT_EXTRA_WAITS);
            Entry { case, attempts, options: PlayOptions::default(), outcome: None }
        }));
        let mut longest_first = Vec::from_iter(&mut entries);
        longest_first.sort_by_cached_key(|entry| Reverse(entry.case.timeline_duration()));
        let (back, queue) = mpsc::channel();
        longest_first
            .into_iter()
            .for_each(move |entry| _ = back.send(Waiting(entry, back.clone())));
        thread::scope(|scope| {
            for Waiting(entry, back) in queue {
                // A thread that only waits for its turn would count against the system's limit.
                let job = self.jobs.acquire();
                let next = self.wait_to_start(entry);
                let play = move || {
                    let reason = self.play_until_late(entry, next);
                    // `finish` can wait for a Rust case, which needs a job too.
                    drop(job);
                    match reason {
                        StopReason::Finish(skipped) => self.finish(entry, skipped),
                        StopReason::Late => _ = back.send(Waiting(entry, back.clone())),
                    }
                };
                if let Err(error) = thread::Builder::new().spawn_scoped(scope, play) {
                    shortage::note(&error);
                }
            }
        });
        // A timeline without an outcome got no thread, but the other timelines have ended now.
        for entry in &mut entries {
            while entry.outcome.is_none() {
                let next = self.wait_to_start(entry);
                if let StopReason::Finish(skipped) = self.play_until_late(entry, next) {
                    self.finish(entry, skipped);
                }
            }
        }
        entries.into_iter().filter_map(|entry| entry.outcome).collect()
    }

    fn finish(&self, entry: &mut Entry<'_>, skipped: Option<Box<Outcome>>) {
        let outcome = if entry.attempts.rely_on_expectations()
            && let Some(exempted) = self.run.exemption()
        {
            entry.attempts.withdraw(exempted)
        } else {
            entry.attempts.finish(skipped.map(|it| *it))
        };
        entry.outcome = Some(self.run.finish(entry.case, outcome));
    }

    /// Waits until the timeline's node may start, unless the timeline gets no further attempt.
    fn wait_to_start(&self, entry: &Entry<'_>) -> NextAction {
        let is_hopeless = self.late_replays_in_a_row.load(Ordering::Relaxed) >= MAX_LATE_REPLAYS
            && entry.attempts.results().next_back().is_some_and(is_late);
        if is_hopeless {
            return NextAction::Finish(None);
        }
        let Some(leniency) = entry.attempts.next() else { return NextAction::Finish(None) };
        if let Some(skipped) = self.skip_outcome(entry.case) {
            return NextAction::Finish(Some(Box::new(skipped)));
        }
        let (reservation, start) = (entry.attempts.reserve(1), STARTS.acquire());
        // The run may have failed or used up its time during that wait.
        match self.skip_outcome(entry.case) {
            Some(skipped) => NextAction::Finish(Some(Box::new(skipped))),
            None => NextAction::Play(leniency, reservation, start),
        }
    }

    fn skip_outcome(&self, case: &Case) -> Option<Outcome> {
        if let Some(skipped) = self.run.skip_outcome(case) {
            return Some(skipped);
        }
        if Instant::now() + case.timeline_duration() < self.deadline {
            return None;
        }
        let reason = "the timeline did not fit into --run-timeout".to_owned();
        Some(Outcome::omitted(Omission::OutOfTime, reason))
    }

    /// Makes attempts until they decide, or until one is late.
    fn play_until_late(&self, entry: &mut Entry<'_>, mut next: NextAction) -> StopReason {
        loop {
            let (leniency, reservation, mut start) = match next {
                NextAction::Play(leniency, reservation, start) => (leniency, reservation, start),
                NextAction::Finish(skipped) => return StopReason::Finish(skipped),
            };
            // The more often a timeline has been late, the quieter the machine is for it.
            let late = entry.late_attempts();
            let quiet = MAX_PAUSE / 2 * late.saturating_sub(1);
            start.set_pause(lock(&self.pace).next_pause(wakeups()).max(quiet));
            entry.options.is_patient = leniency == WITH_EXTRA_WAITS;
            let (outcome, circumstances) = self.run.attempt(entry.case, &mut entry.options, start);
            let result = entry.attempts.add(reservation, leniency, outcome, &circumstances);
            if is_late(result) {
                if late > 0 {
                    self.late_replays_in_a_row.fetch_add(1, Ordering::Relaxed);
                }
                return StopReason::Late;
            }
            if let AttemptResult::Suspect { step, .. } = result {
                entry.options.first_step = step;
            }
            self.late_replays_in_a_row.store(0, Ordering::Relaxed);
            next = self.wait_to_start(entry);
        }
    }
}

/// The pause between two starts.
struct Pace {
    pause: Duration,
    /// The counts when the pause last changed.
    seen: Wakeups,
}

impl Pace {
    fn next_pause(&mut self, now: Wakeups) -> Duration {
        let (all, late) = (now.all - self.seen.all, now.late - self.seen.late);
        if all >= 10 {
            self.seen = now;
            self.pause = if 10 * late > all {
                MAX_PAUSE.min(self.pause * 5 / 4 + Duration::from_millis(5))
            } else {
                self.pause * 7 / 8
            };
        }
        self.pause
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::cases;
    use crate::run::outcome::status::OutcomeStatus;
    use crate::verdict::Verdict;

    /// A node whose first `late` attempts at each timeline are late.
    struct Late {
        late: usize,
        attempts: Mutex<Vec<String>>,
    }

    impl TimelineRun for Late {
        fn skip_outcome(&self, _: &Case) -> Option<Outcome> {
            None
        }

        fn attempt(
            &self,
            case: &Case,
            _: &mut PlayOptions,
            mut start: Permit<'_>,
        ) -> (Outcome, Circumstances) {
            start.set_pause(Duration::ZERO);
            let mut attempts = lock(&self.attempts);
            attempts.push(case.id.clone());
            if attempts.iter().filter(|id| **id == case.id).count() > self.late {
                return (Verdict::Pass.into(), Circumstances::default());
            }
            let circumstances =
                Circumstances { disturbance: Some(Cause::Late), ..Circumstances::default() };
            (Verdict::inconclusive("x", "y").into(), circumstances)
        }

        fn finish(&self, _: &Case, outcome: Outcome) -> Outcome {
            outcome
        }
    }

    /// Plays 30 timelines, one at a time, and returns their outcomes and the ids of all attempts.
    fn play(late: usize, time: Duration) -> (Vec<Outcome>, Vec<String>) {
        let (suite, run) = (cases::quick(1), Late { late, attempts: Mutex::default() });
        let cases = Vec::from_iter(suite.iter().filter(|it| it.timeline().is_some()).take(30));
        let outcomes = Schedule::new(&run, &Permits::new(1), Instant::now() + time).play(&cases);
        (outcomes, run.attempts.into_inner().unwrap())
    }

    const HOUR: Duration = Duration::from_secs(3_600);

    #[test]
    fn late_timelines_are_replayed_after_all_others() {
        let (outcomes, attempts) = play(1, HOUR);
        assert!(outcomes.iter().all(|it| it.status() == OutcomeStatus::Pass));
        assert_eq!((BTreeSet::from_iter(&attempts[..30]).len(), attempts.len()), (30, 60));
    }

    #[test]
    fn replays_stop_if_all_of_them_are_late() {
        let (outcomes, attempts) = play(usize::MAX, HOUR);
        assert!(outcomes.iter().all(|it| it.omission == Some(Omission::Unmeasured)));
        assert_eq!(attempts.len(), 30 + MAX_LATE_REPLAYS);
    }

    #[test]
    fn no_timeline_starts_after_the_deadline() {
        let (outcomes, attempts) = play(0, Duration::ZERO);
        assert!(outcomes.iter().all(|it| it.omission == Some(Omission::OutOfTime)));
        assert_eq!((outcomes.len(), attempts.len()), (30, 0));
    }

    #[test]
    fn the_pause_grows_while_the_players_wake_late_and_shrinks_afterward() {
        let mut pace = Pace { pause: Duration::ZERO, seen: Wakeups { all: 0, late: 0 } };
        let pauses = [(20, 1), (40, 9), (60, 19), (80, 19)]
            .map(|(all, late)| pace.next_pause(Wakeups { all, late }));
        assert!(
            pauses[0].is_zero() && pauses[1] < pauses[2] && pauses[3] < pauses[2],
            "{pauses:?}"
        );
    }
}
