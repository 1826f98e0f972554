//! The signals that ask a node to exit.

use std::io;

#[cfg(unix)]
use rustix::process::Signal;

/// Returns a future that completes with the signal's name when the process is asked to exit.
/// Signals are caught from this call on.
#[cfg(unix)]
pub(crate) fn requested() -> io::Result<impl Future<Output = &'static str>> {
    let catch = |signal: Signal| tokio::signal::unix::signal(signal.as_raw().into());
    let mut interrupts = catch(Signal::INT)?;
    let mut terminations = catch(Signal::TERM)?;
    let mut hangups = hangup().map(catch).transpose()?;

    Ok(async move {
        tokio::select! {
            biased;
            _ = interrupts.recv() => "SIGINT",
            _ = terminations.recv() => "SIGTERM",
            Some(()) = async { hangups.as_mut()?.recv().await } => "SIGHUP",
        }
    })
}

/// Windows has only Ctrl-C.
#[cfg(not(unix))]
pub(crate) fn requested() -> io::Result<impl Future<Output = &'static str>> {
    let mut interrupts = tokio::signal::windows::ctrl_c()?;
    Ok(async move {
        interrupts.recv().await;
        "SIGINT"
    })
}

/// SIGHUP, unless the process runs under `nohup`. Catching it would undo `nohup`, for child
/// processes as well.
#[cfg(unix)]
pub(crate) fn hangup() -> Option<Signal> {
    (!is_ignored(Signal::HUP)).then_some(Signal::HUP)
}

/// Only Linux reveals an ignored signal without unsafe code.
#[cfg(unix)]
pub(crate) fn is_ignored(signal: Signal) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|signals| u64::from_str_radix(signals.trim(), 16).ok());
    // The lowest bit stands for signal 1.
    ignored.is_some_and(|signals| (signals >> (signal.as_raw() - 1)) & 1 == 1)
}
