//! Plays the timelines of one implementation over UDP, as fast as the machine allows.
//!
//! The timelines wait in a queue, the longest first. The timeline at its head gets a thread, which
//! makes attempts until they decide. After a late attempt, the timeline goes to the end of the
//! queue instead.
//!
//! An attempt needs three things, and takes them in this order:
//!
//! 1. A *job*, which counts toward `--jobs`. The timeline keeps its job until it stops playing.
//! 2. A [`Reservation`] of the machine's capacity for one node, which lasts for one attempt.
//! 3. A *start permit* from [`STARTS`], which lasts while the node starts, and then rests for a
//!    pause.
//!
//! Running nodes are cheap, but a node that starts can take a whole CPU and make the others late.
//! The pause therefore grows while the players wake late, and shrinks while they are on time. This
//! [`Pace`] decides how many timelines run at once.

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
    deadline: Option<Instant>,
    jobs: &'a Permits,
    pace: Mutex<Pace>,
    /// Counts the late attempts of timelines that were late before. Any attempt that is not late
    /// resets the count.
    late_replays_in_a_row: AtomicUsize,
}

/// What a timeline does once the machine has room for it.
enum NextAction {
    Play(Clearance),
    /// The timeline gets no further attempt, with an outcome if the run has skipped that attempt.
    Finish(Option<Box<Outcome>>),
}

/// All that one attempt needs, apart from the timeline's job.
struct Clearance {
    leniency: Leniency,
    reservation: Reservation,
    start: Permit<'static>,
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

impl<'a> Entry<'a> {
    fn new(case: &'a Case) -> Self {
        let attempts = Attempts::new(WITHOUT_EXTRA_WAITS);
        Self { case, attempts, options: PlayOptions::default(), outcome: None }
    }

    fn late_attempts(&self) -> u32 {
        let late = self.attempts.results().filter(|result| is_late(*result));
        u32::try_from(late.count()).unwrap_or(u32::MAX)
    }
}

fn is_late(result: AttemptResult) -> bool {
    matches!(result, AttemptResult::Void(Cause::Late | Cause::Slow | Cause::Stall))
}

/// A timeline that waits for its turn.
struct Waiting<'a, 'c> {
    entry: &'a mut Entry<'c>,
    /// Only waiting and playing timelines hold a sender, so the queue closes when the last timeline
    /// has finished, or has lost its thread.
    queue: mpsc::Sender<Self>,
}

impl<'a, 'c> Waiting<'a, 'c> {
    fn enqueue(entry: &'a mut Entry<'c>, queue: &mpsc::Sender<Self>) {
        let _ = queue.send(Self { entry, queue: queue.clone() });
    }
}

impl<'a, S: TimelineRun> Schedule<'a, S> {
    pub(super) fn new(run: &'a S, jobs: &'a Permits, deadline: Option<Instant>) -> Self {
        let pace = Mutex::new(Pace { pause: Duration::ZERO, seen: wakeups() });
        Self { run, deadline, jobs, pace, late_replays_in_a_row: AtomicUsize::new(0) }
    }

    /// Returns an outcome for each timeline, in their order.
    pub(super) fn play(&self, cases: &[&Case]) -> Vec<Outcome> {
        let mut entries = Vec::from_iter(cases.iter().map(|case| Entry::new(case)));
        self.play_in_parallel(&mut entries);

        // A timeline without an outcome got no thread, but the other timelines have ended now.
        for entry in &mut entries {
            self.play_on_this_thread(entry);
        }
        entries.into_iter().filter_map(|entry| entry.outcome).collect()
    }

