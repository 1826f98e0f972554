//! The controlling terminal. It sends two signals that operators also send on purpose, and only its
//! state tells the two senders apart.

use std::fs::File;
use std::time::{Duration, Instant};

use rustix::termios::tcgetwinsize;

/// A signal that arrives within this time of a change to the terminal is attributed to the change.
pub(super) const WITHIN: Duration = Duration::from_secs(2);

/// The rows, columns and pixels of the terminal, or `None` if this process has none.
pub(super) fn size() -> Option<[u16; 4]> {
    let size = tcgetwinsize(File::open("/dev/tty").ok()?).ok()?;
    Some([size.ws_row, size.ws_col, size.ws_xpixel, size.ws_ypixel])
}

/// The terminal's size when it was last looked at.
pub(super) struct Window {
    size: Option<[u16; 4]>,
    resized_at: Option<Instant>,
}

impl Window {
    pub(super) fn new() -> Self {
        Self { size: size(), resized_at: None }
    }

    /// Dragging a window sends many signals, and the last of them can find the size unchanged.
    pub(super) fn was_just_resized(&mut self) -> bool {
        let before = std::mem::replace(&mut self.size, size());
        if before != self.size {
            self.resized_at = Some(Instant::now());
        }
        self.resized_at.is_some_and(|at| at.elapsed() < WITHIN)
    }
}
