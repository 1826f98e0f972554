//! Receiving signals, on Unix and on Windows.

use std::io;

#[cfg(feature = "cli")]
pub(super) use system::die_of;
#[cfg(unix)]
pub(super) use system::hangup;
pub(super) use system::{Signal, Signals, stop_signal};

/// Returns a future that completes with the signal's name when the process is asked to exit.
/// Signals are caught from this call on.
pub(super) fn shutdown() -> io::Result<impl Future<Output = &'static str>> {
    let mut signals = Signals::shutdown()?;
    Ok(async move {
        match signals.next().await {
            Signal::INT => "SIGINT",
            #[cfg(unix)]
            Signal::HUP => "SIGHUP",
            _ => "SIGTERM",
        }
    })
}

#[cfg(unix)]
mod system {
    use std::future::poll_fn;
    use std::io;
    use std::task::Poll;

    pub(in crate::cli) use rustix::process::Signal;
    use tokio::signal::unix;

    use crate::cli::tty::Window;

    /// The signals that servers use as a request to stop.
    const STOP_SIGNALS: [(&str, Signal); 7] = [
        ("TERM", Signal::TERM),
        ("INT", Signal::INT),
        ("QUIT", Signal::QUIT),
        ("HUP", Signal::HUP),
        ("USR1", Signal::USR1),
        ("USR2", Signal::USR2),
        ("WINCH", Signal::WINCH),
    ];

    /// A set of signals that this process catches.
    pub(in crate::cli) struct Signals {
        caught: Vec<(Signal, unix::Signal)>,
        window: Window,
    }

    impl Signals {
        pub(super) fn shutdown() -> io::Result<Self> {
            Self::catch([Signal::INT, Signal::TERM].into_iter().chain(hangup()))
        }

        /// The signals that a supervisor passes on to its child.
        pub(in crate::cli) fn forwarded() -> io::Result<Self> {
            let stop = [Signal::INT, Signal::TERM, Signal::QUIT];
            let control = [Signal::USR1, Signal::USR2, Signal::WINCH, Signal::TTIN, Signal::TTOU];
            Self::catch(stop.into_iter().chain(control).chain(hangup()))
        }

        /// The requests to exit that would kill this process if it did not catch them.
        pub(in crate::cli) fn fatal() -> io::Result<Self> {
            let requests = [Signal::INT, Signal::TERM];
            Self::catch(requests.into_iter().filter(|signal| !is_ignored(*signal)))
        }

        pub(in crate::cli) fn catch(signals: impl IntoIterator<Item = Signal>) -> io::Result<Self> {
            let catch = |signal: Signal| Ok((signal, unix::signal(signal.as_raw().into())?));
            let caught = signals.into_iter().map(catch).collect::<io::Result<_>>()?;
            Ok(Self { caught, window: Window::new() })
        }

        /// Waits for a signal. A SIGWINCH that comes from resizing the terminal is dropped, because
        /// some servers take that signal as a request to stop.
        pub(in crate::cli) async fn next(&mut self) -> Signal {
            loop {
                let signal = self.receive().await;
                if signal != Signal::WINCH || !self.window.was_just_resized() {
                    return signal;
                }
            }
        }

        async fn receive(&mut self) -> Signal {
            poll_fn(|context| {
                for (signal, arrivals) in &mut self.caught {
                    if arrivals.poll_recv(context).is_ready() {
                        return Poll::Ready(*signal);
                    }
                }
                Poll::Pending
            })
            .await
        }
    }

    /// SIGHUP, unless the process runs under `nohup`. Catching it would undo `nohup`, for child
    /// processes as well.
    pub(in crate::cli) fn hangup() -> Option<Signal> {
        (!is_ignored(Signal::HUP)).then_some(Signal::HUP)
    }

    /// Only Linux reveals an ignored signal without unsafe code.
    fn is_ignored(signal: Signal) -> bool {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        let ignored = ignored.and_then(|signals| u64::from_str_radix(signals.trim(), 16).ok());
        // The lowest bit stands for signal 1.
        ignored.is_some_and(|signals| (signals >> (signal.as_raw() - 1)) & 1 == 1)
    }

    /// Exits as if the signal had not been caught. Supervisors treat that differently from an
    /// exit status.
    #[cfg(feature = "cli")]
    pub(in crate::cli) fn die_of(signal: Signal) -> ! {
        let _ = signal_hook::low_level::emulate_default_handler(signal.as_raw());
        std::process::exit(128 + signal.as_raw())
    }

    /// Parses a name such as `QUIT` or `SIGQUIT`.
    pub(in crate::cli) fn stop_signal(text: &str) -> Result<Signal, String> {
        let name = text.to_ascii_uppercase();
        let name = name.strip_prefix("SIG").unwrap_or(&name);
        match STOP_SIGNALS.iter().find(|(known, _)| *known == name) {
            Some((_, signal)) => Ok(*signal),
            None => {
                let names = STOP_SIGNALS.map(|(name, _)| name);
                Err(format!("expected one of {}", names.join(", ")))
            }
        }
    }
}

#[cfg(not(unix))]
mod system {
    use std::io;

    use tokio::signal::windows::{CtrlC, ctrl_c};

    #[allow(clippy::upper_case_acronyms, reason = "these are the names on Unix")]
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub(in crate::cli) enum Signal {
        INT,
        TERM,
    }

    /// Ctrl-C, or no signal at all.
    pub(in crate::cli) struct Signals(Option<CtrlC>);

    impl Signals {
        pub(super) fn shutdown() -> io::Result<Self> {
            ctrl_c().map(Some).map(Self)
        }

        pub(in crate::cli) fn forwarded() -> io::Result<Self> {
            Self::shutdown()
        }

        pub(in crate::cli) fn fatal() -> io::Result<Self> {
            Ok(Self(None))
        }

        pub(in crate::cli) async fn next(&mut self) -> Signal {
            match &mut self.0 {
                Some(ctrl_c) => drop(ctrl_c.recv().await),
                None => std::future::pending().await,
            }
            Signal::INT
        }
    }

    pub(in crate::cli) fn die_of(_: Signal) -> ! {
        std::process::exit(1)
    }

    pub(in crate::cli) fn stop_signal(text: &str) -> Result<Signal, String> {
        match text {
            "TERM" => Ok(Signal::TERM),
            _ => Err("Windows has no signals".to_owned()),
        }
    }
}
