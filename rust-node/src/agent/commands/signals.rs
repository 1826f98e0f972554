//! The signals that `register` and `follow` receive and pass on, on Unix and on Windows.

pub(super) use system::{Signal, Signals, die_of, stop_signal};

#[cfg(unix)]
mod system {
    use std::future::poll_fn;
    use std::io;
    use std::task::Poll;

    pub(in crate::agent) use rustix::process::Signal;
    use tokio::signal::unix;

    use crate::agent::commands::tty::Window;
    use crate::cli::shutdown::{hangup, is_ignored};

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
    pub(in crate::agent) struct Signals {
        caught: Vec<(Signal, unix::Signal)>,
        window: Window,
    }

    impl Signals {
        /// The signals that a supervisor passes on to its child.
        pub(in crate::agent) fn forwarded() -> io::Result<Self> {
            let stop = [Signal::INT, Signal::TERM, Signal::QUIT];
            let control = [Signal::USR1, Signal::USR2, Signal::WINCH, Signal::TTIN, Signal::TTOU];
            Self::catch(stop.into_iter().chain(control).chain(hangup()))
        }

        /// The requests to exit that would kill this process if it did not catch them.
        pub(in crate::agent) fn fatal() -> io::Result<Self> {
            let requests = [Signal::INT, Signal::TERM];
            Self::catch(requests.into_iter().filter(|signal| !is_ignored(*signal)))
        }

        pub(in crate::agent) fn catch(
            signals: impl IntoIterator<Item = Signal>,
        ) -> io::Result<Self> {
            let catch = |signal: Signal| Ok((signal, unix::signal(signal.as_raw().into())?));
            let caught = signals.into_iter().map(catch).collect::<io::Result<_>>()?;
            Ok(Self { caught, window: Window::new() })
        }

        /// Waits for a signal. A SIGWINCH that comes from resizing the terminal is dropped, because
        /// some servers take that signal as a request to stop.
        pub(in crate::agent) async fn next(&mut self) -> Signal {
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

    /// Exits as if the signal had not been caught. Supervisors treat that differently from an
    /// exit status.
    pub(in crate::agent) fn die_of(signal: Signal) -> ! {
        let _ = signal_hook::low_level::emulate_default_handler(signal.as_raw());
        std::process::exit(128 + signal.as_raw())
    }

    /// Parses a name such as `QUIT` or `SIGQUIT`.
    pub(in crate::agent) fn stop_signal(text: &str) -> Result<Signal, String> {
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
    pub(in crate::agent) enum Signal {
        INT,
        TERM,
    }

    /// Ctrl-C, or no signal at all.
    pub(in crate::agent) struct Signals(Option<CtrlC>);

    impl Signals {
        pub(in crate::agent) fn forwarded() -> io::Result<Self> {
            ctrl_c().map(Some).map(Self)
        }

        pub(in crate::agent) fn fatal() -> io::Result<Self> {
            Ok(Self(None))
        }

        pub(in crate::agent) async fn next(&mut self) -> Signal {
            match &mut self.0 {
                Some(ctrl_c) => drop(ctrl_c.recv().await),
                None => std::future::pending().await,
            }
            Signal::INT
        }
    }

    pub(in crate::agent) fn die_of(_: Signal) -> ! {
        std::process::exit(1)
    }

    pub(in crate::agent) fn stop_signal(text: &str) -> Result<Signal, String> {
        match text {
            "TERM" => Ok(Signal::TERM),
            _ => Err("Windows has no signals".to_owned()),
        }
    }
}