    /// Takes each timeline from the queue as soon as it may start, and gives it a thread.
    fn play_in_parallel(&self, entries: &mut [Entry<'_>]) {
        let mut longest_first = Vec::from_iter(entries);
        longest_first.sort_by_cached_key(|entry| Reverse(entry.case.timeline_duration()));

        let (queue, waiting) = mpsc::channel();
        for entry in longest_first {
            Waiting::enqueue(entry, &queue);
        }
        drop(queue);

        thread::scope(|scope| {
            for Waiting { entry, queue } in waiting {
                // Wait here, because a thread that only waits for its turn would count against the
                // system's limit.
                let job = self.jobs.acquire();
                let next = self.wait_to_start(entry);

                let play = move || {
                    let reason = self.play_until_late(entry, next);
                    // `finish` can wait for a Rust case, which needs a job too.
                    drop(job);
                    match reason {
                        StopReason::Finish(skipped) => self.finish(entry, skipped),
                        StopReason::Late => Waiting::enqueue(entry, &queue),
                    }
                };
                if let Err(error) = thread::Builder::new().spawn_scoped(scope, play) {
                    shortage::note(&error);
                }
            }
        });
    }

    fn play_on_this_thread(&self, entry: &mut Entry<'_>) {
        while entry.outcome.is_none() {
            let next = self.wait_to_start(entry);
            if let StopReason::Finish(skipped) = self.play_until_late(entry, next) {
                self.finish(entry, skipped);
            }
        }
    }

    fn finish(&self, entry: &mut Entry<'_>, skipped: Option<Box<Outcome>>) {
        let outcome = if entry.attempts.rely_on_expectations()
            && let Some(exempted) = self.run.exemption()
        {
            entry.attempts.withdraw(exempted)
        } else {
            entry.attempts.finish(skipped.map(|outcome| *outcome))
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

        let reservation = entry.attempts.reserve(1);
        let start = STARTS.acquire();
        // The run may have failed or used up its time during that wait.
        match self.skip_outcome(entry.case) {
            Some(skipped) => NextAction::Finish(Some(Box::new(skipped))),
            None => NextAction::Play(Clearance { leniency, reservation, start }),
        }
    }

    fn skip_outcome(&self, case: &Case) -> Option<Outcome> {
        if let Some(skipped) = self.run.skip_outcome(case) {
            return Some(skipped);
        }
        if self.deadline.is_none_or(|deadline| Instant::now() + case.timeline_duration() < deadline)
        {
            return None;
        }
        let reason = "the timeline did not fit into --run-timeout".to_owned();
        Some(Outcome::omitted(Omission::OutOfTime, reason))
    }

    /// Makes attempts until they decide, or until one is late.
    fn play_until_late(&self, entry: &mut Entry<'_>, mut next: NextAction) -> StopReason {
        loop {
            let clearance = match next {
                NextAction::Play(clearance) => clearance,
                NextAction::Finish(skipped) => return StopReason::Finish(skipped),
            };
            let is_replay = entry.late_attempts() > 0;
            let result = self.attempt(entry, clearance);

            if is_late(result) {
                if is_replay {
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

    /// Makes one attempt, and returns how it counts.
    fn attempt(&self, entry: &mut Entry<'_>, clearance: Clearance) -> AttemptResult {
        let Clearance { leniency, reservation, mut start } = clearance;

        // The more often a timeline has been late, the quieter the machine is for it.
        let min_pause = MAX_PAUSE / 2 * entry.late_attempts().saturating_sub(1);
        let pause = lock(&self.pace).next_pause(wakeups());
        start.set_pause(pause.max(min_pause));

        entry.options.is_patient = leniency == WITH_EXTRA_WAITS;
        let (outcome, circumstances) = self.run.attempt(entry.case, &mut entry.options, start);
        entry.attempts.add(reservation, leniency, outcome, &circumstances)
    }
}

/// The pause between two starts.
struct Pace {
    pause: Duration,
    /// The counts when the pause last changed.
    seen: Wakeups,
}

impl Pace {
    /// The pause changes only after this many wakeups.
    const MIN_WAKEUPS: u64 = 10;

    /// Lengthens the pause if more than a tenth of the recent wakeups were late, and shortens it
    /// otherwise.
    fn next_pause(&mut self, now: Wakeups) -> Duration {
        let all = now.all - self.seen.all;
        let late = now.late - self.seen.late;
        if all < Self::MIN_WAKEUPS {
            return self.pause;
        }

        self.seen = now;
        self.pause = if 10 * late > all {
            MAX_PAUSE.min(self.pause * 5 / 4 + Duration::from_millis(5))
        } else {
            self.pause * 7 / 8
        };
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

    const TIMELINES: usize = 30;

    /// Plays [`TIMELINES`] timelines, one at a time, and returns their outcomes and the ids of all
    /// attempts.
    fn play(late: usize, time: Duration) -> (Vec<Outcome>, Vec<String>) {
        let suite = cases::quick(1);
        let timelines = suite.iter().filter(|case| case.timeline().is_some());
        let cases = Vec::from_iter(timelines.take(TIMELINES));
        let run = Late { late, attempts: Mutex::default() };
        let outcomes =
            Schedule::new(&run, &Permits::new(1), Some(Instant::now() + time)).play(&cases);
        (outcomes, run.attempts.into_inner().unwrap())
    }

    const HOUR: Duration = Duration::from_secs(3_600);

    #[test]
    fn late_timelines_are_replayed_after_all_others() {
        let (outcomes, attempts) = play(1, HOUR);
        assert!(outcomes.iter().all(|outcome| outcome.status() == OutcomeStatus::Pass));
        assert_eq!(BTreeSet::from_iter(&attempts[..TIMELINES]).len(), TIMELINES);
        assert_eq!(attempts.len(), 2 * TIMELINES);
    }

    #[test]
    fn replays_stop_if_all_of_them_are_late() {
        let (outcomes, attempts) = play(usize::MAX, HOUR);
        assert!(outcomes.iter().all(|outcome| outcome.omission == Some(Omission::Unmeasured)));
        assert_eq!(attempts.len(), TIMELINES + MAX_LATE_REPLAYS);
    }

    #[test]
    fn no_timeline_starts_after_the_deadline() {
        let (outcomes, attempts) = play(0, Duration::ZERO);
        assert!(outcomes.iter().all(|outcome| outcome.omission == Some(Omission::OutOfTime)));
        assert_eq!(outcomes.len(), TIMELINES);
        assert_eq!(attempts.len(), 0);
    }

    #[test]
    fn the_pause_grows_while_the_players_wake_late_and_shrinks_afterward() {
        let mut pace = Pace { pause: Duration::ZERO, seen: Wakeups { all: 0, late: 0 } };
        let rarely_late = pace.next_pause(Wakeups { all: 20, late: 1 });
        let often_late = pace.next_pause(Wakeups { all: 40, late: 9 });
        let late_again = pace.next_pause(Wakeups { all: 60, late: 19 });
        let on_time = pace.next_pause(Wakeups { all: 80, late: 19 });

        assert_eq!(rarely_late, Duration::ZERO);
        assert!(often_late < late_again, "{often_late:?}, then {late_again:?}");
        assert!(on_time < late_again, "{late_again:?}, then {on_time:?}");
    }
}
