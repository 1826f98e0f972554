//! Tells a SIGHUP that asks for a reload from one that a closing terminal sends.

use std::io;
use std::time::{Duration, Instant};

use tokio::time::{sleep, timeout};

use crate::agent::commands::signals::{Signal, Signals};
use crate::agent::commands::tty::{WITHIN, size};
use crate::cli::shutdown::hangup;

/// A shell sends SIGHUP to its jobs shortly before it gives up the terminal.
const SHELL_EXIT: Duration = Duration::from_millis(300);

/// SIGHUP, for a command that takes it as a request to reload.
pub(super) struct Hangups {
    signals: Signals,
    /// When the terminal was last seen open. `None` without a terminal, and under `nohup`.
    attached_at: Option<Instant>,
}

impl Hangups {
    pub(super) fn catch() -> io::Result<Self> {
        let attached_at = hangup().and(size()).map(|_| Instant::now());
        Ok(Self { signals: Signals::catch([Signal::HUP])?, attached_at })
    }

    /// Calls `reload` for each SIGHUP, and returns the SIGHUP that comes from closing the terminal.
    pub(super) async fn until_terminal_closes(mut self, reload: impl Fn()) -> Signal {
        loop {
            let signal = timeout(WITHIN / 2, self.signals.next()).await.ok();
            if signal.is_some() && self.attached_at.is_some() {
                sleep(SHELL_EXIT).await;
            }

            match (self.attached_at, signal) {
                (Some(_), _) if size().is_some() => self.attached_at = Some(Instant::now()),
                (Some(_), Some(signal)) => return signal,
                // The command has outlived its terminal, for example after `disown`.
                (Some(at), None) if at.elapsed() > WITHIN => self.attached_at = None,
                _ => {}
            }

            if signal.is_some() {
                reload();
            }
        }
    }
}
