//! How the suite tests an implementation, whichever test cases it selects.

use std::time::Duration;

/// The default random seed.
pub const DEFAULT_SEED: u64 = 1;

/// Long enough for a garbage collection, or for compiling the code of the first request.
const DEFAULT_ANSWER_TIME: Duration = Duration::from_secs(10);
/// Long enough for any case on the reference nodes.
const DEFAULT_CASE_TIME: Duration = Duration::from_secs(60);
/// More requests than any case sends to a node that wakes only for its timers.
const DEFAULT_CASE_REQUESTS: u64 = 500_000;

/// The options with which an implementation is tested. Replay commands are derived from them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunOptions {
    /// The random seed of the test cases.
    pub seed: u64,
    /// The values of `--case` or `--scenario`.
    pub named: Vec<String>,
    /// Whether `--related` widens the selection of `--case`.
    pub adds_related: bool,
    /// The values of `--skip`.
    pub skipped: Vec<String>,
    /// Time limits and parallel cases.
    pub limits: Limits,
    /// Whether all nodes have keys (chapter 15). Then only the cases over UDP run.
    pub is_sealed: bool,
    /// Whether the outcomes of test cases that pass keep their steps.
    pub is_verbose: bool,
    /// Whether a failed attempt fails the run, even if a retry passes.
    pub fails_on_retry: bool,
    /// Whether the run writes its failures to a file as known failures.
    pub records_failures: bool,
}

impl Default for RunOptions {
    fn default() -> Self {
        Self {
            seed: DEFAULT_SEED,
            named: Vec::new(),
            adds_related: false,
            skipped: Vec::new(),
            limits: Limits::default(),
            is_sealed: false,
            is_verbose: false,
            fails_on_retry: false,
            records_failures: false,
        }
    }
}

/// How the suite stops a node or an adapter that it no longer needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shutdown {
    /// With SIGKILL, which is fastest.
    Kill,
    /// With SIGTERM for a node and the end of the input for an adapter, so that exit handlers run.
    Graceful,
}

/// When a test case through an adapter is stopped, which needs both its time and its requests to be
/// used up. Without a limit, a node that asks for a tick every millisecond would take hours.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CaseLimit {
    /// The time that a case always gets.
    pub time: Duration,
    /// The number of requests that a case always gets, however slow the adapter is.
    pub requests: u64,
}

impl CaseLimit {
    /// Creates a limit that stops even a case that is merely slow.
    pub fn of_time(time: Duration) -> Self {
        Self { time, requests: 0 }
    }
}

/// Limits for one implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Time from the start of a node or an adapter to its first answer.
    pub start: Duration,
    /// Time for one response of an adapter, if the user has set one.
    pub answer: Option<Duration>,
    /// Time for one case through an adapter, if the user has set one.
    pub case: Option<Duration>,
    /// The factor by which a busy machine extends the defaults of `answer` and `case`.
    pub slowdown: u32,
    /// Time for all cases, if the user has set one. No case begins later.
    pub run: Option<Duration>,
    /// The most cases over UDP that run at the same time.
    pub jobs: usize,
    /// Failed cases after which no other case begins.
    pub failures: Option<usize>,
    /// Whether this run shares the machine with other runs, as in an audit. Several nodes then
    /// start at once, and their timers do not adapt to the load.
    pub is_shared: bool,
    /// How its processes are stopped.
    pub shutdown: Shutdown,
}

impl Default for Limits {
    /// Returns limits that suffice for a JVM on a busy machine, and for a node with default
    /// timeouts.
    fn default() -> Self {
        Self {
            start: Duration::from_secs(45),
            answer: None,
            case: None,
            slowdown: 1,
            run: None,
            jobs: 512,
            failures: None,
            is_shared: false,
            shutdown: Shutdown::Kill,
        }
    }
}

impl Limits {
    /// Returns the time for one response of an adapter.
    pub fn answer_time(&self) -> Duration {
        self.answer.unwrap_or(DEFAULT_ANSWER_TIME * self.slowdown)
    }

    /// Returns the limit of one case through an adapter.
    pub fn case_limit(&self) -> CaseLimit {
        let time = DEFAULT_CASE_TIME * self.slowdown;
        self.case.map_or(CaseLimit { time, requests: DEFAULT_CASE_REQUESTS }, CaseLimit::of_time)
    }
}
