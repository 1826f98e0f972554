//! Tells a hang from a stall.
//!
//! A busy machine can keep a correct node from answering for seconds, so silence alone proves
//! nothing. The suite therefore keeps a silent process alive, and probes it while the run goes on. A
//! process that stays silent for `--start-timeout`, while a new process answers, has hung.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use super::ready::ReadinessProbe;
use super::{Launcher, NodeProcess, NodeSettings};
use crate::lock;
use crate::verdict::Violation;

/// A short `--start-timeout` must not turn the stall of a busy machine into a hang.
const MIN_SILENCE: Duration = Duration::from_secs(15);
/// How long the silent node gets to answer each PING.
const PROBE_TIME: Duration = Duration::from_millis(250);
/// The probes after a new process has answered. A stall of the whole machine is over by then.
const FINAL_PROBES: u32 = 8;

/// A node's process that the suite and a [`Silence`] share.
pub(crate) type SharedProcess = Arc<Mutex<Box<dyn NodeProcess>>>;

/// What was seen of a process that has hung.
#[derive(Debug, Clone)]
pub(crate) struct Hang {
    pub(crate) violation: Violation,
    pub(crate) log: Option<String>,
}

/// The watch over a process that has fallen silent. The watch ends the process.
pub(crate) struct Silence(Arc<Watch>);

struct Watch {
    process: SharedProcess,
    settings: NodeSettings,
    launcher: Arc<dyn Launcher>,
    is_dismissed: AtomicBool,
    result: OnceLock<Option<Hang>>,
}

impl Silence {
    /// Starts to probe a process in the background.
    pub(crate) fn watch(
        process: SharedProcess,
        settings: NodeSettings,
        launcher: Arc<dyn Launcher>,
    ) -> Self {
        let is_dismissed = AtomicBool::new(false);
        let watch =
            Arc::new(Watch { process, settings, launcher, is_dismissed, result: OnceLock::new() });
        let background = Arc::clone(&watch);
        // Without a thread, `hang` does the probing.
        let _ = std::thread::Builder::new().spawn(move || {
            background.result();
        });
        Self(watch)
    }

    /// Ends the watch without a result, because the result would change nothing.
    pub(crate) fn dismiss(&self) {
        self.0.is_dismissed.store(true, Ordering::Relaxed);
    }

    /// Waits until the process has answered, exited or hung.
    pub(crate) fn hang(&self) -> Option<&Hang> {
        self.0.result()
    }
}

impl Watch {
    fn result(&self) -> Option<&Hang> {
        let result = self.result.get_or_init(|| {
            let hang = self.find_hang();
            lock(&self.process).kill();
            hang
        });
        result.as_ref()
    }

    fn find_hang(&self) -> Option<Hang> {
        let limit = self.launcher.start_timeout()?.max(MIN_SILENCE);
        let mut probe = ReadinessProbe::new(self.settings.address()).ok()?;
        // A test case that has ended early can leave its node paused.
        lock(&self.process).resume();

        // Counting probes, and not seconds, leaves out any time for which the suite itself stalls.
        let probes = limit.div_duration_f64(PROBE_TIME).ceil() as u32;
        let has_hung = self.stays_silent(&mut probe, probes)
            && self.launcher.launch(&NodeSettings::default()).is_ok()
            && self.stays_silent(&mut probe, FINAL_PROBES);
        has_hung.then(|| Hang { violation: self.violation(limit), log: lock(&self.process).log() })
    }

    fn stays_silent(&self, probe: &mut ReadinessProbe, probes: u32) -> bool {
        (0..probes).all(|_| {
            !self.is_dismissed.load(Ordering::Relaxed)
                && lock(&self.process).is_running()
                && !probe.gets_reply(&self.settings, PROBE_TIME)
        })
    }

    fn violation(&self, limit: Duration) -> Violation {
        let actual = format!(
            "a hang: the process kept running, but answered no PING for {} s, although a new process did",
            limit.as_secs()
        );
        if self.settings.is_stopping.load(Ordering::SeqCst) {
            Violation::proven("MGP1-LIV-020", "an exit after a stop signal", actual)
        } else {
            Violation::proven("MGP1-ERR-004", "a node that keeps receiving", actual)
        }
    }
}
