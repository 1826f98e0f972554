//! Tells a hang from a stall.
//!
//! A busy machine can keep a correct node from answering for seconds, so silence alone proves
//! nothing. The suite therefore keeps a silent process alive, and probes it while the run goes on. A
//! process that answers nobody for `--start-timeout`, while a new process answers, has hung. On a
//! starved machine, even that proves nothing.

use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use super::ready::{ReadinessProbe, has_unread_answer, send_ping};
use super::{Launcher, NodeProcess, NodeSettings};
use crate::implementation::processor_share;
use crate::lock;
use crate::verdict::{Verdict, Violation};

/// A short `--start-timeout` must not turn the stall of a busy machine into a hang.
const MIN_SILENCE: Duration = Duration::from_secs(15);
/// How long the silent node gets to answer each PING.
const PROBE_TIME: Duration = Duration::from_millis(250);
/// The probes after a new process has answered. A stall of the whole machine is over by then.
const FINAL_PROBES: u32 = 8;
/// How often a watch measures the suite's share of a CPU. Each measurement adds to the load.
const LOAD_SAMPLES: u32 = 3;
/// With a smaller share of a CPU, the machine is starved. A correct node has needed more than 45 s
/// for one test case at a sixth, and the suite's own work leaves more than a quarter.
const STARVED_SHARE: f64 = 0.2;

/// A node's process that the suite and a [`Silence`] share.
pub(crate) type SharedProcess = Arc<Mutex<Box<dyn NodeProcess>>>;

/// A process that has fallen silent.
pub(crate) struct SilentProcess {
    pub(crate) process: SharedProcess,
    pub(crate) settings: NodeSettings,
    pub(crate) launcher: Arc<dyn Launcher>,
    /// The addresses of its latest peers. A busy node may answer only those, either because of
    /// its backlog, or because it drops the datagrams of strangers.
    pub(crate) peers: Vec<SocketAddr>,
}

/// What was seen of a process that has stayed silent.
#[derive(Debug, Clone)]
pub(crate) struct Hang {
    /// A failure, or inconclusive if the machine was starved.
    pub(crate) verdict: Verdict,
    pub(crate) log: Option<String>,
}

/// The watch over a process that has fallen silent. The watch ends the process.
pub(crate) struct Silence(Arc<Watch>);

struct Watch {
    subject: SilentProcess,
    is_dismissed: AtomicBool,
    result: OnceLock<Option<Hang>>,
}

impl Silence {
    fn new(subject: SilentProcess) -> Self {
        let is_dismissed = AtomicBool::new(false);
        Self(Arc::new(Watch { subject, is_dismissed, result: OnceLock::new() }))
    }

    /// Starts to probe a process in the background.
    pub(crate) fn watch(subject: SilentProcess) -> Self {
        let silence = Self::new(subject);
        let background = Arc::clone(&silence.0);
        // Without a thread, `hang` does the probing.
        let _ = std::thread::Builder::new().spawn(move || {
            background.result();
        });
        silence
    }

    /// Probes a process on this thread. Returns `None`, and leaves the process running, if it
    /// answers or `is_over` returns true.
    pub(crate) fn await_hang(subject: SilentProcess, is_over: impl Fn() -> bool) -> Option<Self> {
        let hang = subject.find_hang(is_over)?;
        lock(&subject.process).kill();

        let silence = Self::new(subject);
        silence.0.result.get_or_init(|| Some(hang));
        Some(silence)
    }

    /// Ends the watch without a result, because the result would change nothing.
    pub(crate) fn dismiss(&self) {
        self.0.is_dismissed.store(true, Ordering::Relaxed);
    }

    /// Waits until the process has answered, exited or hung.
    pub(crate) fn hang(&self) -> Option<&Hang> {
        self.0.result()
    }

    /// Returns the hang if the watch has found one already.
    pub(crate) fn hang_so_far(&self) -> Option<&Hang> {
        self.0.result.get()?.as_ref()
    }
}

impl Watch {
    fn result(&self) -> Option<&Hang> {
        let result = self.result.get_or_init(|| {
            // A test case that has ended early can leave its node paused.
            lock(&self.subject.process).resume();
            let hang = self.subject.find_hang(|| self.is_dismissed.load(Ordering::Relaxed));
            lock(&self.subject.process).kill();
            hang
        });
        result.as_ref()
    }
}

impl SilentProcess {
    fn find_hang(&self, is_over: impl Fn() -> bool) -> Option<Hang> {
        let limit = self.launcher.start_timeout()?.max(MIN_SILENCE);
        let mut probe = ReadinessProbe::new(self.settings.address()).ok()?;

        let mut former_peers = Vec::new();
        let mut stays_silent = |probes: u32| {
            (0..probes as usize).all(|round| {
                // An address is free only once its peer has closed its socket.
                former_peers
                    .extend(self.peers.iter().filter_map(|peer| UdpSocket::bind(peer).ok()));
                if let Some(peer) = former_peers.iter().cycle().nth(round) {
                    send_ping(peer, &self.settings);
                }

                !is_over()
                    && lock(&self.process).is_running()
                    && !probe.gets_reply(&self.settings, PROBE_TIME)
                    && !former_peers.iter().any(|peer| has_unread_answer(peer, &self.settings))
            })
        };

        // Counting probes, and not seconds, leaves out any time for which the suite itself stalls.
        let probes = (limit / LOAD_SAMPLES).div_duration_f64(PROBE_TIME).ceil() as u32;
        let mut share = 0.0;
        for _ in 0..LOAD_SAMPLES {
            if !stays_silent(probes) {
                return None;
            }
            share += recent_processor_share() / f64::from(LOAD_SAMPLES);
        }

        let has_hung =
            self.launcher.launch(&NodeSettings::default()).is_ok() && stays_silent(FINAL_PROBES);
        let verdict = judge(&self.settings, limit, share);
        has_hung.then(|| Hang { verdict, log: lock(&self.process).log() })
    }
}

/// Returns the suite's share of a CPU. Watches that measured it at the same time would starve each
/// other, so they share one measurement for a second.
fn recent_processor_share() -> f64 {
    static LATEST: Mutex<Option<(Instant, f64)>> = Mutex::new(None);

    let mut latest = lock(&LATEST);
    latest.take_if(|(began, _)| began.elapsed() > Duration::from_secs(1));
    let (_, share) = latest.get_or_insert_with(|| (Instant::now(), processor_share()));
    *share
}

/// Judges a silence of this length, during which the suite got this share of a CPU.
fn judge(settings: &NodeSettings, silence: Duration, share: f64) -> Verdict {
    let seconds = silence.as_secs();
    if share < STARVED_SHARE {
        let percent = (100.0 * share).round();
        return Verdict::inconclusive(
            format!("an answer within {seconds} s, in which the suite got {percent}% of a CPU"),
            "run the case again while the machine is idle",
        );
    }

    let actual = format!(
        "a hang: the process kept running, but answered no PING for {seconds} s, although a new \
         process did"
    );
    let violation = if settings.is_stopping.load(Ordering::SeqCst) {
        Violation::proven("MGP1-LIV-020", "an exit after a stop signal", actual)
    } else {
        Violation::proven("MGP1-ERR-004", "a node that keeps receiving", actual)
    };
    Verdict::Fail(Box::new(violation))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_silence_proves_a_hang_on_a_busy_machine_but_not_on_a_starved_one() {
        let verdict = |share| judge(&NodeSettings::default(), MIN_SILENCE, share);

        assert_matches!(verdict(1.0 / 3.0), Verdict::Fail(_));
        assert_matches!(verdict(1.0 / 6.0), Verdict::Inconclusive(_));
    }
}
